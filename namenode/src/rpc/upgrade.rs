//! Finalizes an upgrade: raises the cluster level once every node supports the new one.

use std::collections::BTreeMap;
use std::time::Instant;

use namespace::command::SetLevel;
use proto::v1;
use tonic::Status;
use types::{ClusterLevel, NodeId};

use super::ServiceContext;
use crate::diagnostics::DatanodeDiagnostics;

pub(super) fn status(service: &ServiceContext) -> v1::UpgradeReply {
    v1::UpgradeReply {
        level: service.state.progress.level.get().get(),
        highest: ClusterLevel::HIGHEST.get(),
        leads: service.state.raft.leadership().serving,
        nodes: nodes(service),
    }
}

/// Raises the cluster to the highest level that this program supports. Idempotent.
pub(super) async fn finalize(service: &ServiceContext) -> Result<ClusterLevel, Status> {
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
    super::jobs::submit(service, SetLevel { level }.into()).await?;
    Ok(level)
}

/// Returns the version of each node. Every member knows the datanodes' versions, but only the leader knows the versions
/// of all members.
fn nodes(service: &ServiceContext) -> Vec<v1::NodeLevel> {
    let now = Instant::now();
    let members = service.member.roster.group().members.into_iter().map(|member| {
        let program = service.member.roster.program(member.node, now);
        let name = service.member.roster.address(member.node).map_or(member.address, |address| address.to_string());
        let level = program.as_ref().map(|program| program.level);
        let version = program.map(|program| program.version).unwrap_or_default();
        node(member.node, false, name, level, version)
    });
    let diagnostics: BTreeMap<NodeId, DatanodeDiagnostics> =
        service.datanodes.diagnostics.read(now).into_iter().collect();
    let datanodes = service.datanodes.report(|_| None).into_iter().map(|report| {
        let entry = diagnostics.get(&NodeId::new(report.node));
        let level = entry.map(|entry| entry.level);
        let version = entry.map(|entry| entry.version.clone()).unwrap_or_default();
        // An absent datanode does not block the upgrade: if it returns with an older program, it is refused until it is
        // upgraded.
        let is_absent = report.liveness() == v1::Liveness::Dead || report.service() == v1::Service::Decommissioned;
        let mut node = node(report.node, true, report.host, level, version);
        if is_absent {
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
