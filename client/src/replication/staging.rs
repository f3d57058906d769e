//! The directory in the target through which entries move, so that swaps and cycles of renames need no order.

use std::sync::atomic::{AtomicU64, Ordering};

use types::{Code, InodeId, Name, SnapshotId};

use super::{EntryCursor, attributes, name};
use crate::boxed;
use crate::client::Client;
use crate::model::attributes::Attributes;
use crate::model::error::Error;
use crate::model::options::MkdirOptions;

pub(super) struct Staging<'a> {
    client: &'a Client,
    parent: InodeId,
    pub(super) name: Name,
    inode: InodeId,
    /// Distinguishes the names of this run from those of an interrupted one.
    run: SnapshotId,
    next: AtomicU64,
}

impl<'a> Staging<'a> {
    /// Creates the directory, or opens the one that an interrupted transfer of the same snapshot has left.
    pub(super) async fn open(
        client: &'a Client,
        parent: InodeId,
        transfer: SnapshotId,
        run: SnapshotId,
    ) -> Result<Self, Error> {
        let name = name(format!(".ashlar-staging-{}", transfer.get()).as_bytes())?;
        let options = MkdirOptions { parents: true, mode: 0o700, ..MkdirOptions::default() };
        let inode = client.mkdir((parent, name.clone()), options).await?.inode;
        Ok(Self { client, parent, name, inode, run, next: AtomicU64::new(0) })
    }

    /// Moves an entry out of the way. It keeps its inode, by which it can be moved on.
    pub(super) async fn detach(&self, entry: (InodeId, Name)) -> Result<(), Error> {
        let unique = format!("{}-{}", self.run.get(), self.next.fetch_add(1, Ordering::Relaxed));
        self.client.rename(entry, (self.inode, name(unique.as_bytes())?), false).await
    }

    /// Returns the place for the first copy of a file with several names, and the file if it is there.
    pub(super) async fn first_copy(&self, source: InodeId) -> Result<((InodeId, Name), Option<Attributes>), Error> {
        let place = (self.inode, name(format!("link-{}", source.get()).as_bytes())?);
        match self.client.lstat(place.clone()).await {
            Err(error) if error.code() == Code::NotFound => Ok((place, None)),
            found => Ok((place, Some(found?))),
        }
    }

    /// Removes the directory. Hard links go first: a removed tree is freed later, which would change the files that remain.
    #[boxed(Sync)]
    pub(super) async fn remove(&self) -> Result<(), Error> {
        let mut open = vec![EntryCursor::new(self.client, self.inode)];
        while let Some(cursor) = open.last_mut() {
            let directory = cursor.directory;
            match cursor.next().await? {
                None => drop(open.pop()),
                Some(entry) if entry.attributes.is_directory() => {
                    attributes::make_writable(self.client, entry.attributes.inode, &entry.attributes).await?;
                    open.push(EntryCursor::new(self.client, entry.attributes.inode));
                }
                Some(entry) if entry.attributes.links > 1 => self.client.remove_file((directory, entry.name)).await?,
                Some(_) => {}
            }
        }
        self.client.delete((self.parent, self.name.clone()), true).await
    }
}
