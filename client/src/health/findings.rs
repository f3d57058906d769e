//! Evaluates the health of a cluster, as a pure function from an [`Assessment`] to findings.
//!
//! `status`, `doctor`, `/healthz`, the web page and the metrics all show its result, so they cannot disagree.

mod agreement;
mod classes;
mod datanodes;
pub(super) mod files;
mod imports;
mod incidents;
mod keyring;
mod links;
mod media;
mod namenodes;
mod notifications;
mod overload;
mod racks;
mod sign_on;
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
const MIN_FREE_PERCENT: u64 = 5;

impl Assessment {
    /// Returns the health and the evidence of all findings above a notice, most severe first.
    ///
    /// The most severe finding determines the health. Many findings of one cause are [abridged](HealthFinding::abridge).
    pub fn health(&self) -> (Health, Vec<String>) {
        let mut findings = self.causes_and_symptoms();
        findings.retain(|finding| finding.severity > Severity::Notice);
        let mut findings = HealthFinding::abridge(&findings);
        findings.sort_by_key(|finding| Reverse(finding.severity));
        let worst = findings.first().map_or(Health::Healthy, |finding| finding.severity.into());
        (worst, findings.into_iter().map(|finding| finding.what).collect())
    }

    /// Returns all findings, with causes before their consequences and notices last.
    ///
    /// A symptom is listed under the finding that explains it, if there is one, or under each lost datanode and disk.
    pub fn findings(&self) -> Vec<HealthFinding> {
        let mut findings: Vec<HealthFinding> = Vec::new();
        for finding in self.causes_and_symptoms() {
            let is_found = |cause: &Cause| findings.iter().any(|other| other.cause == *cause);
            let Some(cause) = finding.caused_by.iter().copied().find(is_found) else {
                findings.push(finding);
                continue;
            };
            // It is unknown which lost datanode or disk caused the symptom, so list it under all of them.
            let is_loss = |cause: &Cause| symptoms::LOSSES.contains(cause);
            let count = if is_loss(&cause) || cause == Cause::DamagedReplicas { usize::MAX } else { 1 };
            let explains =
                |other: &&mut HealthFinding| other.cause == cause || (is_loss(&cause) && is_loss(&other.cause));
            for other in findings.iter_mut().filter(explains).take(count) {
                other.severity = other.severity.max(finding.severity);
                other.explains.push(finding.what.clone());
            }
        }
        findings.sort_by_key(|finding| finding.severity == Severity::Notice);
        findings
    }

    fn causes_and_symptoms(&self) -> Vec<HealthFinding> {
        let mut findings = Vec::new();
        self.check_namenodes(&mut findings);
        self.check_addresses(&mut findings);
        self.check_operator_restrictions(&mut findings);
        self.check_clocks(&mut findings);
        findings.extend(self.time_ahead());
        self.check_versions(&mut findings);
        self.check_settings(&mut findings);
        self.check_datanodes(&mut findings);
        self.check_number_of_datanodes(&mut findings);
        self.check_overload(&mut findings);
        self.check_busy_users(&mut findings);
        self.check_refused_hosts(&mut findings);
        self.check_links(&mut findings);
        self.check_links_to_namenodes(&mut findings);
        self.check_certificates(&mut findings);
        self.check_gateways(&mut findings);
        self.check_sign_on(&mut findings);
        self.check_keyrings(&mut findings);
        self.check_space(&mut findings);
        self.check_racks(&mut findings);
        self.check_files(&mut findings);
        self.check_locks(&mut findings);
        self.check_kept_writes(&mut findings);
        self.check_trash(&mut findings);
        self.check_snapshots(&mut findings);
        self.check_lifecycle(&mut findings);
        self.check_imports(&mut findings);
        self.check_notifications(&mut findings);
        self.check_incidents(&mut findings);
        self.check_reconciliation(&mut findings);
        self.check_writes(&mut findings);
        self.check_blocks(&mut findings);
        self.check_stripes(&mut findings);
        self.check_media(&mut findings);
        self.check_classes(&mut findings);
        findings.sort_by_key(|finding| finding.cause);
        findings
    }

    pub(super) fn datanodes(&self) -> impl Iterator<Item = &DatanodeReport> {
        self.facts.datanodes.iter().flatten()
    }

    /// Returns the namenodes that answered, with their addresses.
    fn members(&self) -> impl Iterator<Item = (&str, &MemberStatus)> {
        self.facts
            .namenodes
            .iter()
            .filter_map(|namenode| Some((namenode.address.as_str(), namenode.status.as_ref().ok()?)))
    }

    /// Returns the view of the leader, or of another member while there is none.
    fn observer(&self) -> Option<&Examined> {
        let leader = self.facts.leader_address().and_then(|leader| self.examined.get(&leader));
        leader.or_else(|| self.examined.values().next())
    }

    fn observations(&self, node: NodeId) -> Option<&DatanodeSigns> {
        // Namenodes report datanodes sorted by id.
        let datanodes = &self.observer()?.datanodes;
        datanodes.binary_search_by_key(&node, |datanode| datanode.node).ok().map(|index| &datanodes[index])
    }

    fn is_paused(&self, task: &str) -> bool {
        self.tasks.iter().any(|known| known.name == task && known.pause.is_some())
    }

    /// Reports safe mode and paused background tasks.
    fn check_operator_restrictions(&self, findings: &mut Vec<HealthFinding>) {
        let safe_mode = self.facts.state().and_then(|member| member.safe_mode.as_ref());
        if safe_mode.is_some_and(|safe_mode| safe_mode.by.as_deref() == Some(proto::ROLLBACK_CHECK)) {
            let description = "the namenodes were reset to an earlier state, so the cluster is in safe mode".to_owned();
            let remedy = "start the namenodes with their newer directories, if these still exist; otherwise continue with this state: \
                          run the first command, stop all namenodes, move their directories away, run the second command with \
                          the configuration FILE of one, and do what it prints";
            let finding = HealthFinding::degraded(Cause::RolledBack, description, remedy)
                .with_consequence("later changes are lost; without a restore, their ids are used again")
                .with_command("ashlar admin backup BACKUP")
                .with_command_kind(CommandKind::Node, "ashlar restore -c FILE BACKUP");
            findings.push(finding);
        } else if let Some(safe_mode) = safe_mode {
            let description =
                format!("{safe_mode}: nothing is changed or repaired; ashlar admin safemode leave ends it");
            findings.push(
                HealthFinding::degraded(Cause::SafeMode, description, "leave safe mode when it is no longer needed")
                    .with_command("ashlar admin safemode leave"),
            );
        }
        // Skip a coding task that wrong parity has paused: that finding lists the steps to take before resuming.
        for task in self.tasks.iter().filter(|task| task.name != "coding" || self.wrong_parity().is_none()) {
            if let Some(pause) = &task.pause {
                let description = format!("{} is paused since {} by {}", task.name, format_time(pause.since), pause.by);
                let finding = HealthFinding::notice(
                    Cause::PausedTask,
                    description,
                    "resume the task when the pause is no longer needed",
                );
                findings.push(finding.with_command(format!("ashlar admin job resume {}", task.name)));
            }
        }
    }

    fn check_lifecycle(&self, findings: &mut Vec<HealthFinding>) {
        for task in self.tasks.iter().filter(|task| task.name == "lifecycle" && !task.blocked.is_empty()) {
            let description =
                format!("lifecycle rules cannot remove expired objects in these buckets: {}", task.blocked.join(", "));
            let remedy =
                "rules act with the rights of the bucket's owner; let that user write to all directories of the bucket";
            findings.push(HealthFinding::notice(Cause::StuckLifecycle, description, remedy));
        }
    }

    fn check_gateways(&self, findings: &mut Vec<HealthFinding>) {
        for GatewayStatus { name: gateway, problem } in self.gateways().unwrap_or_default() {
            if let Some((problem, remedy)) = problem {
                findings.push(HealthFinding::degraded(Cause::BrokenGateway, format!("{gateway}: {problem}"), remedy));
            }
        }
    }

    fn check_certificates(&self, findings: &mut Vec<HealthFinding>) {
        let warnings: BTreeMap<_, _> = self.network.values().flat_map(|report| &report.certificates).collect();
        for (server, problem) in warnings {
            let remedy = "replace the files of the certificate and its key; the server needs no restart";
            findings.push(HealthFinding::notice(Cause::Certificate, format!("{server}: {problem}"), remedy));
        }
    }
}

fn name(datanode: &DatanodeReport) -> String {
    format!("datanode {} ({})", datanode.node.get(), datanode.host)
}

/// Joins names with commas. A long list is cut to a few examples and a count.
fn list(names: &[String]) -> String {
    match names.len() {
        ..=MAX_SEPARATE => names.join(", "),
        total => format!("{} and {} more", names[..EXAMPLES].join(", "), total - EXAMPLES),
    }
}

fn seconds(time: Duration) -> humantime::FormattedDuration {
    humantime::format_duration(Duration::from_secs(time.as_secs()))
}

#[cfg(test)]
mod coding_tests;
#[cfg(test)]
mod tests;
