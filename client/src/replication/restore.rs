//! Restores a directory to one of its snapshots.

use super::content::ContentCopier;
use super::progress::TransferProgress;
use super::{PENDING_PREFIX, lock, timed_snapshot, transfer};
use crate::client::Client;
use crate::model::error::Error;
use crate::model::snapshot::Snapshot;

impl Client {
    /// Changes a directory back to one of its snapshots. Requires its owner. No data is copied, and unchanged files are not touched.
    ///
    /// It first takes a snapshot of the present, and returns that one; restore it to undo the operation. It returns `None` if nothing
    /// differs. The operation is not atomic, so stop other writers first. After an interruption, call it again.
    ///
    /// # Errors
    ///
    /// - `Code::QuotaExceeded` if the directory cannot have another snapshot, or the restored files exceed a quota.
    /// - `Code::LockConflict` if a mirror or another restore is writing to the directory.
    /// - `Code::NotPermitted` if it would change versions of objects, which are immutable.
    pub async fn restore_snapshot(
        &self,
        snapshot: &Snapshot,
        progress: &TransferProgress,
    ) -> Result<Option<Snapshot>, Error> {
        let path = self.snapshots(snapshot.directory).await?.map(|directory| directory.path).unwrap_or_default();
        let restore = async |client: &Client| {
            // From here on, changes to the directory are not those of a mirror, which must not discard them.
            let snapshots =
                client.snapshots(snapshot.directory).await?.into_iter().flat_map(|directory| directory.snapshots);
            for pending in snapshots.filter(|other| other.name.starts_with(PENDING_PREFIX) && other.id != snapshot.id) {
                client.delete_snapshot(pending.directory, &pending.name).await?;
            }
            if client.snapshot_difference(snapshot, None).next_entries().await?.is_none() {
                return Ok(None);
            }
            roll_back(client, snapshot, "before-restore-", progress).await.map(Some)
        };
        Box::pin(lock::exclusively(self, snapshot.directory, &path, progress, restore)).await
    }
}

/// Restores a snapshot. Returns the snapshot of the state before, whose name begins with `prefix`.
pub(super) async fn roll_back(
    client: &Client,
    snapshot: &Snapshot,
    prefix: &str,
    progress: &TransferProgress,
) -> Result<Snapshot, Error> {
    let before = timed_snapshot(client, snapshot.directory, prefix, None).await?;
    let copier = ContentCopier { source: client, target: client, shares_blocks: true, progress };
    Box::pin(transfer::apply(copier, Some(&before), snapshot, &before)).await?;
    Ok(before)
}
