//! Copies a snapshot to another directory of the same cluster.

use std::sync::Arc;

use super::bandwidth::Bandwidth;
use super::content::ContentCopier;
use super::keys::{KeyMapping, TargetKeys};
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
    ///
    /// If the directory has an encryption key, all files get it, and those with another key or none are copied byte by byte. Otherwise
    /// the copy has the keys of the original.
    pub async fn clone_snapshot(
        &self,
        snapshot: &Snapshot,
        empty: &Snapshot,
        progress: &TransferProgress,
    ) -> Result<(), Error> {
        let bandwidth = &Bandwidth::default();
        let client = &self.verbatim();
        let copier = ContentCopier { source: client, target: client, shares_blocks: true, bandwidth, progress };
        let mut plan =
            Box::pin(TransferPlan::new(copier, TransferPurpose::Restore, (None, snapshot), (empty, b""))).await?;
        let only = plan.effective_key(empty.directory).await?;
        plan.keys = Arc::new(TargetKeys::new(KeyMapping { only, ..KeyMapping::default() }));
        plan.apply().await
    }
}
