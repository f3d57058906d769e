//! Datanodes that are lost, slow or copied, or cannot leave; and their disks.

use std::time::Duration;

use client::{DatanodeReport, Liveness, Service, StorageReport, VolumeDetails};
use types::ByteSize;

use super::{Cause, Chart, Finding, LOW_PERCENT, name};
use crate::cluster::quoted;
use crate::output::count;

/// A datanode that is so often back in ten minutes comes and goes.
const RETURNS: u32 = 3;
/// A pause between two heartbeats, which come once a second, that is no accident.
const PAUSE: Duration = Duration::from_millis(2500);

impl Chart<'_> {
    pub(super) fn look_at_datanode(&self, datanode: &DatanodeReport, found: &mut Vec<Finding>) {
        let who = name(datanode);
        if let Some(finding) = self.replaced_datanode(datanode) {
            return found.push(finding);
        }
        if datanode.service != Service::Decommissioned {
            self.look_at_disks(datanode, found);
        }
        for duplicate in self.cluster.duplicates.iter().filter(|duplicate| duplicate.node == datanode.node) {
            let (address, transfer) = (&duplicate.address, &datanode.transfer);
            let what = format!("the process at {address} has the identity of {who}, which runs at {transfer}");
            let way_out = "one of the two has a copy of the other's disk or key: stop that one, and give it its own";
            found.push(Finding::new(Cause::CopiedDatanode, what, way_out));
        }
        self.look_at_departure(datanode, found);
        let is_away = matches!(datanode.service, Service::Decommissioned | Service::Maintenance { .. });
        let signs = self.signs(datanode.node);
        let returns = signs.map_or(0, |signs| signs.returns);
        if returns >= RETURNS && !is_away {
            let what = format!("{who} came back {returns} times in ten minutes, after silences or as another process");
            let way_out = "its log says why it stops; until it stays, take it out of service";
            let command = format!("ashlar admin maintenance {} --for 2h", datanode.node.get());
            found.push(Finding::new(Cause::FlappingDatanode, what, way_out).run(command));
        } else if datanode.liveness != Liveness::Alive && !is_away && !self.is_blocked(datanode.node) {
            let silent = humantime::format_duration(Duration::from_secs(datanode.last_heartbeat.as_secs()));
            let what = format!("{who} is silent since {silent}");
            let way_out = "start it again, after ending a process that hangs; if it will not return, have its replicas made anew \
                           elsewhere and remove it from the lists";
            found.push(leave_for_good(Finding::new(Cause::LostDatanode, what, way_out), datanode));
        } else if let Some(signs) = signs.filter(|signs| signs.pause > PAUSE && !is_away) {
            let what = format!("{who} stops for up to {:.1} s between two heartbeats", signs.pause.as_secs_f64());
            let way_out = "look at the load, the memory and the network of its host";
            let mut finding = Finding::new(Cause::SlowDatanode, what, way_out);
            finding.explains.push("writes and reads that go through it are slow".to_owned());
            found.push(finding);
        }
        for volume in datanode.storages.iter().filter(|volume| !volume.failed) {
            let path = self.name_of(volume);
            if volume.free.get() < volume.capacity.get() / 100 * LOW_PERCENT {
                let (free, capacity) = (volume.free.human(), volume.capacity.human());
                let others = volume.capacity.get().saturating_sub(volume.free.get()).saturating_sub(volume.used.get());
                let (used, rest) = (volume.used.human(), ByteSize::new(others).human());
                let what = format!(
                    "volume {path} of {who} has {free} of {capacity} left: {used} are replicas, {rest} other files and \
                     the reserve"
                );
                let way_out = match others > volume.used.get() {
                    true => "remove the other files from that disk",
                    false => "ashlar admin balance, if others have room; else add a datanode, or remove something",
                };
                found.push(Finding::new(Cause::FullVolume, what, way_out));
            }
            if let Some(pass) = volume.scrub.filter(|pass| pass.bad > 0) {
                let replicas = count(pass.bad, "damaged replica", "damaged replicas");
                let what = format!("the scrubber of {who} found {replicas} on volume {path}");
                let way_out = "they are replaced from good ones; look at that disk and at the memory of its host, and check all again";
                let finding = Finding::new(Cause::DamagedReplicas, what, way_out);
                found.push(finding.run(format!("ashlar admin scrub {}", datanode.node.get())));
            }
        }
    }

    fn look_at_disks(&self, datanode: &DatanodeReport, found: &mut Vec<Finding>) {
        let who = name(datanode);
        let failed = datanode.storages.iter().filter(|volume| volume.failed).map(|volume| {
            let failure = self.details(volume).and_then(|details| details.failure.clone());
            (self.name_of(volume), failure.unwrap_or_else(|| "its log says why".to_owned()))
        });
        let missing =
            self.cluster.volumes.iter().filter(|volume| volume.node == datanode.node && volume.storage.is_none());
        let missing =
            missing.map(|volume| (volume.path.display().to_string(), volume.failure.clone().unwrap_or_default()));
        for (path, failure) in failed.chain(missing) {
            let what = format!("volume {path} of {who} is out of service: {failure}");
            let way_out = "if the disk is healthy, mount it writable and restart the datanode; make a new one a volume before \
                           that, where FILE is the configuration of the datanode";
            let format = format!("ashlar datanode -c FILE format {}", quoted(&path));
            found.push(Finding::new(Cause::DeadDisk, what, way_out).run(format));
        }
    }

    fn details(&self, volume: &StorageReport) -> Option<&VolumeDetails> {
        self.cluster.volumes.iter().find(|details| details.storage == Some(volume.storage))
    }

    /// Its directory if that is known, else its id.
    fn name_of(&self, volume: &StorageReport) -> String {
        self.details(volume).map_or_else(|| volume.storage.to_string(), |details| details.path.display().to_string())
    }

    /// A datanode that was started again with new volumes is another one, and the old one is still missed.
    fn replaced_datanode(&self, old: &DatanodeReport) -> Option<Finding> {
        if old.liveness == Liveness::Alive || old.service == Service::Decommissioned {
            return None;
        }
        let is_successor =
            |other: &&DatanodeReport| other.liveness == Liveness::Alive && other.transfer == old.transfer;
        let new = self.datanodes().find(is_successor)?;
        let what = format!("{} is gone with its volumes; {} runs in its place with new ones", name(old), name(new));
        let way_out = "have its replicas made anew elsewhere, and remove it from the lists";
        Some(leave_for_good(Finding::new(Cause::LostDatanode, what, way_out), old))
    }

    /// A datanode that is to leave, with blocks that no other one can take.
    fn look_at_departure(&self, datanode: &DatanodeReport, found: &mut Vec<Finding>) {
        let Some(tally) = datanode.tally.filter(|_| datanode.service == Service::Decommissioning) else { return };
        let who = name(datanode);
        for (blocks, obstacle, way_out) in [
            (
                tally.no_target,
                "no other datanode in service can take",
                "add a datanode, lower the replication of the files, or let it stay",
            ),
            (tally.no_source, "cannot be read anywhere now", "bring back the datanodes that have them, or let it stay"),
        ] {
            if blocks > 0 {
                let what = format!("{who} cannot leave: {} {obstacle}", count(blocks, "block that", "blocks that"));
                let finding =
                    Finding::new(Cause::StuckDecommission, what, format!("{way_out}; the jobs name the files"));
                let stay = format!("ashlar admin recommission {}", datanode.node.get());
                found.push(finding.run("ashlar admin job ls").run(stay));
            }
        }
    }
}

/// The commands for a datanode that does not return.
fn leave_for_good(finding: Finding, datanode: &DatanodeReport) -> Finding {
    let node = datanode.node.get();
    finding.run(format!("ashlar admin decommission {node}")).run(format!("ashlar admin forget {node}"))
}
