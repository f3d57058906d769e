//! The fault tolerance of a cluster's data, from the leader's last full scan.

use std::ffi::OsString;
use std::fmt;
use std::os::unix::ffi::OsStringExt as _;
use std::path::PathBuf;

use proto::v1;
use serde::Serialize;
use types::{NodeId, StorageId, count};

/// The further losses that data is certain to survive: any `hosts` hosts, or any `racks` racks.
///
/// Volumes that are silent, hung or in maintenance count as lost already. Both numbers are negative for data that cannot be read. The JSON
/// keys are a stable interface.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Margin {
    /// The number of hosts.
    pub hosts: i32,
    /// The number of racks. It is 0 in a cluster with one rack.
    pub racks: i32,
}

/// Formats the margin as a sentence, treating it as the minimum over all data of a cluster.
impl fmt::Display for Margin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hosts = count(self.hosts.unsigned_abs().into(), "host", "hosts");
        let racks = count(self.racks.unsigned_abs().into(), "rack", "racks");
        match (self.hosts, self.racks) {
            (..0, _) => f.write_str("some data is missing"),
            (0, _) => f.write_str("the loss of one more host can make data unreadable"),
            (_, ..=0) => write!(f, "all data survives the loss of any {hosts}"),
            _ => write!(f, "all data survives the loss of any {hosts}, or any {racks}"),
        }
    }
}

/// The results of the leader's scan that are not part of the public [`Redundancy`](crate::Redundancy).
#[derive(Debug, Clone, Default)]
pub(crate) struct ProtectionSummary {
    pub(crate) margin: Option<Margin>,
    pub(crate) unreconciled_volumes: u64,
    /// Whether a recount is in progress, so that the latest loss is not included yet.
    pub(crate) is_counting: bool,
    /// The number of unresponsive datanodes in a mass failure, during which repair copies only last replicas; otherwise
    /// 0.
    pub(crate) mass_failure: u32,
    pub(crate) absent_volumes: Vec<AbsentVolume>,
}

/// A volume that its running datanode does not report, and whose replicas have not been replaced.
#[derive(Debug, Clone)]
pub(crate) struct AbsentVolume {
    pub(crate) node: NodeId,
    pub(crate) storage: StorageId,
    pub(crate) path: Option<PathBuf>,
    pub(crate) replicas: u64,
}

pub(crate) const fn margin(v1::Margin { hosts, racks }: v1::Margin) -> Margin {
    Margin { hosts, racks }
}

pub(crate) fn read(wire: &v1::Redundancy) -> ProtectionSummary {
    let absent = |volume: &v1::AbsentVolume| {
        Some(AbsentVolume {
            node: NodeId::new(volume.node),
            storage: proto::storage_id(&volume.storage, "AbsentVolume.storage").ok()?,
            path: (!volume.path.is_empty()).then(|| OsString::from_vec(volume.path.clone()).into()),
            replicas: volume.replicas,
        })
    };
    ProtectionSummary {
        margin: wire.margin.map(margin),
        unreconciled_volumes: wire.unreconciled_volumes,
        is_counting: wire.counting,
        mass_failure: wire.mass_failure,
        absent_volumes: wire.absent_volumes.iter().filter_map(absent).collect(),
    }
}
