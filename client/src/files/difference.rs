//! The difference between two snapshots, page by page.

use proto::v1;
use proto::v1::op::Kind as Op;
use serde::Serialize;
use types::InodeId;

use crate::client::Client;
use crate::files::status::InodeStatus;
use crate::metadata::{Metadata, Scope};
use crate::model::attributes::Kind;
use crate::model::error::{Error, Fault, protocol_fault};
use crate::model::snapshot::Snapshot;

/// The kind of a [`SnapshotChange`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum ChangeKind {
    /// The name is new. The content of a new directory is not listed.
    Added,
    /// The name is gone. The content of a removed directory is not listed.
    Removed,
    /// The content or attributes differ, or the entries of a directory.
    Modified,
    /// The file or directory has another name.
    Renamed,
}

/// One change between two states of a directory. Paths are relative to it, and empty for the directory itself.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct SnapshotChange {
    /// The kind of the change.
    pub change: ChangeKind,
    /// The type of the inode.
    pub kind: Kind,
    /// The path in the later state, or in the earlier one if it was removed.
    pub path: Vec<u8>,
    /// The earlier path of a renamed inode.
    pub from: Option<Vec<u8>>,
}

/// The changes between two states of a directory, created by [`Client::snapshot_difference`].
#[derive(Debug)]
pub struct SnapshotDifference {
    client: Client,
    from: Snapshot,
    to: Option<Snapshot>,
    /// The cursor of the next page; `None` after the last page.
    position: Option<Vec<u8>>,
    with_versions: bool,
}

/// One entry that differs, with the attributes that each snapshot shows.
#[derive(Debug)]
pub(crate) struct EntryChange {
    /// The live inode number of the entry's directory, or `None` if an inode was modified.
    pub(crate) directory: Option<InodeId>,
    pub(crate) before: Option<ChangedEntry>,
    pub(crate) after: Option<ChangedEntry>,
}

#[derive(Debug)]
pub(crate) struct ChangedEntry {
    pub(crate) path: Vec<u8>,
    pub(crate) status: InodeStatus,
    renamed: Option<v1::RenamedEntry>,
}

impl ChangedEntry {
    /// Returns whether the inode has one name in each state, and they differ.
    pub(crate) const fn is_renamed(&self) -> bool {
        self.renamed.is_some()
    }
}

impl Client {
    /// Starts listing the changes from a snapshot to another of the same directory, or to the live state. Requires
    /// ownership of the directory.
    ///
    /// The time depends on the number of changes and not on the size of the directory. Changes are in no particular
    /// order. A comparison with the live state is exact only if nothing changes during the listing.
    pub fn snapshot_difference(&self, from: &Snapshot, to: Option<&Snapshot>) -> SnapshotDifference {
        SnapshotDifference {
            client: self.clone(),
            from: from.clone(),
            to: to.cloned(),
            position: Some(Vec::new()),
            with_versions: false,
        }
    }
}

impl SnapshotDifference {
    /// Returns the next changes, or `None` at the end.
    ///
    /// # Errors
    ///
    /// - `Code::NotFound` if one of the snapshots has been deleted.
    /// - `Code::NotPermitted` if the user does not own the directory.
    pub async fn next_page(&mut self) -> Result<Option<Vec<SnapshotChange>>, Error> {
        Ok(self.next_entries().await?.map(|entries| entries.into_iter().flat_map(describe).collect()))
    }

    /// Also reports the files that have become versions, or whose locks have changed.
    pub(crate) fn with_versions(self) -> Self {
        Self { with_versions: true, ..self }
    }

    pub(crate) async fn next_entries(&mut self) -> Result<Option<Vec<EntryChange>>, Error> {
        while let Some(after) = self.position.clone() {
            let entries =
                self.fetch(after).await.map_err(|fault| Error::new("compare the snapshot", &self.from.name, fault))?;
            if !entries.is_empty() {
                return Ok(Some(entries));
            }
        }
        Ok(None)
    }

    async fn fetch(&mut self, after: Vec<u8>) -> Result<Vec<EntryChange>, Fault> {
        let compare = v1::CompareSnapshots {
            from: Some(self.from.reference()),
            to: self.to.as_ref().map(|to| to.id.get()),
            after,
            with_versions: self.with_versions,
        };
        let page = match self.client.0.metadata.call(Op::CompareSnapshots(compare), Scope::Read).await?.0 {
            v1::reply::Result::Difference(page) => page,
            other => return Err(Metadata::unexpected(&other)),
        };
        let change = |wire: v1::EntryChange| {
            Ok(EntryChange {
                directory: (wire.directory != 0).then_some(InodeId::new(wire.directory)),
                before: wire.before.map(|entry| self.entry(Some(&self.from), entry)).transpose()?,
                after: wire.after.map(|entry| self.entry(self.to.as_ref(), entry)).transpose()?,
            })
        };
        let changes = page.changes.into_iter().map(change).collect::<Result<_, Fault>>()?;
        self.position = page.resume;
        Ok(changes)
    }

    fn entry(&self, snapshot: Option<&Snapshot>, wire: v1::ChangedEntry) -> Result<ChangedEntry, Fault> {
        let mut attributes = wire.attributes.ok_or_else(|| protocol_fault("a changed entry has no attributes"))?;
        if let Some(snapshot) = snapshot {
            self.client.0.metadata.snapshot_inodes().renumber(snapshot.reference(), &mut attributes)?;
        }
        Ok(ChangedEntry { path: wire.path, status: InodeStatus::from_wire(attributes)?, renamed: wire.renamed })
    }
}

/// Converts an entry change to its public form. A rename is reported at its new name, unless that is in a new
/// directory.
fn describe(EntryChange { directory, before, after }: EntryChange) -> Vec<SnapshotChange> {
    let mut changes = Vec::new();
    let mut add = |change, entry: &ChangedEntry, path: &[u8], from: Option<&[u8]>| {
        changes.push(SnapshotChange {
            change,
            kind: entry.status.attributes.kind,
            path: path.to_vec(),
            from: from.map(<[u8]>::to_vec),
        });
    };
    let mut renames = Vec::new();
    if let Some(old) = before.as_ref().filter(|_| directory.is_some()) {
        match &old.renamed {
            None => add(ChangeKind::Removed, old, &old.path, None),
            Some(renamed) if !renamed.is_listed => renames.push((old, &old.path, &renamed.path, renamed.is_modified)),
            Some(_) => {}
        }
    }
    if let Some(new) = &after {
        match &new.renamed {
            None if directory.is_none() => add(ChangeKind::Modified, new, &new.path, None),
            None => add(ChangeKind::Added, new, &new.path, None),
            Some(renamed) => renames.push((new, &renamed.path, &new.path, renamed.is_modified)),
        }
    }
    for (entry, from, to, is_modified) in renames {
        add(ChangeKind::Renamed, entry, to, Some(from));
        if is_modified {
            add(ChangeKind::Modified, entry, to, None);
        }
    }
    changes
}
