//! The directory in the target through which entries move, so that swaps and cycles of renames need no order.

use std::sync::atomic::{AtomicU64, Ordering};

use types::notification::STAGING_PREFIX;
use types::{InodeId, Name, SnapshotId};

use super::walk::EntryCursor;
use super::{attributes, paths, versions};
use crate::boxed;
use crate::client::Client;
use crate::model::error::Error;
use crate::model::options::MkdirOptions;
use crate::model::options::XattrMode;
use crate::model::snapshot::Snapshot;

/// The attribute of a restore's staging directory that names its snapshot. Versions before 0.5.0 set none.
pub(super) const GOAL: &[u8] = b"user.ashlar.snapshot";

pub(super) struct StagingDirectory<'a> {
    client: &'a Client,
    parent: InodeId,
    pub(super) name: Name,
    inode: InodeId,
    /// Distinguishes the names of this run from names left by an interrupted run.
    run_id: SnapshotId,
    next: AtomicU64,
}

/// Returns the name of the directory for a transfer that begins at a snapshot.
///
/// The id alone is not unique: a tree can contain the directory of a transfer that began at the same id in another cluster.
pub(super) fn name(transfer: &Snapshot) -> Result<Name, Error> {
    paths::name(format!("{STAGING_PREFIX}-{}-{:x}", transfer.id.get(), transfer.created.nanos()).as_bytes())
}

impl<'a> StagingDirectory<'a> {
    /// Creates the directory, or opens the one that an interrupted transfer of the same snapshot has left.
    pub(super) async fn open(
        client: &'a Client,
        parent: InodeId,
        transfer: &Snapshot,
        run_id: SnapshotId,
    ) -> Result<Self, Error> {
        let name = name(transfer)?;
        let options = MkdirOptions { parents: true, mode: 0o700, ..MkdirOptions::default() };
        let directory = client.mkdir((parent, name.clone()), options).await?;
        // A default ACL of the parent could deny the owner access, here and to all that is created here.
        if directory.default_acl {
            client.set_default_acl(directory.inode, None).await?;
        }
        attributes::make_writable(client, &directory).await?;
        Ok(Self { client, parent, name, inode: directory.inode, run_id, next: AtomicU64::new(0) })
    }

    /// Records the snapshot that is being restored, for the command that resumes an interrupted restore.
    pub(super) async fn record_goal(&self, snapshot: &Snapshot) -> Result<(), Error> {
        self.client.set_xattr(self.inode, GOAL, snapshot.name.as_bytes(), XattrMode::Any).await
    }

    /// Returns a place that is not in use.
    pub(super) fn new_place(&self) -> Result<(InodeId, Name), Error> {
        let unique_name = format!("{}-{}", self.run_id.get(), self.next.fetch_add(1, Ordering::Relaxed));
        Ok((self.inode, paths::name(unique_name.as_bytes())?))
    }

    /// Moves an entry into the staging directory. It keeps its inode, so it can be moved again later. Versions in it
    /// stay in their histories.
    pub(super) async fn detach(&self, entry: (InodeId, Name)) -> Result<(), Error> {
        let place = self.new_place()?;
        let result = self.client.rename(entry.clone(), place.clone(), false).await;
        if versions::release_if_blocked(self.client, result, entry.clone().into()).await? {
            self.client.rename(entry, place, false).await?;
        }
        Ok(())
    }

    /// Returns the place for the first copy of a file with several names, and whether the file is there.
    pub(super) async fn first_copy(&self, source: InodeId) -> Result<((InodeId, Name), bool), Error> {
        let place = (self.inode, paths::name(format!("link-{}", source.get()).as_bytes())?);
        let exists = paths::optional(self.client.lstat(place.clone()).await)?.is_some();
        Ok((place, exists))
    }

    /// Removes the directory. Hard links go first: a removed tree is freed later, which would change the files that remain.
    #[boxed(Sync)]
    pub(super) async fn remove(&self) -> Result<(), Error> {
        let mut stack = vec![EntryCursor::new(self.client, self.inode)];
        while let Some(cursor) = stack.last_mut() {
            let directory = cursor.directory;
            match cursor.next().await? {
                None => drop(stack.pop()),
                Some((_, status)) if status.attributes.is_directory() => {
                    attributes::make_writable(self.client, &status.attributes).await?;
                    stack.push(EntryCursor::new(self.client, status.attributes.inode));
                }
                Some((name, status)) if status.attributes.links > 1 => {
                    self.client.remove_file((directory, name)).await?
                }
                Some(_) => {}
            }
        }
        self.client.delete((self.parent, self.name.clone()), true).await
    }
}
