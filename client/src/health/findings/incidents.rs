//! Lost writes, lost notifications and restores that no operator has acknowledged.

use types::count;

use super::{Assessment, Cause, HealthFinding, format_time};
use crate::admin::incidents::{Incident, IncidentKind};

impl Assessment {
    pub(super) fn check_incidents(&self, findings: &mut Vec<HealthFinding>) {
        for Incident { kind, subject, detail, count: events, first, last } in &self.incidents {
            let finding = match kind {
                // The volume checks report these.
                IncidentKind::LostReplicas => continue,
                IncidentKind::LostWrites => {
                    let writes = count(*events, "write", "writes");
                    let description =
                        format!("{subject} lost {writes}, the last at {} in: {detail}", format_time(*last));
                    HealthFinding::notice(Cause::LostWrites, description, "inform its users; its log has the cause")
                }
                IncidentKind::LostNotifications => {
                    let changes = count(*events, "change was", "changes were");
                    let description =
                        format!("up to {changes} not sent from {subject}, the last at {}", format_time(*last));
                    HealthFinding::notice(
                        Cause::LostNotifications,
                        description,
                        "let the consumer list the bucket again",
                    )
                }
                IncidentKind::Restore => self.restored(format!(
                    "the cluster was restored at {} from a backup of {}",
                    format_time(*last),
                    format_time(*first)
                )),
            };
            findings.push(finding.with_command("ashlar admin acknowledge"));
        }
    }

    pub(super) fn check_reconciliation(&self, findings: &mut Vec<HealthFinding>) {
        let volumes = self.protection.unreconciled_volumes;
        if volumes > 0 {
            let description =
                format!("{} still being compared with the restored state", count(volumes, "volume is", "volumes are"));
            let remedy = "wait for it, and start the datanodes that are not running";
            let finding = HealthFinding::degraded(Cause::Restored, description, remedy)
                .with_consequence("the counts of missing blocks are not final, and nothing is deleted");
            findings.push(finding.with_command("ashlar admin status"));
        }
    }

    fn restored(&self, description: String) -> HealthFinding {
        let remedy = "review keys, users and nodes, and revoke again what was revoked after the backup";
        let mut finding = HealthFinding::notice(Cause::Restored, description, remedy)
            .with_consequence(
                "keys, users and nodes that were revoked, disabled, signed out or expelled after the backup have access again",
            )
            .with_consequence("files that were changed or removed after the backup may have lost their blocks");
        finding.explains.extend(
            (self.facts.namenodes.len() == 1).then(|| "one namenode has the only copy of the metadata".to_owned()),
        );
        finding
            .with_command("ashlar admin key ls")
            .with_command("ashlar admin user ls")
            .with_command("ashlar admin report")
    }
}
