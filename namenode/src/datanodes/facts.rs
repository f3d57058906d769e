//! The facts about the volumes from which the leader plans, and the outages that its background steps carry.

use std::collections::BTreeMap;
use std::time::Duration;

use namespace::availability::is_dependable;
use namespace::class::ClassTable;
use namespace::margin::Outages;
use namespace::placement::Policy;
use namespace::repair::{Availability, Facts, Liveness, Member};
use namespace::row::BlockLocation;
use types::{ByteSize, StorageId};

use super::Datanodes;
use crate::clock::wall_clock;

impl Datanodes {
    /// What the repair planner works from: a node is lost when it has been silent for `repair_after`.
    pub(crate) fn repair_facts(&self) -> Facts {
        self.facts(self.repair_after)
    }

    /// What redundancy is counted from: a node does not count when it has been silent for `dead_after`.
    pub(crate) fn health_facts(&self) -> Facts {
        self.facts(self.dead_after)
    }

    /// Returns the facts for a plan of moves, given the bytes that blocks list on each volume. The last report of a volume may be older than
    /// the last moves to it, so bytes that it does not include yet are subtracted from the free space.
    pub(crate) fn balance_facts(&self, listed: &BTreeMap<StorageId, u64>) -> Facts {
        let (mut facts, known) = (self.repair_facts(), self.known());
        let reports = || known.heard.values().flat_map(|heard| &heard.storages);
        let unreported = reports()
            .filter_map(|report| Some((report.storage, listed.get(&report.storage)?.saturating_sub(report.used))));
        let unreported: BTreeMap<StorageId, u64> = unreported.collect();
        for report in reports() {
            let taken: u64 =
                facts.volumes_on_disk_of(report.storage).filter_map(|storage| unreported.get(&storage)).sum();
            if let Some(member) = facts.members.get_mut(&report.storage) {
                member.candidate.free = ByteSize::new(report.free.saturating_sub(taken));
            }
        }
        facts
    }

    /// Returns the facts in which a node is dead when it has been silent for this long.
    pub(crate) fn facts(&self, dead_after: Duration) -> Facts {
        let known = self.known();
        let members = Self::members(&known).map(|(_, heard, candidate)| {
            let liveness = self.volume_liveness(heard, candidate.location.storage, dead_after);
            (candidate.location.storage, Member { candidate, liveness })
        });
        let now = wall_clock();
        let standings = known.rows.values().map(|row| (row.id, row.service().standing(now)));
        let standings = standings.filter(|(_, standing)| *standing != Availability::InService).collect();
        let volumes = || {
            known.heard.values().flat_map(|heard| {
                heard.storages.iter().filter_map(|report| Some((report.storage, heard.volume(report.storage)?)))
            })
        };
        Facts {
            disks: volumes().map(|(storage, volume)| (storage, volume.disk)).filter(|(_, disk)| *disk != 0).collect(),
            hung_volumes: volumes().filter(|(_, volume)| volume.stalled).map(|(storage, _)| storage).collect(),
            reserves: volumes().map(|(storage, volume)| (storage, volume.work_reserve)).collect(),
            members: members.collect(),
            standings,
            draining_volumes: known.draining_volumes.clone(),
            policy: self.policy,
            classes: ClassTable::clone(&self.classes()),
            now,
        }
    }

    /// Returns the rack rule of blocks that have none of their own.
    pub(crate) const fn spread_rule(&self) -> Policy {
        self.policy
    }

    /// Returns the datanodes and volumes that do not count in any margin.
    pub(crate) fn outages(&self) -> Outages {
        let facts = self.health_facts();
        let mut outages = Outages::default();
        for row in self.known().rows.values() {
            let is_out =
                |storage: &StorageId| !is_dependable(&BlockLocation { node: row.id, storage: *storage }, &facts);
            let volumes: Vec<StorageId> = row.storages.iter().copied().filter(is_out).collect();
            if volumes.len() == row.storages.len() {
                outages.nodes.insert(row.id);
            } else {
                outages.volumes.extend(volumes);
            }
        }
        outages
    }

    /// Returns the last known path of a volume that its running datanode does not report, or `None` if the volume is not absent in that way.
    /// The path is empty if this member has never received it.
    pub(crate) fn absent_volume(&self, BlockLocation { node, storage }: BlockLocation) -> Option<Vec<u8>> {
        let known = self.known();
        let heard =
            known.heard.get(&node).filter(|heard| self.liveness(Some(heard), self.dead_after) <= Liveness::Held)?;
        // A volume that could not be opened has no id, and is reported as failed.
        let is_reported = heard.storages.iter().any(|report| report.storage == storage)
            || heard.volumes.iter().any(|volume| volume.storage.is_empty());
        let former = heard.former_volumes.iter().find(|volume| volume.storage == storage.as_bytes());
        (!is_reported).then(|| former.map(|volume| volume.path.clone()).unwrap_or_default())
    }
}
