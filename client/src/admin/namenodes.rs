//! What namenodes say of themselves besides their status.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use futures::future::join_all;
use proto::v1;
use types::{ByteSize, NodeId};

use crate::admin::Admin;
use crate::model::error::Error;

#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct NamenodeDetails {
    /// As far as all namenodes should have the same: TOML values by their names in `[namenode]`.
    pub settings: BTreeMap<String, String>,
    /// Of the file system that has its log and its state; zero if it is not known.
    pub capacity: ByteSize,
    pub free: ByteSize,
    /// Why the present rack map is not used, if it is not.
    pub rack_map_problem: Option<String>,
    /// Other members that announced why they stop, and were not heard since.
    pub stopped: Vec<StopNotice>,
    /// Of the leader: blocks with all their replicas, in fewer racks than their policy says.
    pub crowded_blocks: u64,
    /// Of the leader: replicated blocks with at most one replica outside of maintenance.
    pub exposed_blocks: u64,
    /// Of the leader: members that do not answer its Raft messages.
    pub silent_members: Vec<NodeId>,
}

/// Why a namenode stopped, as it announced to the others.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StopNotice {
    pub node: NodeId,
    pub reason: String,
    pub age: Duration,
}

impl fmt::Display for StopNotice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let age = humantime::format_duration(Duration::from_secs(self.age.as_secs()));
        write!(f, "it stopped {age} ago: {}", self.reason)
    }
}

impl Admin {
    /// What each configured namenode says, by its address. Namenodes before version 0.2.0 refuse.
    pub async fn describe(&self) -> Vec<(String, Result<NamenodeDetails, Error>)> {
        let asked = self.namenodes().iter().map(|address| async move {
            let question = |mut member: v1::admin_client::AdminClient<_>| async move {
                member.describe(v1::DescribeRequest {}).await
            };
            let answer = self.ask_one(address, question).await.map(|reply| {
                let v1::DescribeReply {
                    settings,
                    capacity,
                    free,
                    rack_map_problem,
                    stopped,
                    crowded_blocks,
                    exposed_blocks,
                    silent_members,
                } = reply.into_inner();
                let stopped = stopped.into_iter().map(|v1::StopNotice { node, reason, age_ms }| StopNotice {
                    node: NodeId::new(node),
                    reason,
                    age: Duration::from_millis(age_ms),
                });
                let (capacity, free) = (ByteSize::new(capacity), ByteSize::new(free));
                NamenodeDetails {
                    settings: settings.into_iter().collect(),
                    capacity,
                    free,
                    rack_map_problem: Some(rack_map_problem).filter(|problem| !problem.is_empty()),
                    stopped: stopped.collect(),
                    crowded_blocks,
                    exposed_blocks,
                    silent_members: silent_members.into_iter().map(NodeId::new).collect(),
                }
            });
            (address.clone(), answer.map_err(|fault| Error::new("get the details of", address, fault)))
        });
        join_all(asked).await
    }
}
