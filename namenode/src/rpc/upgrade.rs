//! The end of an upgrade: the cluster is raised to a level once every node supports it.

use std::collections::BTreeMap;
use std::time::Instant;

use namespace::command::SetLevel;
use proto::v1;
use tonic::Status;
use types::{ClusterLevel, NodeId};

use super::Service;
use crate::diagnostics::DatanodeDiagnostics;

pub(super) fn status(service: &Service) -> v1::UpgradeReply {
    v1::UpgradeReply {
        level: service.state.progress.level.get().get(),
        highest: ClusterLevel::HIGHEST.get(),
        leads: service.state.raft.leadership().serving,
        nodes: nodes(service),
    }
}

/// Raises the cluster to the highest level that this program supports. Harmless when it has it.
pub(super) async fn finalize(service: &Service) -> Result<ClusterLevel, Status> {
    let level = ClusterLevel::HIGHEST;
    if !service.state.raft.leadership().serving {
        return Err(Status::failed_precondition("this member is not the leader"));
    }
    if service.state.progress.level.get() >= level {
        return Ok(service.state.progress.level.get());
    }
    let obstacles: Vec<String> = nodes(service)
        .into_iter()
        .filter(|node| !node.obstacle.is_empty())
        .map(|v1::NodeLevel { node, is_datanode, name, obstacle, .. }| {
            let kind = if is_datanode { "datanode" } else { "namenode" };
            format!("{kind} {node} ({name}): {obstacle}")
        })
        .collect();
    if !obstacles.is_empty() {
        let text = format!("not every node supports cluster level {level}: {}", obstacles.join("; "));
        return Err(Status::failed_precondition(text));
    }
    super::jobs::order(service, SetLevel { level }.into()).await?;
    Ok(level)
}

/// What each node runs. The members of the Raft group are heard by the leader alone, datanodes by every member.
fn nodes(service: &Service) -> Vec<v1::NodeLevel> {
    let now = Instant::now();
    let members = service.member.roster.group().members.into_iter().map(|member| {
        let program = service.member.roster.program(member.node, now);
        let name = service.member.roster.address(member.node).map_or(member.address, |address| address.to_string());
        let level = program.as_ref().map(|program| program.level);
        let version = program.map(|program| program.version).unwrap_or_default();
        node(member.node, false, name, level, version)
    });
    let signs: BTreeMap<NodeId, DatanodeDiagnostics> = service.datanodes.signs.read(now).into_iter().collect();
    let datanodes = service.datanodes.report(|_| None).into_iter().map(|report| {
        let sign = signs.get(&NodeId::new(report.node));
        let level = sign.map(|sign| sign.level);
        let version = sign.map(|sign| sign.version.clone()).unwrap_or_default();
        // One that returns with an older program is refused until it is upgraded.
        let is_away = report.liveness() == v1::Liveness::Dead || report.service() == v1::Service::Decommissioned;
        let mut node = node(report.node, true, report.host, level, version);
        if is_away {
            node.obstacle.clear();
        }
        node
    });
    members.chain(datanodes).collect()
}

fn node(node: u64, is_datanode: bool, name: String, level: Option<ClusterLevel>, version: String) -> v1::NodeLevel {
    let obstacle = match level {
        None => "no recent contact; is it running?".to_owned(),
        Some(level) if level < ClusterLevel::HIGHEST => {
            format!("its program supports cluster level {level}; upgrade it")
        }
        Some(_) => String::new(),
    };
    v1::NodeLevel { node, is_datanode, name, level: level.map_or(0, ClusterLevel::get), version, obstacle }
}
