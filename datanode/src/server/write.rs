//! Sets up one write as a hop of a pipeline, and cleans up after it.

use std::sync::Arc;
use std::time::Duration;

use tls::PeerWatch;
use tokio::time::{Instant, interval_at, timeout};
use tracing::{debug, info};
use transfer::message::{MAX_BLOCK, MAX_HOPS};
use transfer::{ALIVE_EVERY, Control, Failed, Frame, Hop, PROBE_AFTER, STALLED_AFTER, Setup};
use types::token::Right;
use types::{ByteSize, Code};

use super::hop::{HOST_UNREACHABLE, PipelineHop};
use super::setup_progress::SetupProgress;
use super::{ConnectionAction, sync_thread};
use crate::connection::{ConnectionError, DatanodePeer, TransferConnection};
use crate::node::NodeContext;
use crate::store::{BeginWrite, Volume};

/// The timeout for starting a replica on the disk.
const BEGIN_DEADLINE: Duration = Duration::from_secs(30);

pub(super) async fn serve(
    node: &Arc<NodeContext>,
    upstream: &mut TransferConnection,
    setup: Setup,
) -> Result<ConnectionAction, ConnectionError> {
    let result = write(node, upstream, setup).await;
    // Drain after a refusal too, because a packet may follow the setup.
    if matches!(result, Ok(ConnectionAction::Close)) {
        upstream.drain().await;
    }
    result
}

async fn write(
    node: &Arc<NodeContext>,
    upstream: &mut TransferConnection,
    setup: Setup,
) -> Result<ConnectionAction, ConnectionError> {
    let (volume, is_client) = match check(node, &setup) {
        Ok(target) => target,
        Err(failure) => return refuse(node, upstream, failure).await,
    };
    // A write that resumes has acknowledged bytes, and would lose this replica.
    let is_limited = is_client && setup.resume.is_none();
    let permit = is_limited.then(|| node.budget.admit_write());
    if matches!(permit, Some(None)) {
        let failure = Failed::new(setup.storage, Code::Busy, "the datanode has too many writers; retry in a moment");
        return refuse(node, upstream, failure).await;
    }
    let (local, downstream) = {
        let begin = BeginWrite {
            block: setup.block,
            generation: setup.generation,
            level: setup.level,
            max_length: setup.max_length,
            resume: setup.resume,
        };
        let progress = SetupProgress::new();
        let local = async {
            let job_volume = Arc::clone(&volume);
            let is_cached = node.settings.cache_new_blocks && setup.upstream_hops.is_none();
            let cache = is_cached.then(|| Arc::clone(&node.memory));
            let begin =
                move || if is_client { job_volume.begin_for_client(&begin, cache) } else { job_volume.begin(&begin) };
            let result = timeout(BEGIN_DEADLINE, volume.disk.run(begin)).await;
            progress.mark_local_ready();
            result
        };
        let downstream = async {
            let downstream = connect_downstream(node, &setup, &progress).await;
            progress.set_downstream(vec![0; setup.downstream.len()]);
            downstream
        };
        with_progress_reports(upstream, &volume, &progress, async { tokio::join!(local, downstream) }).await?
    };
    let (extent, acked) = match local {
        Ok(Ok(Ok(extents))) => extents,
        Ok(Ok(Err(error))) => return refuse(node, upstream, Failed::new(setup.storage, error.code(), error)).await,
        Ok(Err(error)) => return refuse(node, upstream, Failed::new(setup.storage, Code::Io, error)).await,
        Err(_) => {
            let reason = format!("the disk took longer than {BEGIN_DEADLINE:?}");
            return refuse(node, upstream, Failed::new(setup.storage, Code::TimedOut, reason)).await;
        }
    };
    volume.count_writer(1);
    let has_started = downstream.is_ok();
    let result = match downstream {
        Err(failure) => refuse(node, upstream, failure).await,
        Ok(downstream) => {
            let mut hop = PipelineHop::new(node, upstream.take(), &volume, &setup, extent, acked, downstream);
            hop.send_ready().await;
            let mut hop = sync_thread::run(hop).await;
            *upstream = hop.upstream.take();
            hop.take_outcome()
        }
    };
    volume.count_writer(-1);
    // A write that did not start was counted by `refuse`.
    if has_started {
        let succeeded = matches!(result, Ok(ConnectionAction::Continue));
        node.metrics.count_write((!succeeded).then_some(Code::Io));
    }
    if !matches!(result, Ok(ConnectionAction::Continue)) {
        let job_volume = Arc::clone(&volume);
        let Setup { block, generation, .. } = setup;
        let _ = volume.disk.run(move || job_volume.detach_writer(block, generation)).await;
    }
    result
}

/// Validates a request. Returns its volume, and whether a client has sent it rather than an encoder.
fn check(node: &NodeContext, setup: &Setup) -> Result<(Arc<Volume>, bool), Failed> {
    let reject = |code, reason: String| Err(Failed::new(setup.storage, code, reason));
    let is_client = match node.tokens.check(&setup.token, setup.block, setup.generation, &[Right::Write]) {
        Ok(()) => true,
        Err(_) if node.tokens.check_parity(&setup.token, setup.block, setup.generation).is_ok() => false,
        Err(error) => return reject(error.code(), error.to_string()),
    };
    if setup.downstream.len() >= MAX_HOPS {
        return reject(Code::InvalidArgument, format!("a pipeline can have at most {MAX_HOPS} hops"));
    }
    if setup.max_length == ByteSize::ZERO || setup.max_length > MAX_BLOCK {
        return reject(Code::TooLarge, format!("the block size limit is {MAX_BLOCK}, not {}", setup.max_length));
    }
    // Require peer tokens, so that a writer cannot make this node connect to an arbitrary host.
    let is_local = |hop: &&Hop| node.address().ip().is_loopback() && hop.address.ip().is_loopback();
    for hop in setup.downstream.iter().filter(|hop| !is_local(hop)) {
        if let Err(error) = node.tokens.check_peer(hop) {
            return reject(error.code(), format!("not authorized to connect to {}: {error}", hop.address));
        }
    }
    match node.volumes.get(&setup.storage) {
        Some(volume) => Ok((Arc::clone(volume), is_client)),
        None => reject(Code::NotFound, "the storage is not on this node".to_owned()),
    }
}

/// Reports that the write did not begin, which ends the connection.
async fn refuse(
    node: &NodeContext,
    upstream: &mut TransferConnection,
    failed: Failed,
) -> Result<ConnectionAction, ConnectionError> {
    node.metrics.count_write(Some(failed.code));
    // A burst would flood the log.
    if failed.code == Code::Busy {
        debug!(%failed, "write refused");
    } else {
        info!(%failed, "write refused");
    }
    upstream.writer.send(&Control::Failed(failed)).await?;
    Ok(ConnectionAction::Close)
}

/// Runs `work`, and reports the progress of the setup upstream until it finishes.
async fn with_progress_reports<T>(
    upstream: &mut TransferConnection,
    volume: &Volume,
    progress: &SetupProgress,
    work: impl Future<Output = T>,
) -> Result<T, ConnectionError> {
    tokio::pin!(work);
    let mut ticker = interval_at(Instant::now() + ALIVE_EVERY, ALIVE_EVERY);
    loop {
        tokio::select! {
            result = &mut work => return Ok(result),
            _ = ticker.tick() => {
                if progress.waits_for_disk() {
                    volume.request_write_check();
                }
                upstream.writer.send(&Control::Alive(progress.report())).await?;
            }
        }
    }
}

/// Sets up the rest of the pipeline. Returns `None` at the last hop.
async fn connect_downstream(
    node: &NodeContext,
    setup: &Setup,
    progress: &SetupProgress,
) -> Result<Option<(TransferConnection, DatanodePeer)>, Failed> {
    let Some((hop, request)) = setup.for_next() else {
        return Ok(None);
    };
    let peer = DatanodePeer::from(hop);
    let request = Control::Setup(request);
    if let Some(mut pooled_connection) = node.peers.reuse(peer) {
        match send_setup(&mut pooled_connection, hop, &request, progress).await {
            Ok(()) => return Ok(Some((pooled_connection, peer))),
            Err(SetupError::Failed(failure)) => return Err(failure),
            Err(SetupError::Connection(error)) => debug!(address = %hop.address, %error, "idle connection is dead"),
        }
    }
    let to_failure = |error: ConnectionError| Failed::new(hop.storage, error.code(), error);
    let mut connection = node.peers.open(peer).await.map_err(to_failure)?;
    match send_setup(&mut connection, hop, &request, progress).await {
        Ok(()) => Ok(Some((connection, peer))),
        Err(SetupError::Failed(failure)) => Err(failure),
        Err(SetupError::Connection(error)) => Err(to_failure(error)),
    }
}

enum SetupError {
    Failed(Failed),
    Connection(ConnectionError),
}

async fn send_setup(
    downstream: &mut TransferConnection,
    hop: &Hop,
    request: &Control,
    progress: &SetupProgress,
) -> Result<(), SetupError> {
    downstream.writer.send(request).await.map_err(SetupError::Connection)?;
    let mut host_watch = PeerWatch::new(hop.address, PROBE_AFTER);
    let timed_out = |reason: String| SetupError::Failed(Failed::new(hop.storage, Code::TimedOut, reason));
    loop {
        let reply = tokio::select! {
            reply = timeout(STALLED_AFTER, downstream.reader.next()) => reply,
            () = host_watch.gone(Some(Instant::now())) => return Err(timed_out(HOST_UNREACHABLE.to_owned())),
        };
        let reply = reply.map_err(|_| timed_out(format!("no reply for {STALLED_AFTER:?}")))?;
        match reply.map_err(SetupError::Connection)? {
            Some(Frame::Control(Control::Alive(alive))) => progress.set_downstream(alive.store_times),
            Some(Frame::Control(Control::Ready)) => return Ok(()),
            Some(Frame::Control(Control::Failed(failure))) => return Err(SetupError::Failed(failure)),
            None => return Err(SetupError::Connection(ConnectionError::Closed)),
            Some(_) => {
                let failure = Failed::new(hop.storage, Code::Incompatible, "no reply to the pipeline setup");
                return Err(SetupError::Failed(failure));
            }
        }
    }
}
