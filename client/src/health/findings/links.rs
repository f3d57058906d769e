//! Connections that a firewall or a wrong address prevents.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use types::NodeId;

use super::{Assessment, Cause, HealthFinding, list, name};
use crate::{BrokenLink, Liveness};

impl Assessment {
    /// Returns whether the heartbeats of a datanode reach some namenodes but not others.
    pub(super) fn is_blocked(&self, node: NodeId) -> bool {
        let reports = || self.network.values();
        reports().any(|report| report.heard_datanodes.contains(&node))
            && reports().any(|report| report.silent_datanodes.contains(&node))
    }

    /// Reports namenodes that this machine can reach but some running nodes cannot.
    pub(super) fn check_links_to_namenodes(&self, findings: &mut Vec<HealthFinding>) {
        for (address, report) in &self.network {
            let members = self.network.iter().filter(|(_, other)| other.unreachable_members.contains(address));
            let is_missed = |node| report.silent_datanodes.contains(&node) && self.is_blocked(node);
            let is_in_cluster = |datanode: &&crate::DatanodeReport| datanode.service != crate::Service::Decommissioned;
            let datanodes =
                self.datanodes().filter(is_in_cluster).filter(|datanode| is_missed(datanode.node)).map(name);
            let blocked_nodes: Vec<_> =
                members.map(|(other, _)| format!("namenode {other}")).chain(datanodes).collect();
            if !blocked_nodes.is_empty() {
                let description = format!("namenode {address} runs, but is not reached by {}", list(&blocked_nodes));
                let remedy =
                    "open that port in the firewalls between them, and check that its address is right on their hosts";
                let mut finding = HealthFinding::degraded(Cause::BlockedConnection, description, remedy);
                finding.explains.push("as the leader, it would treat them as lost".to_owned());
                findings.push(finding);
            }
        }
    }

    /// Reports datanodes that are alive but unreachable, which indicates a firewall or a wrong advertised address.
    pub(super) fn check_links(&self, findings: &mut Vec<HealthFinding>) {
        let mut links: BTreeMap<SocketAddr, Vec<&BrokenLink>> = BTreeMap::new();
        // Reports from datanodes that have since been lost or removed are stale.
        let is_reporting = |node| self.datanodes().any(|other| other.node == node && other.liveness == Liveness::Alive);
        for link in self.links.iter().filter(|link| link.from.is_none_or(is_reporting)) {
            links.entry(link.to).or_default().push(link);
        }
        for (address, links) in links {
            let is_alive = |datanode: &&crate::DatanodeReport| datanode.liveness == Liveness::Alive;
            let address = address.to_string();
            let has_address = |datanode: &&crate::DatanodeReport| datanode.transfer == address;
            let Some(datanode) = self.datanodes().find(has_address).filter(is_alive) else { continue };
            let sender = |link: &&BrokenLink| match link.from {
                None => "this machine".to_owned(),
                Some(node) => self
                    .datanodes()
                    .find(|datanode| datanode.node == node)
                    .map_or_else(|| format!("datanode {}", node.get()), name),
            };
            let senders = list(&links.iter().map(sender).collect::<Vec<_>>());
            let target = name(datanode);
            let reason = &links[0].reason;
            let description = format!("{target} is alive, but {address} does not answer {senders}: {reason}");
            let remedy = "open that port in the firewalls between them; if it is not the address of the datanode on this network, \
                           set `advertise` in its configuration and restart it";
            let mut finding = HealthFinding::degraded(Cause::BlockedConnection, description, remedy);
            finding.explains.push("blocks are neither written nor copied nor read over this connection".to_owned());
            findings.push(finding);
        }
    }
}
