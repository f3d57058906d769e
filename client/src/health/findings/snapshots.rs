//! Snapshot schedules and mirrors that have fallen behind, and restores that have stopped.

use std::time::Duration;

use types::shell_word;

use super::{Assessment, Cause, HealthFinding, seconds};
use crate::health::services::MirrorStatus;

/// The delay that a scheduled snapshot may have. It covers the wait for delegations to be returned.
const SCHEDULE_TOLERANCE: Duration = Duration::from_secs(120);

impl Assessment {
    pub(super) fn check_snapshots(&self, findings: &mut Vec<HealthFinding>) {
        // Without the report on the datanodes, another finding already states that the leader does not answer.
        if let Some(error) = self.snapshot_error.as_ref().filter(|_| self.facts.datanodes.is_ok()) {
            let description = format!("the snapshots and mirrors could not be checked: {error}");
            let finding =
                HealthFinding::notice(Cause::UncheckedSnapshots, description, "list them, and read the error");
            findings.push(finding.with_command("ashlar fs snapshot ls"));
        }
        for restore in &self.interrupted_restores {
            let path = String::from_utf8_lossy(&restore.directory);
            let snapshot =
                restore.snapshot.as_deref().map_or_else(|| "NAME".to_owned(), |name| shell_word(name).to_string());
            let description = format!("a restore of {path} was interrupted");
            let finding = HealthFinding::notice(Cause::InterruptedRestore, description, "run it again")
                .with_consequence(
                    "the directory is a mixture of two states, and some entries are in its .ashlar-staging-*",
                );
            findings.push(finding.with_command(format!("ashlar fs snapshot restore {} {snapshot}", shell_word(&path))));
        }
        let Some(summary) = &self.snapshots else { return };
        for directory in &summary.directories {
            let path = String::from_utf8_lossy(&directory.path);
            // Schedules wait for the end of a round, however long it takes.
            let is_receiving = directory.standby.is_some_and(|standby| standby.is_receiving);
            let delay = directory.schedules.iter().map(|schedule| summary.now.since(schedule.next)).max();
            if let Some(delay) = delay.filter(|delay| *delay > SCHEDULE_TOLERANCE && !is_receiving) {
                let description = format!("a scheduled snapshot of {path} has been due for {}", seconds(delay));
                let remedy = match directory.count >= directory.limit {
                    true => {
                        "the directory has reached its limit; delete snapshots, or raise it with `ashlar fs snapshot allow`"
                    }
                    false => {
                        "check that the task `snapshots` is not paused, and look for its warnings in the log of the leader"
                    }
                };
                let finding = HealthFinding::notice(Cause::LateSnapshot, description, remedy);
                findings.push(finding.with_command(format!("ashlar fs snapshot ls {}", shell_word(&path))));
            }
            let Some(mirror) = MirrorStatus::from_directory(directory, summary.now).filter(MirrorStatus::is_late)
            else {
                continue;
            };
            if let Some((lag, interval)) = mirror.lag.zip(mirror.interval()) {
                let description = format!(
                    "the mirror into {path} is {} behind, with an interval of {}",
                    seconds(lag),
                    seconds(interval)
                );
                findings.push(HealthFinding::notice(
                    Cause::LateMirror,
                    description,
                    "check that `ashlar mirror` is running, and read its output",
                ));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use types::Code;

    use super::*;
    use crate::health::sample::healthy;
    use crate::model::error::{Error, Fault};

    #[test]
    fn snapshot_query_error_is_reported_if_supported() {
        let findings = |code| {
            let mut cluster = Assessment::from(healthy());
            let fault = Fault::refused(code, "the reason");
            cluster.record_snapshots(Err(Error::new("list", "the snapshots", fault)));
            cluster.findings()
        };
        assert_eq!(findings(Code::NotSupported), []);
        let [finding] = &findings(Code::Io)[..] else { panic!("expected one finding") };
        assert!(finding.cause == Cause::UncheckedSnapshots && finding.what.contains("the reason"), "{finding:?}");
    }
}
