//! The names, attributes and pages that Linux caches for a FUSE mount, and their locks. The comments name its functions.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use super::protocol::Attributes;

pub(crate) const PAGE: u64 = 4096;

#[derive(Debug, Default)]
pub(super) struct Caches {
    /// The entries of the only directory.
    pub(super) names: BTreeMap<String, Name>,
    pub(super) inodes: BTreeMap<u64, Inode>,
    /// `fuse_conn.attr_version`: a request notes it, so that its reply does not undo a later change.
    pub(super) version: u64,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Name {
    /// Zero if the name does not exist.
    pub(super) node: u64,
    pub(super) expires: Duration,
}

/// The groups of attributes that calls need and invalidate. Invalidating one also invalidates those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum AttributeGroup {
    /// Only fstat(2) needs these.
    Times,
    /// A read needs it.
    Size,
    /// A check of permissions needs it.
    Mode,
}

#[derive(Debug, Default)]
pub(super) struct Inode {
    pub(super) size: u64,
    modified: (u64, u32),
    /// The time until which the attributes are valid.
    expires: Duration,
    /// `fuse_inode.inval_mask`: the last group that is invalid before that time.
    invalid: Option<AttributeGroup>,
    pub(super) version: u64,
    /// `FUSE_I_SIZE_UNSTABLE`: a call that changes the size is running.
    pub(super) is_resizing: bool,
    /// The number of replies with attributes that were discarded.
    pub(super) discarded_replies: u32,
    /// The pages that are up to date.
    pub(super) pages: BTreeMap<u64, Vec<u8>>,
    pub(super) locked_pages: BTreeSet<u64>,
    /// `i_rwsem`. The model has no shared mode, so lookups in the directory run one at a time.
    pub(super) is_locked: bool,
    /// The number of replies that have named this inode.
    pub(super) lookups: u64,
    /// The number of descriptors, running calls and unanswered releases that keep it cached.
    pub(super) users: u32,
}

pub(super) fn pages_of(range: &Range<u64>) -> Range<u64> {
    range.start / PAGE..range.end.div_ceil(PAGE)
}

impl Inode {
    pub(super) fn invalidate(&mut self, group: AttributeGroup) {
        self.invalid = self.invalid.max(Some(group));
    }

    pub(super) fn is_valid(&self, group: AttributeGroup, now: Duration) -> bool {
        now < self.expires && self.invalid < Some(group)
    }

    /// `truncate_pagecache_range`: drops the pages within `range`, and zeroes its part of those at its edges. Returns
    /// `None` without a change while one of them is locked.
    pub(super) fn punch(&mut self, range: &Range<u64>) -> Option<()> {
        self.locked_pages.range(pages_of(range)).next().is_none().then(|| {
            self.pages.retain(|page, bytes| {
                let within = |offset: u64| offset.saturating_sub(page * PAGE).min(PAGE) as usize;
                let hole = &mut bytes[within(range.start)..within(range.end)];
                hole.fill(0);
                hole.len() < PAGE as usize
            });
        })
    }
}

impl Caches {
    pub(super) fn inode(&mut self, node: u64) -> &mut Inode {
        self.inodes.entry(node).or_default()
    }

    /// Marks the attributes of an inode as newer than all replies that are under way.
    pub(super) fn touch(&mut self, node: u64) -> &mut Inode {
        self.version += 1;
        let inode = self.inodes.entry(node).or_default();
        inode.version = self.version;
        inode
    }

    /// `fuse_change_attributes`: applies a reply to a request that was sent at `version`, or unconditionally without
    /// one. Returns whether the pages must be dropped.
    pub(super) fn apply(&mut self, node: u64, attributes: Attributes, version: Option<u64>, now: Duration) -> bool {
        let inode = self.inode(node);
        if version.is_some_and(|version| inode.version > version || inode.is_resizing) {
            inode.discarded_replies += 1;
            return false;
        }
        let inode = self.touch(node);
        let has_changed = (inode.size, inode.modified) != (attributes.size, attributes.modified);
        (inode.size, inode.modified, inode.expires) = (attributes.size, attributes.modified, now + attributes.lifetime);
        inode.invalid = None;
        has_changed
    }

    /// `fuse_write_update_attr`: extends the file to `end`, and invalidates its size and times.
    pub(super) fn record_write(&mut self, node: u64, end: u64) {
        let inode = self.touch(node);
        inode.size = inode.size.max(end);
        inode.invalidate(AttributeGroup::Size);
    }

    /// `iput`: ends one use of an inode. FUSE caches no inode without a name or a user, so this may evict it, and then
    /// returns its count of lookups.
    pub(super) fn unreference(&mut self, node: u64) -> Option<u64> {
        self.inode(node).users -= 1;
        let is_kept = self.inode(node).users > 0 || self.names.values().any(|name| name.node == node);
        if is_kept { None } else { self.inodes.remove(&node).map(|inode| inode.lookups) }
    }

    /// Drops the inodes that no program uses, with their names, as under memory pressure. Returns their counts of lookups.
    pub(super) fn shrink(&mut self, root: u64) -> Vec<(u64, u64)> {
        let unused = self.inodes.extract_if(.., |&node, inode| node != root && inode.users == 0);
        let forgotten = unused.map(|(node, inode)| (node, inode.lookups)).filter(|&(_, lookups)| lookups > 0).collect();
        self.names.retain(|_, name| self.inodes.contains_key(&name.node));
        forgotten
    }
}
