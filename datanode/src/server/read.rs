//! Serves one read: checks its token, opens the replica, and runs the steps of a sender.
//!
//! A plain connection gets its data by `sendfile`. An encrypted one needs it in a buffer, and so does a short read that is cached.

mod buffered;
mod sender;
mod zero_copy;

use std::fmt;
use std::os::fd::AsFd as _;
use std::sync::Arc;

use tokio::time::Instant;
use tracing::warn;
use transfer::{Control, Failed, Read};
use types::token::Right;
use types::{Code, StorageId};

use self::buffered::BufferedSender;
use self::sender::{ReplicaSender, SendError};
use self::zero_copy::ZeroCopySender;
use super::{ConnectionAction, decode};
use crate::connection::{ConnectionError, TransferConnection};
use crate::node::NodeContext;
use crate::store::{ReadableReplica, StoreError, Volume};

/// The longest read for which copying cached bytes costs less than a switch to a disk thread, where `sendfile` must run.
const MAX_COPIED_READ: u64 = 128 << 10;

pub(super) async fn serve(
    node: &Arc<NodeContext>,
    client: &mut TransferConnection,
    request: Read,
) -> Result<ConnectionAction, ConnectionError> {
    let Read { block, generation, ref token, .. } = request;
    // A request without the read right may come from a datanode that copies the replica.
    let is_client = node.tokens.check(token, block, generation, &[Right::Read]).is_ok();
    if !is_client && let Err(error) = node.tokens.check(token, block, generation, &[Right::Read, Right::Copy]) {
        return refuse(node, client, request.storage, error.code(), error).await;
    }
    if request.storage.is_decoder() {
        return decode::serve(node, client, &request, is_client).await.map(|()| ConnectionAction::Continue);
    }
    let Some(volume) = node.volumes.get(&request.storage) else {
        return refuse(node, client, request.storage, Code::NoSuchBlock, "the storage is not on this node").await;
    };
    let read = ReplicaRead { node, volume, request: &request, is_client, started_at: Instant::now() };
    let socket = client.writer.unencrypted_socket();
    let may_copy = socket.is_none() || request.length.get() <= MAX_COPIED_READ;
    if may_copy && let Some(replica) = volume.open_cached(block, generation) {
        let mut sender = BufferedSender::new(replica, &request);
        return match sender.step_cached() {
            true => read.send(client, sender, Ok(())).await,
            false => read.resume(client, sender).await,
        };
    }
    // The disk threads get their own descriptor, because the connection may be dropped while they send.
    match socket.map(|stream| stream.as_fd().try_clone_to_owned()).transpose()? {
        Some(socket) => read.open(client, move |replica, request| ZeroCopySender::new(replica, request, socket)).await,
        None => read.open(client, BufferedSender::new).await,
    }
}

/// A read whose token is valid.
struct ReplicaRead<'a> {
    node: &'a NodeContext,
    volume: &'a Arc<Volume>,
    request: &'a Read,
    is_client: bool,
    started_at: Instant,
}

impl ReplicaRead<'_> {
    /// Opens the replica and runs the first step in one disk job, and then sends the rest.
    async fn open<S: ReplicaSender>(
        &self,
        client: &mut TransferConnection,
        new_sender: impl FnOnce(ReadableReplica, &Read) -> S + Send + 'static,
    ) -> Result<ConnectionAction, ConnectionError> {
        let Self { node, volume, request, .. } = *self;
        let job_volume = Arc::clone(volume);
        let job_request = request.clone();
        let first_job = volume.disk.run(move || {
            let replica = job_volume.open_prefix(job_request.block, job_request.generation)?;
            let mut sender = new_sender(replica, &job_request);
            let result = sender.step();
            Ok::<_, StoreError>((sender, result))
        });
        match first_job.await {
            Ok(Ok((sender, result))) => self.send(client, sender, result).await,
            Ok(Err(error)) => {
                if error.is_damage() {
                    report(node, request, &error);
                } else if matches!(error, StoreError::Io { .. }) {
                    volume.suspect(request.block, request.generation);
                }
                refuse(node, client, request.storage, error.code(), error).await
            }
            Err(error) => refuse(node, client, request.storage, Code::Io, error).await,
        }
    }

    /// Runs the first step of an open replica in a disk job, and then sends the rest.
    async fn resume(
        &self,
        client: &mut TransferConnection,
        sender: impl ReplicaSender,
    ) -> Result<ConnectionAction, ConnectionError> {
        match self.step_on_disk(sender).await {
            Some((sender, result)) => self.send(client, sender, result).await,
            None => Ok(ConnectionAction::Close),
        }
    }

    /// Completes the first step, which has returned `result`, and runs the others.
    async fn send<S: ReplicaSender>(
        &self,
        client: &mut TransferConnection,
        mut sender: S,
        mut result: Result<(), SendError>,
    ) -> Result<ConnectionAction, ConnectionError> {
        let Self { node, volume, request, is_client, mut started_at } = *self;
        let mut counted_bytes = 0;
        loop {
            let bytes = sender.bytes_read() - counted_bytes;
            counted_bytes += bytes;
            node.metrics.sent.inc_by(bytes);
            if is_client {
                node.client_reads.record_bytes(bytes, started_at.elapsed());
            }
            match result {
                Ok(()) => sender.flush(&mut client.writer).await?,
                Err(SendError::Peer(error)) => return Err(error.into()),
                Err(SendError::Replica(error)) => {
                    // No error can be sent in the middle of a frame, so the connection is closed.
                    report(node, request, &error);
                    node.metrics.count_read(Some(Code::Io));
                    return Ok(ConnectionAction::Close);
                }
            }
            if sender.is_done() {
                node.metrics.count_read(None);
                return Ok(ConnectionAction::Continue);
            }
            started_at = Instant::now();
            if !(volume.may_read_cached() && sender.step_cached()) {
                let Some(step) = self.step_on_disk(sender).await else { return Ok(ConnectionAction::Close) };
                (sender, result) = step;
            }
        }
    }

    /// Returns `None` if the disk threads have stopped.
    async fn step_on_disk<S: ReplicaSender>(&self, mut sender: S) -> Option<(S, Result<(), SendError>)> {
        let step = self.volume.disk.run(move || {
            let result = sender.step();
            (sender, result)
        });
        step.await.ok()
    }
}

/// Logs an unreadable replica and reports it to the leader as damaged.
pub(super) fn report(node: &NodeContext, request: &Read, error: &dyn fmt::Display) {
    let Read { block, generation, storage, .. } = request;
    warn!(%block, %generation, %storage, %error, "cannot read a replica");
    node.report_damaged_replica(*storage, *block, *generation);
}

async fn refuse(
    node: &NodeContext,
    client: &mut TransferConnection,
    storage: StorageId,
    code: Code,
    reason: impl fmt::Display,
) -> Result<ConnectionAction, ConnectionError> {
    node.metrics.count_read(Some(code));
    client.writer.send(&Control::Failed(Failed::new(storage, code, reason))).await?;
    Ok(ConnectionAction::Continue)
}
