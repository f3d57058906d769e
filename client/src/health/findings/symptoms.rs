//! Checks for symptoms, such as refused writes and missing replicas, and links each to its possible causes.

use types::{Code, count};

use super::{Assessment, Cause, HealthFinding, name};

/// The causes that make replicas unavailable.
pub(super) const LOSSES: [Cause; 4] =
    [Cause::DeadDisk, Cause::RefusedDatanode, Cause::LostDatanode, Cause::BlockedConnection];
/// Causes that leave no space for new replicas.
pub(super) const NO_SPACE: [Cause; 4] = [Cause::StuckDisk, Cause::RemovedFiles, Cause::Uploads, Cause::FullVolume];

impl Assessment {
    pub(super) fn check_writes(&self, findings: &mut Vec<HealthFinding>) {
        if let Some(refusal) = self.writable.as_ref().and_then(|writable| writable.refusal.as_ref()) {
            let description = format!("writes are refused: {}", refusal.reason);
            let remedy = match refusal.is_full {
                true => "add a datanode, remove data, or lower `block_size`",
                false => "start or add datanodes on other hosts, or lower `min_replicas`",
            };
            let finding = HealthFinding::unavailable(Cause::WritesRefused, description, remedy);
            findings.push(match refusal.is_full {
                true => finding.caused_by(&NO_SPACE),
                false => finding.caused_by(&LOSSES).caused_by(&[Cause::TooFewDatanodes, Cause::StuckDecommission]),
            });
        }
        for datanode in self.datanodes() {
            if let Some(failure) = self.failed_writes.get(&datanode.node) {
                let description = format!("a test write from this machine to {} failed: {failure}", name(datanode));
                // The leader learns of a full volume with the next heartbeat, and offers it until then.
                let is_full = failure.code() == Code::NoSpace;
                findings.push(match is_full {
                    true => HealthFinding::degraded(
                        Cause::FailedWrite,
                        description,
                        "free space on its disks, or add a disk",
                    )
                    .caused_by(&NO_SPACE),
                    false => {
                        let remedy =
                            "read its log; if it has no error, check that the network passes large packets (MTU)";
                        HealthFinding::degraded(Cause::FailedWrite, description, remedy)
                    }
                });
            }
        }
    }

    /// Returns the causes by which an operator keeps repair from running.
    pub(super) fn repair_blockers(&self) -> Vec<Cause> {
        // Symptoms attach to the first `PausedTask` finding. That is the one for repair, which is the first task.
        [Cause::SafeMode].into_iter().chain(self.is_paused("repair").then_some(Cause::PausedTask)).collect()
    }

    pub(super) fn check_blocks(&self, findings: &mut Vec<HealthFinding>) {
        let Some(redundancy) = self.facts.leader().and_then(|leader| leader.redundancy) else { return };
        let symptom = |description, remedy| {
            HealthFinding::degraded(Cause::TooFewReplicas, description, remedy).with_command("ashlar admin fsck")
        };
        if redundancy.missing > 0 {
            let description = format!(
                "{} without any good replica: their files cannot be read",
                count(redundancy.missing, "block", "blocks")
            );
            let finding = symptom(
                description,
                "bring back the datanodes that had them; the command names the files, also those in the trash",
            );
            findings.push(finding.caused_by(&LOSSES).caused_by(&[
                Cause::Restored,
                Cause::DamagedReplicas,
                Cause::TooFewDatanodes,
            ]));
        }
        if self.protection.is_counting && findings.iter().any(|finding| LOSSES.contains(&finding.cause)) {
            let description = "the leader is still counting the affected blocks".to_owned();
            findings.push(symptom(description, "wait for the counts").caused_by(&LOSSES));
        }
        let blockers = self.repair_blockers();
        let remedy = "repair copies them automatically; the command lists the files";
        if redundancy.corrupt_replicas > 0 {
            let replicas = count(redundancy.corrupt_replicas, "damaged replica", "damaged replicas");
            let finding = symptom(format!("{replicas}, kept until good ones replace them"), remedy);
            findings.push(finding.caused_by(&[Cause::DamagedReplicas]).caused_by(&blockers));
        }
        if redundancy.under_replicated > 0 {
            let finding = symptom(
                format!("{} with too few replicas", count(redundancy.under_replicated, "block", "blocks")),
                remedy,
            );
            let others = [
                Cause::StuckDecommission,
                Cause::DrainedVolume,
                Cause::TooFewDatanodes,
                Cause::FlappingDatanode,
                Cause::DamagedReplicas,
            ];
            let finding = finding.caused_by(&LOSSES).caused_by(&NO_SPACE).caused_by(&others).caused_by(&blockers);
            findings.push(if self.open_files.is_empty() { finding } else { finding.caused_by(&[Cause::StuckFile]) });
        }
    }
}
