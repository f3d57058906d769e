//! `ashlar init`: creates the configuration files, keys and directories of a cluster.

pub(crate) mod add_keys;
pub(crate) mod command;
pub(crate) mod hdfs_files;
pub(crate) mod hosts;
pub(crate) mod join;
pub(crate) mod join_datanode;
pub(crate) mod keys;
pub(crate) mod layout;
pub(crate) mod ports;
pub(crate) mod prepare;
pub(crate) mod s3_files;
