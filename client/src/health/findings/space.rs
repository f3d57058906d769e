//! Removed files, snapshots and incomplete uploads that take the space of full volumes.

use types::ByteSize;

use super::{Assessment, Cause, HealthFinding, MIN_FREE_PERCENT};
use crate::admin::space::RemovedSpace;
use crate::admin::status::StorageReport;
use crate::admin::status::is_serving;

/// The number of blocks that must fit on a volume for it not to count as full.
const MIN_FREE_BLOCKS: u64 = 2;

impl Assessment {
    /// Reports removed files, snapshots and uploads whose deletion would free enough space on a full volume.
    pub(super) fn check_space(&self, findings: &mut Vec<HealthFinding>) {
        let Some(RemovedSpace { trash, deleted, uploads, in_stripes, .. }) = self.removed else { return };
        let block = self.defaults.as_ref().map_or(0, |defaults| defaults.block_size.get());
        let volumes =
            || self.datanodes().filter(|datanode| is_serving(datanode)).flat_map(|datanode| &datanode.storages);
        let total_used: u128 = volumes().map(|volume| u128::from(volume.used.get())).sum();
        // The locations of the replicas are unknown, so a volume is assumed to have its share of them.
        let frees_enough = |bytes: u64| {
            volumes().filter(|volume| self.can_store(volume)).any(|volume| {
                let needed =
                    (volume.capacity.get() / 100 * MIN_FREE_PERCENT).max(block.saturating_mul(MIN_FREE_BLOCKS));
                let share = u128::from(bytes).min(total_used) * u128::from(volume.used.get()) / total_used.max(1);
                (1..=share).contains(&needed.saturating_sub(volume.free.get()).into())
            })
        };
        let removed = |description: String, remedy| {
            HealthFinding::notice(
                Cause::RemovedFiles,
                format!("removed files still take space on full disks: {description}"),
                remedy,
            )
        };
        let deleted = ByteSize::new(deleted.get().saturating_add(in_stripes.get()));
        if frees_enough(deleted.get()) {
            let finding = removed(format!("{} wait for their deletion", deleted.human()), "free it at once");
            findings.push(finding.with_command("ashlar admin reclaim --keep-trash"));
        } else if frees_enough(trash.get().saturating_add(deleted.get())) {
            let description =
                format!("{} in the trash, and {} wait for their deletion", trash.human(), deleted.human());
            findings.push(
                removed(description, "free it at once, which also empties the trash of all users")
                    .with_command("ashlar admin reclaim"),
            );
        }
        if let Some(space) =
            self.snapshots.as_ref().map(|summary| summary.space).filter(|space| frees_enough(space.get()))
        {
            let description = format!("snapshots hold {} of changed and removed files on full disks", space.human());
            let remedy = "delete old snapshots with `ashlar fs snapshot rm`; `ashlar fs snapshot ls DIR` shows what each would free";
            findings.push(
                HealthFinding::notice(Cause::SnapshotSpace, description, remedy).with_command("ashlar fs snapshot ls"),
            );
        }
        if uploads > ByteSize::ZERO && frees_enough(uploads.get()) {
            let description = format!("incomplete uploads take {} on full disks", uploads.human());
            let remedy = "list them with `ashlar object multipart ls BUCKET`, and abort those that are abandoned";
            findings.push(HealthFinding::notice(Cause::Uploads, description, remedy));
        }
    }

    /// Returns whether only the free space decides if a volume gets new replicas.
    pub(super) fn can_store(&self, volume: &StorageReport) -> bool {
        !volume.failed && self.details(volume).is_none_or(|details| details.obstacle.is_none())
    }
}
