//! The one judgement of a cluster: a pure function from an [`Assessment`] to findings.
//!
//! `status`, `doctor`, `/healthz`, the web page and the metrics all show its result, so they cannot disagree.

mod agreement;
mod classes;
mod datanodes;
mod files;
mod incidents;
mod links;
mod media;
mod namenodes;
mod racks;
mod snapshots;
mod space;
mod stripes;
mod symptoms;
mod volumes;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use types::NodeId;

use super::finding::{EXAMPLES, MAX_SEPARATE};
use super::services::GatewayStatus;
use super::{Assessment, Cause, CommandKind, Health, HealthFinding, Severity, format_time};
use crate::admin::examine::{DatanodeSigns, Examined};
use crate::admin::status::{DatanodeReport, MemberStatus};

/// A disk with a smaller share of free space counts as full.
const LOW_PERCENT: u64 = 5;

impl Assessment {
    /// Returns the health and the evidence of all findings above a notice, most severe first.
    ///
    /// The most severe finding determines the health. Many findings of one cause are [abridged](HealthFinding::abridge).
    pub fn health(&self) -> (Health, Vec<String>) {
        let mut found = self.causes_and_symptoms();
        found.retain(|finding| finding.severity > Severity::Notice);
        let mut found = HealthFinding::abridge(&found);
        found.sort_by_key(|finding| Reverse(finding.severity));
        let worst = found.first().map_or(Health::Healthy, |finding| finding.severity.into());
        (worst, found.into_iter().map(|finding| finding.what).collect())
    }

    /// Returns all findings, with causes before their consequences and notices last.
    ///
    /// A symptom is listed under the finding that explains it, if there is one, or under each lost datanode and disk.
    pub fn findings(&self) -> Vec<HealthFinding> {
        let mut found: Vec<HealthFinding> = Vec::new();
        for finding in self.causes_and_symptoms() {
            let is_found = |cause: &Cause| found.iter().any(|other| other.cause == *cause);
            let Some(cause) = finding.caused_by.iter().copied().find(is_found) else {
                found.push(finding);
                continue;
            };
            // Any of several losses may be the one that a block needs.
            let is_loss = |cause: &Cause| symptoms::LOSSES.contains(cause);
            let count = if is_loss(&cause) || cause == Cause::DamagedReplicas { usize::MAX } else { 1 };
            let explains =
                |other: &&mut HealthFinding| other.cause == cause || (is_loss(&cause) && is_loss(&other.cause));
            for other in found.iter_mut().filter(explains).take(count) {
                other.severity = other.severity.max(finding.severity);
                other.explains.push(finding.what.clone());
            }
        }
        found.sort_by_key(|finding| finding.severity == Severity::Notice);
        found
    }

    fn causes_and_symptoms(&self) -> Vec<HealthFinding> {
        let mut found = Vec::new();
        self.check_namenodes(&mut found);
        self.check_addresses(&mut found);
        self.check_orders(&mut found);
        self.check_clocks(&mut found);
        self.check_versions(&mut found);
        self.check_settings(&mut found);
        self.check_datanodes(&mut found);
        self.check_number_of_datanodes(&mut found);
        self.check_refused_hosts(&mut found);
        self.check_links(&mut found);
        self.check_links_to_namenodes(&mut found);
        self.check_certificates(&mut found);
        self.check_gateways(&mut found);
        self.check_space(&mut found);
        self.check_racks(&mut found);
        self.check_files(&mut found);
        self.check_kept_writes(&mut found);
        self.check_snapshots(&mut found);
        self.check_lifecycle(&mut found);
        self.check_incidents(&mut found);
        self.check_reconciliation(&mut found);
        self.check_writes(&mut found);
        self.check_blocks(&mut found);
        self.check_stripes(&mut found);
        self.check_media(&mut found);
        self.check_classes(&mut found);
        found.sort_by_key(|finding| finding.cause);
        found
    }

    pub(super) fn datanodes(&self) -> impl Iterator<Item = &DatanodeReport> {
        self.facts.datanodes.iter().flatten()
    }

    /// Returns the namenodes that answered, with their addresses.
    fn members(&self) -> impl Iterator<Item = (&str, &MemberStatus)> {
        self.facts.namenodes.iter().filter_map(|answer| Some((answer.address.as_str(), answer.status.as_ref().ok()?)))
    }

    /// Returns the view of the leader, or of another member while there is none.
    fn observer(&self) -> Option<&Examined> {
        let leader = self.facts.leader_address().and_then(|leader| self.examined.get(&leader));
        leader.or_else(|| self.examined.values().next())
    }

    fn signs(&self, node: NodeId) -> Option<&DatanodeSigns> {
        // Namenodes report them in the order of their ids.
        let all = &self.observer()?.datanodes;
        all.binary_search_by_key(&node, |signs| signs.node).ok().map(|at| &all[at])
    }

    fn is_paused(&self, task: &str) -> bool {
        self.tasks.iter().any(|known| known.name == task && known.pause.is_some())
    }

    /// Finds the orders of operators that keep the cluster from its work.
    fn check_orders(&self, found: &mut Vec<HealthFinding>) {
        if let Some(safe_mode) = self.facts.state().and_then(|member| member.safe_mode.as_ref()) {
            let what = format!("{safe_mode}: nothing is changed or repaired; ashlar admin safemode leave ends it");
            found.push(
                HealthFinding::degraded(Cause::SafeMode, what, "leave safe mode when it is no longer needed")
                    .run("ashlar admin safemode leave"),
            );
        }
        // The finding for wrong parity has the steps that must precede a resumption.
        for task in self.tasks.iter().filter(|task| task.name != "coding" || self.wrong_parity().is_none()) {
            if let Some(pause) = &task.pause {
                let what = format!("{} is paused since {} by {}", task.name, format_time(pause.since), pause.by);
                let finding = HealthFinding::notice(
                    Cause::PausedTask,
                    what,
                    "resume the task when the pause is no longer needed",
                );
                found.push(finding.run(format!("ashlar admin job resume {}", task.name)));
            }
        }
    }

    fn check_lifecycle(&self, found: &mut Vec<HealthFinding>) {
        for task in self.tasks.iter().filter(|task| task.name == "lifecycle" && !task.blocked.is_empty()) {
            let what =
                format!("lifecycle rules cannot remove expired objects in these buckets: {}", task.blocked.join(", "));
            let way_out =
                "rules act with the rights of the bucket's owner; let that user write to all directories of the bucket";
            found.push(HealthFinding::notice(Cause::StuckLifecycle, what, way_out));
        }
    }

    fn check_gateways(&self, found: &mut Vec<HealthFinding>) {
        for GatewayStatus { name: gateway, problem } in self.gateways().unwrap_or_default() {
            if let Some((problem, remedy)) = problem {
                found.push(HealthFinding::degraded(Cause::BrokenGateway, format!("{gateway}: {problem}"), remedy));
            }
        }
    }

    fn check_certificates(&self, found: &mut Vec<HealthFinding>) {
        let warnings: BTreeMap<_, _> = self.network.values().flat_map(|report| &report.certificates).collect();
        for (server, problem) in warnings {
            let way_out = "replace the files of the certificate and its key; the server needs no restart";
            found.push(HealthFinding::notice(Cause::Certificate, format!("{server}: {problem}"), way_out));
        }
    }
}

fn name(datanode: &DatanodeReport) -> String {
    format!("datanode {} ({})", datanode.node.get(), datanode.host)
}

/// Joins names, or the first of many.
fn list(names: &[String]) -> String {
    match names.len() {
        ..=MAX_SEPARATE => names.join(", "),
        all => format!("{} and {} more", names[..EXAMPLES].join(", "), all - EXAMPLES),
    }
}

fn seconds(time: Duration) -> humantime::FormattedDuration {
    humantime::format_duration(Duration::from_secs(time.as_secs()))
}

#[cfg(test)]
mod coding_tests;
#[cfg(test)]
mod tests;
