//! Checks for lost, refused, slow and duplicate datanodes, stuck decommissions, and a shortage of datanodes.

use std::collections::BTreeMap;
use std::time::Duration;

use types::count;

use super::{Assessment, Cause, HealthFinding, list, name, seconds};
use crate::admin::status::is_serving;
use crate::admin::status::{DatanodeReport, Held, Liveness, Service};
use crate::health::Absence;
use crate::health::finding::MAX_SEPARATE;

/// The number of reconnections within ten minutes from which a datanode counts as flapping.
const FLAPPING_THRESHOLD: u32 = 3;
/// The longest normal pause between heartbeats. Namenodes report pauses as if the interval were one second.
const MAX_HEARTBEAT_PAUSE: Duration = Duration::from_millis(2500);
/// The remedy for a datanode whose key the cluster does not accept.
const READMIT: &str = "if its key is unknown or revoked and it is to return, admit it again as the runbook describes";

impl Assessment {
    pub(super) fn check_datanodes(&self, findings: &mut Vec<HealthFinding>) {
        self.check_unopened_volumes(findings);
        let mut lost: BTreeMap<&str, Vec<(&DatanodeReport, HealthFinding)>> = BTreeMap::new();
        for datanode in self.datanodes() {
            let before = findings.len();
            self.check_datanode(datanode, findings);
            for finding in findings.extract_if(before.., |finding| finding.cause == Cause::LostDatanode) {
                lost.entry(&datanode.rack).or_default().push((datanode, finding));
            }
        }
        for (rack, lost) in lost {
            let (datanodes, individual): (Vec<_>, Vec<_>) = lost.into_iter().unzip();
            findings.extend(if datanodes.len() > MAX_SEPARATE {
                vec![self.lost_rack(rack, &datanodes)]
            } else {
                individual
            });
        }
        if self.protection.mass_failure > 0 {
            let description = format!(
                "{} datanodes are silent at once, so repair copies only last replicas, for up to an hour",
                self.protection.mass_failure
            );
            let remedy = "restore their power or network; if they will not return, start the full repair";
            findings.push(
                HealthFinding::degraded(Cause::MassFailure, description, remedy)
                    .with_command("ashlar admin job resume repair"),
            );
        }
    }

    fn lost_rack(&self, rack: &str, lost: &[&DatanodeReport]) -> HealthFinding {
        let total = self
            .datanodes()
            .filter(|datanode| datanode.rack == rack && datanode.service != Service::Decommissioned)
            .count();
        let state = if lost.iter().all(|datanode| datanode.liveness == Liveness::Dead) { "dead" } else { "silent" };
        let names = list(&lost.iter().copied().map(name).collect::<Vec<_>>());
        let description = format!("{} of the {total} datanodes in rack {rack} are {state}: {names}", lost.len());
        let remedy = "check the power and the network of that rack, and start them again; the report lists them";
        HealthFinding::degraded(Cause::LostDatanode, description, remedy).with_command("ashlar admin report")
    }

    fn check_datanode(&self, datanode: &DatanodeReport, findings: &mut Vec<HealthFinding>) {
        if let Some(finding) = self.replaced_datanode(datanode) {
            return findings.push(finding);
        }
        for duplicate in self.duplicates.iter().filter(|duplicate| duplicate.node == datanode.node) {
            let name = name(datanode);
            let address = &duplicate.address;
            let transfer = &datanode.transfer;
            let description = format!("the process at {address} has the identity of {name}, which runs at {transfer}");
            let remedy = "one of the two has a copy of the other's disk or key: stop that one, and give it its own";
            findings.push(HealthFinding::notice(Cause::CopiedDatanode, description, remedy));
        }
        if datanode.service == Service::Decommissioned {
            return;
        }
        self.check_volumes(datanode, findings);
        check_decommission(datanode, findings);
        if !matches!(datanode.service, Service::Maintenance { .. }) {
            findings.extend(self.absence(datanode).into_iter().chain(self.instability(datanode)));
        }
    }

    fn absence(&self, datanode: &DatanodeReport) -> Option<HealthFinding> {
        if datanode.liveness == Liveness::Alive || self.is_blocked(datanode.node) {
            return None;
        }
        let name = name(datanode);
        let heartbeat_age = seconds(datanode.last_heartbeat);
        let state = if datanode.liveness == Liveness::Dead { "is dead" } else { "is silent" };
        let description = match self.absences.get(&datanode.node) {
            Some(Absence::Refused(reason)) => {
                let remedy = format!(
                    "correct that on its host, and restart it; {READMIT}; if it was expelled, remove it from the lists"
                );
                let description = format!("{name} is refused: {reason}");
                return Some(with_removal_commands(
                    HealthFinding::degraded(Cause::RefusedDatanode, description, remedy),
                    datanode,
                ));
            }
            Some(Absence::Stopped) => format!("{name} {state}: it was stopped {heartbeat_age} ago"),
            None if datanode.liveness == Liveness::Dead => format!("{name} is dead: no heartbeat for {heartbeat_age}"),
            None => format!("{name} is silent: no heartbeat for {heartbeat_age}"),
        };
        let remedy = "start it again, after stopping any hung process; if it will not return, decommission it to restore \
                       its replicas elsewhere, and remove it from the lists";
        Some(with_removal_commands(HealthFinding::degraded(Cause::LostDatanode, description, remedy), datanode))
    }

    fn instability(&self, datanode: &DatanodeReport) -> Option<HealthFinding> {
        let name = name(datanode);
        let observed = self.observations(datanode.node);
        let remedy = "check its log for the reason; take it out of service until that is fixed";
        let flapping = if let Some(Held { left, returns }) = datanode.held {
            let description = format!(
                "{name} came back {returns} times within an hour; it receives no new blocks for {}s",
                left.as_secs().max(1)
            );
            HealthFinding::degraded(Cause::FlappingDatanode, description, remedy)
        } else if let Some(observed) = observed.filter(|observed| observed.returns >= FLAPPING_THRESHOLD) {
            let description =
                format!("{name} came back {} times in ten minutes, after outages or crashes", observed.returns);
            HealthFinding::notice(Cause::FlappingDatanode, description, remedy)
        } else {
            let pause = observed
                .filter(|observed| observed.pause > MAX_HEARTBEAT_PAUSE && datanode.liveness == Liveness::Alive)?
                .pause;
            let description = format!("{name} stops for up to {:.1} s between two heartbeats", pause.as_secs_f64());
            let finding = HealthFinding::notice(
                Cause::SlowDatanode,
                description,
                "check the load, the memory and the network of its host",
            );
            return Some(finding.with_consequence("writes and reads that go through it are slow"));
        };
        Some(flapping.with_command(format!("ashlar admin maintenance {} --for 2h", datanode.node.get())))
    }

    /// Reports a missing datanode whose address is now used by a datanode with new volumes, and therefore a new id.
    pub(super) fn replaced_datanode(&self, old: &DatanodeReport) -> Option<HealthFinding> {
        if old.liveness == Liveness::Alive || old.service == Service::Decommissioned {
            return None;
        }
        let new = self.datanodes().find(|other| other.liveness == Liveness::Alive && other.transfer == old.transfer)?;
        let description =
            format!("{} is gone with its volumes; {} runs in its place with new ones", name(old), name(new));
        let remedy = "decommission it to restore its replicas elsewhere, and remove it from the lists";
        Some(with_removal_commands(HealthFinding::degraded(Cause::LostDatanode, description, remedy), old))
    }

    pub(super) fn check_number_of_datanodes(&self, findings: &mut Vec<HealthFinding>) {
        let Ok(datanodes) = &self.facts.datanodes else { return };
        let serving =
            datanodes.iter().filter(|datanode| is_serving(datanode) && !self.is_drained(datanode)).count() as u64;
        let is_out_of_service = |datanode: &&DatanodeReport| {
            matches!(datanode.service, Service::Maintenance { .. } | Service::Decommissioning)
        };
        let out_of_service: Vec<&DatanodeReport> = datanodes.iter().filter(is_out_of_service).collect();
        let names: Vec<String> = out_of_service.iter().map(|datanode| name(datanode)).collect();
        let (evidence, remedy) = match out_of_service.is_empty() {
            true => (String::new(), "start or add datanodes, or lower the replication"),
            false => (
                format!("; out of service: {}", list(&names)),
                "start these if they are stopped, and return them to service",
            ),
        };
        let exposed: u64 = self.namenodes.values().map(|details| details.exposed_blocks).sum();
        let finding = match self.facts.replication.filter(|replication| serving < u64::from(*replication)) {
            _ if serving == 0 => HealthFinding::unavailable(
                Cause::TooFewDatanodes,
                format!("no datanode is alive and in service{evidence}"),
                remedy,
            ),
            Some(replication) => {
                let serving = count(serving, "datanode is alive", "datanodes are alive");
                HealthFinding::degraded(
                    Cause::TooFewDatanodes,
                    format!("{serving}, but files need {replication} replicas{evidence}"),
                    remedy,
                )
            }
            None if exposed > 0 && !out_of_service.is_empty() => {
                let description = format!(
                    "{} at most one replica outside of maintenance{evidence}",
                    count(exposed, "block has", "blocks have")
                );
                HealthFinding::degraded(Cause::TooFewDatanodes, description, remedy)
            }
            None => return,
        };
        let recommission = |finding: HealthFinding, datanode: &&DatanodeReport| {
            finding.with_command(format!("ashlar admin recommission {}", datanode.node.get()))
        };
        let causes: &[Cause] = match out_of_service.is_empty() {
            true => &[
                Cause::DeadDisk,
                Cause::RefusedDatanode,
                Cause::LostDatanode,
                Cause::BlockedConnection,
                Cause::DrainedVolume,
            ],
            false => &[Cause::StuckDecommission],
        };
        findings.push(out_of_service.iter().fold(finding, recommission).caused_by(causes));
    }

    /// Reports refused hosts that have no registered datanode, such as a host that joined after the backup from which
    /// the cluster was restored.
    pub(super) fn check_refused_hosts(&self, findings: &mut Vec<HealthFinding>) {
        let is_reported =
            |reason: &String| self.absences.values().any(|absence| *absence == Absence::Refused(reason.clone()));
        for (host, reason) in self.refused_hosts.iter().filter(|(_, reason)| !is_reported(reason)) {
            let description = format!("connections from {host} are refused repeatedly: {reason}");
            let remedy = format!("stop the program there, or correct its keys; a datanode: {READMIT}");
            findings.push(HealthFinding::notice(Cause::RefusedHost, description, remedy));
        }
    }
}

/// Reports the blocks that prevent a decommission from completing without an operator.
fn check_decommission(datanode: &DatanodeReport, findings: &mut Vec<HealthFinding>) {
    let Some(tally) = datanode.tally.filter(|_| datanode.service == Service::Decommissioning) else { return };
    let written = if tally.waiting == 0 { tally.written } else { 0 };
    for (blocks, obstacle, remedy) in [
        (
            tally.no_target,
            "no other datanode in service can take",
            "add a datanode, lower the replication of the files, or recommission it",
        ),
        (tally.no_source, "cannot be read anywhere now", "bring back the datanodes that have them, or recommission it"),
        (written, "writers have open", "wait until the files are closed, stop their writers, or recommission it"),
    ] {
        if blocks > 0 {
            let description =
                format!("{} cannot leave: {} {obstacle}", name(datanode), count(blocks, "block that", "blocks that"));
            let finding = HealthFinding::notice(
                Cause::StuckDecommission,
                description,
                format!("{remedy}; the jobs name the files"),
            );
            findings.push(
                finding
                    .with_command("ashlar admin job ls")
                    .with_command(format!("ashlar admin recommission {}", datanode.node.get())),
            );
        }
    }
}

/// Adds the commands for a datanode that does not return.
fn with_removal_commands(finding: HealthFinding, datanode: &DatanodeReport) -> HealthFinding {
    let node = datanode.node.get();
    finding
        .with_command(format!("ashlar admin decommission {node}"))
        .with_command(format!("ashlar admin forget {node}"))
}
