//! The targets, by the crate whose parsers they run. Parsers that are private to a crate have theirs in its module `fuzzing`.

pub(crate) mod client;
pub(crate) mod config;
pub(crate) mod consensus;
pub(crate) mod namespace;
pub(crate) mod tls;
pub(crate) mod transfer;
pub(crate) mod types;
