//! Applies the difference between two snapshots of a source to a target directory.
//!
//! The target must equal the earlier snapshot, and have a snapshot of that state itself, the *base*. A path in the base names the inode
//! of the target that corresponds to an inode of the source, wherever it has moved since. So memory does not grow with the difference.
//!
//! It reads the difference three times: to move all entries that go or move into the staging directory, to put all new and moved entries
//! in place, and to set the attributes of the directories.

use std::collections::HashMap;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use nonpoison::Mutex;
use proto::v1::read_snapshot::Query;
use proto::v1::reply::Result as Reply;
use types::{Code, InodeId, Name, Path};

use super::content::ContentCopier;
use super::staging::Staging;
use super::{CONCURRENT_FILES, attributes, name};
use crate::boxed;
use crate::files::difference::{ChangedEntry, EntryChange};
use crate::metadata::{Metadata, snapshots};
use crate::model::attributes::{Attributes, Kind};
use crate::model::error::{Error, Fault};
use crate::model::place::Place;
use crate::model::snapshot::Snapshot;

/// The directories whose inodes in the target are cached.
const CACHED_DIRECTORIES: usize = 4096;
/// So many names always fit into a path.
const NAMES_PER_LOOKUP: usize = 15;

pub(super) struct Transfer<'a> {
    pub(super) copier: ContentCopier<'a>,
    /// `None` for a first copy, which compares the whole trees instead.
    from: Option<&'a Snapshot>,
    base: &'a Snapshot,
    pub(super) staging: Staging<'a>,
    /// The directories of the target by those of the source. Each has been made writable.
    directories: Mutex<HashMap<InodeId, InodeId>>,
}

#[derive(Clone, Copy)]
enum Pass {
    Detach,
    Attach,
    Directories,
}

/// Changes the directory of `base` from the content of `from` to that of `to`. Without `from`, it may have any content.
pub(super) async fn apply(
    copier: ContentCopier<'_>,
    from: Option<&Snapshot>,
    to: &Snapshot,
    base: &Snapshot,
) -> Result<(), Error> {
    let (ContentCopier { source, target, progress, .. }, top) = (copier, base.directory);
    attributes::make_writable(target, top, &target.lstat(top).await?).await?;
    let staging = Staging::open(target, top, from.unwrap_or(to).id, base.id).await?;
    let transfer = Transfer { copier, from, base, staging, directories: Mutex::default() };
    let original = source.lstat(to.root).await?;
    match from {
        None => transfer.copy_tree(original.clone(), top).await?,
        Some(from) => {
            for pass in [Pass::Detach, Pass::Attach, Pass::Directories] {
                let mut difference = source.snapshot_difference(from, Some(to));
                while let Some(changes) = difference.next_entries().await? {
                    transfer.apply_page(pass, changes).await?;
                }
            }
        }
    }
    attributes::make_writable(target, top, &target.lstat(top).await?).await?;
    transfer.staging.remove().await?;
    attributes::synchronize((source, &original), (target, target.lstat(top).await?), progress).await
}

impl Transfer<'_> {
    #[boxed]
    async fn apply_page(&self, pass: Pass, changes: Vec<EntryChange>) -> Result<(), Error> {
        let is_independent = |change: &EntryChange| {
            !matches!(pass, Pass::Attach) || change.after.as_ref().is_none_or(|after| is_independent(&after.attributes))
        };
        let (independent, others): (Vec<_>, Vec<_>) = changes.into_iter().partition(is_independent);
        let apply = |change| self.apply_change(pass, change);
        stream::iter(independent).map(apply).buffer_unordered(CONCURRENT_FILES).try_collect::<()>().await?;
        stream::iter(others).then(apply).try_collect().await
    }

    async fn apply_change(&self, pass: Pass, change: EntryChange) -> Result<(), Error> {
        let Some(shown) = change.after.as_ref().or(change.before.as_ref()).map(|entry| entry.path.clone()) else {
            return Ok(());
        };
        let applied = match (pass, change) {
            (Pass::Detach, EntryChange { directory: Some(directory), before: Some(old), after }) => {
                self.detach(directory, old, after.is_none()).await
            }
            (Pass::Attach, EntryChange { directory: Some(directory), after: Some(new), .. }) => {
                self.attach(directory, new).await
            }
            (Pass::Attach, EntryChange { directory: None, before: Some(old), after: Some(new) })
                if !new.attributes.is_directory() =>
            {
                self.modify(old, new).await
            }
            (Pass::Directories, EntryChange { directory: None, before: Some(old), after: Some(new) })
                if new.attributes.is_directory() =>
            {
                self.modify(old, new).await
            }
            _ => Ok(()),
        };
        applied.map_err(|error| error.about(String::from_utf8_lossy(&shown)))
    }

    async fn detach(&self, directory: InodeId, old: ChangedEntry, is_last_change: bool) -> Result<(), Error> {
        let parent = self.directory(directory).await?;
        if old.attributes.is_directory() {
            attributes::make_writable(self.copier.target, self.in_base(&old.path).await?.inode, &old.attributes)
                .await?;
        }
        self.staging.detach((parent, last_name(&old.path)?)).await?;
        if is_last_change {
            self.copier.progress.add_entry();
        }
        Ok(())
    }

    async fn attach(&self, directory: InodeId, new: ChangedEntry) -> Result<(), Error> {
        let place = (self.directory(directory).await?, last_name(&new.path)?);
        match self.place(&new.attributes, place).await? {
            Some(created) => self.copy_tree(new.attributes, created).await,
            None => Ok(()),
        }
    }

    async fn modify(&self, old: ChangedEntry, new: ChangedEntry) -> Result<(), Error> {
        self.copier.progress.add_entry();
        self.update(&old.attributes, &new.attributes, self.in_base(&old.path).await?.inode).await
    }

    async fn update(&self, old: &Attributes, new: &Attributes, copy: InodeId) -> Result<(), Error> {
        let ContentCopier { source, target, progress, .. } = self.copier;
        if new.kind == Kind::File {
            attributes::make_writable(target, copy, old).await?;
            self.copier.update(old.inode, new.inode, copy).await?;
        }
        attributes::synchronize((source, new), (target, target.lstat(copy).await?), progress).await
    }

    /// Moves or links the copy of an inode to a place, if the earlier snapshot has the inode. Returns whether it has.
    pub(super) async fn reuse(&self, new: &Attributes, place: (InodeId, Name)) -> Result<bool, Error> {
        let (source, target) = (self.copier.source, self.copier.target);
        let Some(path) = self.path_before(self.real_inode(new.inode)?).await? else { return Ok(false) };
        let Some(from) = self.from else { return Ok(false) };
        let (old, copy) = (lookup(source, from.root, &path).await?, self.in_base(&path).await?.inode);
        if new.is_directory() {
            attributes::make_writable(target, copy, &old).await?;
        }
        match new.is_directory() || (old.links, new.links) == (1, 1) {
            true => target.rename(copy, place, false).await?,
            false => drop(target.link(copy, place).await?),
        }
        // A directory gets its attributes in the last pass, when nothing more is added to it.
        if !new.is_directory() {
            self.update(&old, new, copy).await?;
        }
        Ok(true)
    }

    /// Returns the present number of an inode in a snapshot of the source.
    pub(super) fn real_inode(&self, inode: InodeId) -> Result<InodeId, Error> {
        real_inode(self.copier.source, inode)
    }

    /// Returns the path of an inode of the source in the earlier snapshot, if that has it.
    async fn path_before(&self, inode: InodeId) -> Result<Option<Vec<u8>>, Error> {
        let Some(from) = self.from.filter(|from| inode.get() < from.id.get()) else { return Ok(None) };
        match snapshots::query_snapshot(&self.copier.source.0.metadata, from.reference(), Query::PathOf(inode.get()))
            .await
        {
            Ok((Reply::Path(found), _)) => Ok(Some(found.path)),
            Ok((other, _)) => Err(Metadata::unexpected(&other)),
            // If the snapshot itself is gone, the next page of the difference fails.
            Err(fault) if fault.code() == Code::NotFound => Ok(None),
            Err(fault) => Err(fault),
        }
        .map_err(|fault| Error::new("locate", inode, fault))
    }

    /// Returns the attributes that the base has at a path, with the present number of the inode.
    async fn in_base(&self, path: &[u8]) -> Result<Attributes, Error> {
        let found = lookup(self.copier.target, self.base.root, path).await?;
        Ok(Attributes { inode: real_inode(self.copier.target, found.inode)?, ..found })
    }

    /// Returns the directory of the target that corresponds to one of the source.
    async fn directory(&self, source: InodeId) -> Result<InodeId, Error> {
        let cache = || self.directories.lock();
        if let Some(known) = cache().get(&source) {
            return Ok(*known);
        }
        let gone = || Error::new("locate", source, Fault::Broken("the earlier snapshot has been deleted".to_owned()));
        let found = self.in_base(&self.path_before(source).await?.ok_or_else(gone)?).await?;
        attributes::make_writable(self.copier.target, found.inode, &found).await?;
        let mut cache = cache();
        if cache.len() == CACHED_DIRECTORIES {
            cache.clear();
        }
        cache.insert(source, found.inode);
        Ok(found.inode)
    }
}

/// Returns whether an inode can be copied at the same time as others: it has one name, and no tree below it.
pub(super) fn is_independent(attributes: &Attributes) -> bool {
    !attributes.is_directory() && attributes.links == 1
}

fn real_inode(client: &crate::client::Client, inode: InodeId) -> Result<InodeId, Error> {
    client
        .0
        .metadata
        .snapshot_inodes()
        .decode(inode)
        .map(|(_, real)| real)
        .map_err(|fault| Error::new("locate", inode, fault))
}

/// Resolves a relative path of any length.
async fn lookup(client: &crate::client::Client, top: InodeId, path: &[u8]) -> Result<Attributes, Error> {
    let names: Vec<&[u8]> = path.split(|byte| *byte == b'/').collect();
    let (mut base, mut found) = (top, None);
    for part in names.chunks(NAMES_PER_LOOKUP) {
        let invalid = |error| {
            Error::new("locate", String::from_utf8_lossy(path), Fault::Broken(format!("invalid path: {error}")))
        };
        let path = Path::parse(&[b"/", &part.join(&b'/')[..]].concat()).map_err(invalid)?;
        base = found.insert(client.lstat(Place { base, path }).await?).inode;
    }
    Ok(found.expect("splitting yields at least one part"))
}

fn last_name(path: &[u8]) -> Result<Name, Error> {
    name(path.rsplit(|byte| *byte == b'/').next().unwrap_or_default())
}
