//! What takes the disks of the datanodes, besides the files that users see.

use std::time::{Duration, UNIX_EPOCH};

use serde::{Serialize, Serializer};
use types::Timestamp;

use super::{Assessment, Facts, HealthFinding, Overview, Space};
use crate::admin::space::RemovedSpace;

/// Bytes on all datanodes that are not dead. The keys are an interface.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Occupancy {
    /// Removed files that can be had back.
    pub trash: u64,
    /// Replicas of removed files that stay for their grace period.
    pub deleted: u64,
    /// When the last of these go.
    #[serde(serialize_with = "rfc3339")]
    pub deleted_until: Option<Timestamp>,
    /// The parts of incomplete uploads.
    pub uploads: u64,
    /// What is no replica, and the reserve of the datanodes.
    pub others: u64,
}

/// An [`Overview`] with what takes the space.
#[derive(Debug, Serialize)]
#[non_exhaustive]
pub struct DetailedOverview {
    #[serde(flatten)]
    pub overview: Overview,
    pub occupancy: Option<Occupancy>,
    /// The length of the files that still fit, with the replication of the cluster.
    pub writable: Option<u64>,
    pub findings: Vec<HealthFinding>,
}

impl Assessment {
    /// The cluster on one screen, with what takes its space.
    pub fn detailed_overview(&self) -> DetailedOverview {
        let overview = self.overview();
        let occupancy =
            overview.space.as_ref().zip(self.removed).map(|(space, removed)| Occupancy::new(space, removed));
        let writable = self.writable.as_ref().map(|writable| writable.free.get());
        DetailedOverview { overview, occupancy, writable, findings: self.findings() }
    }
}

impl Occupancy {
    /// None if the datanodes are not known. Volumes that share a disk count it several times; [`Assessment::detailed_overview`] counts it once.
    pub fn of(facts: &Facts, removed: RemovedSpace) -> Option<Self> {
        Some(Self::new(&Overview::of(facts).space?, removed))
    }

    const fn new(&Space { capacity, used, free }: &Space, removed: RemovedSpace) -> Self {
        Self {
            uploads: removed.uploads.get(),
            trash: removed.trash.get(),
            deleted: removed.deleted.get(),
            deleted_until: removed.until,
            others: capacity.saturating_sub(free).saturating_sub(used),
        }
    }
}

fn rfc3339<S: Serializer>(time: &Option<Timestamp>, serializer: S) -> Result<S::Ok, S::Error> {
    let text = |time: &Timestamp| humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_nanos(time.nanos()));
    time.as_ref().map(|time| text(time).to_string()).serialize(serializer)
}

#[cfg(test)]
mod tests {
    use types::ByteSize;

    use super::super::sample::healthy;
    use super::*;

    #[test]
    fn json_keys_are_an_interface() {
        let mut cluster = Assessment::from(healthy());
        let keys = |cluster: &Assessment| serde_json::to_value(cluster.detailed_overview()).expect("it is plain data");
        let json = keys(&cluster);
        assert!(json["occupancy"].is_null() && json["health"] == "healthy", "{json}");
        let until = Some(Timestamp::from_nanos(1_500_000_000_000_000_000));
        cluster.removed =
            Some(RemovedSpace { trash: ByteSize::mib(1), deleted: ByteSize::mib(2), until, uploads: ByteSize::new(7) });
        let json = keys(&cluster);
        let wanted = serde_json::json!({
            "uploads": 7, "trash": 1 << 20, "deleted": 2 << 20, "deleted_until": "2017-07-14T02:40:00Z", "others": 147_u64 << 30,
        });
        assert_eq!(json["occupancy"], wanted);
    }
}
