//! Volumes and snapshots in the cluster, as docs/formats/csi.md describes them.
//!
//! A record is written after its volume is complete and removed before its data, so every operation can be repeated after a crash. The
//! caller must not run two operations on one volume at a time.

use client::{
    Client, CreateOptions, DirectorySetting, MkdirOptions, PATH_CHECKS_ATTRIBUTE, Quota, Snapshot, TransferProgress,
    XattrMode,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tonic::Status;
use types::limits::MAX_SNAPSHOTS;
use types::{Code, ErrorClass, Path, Reason};

use crate::id::{DATA_DIRECTORY, ResourceId};
use crate::parameters::VolumeParameters;

const VOLUMES: &str = "volumes";
const VOLUME_RECORDS: &str = "volume-records";
const SNAPSHOT_RECORDS: &str = "snapshot-records";
/// The snapshot that exists on both volumes during a clone. No ID contains a dot.
const CLONE_SNAPSHOT: &str = "clone.tmp";
const MAX_RECORD: usize = 4096;

/// The content with which a volume was created.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum VolumeSource {
    Snapshot(ResourceId),
    Volume(ResourceId),
}

/// The stored record of a volume. A volume exists if and only if it has one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VolumeRecord {
    pub(crate) capacity: u64,
    pub(crate) source: Option<VolumeSource>,
    #[serde(flatten)]
    pub(crate) parameters: VolumeParameters,
}

/// The stored record of a snapshot: its volume, and the capacity of that volume when the snapshot was taken.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SnapshotRecord {
    pub(crate) volume: ResourceId,
    pub(crate) capacity: u64,
}

/// The directory of a driver in the cluster.
#[derive(Debug, Clone)]
pub(crate) struct VolumeStore {
    client: Client,
    root: Path,
}

impl VolumeStore {
    /// Creates the directories if they are missing. They are restricted to the superuser, because the volumes in them
    /// are world-writable.
    pub(crate) async fn open(client: Client, root: Path) -> Result<Self, Status> {
        let store = Self { client, root };
        store
            .client
            .mkdir(&store.root, MkdirOptions { parents: true, ..MkdirOptions::default() })
            .await
            .map_err(to_status)?;
        for name in [VOLUMES, VOLUME_RECORDS, SNAPSHOT_RECORDS] {
            let private = MkdirOptions { parents: true, mode: 0o700, ..MkdirOptions::default() };
            store.client.mkdir(store.path(&[name])?, private).await.map_err(to_status)?;
        }
        // Pods reach their volumes through bind mounts, and could not pass the private directory above them.
        let volumes = store.path(&[VOLUMES])?;
        store.client.set_xattr(volumes, PATH_CHECKS_ATTRIBUTE, b"kernel", XattrMode::Any).await.map_err(to_status)?;
        Ok(store)
    }

    /// Returns the IDs of all volumes.
    pub(crate) async fn volumes(&self) -> Result<Vec<ResourceId>, Status> {
        let mut listing = self.client.list(self.path(&[VOLUME_RECORDS])?).await.map_err(to_status)?;
        let mut ids = Vec::new();
        while let Some(page) = listing.next_page().await.map_err(to_status)? {
            ids.extend(page.iter().filter_map(|entry| ResourceId::try_from(entry.name.to_string()).ok()));
        }
        Ok(ids)
    }

    /// Queries the cluster's current default replication. The client's cached value may be stale.
    pub(crate) async fn default_replication(&self) -> Result<u8, Status> {
        Ok(self.client.admin().writable(None).await.map_err(to_status)?.replication)
    }

    pub(crate) async fn volume(&self, id: &ResourceId) -> Result<Option<VolumeRecord>, Status> {
        self.read_record(VOLUME_RECORDS, id).await
    }

    pub(crate) async fn snapshot(&self, id: &ResourceId) -> Result<Option<SnapshotRecord>, Status> {
        self.read_record(SNAPSHOT_RECORDS, id).await
    }

    /// Creates a volume that has no record. `origin` is the volume that holds the source of the record, if there is one.
    pub(crate) async fn create_volume(
        &self,
        id: &ResourceId,
        record: &VolumeRecord,
        origin: Option<&ResourceId>,
    ) -> Result<(), Status> {
        let directory = self.directory(id)?;
        let data = self.path(&[VOLUMES, id.as_str(), DATA_DIRECTORY])?;
        self.client
            .mkdir(&directory, MkdirOptions { parents: true, ..MkdirOptions::default() })
            .await
            .map_err(to_status)?;
        let prepare = async {
            self.apply_settings(&directory, &record.parameters).await?;
            self.apply_key(&directory, &record.parameters).await
        };
        if let Err(error) = prepare.await {
            // The caller does not delete a volume whose creation was refused.
            self.remove_unused_directory(id).await?;
            return Err(error);
        }
        if_exists(self.client.delete(&data, true).await)?;
        match record.source.as_ref().zip(origin) {
            Some((source, origin)) => {
                let copied = self.copy(source, &self.directory(origin)?, &directory).await;
                if copied.as_ref().is_err_and(|status| status.code() == tonic::Code::FailedPrecondition) {
                    self.remove_unused_directory(id).await?;
                }
                copied?;
            }
            None => drop(
                self.client
                    .mkdir(&data, MkdirOptions { mode: 0o777, ..MkdirOptions::default() })
                    .await
                    .map_err(to_status)?,
            ),
        }
        self.save_volume(id, record).await
    }

    /// Applies the capacity of a record, and writes it.
    pub(crate) async fn save_volume(&self, id: &ResourceId, record: &VolumeRecord) -> Result<(), Status> {
        self.raise_quota(&self.directory(id)?, record.capacity, self.default_replication().await?).await?;
        self.write_record(VOLUME_RECORDS, id, record).await
    }

    /// Applies the settings and quota in a volume's record. A mirror or copy of the driver's directory lacks some of
    /// them.
    pub(crate) async fn apply_record(&self, id: &ResourceId, default_replication: u8) -> Result<(), Status> {
        let Some(record) = self.volume(id).await? else { return Ok(()) };
        let directory = self.directory(id)?;
        self.apply_settings(&directory, &record.parameters).await?;
        self.raise_quota(&directory, record.capacity, default_replication).await?;
        // An operator, or a mirror with a mapping of keys, may have given the volume another key.
        if record.parameters.key.is_some()
            && self.client.status(&directory).await.map_err(to_status)?.encryption_key.is_none()
        {
            self.apply_key(&directory, &record.parameters).await?;
        }
        Ok(())
    }

    /// Shows a problem of the controller in `status` and `doctor`.
    pub(crate) async fn report_problem(&self, problem: &str) {
        let name = format!("the CSI controller of {}", self.root);
        let remedy = "correct the record of that volume, or create the class or key that it names";
        if let Err(error) = self.client.admin().report_gateway_with_remedy(&name, Some(problem), Some(remedy)).await {
            tracing::debug!(%error, "cannot report the problem");
        }
    }

    async fn apply_key(&self, directory: &Path, parameters: &VolumeParameters) -> Result<(), Status> {
        let Some(key) = &parameters.key else { return Ok(()) };
        self.client.set_directory_key(directory, Some(key)).await.map_err(|error| parameter_error("key", error))
    }

    async fn apply_settings(&self, directory: &Path, parameters: &VolumeParameters) -> Result<(), Status> {
        if self.client.snapshots(directory).await.map_err(to_status)?.is_none() {
            self.client.allow_snapshots(directory, MAX_SNAPSHOTS).await.map_err(to_status)?;
        }
        if let Some(count) = parameters.replication {
            let setting = DirectorySetting::Replication(Some(count.get()));
            self.client
                .set_directory_policy(directory, setting)
                .await
                .map_err(|error| parameter_error("replication", error))?;
        }
        if let Some(class) = &parameters.storage_class {
            self.client
                .set_directory_class(directory, Some(class))
                .await
                .map_err(|error| parameter_error("storageClass", error))?;
        }
        Ok(())
    }

    /// Raises the quota to fit `capacity`. It is never lowered, because existing files keep their replicas.
    async fn raise_quota(&self, directory: &Path, capacity: u64, default_replication: u8) -> Result<(), Status> {
        let policy = self.client.directory_policy(directory).await.map_err(to_status)?;
        let replicas = policy.replication.map_or(default_replication, |(count, _)| count);
        let current = self.client.stat(directory).await.map_err(to_status)?;
        self.client.update_quota(current, |old| raised_quota(old, capacity, replicas)).await.map_err(to_status)?;
        Ok(())
    }

    /// Deletes a volume, if it exists. Its snapshots stay.
    pub(crate) async fn delete_volume(&self, id: &ResourceId) -> Result<(), Status> {
        if_exists(self.client.delete(self.path(&[VOLUME_RECORDS, id.as_str()])?, false).await)?;
        if_exists(self.client.delete(self.path(&[VOLUMES, id.as_str(), DATA_DIRECTORY])?, true).await)?;
        self.remove_unused_directory(id).await
    }

    /// Returns the snapshot of the cluster for an ID. It may be missing although its record exists.
    pub(crate) async fn cluster_snapshot(
        &self,
        id: &ResourceId,
        volume: &ResourceId,
    ) -> Result<Option<Snapshot>, Status> {
        if_exists(self.client.snapshot(self.directory(volume)?, id.as_str()).await)
    }

    pub(crate) async fn create_snapshot(&self, id: &ResourceId, record: &SnapshotRecord) -> Result<Snapshot, Status> {
        self.write_record(SNAPSHOT_RECORDS, id, record).await?;
        self.client.create_snapshot(self.directory(&record.volume)?, id.as_str()).await.map_err(to_status)
    }

    pub(crate) async fn delete_snapshot(&self, id: &ResourceId, volume: &ResourceId) -> Result<(), Status> {
        if_exists(self.client.delete_snapshot(self.directory(volume)?, id.as_str()).await)?;
        if self.volume(volume).await?.is_none() {
            self.remove_unused_directory(volume).await?;
        }
        if_exists(self.client.delete(self.path(&[SNAPSHOT_RECORDS, id.as_str()])?, false).await).map(drop)
    }

    /// Copies from a snapshot, so that the clone of a volume in use is consistent at one point in time.
    async fn copy(&self, source: &VolumeSource, origin: &Path, target: &Path) -> Result<(), Status> {
        let snapshot = match source {
            VolumeSource::Snapshot(id) => self.client.snapshot(origin, id.as_str()).await.map_err(to_status)?,
            VolumeSource::Volume(_) => self.temporary_snapshot(origin).await?,
        };
        let empty = self.temporary_snapshot(target).await?;
        let copied = self.client.clone_snapshot(&snapshot, &empty, &TransferProgress::default()).await;
        for temporary in [snapshot, empty].iter().filter(|snapshot| snapshot.name == CLONE_SNAPSHOT) {
            self.client.delete_snapshot(temporary.directory, CLONE_SNAPSHOT).await.map_err(to_status)?;
        }
        copied.map_err(to_status)
    }

    async fn temporary_snapshot(&self, directory: &Path) -> Result<Snapshot, Status> {
        if_exists(self.client.delete_snapshot(directory, CLONE_SNAPSHOT).await)?;
        self.client.create_snapshot(directory, CLONE_SNAPSHOT).await.map_err(to_status)
    }

    /// Removes the directory of a deleted volume, unless it has snapshots.
    async fn remove_unused_directory(&self, id: &ResourceId) -> Result<(), Status> {
        let directory = self.directory(id)?;
        if_exists(self.client.delete_snapshot(&directory, CLONE_SNAPSHOT).await)?;
        if if_exists(self.client.snapshots(&directory).await)?.flatten().is_none_or(|snapshots| snapshots.count == 0) {
            if_exists(self.client.delete(&directory, true).await)?;
        }
        Ok(())
    }

    async fn read_record<T: DeserializeOwned>(&self, kind: &str, id: &ResourceId) -> Result<Option<T>, Status> {
        let path = self.path(&[kind, id.as_str()])?;
        let Some(file) = if_exists(self.client.open(&path).await)? else { return Ok(None) };
        let mut content = vec![0; MAX_RECORD];
        let length = file.read_at(0, &mut content).await.map_err(to_status)?;
        serde_json::from_slice(&content[..length])
            .map(Some)
            .map_err(|error| Status::internal(format!("{path} is damaged: {error}")))
    }

    async fn write_record(&self, kind: &str, id: &ResourceId, record: &impl Serialize) -> Result<(), Status> {
        let content = serde_json::to_vec(record).expect("a record has only strings and numbers");
        let options = CreateOptions { overwrite: true, atomic: true, ..CreateOptions::default() };
        self.client.put(self.path(&[kind, id.as_str()])?, content.into(), options).await.map(drop).map_err(to_status)
    }

    fn directory(&self, id: &ResourceId) -> Result<Path, Status> {
        self.path(&[VOLUMES, id.as_str()])
    }

    fn path(&self, names: &[&str]) -> Result<Path, Status> {
        let bytes = [&self.root.to_bytes(), b"/".as_slice(), names.join("/").as_bytes()].concat();
        Path::parse(&bytes).map_err(|error| Status::internal(format!("{}: {error}", self.root)))
    }
}

/// Returns the quota for `capacity` with all replicas, or `None` if the current quota is at least as large.
fn raised_quota(current: Quota, capacity: u64, replicas: u8) -> Option<Quota> {
    let raw_bytes = Some(capacity.saturating_mul(replicas.into()));
    (current.raw_bytes < raw_bytes).then_some(Quota { raw_bytes, ..current })
}

fn if_exists<T>(result: Result<T, client::Error>) -> Result<Option<T>, Status> {
    match result {
        Err(error) if error.code() == Code::NotFound || error.reason() == Some(Reason::SnapshotsNotAllowed) => Ok(None),
        result => result.map(Some).map_err(to_status),
    }
}

fn parameter_error(parameter: &str, error: client::Error) -> Status {
    match error.code() {
        Code::InvalidArgument | Code::NotFound => Status::invalid_argument(format!("{parameter}: {error}")),
        _ => to_status(error),
    }
}

fn to_status(error: client::Error) -> Status {
    Status::new(status_code(error.class()), error.to_string())
}

fn status_code(error: ErrorClass) -> tonic::Code {
    match error.errno() {
        _ if matches!(error.reason(), Some(Reason::SafeMode | Reason::KeyUnavailable)) => tonic::Code::Unavailable,
        libc::EACCES | libc::EPERM | libc::EROFS => tonic::Code::PermissionDenied,
        libc::EDQUOT | libc::ENOSPC => tonic::Code::ResourceExhausted,
        libc::EAGAIN | libc::ETIMEDOUT => tonic::Code::Unavailable,
        libc::EOPNOTSUPP | libc::ENOKEY => tonic::Code::FailedPrecondition,
        _ => tonic::Code::Internal,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_format_is_stable() {
        let id = |name| ResourceId::for_name(name).expect("valid name");
        let parameters =
            VolumeParameters { replication: 2.try_into().ok(), storage_class: Some("COLD".to_owned()), key: None };
        for (source, parameters, text) in [
            (
                Some(VolumeSource::Snapshot(id("s"))),
                VolumeParameters::default(),
                r#"{"capacity":7,"source":{"snapshot":"s"}}"#,
            ),
            (None, parameters, r#"{"capacity":7,"source":null,"replication":2,"storage_class":"COLD"}"#),
            (
                None,
                VolumeParameters { key: Some("k".to_owned()), ..VolumeParameters::default() },
                r#"{"capacity":7,"source":null,"key":"k"}"#,
            ),
        ] {
            let volume = VolumeRecord { capacity: 7, source, parameters };
            assert_eq!(serde_json::to_string(&volume).expect("JSON"), text);
            assert_eq!(serde_json::from_str::<VolumeRecord>(text).expect("a record"), volume);
        }
        let snapshot = SnapshotRecord { volume: id("v"), capacity: 7 };
        assert_eq!(serde_json::to_string(&snapshot).expect("JSON"), r#"{"volume":"v","capacity":7}"#);
        assert!(serde_json::from_str::<SnapshotRecord>(r#"{"volume":"../v","capacity":7}"#).is_err());
    }

    #[test]
    fn quota_counts_replicas_and_is_never_lowered() {
        let quota = |raw_bytes| Quota { raw_bytes, inodes: Some(7) };
        let raised = |current| raised_quota(quota(current), 10, 3);
        assert_eq!([None, Some(29)].map(raised), [Some(quota(Some(30))); 2]);
        assert_eq!([Some(30), Some(31)].map(raised), [None; 2]);
    }

    #[test]
    fn cluster_errors_become_status_codes() {
        for (error, expected) in [
            (ErrorClass::from(Reason::SafeMode), tonic::Code::Unavailable),
            (Code::TimedOut.into(), tonic::Code::Unavailable),
            (Code::Unknown.into(), tonic::Code::Unavailable),
            (Code::Denied.into(), tonic::Code::PermissionDenied),
            (Reason::NotSuperuser.into(), tonic::Code::PermissionDenied),
            (Reason::ReadOnlySnapshot.into(), tonic::Code::PermissionDenied),
            (Reason::SnapshotLimit.into(), tonic::Code::ResourceExhausted),
            (Code::NoDatanodes.into(), tonic::Code::ResourceExhausted),
            (Code::NotSupported.into(), tonic::Code::FailedPrecondition),
            (Reason::KeyUnavailable.into(), tonic::Code::Unavailable),
            (Reason::KeyDisabled.into(), tonic::Code::FailedPrecondition),
            (Reason::KeyDestroyed.into(), tonic::Code::FailedPrecondition),
            (Code::Corrupt.into(), tonic::Code::Internal),
        ] {
            assert_eq!(status_code(error), expected, "{error:?}");
        }
    }
}
