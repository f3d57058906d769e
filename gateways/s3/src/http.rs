//! The HTTP server: connections, request bodies, logs and metrics.

pub(crate) mod access_log;
pub(crate) mod addressing;
pub(crate) mod drain;
pub(crate) mod exchange;
pub(crate) mod lenient;
pub(crate) mod metrics;
pub(crate) mod minio;
pub(crate) mod preflight;
pub(crate) mod server;
pub(crate) mod sts;
