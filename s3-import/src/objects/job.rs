//! What the tasks for the keys of one bucket share, and the ways in which the work on a version can end.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use client::objects::Objects;
use client::{Bandwidth, ClassCatalog, Client};
use nonpoison::Mutex;
use tokio::sync::Semaphore;
use types::Code;

use crate::report::{Finding, FindingKind, ImportError, ImportObserver, ImportTotals};
use crate::source::listing::ListedVersion;
use crate::source::object::SourceObject;
use crate::source::{ATTEMPTS, S3Source, SourceBody, SourceError, back_off};

/// The attribute of an imported object, whose value is its id in the source.
pub(super) const ORIGIN_ATTRIBUTE: &[u8] = b"user.s3.imported-version";
/// The bytes after which the limit on bandwidth is consulted. For smaller amounts, the timer would be too coarse.
const BANDWIDTH_STEP: u64 = 256 << 10;
/// The number of different notes about one bucket.
const MAX_NOTES: usize = 100;

/// The resources of a whole import.
pub(crate) struct SharedResources {
    pub(crate) source: S3Source,
    /// A client of uid 0.
    pub(crate) client: Client,
    pub(crate) classes: ClassCatalog,
    pub(crate) observer: Arc<dyn ImportObserver>,
    pub(crate) bandwidth: Bandwidth,
    /// The number of keys that are worked on at a time.
    pub(crate) parallel: usize,
    /// Limits the long streams, each of which buffers megabytes.
    pub(crate) streams: Semaphore,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PassKind {
    /// Copies what the listings show to differ.
    Copy,
    /// Also compares every version, and sets its tags and its lock.
    Compare { with_content: bool },
    /// Like `Copy`, without repeating the findings of the comparison before it.
    Confirm,
}

/// One pass over one bucket.
pub(crate) struct BucketJob {
    pub(super) shared: Arc<SharedResources>,
    pub(super) bucket: String,
    pub(super) is_versioned: bool,
    /// Acts as the owner of the bucket.
    pub(super) objects: Objects,
    pub(super) kind: PassKind,
    totals: Mutex<ImportTotals>,
    notes: Mutex<BTreeSet<String>>,
}

/// The reason why a version has no copy.
#[derive(Debug)]
pub(super) enum VersionError {
    /// It was deleted or replaced after it was listed.
    Vanished,
    Unsupported(String),
    /// A directory is at its key, or a file at one of its directories.
    Conflict,
    Source(SourceError),
    Cluster(client::Error),
}

impl From<SourceError> for VersionError {
    fn from(error: SourceError) -> Self {
        match error.status().map(|status| status.as_u16()) {
            Some(404 | 405 | 412) => Self::Vanished,
            Some(400) => Self::Unsupported(
                "the source refuses to serve it, as it does if it needs a customer key (SSE-C)".to_owned(),
            ),
            _ => Self::Source(error),
        }
    }
}

impl From<client::Error> for VersionError {
    fn from(error: client::Error) -> Self {
        match error.code() {
            Code::IsDirectory | Code::NotDirectory => Self::Conflict,
            Code::InvalidArgument | Code::NameTooLong | Code::TooLarge | Code::NotPermitted => {
                Self::Unsupported(error.brief())
            }
            _ => Self::Cluster(error),
        }
    }
}

/// Repeats the work on a version while the source fails for a temporary reason.
pub(super) async fn with_retries<T, F: Future<Output = Result<T, VersionError>>>(
    work: impl Fn() -> F,
) -> Result<T, VersionError> {
    let mut attempt = 0;
    loop {
        attempt += 1;
        match work().await {
            Err(VersionError::Source(error)) if error.is_temporary() && attempt < ATTEMPTS => back_off(attempt).await,
            result => return result,
        }
    }
}

impl BucketJob {
    pub(crate) fn new(
        shared: Arc<SharedResources>,
        bucket: &str,
        is_versioned: bool,
        objects: Objects,
        kind: PassKind,
    ) -> Arc<Self> {
        Arc::new(Self {
            shared,
            bucket: bucket.to_owned(),
            is_versioned,
            objects,
            kind,
            totals: Mutex::default(),
            notes: Mutex::default(),
        })
    }

    pub(crate) fn totals(&self) -> ImportTotals {
        *self.totals.lock()
    }

    pub(super) fn count(&self, update: impl FnOnce(&mut ImportTotals)) {
        update(&mut self.totals.lock());
    }

    pub(super) fn count_listed(&self, versions: &[ListedVersion]) {
        let bytes = versions.iter().map(ListedVersion::length).fold(0, u64::saturating_add);
        self.count(|totals| {
            *totals += ImportTotals { versions: versions.len() as u64, bytes, ..ImportTotals::default() }
        });
    }

    pub(super) fn original<'a>(&'a self, key: &'a str, version: Option<&'a ListedVersion>) -> SourceObject<'a> {
        SourceObject {
            source: &self.shared.source,
            bucket: &self.bucket,
            key,
            version: version.and_then(|version| version.id.as_deref()),
        }
    }

    /// Reports something about the bucket, once.
    pub(super) fn note(&self, reason: String) {
        let mut notes = self.notes.lock();
        if self.kind != PassKind::Confirm && notes.len() < MAX_NOTES && notes.insert(reason.clone()) {
            self.shared.observer.finding(&Finding::new(FindingKind::Note, format!("bucket {}", self.bucket), reason));
        }
    }

    pub(super) fn report(
        &self,
        kind: FindingKind,
        key: &str,
        version: Option<&ListedVersion>,
        reason: impl Into<String>,
    ) {
        if self.kind == PassKind::Confirm && kind != FindingKind::Failed {
            return;
        }
        let id =
            version.and_then(|version| version.id.as_ref()).map(|id| format!(" (version {id})")).unwrap_or_default();
        self.count(|totals| totals.count(kind));
        self.shared.observer.finding(&Finding::new(kind, format!("{}/{key}{id}", self.bucket), reason));
    }

    /// Reports why a version has no copy. Fails if no other version would get one either.
    pub(super) fn report_error(
        &self,
        key: &str,
        version: Option<&ListedVersion>,
        error: VersionError,
    ) -> Result<(), ImportError> {
        let (kind, reason) = match error {
            // The next round sees what has replaced it.
            VersionError::Vanished if self.kind == PassKind::Copy => return Ok(()),
            VersionError::Vanished => (FindingKind::Omitted, "the source lists it, but does not serve it".to_owned()),
            VersionError::Unsupported(reason) => (FindingKind::Omitted, reason),
            VersionError::Conflict => {
                (FindingKind::Omitted, "a key cannot be both an object and the directory of another".to_owned())
            }
            VersionError::Source(error @ SourceError::Unreachable(_)) => return Err(error.into()),
            VersionError::Source(error) => (FindingKind::Failed, error.to_string()),
            VersionError::Cluster(error) => return Err(error.into()),
        };
        self.report(kind, key, version, reason);
        Ok(())
    }

    pub(super) fn meter(&self, body: SourceBody, length: u64) -> MeteredBody<'_> {
        MeteredBody { shared: &self.shared, body, remaining: length, unaccounted: 0 }
    }
}

/// The content of a response, within the limit on bandwidth.
pub(super) struct MeteredBody<'a> {
    shared: &'a SharedResources,
    body: SourceBody,
    remaining: u64,
    unaccounted: u64,
}

impl MeteredBody<'_> {
    /// Returns the next bytes. The HTTP client fails a body that is shorter than its declared length.
    pub(super) async fn next_chunk(&mut self) -> Result<Option<Bytes>, SourceError> {
        let Some(chunk) = self.body.next_chunk().await? else { return Ok(None) };
        self.shared.observer.bytes_read(chunk.len());
        self.remaining = self.remaining.saturating_sub(chunk.len() as u64);
        self.unaccounted += chunk.len() as u64;
        if self.unaccounted >= BANDWIDTH_STEP || self.remaining == 0 {
            self.shared.bandwidth.admit(std::mem::take(&mut self.unaccounted)).await;
        }
        Ok(Some(chunk))
    }
}
