//! The controller service: creates, expands and deletes volumes and snapshots.

use client::Client;
use tonic::{Request, Response, Status};
use tracing::{info, warn};
use types::Path;

use crate::id::ResourceId;
use crate::pending::{PendingOperation, PendingOperations};
use crate::proto::content_source::Origin;
use crate::proto::controller_server::Controller;
use crate::proto::{
    CreateSnapshotRequest, CreateVolumeRequest, CreatedSnapshot, CreatedVolume, DeleteRequest, Empty, ExpandRequest,
    ExpandedVolume, RpcResult, ServiceCapabilities, ValidateRequest, Validation, created_snapshot, created_volume,
    validation,
};
use crate::request::{self, CapacityBounds};
use crate::store::{SnapshotRecord, VolumeRecord, VolumeSource, VolumeStore};

const CREATE_DELETE_VOLUME: i32 = 1;
const CREATE_DELETE_SNAPSHOT: i32 = 5;
const CLONE_VOLUME: i32 = 7;
const EXPAND_VOLUME: i32 = 9;
const NANOS_PER_SECOND: i64 = 1_000_000_000;

/// The controller service. Only one may run for a directory, and its client must be the superuser.
#[derive(Debug, Clone)]
pub struct ControllerService {
    store: VolumeStore,
    pending: PendingOperations,
}

impl ControllerService {
    /// Prepares the directory `root` of the cluster.
    pub async fn open(client: Client, root: Path) -> Result<Self, Status> {
        Ok(Self { store: VolumeStore::open(client, root).await?, pending: PendingOperations::default() })
    }

    /// Completes a change even if the caller stops waiting. A large clone would otherwise start again with every retry.
    async fn run<T: Send + 'static, F>(&self, method: &'static str, change: impl FnOnce(Self) -> F) -> RpcResult<T>
    where
        F: Future<Output = Result<T, Status>> + Send + 'static,
    {
        let change = change(self.clone());
        let logged = async move {
            change.await.inspect_err(|status| warn!(method, code = ?status.code(), error = status.message()))
        };
        tokio::spawn(logged).await.map_err(|error| Status::internal(error.to_string()))?.map(Response::new)
    }

    fn lock_volume(&self, id: &ResourceId) -> Result<PendingOperation, Status> {
        self.pending.begin(format!("volume {id}"))
    }

    fn lock_snapshot(&self, id: &ResourceId) -> Result<PendingOperation, Status> {
        self.pending.begin(format!("snapshot {id}"))
    }

    async fn existing_volume(&self, id: &ResourceId) -> Result<VolumeRecord, Status> {
        self.store.volume(id).await?.ok_or_else(|| Status::not_found(format!("volume {id} does not exist")))
    }

    /// Locks the source of a new volume, and returns the volume that holds it, with its capacity.
    async fn lock_source(&self, source: &VolumeSource) -> Result<(PendingOperation, ResourceId, u64), Status> {
        match source {
            VolumeSource::Volume(id) => {
                Ok((self.lock_volume(id)?, id.clone(), self.existing_volume(id).await?.capacity))
            }
            VolumeSource::Snapshot(id) => {
                let (lock, missing) =
                    (self.lock_snapshot(id)?, || Status::not_found(format!("snapshot {id} does not exist")));
                let SnapshotRecord { volume, capacity } = self.store.snapshot(id).await?.ok_or_else(missing)?;
                self.store.taken_snapshot(id, &volume).await?.ok_or_else(missing)?;
                Ok((lock, volume, capacity))
            }
        }
    }

    async fn create(self, request: CreateVolumeRequest) -> Result<CreatedVolume, Status> {
        let id = ResourceId::for_name(&request.name)?;
        request::unsupported(&request.capabilities)?.map_or(Ok(()), |reason| Err(Status::invalid_argument(reason)))?;
        request::check_parameters(&request.parameters)?;
        request::check_parameters(&request.mutable_parameters)?;
        let bounds = CapacityBounds::parse(request.capacity)?;
        let source = match request.source.as_ref().map(|source| &source.origin) {
            None => None,
            Some(Some(Origin::Snapshot(from))) => {
                Some(VolumeSource::Snapshot(ResourceId::existing("snapshot ID", &from.id)?))
            }
            Some(Some(Origin::Volume(from))) => {
                Some(VolumeSource::Volume(ResourceId::existing("source volume ID", &from.id)?))
            }
            Some(None) => {
                return Err(Status::invalid_argument("the content source is neither a snapshot nor a volume"));
            }
        };
        let _lock = self.lock_volume(&id)?;
        let capacity = match self.store.volume(&id).await? {
            Some(record) if record.source == source && bounds.contains(record.capacity) => record.capacity,
            Some(_) => {
                return Err(Status::already_exists(format!("volume {id} exists with another capacity or source")));
            }
            None => {
                let origin = match &source {
                    Some(source) => Some(self.lock_source(source).await?),
                    None => None,
                };
                let capacity = bounds.choose(origin.as_ref().map_or(0, |(_, _, capacity)| *capacity))?;
                let origin_volume = origin.as_ref().map(|(_, volume, _)| volume);
                self.store.create_volume(&id, &VolumeRecord { capacity, source }, origin_volume).await?;
                info!(volume = %id, capacity, "volume created");
                capacity
            }
        };
        let volume = created_volume::Volume {
            capacity_bytes: capacity.cast_signed(),
            id: id.to_string(),
            source: request.source,
        };
        Ok(CreatedVolume { volume: Some(volume) })
    }

    async fn delete(self, request: DeleteRequest) -> Result<Empty, Status> {
        if let Some(id) = ResourceId::parse("volume ID", &request.id)? {
            let _lock = self.lock_volume(&id)?;
            self.store.delete_volume(&id).await?;
            info!(volume = %id, "volume deleted");
        }
        Ok(Empty {})
    }

    async fn expand(self, request: ExpandRequest) -> Result<ExpandedVolume, Status> {
        let range = request.capacity.ok_or_else(|| Status::invalid_argument("the capacity range is missing"))?;
        let id = ResourceId::existing("volume ID", &request.volume_id)?;
        let _lock = self.lock_volume(&id)?;
        let mut record = self.existing_volume(&id).await?;
        record.capacity = CapacityBounds::parse(Some(range))?.choose(record.capacity)?;
        self.store.save_volume(&id, &record).await?;
        Ok(ExpandedVolume { capacity_bytes: record.capacity.cast_signed() })
    }

    async fn take_snapshot(self, request: CreateSnapshotRequest) -> Result<CreatedSnapshot, Status> {
        let id = ResourceId::for_name(&request.name)?;
        let volume = ResourceId::existing("source volume ID", &request.volume_id)?;
        request::check_parameters(&request.parameters)?;
        let _locks = (self.lock_snapshot(&id)?, self.lock_volume(&volume)?);
        let record = self.store.snapshot(&id).await?;
        if record.as_ref().is_some_and(|record| record.volume != volume) {
            return Err(Status::already_exists(format!("snapshot {id} exists for another volume")));
        }
        let (capacity, snapshot) = match record.zip(self.store.taken_snapshot(&id, &volume).await?) {
            Some((record, snapshot)) => (record.capacity, snapshot),
            None => {
                let capacity = self.existing_volume(&volume).await?.capacity;
                (capacity, self.store.create_snapshot(&id, &SnapshotRecord { volume, capacity }).await?)
            }
        };
        let nanos = snapshot.created.signed_nanos();
        let created = created_snapshot::Time {
            seconds: nanos.div_euclid(NANOS_PER_SECOND),
            nanos: nanos.rem_euclid(NANOS_PER_SECOND) as i32,
        };
        let snapshot = created_snapshot::Snapshot {
            size_bytes: capacity.cast_signed(),
            id: id.to_string(),
            volume_id: request.volume_id,
            created: Some(created),
            is_ready: true,
        };
        Ok(CreatedSnapshot { snapshot: Some(snapshot) })
    }

    async fn remove_snapshot(self, request: DeleteRequest) -> Result<Empty, Status> {
        let Some(id) = ResourceId::parse("snapshot ID", &request.id)? else { return Ok(Empty {}) };
        let _lock = self.lock_snapshot(&id)?;
        if let Some(SnapshotRecord { volume, .. }) = self.store.snapshot(&id).await? {
            let _lock = self.lock_volume(&volume)?;
            self.store.delete_snapshot(&id, &volume).await?;
        }
        Ok(Empty {})
    }
}

#[tonic::async_trait]
impl Controller for ControllerService {
    async fn controller_get_capabilities(&self, _: Request<Empty>) -> RpcResult<ServiceCapabilities> {
        Ok(Response::new(ServiceCapabilities::of(&[
            CREATE_DELETE_VOLUME,
            CREATE_DELETE_SNAPSHOT,
            CLONE_VOLUME,
            EXPAND_VOLUME,
        ])))
    }

    async fn create_volume(&self, request: Request<CreateVolumeRequest>) -> RpcResult<CreatedVolume> {
        self.run("CreateVolume", |service| service.create(request.into_inner())).await
    }

    async fn delete_volume(&self, request: Request<DeleteRequest>) -> RpcResult<Empty> {
        self.run("DeleteVolume", |service| service.delete(request.into_inner())).await
    }

    async fn controller_expand_volume(&self, request: Request<ExpandRequest>) -> RpcResult<ExpandedVolume> {
        self.run("ControllerExpandVolume", |service| service.expand(request.into_inner())).await
    }

    async fn validate_volume_capabilities(&self, request: Request<ValidateRequest>) -> RpcResult<Validation> {
        let ValidateRequest { volume_id, capabilities } = request.into_inner();
        let unsupported = request::unsupported(&capabilities)?;
        self.existing_volume(&ResourceId::existing("volume ID", &volume_id)?).await?;
        let confirmed = unsupported.is_none().then_some(validation::Confirmation { capabilities });
        Ok(Response::new(Validation { confirmed, message: unsupported.unwrap_or_default() }))
    }

    async fn create_snapshot(&self, request: Request<CreateSnapshotRequest>) -> RpcResult<CreatedSnapshot> {
        self.run("CreateSnapshot", |service| service.take_snapshot(request.into_inner())).await
    }

    async fn delete_snapshot(&self, request: Request<DeleteRequest>) -> RpcResult<Empty> {
        self.run("DeleteSnapshot", |service| service.remove_snapshot(request.into_inner())).await
    }
}
