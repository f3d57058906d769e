//! Datanodes that are lost, refused, slow or copied, cannot leave, or are too few.

use std::collections::BTreeMap;
use std::time::Duration;

use types::count;

use super::{Assessment, Cause, HealthFinding, list, name, seconds};
use crate::admin::status::is_serving;
use crate::admin::status::{DatanodeReport, Held, Liveness, Service};
use crate::health::Absence;
use crate::health::finding::MAX_SEPARATE;

/// A datanode that returns so often in ten minutes is flapping.
const RETURNS: u32 = 3;
/// The longest normal pause between heartbeats. Namenodes report pauses as if the interval were one second.
const PAUSE: Duration = Duration::from_millis(2500);
/// The remedy for a datanode whose key the cluster does not accept.
const READMIT: &str = "if its key is unknown or revoked and it is to return, admit it again as the runbook describes";

impl Assessment {
    pub(super) fn check_datanodes(&self, found: &mut Vec<HealthFinding>) {
        self.check_unopened_volumes(found);
        let mut lost: BTreeMap<&str, Vec<(&DatanodeReport, HealthFinding)>> = BTreeMap::new();
        for datanode in self.datanodes() {
            let before = found.len();
            self.check_datanode(datanode, found);
            for finding in found.extract_if(before.., |finding| finding.cause == Cause::LostDatanode) {
                lost.entry(&datanode.rack).or_default().push((datanode, finding));
            }
        }
        for (rack, lost) in lost {
            let (datanodes, findings): (Vec<_>, Vec<_>) = lost.into_iter().unzip();
            found.extend(if datanodes.len() > MAX_SEPARATE {
                vec![self.lost_rack(rack, &datanodes)]
            } else {
                findings
            });
        }
        if self.protection.mass_failure > 0 {
            let what = format!(
                "{} datanodes are silent at once, so repair copies only last replicas, for up to an hour",
                self.protection.mass_failure
            );
            let way_out = "restore their power or network; if they will not return, start the full repair";
            found
                .push(HealthFinding::degraded(Cause::MassFailure, what, way_out).run("ashlar admin job resume repair"));
        }
    }

    fn lost_rack(&self, rack: &str, lost: &[&DatanodeReport]) -> HealthFinding {
        let all = self
            .datanodes()
            .filter(|datanode| datanode.rack == rack && datanode.service != Service::Decommissioned)
            .count();
        let state = if lost.iter().all(|datanode| datanode.liveness == Liveness::Dead) { "dead" } else { "silent" };
        let names = list(&lost.iter().copied().map(name).collect::<Vec<_>>());
        let what = format!("{} of the {all} datanodes in rack {rack} are {state}: {names}", lost.len());
        let way_out = "check the power and the network of that rack, and start them again; the report lists them";
        HealthFinding::degraded(Cause::LostDatanode, what, way_out).run("ashlar admin report")
    }

    fn check_datanode(&self, datanode: &DatanodeReport, found: &mut Vec<HealthFinding>) {
        if let Some(finding) = self.replaced_datanode(datanode) {
            return found.push(finding);
        }
        for duplicate in self.duplicates.iter().filter(|duplicate| duplicate.node == datanode.node) {
            let name = name(datanode);
            let address = &duplicate.address;
            let transfer = &datanode.transfer;
            let what = format!("the process at {address} has the identity of {name}, which runs at {transfer}");
            let way_out = "one of the two has a copy of the other's disk or key: stop that one, and give it its own";
            found.push(HealthFinding::notice(Cause::CopiedDatanode, what, way_out));
        }
        if datanode.service == Service::Decommissioned {
            return;
        }
        self.check_volumes(datanode, found);
        check_departure(datanode, found);
        if !matches!(datanode.service, Service::Maintenance { .. }) {
            found.extend(self.absence(datanode).into_iter().chain(self.instability(datanode)));
        }
    }

    fn absence(&self, datanode: &DatanodeReport) -> Option<HealthFinding> {
        if datanode.liveness == Liveness::Alive || self.is_blocked(datanode.node) {
            return None;
        }
        let name = name(datanode);
        let silent = seconds(datanode.last_heartbeat);
        let state = if datanode.liveness == Liveness::Dead { "is dead" } else { "is silent" };
        let what = match self.absences.get(&datanode.node) {
            Some(Absence::Refused(reason)) => {
                let way_out = format!(
                    "correct that on its host, and restart it; {READMIT}; if it was expelled, remove it from the lists"
                );
                let what = format!("{name} is refused: {reason}");
                return Some(remove(HealthFinding::degraded(Cause::RefusedDatanode, what, way_out), datanode));
            }
            Some(Absence::Stopped) => format!("{name} {state}: it was stopped {silent} ago"),
            None if datanode.liveness == Liveness::Dead => format!("{name} is dead: no heartbeat for {silent}"),
            None => format!("{name} is silent: no heartbeat for {silent}"),
        };
        let way_out = "start it again, after stopping any hung process; if it will not return, decommission it to restore \
                       its replicas elsewhere, and remove it from the lists";
        Some(remove(HealthFinding::degraded(Cause::LostDatanode, what, way_out), datanode))
    }

    fn instability(&self, datanode: &DatanodeReport) -> Option<HealthFinding> {
        let name = name(datanode);
        let signs = self.signs(datanode.node);
        let way_out = "check its log for the reason; take it out of service until that is fixed";
        let flapping = if let Some(Held { left, returns }) = datanode.held {
            let what = format!(
                "{name} came back {returns} times within an hour; it receives no new blocks for {}s",
                left.as_secs().max(1)
            );
            HealthFinding::degraded(Cause::FlappingDatanode, what, way_out)
        } else if let Some(signs) = signs.filter(|signs| signs.returns >= RETURNS) {
            let what = format!("{name} came back {} times in ten minutes, after outages or crashes", signs.returns);
            HealthFinding::notice(Cause::FlappingDatanode, what, way_out)
        } else {
            let pause = signs.filter(|signs| signs.pause > PAUSE && datanode.liveness == Liveness::Alive)?.pause;
            let what = format!("{name} stops for up to {:.1} s between two heartbeats", pause.as_secs_f64());
            let finding = HealthFinding::notice(
                Cause::SlowDatanode,
                what,
                "check the load, the memory and the network of its host",
            );
            return Some(finding.so("writes and reads that go through it are slow"));
        };
        Some(flapping.run(format!("ashlar admin maintenance {} --for 2h", datanode.node.get())))
    }

    /// A datanode that was started with new volumes has a new id, and the old one is still missing.
    pub(super) fn replaced_datanode(&self, old: &DatanodeReport) -> Option<HealthFinding> {
        if old.liveness == Liveness::Alive || old.service == Service::Decommissioned {
            return None;
        }
        let new = self.datanodes().find(|other| other.liveness == Liveness::Alive && other.transfer == old.transfer)?;
        let what = format!("{} is gone with its volumes; {} runs in its place with new ones", name(old), name(new));
        let way_out = "decommission it to restore its replicas elsewhere, and remove it from the lists";
        Some(remove(HealthFinding::degraded(Cause::LostDatanode, what, way_out), old))
    }

    pub(super) fn check_number_of_datanodes(&self, found: &mut Vec<HealthFinding>) {
        let Ok(datanodes) = &self.facts.datanodes else { return };
        let serving =
            datanodes.iter().filter(|datanode| is_serving(datanode) && !self.is_drained(datanode)).count() as u64;
        let is_out = |datanode: &&DatanodeReport| {
            matches!(datanode.service, Service::Maintenance { .. } | Service::Decommissioning)
        };
        let out: Vec<&DatanodeReport> = datanodes.iter().filter(is_out).collect();
        let names: Vec<String> = out.iter().map(|datanode| name(datanode)).collect();
        let (evidence, way_out) = match out.is_empty() {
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
                way_out,
            ),
            Some(replication) => {
                let serving = count(serving, "datanode is alive", "datanodes are alive");
                HealthFinding::degraded(
                    Cause::TooFewDatanodes,
                    format!("{serving}, but files need {replication} replicas{evidence}"),
                    way_out,
                )
            }
            None if exposed > 0 && !out.is_empty() => {
                let what = format!(
                    "{} at most one replica outside of maintenance{evidence}",
                    count(exposed, "block has", "blocks have")
                );
                HealthFinding::degraded(Cause::TooFewDatanodes, what, way_out)
            }
            None => return,
        };
        let recommission = |finding: HealthFinding, datanode: &&DatanodeReport| {
            finding.run(format!("ashlar admin recommission {}", datanode.node.get()))
        };
        let causes: &[Cause] = match out.is_empty() {
            true => &[
                Cause::DeadDisk,
                Cause::RefusedDatanode,
                Cause::LostDatanode,
                Cause::BlockedConnection,
                Cause::DrainedVolume,
            ],
            false => &[Cause::StuckDecommission],
        };
        found.push(out.iter().fold(finding, recommission).caused_by(causes));
    }

    /// Finds hosts with no datanode in the state, such as one that joined after the backup from which the cluster was restored.
    pub(super) fn check_refused_hosts(&self, found: &mut Vec<HealthFinding>) {
        let is_reported =
            |reason: &String| self.absences.values().any(|absence| *absence == Absence::Refused(reason.clone()));
        for (host, reason) in self.refused_hosts.iter().filter(|(_, reason)| !is_reported(reason)) {
            let what = format!("connections from {host} are refused repeatedly: {reason}");
            let way_out = format!("stop the program there, or correct its keys; a datanode: {READMIT}");
            found.push(HealthFinding::notice(Cause::RefusedHost, what, way_out));
        }
    }
}

/// Finds the blocks that keep a datanode from leaving until an operator acts.
fn check_departure(datanode: &DatanodeReport, found: &mut Vec<HealthFinding>) {
    let Some(tally) = datanode.tally.filter(|_| datanode.service == Service::Decommissioning) else { return };
    let written = if tally.waiting == 0 { tally.written } else { 0 };
    for (blocks, obstacle, way_out) in [
        (
            tally.no_target,
            "no other datanode in service can take",
            "add a datanode, lower the replication of the files, or recommission it",
        ),
        (tally.no_source, "cannot be read anywhere now", "bring back the datanodes that have them, or recommission it"),
        (written, "writers have open", "wait until the files are closed, stop their writers, or recommission it"),
    ] {
        if blocks > 0 {
            let what =
                format!("{} cannot leave: {} {obstacle}", name(datanode), count(blocks, "block that", "blocks that"));
            let finding =
                HealthFinding::notice(Cause::StuckDecommission, what, format!("{way_out}; the jobs name the files"));
            found.push(
                finding.run("ashlar admin job ls").run(format!("ashlar admin recommission {}", datanode.node.get())),
            );
        }
    }
}

/// Adds the commands for a datanode that does not return.
fn remove(finding: HealthFinding, datanode: &DatanodeReport) -> HealthFinding {
    let node = datanode.node.get();
    finding.run(format!("ashlar admin decommission {node}")).run(format!("ashlar admin forget {node}"))
}
