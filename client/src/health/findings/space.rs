//! Removed files, snapshots and incomplete uploads that take the space of full volumes.

use types::ByteSize;

use super::{Assessment, Cause, HealthFinding, LOW_PERCENT};
use crate::admin::space::RemovedSpace;
use crate::admin::status::StorageReport;
use crate::admin::status::is_serving;

/// Blocks that fit on a volume which is not full.
const BLOCKS: u64 = 2;

impl Assessment {
    /// Advises to delete data only if that can make room on a full volume.
    pub(super) fn check_space(&self, found: &mut Vec<HealthFinding>) {
        let Some(RemovedSpace { trash, deleted, uploads, in_stripes, .. }) = self.removed else { return };
        let block = self.defaults.as_ref().map_or(0, |defaults| defaults.block_size.get());
        let volumes =
            || self.datanodes().filter(|datanode| is_serving(datanode)).flat_map(|datanode| &datanode.storages);
        let all_used: u128 = volumes().map(|volume| u128::from(volume.used.get())).sum();
        // The locations of the replicas are unknown, so a volume is assumed to have its share of them.
        let makes_room = |bytes: u64| {
            volumes().filter(|volume| self.can_store(volume)).any(|volume| {
                let needed = (volume.capacity.get() / 100 * LOW_PERCENT).max(block.saturating_mul(BLOCKS));
                let share = u128::from(bytes).min(all_used) * u128::from(volume.used.get()) / all_used.max(1);
                (1..=share).contains(&needed.saturating_sub(volume.free.get()).into())
            })
        };
        let removed = |what: String, way_out| {
            HealthFinding::notice(
                Cause::RemovedFiles,
                format!("removed files still take space on full disks: {what}"),
                way_out,
            )
        };
        let deleted = ByteSize::new(deleted.get().saturating_add(in_stripes.get()));
        if makes_room(deleted.get()) {
            let finding = removed(format!("{} wait for their deletion", deleted.human()), "free it at once");
            found.push(finding.run("ashlar admin reclaim --keep-trash"));
        } else if makes_room(trash.get().saturating_add(deleted.get())) {
            let what = format!("{} in the trash, and {} wait for their deletion", trash.human(), deleted.human());
            found.push(
                removed(what, "free it at once, which also empties the trash of all users").run("ashlar admin reclaim"),
            );
        }
        if let Some(space) =
            self.snapshots.as_ref().map(|summary| summary.space).filter(|space| makes_room(space.get()))
        {
            let what = format!("snapshots hold {} of changed and removed files on full disks", space.human());
            let way_out = "delete old snapshots with `ashlar fs snapshot rm`; `ashlar fs snapshot ls DIR` shows what each would free";
            found.push(HealthFinding::notice(Cause::SnapshotSpace, what, way_out).run("ashlar fs snapshot ls"));
        }
        if uploads > ByteSize::ZERO && makes_room(uploads.get()) {
            let what = format!("incomplete uploads take {} on full disks", uploads.human());
            let way_out = "list them with `ashlar object multipart ls BUCKET`, and abort those that are abandoned";
            found.push(HealthFinding::notice(Cause::Uploads, what, way_out));
        }
    }

    /// Returns whether only the free space decides if a volume gets new replicas.
    pub(super) fn can_store(&self, volume: &StorageReport) -> bool {
        !volume.failed && self.details(volume).is_none_or(|details| details.obstacle.is_none())
    }
}
