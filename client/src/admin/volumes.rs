//! The volumes of datanodes as operators know them: by their directories.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;

use proto::v1;
use serde::Serialize;
use types::{NodeId, StorageId};

use crate::admin::Admin;
use crate::model::error::{Error, Fault};

/// A directory in which a datanode keeps replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct VolumeDetails {
    pub node: NodeId,
    /// Absent if the volume could not be opened.
    pub storage: Option<StorageId>,
    pub path: PathBuf,
    /// Why it is out of service, if it is.
    pub failure: Option<String>,
    /// Equal for volumes on one file system, if it is known.
    pub disk: Option<u64>,
    /// Why it stores no new replicas although its disk has free space, if so.
    pub obstacle: Option<String>,
    /// Whether a test write does not finish.
    pub stalled: bool,
    /// Present if an operator has drained it.
    pub drain: Option<VolumeDrain>,
}

/// The progress of the drain of a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct VolumeDrain {
    /// Blocks that still need the volume. Only the leader knows, after it has scanned all blocks.
    pub left: Option<u64>,
    /// Those of them that have no source or no target for a copy.
    pub stuck: u64,
    /// Whether the volume may be removed.
    pub complete: bool,
}

impl Admin {
    /// Starts to drain a volume, or returns it to service. A drained volume gets no new replicas, and those that it has are copied to
    /// other volumes. The cluster must have level 3.
    pub async fn drain_volume(&self, storage: StorageId, drain: bool) -> Result<(), Error> {
        let request = v1::DrainVolumeRequest { storage: storage.as_bytes().to_vec(), drain, by: self.by().to_owned() };
        let reply = self.ask_leader(|mut leader| {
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
    })
}
