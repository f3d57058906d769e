//! The FUSE mounts of a node: one for all ordinary volumes, and one on demand for each other directory or set of options.
//!
//! A supervisor runs them apart from the node service, so that an upgrade of the driver does not restart them.

mod process;
mod protocol;
mod supervisor;
mod table;

pub use protocol::NodePaths;
pub(crate) use protocol::{MountRequest, MountSpec, call};
pub use supervisor::{MountCommand, MountSupervisor};
pub(crate) use table::MountTable;
