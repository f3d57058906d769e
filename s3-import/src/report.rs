//! The errors, findings and totals of an import.

use std::fmt;
use std::ops::AddAssign;

/// The reason why an import has stopped.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    #[error("{0}")]
    Source(String),
    #[error(transparent)]
    Cluster(#[from] client::Error),
    /// An archive or an option is unusable.
    #[error("{0}")]
    Input(String),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FindingKind {
    /// Something is imported in another form, without a loss of data or protection.
    Note,
    /// Something cannot be imported.
    Omitted,
    /// Something is not imported yet, and another run may succeed.
    Failed,
}

/// A difference between the source and its copy that the operator must know about.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    pub kind: FindingKind,
    /// The object, bucket or account.
    pub subject: String,
    pub reason: String,
}

impl Finding {
    pub(crate) fn new(kind: FindingKind, subject: impl Into<String>, reason: impl Into<String>) -> Self {
        Self { kind, subject: subject.into(), reason: reason.into() }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            FindingKind::Note => "note",
            FindingKind::Omitted => "omitted",
            FindingKind::Failed => "failed",
        };
        write!(f, "{kind}: {}: {}", self.subject, self.reason)
    }
}

/// Receives the events of an import, from several tasks.
pub trait ImportObserver: Send + Sync {
    /// Called when content has been read from the source.
    fn bytes_read(&self, bytes: usize);
    /// Called when a version has been copied, compared or checked.
    fn version_done(&self);
    fn finding(&self, finding: &Finding);
    /// Called for each version of a bucket with versioning that the last round has compared.
    fn version_ids(&self, bucket: &str, key: &str, original: &str, copy: &str);
}

/// The counts of a run. Versions include delete markers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ImportTotals {
    /// The versions that the source has listed.
    pub versions: u64,
    pub bytes: u64,
    pub copied: u64,
    pub removed: u64,
    pub omitted: u64,
    pub failed: u64,
}

impl ImportTotals {
    pub(crate) const fn count(&mut self, kind: FindingKind) {
        match kind {
            FindingKind::Note => {}
            FindingKind::Omitted => self.omitted += 1,
            FindingKind::Failed => self.failed += 1,
        }
    }
}

impl AddAssign for ImportTotals {
    fn add_assign(&mut self, other: Self) {
        self.versions += other.versions;
        self.bytes = self.bytes.saturating_add(other.bytes);
        self.copied += other.copied;
        self.removed += other.removed;
        self.omitted += other.omitted;
        self.failed += other.failed;
    }
}
