//! The operations of [`Client`](crate::Client) on files and directories.

pub(crate) mod acl;
pub(crate) mod checked_paths;
pub(crate) mod content;
pub(crate) mod content_handle;
pub(crate) mod copy;
pub(crate) mod deferral;
pub(crate) mod difference;
pub(crate) mod directory_policy;
pub(crate) mod leases;
pub(crate) mod listing;
pub(crate) mod locations;
pub(crate) mod lock_delegation;
pub(crate) mod locker;
pub(crate) mod named_keys;
pub(crate) mod operations;
pub(crate) mod range_copy;
pub(crate) mod reader;
pub(crate) mod relay;
pub(crate) mod session;
pub(crate) mod snapshots;
pub(crate) mod status;
pub(crate) mod storage_class;
pub(crate) mod trash;
pub(crate) mod unnamed;
pub(crate) mod watcher;
pub(crate) mod writer;
