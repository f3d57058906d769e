//! Open files: handles, reads and writes, locks and access times.

pub(crate) mod accesses;
pub(crate) mod admission;
pub(crate) mod closed_files;
mod closing;
pub(crate) mod disabled_users;
pub(crate) mod files;
pub(crate) mod holds;
pub(crate) mod io;
pub(crate) mod locks;
mod mount_fence;
mod open_ahead;
pub(crate) mod registration;
mod scan;
mod uncommitted;
mod write_sessions;
pub(crate) mod writers;
