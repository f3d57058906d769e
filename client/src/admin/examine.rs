//! Collects the diagnostics of the namenodes for `ashlar admin doctor`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures::future::join_all;
use proto::v1;
use types::{InodeId, NodeId};

use crate::admin::Admin;
use crate::admin::activity::UserActivity;
use crate::admin::incidents::{self, Incident};
use crate::boxed;
use crate::model::error::Error;
use crate::model::notification::SubscriptionStatus;

/// The diagnostics of one namenode, as returned by [`Admin::examine`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Examined {
    /// The namenode's clock minus the caller's, in nanoseconds, accurate to half of `took`.
    pub skew: i64,
    /// The round-trip time of the request.
    pub took: Duration,
    /// The software version of the namenode.
    pub version: String,
    /// The namenode's observations of each datanode.
    pub datanodes: Vec<DatanodeSigns>,
    /// The stuck files, which only the leader reports.
    pub stuck: Vec<StuckFile>,
}

/// The observations of one namenode about a datanode.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DatanodeSigns {
    /// The id of the datanode.
    pub node: NodeId,
    /// The datanode's clock minus the namenode's, in nanoseconds, if known.
    pub skew: Option<i64>,
    /// The software version of the datanode; empty if that version does not report it.
    pub version: String,
    /// The longest interval between two heartbeats in the last minute, excluding those that counted as an outage.
    pub pause: Duration,
    /// The number of times the datanode came back after an outage or a restart in the last ten minutes.
    pub returns: u32,
}

/// A file whose writer makes no progress, and that no other client can write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StuckFile {
    /// The inode of the file.
    pub inode: InodeId,
    /// The path of the file; empty if it has no name.
    pub path: Vec<u8>,
    /// A human-readable description of the writer; empty if unknown.
    pub writer: String,
    /// The time for which the writer has been unresponsive, or recovery has been running.
    pub since: Duration,
    /// Whether the writer is lost and recovery cannot complete yet.
    pub recovering: bool,
    /// The datanodes that may hold the data that recovery needs.
    pub nodes: Vec<NodeId>,
}

impl StuckFile {
    pub(crate) const JOURNAL: &str = "a client with a write journal";

    /// Returns whether recovery waits for a write journal, in which case the file cannot be read either.
    pub fn has_journal(&self) -> bool {
        self.recovering && self.writer == Self::JOURNAL
    }
}

/// A failed connection to a datanode that should be reachable.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct BrokenLink {
    /// The datanode that cannot connect; `None` means this machine.
    pub from: Option<NodeId>,
    /// The address that is unreachable.
    pub to: SocketAddr,
    /// The reason for the failure.
    pub reason: String,
}

impl BrokenLink {
    /// Creates a record of a failed connection.
    pub fn new(from: Option<NodeId>, to: SocketAddr, reason: String) -> Self {
        Self { from, to, reason }
    }
}

/// The full diagnostics of a namenode: the public [`Examined`] and the internal details.
#[derive(Debug)]
pub(crate) struct Examination {
    pub(crate) examined: Examined,
    pub(crate) links: Vec<BrokenLink>,
    pub(crate) incidents: Vec<Incident>,
    pub(crate) stuck_locks: Vec<v1::StuckLocks>,
    pub(crate) open_files: Vec<v1::DegradedOpenFile>,
    pub(crate) expiring_trash: Vec<Vec<u8>>,
    pub(crate) saturating_users: Vec<UserActivity>,
    pub(crate) subscriptions: Vec<SubscriptionStatus>,
    /// The reason why each host was refused, keyed by IP address.
    pub(crate) refused_hosts: BTreeMap<String, String>,
}

/// Returns the datanodes to which this machine cannot connect.
#[boxed]
pub(crate) async fn probe_datanodes(datanodes: &[SocketAddr]) -> Vec<BrokenLink> {
    /// The maximum number of concurrent connections: half of the usual limit of open files.
    const MAX_CONNECTIONS: usize = 512;
    let mut links = Vec::new();
    for addresses in datanodes.chunks(MAX_CONNECTIONS) {
        let attempts = addresses.iter().map(|address| async move {
            let reason = tls::reachability::check(*address).await.err()?.to_string();
            Some(BrokenLink::new(None, *address, reason))
        });
        links.extend(join_all(attempts).await.into_iter().flatten());
    }
    links
}

fn decode_links(wire: Vec<v1::BrokenLink>) -> Vec<BrokenLink> {
    let link = |link: v1::BrokenLink| {
        Some(BrokenLink::new(Some(NodeId::new(link.node)), link.address.parse().ok()?, link.reason))
    };
    wire.into_iter().filter_map(link).collect()
}

impl Admin {
    /// Returns the failed connections to datanodes.
    ///
    /// The result has the failures between datanodes that a namenode knows of, and those from this machine to the
    /// addresses in `datanodes`.
    pub async fn broken_links(&self, datanodes: &[SocketAddr]) -> Result<Vec<BrokenLink>, Error> {
        let call =
            |mut member: v1::admin_client::AdminClient<_>| async move { member.examine(v1::ExamineRequest {}).await };
        let (reply, local_failures) = tokio::join!(self.call_leader_first(call), probe_datanodes(datanodes));
        let reply = reply.map_err(|fault| Error::new("examine", "the datanodes", fault))?.into_inner();
        Ok([decode_links(reply.broken_links), local_failures].concat())
    }

    /// Returns the address of each configured namenode, with its diagnostics or the error of the request.
    pub async fn examine(&self) -> Vec<(String, Result<Examined, Error>)> {
        let examinations = self.examinations().await.into_iter();
        examinations.map(|(address, result)| (address, result.map(|result| result.examined))).collect()
    }

    #[boxed]
    pub(crate) async fn examinations(&self) -> Vec<(String, Result<Examination, Error>)> {
        let requests = self.namenodes().iter().map(|address| async move {
            let before = now_nanos();
            let call = |mut member: v1::admin_client::AdminClient<_>| async move {
                member.examine(v1::ExamineRequest {}).await
            };
            let result = self.call_member(address, call).await;
            let after = now_nanos();
            let examination = result.map(tonic::Response::into_inner).map(|mut reply| Examination {
                links: decode_links(std::mem::take(&mut reply.broken_links)),
                incidents: incidents::from_wire(std::mem::take(&mut reply.incidents)),
                stuck_locks: std::mem::take(&mut reply.stuck_locks),
                open_files: std::mem::take(&mut reply.open_files),
                expiring_trash: std::mem::take(&mut reply.expiring_trash),
                saturating_users: reply.saturating_users.drain(..).map(UserActivity::from_wire).collect(),
                subscriptions: reply.subscriptions.drain(..).map(SubscriptionStatus::from_wire).collect(),
                refused_hosts: reply.refused.drain(..).map(|refused| (refused.host, refused.reason)).collect(),
                examined: decode_diagnostics(reply, before, after),
            });
            (address.clone(), examination.map_err(|fault| Error::new("examine", address, fault)))
        });
        join_all(requests).await
    }
}

fn now_nanos() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
}

fn decode_diagnostics(wire: v1::ExamineReply, before: u64, after: u64) -> Examined {
    let round_trip = after.saturating_sub(before);
    let midpoint = before.saturating_add(round_trip / 2);
    let distance = i64::try_from(wire.clock.abs_diff(midpoint)).unwrap_or(i64::MAX);
    Examined {
        skew: if wire.clock < midpoint { -distance } else { distance },
        took: Duration::from_nanos(round_trip),
        version: wire.version,
        datanodes: wire
            .datanodes
            .into_iter()
            .map(|datanode| DatanodeSigns {
                node: NodeId::new(datanode.node),
                skew: datanode.skew_nanos,
                version: datanode.version,
                pause: Duration::from_millis(datanode.pause_ms),
                returns: datanode.returns,
            })
            .collect(),
        stuck: wire
            .stuck
            .into_iter()
            .map(|file| StuckFile {
                inode: InodeId::new(file.inode),
                path: file.path,
                writer: if file.journal { StuckFile::JOURNAL.to_owned() } else { file.writer },
                since: Duration::from_millis(file.silent_ms),
                recovering: file.recovering,
                nodes: file.nodes.into_iter().map(NodeId::new).collect(),
            })
            .collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skew_is_measured_at_midpoint_of_request() {
        let skew = |clock| decode_diagnostics(v1::ExamineReply { clock, ..Default::default() }, 1000, 1200).skew;
        assert_eq!((skew(1100), skew(1000), skew(5000)), (0, -100, 3900));
        assert_eq!((skew(0), skew(u64::MAX)), (-1100, i64::MAX));
    }
}
