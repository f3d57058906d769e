//! The messages, frames and exceptions of the protocols of HDFS.

pub(crate) mod checksum;
pub(crate) mod exception;
pub(crate) mod frames;
pub(crate) mod layer;
pub(crate) mod reader;
pub(crate) mod writable;

/// The messages of `proto/`.
#[allow(unreachable_pub, clippy::enum_variant_names, reason = "generated code")]
pub(crate) mod messages {
    include!(concat!(env!("OUT_DIR"), "/hdfs.rs"));
}

/// Returns the current time in milliseconds since the Unix epoch.
pub(crate) fn now_ms() -> u64 {
    u64::try_from(jiff::Timestamp::now().as_millisecond()).unwrap_or(0)
}
