//! Reports the cluster level and finalizes an upgrade.

use proto::v1;
use types::{ClusterLevel, NodeId};

use crate::admin::Admin;
use crate::model::error::Error;

/// The cluster level and the levels that the nodes support.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct UpgradeStatus {
    /// The current cluster level.
    pub level: ClusterLevel,
    /// The highest level that the leader's software supports.
    pub highest: ClusterLevel,
    /// The version and supported level of each node.
    pub nodes: Vec<NodeLevel>,
}

/// The software version and supported cluster level of one node.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeLevel {
    /// The id of the node.
    pub node: NodeId,
    /// Whether the node is a datanode rather than a namenode.
    pub is_datanode: bool,
    /// The host name of a datanode, or the address of a namenode.
    pub name: String,
    /// The highest level that the node's software supports; `None` without recent contact.
    pub level: Option<ClusterLevel>,
    /// The software version; empty if the node does not report it.
    pub version: String,
    /// The reason why this node prevents raising the cluster to [`UpgradeStatus::highest`], if any.
    pub obstacle: Option<String>,
}

impl UpgradeStatus {
    /// Returns whether a higher level is available and no node prevents raising the cluster to it.
    pub fn is_ready(&self) -> bool {
        self.level < self.highest && self.nodes.iter().all(|node| node.obstacle.is_none())
    }
}

impl Admin {
    /// Returns the cluster level and the levels of all nodes, as the leader sees them.
    pub async fn upgrade(&self) -> Result<UpgradeStatus, Error> {
        let reply = self.call_leader(|mut leader| async move { leader.upgrade(v1::UpgradeRequest {}).await });
        let reply = reply.await.map_err(|fault| Error::new("get the level of", "the cluster", fault))?;
        let v1::UpgradeReply { level, highest, nodes, .. } = reply.into_inner();
        let nodes = nodes.into_iter().map(|node| NodeLevel {
            node: NodeId::new(node.node),
            is_datanode: node.is_datanode,
            name: node.name,
            level: (node.level != 0).then(|| ClusterLevel::new(node.level)),
            version: node.version,
            obstacle: Some(node.obstacle).filter(|obstacle| !obstacle.is_empty()),
        });
        let level = ClusterLevel::reported(level);
        let highest = ClusterLevel::reported(highest);
        Ok(UpgradeStatus { level, highest, nodes: nodes.collect() })
    }

    /// Raises the cluster to the highest level that the leader supports, and returns that level.
    ///
    /// Every node must support the level. Afterwards, no node can be downgraded to an older version. Repeating the call
    /// has no effect.
    pub async fn finalize_upgrade(&self) -> Result<ClusterLevel, Error> {
        let request = v1::FinalizeUpgradeRequest { by: self.operator().to_owned() };
        let reply = self.call_leader(|mut leader| {
            let request = request.clone();
            async move { leader.finalize_upgrade(request).await }
        });
        let reply = reply.await.map_err(|fault| Error::new("finalize", "the upgrade", fault))?;
        Ok(ClusterLevel::reported(reply.into_inner().level))
    }
}
