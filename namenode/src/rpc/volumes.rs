//! Starts and stops the drain of a single volume.

use namespace::command::DrainVolume;
use proto::v1;
use tonic::Status;
use tracing::info;
use types::StorageId;

use super::{ServiceContext, jobs};

pub(super) async fn drain(service: &ServiceContext, storage: StorageId, drain: bool) -> Result<(), Status> {
    service.require_leader()?;
    if !service.datanodes.has_volume(storage) {
        return Err(Status::not_found(format!("no datanode has the volume {storage}")));
    }
    jobs::submit(service, DrainVolume { storage, drain }.into()).await?;
    if !drain {
        service.leader.redundancy.forget_drain(storage);
    }
    info!(%storage, drain, "volume service state changed");
    Ok(())
}

/// Adds the results of the leader's last scan to the volumes that are drained.
pub(super) fn add_progress(service: &ServiceContext, datanodes: &mut [v1::DatanodeReport]) {
    for volume in datanodes.iter_mut().flat_map(|datanode| &mut datanode.volumes) {
        if let (Some(drain), Ok(storage)) = (&mut volume.drain, proto::storage_id(&volume.storage, "storage")) {
            *drain = service.leader.redundancy.drain(storage).unwrap_or_default();
        }
    }
}
