//! Restores a directory to one of its snapshots.

use types::InodeId;

use super::bandwidth::Bandwidth;
use super::content::ContentCopier;
use super::plan::{TransferPlan, TransferPurpose};
use super::progress::TransferProgress;
use super::{PENDING_PREFIX, lock, paths, permits_rollback, staging, timed_snapshot};
use crate::boxed;
use crate::client::Client;
use crate::model::error::Error;
use crate::model::snapshot::{Snapshot, SnapshotDirectory};

const BEFORE_PREFIX: &str = "before-restore-";
/// The name prefix of the temporary snapshot from which a failed restore is rolled back.
const FAILED_PREFIX: &str = "failed-restore-";

/// The options of [`Client::restore_snapshot_with`].
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct SnapshotRestoreOptions {
    /// Leaves out the files that the snapshot has under a disabled, destroyed or unavailable encryption key, instead of refusing.
    /// [`TransferProgress::unreadable`] lists them.
    pub skips_unreadable: bool,
}

impl Client {
    /// Changes a directory back to one of its snapshots. Requires its owner. Unchanged files are not touched, and data is
    /// copied only where the encryption key has changed.
    ///
    /// It first takes a snapshot of the current state and returns it; restore that snapshot to undo the operation. It
    /// returns `None` if nothing differs. Objects are restored as new versions. If the directory is the target of a
    /// mirror, this is the failover.
    ///
    /// The operation is not atomic, so stop other writers first. It checks all changes before the first one, and undoes them if space
    /// runs out. After an interruption, call it again; it then returns the snapshot of the first attempt.
    ///
    /// # Errors
    ///
    /// - `Code::QuotaExceeded` if the directory cannot have another snapshot, or the restored files exceed a quota.
    /// - `Code::LockConflict` if a mirror or another restore is writing to the directory.
    /// - `Code::NotEmpty` if it would remove a directory that has snapshots, or is a bucket.
    /// - `Code::Denied` or `Code::NotPermitted` if the user could not make a change by hand either.
    pub async fn restore_snapshot(
        &self,
        snapshot: &Snapshot,
        progress: &TransferProgress,
    ) -> Result<Option<Snapshot>, Error> {
        self.restore_snapshot_with(snapshot, SnapshotRestoreOptions::default(), progress).await
    }

    /// Like [`Self::restore_snapshot`], with options.
    pub async fn restore_snapshot_with(
        &self,
        snapshot: &Snapshot,
        options: SnapshotRestoreOptions,
        progress: &TransferProgress,
    ) -> Result<Option<Snapshot>, Error> {
        let path = self.snapshots(snapshot.directory).await?.map(|directory| directory.path).unwrap_or_default();
        let restore = async |client: &Client| restore(client, (snapshot, options), &path, progress).await;
        Box::pin(lock::with_lock(&self.verbatim(), snapshot.directory, &path, progress, restore)).await
    }
}

/// A restore that has stopped before its end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct InterruptedRestore {
    pub(crate) directory: Vec<u8>,
    /// The name of the snapshot that it was restoring, if that is known.
    pub(crate) snapshot: Option<String>,
}

/// Returns the latest restore of a directory if it has left its staging directory, and no process continues it.
#[boxed]
pub(crate) async fn find_interrupted(client: &Client, directory: InodeId) -> Result<Option<InterruptedRestore>, Error> {
    let Some(SnapshotDirectory { path, snapshots, .. }) = client.snapshots(directory).await? else { return Ok(None) };
    let Some(undo) = snapshots.iter().rfind(|snapshot| snapshot.name.starts_with(BEFORE_PREFIX)) else {
        return Ok(None);
    };
    // The lock is tested first, because a restore that ends removes its directory before its lock.
    if lock::is_held(client, directory).await? {
        return Ok(None);
    }
    let Some(staging) = paths::optional(client.lstat((directory, staging::name(undo)?)).await)? else {
        return Ok(None);
    };
    let goal = client.xattr(staging.inode, staging::GOAL).await.ok();
    Ok(Some(InterruptedRestore {
        directory: path,
        snapshot: goal.map(|name| String::from_utf8_lossy(&name).into_owned()),
    }))
}

#[boxed]
async fn restore(
    client: &Client,
    (snapshot, options): (&Snapshot, SnapshotRestoreOptions),
    path: &[u8],
    progress: &TransferProgress,
) -> Result<Option<Snapshot>, Error> {
    let directory = client.snapshots(snapshot.directory).await?;
    let mut undo = None;
    if client.snapshot_difference(snapshot, None).next_entries().await?.is_some() {
        let bandwidth = &Bandwidth::default();
        let copier = ContentCopier { source: client, target: client, shares_blocks: true, bandwidth, progress };
        let undo_snapshot = timed_snapshot(client, snapshot.directory, BEFORE_PREFIX, None).await?;
        let plan = checked_plan(copier, (TransferPurpose::Restore, options), (&undo_snapshot, snapshot), path).await?;
        delete_pending(client, directory.as_ref(), snapshot).await?;
        if let Err(error) = plan.apply().await {
            if permits_rollback(&error) && undo_restore(copier, (&undo_snapshot, options), path).await.is_ok() {
                client.delete_snapshot(undo_snapshot.directory, &undo_snapshot.name).await?;
            }
            return Err(error);
        }
        undo = Some(first_attempt_snapshot(client, directory.as_ref(), undo_snapshot.clone()).await?);
    } else {
        delete_pending(client, directory.as_ref(), snapshot).await?;
    }
    // End the standby last, so that expiry rules never run on a partially restored tree.
    if directory.is_some_and(|directory| directory.standby.is_some()) {
        client.end_standby(snapshot.directory).await?;
    }
    Ok(undo)
}

/// Plans and checks the transfer from the snapshot `current` to `target_snapshot`. On failure it deletes `current`.
#[boxed]
pub(super) async fn checked_plan<'a>(
    copier: ContentCopier<'a>,
    (purpose, SnapshotRestoreOptions { skips_unreadable }): (TransferPurpose, SnapshotRestoreOptions),
    (current, target_snapshot): (&'a Snapshot, &'a Snapshot),
    path: &'a [u8],
) -> Result<TransferPlan<'a>, Error> {
    let plan_result = async {
        let plan = TransferPlan::new(copier, purpose, (Some(current), target_snapshot), (current, path)).await?;
        let plan = TransferPlan { skips_unreadable, ..plan };
        plan.check().await.map(|()| plan)
    };
    let plan_result = plan_result.await;
    if plan_result.is_err() {
        copier.target.delete_snapshot(current.directory, &current.name).await?;
    }
    plan_result
}

/// Deletes the snapshots that mark an unfinished mirror round, so that a mirror does not discard later changes as its
/// own.
async fn delete_pending(
    client: &Client,
    directory: Option<&SnapshotDirectory>,
    restored_snapshot: &Snapshot,
) -> Result<(), Error> {
    for snapshot in directory.map_or(&[][..], |directory| &directory.snapshots) {
        if snapshot.name.starts_with(PENDING_PREFIX) && snapshot.id != restored_snapshot.id {
            client.delete_snapshot(snapshot.directory, &snapshot.name).await?;
        }
    }
    Ok(())
}

async fn undo_restore(
    copier: ContentCopier<'_>,
    (undo_snapshot, options): (&Snapshot, SnapshotRestoreOptions),
    path: &[u8],
) -> Result<(), Error> {
    let failed_snapshot = timed_snapshot(copier.target, undo_snapshot.directory, FAILED_PREFIX, None).await?;
    let progress = &TransferProgress::default();
    let result = checked_plan(
        ContentCopier { progress, ..copier },
        (TransferPurpose::Restore, options),
        (&failed_snapshot, undo_snapshot),
        path,
    )
    .await?
    .apply()
    .await;
    copier.target.delete_snapshot(failed_snapshot.directory, &failed_snapshot.name).await?;
    result
}

/// Returns the snapshot with which the first of a series of interrupted attempts began. Each has left its staging directory to the next.
async fn first_attempt_snapshot(
    client: &Client,
    directory: Option<&SnapshotDirectory>,
    mut undo_snapshot: Snapshot,
) -> Result<Snapshot, Error> {
    let snapshots = directory.map_or(&[][..], |directory| &directory.snapshots);
    for candidate in snapshots.iter().rev() {
        if candidate.name.starts_with(BEFORE_PREFIX)
            && paths::optional(client.lstat((undo_snapshot.root, staging::name(candidate)?)).await)?.is_some()
        {
            undo_snapshot = candidate.clone();
        }
    }
    Ok(undo_snapshot)
}
