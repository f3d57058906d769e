//! The mount as a resource of this machine: its entry in the mount table, its read-ahead and its recovery after a crash.

pub(crate) mod connection;
pub(crate) mod keeper;
pub(crate) mod mount_point;
pub(crate) mod mount_table;
pub(crate) mod predecessor;
pub(crate) mod read_ahead;
pub(crate) mod watchdog;
