//! The parts of the S3 protocol that need no cluster: errors, documents, digests, keys and stored properties.

pub(crate) mod condition;
pub(crate) mod cors;
pub(crate) mod digest;
pub(crate) mod document;
pub(crate) mod dto;
pub(crate) mod etag;
pub(crate) mod event_hold;
pub(crate) mod expected;
pub(crate) mod failure;
pub(crate) mod form;
pub(crate) mod key;
pub(crate) mod lifecycle;
pub(crate) mod lock;
pub(crate) mod parts;
pub(crate) mod presented_token;
pub(crate) mod properties;
pub(crate) mod query;
pub(crate) mod query_headers;
pub(crate) mod request_details;
pub(crate) mod sse;
pub(crate) mod stored;
pub(crate) mod sts;
pub(crate) mod tagging;
mod transitions;
pub(crate) mod version;
pub(crate) mod xml;
