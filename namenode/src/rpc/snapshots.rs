//! Serves the files of Raft snapshots to other members, and pulls them for this one.

use std::convert::Infallible;
use std::io::{Read, Seek, SeekFrom};
use std::sync::Arc;
use std::time::{Duration, Instant};

use proto::v1;
use proto::v1::raft_client::RaftClient;
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};
use tracing::{debug, warn};

use super::ServiceContext;
use crate::state::raft::{IncomingFile, ManifestFile, SnapshotExport, SnapshotFetch, SnapshotStaging, StagingError};

/// The maximum number of bytes in one message.
const CHUNK_BYTES: usize = 256 << 10;
/// The maximum number of messages queued for the receiver.
pub(super) const CHUNKS_IN_FLIGHT: usize = 4;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long to wait for the next message from the source.
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// The interval at which a member that is verifying a snapshot shows its source that it still needs it.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(2);
/// The delay between retries while the raft thread's inbox is full.
const BACK_OFF: Duration = Duration::from_millis(1);

/// Sends a file of this member's checkpoint.
pub(super) fn read(
    service: &Arc<ServiceContext>,
    request: v1::SnapshotRead,
) -> Result<ReceiverStream<Result<v1::SnapshotChunk, Status>>, Status> {
    let not_found = || Status::not_found("the snapshot no longer exists");
    let export = service.state.exports.get(request.index, request.term).ok_or_else(not_found)?;
    let file = export.manifest.file(&request.file).cloned().ok_or_else(not_found)?;
    let (chunks, stream) = mpsc::channel(CHUNKS_IN_FLIGHT);
    let sender_service = service.clone();
    service.lifetime.tasks.spawn_blocking(move || {
        let mut emit = |data| chunks.blocking_send(Ok(v1::SnapshotChunk { data })).is_ok();
        if let Err(error) = send(&sender_service, &export, &file, request.offset, &mut emit) {
            warn!(file = file.name, %error, "cannot read a snapshot file");
            // The receiver may have disconnected.
            let _ = chunks.blocking_send(Err(Status::internal(error.to_string())));
        }
    });
    Ok(ReceiverStream::new(stream))
}

/// Passes a file to `emit` in chunks, at most at the configured rate, and returns the number of bytes sent. Stops early
/// on shutdown or if `emit` returns `false`.
pub(super) fn send(
    service: &ServiceContext,
    export: &SnapshotExport,
    file: &ManifestFile,
    offset: u64,
    emit: &mut dyn FnMut(Vec<u8>) -> bool,
) -> std::io::Result<u64> {
    let mut source = export.open(file)?;
    source.seek(SeekFrom::Start(offset))?;
    let rate = service.member.config.settings.log.snapshot_rate.get();
    // At a low rate, use smaller chunks instead of longer pauses.
    let chunk_size = usize::try_from(rate / 4).unwrap_or(CHUNK_BYTES).clamp(1, CHUNK_BYTES);
    let mut next_send_at = Instant::now();
    let mut bytes_sent = 0;
    while !service.lifetime.stop.is_cancelled() {
        let mut data = Vec::with_capacity(chunk_size);
        source.by_ref().take(chunk_size as u64).read_to_end(&mut data)?;
        if data.is_empty() {
            break;
        }
        std::thread::sleep(next_send_at.saturating_duration_since(Instant::now()));
        next_send_at = next_send_at.max(Instant::now()) + Duration::from_secs_f64(data.len() as f64 / rate as f64);
        export.touch();
        let length = data.len() as u64;
        if !emit(data) {
            break;
        }
        bytes_sent += length;
    }
    Ok(bytes_sent)
}

#[derive(Debug, thiserror::Error)]
enum SnapshotPullError {
    #[error(transparent)]
    Staging(#[from] StagingError),
    #[error("{0}")]
    Connect(#[from] tonic::transport::Error),
    #[error("{}", .0.message())]
    Status(#[from] Status),
    #[error("{name} ended {missing} bytes too early")]
    Truncated { name: String, missing: u64 },
    #[error("its verification has failed: {0}")]
    Verification(#[from] tokio::task::JoinError),
    #[error("the source does not respond")]
    Timeout,
    #[error("node {0} is not a member")]
    NotMember(u64),
}

/// Pulls the snapshots that the raft thread requests. A newer request cancels the current one.
pub(super) struct SnapshotFetcher {
    pub(super) service: Arc<ServiceContext>,
    pub(super) fetches: watch::Receiver<Option<SnapshotFetch>>,
}

impl SnapshotFetcher {
    pub(super) async fn run(mut self) {
        let stop = self.service.lifetime.stop.clone();
        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                changed = self.fetches.changed() => if changed.is_err() { return },
            }
            let Some(fetch) = self.fetches.borrow_and_update().clone() else { continue };
            let mut newer_fetches = self.fetches.clone();
            let result = tokio::select! {
                () = stop.cancelled() => return,
                _ = newer_fetches.changed() => continue,
                result = self.pull(&fetch) => result,
            };
            if let Err(error) = &result {
                warn!(from = fetch.from, index = fetch.manifest.index, %error, "cannot fetch a snapshot");
            }
            while !self.service.state.raft.fetched(fetch.manifest.index, fetch.manifest.term, result.is_ok()) {
                tokio::time::sleep(BACK_OFF).await;
            }
        }
    }

    async fn pull(&self, fetch: &SnapshotFetch) -> Result<(), SnapshotPullError> {
        let staging = SnapshotStaging::open(&self.service.member.config.settings.member.dir, &fetch.manifest)?;
        let address = self.service.member.roster.address(fetch.from).ok_or(SnapshotPullError::NotMember(fetch.from))?;
        let endpoint = Endpoint::from_shared(format!("http://{address}"))?.tcp_nodelay(true);
        let channel = self.service.member.connect(&endpoint.connect_timeout(CONNECT_TIMEOUT)).await?;
        let mut client = RaftClient::new(channel).max_decoding_message_size(proto::MAX_MESSAGE);
        for file in &fetch.manifest.files {
            let Some(incoming) = staging.resume(file)? else { continue };
            let resume_offset = incoming.offset();
            debug!(file = file.name, offset = resume_offset, length = file.length, "pulling");
            match self.receive(&mut client, fetch, file, incoming).await {
                // The resumed prefix may belong to another snapshot.
                Err(SnapshotPullError::Staging(StagingError::Corrupt { .. })) if resume_offset > 0 => {
                    self.receive(&mut client, fetch, file, staging.restart(file)?).await?;
                }
                result => result?,
            }
        }
        let cancellation = CancellationToken::new();
        let _cancel_on_drop = cancellation.clone().drop_guard();
        let manifest = fetch.manifest.clone();
        let verification =
            tokio::task::spawn_blocking(move || staging.complete(&manifest, &|| cancellation.is_cancelled()));
        tokio::select! {
            result = verification => Ok(result??),
            never = self.keep_alive(&mut client, fetch) => match never {},
        }
    }

    /// Keeps the source from giving up the snapshot, and the log after it, while a large state is verified.
    async fn keep_alive(&self, client: &mut RaftClient<Channel>, fetch: &SnapshotFetch) -> Infallible {
        loop {
            tokio::time::sleep(KEEP_ALIVE_INTERVAL).await;
            if let Some(file) = fetch.manifest.files.first() {
                // After a failure the source sends a newer snapshot, which cancels this one.
                let _ =
                    tokio::time::timeout(RECEIVE_TIMEOUT, client.read_snapshot(self.request(fetch, file, file.length)))
                        .await;
            }
        }
    }

    fn request(&self, fetch: &SnapshotFetch, file: &ManifestFile, offset: u64) -> v1::SnapshotRead {
        v1::SnapshotRead {
            cluster: self.service.member.config.cluster.as_bytes().to_vec(),
            from: self.service.member.config.settings.member.node,
            index: fetch.manifest.index,
            term: fetch.manifest.term,
            file: file.name.clone(),
            offset,
            hello: Some(super::hello::hello(&self.service, fetch.from)),
        }
    }

    async fn receive(
        &self,
        client: &mut RaftClient<Channel>,
        fetch: &SnapshotFetch,
        file: &ManifestFile,
        mut incoming: IncomingFile,
    ) -> Result<(), SnapshotPullError> {
        if incoming.missing() > 0 {
            let request = self.request(fetch, file, incoming.offset());
            let response = tokio::time::timeout(RECEIVE_TIMEOUT, client.read_snapshot(request)).await;
            let mut chunks = response.map_err(|_| SnapshotPullError::Timeout)??.into_inner();
            while incoming.missing() > 0 {
                let chunk = tokio::time::timeout(RECEIVE_TIMEOUT, chunks.message())
                    .await
                    .map_err(|_| SnapshotPullError::Timeout)??;
                let truncation_error =
                    || SnapshotPullError::Truncated { name: file.name.clone(), missing: incoming.missing() };
                let chunk = chunk.ok_or_else(truncation_error)?;
                incoming.write(&chunk.data)?;
            }
        }
        Ok(incoming.finish()?)
    }
}
