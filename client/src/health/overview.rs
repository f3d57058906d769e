//! The summary of a cluster that `ashlar admin status --json` and the web page return. Its JSON keys are stable.

use std::collections::BTreeSet;

use serde::Serialize;

use super::{Answer, Facts, Health};
use crate::admin::status::{DatanodeReport, Liveness, MemberStatus, Service, StorageReport};

/// A summary of a cluster: its health and key figures.
///
/// `ashlar admin status --json` and the web page return it. The JSON keys are a stable interface.
#[derive(Debug, Serialize)]
pub struct Overview {
    /// The overall health.
    pub health: Health,
    /// The reasons for the health, most severe first.
    pub reasons: Vec<String>,
    /// The id of the cluster, if known.
    pub cluster: Option<String>,
    /// The node id of the leader, if there is one.
    pub leader: Option<u64>,
    /// The highest Raft term that any member reports.
    pub term: u64,
    /// The highest commit index that any member reports.
    pub commit: u64,
    /// The state of each namenode, ordered by node id.
    pub members: Vec<MemberLine>,
    /// The number of datanodes by liveness, if known.
    pub datanodes: Option<Datanodes>,
    /// The space on the datanodes, if known.
    pub space: Option<Space>,
    /// The number of files.
    pub files: u64,
    /// The number of directories.
    pub directories: u64,
    /// The total length of all files, in bytes.
    pub bytes: u64,
    /// The number of blocks.
    pub blocks: u64,
    /// The number of open sessions.
    pub sessions: u64,
    /// The replication state of all blocks, if the leader has completed a scan.
    pub redundancy: Option<Blocks>,
}

/// The state of one namenode in an [`Overview`].
#[derive(Debug, Serialize)]
pub struct MemberLine {
    /// The node id, if known.
    pub node: Option<u64>,
    /// The address that was queried.
    pub address: String,
    /// The state of the namenode: `leader`, `follower` or `unreachable`.
    pub state: &'static str,
    /// The current Raft term; `None` if the namenode is unreachable.
    pub term: Option<u64>,
    /// The applied index; `None` if the namenode is unreachable.
    pub applied: Option<u64>,
    /// The index of the last log entry; `None` if the namenode is unreachable.
    pub last_index: Option<u64>,
    /// The number of committed entries that it has not applied yet; `None` if it is unreachable.
    pub lag: Option<u64>,
    /// The reason why the namenode is unreachable, if it is.
    pub error: Option<String>,
}

/// The number of datanodes by liveness. Decommissioned datanodes count only while they are alive.
#[derive(Debug, Default, Serialize)]
pub struct Datanodes {
    /// The number of datanodes that are alive.
    pub alive: u64,
    /// The number of datanodes that are suspect.
    pub suspect: u64,
    /// The number of datanodes that are dead.
    pub dead: u64,
}

/// The space totals over the volumes of all datanodes that are neither dead nor decommissioned.
#[derive(Debug, Default, Serialize)]
pub struct Space {
    /// The capacity in bytes, excluding failed volumes.
    pub capacity: u64,
    /// The space that replicas use, in bytes.
    pub used: u64,
    /// The free space in bytes, excluding failed volumes.
    pub free: u64,
}

/// The replication state of all blocks, from the leader's last full scan.
#[derive(Debug, Serialize)]
pub struct Blocks {
    /// The number of blocks scanned.
    pub scanned_blocks: u64,
    /// The number of blocks with too few replicas, excluding erasure-coded blocks.
    pub under_replicated: u64,
    /// The number of replicas known to be damaged.
    pub corrupt_replicas: u64,
    /// The number of blocks that have no live good replica and cannot be decoded.
    pub missing: u64,
    /// The number of pending replica copies.
    pub pending_copies: u64,
    /// The time since the scan, in milliseconds.
    pub scan_age_ms: u64,
}

impl Overview {
    /// Builds the overview from the basic facts. `Assessment::overview` detects more problems.
    pub fn of(facts: &Facts) -> Self {
        let (health, reasons) = facts.health();
        let leader = facts.leader();
        let statuses = || facts.namenodes.iter().filter_map(|namenode| namenode.status.as_ref().ok());
        let state = facts.state();
        let counter = |value: fn(&MemberStatus) -> u64| state.map_or(0, value);
        let mut overview = Self {
            health,
            reasons,
            cluster: state.and_then(|member| member.cluster).map(|cluster| cluster.to_string()),
            leader: leader.map(|leader| leader.node.get()),
            term: statuses().map(|member| member.term).max().unwrap_or(0),
            commit: statuses().map(|member| member.commit).max().unwrap_or(0),
            members: facts
                .namenodes
                .iter()
                .map(|namenode| MemberLine::new(namenode, state, facts.claimed_leader()))
                .collect(),
            datanodes: None,
            space: None,
            files: counter(|member| member.files),
            directories: counter(|member| member.directories),
            bytes: counter(|member| member.bytes),
            blocks: counter(|member| member.blocks),
            sessions: counter(|member| member.sessions),
            redundancy: leader.and_then(|leader| leader.redundancy).map(|redundancy| Blocks {
                scanned_blocks: redundancy.scanned_blocks,
                under_replicated: redundancy.under_replicated,
                corrupt_replicas: redundancy.corrupt_replicas,
                missing: redundancy.missing,
                pending_copies: redundancy.pending_copies,
                scan_age_ms: redundancy.scan_age.as_millis() as u64,
            }),
        };
        overview.members.sort_by_key(|member| (member.node.is_none(), member.node));
        if let Ok(reports) = &facts.datanodes {
            let mut datanodes = Datanodes::default();
            for report in reports {
                match report.liveness {
                    Liveness::Alive => datanodes.alive += 1,
                    _ if report.service == Service::Decommissioned => {}
                    Liveness::Suspect => datanodes.suspect += 1,
                    Liveness::Dead => datanodes.dead += 1,
                }
            }
            overview.datanodes = Some(datanodes);
            overview.space = Some(Space::sum(reports, |_| None));
        }
        overview
    }
}

impl Space {
    /// Returns whether the volumes of a datanode are part of the totals.
    pub(super) fn is_counted(datanode: &DatanodeReport) -> bool {
        datanode.liveness != Liveness::Dead && datanode.service != Service::Decommissioned
    }

    /// Sums the space of the datanodes. `disk` identifies the file system of a volume, so that each counts once.
    pub(super) fn sum(datanodes: &[DatanodeReport], disk: impl Fn(&StorageReport) -> Option<u64>) -> Self {
        let mut space = Self::default();
        let mut disks = BTreeSet::new();
        for volume in
            datanodes.iter().filter(|datanode| Self::is_counted(datanode)).flat_map(|datanode| &datanode.storages)
        {
            space.used += volume.used.get();
            if !volume.failed && disk(volume).is_none_or(|disk| disks.insert(disk)) {
                space.capacity += volume.capacity.get();
                space.free += volume.free.get();
            }
        }
        space
    }
}

impl MemberLine {
    fn new(namenode: &Answer, state: Option<&MemberStatus>, leader: Option<&MemberStatus>) -> Self {
        let address = namenode.address.clone();
        match &namenode.status {
            Ok(member) => Self {
                node: Some(member.node.get()),
                address,
                state: match leader {
                    Some(leader) if leader.node == member.node => "leader",
                    _ => "follower",
                },
                term: Some(member.term),
                applied: Some(member.applied),
                last_index: Some(member.last_index),
                lag: Some(leader.map_or(0, |leader| leader.commit.saturating_sub(member.applied))),
                error: None,
            },
            Err(error) => {
                let known = state.and_then(|state| state.members.iter().find(|member| member.address == address));
                Self {
                    node: known.map(|member| member.node.get()),
                    address,
                    state: "unreachable",
                    term: None,
                    applied: None,
                    last_index: None,
                    lag: None,
                    error: Some(error.clone()),
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::sample::healthy;
    use super::*;

    #[test]
    fn json_keys_are_an_interface() {
        let json = serde_json::to_value(Overview::of(&healthy())).expect("the overview serializes");
        let keys: Vec<_> = json.as_object().expect("an object").keys().map(String::as_str).collect();
        let mut expected = vec![
            "health",
            "reasons",
            "cluster",
            "leader",
            "term",
            "commit",
            "members",
            "datanodes",
            "space",
            "files",
            "directories",
            "bytes",
            "blocks",
            "sessions",
            "redundancy",
        ];
        expected.sort_unstable();
        let mut keys = keys;
        keys.sort_unstable();
        assert_eq!(keys, expected);
        assert_eq!((json["health"].as_str(), json["leader"].as_u64()), (Some("healthy"), Some(2)));
        assert_eq!(json["members"][1]["state"].as_str(), Some("leader"));
    }
}
