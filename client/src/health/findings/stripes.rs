//! Stripes that have lost columns or cannot be repaired, and wrong parity.

use types::count;

use super::symptoms::{LOSSES, NO_SPACE};
use super::{Assessment, Cause, HealthFinding};
use crate::admin::stripes::StripeSummary;

impl Assessment {
    pub(super) fn check_stripes(&self, found: &mut Vec<HealthFinding>) {
        let Some(summary) = &self.stripes else { return };
        found.extend(self.wrong_parity());
        found.extend(stuck_stripes(summary));
        let degraded = summary.count_if(|stripes| stripes.is_degraded() && stripes.margin > 0);
        let least_margin = summary.stripes.iter().filter(|stripes| stripes.is_degraded()).map(|stripes| stripes.margin);
        let least_margin = least_margin.filter(|margin| *margin > 0).min().unwrap_or(0).unsigned_abs();
        let further = count(least_margin.into(), "more host", "more hosts");
        let rebuilt = "repair rebuilds them automatically; the command lists the files";
        for (stripes, state, way_out) in [
            (
                summary.count_if(|stripes| stripes.margin < 0),
                "with too few columns to decode: some of their files cannot be read".to_owned(),
                "bring back the datanodes that had them; the command names the files",
            ),
            (
                summary.count_if(|stripes| stripes.margin == 0),
                "without margin: the loss of another host can lose data".to_owned(),
                "stop no datanode until repair has rebuilt them; the command lists the files",
            ),
            (degraded, format!("degraded: all data survives the loss of {further}"), rebuilt),
        ] {
            if stripes > 0 {
                let what = format!("{} {state}", count(stripes, "stripe", "stripes"));
                let finding = HealthFinding::degraded(Cause::DegradedStripes, what, way_out).run("ashlar admin fsck");
                let others = [Cause::StuckStripes, Cause::FlappingDatanode, Cause::DamagedReplicas, Cause::Restored];
                found.push(
                    finding.caused_by(&LOSSES).caused_by(&others).caused_by(&NO_SPACE).caused_by(&self.repair_holds()),
                );
            }
        }
    }

    /// Returns a finding until an operator resumes the task, which the mismatch has paused.
    pub(super) fn wrong_parity(&self) -> Option<HealthFinding> {
        let mismatches = self.stripes.as_ref()?.mismatches;
        (mismatches > 0 && self.is_paused("coding")).then(|| {
            let what = format!("{} found wrong parity, so coding is paused", count(mismatches, "check", "checks"));
            let way_out = "the log of the leader names the datanodes involved; test the memory of their hosts, \
                           decommission a faulty one, and resume the task";
            HealthFinding::notice(Cause::WrongParity, what, way_out)
                .so("the wrong parity was discarded, and no further blocks are coded")
                .run("ashlar admin job resume coding")
        })
    }
}

/// Returns a notice, because a stripe that is stuck and has lost columns also counts as degraded.
fn stuck_stripes(summary: &StripeSummary) -> Option<HealthFinding> {
    (summary.stuck > 0).then(|| {
        let stripes = count(summary.stuck, "stripe", "stripes");
        let what = format!("{stripes} cannot be rebuilt, moved or retired: no volume can take their blocks");
        let way_out = "return absent datanodes to service, add a datanode on a new host, or free space; the command \
                       shows the state and the free space of each datanode";
        HealthFinding::notice(Cause::StuckStripes, what, way_out).run("ashlar admin report")
    })
}
