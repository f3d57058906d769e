//! Server-side encryption: its headers, and what the gateway stores. The formats are in `docs/formats/customer-keys.md`.
//!
//! The cluster encrypts under SSE-S3 and SSE-KMS, and the gateway only selects the key. Under SSE-C the gateway encrypts.

pub(crate) mod customer_key;
pub(crate) mod managed;
pub(crate) mod object;
pub(crate) mod record;
pub(crate) mod request;
