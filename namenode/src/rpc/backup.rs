//! Streams a backup of the metadata. See [`crate::state::backup`] for the format.

use std::sync::Arc;
use std::time::Duration;

use namespace::command::RecordBackup;
use proto::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tracing::{info, warn};
use types::Timestamp;

use super::snapshots::{CHUNKS_IN_FLIGHT, send};
use super::{ServiceContext, jobs};
use crate::state::backup;
use crate::state::raft::SnapshotExport;
use crate::state::store::StoreError;

/// The interval at which the checkpoint is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The timeout for creating the checkpoint, without the time for reading all its rows at [`MIN_READ_RATE`].
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(600);
/// Bytes of tables a second. A busy hard disk is still faster.
const MIN_READ_RATE: u64 = 2 << 20;
/// The interval of the empty chunks that keep the client waiting meanwhile. Its timeout is ten minutes.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(300);
const RECORD_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) type Chunks = ReceiverStream<Result<v1::BackupChunk, Status>>;

/// Starts streaming a state that includes everything applied so far. A follower may lack the latest changes, so it
/// refuses unless `any_member` is set.
pub(super) fn start(service: &Arc<ServiceContext>, any_member: bool) -> Result<Chunks, Status> {
    if !any_member && !service.state.raft.leadership().serving {
        return Err(Status::failed_precondition("this member is not the leader"));
    }
    let (chunks, stream) = mpsc::channel(CHUNKS_IN_FLIGHT);
    let service = service.clone();
    service.clone().lifetime.tasks.spawn(async move {
        let started = service.now();
        record_backup(&service, None).await;
        let mut master_keys = service.keyring.table().master_keys();
        let timeout =
            CHECKPOINT_TIMEOUT + Duration::from_secs(service.state.progress.state_bytes.get() / MIN_READ_RATE);
        let checkpoint = tokio::select! {
            checkpoint = tokio::time::timeout(timeout, wait_for_checkpoint(&service)) => checkpoint,
            () = keep_alive(&chunks) => return,
        };
        let result = match checkpoint {
            Ok(Err(reason)) => Err(format!("the state of this namenode is damaged; see ashlar admin doctor: {reason}")),
            Ok(Ok(export)) => {
                // A rewrap may have run while the checkpoint was created.
                master_keys.extend(service.keyring.table().master_keys());
                let master_keys = master_keys.into_iter().collect();
                let sender_service = service.clone();
                let chunks = chunks.clone();
                let result =
                    tokio::task::spawn_blocking(move || send_all(&sender_service, &export, master_keys, &chunks)).await;
                result.unwrap_or_else(|error| Err(error.to_string()))
            }
            Err(_) => Err("cannot create a checkpoint of the state; see the namenode log".to_owned()),
        };
        match result {
            Ok(()) => record_backup(&service, Some(started)).await,
            Err(error) => {
                warn!(error, "backup incomplete");
                // The caller may be gone.
                let _ = chunks.send(Err(Status::aborted(error))).await;
            }
        }
    });
    Ok(ReceiverStream::new(stream))
}

/// Records the start or the completion of a backup, so that compaction retains its blocks. This fails without a leader
/// or below cluster level 3, but the backup is still useful then.
async fn record_backup(service: &ServiceContext, completed: Option<Timestamp>) {
    let recorded = tokio::time::timeout(RECORD_TIMEOUT, jobs::submit(service, RecordBackup { completed }.into())).await;
    if !matches!(recorded, Ok(Ok(_))) {
        info!(?recorded, "the backup is not recorded, so compaction does not retain its blocks");
    }
}

/// Sends empty chunks until the client has disconnected.
async fn keep_alive(chunks: &mpsc::Sender<Result<v1::BackupChunk, Status>>) {
    while tokio::time::timeout(KEEP_ALIVE_INTERVAL, chunks.closed()).await.is_err() {
        // A full channel already holds such chunks.
        let _ = chunks.try_send(Ok(v1::BackupChunk::default()));
    }
}

/// Returns a verified checkpoint, or the damage that prevents one.
async fn wait_for_checkpoint(service: &ServiceContext) -> Result<Arc<SnapshotExport>, String> {
    let min_index = service.state.progress.applied.get();
    loop {
        if let Some(reason) = service.state.store.damage() {
            return Err(reason);
        }
        if let Some(export) = service.state.exports.export_or_order(min_index) {
            return Ok(export);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn send_all(
    service: &ServiceContext,
    export: &SnapshotExport,
    mut master_keys: Vec<String>,
    chunks: &mpsc::Sender<Result<v1::BackupChunk, Status>>,
) -> Result<(), String> {
    let mut emit = |data| {
        chunks.blocking_send(Ok(v1::BackupChunk { data, master_keys: std::mem::take(&mut master_keys) })).is_ok()
    };
    let disconnect_error = || "the client disconnected".to_owned();
    if !emit(backup::header(&export.manifest)) {
        return Err(disconnect_error());
    }
    for file in &export.manifest.files {
        let mut checksum = crc32fast::Hasher::new();
        let mut emit = |data: Vec<u8>| {
            checksum.update(&data);
            emit(data)
        };
        let bytes_sent =
            send(service, export, file, 0, &mut emit).map_err(|error| format!("{}: {error}", file.name))?;
        if bytes_sent != file.length {
            return Err(if service.lifetime.stop.is_cancelled() {
                "the namenode is shutting down".to_owned()
            } else {
                disconnect_error()
            });
        }
        // A restore would refuse the backup.
        if checksum.finalize() != file.crc {
            let error = StoreError::Damaged(format!("{} has changed since it was verified", file.name));
            service.state.store.record_error(&error);
            return Err(error.to_string());
        }
    }
    info!(index = export.manifest.index, bytes = export.manifest.bytes(), "backup sent");
    Ok(())
}
