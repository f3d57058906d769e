//! The level of the cluster, and the end of an upgrade.

use proto::v1;
use types::{ClusterLevel, NodeId};

use crate::admin::Admin;
use crate::model::error::Error;

/// The level of formats and commands that a cluster has, and what its nodes support.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct UpgradeStatus {
    pub level: ClusterLevel,
    /// The highest that the program of the leader supports.
    pub highest: ClusterLevel,
    pub nodes: Vec<NodeLevel>,
}

/// What a node runs.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeLevel {
    pub node: NodeId,
    pub is_datanode: bool,
    /// The host of a datanode, the address of a namenode.
    pub name: String,
    /// The highest level that its program supports; none if it was not heard lately.
    pub level: Option<ClusterLevel>,
    /// Of its program; empty if it does not say.
    pub version: String,
    /// Why the cluster cannot be raised to [`UpgradeStatus::highest`] because of it.
    pub obstacle: Option<String>,
}

impl UpgradeStatus {
    /// Whether the cluster can be raised.
    pub fn is_ready(&self) -> bool {
        self.level < self.highest && self.nodes.iter().all(|node| node.obstacle.is_none())
    }
}

impl Admin {
    /// The level of the cluster and of its nodes, as the leader sees them.
    pub async fn upgrade(&self) -> Result<UpgradeStatus, Error> {
        let answer = self.ask_leader(|mut leader| async move { leader.upgrade(v1::UpgradeRequest {}).await });
        let answer = answer.await.map_err(|fault| Error::new("get the level of", "the cluster", fault))?;
        let v1::UpgradeReply { level, highest, nodes, .. } = answer.into_inner();
        let nodes = nodes.into_iter().map(|node| NodeLevel {
            node: NodeId::new(node.node),
            is_datanode: node.is_datanode,
            name: node.name,
            level: (node.level != 0).then(|| ClusterLevel::new(node.level)),
            version: node.version,
            obstacle: Some(node.obstacle).filter(|obstacle| !obstacle.is_empty()),
        });
        let (level, highest) = (ClusterLevel::reported(level), ClusterLevel::reported(highest));
        Ok(UpgradeStatus { level, highest, nodes: nodes.collect() })
    }

    /// Raises the cluster to the highest level that the leader's program supports, once every node supports it. From then on
    /// no node can go back to an older program. Answers the level; asked again, it changes nothing.
    pub async fn finalize_upgrade(&self) -> Result<ClusterLevel, Error> {
        let request = v1::FinalizeUpgradeRequest { by: self.by().to_owned() };
        let answer = self.ask_leader(|mut leader| {
            let request = request.clone();
            async move { leader.finalize_upgrade(request).await }
        });
        let answer = answer.await.map_err(|fault| Error::new("finalize", "the upgrade", fault))?;
        Ok(ClusterLevel::reported(answer.into_inner().level))
    }
}
