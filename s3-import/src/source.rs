//! A client for the few requests that an import sends to its source. It only reads.

mod connection;
pub(crate) mod listing;
pub(crate) mod object;
pub(crate) mod xml;

pub(crate) use connection::{ATTEMPTS, SourceBody, back_off};
pub use connection::{S3Source, SourceError, SourceSettings};
