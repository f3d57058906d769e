//! The noncurrent versions and delete markers that a bucket had when a snapshot was taken.
//!
//! A snapshot preserves the list of these versions, but not their content. So a version that has been deleted since is left out.

use types::versioning::ObjectLock;
use types::{InodeId, SnapshotId, Timestamp, VersionId};

use crate::model::{Attributes, FileVersion, Outcome, QueryError, Rows, SnapshotError, VersionRow, View, key};
use crate::queries::difference::{PAGE, changed_keys};
use crate::queries::files;
use crate::rules::access::AccessContext;
use crate::rules::snapshots;
use crate::rules::snapshots::view::SnapshotView;
use crate::rules::versions::import::BucketDirectory;

/// The part of a history that a query returns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HistorySelection {
    All,
    /// The versions that differ from those in another snapshot.
    ChangedSince(SnapshotId),
    /// One version, if the snapshot does not have it.
    Missing(Vec<u8>, VersionId),
}

/// One version of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HistoryItem {
    pub key: Vec<u8>,
    /// The version, with its current lock.
    pub version: FileVersion,
    pub state: HistoryState,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HistoryState {
    /// The snapshot has no such version, current or not.
    Deleted,
    Marker {
        since: Timestamp,
        uid: u32,
    },
    /// A noncurrent version, with the current attributes of its inode.
    Noncurrent {
        since: Timestamp,
        attributes: Box<Attributes>,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HistoryPage {
    /// The items in key order, with the versions of each key newest first. A version may be listed twice if the null
    /// version changes.
    pub items: Vec<HistoryItem>,
    /// The position after which the next page begins, if there is one.
    pub resume: Option<Vec<u8>>,
}

/// Returns one page of the history of a bucket in a snapshot. Requires the owner of the bucket.
pub fn history(
    view: &dyn View,
    caller: AccessContext<'_>,
    (directory, snapshot): (InodeId, SnapshotId),
    bucket: InodeId,
    selection: &HistorySelection,
    after: &[u8],
) -> Result<HistoryPage, QueryError> {
    let past = SnapshotView::open(view, caller, directory, snapshot)?;
    let bucket = BucketDirectory::of_owner(view, caller, bucket)?;
    if !past.contains_directory(bucket.inode())? {
        return Err(SnapshotError::Deleted.into());
    }
    let reader = HistoryReader { present: view, past, bucket };
    let range = key::versions_with(reader.bucket.inode(), b"");
    let mut items = Vec::new();
    let keys: Vec<Vec<u8>> = match selection {
        HistorySelection::Missing(key, id) => {
            items.extend(reader.item(key, *id)?.filter(|item| item.state == HistoryState::Deleted));
            Vec::new()
        }
        HistorySelection::All => {
            let page = reader.past.with_history().page(&range.after(after.to_vec()), PAGE)?;
            for (row_key, _) in &page {
                if let (key, Some(id)) = key::version_of(row_key)? {
                    items.extend(reader.item(key, id)?);
                }
            }
            page.into_iter().map(|(row_key, _)| row_key).collect()
        }
        HistorySelection::ChangedSince(since) => {
            snapshots::require(view, directory, *since)?;
            let other = SnapshotView::open(view, caller, directory, *since)?;
            let keys = changed_keys(view, directory, (*since, snapshot), &[&range.from], after)?;
            for row_key in &keys {
                items.extend(reader.changed_items(&other, row_key)?);
            }
            keys.into_iter().collect()
        }
    };
    Ok(HistoryPage { items, resume: keys.last().filter(|_| keys.len() == PAGE).cloned() })
}

struct HistoryReader<'a> {
    present: &'a dyn View,
    past: SnapshotView<'a>,
    bucket: BucketDirectory,
}

impl HistoryReader<'_> {
    /// Returns the versions that a row concerns, if it differs in another snapshot.
    fn changed_items(&self, other: &SnapshotView<'_>, row_key: &[u8]) -> Outcome<Vec<HistoryItem>> {
        let states = [other.with_history(), self.past.with_history()];
        if states[0].get(row_key)? == states[1].get(row_key)? {
            return Ok(Vec::new());
        }
        let (key, id) = key::version_of(row_key)?;
        let ids = match id {
            Some(_) => [id, None],
            None => [states[0].row(row_key)?, states[1].row(row_key)?],
        };
        ids.into_iter().flatten().filter_map(|id| self.item(key, id).transpose()).collect()
    }

    /// Returns `None` for a version that is current in the snapshot, or whose content has been deleted since.
    fn item(&self, key: &[u8], id: VersionId) -> Outcome<Option<HistoryItem>> {
        let history = self.past.with_history();
        let bucket = self.bucket.inode();
        let is_null = history.row(&key::null_version(bucket, key))? == Some(id);
        let mut version = FileVersion { id, is_null, lock: ObjectLock::default() };
        let state = match history.row::<VersionRow>(&key::version(bucket, key, id))? {
            None => {
                let current = self.bucket.versions_of(&self.past, AccessContext::SYSTEM, key)?.current;
                if current.and_then(|(_, row)| row.version).is_some_and(|current| current.id == id) {
                    return Ok(None);
                }
                HistoryState::Deleted
            }
            Some(VersionRow { inode: None, since, uid, .. }) => HistoryState::Marker { since, uid },
            Some(VersionRow { since, .. }) => {
                let found =
                    self.bucket.versions_of(self.present, AccessContext::SYSTEM, key)?.find(self.present, id)?;
                let Some((_, row)) = found.and_then(|found| found.file) else { return Ok(None) };
                version.lock = row.version.as_ref().map(|version| version.lock).unwrap_or_default();
                HistoryState::Noncurrent { since, attributes: Box::new(files::attributes(self.present, &row)?) }
            }
        };
        Ok(Some(HistoryItem { key: key.to_vec(), version, state }))
    }
}
