//! Volumes and snapshots in the cluster, as docs/formats/csi.md describes them.
//!
//! A record is written after its volume is complete and removed before its data, so every operation can be repeated after a crash. The
//! caller must not run two operations on one volume at a time.

use client::{Client, CreateOptions, MkdirOptions, Quota, Snapshot, TransferProgress};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tonic::Status;
use types::{Code, Path, Reason};

use crate::id::{DATA_DIRECTORY, ResourceId};

const VOLUMES: &str = "volumes";
const VOLUME_RECORDS: &str = "volume-records";
const SNAPSHOT_RECORDS: &str = "snapshot-records";
/// The snapshot that exists on both volumes during a clone. No ID contains a dot.
const CLONE_SNAPSHOT: &str = "clone.tmp";
const MAX_SNAPSHOTS: u32 = 1024;
const MAX_RECORD: usize = 4096;

/// The content with which a volume was created.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum VolumeSource {
    Snapshot(ResourceId),
    Volume(ResourceId),
}

/// The proof that a volume exists.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VolumeRecord {
    pub(crate) capacity: u64,
    pub(crate) source: Option<VolumeSource>,
}

/// The place of a snapshot, and the capacity of its volume when it was taken.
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
    /// Creates the directories if they are missing. Only the superuser may enter that of the volumes, in which all files are shared.
    pub(crate) async fn open(client: Client, root: Path) -> Result<Self, Status> {
        let store = Self { client, root };
        store
            .client
            .mkdir(&store.root, MkdirOptions { parents: true, ..MkdirOptions::default() })
            .await
            .map_err(status)?;
        for name in [VOLUMES, VOLUME_RECORDS, SNAPSHOT_RECORDS] {
            let private = MkdirOptions { parents: true, mode: 0o700, ..MkdirOptions::default() };
            store.client.mkdir(store.path(&[name])?, private).await.map_err(status)?;
        }
        Ok(store)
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
        let (directory, data) = (self.directory(id)?, self.path(&[VOLUMES, id.as_str(), DATA_DIRECTORY])?);
        self.client
            .mkdir(&directory, MkdirOptions { parents: true, ..MkdirOptions::default() })
            .await
            .map_err(status)?;
        self.client.allow_snapshots(&directory, MAX_SNAPSHOTS).await.map_err(status)?;
        found(self.client.delete(&data, true).await)?;
        match record.source.as_ref().zip(origin) {
            Some((source, origin)) => self.copy(source, &self.directory(origin)?, &directory).await?,
            None => drop(
                self.client
                    .mkdir(&data, MkdirOptions { mode: 0o777, ..MkdirOptions::default() })
                    .await
                    .map_err(status)?,
            ),
        }
        self.save_volume(id, record).await
    }

    /// Applies the capacity of a record, and writes it.
    pub(crate) async fn save_volume(&self, id: &ResourceId, record: &VolumeRecord) -> Result<(), Status> {
        let directory = self.directory(id)?;
        let policy = self.client.directory_policy(&directory).await.map_err(status)?;
        let replicas = policy.replication.map_or(self.client.defaults().replication, |(count, _)| count);
        let quota = Quota { raw_bytes: Some(record.capacity.saturating_mul(replicas.into())), inodes: None };
        self.client.set_quota(&directory, quota).await.map_err(status)?;
        self.write_record(VOLUME_RECORDS, id, record).await
    }

    /// Deletes a volume, if it exists. Its snapshots stay.
    pub(crate) async fn delete_volume(&self, id: &ResourceId) -> Result<(), Status> {
        found(self.client.delete(self.path(&[VOLUME_RECORDS, id.as_str()])?, false).await)?;
        found(self.client.delete(self.path(&[VOLUMES, id.as_str(), DATA_DIRECTORY])?, true).await)?;
        self.remove_unused_directory(id).await
    }

    /// Returns the snapshot of the cluster for an ID. It may be missing although its record exists.
    pub(crate) async fn taken_snapshot(
        &self,
        id: &ResourceId,
        volume: &ResourceId,
    ) -> Result<Option<Snapshot>, Status> {
        found(self.client.snapshot(self.directory(volume)?, id.as_str()).await)
    }

    pub(crate) async fn create_snapshot(&self, id: &ResourceId, record: &SnapshotRecord) -> Result<Snapshot, Status> {
        self.write_record(SNAPSHOT_RECORDS, id, record).await?;
        self.client.create_snapshot(self.directory(&record.volume)?, id.as_str()).await.map_err(status)
    }

    pub(crate) async fn delete_snapshot(&self, id: &ResourceId, volume: &ResourceId) -> Result<(), Status> {
        found(self.client.delete_snapshot(self.directory(volume)?, id.as_str()).await)?;
        if self.volume(volume).await?.is_none() {
            self.remove_unused_directory(volume).await?;
        }
        found(self.client.delete(self.path(&[SNAPSHOT_RECORDS, id.as_str()])?, false).await).map(drop)
    }

    /// Copies from a snapshot, so that the clone of a volume in use is that of one instant.
    async fn copy(&self, source: &VolumeSource, origin: &Path, target: &Path) -> Result<(), Status> {
        let snapshot = match source {
            VolumeSource::Snapshot(id) => self.client.snapshot(origin, id.as_str()).await.map_err(status)?,
            VolumeSource::Volume(_) => self.temporary_snapshot(origin).await?,
        };
        let empty = self.temporary_snapshot(target).await?;
        let copied = self.client.clone_snapshot(&snapshot, &empty, &TransferProgress::default()).await;
        for temporary in [snapshot, empty].iter().filter(|snapshot| snapshot.name == CLONE_SNAPSHOT) {
            self.client.delete_snapshot(temporary.directory, CLONE_SNAPSHOT).await.map_err(status)?;
        }
        copied.map_err(status)
    }

    async fn temporary_snapshot(&self, directory: &Path) -> Result<Snapshot, Status> {
        found(self.client.delete_snapshot(directory, CLONE_SNAPSHOT).await)?;
        self.client.create_snapshot(directory, CLONE_SNAPSHOT).await.map_err(status)
    }

    /// Removes the directory of a deleted volume, unless it has snapshots.
    async fn remove_unused_directory(&self, id: &ResourceId) -> Result<(), Status> {
        let directory = self.directory(id)?;
        found(self.client.delete_snapshot(&directory, CLONE_SNAPSHOT).await)?;
        if found(self.client.snapshots(&directory).await)?.flatten().is_none_or(|snapshots| snapshots.count == 0) {
            found(self.client.delete(&directory, true).await)?;
        }
        Ok(())
    }

    async fn read_record<T: DeserializeOwned>(&self, kind: &str, id: &ResourceId) -> Result<Option<T>, Status> {
        let path = self.path(&[kind, id.as_str()])?;
        let Some(file) = found(self.client.open(&path).await)? else { return Ok(None) };
        let mut content = vec![0; MAX_RECORD];
        let length = file.read_at(0, &mut content).await.map_err(status)?;
        serde_json::from_slice(&content[..length])
            .map(Some)
            .map_err(|error| Status::internal(format!("{path} is damaged: {error}")))
    }

    async fn write_record(&self, kind: &str, id: &ResourceId, record: &impl Serialize) -> Result<(), Status> {
        let content = serde_json::to_vec(record).expect("a record has only strings and numbers");
        let options = CreateOptions { overwrite: true, atomic: true, ..CreateOptions::default() };
        self.client.put(self.path(&[kind, id.as_str()])?, content.into(), options).await.map(drop).map_err(status)
    }

    fn directory(&self, id: &ResourceId) -> Result<Path, Status> {
        self.path(&[VOLUMES, id.as_str()])
    }

    fn path(&self, names: &[&str]) -> Result<Path, Status> {
        let bytes = [&self.root.to_bytes(), b"/".as_slice(), names.join("/").as_bytes()].concat();
        Path::parse(&bytes).map_err(|error| Status::internal(format!("{}: {error}", self.root)))
    }
}

fn found<T>(result: Result<T, client::Error>) -> Result<Option<T>, Status> {
    match result {
        Err(error) if error.code() == Code::NotFound => Ok(None),
        result => result.map(Some).map_err(status),
    }
}

fn status(error: client::Error) -> Status {
    let code = match error.errno() {
        _ if error.reason() == Some(Reason::SafeMode) => tonic::Code::Unavailable,
        libc::EACCES | libc::EPERM | libc::EROFS => tonic::Code::PermissionDenied,
        libc::EDQUOT | libc::ENOSPC => tonic::Code::ResourceExhausted,
        libc::EAGAIN | libc::ETIMEDOUT => tonic::Code::Unavailable,
        libc::EOPNOTSUPP => tonic::Code::FailedPrecondition,
        _ => tonic::Code::Internal,
    };
    Status::new(code, error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_keep_their_format() {
        let id = |name| ResourceId::for_name(name).expect("an ID");
        let volume = VolumeRecord { capacity: 7, source: Some(VolumeSource::Snapshot(id("s"))) };
        assert_eq!(serde_json::to_string(&volume).expect("JSON"), r#"{"capacity":7,"source":{"snapshot":"s"}}"#);
        let snapshot = SnapshotRecord { volume: id("v"), capacity: 7 };
        assert_eq!(serde_json::to_string(&snapshot).expect("JSON"), r#"{"volume":"v","capacity":7}"#);
        assert!(serde_json::from_str::<SnapshotRecord>(r#"{"volume":"../v","capacity":7}"#).is_err());
    }
}
