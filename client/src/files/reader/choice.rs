//! Orders the replicas of a block for a read.

use std::time::Duration;

use crate::blocks::datanode::DatanodeEstimate;
use crate::model::wire::ReplicaSource;

/// The age of a file up to which the first replicas of its blocks are probably in the page cache.
const CACHED_AGE: Duration = Duration::from_secs(600);
/// The latency that a cached replica may have without losing reads to an idle or unmeasured datanode.
const CACHED_ALLOWANCE: Duration = Duration::from_millis(20);
/// The factor by which a read from the page cache is assumed to be faster than one from a disk.
const CACHED_SPEEDUP: u32 = 4;

/// Lowers the expected latency of the first replica if its file is new. An overloaded datanode still loses reads.
pub(super) fn favor_cached(estimates: &mut [DatanodeEstimate], file_age: Duration) {
    if let Some(first) = estimates.first_mut().filter(|first| file_age < CACHED_AGE && !first.late) {
        first.wait = first.wait.saturating_sub(CACHED_ALLOWANCE) / CACHED_SPEEDUP;
    }
}

/// The sort key of a replica; lower is better. It compares recent health, then distance, then latency. Ties keep the
/// namenode's order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ReplicaRank {
    tier: SourceTier,
    distance: u32,
    /// The binary logarithm of the expected latency, because smaller differences are noise.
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

/// Returns the indices of `replicas`, best first.
pub(super) fn order(replicas: &[(&ReplicaSource, DatanodeEstimate)]) -> Vec<usize> {
    let has_prompt_replica =
        replicas.iter().any(|(replica, node)| !(replica.decodes || replica.silent || node.suspect || node.late));
    let rank = |index: usize| {
        let (replica, DatanodeEstimate { suspect, wait, .. }) = replicas[index];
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
    let mut indices: Vec<usize> = (0..replicas.len()).collect();
    indices.sort_by_key(|index| rank(*index));
    indices
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, SocketAddr};

    use transfer::Hop;
    use types::{NodeId, StorageId};

    use super::*;

    const SAME_HOST: u32 = 0;
    const SAME_RACK: u32 = 2;
    const REMOTE: u32 = 4;

    fn replica(distance: u32, silent: bool) -> ReplicaSource {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 1));
        let hop =
            Hop { node: NodeId::new(1), storage: StorageId::from_bytes([1; 16]), address, key: None, peer_token: None };
        ReplicaSource { hop, distance, silent, socket: None, decodes: false }
    }

    /// Orders replicas that are given as (distance, silent, suspect, wait in ms).
    fn order_of(replicas: &[(u32, bool, bool, u64)]) -> Vec<usize> {
        let locations: Vec<ReplicaSource> =
            replicas.iter().map(|(distance, silent, ..)| replica(*distance, *silent)).collect();
        let estimates = replicas.iter().map(|(_, _, suspect, latency_ms)| DatanodeEstimate {
            suspect: *suspect,
            late: false,
            wait: Duration::from_millis(*latency_ms),
        });
        order(&locations.iter().zip(estimates).collect::<Vec<_>>())
    }

    #[test]
    fn nearest_healthy_replica_is_first() {
        assert_eq!(order_of(&[(REMOTE, false, false, 1), (SAME_HOST, false, false, 100)]), [1, 0]);
        assert_eq!(order_of(&[(SAME_HOST, false, true, 1), (REMOTE, false, false, 100)]), [1, 0]);
        assert_eq!(order_of(&[(SAME_HOST, true, false, 0), (REMOTE, false, false, 100)]), [1, 0]);
        assert_eq!(order_of(&[(REMOTE, false, false, 1), (SAME_RACK, false, false, 100)]), [1, 0]);
    }

    #[test]
    fn latency_breaks_ties_unless_difference_is_small() {
        let order_by_latency =
            |latencies: [u64; 3]| order_of(&latencies.map(|latency_ms| (REMOTE, false, false, latency_ms)));
        assert_eq!(order_by_latency([100, 9, 30]), [1, 2, 0]);
        assert_eq!(order_by_latency([14, 12, 9]), [0, 1, 2]);
        assert_eq!(order_by_latency([0, 0, 0]), [0, 1, 2]);
    }

    #[test]
    fn decoder_ranks_between_working_and_failed_replicas() {
        let healthy_node = DatanodeEstimate { suspect: false, late: false, wait: Duration::ZERO };
        let slow_node = DatanodeEstimate { wait: Duration::from_millis(100), ..healthy_node };
        let failed_node = DatanodeEstimate { suspect: true, ..healthy_node };
        let late_node = DatanodeEstimate { late: true, ..healthy_node };
        let decoder = ReplicaSource { decodes: true, ..replica(SAME_HOST, true) };
        let order_with =
            |replica: ReplicaSource, node| order(&[(&replica, node), (&decoder, failed_node), (&decoder, slow_node)]);
        assert_eq!(order_with(replica(REMOTE, false), slow_node), [0, 2, 1]);
        assert_eq!(order_with(replica(SAME_HOST, true), healthy_node), [2, 0, 1]);
        assert_eq!(order_with(replica(SAME_HOST, false), failed_node), [2, 0, 1]);
        assert_eq!(order_with(replica(SAME_HOST, false), late_node), [2, 0, 1]);
    }

    #[test]
    fn first_replica_of_a_new_file_is_preferred_unless_overloaded() {
        let source = replica(REMOTE, false);
        for (age, late, latencies_ms, expected) in [
            (Duration::ZERO, false, [10, 0], 0),
            (Duration::ZERO, false, [100, 30], 0),
            (Duration::ZERO, false, [100, 5], 1),
            (Duration::ZERO, true, [10, 0], 1),
            (CACHED_AGE, false, [10, 0], 1),
        ] {
            let mut estimates =
                latencies_ms.map(Duration::from_millis).map(|wait| DatanodeEstimate { suspect: false, late, wait });
            favor_cached(&mut estimates, age);
            assert_eq!(order(&estimates.map(|node| (&source, node)))[0], expected, "{age:?}, {late}, {latencies_ms:?}");
        }
    }

    #[test]
    fn unmeasured_datanode_is_tried_first() {
        assert_eq!(order_of(&[(REMOTE, false, false, 1), (REMOTE, false, false, 0)]), [1, 0]);
    }
}
