//! Lost writes and restores that no operator has acknowledged.

use types::count;

use super::{Assessment, Cause, HealthFinding, format_time};
use crate::admin::incidents::{Incident, IncidentKind};

impl Assessment {
    pub(super) fn check_incidents(&self, found: &mut Vec<HealthFinding>) {
        for Incident { kind, subject, detail, count: events, first, last } in &self.incidents {
            let finding = match kind {
                // Reported with their volume.
                IncidentKind::LostReplicas => continue,
                IncidentKind::LostWrites => {
                    let writes = count(*events, "write", "writes");
                    let what = format!("{subject} lost {writes}, the last at {} in: {detail}", format_time(*last));
                    HealthFinding::notice(Cause::LostWrites, what, "inform its users; its log has the cause")
                }
                IncidentKind::Restore => self.restored(format!(
                    "the cluster was restored at {} from a backup of {}",
                    format_time(*last),
                    format_time(*first)
                )),
            };
            found.push(finding.run("ashlar admin acknowledge"));
        }
    }

    pub(super) fn check_reconciliation(&self, found: &mut Vec<HealthFinding>) {
        let volumes = self.protection.unreconciled_volumes;
        if volumes > 0 {
            let what =
                format!("{} still being compared with the restored state", count(volumes, "volume is", "volumes are"));
            let way_out = "wait for it, and start the datanodes that are not running";
            let finding = HealthFinding::degraded(Cause::Restored, what, way_out)
                .so("the counts of missing blocks are not final, and nothing is deleted");
            found.push(finding.run("ashlar admin status"));
        }
    }

    fn restored(&self, what: String) -> HealthFinding {
        let way_out = "review keys, users and nodes, and revoke again what was revoked after the backup";
        let mut finding = HealthFinding::notice(Cause::Restored, what, way_out)
            .so("keys, users and nodes that were revoked, disabled or expelled after the backup have access again")
            .so("files that were changed or removed after the backup may have lost their blocks");
        finding.explains.extend(
            (self.facts.namenodes.len() == 1).then(|| "one namenode has the only copy of the metadata".to_owned()),
        );
        finding.run("ashlar admin key ls").run("ashlar admin user ls").run("ashlar admin report")
    }
}
