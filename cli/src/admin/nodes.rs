//! Nodes as operators name them.

use client::health::{Assessment, Facts, leader_first};
use client::{Config, DatanodeReport, Service};
use types::NodeId;

use crate::base::exit::Failure;

/// Nodes of both kinds.
#[derive(Debug, Default)]
pub(super) struct Nodes {
    pub(super) namenodes: Vec<NodeId>,
    pub(super) datanodes: Vec<NodeId>,
}

impl Nodes {
    /// A datanode is named by its number or host; a namenode by its number, such as `2` or `nn2`, or its address.
    pub(super) fn find(cluster: &Assessment, names: &[String]) -> Result<Self, Failure> {
        let members = cluster.facts.state().map_or(&[][..], |state| &state.members);
        let mut nodes = Self::default();
        for name in names {
            let number = name.strip_prefix("nn").unwrap_or(name).parse().ok().map(NodeId::new);
            let member = members.iter().find(|member| Some(member.node) == number || member.address == *name);
            let report = cluster.facts.datanodes.clone().map_err(Failure::Failed)?;
            match (member, choose_datanode(report, name)) {
                (Some(member), datanode) => {
                    nodes.namenodes.push(member.node);
                    // A host of that name runs both.
                    nodes.datanodes.extend(datanode.ok().map(|datanode| datanode.node));
                }
                (None, datanode) => nodes.datanodes.push(datanode.map_err(Failure::Failed)?.node),
            }
        }
        Ok(nodes)
    }
}

/// Returns the datanode with this number, or else the only one on this host.
pub(super) fn choose_datanode(report: Vec<DatanodeReport>, wanted: &str) -> Result<DatanodeReport, String> {
    let number = wanted.parse().ok().map(NodeId::new);
    let (by_number, others): (Vec<_>, Vec<_>) = report.into_iter().partition(|datanode| Some(datanode.node) == number);
    if let Some(found) = by_number.into_iter().next() {
        return Ok(found);
    }
    let mut on_host = others.into_iter().filter(|datanode| datanode.host == wanted);
    match (on_host.next(), on_host.next()) {
        (Some(found), None) => Ok(found),
        (Some(_), Some(_)) => Err(format!("{wanted}: matches several datanodes; select one by its number")),
        (None, _) => Err(format!("there is no datanode {wanted}; see ashlar admin report")),
    }
}

/// The configuration with the leader in front, which knows what depends on a datanode.
pub(crate) async fn leading(config: Config) -> Config {
    let leader = Facts::ask_namenodes(&config).await.leader_address();
    leader_first(&config, leader)
}

pub(crate) fn name(datanode: &DatanodeReport) -> String {
    format!("datanode {} ({})", datanode.node.get(), datanode.host)
}

/// Asks the operator if data or writes would be unavailable without a datanode.
pub(crate) async fn confirm_absence(config: &Config, datanode: &DatanodeReport, advice: &str) -> Result<(), Failure> {
    let obstacles = Assessment::ask(config).await.obstacles_to_stopping(config, &[], &[datanode.node]).await;
    let obstacles = obstacles.map_err(|error| Failure::Failed(format!("{error}; try again, or add --yes")))?;
    if obstacles.is_empty() {
        return Ok(());
    }
    crate::base::confirm::confirm(
        &format!("without {}, {}{advice}", name(datanode), obstacles.join(", and ")),
        "nothing was changed",
    )
}

/// Returns the display name of a service state.
pub(crate) const fn word(service: Service) -> &'static str {
    match service {
        Service::InService => "in-service",
        Service::Decommissioning => "decommissioning",
        Service::Decommissioned => "decommissioned",
        Service::Maintenance { .. } => "maintenance",
    }
}
