//! Refused writes and blocks without their replicas, each with the causes that can produce it.

use types::{Code, count};

use super::{Assessment, Cause, HealthFinding, name};

/// Causes that take replicas away.
pub(super) const LOSSES: [Cause; 4] =
    [Cause::DeadDisk, Cause::RefusedDatanode, Cause::LostDatanode, Cause::BlockedConnection];
/// Causes that leave no space for new replicas.
pub(super) const NO_SPACE: [Cause; 4] = [Cause::StuckDisk, Cause::RemovedFiles, Cause::Uploads, Cause::FullVolume];

impl Assessment {
    pub(super) fn check_writes(&self, found: &mut Vec<HealthFinding>) {
        if let Some(refusal) = self.writable.as_ref().and_then(|writable| writable.refusal.as_ref()) {
            let what = format!("writes are refused: {}", refusal.reason);
            let way_out = match refusal.is_full {
                true => "add a datanode, remove data, or lower `block_size`",
                false => "start or add datanodes on other hosts, or lower `min_replicas`",
            };
            let finding = HealthFinding::unavailable(Cause::WritesRefused, what, way_out);
            found.push(match refusal.is_full {
                true => finding.caused_by(&NO_SPACE),
                false => finding.caused_by(&LOSSES).caused_by(&[Cause::TooFewDatanodes, Cause::StuckDecommission]),
            });
        }
        for datanode in self.datanodes() {
            if let Some(failure) = self.failed_writes.get(&datanode.node) {
                let what = format!("a test write from this machine to {} failed: {failure}", name(datanode));
                // The leader learns of a full volume with the next heartbeat, and offers it until then.
                let is_full = failure.code() == Code::NoSpace;
                found.push(match is_full {
                    true => HealthFinding::degraded(Cause::FailedWrite, what, "free space on its disks, or add a disk")
                        .caused_by(&NO_SPACE),
                    false => {
                        let way_out =
                            "read its log; if it has no error, check that the network passes large packets (MTU)";
                        HealthFinding::degraded(Cause::FailedWrite, what, way_out)
                    }
                });
            }
        }
    }

    /// Returns the causes by which an operator keeps repair from running.
    pub(super) fn repair_holds(&self) -> Vec<Cause> {
        // Repair is the first task, and so is its finding.
        [Cause::SafeMode].into_iter().chain(self.is_paused("repair").then_some(Cause::PausedTask)).collect()
    }

    pub(super) fn check_blocks(&self, found: &mut Vec<HealthFinding>) {
        let Some(redundancy) = self.facts.leader().and_then(|leader| leader.redundancy) else { return };
        let symptom =
            |what, way_out| HealthFinding::degraded(Cause::TooFewReplicas, what, way_out).run("ashlar admin fsck");
        if redundancy.missing > 0 {
            let what = format!(
                "{} without any good replica: their files cannot be read",
                count(redundancy.missing, "block", "blocks")
            );
            let finding = symptom(
                what,
                "bring back the datanodes that had them; the command names the files, also those in the trash",
            );
            found.push(finding.caused_by(&LOSSES).caused_by(&[
                Cause::Restored,
                Cause::DamagedReplicas,
                Cause::TooFewDatanodes,
            ]));
        }
        if self.protection.is_counting && found.iter().any(|finding| LOSSES.contains(&finding.cause)) {
            let what = "the leader is still counting the affected blocks".to_owned();
            found.push(symptom(what, "wait for the counts").caused_by(&LOSSES));
        }
        let held = self.repair_holds();
        let way_out = "repair copies them automatically; the command lists the files";
        if redundancy.corrupt_replicas > 0 {
            let replicas = count(redundancy.corrupt_replicas, "damaged replica", "damaged replicas");
            let finding = symptom(format!("{replicas}, kept until good ones replace them"), way_out);
            found.push(finding.caused_by(&[Cause::DamagedReplicas]).caused_by(&held));
        }
        if redundancy.under_replicated > 0 {
            let finding = symptom(
                format!("{} with too few replicas", count(redundancy.under_replicated, "block", "blocks")),
                way_out,
            );
            let others = [
                Cause::StuckDecommission,
                Cause::DrainedVolume,
                Cause::TooFewDatanodes,
                Cause::FlappingDatanode,
                Cause::DamagedReplicas,
            ];
            found.push(finding.caused_by(&LOSSES).caused_by(&NO_SPACE).caused_by(&others).caused_by(&held));
        }
    }
}
