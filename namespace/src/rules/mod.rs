//! What commands and queries have in common: who may do what, how a place is found, and how rows that belong together change
//! together. Uses `model`.

pub(crate) mod access;
pub(crate) mod access_keys;
pub(crate) mod accounting;
pub(crate) mod acl;
pub(crate) mod acl_xattr;
pub(crate) mod bucket;
pub(crate) mod content;
pub(crate) mod delegation_guard;
pub(crate) mod delegations;
pub(crate) mod directory_policy;
pub(crate) mod directory_settings;
pub(crate) mod extents;
pub(crate) mod garbage;
pub(crate) mod handles;
pub(crate) mod home;
pub(crate) mod identities;
pub(crate) mod incidents;
pub(crate) mod jobs;
pub mod key_listing;
pub(crate) mod locks;
pub(crate) mod names;
pub(crate) mod pending;
pub(crate) mod quota;
pub(crate) mod replicas;
pub(crate) mod resolve;
pub(crate) mod results;
pub(crate) mod transaction;
pub(crate) mod trash;
pub(crate) mod tree;
pub mod ttl;
pub(crate) mod upload;
pub(crate) mod users;
pub(crate) mod writer;
pub(crate) mod xattr;
