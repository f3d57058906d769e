//! Streams a backup of the metadata. See [`crate::state::backup`] for the format.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use namespace::command::RecordBackup;
use namespace::named_key::{NamedKeyTable, WrappedSecret};
use proto::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tracing::{info, warn};
use types::{ByteSize, Timestamp};

use super::snapshots::{CHUNKS_IN_FLIGHT, send};
use super::status::space;
use super::{ServiceContext, jobs};
use crate::state::backup;
use crate::state::raft::SnapshotExport;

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
        let earlier_keys = service.keyring.table();
        let copy = tokio::select! {
            copy = copy_state(&service, &chunks) => copy,
            () = keep_alive(&chunks) => return,
        };
        let result = match copy {
            Err(error) => Err(error),
            Ok(copy) => {
                // A rewrap may have run while the checkpoint was created.
                let master_keys = name_master_keys([earlier_keys, service.keyring.table()]);
                let (service, chunks) = (service.clone(), chunks.clone());
                let result = tokio::task::spawn_blocking(move || send_all(&service, &copy, master_keys, &chunks)).await;
                result.unwrap_or_else(|error| Err(error.to_string()))
            }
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

/// Returns a chunk without data that names the master keys of these tables.
fn name_master_keys(tables: [Arc<NamedKeyTable>; 2]) -> v1::BackupChunk {
    let secrets = || tables.iter().flat_map(|table| table.versions.values()).map(|version| &version.wrapped);
    let names: BTreeSet<_> = secrets().map(|wrapped| wrapped.master_key.clone()).collect();
    let versions: BTreeSet<_> = secrets().map(WrappedSecret::master_key_version).collect();
    v1::BackupChunk {
        data: Vec::new(),
        master_keys: names.into_iter().collect(),
        master_key_versions: versions.into_iter().collect(),
    }
}

/// Returns a store with only the live rows. A checkpoint would also have replaced plaintext and destroyed keys.
async fn copy_state(
    service: &Arc<ServiceContext>,
    chunks: &mpsc::Sender<Result<v1::BackupChunk, Status>>,
) -> Result<SnapshotExport, String> {
    let timeout = CHECKPOINT_TIMEOUT + Duration::from_secs(service.state.progress.state_bytes.get() / MIN_READ_RATE);
    let checkpoint = tokio::time::timeout(timeout, wait_for_checkpoint(service))
        .await
        .map_err(|_| "cannot create a checkpoint of the state; see the namenode log")?
        .map_err(|reason| format!("the state of this namenode is damaged; see ashlar admin doctor: {reason}"))?;
    check_space(service, checkpoint.manifest.bytes())?;
    let (stop, chunks) = (service.lifetime.stop.clone(), chunks.clone());
    let copy = move || checkpoint.copy_live_rows(&|| stop.is_cancelled() || chunks.is_closed());
    let result = service.lifetime.tasks.spawn_blocking(copy).await.map_err(|error| error.to_string())?;
    result.map_err(|error| error.to_string())
}

/// Fails unless a copy of the state leaves room for the log. A namenode stops when its disk is full.
fn check_space(service: &ServiceContext, state_bytes: u64) -> Result<(), String> {
    let dir = &service.member.config.settings.member.dir;
    let (capacity, free) = space(dir);
    let needed = ByteSize::new(state_bytes + state_bytes / 4);
    if capacity == 0 || free >= needed.get() {
        return Ok(());
    }
    Err(format!("a backup needs {} of free space in {} for a temporary copy", needed.human(), dir.display()))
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
    mut master_keys: v1::BackupChunk,
    chunks: &mpsc::Sender<Result<v1::BackupChunk, Status>>,
) -> Result<(), String> {
    let mut emit =
        |data| chunks.blocking_send(Ok(v1::BackupChunk { data, ..std::mem::take(&mut master_keys) })).is_ok();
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
            return Err(format!("{} has changed since it was written; check the disk of this namenode", file.name));
        }
    }
    info!(index = export.manifest.index, bytes = export.manifest.bytes(), "backup sent");
    Ok(())
}
