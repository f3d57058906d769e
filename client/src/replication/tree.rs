//! Copies a whole tree. Entries that the target already has are kept if their type, length and modification time match, so that an
//! interrupted first copy resumes.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use types::{InodeId, Name};

use super::content::ContentCopier;
use super::transfer::{Transfer, is_independent};
use super::{CONCURRENT_FILES, EntryCursor, attributes, next_pair};
use crate::boxed;
use crate::model::attributes::{Attributes, Entry, Kind};
use crate::model::error::Error;
use crate::model::options::{MkdirOptions, NodeOptions};

/// The files that are collected for concurrent copies.
const BATCH: usize = 256;

/// A directory whose entries are being copied.
struct OpenDirectory<'a> {
    original: Attributes,
    name: Option<Name>,
    source: EntryCursor<'a>,
    target: EntryCursor<'a>,
}

/// An entry of the source, and the matching one that the target already has.
type EntryPair = (Entry, Option<Attributes>);

impl<'a> Transfer<'a> {
    /// Makes a directory of the target equal to one of a snapshot.
    #[boxed]
    pub(super) async fn copy_tree(&self, original: Attributes, copy: InodeId) -> Result<(), Error> {
        let mut open = vec![self.open_directory(original, None, copy).await?];
        while !open.is_empty() {
            if let Err(error) = self.step(&mut open).await {
                let names = open.iter().filter_map(|directory| directory.name.as_ref().map(Name::to_string));
                let path: Vec<String> = names.chain([error.subject().to_owned()]).collect();
                return Err(error.about(path.join("/")));
            }
        }
        Ok(())
    }

    async fn open_directory(
        &self,
        original: Attributes,
        name: Option<Name>,
        copy: InodeId,
    ) -> Result<OpenDirectory<'a>, Error> {
        let (source, mut target) =
            (EntryCursor::new(self.copier.source, original.inode), EntryCursor::new(self.copier.target, copy));
        // Before anything is added, so that the cursor of an empty directory is at its end.
        target.peek().await?;
        Ok(OpenDirectory { original, name, source, target })
    }

    /// Copies the next files of the innermost directory, and then enters a subdirectory or leaves.
    async fn step(&self, open: &mut Vec<OpenDirectory<'a>>) -> Result<(), Error> {
        let ContentCopier { source, target, progress, .. } = self.copier;
        let Some(directory) = open.last_mut() else { return Ok(()) };
        let parent = directory.target.directory;
        let (mut files, mut other, mut is_done) = (Vec::new(), None, false);
        while files.len() < BATCH && other.is_none() && !is_done {
            match self.next_entry(directory).await? {
                Some(pair) if is_independent(&pair.0.attributes) => files.push(pair),
                Some(pair) => other = Some(pair),
                None => is_done = true,
            }
        }
        let copies = stream::iter(files).map(|pair| self.copy_entry(parent, pair));
        copies.buffer_unordered(CONCURRENT_FILES).map_ok(drop).try_collect::<()>().await?;
        if let Some(pair) = other {
            let Entry { name, attributes } = pair.0.clone();
            if let Some(copy) = self.copy_entry(parent, pair).await? {
                open.push(self.open_directory(attributes, Some(name), copy).await?);
            }
        } else if is_done {
            attributes::synchronize((source, &directory.original), (target, target.lstat(parent).await?), progress)
                .await?;
            open.pop();
        }
        Ok(())
    }

    /// Returns the next entry of the source. Entries of the target that do not match one are moved away.
    async fn next_entry(&self, directory: &mut OpenDirectory<'_>) -> Result<Option<EntryPair>, Error> {
        while let Some((original, present)) = next_pair(&mut directory.source, &mut directory.target).await? {
            match (original, present) {
                (Some(original), Some(present)) if is_current(&original.attributes, &present.attributes) => {
                    return Ok(Some((original, Some(present.attributes))));
                }
                (original, present) => {
                    if let Some(Entry { name, attributes }) =
                        present.filter(|present| present.name != self.staging.name)
                    {
                        attributes::make_writable(self.copier.target, attributes.inode, &attributes).await?;
                        self.staging.detach((directory.target.directory, name)).await?;
                    }
                    if let Some(original) = original {
                        return Ok(Some((original, None)));
                    }
                }
            }
        }
        Ok(None)
    }

    /// Returns the copy of a directory whose entries are still to be copied.
    async fn copy_entry(
        &self,
        parent: InodeId,
        (Entry { name, attributes: original }, present): EntryPair,
    ) -> Result<Option<InodeId>, Error> {
        let ContentCopier { source, target, progress, .. } = self.copier;
        let copied = match present {
            None => self.place(&original, (parent, name.clone())).await,
            Some(copy) if copy.is_directory() => {
                attributes::make_writable(target, copy.inode, &copy).await.map(|()| Some(copy.inode))
            }
            Some(copy) => attributes::synchronize((source, &original), (target, copy), progress).await.map(|()| None),
        };
        copied.map_err(|error| error.about(name))
    }

    /// Puts the copy of an inode at an empty place. Returns a directory that was created, and whose entries are still to be copied.
    pub(super) async fn place(&self, original: &Attributes, place: (InodeId, Name)) -> Result<Option<InodeId>, Error> {
        let ContentCopier { source, target, progress, .. } = self.copier;
        progress.add_entry();
        if self.reuse(original, place.clone()).await? {
            return Ok(None);
        }
        if original.is_directory() {
            return Ok(Some(target.mkdir(place, MkdirOptions { mode: 0o700, ..MkdirOptions::default() }).await?.inode));
        }
        let copy = if original.links == 1 {
            self.create(original, place).await?
        } else {
            let (first, found) = self.staging.first_copy(self.real_inode(original.inode)?).await?;
            if found.is_none() {
                self.create(original, first.clone()).await?;
            }
            target.link(first, place).await?
        };
        attributes::synchronize((source, original), (target, copy), progress).await.map(|()| None)
    }

    async fn create(&self, original: &Attributes, place: (InodeId, Name)) -> Result<Attributes, Error> {
        let target = self.copier.target;
        match (original.kind, &original.target) {
            (Kind::File, _) => self.copier.create(original, place).await,
            (_, Some(link)) => target.symlink(link, place).await,
            (kind, None) => {
                target
                    .mknod(
                        place,
                        kind,
                        NodeOptions { mode: original.mode & 0o777, umask: 0, device: original.device.unwrap_or(0) },
                    )
                    .await
            }
        }
    }
}

/// Returns whether an entry of the target can stay. Files with several names are linked again, from their first copy.
fn is_current(original: &Attributes, copy: &Attributes) -> bool {
    let identity = |of: &Attributes| (of.kind, of.length, of.mtime, of.links, of.target.clone(), of.device);
    (original.is_directory() && copy.is_directory()) || (original.links == 1 && identity(original) == identity(copy))
}
