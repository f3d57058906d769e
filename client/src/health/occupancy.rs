//! A breakdown of the disk space that holds no visible files.

use serde::Serialize;
use types::Timestamp;

use super::{Assessment, Facts, HealthFinding, MediumSpace, Overview, Space};
use crate::admin::protection::Margin;
use crate::admin::space::RemovedSpace;
use crate::admin::stripes::StripeSummary;
use crate::model::json_time::rfc3339;
use crate::model::notification::SubscriptionStatus;

/// The space that holds no visible files, in bytes, on all datanodes that are not dead.
///
/// The JSON keys are a stable interface.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Occupancy {
    /// The space of removed files that can be restored.
    pub trash: u64,
    /// The space of replicas of removed files that are in their grace period.
    pub deleted: u64,
    /// The time at which the last grace period ends.
    #[serde(serialize_with = "rfc3339")]
    pub deleted_until: Option<Timestamp>,
    /// The part of `deleted` that compaction has replaced and a backup still needs.
    pub retained: u64,
    /// The space of deleted blocks that their stripes need until they are retired.
    pub in_stripes: u64,
    /// The space of overwritten and truncated bytes in blocks that are still in use.
    pub overwritten: u64,
    /// The space of the parts of incomplete uploads.
    pub uploads: u64,
    /// The space of changed and removed files that only snapshots hold.
    pub snapshots: u64,
    /// The space of data other than replicas, plus the reserves of the datanodes.
    pub others: u64,
}

/// An [`Overview`] with a breakdown of the space and with all findings.
#[derive(Debug, Serialize)]
#[non_exhaustive]
pub struct DetailedOverview {
    /// The summary of the cluster.
    #[serde(flatten)]
    pub overview: Overview,
    /// The breakdown of the space, if known.
    pub occupancy: Option<Occupancy>,
    /// The total length in bytes of the files that still fit with the default replication, if known.
    pub writable: Option<u64>,
    /// The value of `writable` for files in the last stage of the default class, if that has an erasure code.
    pub writable_coded: Option<u64>,
    /// The least margin of all blocks. It is unknown without blocks, before the leader's first scan, and for a while after a restore.
    pub margin: Option<Margin>,
    /// The state of erasure coding, if the leader has reported it.
    pub erasure_coding: Option<StripeSummary>,
    /// The space of each medium that a working volume has.
    pub media: Vec<MediumSpace>,
    /// The subscriptions of targets to buckets, as in [`Assessment::subscriptions`].
    pub subscriptions: Option<Vec<SubscriptionStatus>>,
    /// All findings, as returned by [`Assessment::findings`].
    pub findings: Vec<HealthFinding>,
}

impl Assessment {
    /// Returns a summary of the cluster with a breakdown of its space.
    pub fn detailed_overview(&self) -> DetailedOverview {
        let overview = self.overview();
        let snapshots = self.snapshots.as_ref().map_or(0, |summary| summary.space.get());
        let occupancy = overview
            .space
            .as_ref()
            .zip(self.removed)
            .map(|(space, removed)| Occupancy { snapshots, ..Occupancy::new(space, removed) });
        let writable = self.writable.as_ref().map(|writable| writable.free.get());
        let writable_coded = self.writable.as_ref().and_then(|writable| writable.coded_free).map(|free| free.get());
        let erasure_coding = self.stripes.clone();
        let media = self.media();
        DetailedOverview {
            overview,
            occupancy,
            writable,
            writable_coded,
            margin: self.protection.margin,
            erasure_coding,
            media,
            subscriptions: self.subscriptions.clone(),
            findings: self.findings(),
        }
    }
}

impl Occupancy {
    /// Computes the occupancy, or returns `None` if the datanodes are unknown.
    ///
    /// A disk that several volumes share is counted once per volume; [`Assessment::detailed_overview`] counts it once.
    pub fn of(facts: &Facts, removed: RemovedSpace) -> Option<Self> {
        Some(Self::new(&Overview::of(facts).space?, removed))
    }

    const fn new(&Space { capacity, used, free }: &Space, removed: RemovedSpace) -> Self {
        Self {
            uploads: removed.uploads.get(),
            snapshots: 0,
            retained: removed.retained.get(),
            in_stripes: removed.in_stripes.get(),
            overwritten: removed.overwritten.get(),
            trash: removed.trash.get(),
            deleted: removed.deleted.get(),
            deleted_until: removed.until,
            others: capacity.saturating_sub(free).saturating_sub(used),
        }
    }
}

#[cfg(test)]
mod tests {
    use types::ByteSize;

    use super::super::sample::healthy;
    use super::*;

    #[test]
    fn json_keys_are_an_interface() {
        let mut cluster = Assessment::from(healthy());
        let keys =
            |cluster: &Assessment| serde_json::to_value(cluster.detailed_overview()).expect("the overview serializes");
        let json = keys(&cluster);
        assert!(json["occupancy"].is_null() && json["health"] == "healthy", "{json}");
        let until = Some(Timestamp::from_nanos(1_500_000_000_000_000_000));
        cluster.removed = Some(RemovedSpace {
            trash: ByteSize::mib(1),
            deleted: ByteSize::mib(2),
            until,
            uploads: ByteSize::new(7),
            retained: ByteSize::new(8),
            in_stripes: ByteSize::new(9),
            overwritten: ByteSize::new(10),
        });
        let json = keys(&cluster);
        let expected = serde_json::json!({
            "uploads": 7, "snapshots": 0, "trash": 1 << 20, "deleted": 2 << 20, "deleted_until": "2017-07-14T02:40:00Z", "others": 147_u64 << 30,
            "retained": 8, "in_stripes": 9, "overwritten": 10,
        });
        assert_eq!(json["occupancy"], expected);
    }
}
