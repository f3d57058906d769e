//! The targets, grouped by the crate under test. Targets for private parsers are in the `fuzzing` module of their
//! crate.

pub(crate) mod client;
pub(crate) mod config;
pub(crate) mod consensus;
pub(crate) mod namespace;
pub(crate) mod tls;
pub(crate) mod transfer;
pub(crate) mod types;
