//! The gauges of snapshots and mirrors, which are read from the state at each scrape.

use std::sync::atomic::AtomicU64;

use namespace::view::{View, ViewError};
use namespace::{AccessContext, query};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use types::{InodeId, Timestamp};

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(super) struct DirectoryLabel {
    pub(super) directory: String,
}

type DirectorySeconds = Family<DirectoryLabel, Gauge<f64, AtomicU64>>;

#[derive(Debug, Default)]
pub(crate) struct SnapshotGauges {
    count: Gauge,
    bytes: Gauge,
    schedule_delay: DirectorySeconds,
    mirror_lag: DirectorySeconds,
    mirror_interval: DirectorySeconds,
}

impl SnapshotGauges {
    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register(
            "tree_snapshots",
            "Snapshots of directories, including those being deleted",
            self.count.clone(),
        );
        registry.register("tree_snapshot_bytes", "Bytes of the replicas that only snapshots hold", self.bytes.clone());
        let help = "Time for which a scheduled snapshot of a directory has been due";
        registry.register("tree_snapshot_delay_seconds", help, self.schedule_delay.clone());
        let help = "Age of the newest state that a mirror has copied into a directory";
        registry.register("mirror_lag_seconds", help, self.mirror_lag.clone());
        registry.register(
            "mirror_interval_seconds",
            "Interval of the mirror of a directory",
            self.mirror_interval.clone(),
        );
    }

    /// Gives each family a member, because an empty family is not encoded.
    #[cfg(test)]
    pub(super) fn add_example(&self) {
        let label = DirectoryLabel { directory: "/data".to_owned() };
        for family in [&self.schedule_delay, &self.mirror_lag, &self.mirror_interval] {
            family.get_or_create(&label).set(0.0);
        }
    }

    pub(crate) fn observe(&self, state: &dyn View, now: Timestamp) -> Result<(), ViewError> {
        let totals = query::snapshot_totals(state)?;
        let mut directories = Vec::new();
        let mut after = Some(InodeId::NONE);
        while let Some(position) = after {
            let page;
            (page, after) = query::snapshot_directories(state, AccessContext::SYSTEM, position)?;
            directories.extend(page);
        }
        self.count.set(i64::try_from(totals.count).unwrap_or(i64::MAX));
        self.bytes.set(i64::try_from(totals.raw_bytes).unwrap_or(i64::MAX));
        [&self.schedule_delay, &self.mirror_lag, &self.mirror_interval].into_iter().for_each(Family::clear);
        for directory in directories {
            let label = DirectoryLabel { directory: String::from_utf8_lossy(&directory.path).into_owned() };
            if let Some(due) = directory.settings.schedules.iter().map(|schedule| schedule.next).min() {
                self.schedule_delay.get_or_create(&label).set(now.since(due).as_secs_f64());
            }
            let Some(origin) = directory.snapshots.first().and_then(|snapshot| snapshot.origin) else { continue };
            self.mirror_lag.get_or_create(&label).set(now.since(origin.created).as_secs_f64());
            if let Some(nanos) = origin.every_nanos {
                self.mirror_interval.get_or_create(&label).set(std::time::Duration::from_nanos(nanos).as_secs_f64());
            }
        }
        Ok(())
    }
}
