//! Plain values: errors, configuration, attributes and options, and their conversion to and from messages.

pub(crate) mod account;
pub(crate) mod attributes;
pub(crate) mod config;
pub(crate) mod content_pin;
pub(crate) mod error;
pub(crate) mod feed;
pub(crate) mod json_time;
pub(crate) mod lock;
pub(crate) mod machine;
pub(crate) mod named_key;
pub(crate) mod notification;
pub(crate) mod object_state;
pub(crate) mod options;
pub(crate) mod place;
pub(crate) mod placement;
pub(crate) mod s3_rights;
pub(crate) mod sign_in;
pub(crate) mod snapshot;
pub(crate) mod storage_class;
pub(crate) mod wire;
