//! Assigns inode numbers to the content of snapshots.
//!
//! A number consists of [`SNAPSHOT_BIT`], a slot of 30 bits, and the low 32 bits of the inode. A slot stands for a snapshot and the high
//! bits of the inode. Slots are never reused, so a number cannot come to mean another file.

use std::collections::HashMap;

use nonpoison::Mutex;
use proto::v1;
use types::{Code, InodeId};

use crate::model::error::Fault;
use crate::model::snapshot::SNAPSHOT_BIT;

const LOW_BITS: u32 = 32;
const LOW_MASK: u64 = (1 << LOW_BITS) - 1;
const SLOTS: usize = 1 << 30;

/// A directory, a snapshot, and the high bits of inodes.
type SlotKey = (u64, u64, u64);

/// The slots of one connection.
#[derive(Debug, Default)]
pub(crate) struct SnapshotInodes(Mutex<SlotTable>);

#[derive(Debug, Default)]
struct SlotTable {
    keys: Vec<SlotKey>,
    slots: HashMap<SlotKey, u64>,
}

impl SnapshotInodes {
    pub(crate) fn encode(&self, snapshot: v1::SnapshotRef, inode: InodeId) -> Result<InodeId, Fault> {
        let key = (snapshot.directory, snapshot.snapshot, inode.get() >> LOW_BITS);
        let mut table = self.0.lock();
        let SlotTable { keys, slots } = &mut *table;
        if keys.len() == SLOTS && !slots.contains_key(&key) {
            return Err(Fault::Broken("this client has read too many snapshots; connect again".to_owned()));
        }
        let slot = *slots.entry(key).or_insert_with(|| {
            keys.push(key);
            keys.len() as u64 - 1
        });
        Ok(InodeId::new(SNAPSHOT_BIT | (slot << LOW_BITS) | (inode.get() & LOW_MASK)))
    }

    /// Returns the snapshot and the real inode of a number that [`Self::encode`] returned.
    pub(crate) fn decode(&self, number: InodeId) -> Result<(v1::SnapshotRef, InodeId), Fault> {
        let table = self.0.lock();
        let slot = (number.get() ^ SNAPSHOT_BIT) >> LOW_BITS;
        let unknown =
            || Fault::refused(Code::NotFound, format!("{number} is not in a snapshot that this client has read"));
        let (directory, snapshot, high) =
            *usize::try_from(slot).ok().and_then(|slot| table.keys.get(slot)).ok_or_else(unknown)?;
        Ok((v1::SnapshotRef { directory, snapshot }, InodeId::new((high << LOW_BITS) | (number.get() & LOW_MASK))))
    }

    /// Rewrites attributes for a snapshot: it translates the inode number, sets atime to mtime, and clears `writing`.
    pub(crate) fn renumber(&self, snapshot: v1::SnapshotRef, attributes: &mut v1::Attributes) -> Result<(), Fault> {
        attributes.inode = self.encode(snapshot, InodeId::new(attributes.inode))?.get();
        attributes.atime = attributes.mtime;
        attributes.writing = false;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::snapshot::{is_in_snapshot, snapshots_of};

    #[test]
    fn numbers_are_distinct_and_decode_to_their_inodes() {
        let numbers = SnapshotInodes::default();
        let mut seen = std::collections::BTreeSet::new();
        for snapshot in [9, u64::MAX].map(|snapshot| v1::SnapshotRef { directory: 2, snapshot }) {
            for inode in [2, 2 + (1 << 32), 3_000_000_000_007].map(InodeId::new) {
                let number = numbers.encode(snapshot, inode).expect("a slot");
                assert!(is_in_snapshot(number) && snapshots_of(number).is_none() && seen.insert(number));
                assert_eq!(numbers.decode(number).ok(), Some((snapshot, inode)));
            }
        }
        assert!(numbers.decode(InodeId::new(SNAPSHOT_BIT | (99 << LOW_BITS))).is_err());
        assert!(numbers.decode(InodeId::new(7)).is_err());
    }
}
