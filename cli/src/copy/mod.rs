//! Copies files and trees into, out of and within the cluster.

pub(crate) mod args;
pub(crate) mod cluster_target;
pub(crate) mod destination;
pub(crate) mod download;
pub(crate) mod local;
pub(crate) mod local_target;
pub(crate) mod local_trees;
pub(crate) mod node;
pub(crate) mod parallel;
pub(crate) mod preserve;
pub(crate) mod remote_trees;
pub(crate) mod transfer;
pub(crate) mod upload;
pub(crate) mod xattrs;
