//! Reads a block from several damaged replicas, each for the chunks that are intact in it.

use std::collections::{BTreeMap, BTreeSet};

use types::StorageId;
use types::checksum::CHUNK;

use crate::ReadError;

/// The replicas of one block that have failed only because of damaged chunks or because they end early.
#[derive(Debug, Clone, Default)]
pub struct DamagedChunks(BTreeMap<StorageId, ReplicaDefects>);

#[derive(Debug, Clone, Default)]
struct ReplicaDefects {
    /// The offsets of the damaged chunks.
    chunks: BTreeSet<u64>,
    /// The length of a replica that is shorter than its block.
    length: Option<u64>,
}

impl DamagedChunks {
    /// Records a failed read. A replica that fails for any other reason is no longer a candidate.
    pub fn record(&mut self, replica: StorageId, error: Option<&ReadError>) {
        match error {
            Some(ReadError::Corrupt(mismatch)) => {
                self.0.entry(replica).or_default().chunks.insert(mismatch.chunk * CHUNK as u64);
            }
            Some(ReadError::Short { total, .. }) => self.0.entry(replica).or_default().length = Some(*total),
            Some(_) | None => drop(self.0.remove(&replica)),
        }
    }

    /// Returns the replica whose next known defect is furthest from `offset`, and the offset of that defect. Every read up to there either
    /// succeeds or narrows the choice, so a reader that follows this function terminates.
    pub fn longest_intact(&self, offset: u64) -> Option<(StorageId, u64)> {
        let chunk = offset - offset % CHUNK as u64;
        let next_defect = |defects: &ReplicaDefects| {
            let next_damage = defects.chunks.range(chunk..).next().copied();
            next_damage.into_iter().chain(defects.length).min().unwrap_or(u64::MAX)
        };
        let ends = self.0.iter().map(|(replica, defects)| (*replica, next_defect(defects)));
        ends.filter(|(_, end)| *end > offset).max_by_key(|(_, end)| *end)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use types::checksum::{append_words, verify};
    use types::{BlockId, InodeId};

    use super::*;

    const CHUNKS: u64 = 12;

    fn damage_at(chunk: u64) -> ReadError {
        let block = BlockId::new(InodeId::new(7), 0);
        let mut checksums = Vec::new();
        append_words(block, chunk, &[0; CHUNK], &mut checksums);
        ReadError::Corrupt(verify(block, chunk, &[1; CHUNK], &checksums).expect_err("the bytes differ"))
    }

    #[test]
    fn short_replica_serves_its_prefix() {
        let mut known = DamagedChunks::default();
        let replica = StorageId::from_bytes([1; 16]);
        known.record(replica, Some(&ReadError::Short { wanted: 9000, total: 5000 }));
        assert_eq!(known.longest_intact(4999), Some((replica, 5000)));
        assert_eq!([5000, 8500].map(|offset| known.longest_intact(offset)), [None, None]);
    }

    proptest! {
        /// A failed read returns no bytes, as when the whole range is one piece.
        #[test]
        fn salvage_stops_at_first_unrecoverable_chunk(
            replicas in prop::collection::vec(prop::collection::btree_set(0..CHUNKS, 1..6), 1..4),
        ) {
            let mut known = DamagedChunks::default();
            for (id, damaged) in (0..).zip(&replicas) {
                known.record(StorageId::from_bytes([id; 16]), damaged.first().copied().map(damage_at).as_ref());
            }
            let mut next = 0;
            while let Some((replica, end)) = known.longest_intact(next * CHUNK as u64).filter(|_| next < CHUNKS) {
                let end = CHUNKS.min(end / CHUNK as u64);
                match replicas[usize::from(replica.as_bytes()[0])].range(next..end).next() {
                    Some(chunk) => known.record(replica, Some(&damage_at(*chunk))),
                    None => next = end,
                }
            }
            let lost = (0..CHUNKS).find(|chunk| replicas.iter().all(|damaged| damaged.contains(chunk)));
            prop_assert_eq!(next, lost.unwrap_or(CHUNKS));
        }
    }
}
