//! Volumes that have failed, store nothing, are full, or lose replicas.

use std::cell::LazyCell;

use types::{ByteSize, ClusterLevel, count, shell_word};

use super::{Assessment, Cause, CommandKind, HealthFinding, MIN_FREE_PERCENT, format_time, name};
use crate::admin::incidents::IncidentKind;
use crate::admin::protection::AbsentVolume;
use crate::admin::status::{DatanodeReport, Liveness, Service, StorageReport};
use crate::admin::volumes::{VolumeDetails, VolumeDrain};

const INCIDENTS_SINCE: ClusterLevel = ClusterLevel::new(3);

impl Assessment {
    pub(super) fn check_unopened_volumes(&self, findings: &mut Vec<HealthFinding>) {
        for volume in self.volumes.iter().filter(|volume| volume.storage.is_none()) {
            let owner = self.datanodes().find(|datanode| datanode.node == volume.node);
            let owner = owner
                .filter(|owner| owner.service != Service::Decommissioned && self.replaced_datanode(owner).is_none());
            findings.extend(
                owner.map(|owner| dead_disk(owner, &volume.path.display().to_string(), volume.failure.as_deref())),
            );
        }
    }

    pub(super) fn check_volumes(&self, datanode: &DatanodeReport, findings: &mut Vec<HealthFinding>) {
        let absent = self.protection.absent_volumes.iter().filter(|volume| volume.node == datanode.node);
        findings.extend(absent.map(|volume| absent_volume(datanode, volume)));
        for volume in &datanode.storages {
            if volume.failed {
                let failure = self.details(volume).and_then(|details| details.failure.as_deref());
                findings.push(dead_disk(datanode, &self.path_of(volume), failure));
                continue;
            }
            if let Some(drain) = self.details(volume).and_then(|details| details.drain) {
                findings.push(self.drained_volume(datanode, volume, drain));
                continue;
            }
            // The last report of a datanode that is not alive may be outdated.
            if datanode.liveness == Liveness::Alive {
                findings.extend(self.stuck_disk(datanode, volume).or_else(|| self.full_volume(datanode, volume)));
            }
            findings.extend(self.damage(datanode, volume));
        }
    }

    /// Returns whether a datanode takes no blocks because its volumes are drained.
    pub(super) fn is_drained(&self, datanode: &DatanodeReport) -> bool {
        let mut volumes = datanode.storages.iter().filter(|volume| !volume.failed).peekable();
        volumes.peek().is_some()
            && volumes.all(|volume| self.details(volume).is_some_and(|details| details.drain.is_some()))
    }

    fn drained_volume(&self, datanode: &DatanodeReport, volume: &StorageReport, drain: VolumeDrain) -> HealthFinding {
        let (state, remedy) = match drain.stuck {
            _ if drain.complete => ("is drained".to_owned(), "remove it from `volumes` and restart the datanode"),
            0 => ("is being drained".to_owned(), "wait until its blocks are copied"),
            stuck => (
                format!(
                    "cannot be drained: {} no source or no target for a copy",
                    count(stuck, "block has", "blocks have")
                ),
                "add a volume or a datanode",
            ),
        };
        let path = self.path_of(volume);
        let description = format!("volume {path} of {} {state}", name(datanode));
        HealthFinding::notice(Cause::DrainedVolume, description, format!("{remedy}, or return it to service"))
            .with_command(format!("ashlar admin recommission {} --volume {}", datanode.node.get(), shell_word(&path)))
    }

    fn stuck_disk(&self, datanode: &DatanodeReport, volume: &StorageReport) -> Option<HealthFinding> {
        let details = self.details(volume)?;
        let (problem, remedy) = match &details.obstacle {
            Some(obstacle) => {
                (obstacle.as_str(), "correct that on its file system; the volume returns to service automatically")
            }
            None if details.stalled => (
                "a test write does not finish",
                "check the disk and the kernel log, and whether its file system is frozen",
            ),
            None => return None,
        };
        let description =
            format!("volume {} of {} stores no new replicas: {problem}", self.path_of(volume), name(datanode));
        Some(HealthFinding::degraded(Cause::StuckDisk, description, remedy))
    }

    fn full_volume(&self, datanode: &DatanodeReport, volume: &StorageReport) -> Option<HealthFinding> {
        let StorageReport { capacity, used, free, .. } = *volume;
        if free.get() >= capacity.get() / 100 * MIN_FREE_PERCENT {
            return None;
        }
        let others = ByteSize::new(capacity.get().saturating_sub(free.get()).saturating_sub(used.get()));
        let description = format!(
            "volume {} of {} has {} of {} left: {} are replicas, {} other files and the reserve",
            self.path_of(volume),
            name(datanode),
            free.human(),
            capacity.human(),
            used.human(),
            others.human()
        );
        let remedy = match others > used {
            true => "remove the other files from that disk",
            false => "ashlar admin balance, if others have room; else add a datanode, or remove something",
        };
        Some(HealthFinding::degraded(Cause::FullVolume, description, remedy))
    }

    /// Reports damaged replicas on a volume. Below cluster level 3 there are no incidents, so it uses the last
    /// requested scrub.
    fn damage(&self, datanode: &DatanodeReport, volume: &StorageReport) -> Option<HealthFinding> {
        let storage = LazyCell::new(|| volume.storage.to_string());
        let incident = self
            .incidents
            .iter()
            .find(|incident| incident.kind == IncidentKind::LostReplicas && incident.subject == *storage);
        let (lost, when) = match incident {
            Some(incident) => (incident.count, format!(", the last at {}", format_time(incident.last))),
            None if self.namenodes.values().any(|details| details.level >= Some(INCIDENTS_SINCE)) => return None,
            None => (volume.scrub.filter(|pass| pass.bad > 0)?.bad, String::new()),
        };
        let replicas = count(lost, "damaged replica", "damaged replicas");
        let description = format!("{} found {replicas} on volume {}{when}", name(datanode), self.path_of(volume));
        let remedy = "they are replaced from good ones; check that disk and the memory of its host, and scrub it";
        let mut finding = HealthFinding::notice(Cause::DamagedReplicas, description, remedy);
        if self.incidents.iter().any(|incident| incident.kind == IncidentKind::Restore) {
            finding = finding
                .with_consequence("after a restore, one that no file uses is kept, and each scrub finds it again");
        }
        Some(
            finding
                .with_command(format!("ashlar admin scrub {}", datanode.node.get()))
                .with_command("ashlar admin acknowledge"),
        )
    }

    pub(in crate::health) fn details(&self, volume: &StorageReport) -> Option<&VolumeDetails> {
        // `volumes` is public and may have been modified, so verify the cached index and fall back to a search.
        let expected = self.volume_positions.get(&volume.storage).and_then(|index| self.volumes.get(*index));
        expected.into_iter().chain(&self.volumes).find(|details| details.storage == Some(volume.storage))
    }

    /// Returns the path of a volume, or its storage id if the path is unknown.
    fn path_of(&self, volume: &StorageReport) -> String {
        self.details(volume).map_or_else(|| volume.storage.to_string(), |details| details.path.display().to_string())
    }
}

fn dead_disk(datanode: &DatanodeReport, path: &str, failure: Option<&str>) -> HealthFinding {
    let failure = failure.unwrap_or("its log has the reason");
    let description = format!("volume {path} of {} is out of service: {failure}", name(datanode));
    let remedy = "if the disk is healthy, mount it writable and restart the datanode; format a replacement disk \
                   first, where FILE is the configuration of the datanode";
    HealthFinding::degraded(Cause::DeadDisk, description, remedy)
        .with_command_kind(CommandKind::Node, format!("ashlar datanode -c FILE format {}", shell_word(path)))
}

fn absent_volume(datanode: &DatanodeReport, volume: &AbsentVolume) -> HealthFinding {
    let path = volume.path.as_ref().map_or_else(|| volume.storage.to_string(), |path| path.display().to_string());
    let replicas = count(volume.replicas, "replica that is", "replicas that are");
    let description = format!("{} runs without its volume {path}, which has {replicas} still needed", name(datanode));
    let remedy = "add the volume to `volumes` in the configuration of the datanode, and restart that; if the disk was replaced or \
                   removed, wait for repair";
    HealthFinding::degraded(Cause::DeadDisk, description, remedy).with_command("ashlar admin fsck")
}
