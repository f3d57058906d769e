//! The replicated state: its store on disk, the Raft log that changes it, and its backups.

pub(crate) mod backup;
pub(crate) mod raft;
pub(crate) mod scrub;
pub(crate) mod store;
