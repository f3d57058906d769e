//! Resolves the node names that operators type, and formats nodes for output.

use client::health::{Assessment, Facts, leader_first};
use client::{Config, DatanodeReport, Service};
use types::NodeId;

use crate::base::exit::CliError;

/// A selection of namenodes and datanodes.
#[derive(Debug, Default)]
pub(super) struct NodeSelection {
    pub(super) namenodes: Vec<NodeId>,
    pub(super) datanodes: Vec<NodeId>,
}

impl NodeSelection {
    /// Resolves `names`. A datanode matches by ID or host; a namenode by ID (`2` or `nn2`) or address.
    pub(super) fn find(cluster: &Assessment, names: &[String]) -> Result<Self, CliError> {
        let members = cluster.facts.state().map_or(&[][..], |state| &state.members);
        let mut nodes = Self::default();
        for name in names {
            let number = name.strip_prefix("nn").unwrap_or(name).parse().ok().map(NodeId::new);
            let member = members.iter().find(|member| Some(member.node) == number || member.address == *name);
            let report = cluster.facts.datanodes.clone().map_err(CliError::Failed)?;
            match (member, choose_datanode(report, name)) {
                (Some(member), datanode) => {
                    nodes.namenodes.push(member.node);
                    // The name may also match the host of a datanode.
                    nodes.datanodes.extend(datanode.ok().map(|datanode| datanode.node));
                }
                (None, datanode) => nodes.datanodes.push(datanode.map_err(CliError::Failed)?.node),
            }
        }
        Ok(nodes)
    }
}

/// Returns the datanode with this number, or else the only one on this host.
pub(super) fn choose_datanode(report: Vec<DatanodeReport>, name: &str) -> Result<DatanodeReport, String> {
    let number = name.parse().ok().map(NodeId::new);
    let (by_number, others): (Vec<_>, Vec<_>) = report.into_iter().partition(|datanode| Some(datanode.node) == number);
    if let Some(datanode) = by_number.into_iter().next() {
        return Ok(datanode);
    }
    let mut on_host = others.into_iter().filter(|datanode| datanode.host == name);
    match (on_host.next(), on_host.next()) {
        (Some(datanode), None) => Ok(datanode),
        (Some(_), Some(_)) => Err(format!("{name}: matches several datanodes; select one by its number")),
        (None, _) => Err(format!("there is no datanode {name}; see ashlar admin report")),
    }
}

/// Returns the configuration with the leader listed first. Only the leader knows which blocks depend on a datanode.
pub(crate) async fn with_leader_first(config: Config) -> Config {
    let leader = Facts::ask_namenodes(&config).await.leader_address();
    leader_first(&config, leader)
}

pub(crate) fn name(datanode: &DatanodeReport) -> String {
    format!("datanode {} ({})", datanode.node.get(), datanode.host)
}

/// Prompts for confirmation if stopping the datanode would make data or writes unavailable.
pub(crate) async fn confirm_stop(config: &Config, datanode: &DatanodeReport, advice: &str) -> Result<(), CliError> {
    let obstacles = Assessment::ask(config).await.obstacles_to_stopping(config, &[], &[datanode.node]).await;
    let obstacles = obstacles.map_err(|error| CliError::Failed(format!("{error}; try again, or add --yes")))?;
    if obstacles.is_empty() {
        return Ok(());
    }
    crate::base::confirm::confirm(
        &format!("without {}, {}{advice}", name(datanode), obstacles.join(", and ")),
        "nothing was changed",
    )
}

/// Returns the display name of a service state.
pub(crate) const fn service_name(service: Service) -> &'static str {
    match service {
        Service::InService => "in-service",
        Service::Decommissioning => "decommissioning",
        Service::Decommissioned => "decommissioned",
        Service::Maintenance { .. } => "maintenance",
    }
}
