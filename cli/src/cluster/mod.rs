//! Finds the cluster, opens a session with it, and resolves paths in it.

pub(crate) mod address_source;
pub(crate) mod args;
pub(crate) mod directory_keys;
pub(crate) mod remote;
pub(crate) mod session;
