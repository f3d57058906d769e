//! The S3 operations, grouped by resource.

pub(crate) mod acl;
pub(crate) mod attributes;
pub(crate) mod bucket;
pub(crate) mod complete;
pub(crate) mod copy;
pub(crate) mod defaults;
pub(crate) mod delete;
pub(crate) mod get;
pub(crate) mod lifecycle;
pub(crate) mod list;
pub(crate) mod list_versions;
pub(crate) mod lock;
pub(crate) mod lookup;
pub(crate) mod ownership;
pub(crate) mod put;
pub(crate) mod rename;
pub(crate) mod settings;
mod storage_class;
pub(crate) mod tags;
pub(crate) mod unsupported;
pub(crate) mod upload;
pub(crate) mod uploads;
pub(crate) mod versioning;
