//! A backup of the metadata, in one stream: see module [`crate::state::backup`].

use std::sync::Arc;
use std::time::Duration;

use namespace::command::RecordBackup;
use proto::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tracing::{info, warn};
use types::Timestamp;

use super::snapshots::{CHUNKS, send};
use super::{Service, jobs};
use crate::clock::wall_clock;
use crate::state::backup;
use crate::state::raft::Export;

/// Between two looks whether the checkpoint is made.
const LOOK: Duration = Duration::from_millis(50);
/// A checkpoint takes as long as its files take to be read once.
const PATIENCE: Duration = Duration::from_secs(600);
const RECORD_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) type Chunks = ReceiverStream<Result<v1::BackupChunk, Status>>;

/// Sends the state as of now, or later. A member that does not lead may lack the latest changes, and only serves those who accept that.
pub(super) fn start(service: &Arc<Service>, any_member: bool) -> Result<Chunks, Status> {
    if !any_member && !service.state.raft.leadership().serving {
        return Err(Status::failed_precondition("this member is not the leader"));
    }
    let (chunks, stream) = mpsc::channel(CHUNKS);
    let service = service.clone();
    service.clone().lifetime.tasks.spawn(async move {
        let started = wall_clock();
        record(&service, None).await;
        let sent = match tokio::time::timeout(PATIENCE, checkpoint(&service)).await {
            Ok(export) => {
                let sending = service.clone();
                let chunks = chunks.clone();
                let sent = tokio::task::spawn_blocking(move || send_all(&sending, &export, &chunks)).await;
                sent.unwrap_or_else(|error| Err(error.to_string()))
            }
            Err(_) => Err("cannot create a checkpoint of the state; see the namenode log".to_owned()),
        };
        match sent {
            Ok(()) => record(&service, Some(started)).await,
            Err(error) => {
                warn!(error, "backup incomplete");
                // The caller may be gone.
                let _ = chunks.send(Err(Status::aborted(error))).await;
            }
        }
    });
    Ok(ReceiverStream::new(stream))
}

/// Has compaction retain the blocks of this backup. A backup is still useful if that fails: without a leader, or below level 3.
async fn record(service: &Service, completed: Option<Timestamp>) {
    let recorded = tokio::time::timeout(RECORD_TIMEOUT, jobs::order(service, RecordBackup { completed }.into())).await;
    if !matches!(recorded, Ok(Ok(_))) {
        info!(?recorded, "the backup is not recorded, so compaction does not retain its blocks");
    }
}

async fn checkpoint(service: &Service) -> Arc<Export> {
    let least = service.state.progress.applied.get();
    loop {
        if let Some(export) = service.state.exports.export_or_order(least) {
            return export;
        }
        tokio::time::sleep(LOOK).await;
    }
}

fn send_all(
    service: &Service,
    export: &Export,
    chunks: &mpsc::Sender<Result<v1::BackupChunk, Status>>,
) -> Result<(), String> {
    let mut give = |data| chunks.blocking_send(Ok(v1::BackupChunk { data })).is_ok();
    let gone = || "the client disconnected".to_owned();
    if !give(backup::header(&export.manifest)) {
        return Err(gone());
    }
    for file in &export.manifest.files {
        let sent = send(service, export, file, 0, &mut give).map_err(|error| format!("{}: {error}", file.name))?;
        if sent != file.length {
            return Err(if service.lifetime.stop.is_cancelled() {
                "the namenode is shutting down".to_owned()
            } else {
                gone()
            });
        }
    }
    info!(index = export.manifest.index, bytes = export.manifest.bytes(), "backup sent");
    Ok(())
}
