//! Signs of trouble that members see, for a doctor.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures::future::join_all;
use proto::v1;
use types::{InodeId, NodeId};

use crate::admin::Admin;
use crate::admin::incidents::{self, Incident};
use crate::model::error::Error;

/// What one namenode sees.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Examined {
    /// Its clock minus that of whoever asks, in nanoseconds, give or take half the time that the answer took.
    pub skew: i64,
    pub took: Duration,
    pub version: String,
    pub datanodes: Vec<DatanodeSigns>,
    /// Told by the leader.
    pub stuck: Vec<StuckFile>,
}

/// What a namenode sees of a datanode.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DatanodeSigns {
    pub node: NodeId,
    /// Its clock minus that of the namenode, in nanoseconds.
    pub skew: Option<i64>,
    /// Empty of a version that does not say.
    pub version: String,
    /// The longest between two heartbeats in the last minute that was no silence.
    pub pause: Duration,
    /// In the last ten minutes, after a silence or as another process.
    pub returns: u32,
}

/// A file that nobody else can write, and whose writer does not go on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StuckFile {
    pub inode: InodeId,
    /// Empty if it has no name.
    pub path: Vec<u8>,
    /// For people; empty if it is not known.
    pub writer: String,
    /// How long the writer is silent, or the recovery goes on.
    pub since: Duration,
    /// The writer is lost, and what it left cannot be ended yet.
    pub recovering: bool,
    /// Of a recovery: the datanodes that may have what is missing.
    pub nodes: Vec<NodeId>,
}

/// A datanode that cannot be connected to from where it should be.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct BrokenLink {
    /// The datanode that cannot; none is this machine.
    pub from: Option<NodeId>,
    pub to: SocketAddr,
    pub reason: String,
}

impl BrokenLink {
    pub fn new(from: Option<NodeId>, to: SocketAddr, reason: String) -> Self {
        Self { from, to, reason }
    }
}

/// [`Examined`], and the parts of the reply that it has no fields for.
#[derive(Debug)]
pub(crate) struct Examination {
    pub(crate) examined: Examined,
    pub(crate) links: Vec<BrokenLink>,
    pub(crate) incidents: Vec<Incident>,
    /// The reasons, by IP address.
    pub(crate) refused_hosts: BTreeMap<String, String>,
}

/// Returns the datanodes to which this machine cannot connect.
pub(crate) async fn links_from_here(datanodes: &[SocketAddr]) -> Vec<BrokenLink> {
    let attempts = datanodes.iter().map(|address| async move {
        let reason = tls::reachability::check(*address).await.err()?.to_string();
        Some(BrokenLink::new(None, *address, reason))
    });
    join_all(attempts).await.into_iter().flatten().collect()
}

fn links(wire: Vec<v1::BrokenLink>) -> Vec<BrokenLink> {
    let link = |link: v1::BrokenLink| {
        Some(BrokenLink::new(Some(NodeId::new(link.node)), link.address.parse().ok()?, link.reason))
    };
    wire.into_iter().filter_map(link).collect()
}

impl Admin {
    /// Connections to datanodes that cannot be made: from other datanodes as far as a namenode knows, and from here.
    pub async fn broken_links(&self, datanodes: &[SocketAddr]) -> Result<Vec<BrokenLink>, Error> {
        let question =
            |mut member: v1::admin_client::AdminClient<_>| async move { member.examine(v1::ExamineRequest {}).await };
        let (reply, from_here) = tokio::join!(self.ask_leader_first(question), links_from_here(datanodes));
        let reply = reply.map_err(|fault| Error::new("examine", "the datanodes", fault))?.into_inner();
        Ok([links(reply.broken_links), from_here].concat())
    }

    /// What each configured namenode sees, by its address, or why it does not say.
    pub async fn examine(&self) -> Vec<(String, Result<Examined, Error>)> {
        let examinations = self.examinations().await.into_iter();
        examinations.map(|(address, answer)| (address, answer.map(|answer| answer.examined))).collect()
    }

    pub(crate) async fn examinations(&self) -> Vec<(String, Result<Examination, Error>)> {
        let asked = self.namenodes().iter().map(|address| async move {
            let before = now();
            let question = |mut member: v1::admin_client::AdminClient<_>| async move {
                member.examine(v1::ExamineRequest {}).await
            };
            let answer = self.ask_one(address, question).await;
            let after = now();
            let read = answer.map(tonic::Response::into_inner).map(|mut reply| Examination {
                links: links(std::mem::take(&mut reply.broken_links)),
                incidents: incidents::from_wire(std::mem::take(&mut reply.incidents)),
                refused_hosts: reply.refused.drain(..).map(|refused| (refused.host, refused.reason)).collect(),
                examined: examined(reply, before, after),
            });
            (address.clone(), read.map_err(|fault| Error::new("examine", address, fault)))
        });
        join_all(asked).await
    }
}

fn now() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
}

fn examined(wire: v1::ExamineReply, before: u64, after: u64) -> Examined {
    let took = after.saturating_sub(before);
    let middle = before.saturating_add(took / 2);
    let apart = i64::try_from(wire.clock.abs_diff(middle)).unwrap_or(i64::MAX);
    Examined {
        skew: if wire.clock < middle { -apart } else { apart },
        took: Duration::from_nanos(took),
        version: wire.version,
        datanodes: wire
            .datanodes
            .into_iter()
            .map(|signs| DatanodeSigns {
                node: NodeId::new(signs.node),
                skew: signs.skew_nanos,
                version: signs.version,
                pause: Duration::from_millis(signs.pause_ms),
                returns: signs.returns,
            })
            .collect(),
        stuck: wire
            .stuck
            .into_iter()
            .map(|file| StuckFile {
                inode: InodeId::new(file.inode),
                path: file.path,
                writer: file.writer,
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
    fn a_clock_is_compared_with_the_middle_of_the_question() {
        let skew = |clock| examined(v1::ExamineReply { clock, ..Default::default() }, 1000, 1200).skew;
        assert_eq!((skew(1100), skew(1000), skew(5000)), (0, -100, 3900));
        assert_eq!((skew(0), skew(u64::MAX)), (-1100, i64::MAX));
    }
}
