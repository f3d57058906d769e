//! Stripes that have lost columns or cannot be repaired, and wrong parity.

use types::count;

use super::symptoms::{LOSSES, NO_SPACE};
use super::{Assessment, Cause, HealthFinding, name};
use crate::admin::status::{DatanodeReport, Service};
use crate::admin::stripes::StripeSummary;

impl Assessment {
    pub(super) fn check_stripes(&self, findings: &mut Vec<HealthFinding>) {
        let Some(summary) = &self.stripes else { return };
        findings.extend(self.wrong_parity());
        findings.extend(stuck_stripes(summary));
        findings.extend(crowded_stripes(summary));
        findings.extend(self.stripes_in_maintenance(summary));
        let degraded = summary.count_if(|stripes| stripes.is_degraded() && stripes.margin > 0);
        let degraded = degraded.saturating_sub(summary.in_maintenance);
        let min_margin = summary.stripes.iter().filter(|stripes| stripes.is_degraded()).map(|stripes| stripes.margin);
        let min_margin = min_margin.filter(|margin| *margin > 0).min().unwrap_or(0).unsigned_abs();
        let further = count(min_margin.into(), "more host", "more hosts");
        let rebuilt = "repair rebuilds them automatically; the command lists the files";
        let maintenance_nodes = self.in_maintenance().map(name).collect::<Vec<_>>().join(", ");
        let evidence = if maintenance_nodes.is_empty() {
            String::new()
        } else {
            format!("; columns in maintenance are not rebuilt: {maintenance_nodes}")
        };
        for (stripes, state, remedy) in [
            (
                summary.count_if(|stripes| stripes.margin < 0),
                "with too few columns to decode: some of their files cannot be read".to_owned(),
                "bring back the datanodes that had them; if they are lost or the columns are damaged, remove the files that the command \
                 names, and write them again",
            ),
            (
                summary.count_if(|stripes| stripes.margin == 0),
                "without margin: the loss of another host can lose data".to_owned(),
                "stop no datanode until repair has rebuilt them; the command lists the files",
            ),
            (degraded, format!("degraded: all data survives the loss of {further}"), rebuilt),
        ] {
            if stripes > 0 {
                let description = format!("{} {state}{evidence}", count(stripes, "stripe", "stripes"));
                let finding = HealthFinding::degraded(Cause::DegradedStripes, description, remedy)
                    .with_command("ashlar admin fsck");
                let others = [
                    Cause::StuckStripes,
                    Cause::StuckDisk,
                    Cause::TooFewDatanodes,
                    Cause::FlappingDatanode,
                    Cause::DamagedReplicas,
                    Cause::Restored,
                ];
                findings.push(
                    finding
                        .caused_by(&LOSSES)
                        .caused_by(&others)
                        .caused_by(&NO_SPACE)
                        .caused_by(&self.repair_blockers()),
                );
            }
        }
    }

    fn in_maintenance(&self) -> impl Iterator<Item = &DatanodeReport> {
        self.datanodes().filter(|datanode| matches!(datanode.service, Service::Maintenance { .. }))
    }

    /// Reports stripes with columns in maintenance. As with replicated blocks, this is only a notice while they survive
    /// one more loss.
    fn stripes_in_maintenance(&self, summary: &StripeSummary) -> Option<HealthFinding> {
        let names: Vec<String> = self.in_maintenance().map(name).collect();
        (summary.in_maintenance > 0 && !names.is_empty()).then(|| {
            let stripes = count(summary.in_maintenance, "stripe has", "stripes have");
            let description = format!("{stripes} a lower margin during the maintenance of {}", names.join(", "));
            let remedy =
                "these columns are not rebuilt; start the datanodes if they are stopped, and return them to service";
            let recommission = |finding: HealthFinding, datanode: &DatanodeReport| {
                finding.with_command(format!("ashlar admin recommission {}", datanode.node.get()))
            };
            self.in_maintenance().fold(HealthFinding::notice(Cause::DegradedStripes, description, remedy), recommission)
        })
    }

    /// Reports wrong parity until an operator resumes the coding task, which the mismatch paused.
    pub(super) fn wrong_parity(&self) -> Option<HealthFinding> {
        let mismatches = self.stripes.as_ref()?.mismatches;
        (mismatches > 0 && self.is_paused("coding")).then(|| {
            let description =
                format!("{} found wrong parity, so coding is paused", count(mismatches, "check", "checks"));
            let remedy = "the log of the leader names the datanodes involved; test the memory of their hosts, \
                           decommission a faulty one, and resume the task";
            HealthFinding::notice(Cause::WrongParity, description, remedy)
                .with_consequence("the wrong parity was discarded, and no further blocks are coded")
                .with_command("ashlar admin job resume coding")
        })
    }
}

/// Reports stripes that cannot be retired. These are only notices, because lost columns and lost data have their own
/// findings.
fn stuck_stripes(summary: &StripeSummary) -> impl Iterator<Item = HealthFinding> {
    let without_space = summary.stuck.saturating_sub(summary.stuck_lost).saturating_sub(summary.stuck_hosts);
    let reasons = [
        (
            summary.stuck_hosts,
            "too few hosts or racks are in service for their blocks",
            "return absent datanodes to service, add a datanode on a new host, or give the files a class with less parity",
        ),
        (without_space, "no volume can take their blocks", "free space, or add a datanode"),
    ];
    reasons.into_iter().filter(|(stripes, ..)| *stripes > 0).map(|(stripes, reason, remedy)| {
        let description =
            format!("{} cannot be rebuilt, moved or retired: {reason}", count(stripes, "stripe", "stripes"));
        let remedy = format!("{remedy}; the command shows the state and the free space of each datanode");
        HealthFinding::notice(Cause::StuckStripes, description, remedy).with_command("ashlar admin report")
    })
}

fn crowded_stripes(summary: &StripeSummary) -> Option<HealthFinding> {
    (summary.crowded > 0).then(|| {
        let stripes = count(summary.crowded, "stripe has", "stripes have");
        let description = format!("{stripes} too many columns in one rack: the loss of a rack can make their files unreadable");
        let remedy = "return or add datanodes in the other racks, and the columns move there; or decommission those that will not return, \
                       and the stripes are replaced by narrower ones; the command lists the files";
        HealthFinding::degraded(Cause::TooFewRacks, description, remedy).with_command("ashlar admin fsck").caused_by(&LOSSES)
    })
}
