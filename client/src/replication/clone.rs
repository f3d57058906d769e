//! Copies a snapshot to another directory of the same cluster.

use super::content::ContentCopier;
use super::progress::TransferProgress;
use super::transfer;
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
        let copier = ContentCopier { source: self, target: self, shares_blocks: true, progress };
        Box::pin(transfer::apply(copier, None, snapshot, empty)).await
    }
}
