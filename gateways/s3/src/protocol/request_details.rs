//! The properties of a request that are collected for logs and metrics while it is served.

use std::sync::Arc;

use nonpoison::{Mutex, MutexGuard};
use s3s::path::S3Path;

/// What a request turned out to be.
#[derive(Debug, Clone, Default)]
pub(crate) struct RequestFacts {
    /// As S3 calls it.
    pub(crate) operation: String,
    pub(crate) requester: Option<u32>,
    pub(crate) owner: Option<u32>,
    pub(crate) bucket: Option<String>,
    pub(crate) key: Option<String>,
}

/// Written by whoever finds it out; travels with the request.
#[derive(Debug, Clone, Default)]
pub(crate) struct RequestDetails(Arc<Mutex<RequestFacts>>);

impl RequestDetails {
    /// Who wants what.
    pub(crate) fn found(&self, operation: &str, requester: Option<u32>, path: &S3Path) {
        let mut known = self.known();
        operation.clone_into(&mut known.operation);
        known.requester = requester;
        known.bucket = path.get_bucket_name().map(str::to_owned);
        known.key = path.get_object_key().map(str::to_owned);
    }

    pub(crate) fn known(&self) -> MutexGuard<'_, RequestFacts> {
        self.0.lock()
    }
}
