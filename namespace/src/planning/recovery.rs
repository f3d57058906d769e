//! Chooses the final length and the surviving replicas of a block whose writer is lost.
//!
//! 1. The length is at least the visible length, and at most the length of every survivor.
//! 2. If any replica is intact, no acknowledged byte is lost, because every intact replica holds them all.
//! 3. The outcome does not depend on the order of the offers.

use types::{ByteSize, StorageId};

/// A datanode's report of its replica. The first `length` bytes match their checksums.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaOffer {
    pub storage: StorageId,
    pub length: ByteSize,
    /// Whether the datanode has run without a restart since it received the bytes, and all of them verify. A restart
    /// may lose the last bytes.
    pub intact: bool,
    /// Whether the replica reaches its older sync mark. It then has every acknowledged sync, unless the last one is
    /// corrupt.
    pub reaches_sync_mark: bool,
}

/// The constraints on the recovered length.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecoveryBounds {
    /// The length that readers could already see.
    pub visible: ByteSize,
    /// The maximum length of the block.
    pub block_size: ByteSize,
    /// Whether a quota forbids keeping more than the visible length.
    pub only_visible: bool,
}

/// The final length and the surviving replicas of a recovered block.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecoveryDecision {
    pub length: ByteSize,
    /// The storages that keep their replicas, sorted by id.
    pub survivors: Vec<StorageId>,
}

/// Chooses the length and survivors. Returns `None` if no replica has the visible length. An empty block has no
/// survivors.
pub fn ending(offers: &[ReplicaOffer], bounds: RecoveryBounds) -> Option<RecoveryDecision> {
    let RecoveryBounds { visible, block_size, only_visible } = bounds;
    let is_in_bounds = |offer: &&ReplicaOffer| (visible..=block_size).contains(&offer.length);
    let valid_offers = |intact: bool| offers.iter().filter(is_in_bounds).filter(move |offer| offer.intact == intact);
    // Replicas that may have lost bytes must not shorten the intact ones.
    let shortest_intact = valid_offers(true).map(|offer| offer.length).min();
    let longest_interrupted = || valid_offers(false).map(|offer| offer.length).max();
    let candidate_length = shortest_intact.or_else(longest_interrupted);
    let length = match candidate_length {
        Some(_) if only_visible => visible,
        Some(length) => length,
        None if visible == ByteSize::ZERO => ByteSize::ZERO,
        None => return None,
    };
    let mut survivors: Vec<StorageId> =
        offers.iter().filter(is_in_bounds).filter(|offer| offer.length >= length).map(|offer| offer.storage).collect();
    survivors.sort_unstable();
    if length == ByteSize::ZERO {
        survivors.clear();
    }
    Some(RecoveryDecision { length, survivors })
}

/// Chooses the length and survivors of a write journal. Every replica has synced every acknowledged record, so one
/// undamaged replica is enough. Returns `None` if there is none, unless the loss is accepted.
///
/// A restarted replica never shortens the journal, whatever its sync marks say: a disk that was rolled back has its old marks too.
pub fn journal_ending(offers: &[ReplicaOffer], bounds: RecoveryBounds, accepts_loss: bool) -> Option<RecoveryDecision> {
    let is_complete =
        |offer: &ReplicaOffer| (offer.intact || offer.reaches_sync_mark) && offer.length <= bounds.block_size;
    ending(offers, bounds).filter(|_| accepts_loss || offers.iter().any(is_complete))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn offer(storage: u8, length: u64, intact: bool) -> ReplicaOffer {
        ReplicaOffer {
            storage: StorageId::from_bytes([storage; 16]),
            length: ByteSize::new(length),
            intact,
            reaches_sync_mark: false,
        }
    }

    fn bounds(visible: u64) -> RecoveryBounds {
        RecoveryBounds { visible: ByteSize::new(visible), block_size: ByteSize::new(100), only_visible: false }
    }

    fn decide(offers: &[ReplicaOffer], bounds: RecoveryBounds) -> Option<(u64, Vec<u8>)> {
        let RecoveryDecision { length, survivors } = ending(offers, bounds)?;
        Some((length.get(), survivors.iter().map(|storage| storage.as_bytes()[0]).collect()))
    }

    #[test]
    fn common_prefix_of_intact_replicas_is_kept() {
        let offers = [offer(3, 9, true), offer(1, 7, true), offer(2, 8, false), offer(4, 6, false)];
        assert_eq!(decide(&offers, bounds(5)), Some((7, vec![1, 2, 3])));
        assert_eq!(decide(&offers[2..], bounds(5)), Some((8, vec![2])), "the longest interrupted replica wins");
        assert_eq!(decide(&offers, bounds(8)), Some((9, vec![3])), "replicas below the visible length are ignored");
    }

    #[test]
    fn length_is_never_below_visible_length() {
        assert_eq!(decide(&[offer(1, 4, true)], bounds(5)), None);
        assert_eq!(decide(&[], bounds(5)), None);
        assert_eq!(decide(&[], bounds(0)), Some((0, vec![])));
        assert_eq!(decide(&[offer(1, 0, true)], bounds(0)), Some((0, vec![])));
    }

    #[test]
    fn offer_beyond_block_size_is_ignored() {
        assert_eq!(decide(&[offer(1, 101, true), offer(2, 6, true)], bounds(5)), Some((6, vec![2])));
    }

    #[test]
    fn full_quota_keeps_only_visible_bytes() {
        let bounds = RecoveryBounds { only_visible: true, ..bounds(5) };
        assert_eq!(decide(&[offer(1, 7, true), offer(2, 5, false)], bounds), Some((5, vec![1, 2])));
    }

    #[test]
    fn journal_waits_for_a_replica_with_all_syncs() {
        let length = |offers: &[ReplicaOffer], accepts_loss| {
            journal_ending(offers, bounds(0), accepts_loss).map(|decision| decision.length.get())
        };
        let damaged = offer(1, 4, false);
        let restarted = ReplicaOffer { reaches_sync_mark: true, ..offer(2, 8, false) };
        assert_eq!([length(&[], false), length(&[damaged], false)], [None, None]);
        assert_eq!(length(&[damaged, offer(2, 101, true)], false), None, "an impossible offer does not count");
        assert_eq!(length(&[damaged, restarted], false), Some(8));
        assert_eq!(length(&[damaged, offer(3, 7, true)], false), Some(7));
        assert_eq!([length(&[], true), length(&[damaged], true)], [Some(0), Some(4)]);
    }

    #[test]
    fn rolled_back_replica_does_not_shorten_a_journal() {
        let restarted = |storage, length| ReplicaOffer { reaches_sync_mark: true, ..offer(storage, length, false) };
        for other in [offer(2, 9, true), restarted(2, 9)] {
            let decision = journal_ending(&[restarted(1, 7), other], bounds(0), false).expect("recovery has a result");
            assert_eq!((decision.length.get(), decision.survivors), (9, vec![other.storage]));
        }
    }

    proptest! {
        #[test]
        fn recovery_satisfies_invariants(
            offers in prop::collection::vec((0_u64..120, any::<bool>()), 0..5),
            visible in 0_u64..60,
            only_visible: bool,
        ) {
            let offers: Vec<ReplicaOffer> =
                (0_u8..).zip(offers).map(|(storage, (length, intact))| offer(storage, length, intact)).collect();
            let bounds = RecoveryBounds { only_visible, ..bounds(visible) };
            let decision = ending(&offers, bounds);
            let reversed: Vec<ReplicaOffer> = offers.iter().rev().copied().collect();
            prop_assert_eq!(&ending(&reversed, bounds), &decision, "invariant 3");
            let is_in_bounds = |offer: &&ReplicaOffer| offer.length >= bounds.visible && offer.length <= bounds.block_size;
            let Some(RecoveryDecision { length, survivors }) = decision else {
                prop_assert!(visible > 0 && !offers.iter().any(|offer| is_in_bounds(&offer)));
                return Ok(());
            };
            prop_assert!(length >= bounds.visible, "invariant 1");
            prop_assert!(survivors.is_empty() == (length == ByteSize::ZERO));
            for survivor in &survivors {
                prop_assert!(offers.iter().any(|offer| offer.storage == *survivor && offer.length >= length));
            }
            // Only bytes that every intact replica holds can have been acknowledged.
            let acknowledged_length = offers.iter().filter(|offer| offer.intact).map(|offer| offer.length).min();
            if let Some(acknowledged_length) = acknowledged_length.filter(|length| (bounds.visible..=bounds.block_size).contains(length)) {
                prop_assert!(only_visible || length >= acknowledged_length, "invariant 2");
            }
        }
    }
}
