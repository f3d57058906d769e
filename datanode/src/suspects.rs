//! Replicas that were missing or damaged when this datanode read them for a stripe.

use std::collections::BTreeSet;

use nonpoison::{Mutex, MutexGuard};
use proto::v1;
use types::{BlockId, GenStamp, StorageId};

/// The capacity of the set. Further suspects are dropped; the next read or scrub finds them again.
const MAX_SUSPECTS: usize = 512;

/// A bounded set of replicas to report to the leader for verification.
#[derive(Debug, Default)]
pub(crate) struct Suspects(Mutex<BTreeSet<(StorageId, BlockId, GenStamp)>>);

impl Suspects {
    pub(crate) fn add(&self, storage: StorageId, block: BlockId, generation: GenStamp) {
        let mut suspects = self.lock();
        if suspects.len() < MAX_SUSPECTS {
            suspects.insert((storage, block, generation));
        }
    }

    pub(crate) fn list(&self) -> Vec<v1::SuspectReplica> {
        self.lock().iter().map(to_wire).collect()
    }

    /// Removes suspects that a leader has received.
    pub(crate) fn remove(&self, reported: &[v1::SuspectReplica]) {
        self.lock().retain(|suspect| !reported.contains(&to_wire(suspect)));
    }

    fn lock(&self) -> MutexGuard<'_, BTreeSet<(StorageId, BlockId, GenStamp)>> {
        self.0.lock()
    }
}

fn to_wire(&(storage, block, generation): &(StorageId, BlockId, GenStamp)) -> v1::SuspectReplica {
    v1::SuspectReplica { storage: storage.as_bytes().to_vec(), block: Some(block.into()), generation: generation.get() }
}

#[cfg(test)]
mod tests {
    use types::InodeId;

    use super::*;

    #[test]
    fn suspects_are_bounded_and_kept_until_reported() {
        let suspects = Suspects::default();
        let block = |number| BlockId::new(InodeId::new(7), number);
        let add = |number| suspects.add(StorageId::from_bytes([1; 16]), block(number), GenStamp::FIRST);
        add(0);
        let reported = suspects.list();
        (0..2 * MAX_SUSPECTS as u32).for_each(add);
        suspects.remove(&reported);
        assert_eq!(suspects.list().len(), MAX_SUSPECTS - 1);
        assert!(!suspects.list().contains(&reported[0]));
    }
}
