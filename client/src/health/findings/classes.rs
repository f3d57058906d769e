//! Blocks that are not stored as their storage class requests.

use types::storage_class::StorageClass;
use types::{ByteSize, count, shell_word};

use super::symptoms::{LOSSES, NO_SPACE};
use super::{Assessment, Cause, HealthFinding};
use crate::admin::stripes::{BacklogReason, CodingBacklog, StripeSummary};

/// Some blocks are always left over when stripes are filled. Up to this share of the coded bytes is normal.
const LEFTOVER_PERCENT: u64 = 10;

impl Assessment {
    pub(super) fn check_classes(&self, findings: &mut Vec<HealthFinding>) {
        let Some(summary) = &self.stripes else { return };
        findings.extend(summary.waiting.iter().filter_map(|backlog| waiting_blocks(backlog, summary, &self.classes)));
    }
}

fn waiting_blocks(backlog: &CodingBacklog, summary: &StripeSummary, classes: &[StorageClass]) -> Option<HealthFinding> {
    let CodingBacklog { class, reason, blocks, bytes } = backlog;
    let description = format!(
        "{} ({}) of class {class} not coded: {}",
        count(*blocks, "block", "blocks"),
        ByteSize::new(*bytes).human(),
        reason.description()
    );
    let notice = |remedy: &str| HealthFinding::notice(Cause::WaitingBlocks, description, remedy);
    let redefine = |stages: &str| format!("ashlar admin class set {} {stages}", shell_word(class));
    let stages = classes.iter().find(|known| known.name == *class).map_or_else(
        || "STAGES".to_owned(),
        |known| known.stages.iter().map(ToString::to_string).collect::<Vec<_>>().join(" "),
    );
    Some(match reason {
        BacklogReason::Queued => return None,
        BacklogReason::TooFewBlocks if *bytes <= summary.live_bytes / 100 * LEFTOVER_PERCENT => return None,
        BacklogReason::TooFewBlocks => notice(
            "they keep their replicas until more data is written; a code with fewer data columns needs fewer blocks",
        )
        .with_command("ashlar admin class ls")
        .with_command(redefine("STAGES")),
        BacklogReason::TooFewHosts => notice(
            "a code with M parity columns needs at least 2 x M hosts with the medium of the class, and auto needs 4; \
             add hosts, or choose a code with less parity",
        )
        .with_command("ashlar admin class ls")
        .with_command(redefine("STAGES"))
        .caused_by(&LOSSES)
        .caused_by(&[Cause::UnavailableMedium]),
        BacklogReason::TooFewRacks => notice(
            "a rack holds at most M columns of a stripe, which needs at least 2 x M; add hosts to the smaller racks, \
             or run this command, after which coded data may not survive the loss of a rack",
        )
        .with_command(redefine(&format!("{stages} --ignore-racks")))
        .caused_by(&LOSSES),
        BacklogReason::NoSpace => {
            notice("parity is written before replicas are removed; free space on the fullest hosts, or add disks")
                .with_command("ashlar admin report")
                .caused_by(&NO_SPACE)
                .caused_by(&[Cause::UnavailableMedium])
        }
        BacklogReason::NotInPlace => {
            notice("they are coded when repair has completed their replicas and moved one to the medium of the class")
                .caused_by(&[Cause::UnavailableMedium])
                .caused_by(&LOSSES)
                .caused_by(&[Cause::TooFewReplicas])
        }
        BacklogReason::TooManyReplicas => notice(
            "a code with M parity columns replaces at most M + 1 replicas; choose a code with more parity, or lower \
             the replication of the files with `ashlar fs setrep`",
        )
        .with_command("ashlar admin class ls")
        .with_command(redefine("STAGES")),
        BacklogReason::TooLong => {
            notice("write the files again with a block size of at most 2 GiB, or give them a class without a code")
                .with_command("ashlar fs setclass -R STANDARD PATH")
        }
        BacklogReason::Unknown => notice("run this command with the version of the namenodes"),
    })
}
