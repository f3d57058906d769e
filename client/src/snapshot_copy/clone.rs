//! Copies a snapshot to another directory of the same cluster.

use super::bandwidth::Bandwidth;
use super::content::ContentCopier;
use super::plan::{TransferPlan, TransferPurpose};
use super::progress::TransferProgress;
use crate::client::Client;
use crate::model::error::Error;
use crate::model::snapshot::Snapshot;

impl Client {
    /// Copies the content of a snapshot into the directory of `empty`, which is a snapshot of that directory without content.
    ///
    /// The copy shares its blocks with the original, and keeps links, owners, modes, times and extended attributes. It is not atomic, and
    /// no other client may change the directory meanwhile.
    pub async fn clone_snapshot(
        &self,
        snapshot: &Snapshot,
        empty: &Snapshot,
        progress: &TransferProgress,
    ) -> Result<(), Error> {
        let bandwidth = &Bandwidth::default();
        let copier = ContentCopier { source: self, target: self, shares_blocks: true, bandwidth, progress };
        Box::pin(TransferPlan::new(copier, TransferPurpose::Restore, (None, snapshot), (empty, b"")))
            .await?
            .apply()
            .await
    }
}
