//! Describes and drains the volumes of datanodes.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;

use proto::v1;
use serde::Serialize;
use types::storage_class::Medium;
use types::{NodeId, StorageId};

use crate::admin::Admin;
use crate::model::error::{Error, Fault};

/// The details of a volume, a directory in which a datanode stores replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct VolumeDetails {
    /// The datanode that has the volume.
    pub node: NodeId,
    /// The storage id; `None` if the volume could not be opened.
    pub storage: Option<StorageId>,
    /// The path of the directory on the datanode's host.
    pub path: PathBuf,
    /// The reason why the volume is out of service, if it is.
    pub failure: Option<String>,
    /// An identifier that is equal for volumes on the same file system, if known.
    pub disk: Option<u64>,
    /// The reason why the volume accepts no new replicas although its disk has free space, if any.
    pub obstacle: Option<String>,
    /// Whether a test write to the volume is stalled.
    pub stalled: bool,
    /// The progress of the drain, if an operator has started one.
    pub drain: Option<VolumeDrain>,
    /// The kind of disk behind the volume.
    pub medium: Medium,
}

/// The progress of the drain of a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct VolumeDrain {
    /// The number of blocks that still need the volume. Only the leader knows it, after a full scan.
    pub left: Option<u64>,
    /// The number of those blocks that have no source or no target for a copy.
    pub stuck: u64,
    /// Whether the volume may be removed.
    pub complete: bool,
}

impl Admin {
    /// Starts draining a volume, or returns it to service if `drain` is `false`.
    ///
    /// A drained volume receives no new replicas, and its replicas are copied to other volumes. Requires cluster
    /// level 3.
    pub async fn drain_volume(&self, storage: StorageId, drain: bool) -> Result<(), Error> {
        let request =
            v1::DrainVolumeRequest { storage: storage.as_bytes().to_vec(), drain, by: self.operator().to_owned() };
        let reply = self.call_leader(|mut leader| {
            let request = request.clone();
            async move { leader.drain_volume(request).await }
        });
        let action = if drain { "drain" } else { "recommission" };
        reply.await.map(drop).map_err(|fault| Error::new(action, format!("volume {storage}"), fault))
    }
}

pub(crate) fn details(node: u64, wire: v1::VolumeDetails) -> Result<VolumeDetails, Fault> {
    let storage = match wire.storage.as_slice() {
        [] => None,
        storage => Some(proto::storage_id(storage, "VolumeDetails.storage")?),
    };
    Ok(VolumeDetails {
        node: NodeId::new(node),
        storage,
        path: PathBuf::from(OsString::from_vec(wire.path)),
        failure: Some(wire.failure).filter(|failure| !failure.is_empty()),
        disk: Some(wire.disk).filter(|disk| *disk != 0),
        obstacle: Some(wire.obstacle).filter(|obstacle| !obstacle.is_empty()),
        stalled: wire.stalled,
        drain: wire.drain.map(|v1::VolumeDrain { left, stuck, complete }| VolumeDrain { left, stuck, complete }),
        medium: proto::medium(wire.medium, "VolumeDetails.medium")?.unwrap_or_default(),
    })
}
