//! The controller service: creates, expands and deletes volumes and snapshots.

use std::time::Duration;

use async_recursion::async_recursion as boxed;
use client::Client;
use futures::{StreamExt as _, stream};
use tonic::{Request, Response, Status};
use tracing::{info, warn};
use types::Path;

use crate::id::ResourceId;
use crate::parameters::{self, VolumeParameters};
use crate::pending::{OperationGuard, PendingOperations};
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
/// The time between two queries of the cluster's default replication.
const REPLICATION_POLL: Duration = Duration::from_secs(30);
/// The time between two reports of a problem. A namenode keeps one for 15 seconds.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// The maximum number of volumes whose records are applied concurrently.
const CONCURRENT_VOLUMES: usize = 16;

/// A validated request to create a volume.
#[derive(Debug)]
struct VolumeSpec {
    id: ResourceId,
    parameters: VolumeParameters,
    bounds: CapacityBounds,
    source: Option<VolumeSource>,
}

impl VolumeSpec {
    fn parse(request: &CreateVolumeRequest) -> Result<Self, Status> {
        let id = ResourceId::for_name(&request.name)?;
        request::unsupported(&request.capabilities)?.map_or(Ok(()), |reason| Err(Status::invalid_argument(reason)))?;
        let parameters = VolumeParameters::parse(&request.parameters)?;
        parameters::refuse_all(&request.mutable_parameters)?;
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
        Ok(Self { id, parameters, bounds, source })
    }

    /// Returns the capacity of the existing volume of this name, or `ALREADY_EXISTS` if it does not match the request.
    fn accept_existing(&self, record: &VolumeRecord) -> Result<u64, Status> {
        if record.source == self.source && record.parameters == self.parameters && self.bounds.contains(record.capacity)
        {
            return Ok(record.capacity);
        }
        Err(Status::already_exists(format!("volume {} exists with another capacity, source or parameter", self.id)))
    }
}

/// The controller service. Only one may run for a directory, and its client must be the superuser.
#[derive(Debug, Clone)]
pub struct ControllerService {
    store: VolumeStore,
    pending: PendingOperations,
    applied_at_start: AppliedRecords,
}

/// The result of applying the records of the volumes.
#[derive(Debug, Clone, Default)]
struct AppliedRecords {
    /// The default replication with which that was done.
    replication: Option<u8>,
    failures: Vec<(ResourceId, Status)>,
}

impl AppliedRecords {
    /// Describes the failures, apart from volumes that were only busy.
    fn problem(&self) -> Option<String> {
        let mut failures = self.failures.iter().filter(|(_, status)| status.code() != tonic::Code::Aborted);
        let (id, status) = failures.next()?;
        let volumes = types::count(1 + failures.count() as u64, "volume", "volumes");
        Some(format!("it cannot apply the settings of {volumes}, such as {id}: {}", status.message()))
    }
}

impl ControllerService {
    /// Prepares the directory `root` of the cluster, and applies the records of its volumes.
    #[boxed]
    pub async fn open(client: Client, root: Path) -> Result<Self, Status> {
        let store = VolumeStore::open(client, root).await?;
        let service =
            Self { store, pending: PendingOperations::default(), applied_at_start: AppliedRecords::default() };
        Ok(Self { applied_at_start: service.apply_records(&service.applied_at_start).await?, ..service })
    }

    /// Reapplies all records whenever the default replication changes. It retries and reports those that fail. Never returns.
    pub(crate) async fn maintain(self) {
        let mut applied = self.applied_at_start.clone();
        loop {
            for _ in 0..REPLICATION_POLL.as_secs() / REPORT_INTERVAL.as_secs() {
                if let Some(problem) = applied.problem() {
                    self.store.report_problem(&problem).await;
                }
                tokio::time::sleep(REPORT_INTERVAL).await;
            }
            match self.apply_records(&applied).await {
                Ok(result) => applied = result,
                Err(status) => warn!(error = status.message(), "cannot check the volumes"),
            }
        }
    }

    /// Applies all records if the default replication has changed, and otherwise those that have failed.
    #[boxed]
    async fn apply_records(&self, earlier: &AppliedRecords) -> Result<AppliedRecords, Status> {
        let replication = self.store.default_replication().await?;
        let volumes = if earlier.replication == Some(replication) {
            earlier.failures.iter().map(|(id, _)| id.clone()).collect()
        } else {
            self.store.volumes().await?
        };
        let apply = |id: ResourceId| async move {
            let result = match self.lock_volume(&id) {
                Ok(_lock) => self.store.apply_record(&id, replication).await,
                Err(busy) => Err(busy),
            };
            let status = result.err()?;
            warn!(volume = %id, error = status.message(), "cannot apply the record");
            Some((id, status))
        };
        let results: Vec<_> = stream::iter(volumes).map(apply).buffered(CONCURRENT_VOLUMES).collect().await;
        Ok(AppliedRecords { replication: Some(replication), failures: results.into_iter().flatten().collect() })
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

    fn lock_volume(&self, id: &ResourceId) -> Result<OperationGuard, Status> {
        self.pending.begin(format!("volume {id}"))
    }

    fn lock_snapshot(&self, id: &ResourceId) -> Result<OperationGuard, Status> {
        self.pending.begin(format!("snapshot {id}"))
    }

    async fn existing_volume(&self, id: &ResourceId) -> Result<VolumeRecord, Status> {
        self.store.volume(id).await?.ok_or_else(|| Status::not_found(format!("volume {id} does not exist")))
    }

    /// Locks the source of a new volume, and returns the volume that holds it, with its capacity.
    async fn lock_source(&self, source: &VolumeSource) -> Result<(OperationGuard, ResourceId, u64), Status> {
        match source {
            VolumeSource::Volume(id) => {
                Ok((self.lock_volume(id)?, id.clone(), self.existing_volume(id).await?.capacity))
            }
            VolumeSource::Snapshot(id) => {
                let lock = self.lock_snapshot(id)?;
                let missing = || Status::not_found(format!("snapshot {id} does not exist"));
                let SnapshotRecord { volume, capacity } = self.store.snapshot(id).await?.ok_or_else(missing)?;
                self.store.cluster_snapshot(id, &volume).await?.ok_or_else(missing)?;
                Ok((lock, volume, capacity))
            }
        }
    }

    async fn create(self, request: CreateVolumeRequest) -> Result<CreatedVolume, Status> {
        let spec = VolumeSpec::parse(&request)?;
        let id = &spec.id;
        let _lock = self.lock_volume(id)?;
        let capacity = match self.store.volume(id).await? {
            Some(record) => spec.accept_existing(&record)?,
            None => {
                let VolumeSpec { parameters, bounds, source, .. } = spec;
                let origin = match &source {
                    Some(source) => Some(self.lock_source(source).await?),
                    None => None,
                };
                let capacity = bounds.choose(origin.as_ref().map_or(0, |(_, _, capacity)| *capacity))?;
                let origin_volume = origin.as_ref().map(|(_, volume, _)| volume);
                self.store.create_volume(id, &VolumeRecord { capacity, source, parameters }, origin_volume).await?;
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
        parameters::refuse_all(&request.parameters)?;
        let _locks = (self.lock_snapshot(&id)?, self.lock_volume(&volume)?);
        let record = self.store.snapshot(&id).await?;
        if record.as_ref().is_some_and(|record| record.volume != volume) {
            return Err(Status::already_exists(format!("snapshot {id} exists for another volume")));
        }
        let (capacity, snapshot) = match record.zip(self.store.cluster_snapshot(&id, &volume).await?) {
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
        Ok(Response::new(ServiceCapabilities::new(&[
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

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use tonic::Code;

    use super::*;
    use crate::proto::content_source::Reference;
    use crate::proto::{CapacityRange, ContentSource, VolumeCapability};

    fn valid() -> CreateVolumeRequest {
        CreateVolumeRequest {
            name: "v".to_owned(),
            capacity: Some(CapacityRange { required_bytes: 5, limit_bytes: 9 }),
            capabilities: vec![VolumeCapability::file_system(1, &[])],
            ..CreateVolumeRequest::default()
        }
    }

    fn from_snapshot(id: &str) -> CreateVolumeRequest {
        let origin = Some(Origin::Snapshot(Reference { id: id.to_owned() }));
        CreateVolumeRequest { source: Some(ContentSource { origin }), ..valid() }
    }

    fn replication() -> HashMap<String, String> {
        [("replication".to_owned(), "2".to_owned())].into()
    }

    #[test]
    fn invalid_create_request_returns_csi_error_code() {
        let writer = VolumeCapability::file_system(1, &[]);
        let block = VolumeCapability { mount: None, ..writer };
        for (request, expected) in [
            (CreateVolumeRequest { name: String::new(), ..valid() }, Code::InvalidArgument),
            (CreateVolumeRequest { capabilities: Vec::new(), ..valid() }, Code::InvalidArgument),
            (CreateVolumeRequest { capabilities: vec![writer, block], ..valid() }, Code::InvalidArgument),
            (CreateVolumeRequest { mutable_parameters: replication(), ..valid() }, Code::InvalidArgument),
            (CreateVolumeRequest { source: Some(ContentSource::default()), ..valid() }, Code::InvalidArgument),
            (from_snapshot(""), Code::InvalidArgument),
            (from_snapshot("../s"), Code::NotFound),
        ] {
            assert_eq!(VolumeSpec::parse(&request).expect_err("invalid").code(), expected, "{request:?}");
        }
    }

    #[test]
    fn repeated_create_requires_compatible_volume() {
        for (request, capacity, expected) in [
            (valid(), 5, Ok(5)),
            (valid(), 9, Ok(9)),
            (CreateVolumeRequest { capacity: None, ..valid() }, 10, Ok(10)),
            (valid(), 4, Err(Code::AlreadyExists)),
            (valid(), 10, Err(Code::AlreadyExists)),
            (from_snapshot("s"), 5, Err(Code::AlreadyExists)),
            (CreateVolumeRequest { parameters: replication(), ..valid() }, 5, Err(Code::AlreadyExists)),
        ] {
            let record = VolumeRecord { capacity, source: None, parameters: VolumeParameters::default() };
            let accepted = VolumeSpec::parse(&request).expect("valid").accept_existing(&record);
            assert_eq!(accepted.map_err(|status| status.code()), expected, "{request:?}, {capacity}");
        }
    }
}
