//! The details that namenodes report in addition to their status.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use futures::future::join_all;
use proto::v1;
use types::{ByteSize, ClusterLevel, NodeId};

use crate::admin::Admin;
use crate::model::error::Error;

/// The details that a namenode reports in addition to its status.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct NamenodeDetails {
    /// The settings that should be equal on all namenodes, as TOML values keyed by their names in `[namenode]`.
    pub settings: BTreeMap<String, String>,
    /// The capacity of the file system that holds the log and the state; zero if unknown.
    pub capacity: ByteSize,
    /// The free space of that file system; zero if unknown.
    pub free: ByteSize,
    /// The reason why the current rack map is not in use, if any.
    pub rack_map_problem: Option<String>,
    /// The stop notices of other members that have had no contact since.
    pub stopped: Vec<StopNotice>,
    /// The number of fully replicated blocks that span fewer racks than their policy requires (leader only).
    pub crowded_blocks: u64,
    /// The number of replicated blocks with at most one replica outside of maintenance (leader only).
    pub exposed_blocks: u64,
    /// The members that do not respond to Raft messages (leader only).
    pub silent_members: Vec<NodeId>,
    /// The level of the cluster; `None` up to version 0.3.0.
    pub level: Option<ClusterLevel>,
    pub(crate) keyring: v1::KeyringStatus,
}

/// The notice that a stopping namenode sent to the other members.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StopNotice {
    /// The namenode that stopped.
    pub node: NodeId,
    /// The reason why it stopped.
    pub reason: String,
    /// The time since the notice.
    pub age: Duration,
}

impl fmt::Display for StopNotice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let age = humantime::format_duration(Duration::from_secs(self.age.as_secs()));
        write!(f, "it stopped {age} ago: {}", self.reason)
    }
}

impl Admin {
    /// Returns the address of each configured namenode, with its details or the error of the request.
    ///
    /// Namenodes before version 0.2.0 do not support this request.
    pub async fn describe(&self) -> Vec<(String, Result<NamenodeDetails, Error>)> {
        let requests = self.namenodes().iter().map(|address| async move {
            let call = |mut member: v1::admin_client::AdminClient<_>| async move {
                member.describe(v1::DescribeRequest {}).await
            };
            let details = self.call_member(address, call).await.map(|reply| {
                let v1::DescribeReply {
                    settings,
                    capacity,
                    free,
                    rack_map_problem,
                    stopped,
                    crowded_blocks,
                    exposed_blocks,
                    silent_members,
                    level,
                    keyring,
                } = reply.into_inner();
                let stopped = stopped.into_iter().map(|v1::StopNotice { node, reason, age_ms }| StopNotice {
                    node: NodeId::new(node),
                    reason,
                    age: Duration::from_millis(age_ms),
                });
                let capacity = ByteSize::new(capacity);
                let free = ByteSize::new(free);
                NamenodeDetails {
                    settings: settings.into_iter().collect(),
                    capacity,
                    free,
                    rack_map_problem: Some(rack_map_problem).filter(|problem| !problem.is_empty()),
                    stopped: stopped.collect(),
                    crowded_blocks,
                    exposed_blocks,
                    silent_members: silent_members.into_iter().map(NodeId::new).collect(),
                    level: (level > 0).then(|| ClusterLevel::reported(level)),
                    keyring: keyring.unwrap_or_default(),
                }
            });
            (address.clone(), details.map_err(|fault| Error::new("get the details of", address, fault)))
        });
        join_all(requests).await
    }
}
