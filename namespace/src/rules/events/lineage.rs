//! Finds the feeds above an entry, and its place in each.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use types::{InodeId, MAX_PATH};

use super::audience;
use crate::model::feed::EventPlace;
use crate::model::{DirectoryRow, EntryRef, InodeRow, Rows, View, ViewError};

/// The place of an entry in one feed.
pub(super) struct FeedLocation {
    /// The directory that has the feed.
    pub(super) feed: InodeId,
    pub(super) place: EventPlace,
    /// The directory at which `place` ends, if the whole path exceeds [`MAX_PATH`].
    pub(super) truncated_at: Option<Box<InodeRow>>,
}

struct Ancestor {
    inode: InodeId,
    directory: DirectoryRow,
    /// `None` for the top of a removed tree.
    row: Option<InodeRow>,
}

/// The ancestors of directories in one state.
pub(crate) struct LineageCache<'a> {
    view: &'a dyn View,
    lineages: BTreeMap<InodeId, Vec<Ancestor>>,
}

impl<'a> LineageCache<'a> {
    pub(crate) fn new(view: &'a dyn View) -> Self {
        Self { view, lineages: BTreeMap::new() }
    }

    /// Returns the entry at a path in the feed of a directory, and its place there.
    pub(crate) fn find(&mut self, feed: InodeId, path: &[u8]) -> Result<Option<(InodeRow, EventPlace)>, ViewError> {
        let mut found: Option<(EntryRef, InodeRow)> = None;
        for name in path.split(|byte| *byte == b'/').filter(|name| !name.is_empty()) {
            let directory = found.map_or(feed, |(_, row)| row.inode);
            let Some(row) = self.view.entry(directory, name)? else { return Ok(None) };
            found = Some((EntryRef { directory, name: name.to_vec() }, row));
        }
        let Some((slot, row)) = found else { return Ok(None) };
        let location = self.locate(&slot)?.into_iter().find(|location| location.feed == feed);
        Ok(location.filter(|location| location.truncated_at.is_none()).map(|location| (row, location.place)))
    }

    /// Returns the location of an entry in each feed above it.
    pub(super) fn locate(&mut self, slot: &EntryRef) -> Result<Vec<FeedLocation>, ViewError> {
        let lineage = self.lineage(slot.directory)?;
        let feeds = (0..lineage.len()).filter(|index| lineage[*index].directory.has_feed.is_some());
        Ok(feeds.map(|index| location(lineage, index, Some(&slot.name))).collect())
    }

    /// Returns the location of an inode in its own feed, if it has one.
    pub(super) fn locate_in_own_feed(&mut self, row: &InodeRow) -> Result<Option<FeedLocation>, ViewError> {
        if self.view.directory_of(row)?.is_none_or(|directory| directory.has_feed.is_none()) {
            return Ok(None);
        }
        let lineage = self.lineage(row.inode)?;
        Ok(Some(location(lineage, lineage.len() - 1, None)))
    }

    fn lineage(&mut self, directory: InodeId) -> Result<&[Ancestor], ViewError> {
        Ok(match self.lineages.entry(directory) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(unknown) => unknown.insert(read_lineage(self.view, directory)?),
        })
    }
}

/// Returns the directories from the root down to `inode`, or nothing if none of them has a feed.
fn read_lineage(view: &dyn View, mut inode: InodeId) -> Result<Vec<Ancestor>, ViewError> {
    let mut lineage = Vec::new();
    while inode != InodeId::NONE
        && let Some(directory) = view.directory(inode)?
    {
        let parent = directory.parent;
        lineage.push(Ancestor { inode, directory, row: None });
        inode = parent;
    }
    if lineage.iter().all(|ancestor| ancestor.directory.has_feed.is_none()) {
        return Ok(Vec::new());
    }
    for Ancestor { inode, directory, row } in &mut lineage {
        *row = view.entry(directory.parent, &directory.name)?.filter(|row| row.inode == *inode);
    }
    lineage.reverse();
    Ok(lineage)
}

/// Returns the location of `name` in the last directory of a lineage, or without a name that of the directory itself.
fn location(lineage: &[Ancestor], feed_index: usize, name: Option<&[u8]>) -> FeedLocation {
    let (above, inside) = lineage.split_at(feed_index);
    let feed = inside[0].inode;
    let mut place = EventPlace::default();
    for ancestor in above {
        audience::restrict(&mut place, ancestor.row.as_ref(), None);
    }
    let names = inside[1..].iter().map(|child| child.directory.name.as_slice()).chain(name);
    for (parent, name) in inside.iter().zip(names) {
        let position = place.path.len();
        if position + 1 + name.len() > MAX_PATH {
            return FeedLocation { feed, place, truncated_at: parent.row.clone().map(Box::new) };
        }
        audience::restrict(&mut place, parent.row.as_ref(), Some(position));
        place.path.push(b'/');
        place.path.extend_from_slice(name);
    }
    FeedLocation { feed, place, truncated_at: None }
}
