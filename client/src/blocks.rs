//! Connections to datanodes, and the resources that readers and writers share.

pub(crate) mod cipher;
pub(crate) mod datanode;
pub(crate) mod local;
pub(crate) mod memory;
pub(crate) mod policy_cache;
pub(crate) mod preallocated;
