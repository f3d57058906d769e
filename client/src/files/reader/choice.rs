//! Which replica of a block is asked first.

use crate::blocks::datanode::DatanodeEstimate;
use crate::model::wire::Replica;

/// The best is the least: one that has not failed or fallen silent lately, is near, and answers soon. What is left equal
/// stays in the order that the namenode gave.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ReplicaRank {
    tier: SourceTier,
    distance: u32,
    /// A power of two: smaller differences are chance.
    wait: u32,
}

/// The kinds of sources, best first. A decode costs several reads, but less than a timeout.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum SourceTier {
    DecoderOfLateReplica,
    Replica,
    Decoder,
    FailedReplica,
    FailedDecoder,
}

/// The places of `replicas`, best first.
pub(super) fn order(replicas: &[(&Replica, DatanodeEstimate)]) -> Vec<usize> {
    let has_prompt_replica =
        replicas.iter().any(|(replica, node)| !(replica.decodes || replica.silent || node.suspect || node.late));
    let standing = |place: usize| {
        let (replica, DatanodeEstimate { suspect, wait, .. }) = replicas[place];
        // Every decoder is marked as silent, for clients that do not know decoders.
        let tier = match replica.decodes {
            false if suspect || replica.silent => SourceTier::FailedReplica,
            false => SourceTier::Replica,
            true if suspect => SourceTier::FailedDecoder,
            true if has_prompt_replica => SourceTier::Decoder,
            true => SourceTier::DecoderOfLateReplica,
        };
        let micros = u64::try_from(wait.as_micros()).unwrap_or(u64::MAX);
        ReplicaRank { tier, distance: replica.distance, wait: micros.checked_ilog2().map_or(0, |power| power + 1) }
    };
    let mut places: Vec<usize> = (0..replicas.len()).collect();
    places.sort_by_key(|place| standing(*place));
    places
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, SocketAddr};
    use std::time::Duration;

    use transfer::Hop;
    use types::{NodeId, StorageId};

    use super::*;

    const NEAR: u32 = 0;
    const IN_RACK: u32 = 2;
    const AWAY: u32 = 4;

    fn replica(distance: u32, silent: bool) -> Replica {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 1));
        let hop =
            Hop { node: NodeId::new(1), storage: StorageId::from_bytes([1; 16]), address, key: None, peer_token: None };
        Replica { hop, distance, silent, socket: None, decodes: false }
    }

    /// The order of replicas whose (distance, silent, suspect, wait in ms) are these.
    fn order_of(replicas: &[(u32, bool, bool, u64)]) -> Vec<usize> {
        let made: Vec<Replica> = replicas.iter().map(|(distance, silent, ..)| replica(*distance, *silent)).collect();
        let outlooks = replicas.iter().map(|(_, _, suspect, wait)| DatanodeEstimate {
            suspect: *suspect,
            late: false,
            wait: Duration::from_millis(*wait),
        });
        order(&made.iter().zip(outlooks).collect::<Vec<_>>())
    }

    #[test]
    fn the_own_host_comes_first_unless_it_failed_or_fell_silent_lately() {
        assert_eq!(order_of(&[(AWAY, false, false, 1), (NEAR, false, false, 100)]), [1, 0]);
        assert_eq!(order_of(&[(NEAR, false, true, 1), (AWAY, false, false, 100)]), [1, 0]);
        assert_eq!(order_of(&[(NEAR, true, false, 0), (AWAY, false, false, 100)]), [1, 0]);
        assert_eq!(order_of(&[(AWAY, false, false, 1), (IN_RACK, false, false, 100)]), [1, 0]);
    }

    #[test]
    fn of_equals_the_faster_comes_first_and_a_small_difference_leaves_the_order_of_the_namenode() {
        let away = |waits: [u64; 3]| order_of(&waits.map(|wait| (AWAY, false, false, wait)));
        assert_eq!(away([100, 9, 30]), [1, 2, 0]);
        assert_eq!(away([14, 12, 9]), [0, 1, 2]);
        assert_eq!(away([0, 0, 0]), [0, 1, 2]);
    }

    #[test]
    fn decoder_ranks_between_working_and_failed_replicas() {
        let well = DatanodeEstimate { suspect: false, late: false, wait: Duration::ZERO };
        let slow = DatanodeEstimate { wait: Duration::from_millis(100), ..well };
        let failed = DatanodeEstimate { suspect: true, ..well };
        let late = DatanodeEstimate { late: true, ..well };
        let decoder = Replica { decodes: true, ..replica(NEAR, true) };
        let order_with = |replica: Replica, node| order(&[(&replica, node), (&decoder, failed), (&decoder, slow)]);
        assert_eq!(order_with(replica(AWAY, false), slow), [0, 2, 1]);
        assert_eq!(order_with(replica(NEAR, true), well), [2, 0, 1]);
        assert_eq!(order_with(replica(NEAR, false), failed), [2, 0, 1]);
        assert_eq!(order_with(replica(NEAR, false), late), [2, 0, 1]);
    }

    #[test]
    fn one_that_nothing_is_known_of_is_tried() {
        assert_eq!(order_of(&[(AWAY, false, false, 1), (AWAY, false, false, 0)]), [1, 0]);
    }
}
