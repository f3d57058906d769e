//! The properties of a request that are collected for logs and metrics while it is served.

use std::sync::Arc;

use nonpoison::{Mutex, MutexGuard};
use s3s::path::S3Path;

/// The operation, requester and target of a request, as far as they are known.
#[derive(Debug, Clone, Default)]
pub(crate) struct RequestSummary {
    /// The S3 name of the operation, such as `GetObject`.
    pub(crate) operation: String,
    pub(crate) requester: Option<u32>,
    pub(crate) owner: Option<u32>,
    pub(crate) bucket: Option<String>,
    pub(crate) key: Option<String>,
}

/// A request extension that the stages of request handling fill in.
#[derive(Debug, Clone, Default)]
pub(crate) struct RequestDetails(Arc<Mutex<RequestSummary>>);

impl RequestDetails {
    /// Records the operation, the requester's uid, and the bucket and key.
    pub(crate) fn record(&self, operation: &str, requester: Option<u32>, path: &S3Path) {
        let mut summary = self.lock();
        operation.clone_into(&mut summary.operation);
        summary.requester = requester;
        summary.bucket = path.get_bucket_name().map(str::to_owned);
        summary.key = path.get_object_key().map(str::to_owned);
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, RequestSummary> {
        self.0.lock()
    }
}
