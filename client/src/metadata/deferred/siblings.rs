//! Predicts the directories that a recursive change needs next, from the listings that its program has read.
//!
//! These are only hints: a wrong one costs a delegation that expires unused.

use std::collections::HashMap;

use proto::v1;
use proto::v1::op::Kind as Op;
use tokio::time::Instant;
use types::InodeId;
use types::deferred::LIFETIME;

/// The maximum number of directories that are delegated ahead at a time.
const MAX_AHEAD: usize = 16;
/// The number of known directories at which all are forgotten.
const MAX_DIRECTORIES: usize = 1 << 16;

#[derive(Debug, Default)]
pub(super) struct SiblingOrder(HashMap<InodeId, ListedDirectory>);

#[derive(Debug, Default)]
struct ListedDirectory {
    /// The next directory in the same page of a listing.
    next: Option<InodeId>,
    is_leaf: bool,
    /// The time until which a request for this directory continues a walk through its earlier siblings.
    expected_until: Option<Instant>,
}

impl SiblingOrder {
    pub(super) fn record_page(&mut self, page: &v1::Listing) {
        if self.0.len() >= MAX_DIRECTORIES {
            self.0.clear();
        }
        let mut next = None;
        let entries = page.entries.iter().rev().filter_map(|entry| entry.attributes.as_ref());
        for attributes in entries.filter(|attributes| attributes.kind() == v1::Kind::Directory) {
            let inode = InodeId::new(attributes.inode);
            let directory = self.0.entry(inode).or_default();
            directory.next = next.replace(inode);
            directory.is_leaf = attributes.links == 2;
        }
    }

    /// Records that a change has obtained the delegation of a directory.
    pub(super) fn record_use(&mut self, directory: InodeId, now: Instant) {
        // One more than a batch, so that the directory after it starts the next.
        for sibling in self.following(directory).take(MAX_AHEAD + 1).collect::<Vec<_>>() {
            self.0.entry(sibling).and_modify(|sibling| sibling.expected_until = Some(now + LIFETIME));
        }
    }

    /// Returns the directories to request together with the one that `change` needs.
    pub(super) fn ahead_of(&self, directory: InodeId, change: &Op, now: Instant) -> Vec<InodeId> {
        let is_expected = self.0.get(&directory).is_some_and(|directory| Some(now) < directory.expected_until);
        let is_useful = |sibling: &InodeId| match change {
            Op::Delete(_) => true,
            // A new mode or owner ends the delegation of a directory with subdirectories.
            Op::SetAttr(_) => self.0[sibling].is_leaf,
            _ => false,
        };
        self.following(directory).take(if is_expected { MAX_AHEAD } else { 0 }).filter(is_useful).collect()
    }

    /// Returns the later siblings of a directory.
    fn following(&self, directory: InodeId) -> impl Iterator<Item = InodeId> {
        std::iter::successors(Some(directory), |directory| self.0.get(directory)?.next).skip(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn second_sibling_of_a_walk_starts_a_batch() {
        let entry = |inode| {
            let links = if inode == 39 { 3 } else { 2 };
            let attributes = v1::Attributes { inode, links, kind: v1::Kind::Directory.into(), ..Default::default() };
            v1::Entry { name: Vec::new(), attributes: Some(attributes) }
        };
        let mut order = SiblingOrder::default();
        order.record_page(&v1::Listing { entries: (10..=40).map(entry).collect(), more: false });
        let start = Instant::now();
        let mut request = |inode, change: &Op, now| -> Vec<u64> {
            let ahead = order.ahead_of(InodeId::new(inode), change, now);
            order.record_use(InodeId::new(inode), now);
            ahead.into_iter().map(InodeId::get).collect()
        };
        let delete = &Op::Delete(v1::Delete::default());
        assert!(request(10, delete, start).is_empty());
        assert_eq!(request(11, delete, start), Vec::from_iter(12..=27));
        assert_eq!(request(28, delete, start), Vec::from_iter(29..=40));
        assert_eq!(request(37, &Op::SetAttr(v1::SetAttr::default()), start), [38, 40]);
        assert!(request(37, &Op::Mkdir(v1::Mkdir::default()), start).is_empty());
        assert!(request(37, delete, start + LIFETIME).is_empty());
    }
}
