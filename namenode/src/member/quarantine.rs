//! Permanently excludes a running member that learns that it no longer belongs to the cluster.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use nonpoison::Mutex;

use crate::member::failure::FailureReporter;
use crate::member::identity::{self, QUARANTINE_REMEDY};

/// A handle that stops this member and quarantines its directory.
#[derive(Debug, Clone)]
pub(crate) struct Quarantine {
    dir: PathBuf,
    failures: FailureReporter,
    /// Whether the quarantine was entered. Several threads may try at once, and the first reason wins.
    is_quarantined: Arc<Mutex<bool>>,
}

impl Quarantine {
    pub(crate) fn new(dir: &Path, failures: &FailureReporter) -> Self {
        Self { dir: dir.to_owned(), failures: failures.clone(), is_quarantined: Arc::default() }
    }

    /// Records the quarantine and stops the member. The record is written first, so that the next start finds it.
    pub(crate) fn enter(&self, reason: &str) {
        let mut is_quarantined = self.is_quarantined.lock();
        if std::mem::replace(&mut *is_quarantined, true) {
            return;
        }
        let result = identity::quarantine(&self.dir, reason);
        let message = match result {
            Ok(()) => format!("this member is quarantined: {reason}. {QUARANTINE_REMEDY}"),
            Err(error) => format!("this member must be quarantined: {reason}; cannot record the quarantine: {error}"),
        };
        self.failures.report("membership", message);
    }
}
