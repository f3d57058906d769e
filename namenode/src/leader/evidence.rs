//! The replicas that datanodes have recently read, by a verification or while they made a copy. The gate of deletions relies
//! on them, so that a repair or a move needs no further read.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use namespace::deletion::ReplicaEvidence;
use namespace::row::ReplicaCondition;
use nonpoison::Mutex;
use types::{BlockId, StorageId};

/// The time for which a result is valid.
pub(super) const LIFETIME: Duration = Duration::from_secs(120);
/// The time after which a replica that could not be checked is tried again.
const RETRY_DELAY: Duration = Duration::from_secs(10);
/// The number of results in each of the two tables. A forgotten result costs one more read.
const TABLE_SIZE: usize = 200_000;

type EvidenceTable = HashMap<(StorageId, BlockId), (ReplicaEvidence, Instant)>;

#[derive(Debug, Default)]
pub(super) struct RecentEvidence(Mutex<EvidenceTables>);

/// The newer table replaces the older one when it is full or old, so no single result needs to be removed.
#[derive(Debug, Default)]
struct EvidenceTables {
    newer: EvidenceTable,
    older: EvidenceTable,
    rotated_at: Option<Instant>,
}

impl RecentEvidence {
    pub(super) fn clear(&self) {
        *self.0.lock() = EvidenceTables::default();
    }

    pub(super) fn record(&self, storage: StorageId, block: BlockId, evidence: ReplicaEvidence, now: Instant) {
        let tables = &mut *self.0.lock();
        if tables.newer.len() >= TABLE_SIZE || tables.rotated_at.is_none_or(|at| now - at >= LIFETIME) {
            tables.older = std::mem::take(&mut tables.newer);
            tables.rotated_at = Some(now);
        }
        let lifetime = if evidence == ReplicaEvidence::Unavailable { RETRY_DELAY } else { LIFETIME };
        tables.newer.insert((storage, block), (evidence, now + lifetime));
    }

    /// Forgets that a replica was intact, because its deletion is ordered. Other results stay: checking such a replica again
    /// would cancel each of its deletions.
    pub(super) fn forget_intact(&self, storage: StorageId, block: BlockId, now: Instant) {
        if self.get(storage, block, now) == ReplicaEvidence::Found(ReplicaCondition::Intact) {
            self.record(storage, block, ReplicaEvidence::Unknown, now);
        }
    }

    pub(super) fn get(&self, storage: StorageId, block: BlockId, now: Instant) -> ReplicaEvidence {
        let tables = self.0.lock();
        let result = tables.newer.get(&(storage, block)).or_else(|| tables.older.get(&(storage, block)));
        result.filter(|(_, expires)| now < *expires).map_or(ReplicaEvidence::Unknown, |(evidence, _)| *evidence)
    }
}

#[cfg(test)]
mod tests {
    use types::InodeId;

    use super::*;

    #[test]
    fn result_lasts_for_its_lifetime_across_a_rotation() {
        const INTACT: ReplicaEvidence = ReplicaEvidence::Found(ReplicaCondition::Intact);
        let storage = StorageId::from_bytes([1; 16]);
        let block = |number| BlockId::new(InodeId::ROOT, number);
        let start = Instant::now();
        let at = |halves| start + LIFETIME / 2 * halves;
        let evidence = RecentEvidence::default();
        (0..3).for_each(|number| evidence.record(storage, block(number), INTACT, at(number)));
        let known = |time| [0, 1, 2].map(|number| evidence.get(storage, block(number), time) == INTACT);
        assert_eq!((known(at(2)), known(at(3))), ([false, true, true], [false, false, true]));
        evidence.forget_intact(storage, block(1), at(2));
        assert_eq!(known(at(2)), [false, false, true]);
    }
}
