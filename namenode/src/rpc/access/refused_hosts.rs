//! Records recent refusals, to explain why a running datanode is missing from the cluster.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use nonpoison::{Mutex, MutexGuard};
use proto::v1;
use types::NodeId;

/// How long a refusal is kept. A datanode retries more often than this.
const ENTRY_TTL: Duration = Duration::from_secs(10);
/// The number of refusals at which a host is reported. A single one is more likely from a CLI command than from a
/// server.
const MIN_REPEATS: u32 = 3;
const MAX_ENTRIES: usize = 256;
const MAX_REASON: usize = 300;

/// The address of a peer, and its datanode id if it sent one.
type Source = (IpAddr, Option<NodeId>);

#[derive(Debug, Default)]
pub(in crate::rpc) struct RefusedHosts(Mutex<BTreeMap<Source, LastRefusal>>);

#[derive(Debug)]
struct LastRefusal {
    reason: String,
    refused_at: Instant,
    count: u32,
}

impl RefusedHosts {
    fn recent(&self, now: Instant) -> MutexGuard<'_, BTreeMap<Source, LastRefusal>> {
        let mut entries = self.0.lock();
        entries.retain(|_, refusal| now.saturating_duration_since(refusal.refused_at) < ENTRY_TTL);
        entries
    }

    pub(in crate::rpc) fn record(&self, host: IpAddr, node: Option<NodeId>, reason: &str, now: Instant) {
        let mut entries = self.recent(now);
        let source = (host.to_canonical(), node);
        let count = entries.remove(&source).map_or(1, |previous| previous.count.saturating_add(1));
        if entries.len() < MAX_ENTRIES {
            let reason = reason[..reason.floor_char_boundary(MAX_REASON)].to_owned();
            entries.insert(source, LastRefusal { reason, refused_at: now, count });
        }
    }

    /// Returns the reason of a datanode's last refusal. Falls back to repeated refusals of its host.
    pub(in crate::rpc) fn reason_for(&self, node: NodeId, host: Option<IpAddr>, now: Instant) -> Option<String> {
        let entries = self.recent(now);
        let by_node = entries.iter().find(|((_, id), _)| *id == Some(node)).map(|(_, refusal)| refusal);
        let by_host = || entries.get(&(host?.to_canonical(), None)).filter(|refusal| refusal.count >= MIN_REPEATS);
        by_node.or_else(by_host).map(|refusal| refusal.reason.clone())
    }

    /// Returns the hosts whose connections are refused repeatedly.
    pub(in crate::rpc) fn repeated(&self, now: Instant) -> Vec<v1::RefusedHost> {
        let entries = self.recent(now);
        let repeated = entries.iter().filter(|((_, node), refusal)| node.is_none() && refusal.count >= MIN_REPEATS);
        repeated
            .map(|((host, _), refusal)| v1::RefusedHost { host: host.to_string(), reason: refusal.reason.clone() })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_host_refusals_are_reported_until_expiry() {
        let refused = RefusedHosts::default();
        let now = Instant::now();
        let node = NodeId::new(100);
        let host = IpAddr::from([10, 0, 0, 1]);
        for _ in 0..MIN_REPEATS {
            assert_eq!(refused.reason_for(node, Some(host), now), None);
            refused.record(host, None, "key", now);
        }
        assert_eq!(refused.reason_for(node, Some(host), now).as_deref(), Some("key"));
        refused.record(host, Some(node), "level", now);
        assert_eq!((refused.reason_for(node, None, now).as_deref(), refused.repeated(now).len()), (Some("level"), 1));
        assert_eq!(refused.reason_for(node, Some(host), now + ENTRY_TTL), None);
    }

    #[test]
    fn entries_are_bounded() {
        let refused = RefusedHosts::default();
        let now = Instant::now();
        (0..5000_u32).for_each(|host| refused.record(host.to_be_bytes().into(), None, &"ü".repeat(999), now));
        let entries = refused.recent(now);
        assert!(entries.len() == MAX_ENTRIES && entries.values().all(|refusal| refusal.reason.len() == MAX_REASON));
    }
}
