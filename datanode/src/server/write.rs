//! Serves one write as a hop of a pipeline. [`RelayMachine`] makes the decisions, and this module does the IO.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tls::PeerWatch;
use tokio::sync::mpsc;
use tokio::time::{Instant, interval_at, sleep_until, timeout};
use tokio_util::task::AbortOnDropHandle;
use tracing::{debug, info};
use transfer::machine::{RelayInput as Input, RelayOutput as Output};
use transfer::message::{MAX_BLOCK, MAX_HOPS};
use transfer::{
    ALIVE_EVERY, Control, Extent, Failed, Flags, Frame, Hop, PROBE_AFTER, Packet, RelayMachine, STALLED_AFTER, Setup,
};
use types::token::Right;
use types::{ByteSize, Code};

use super::ConnectionAction;
use super::setup_progress::SetupProgress;
use crate::connection::{ConnectionError, DatanodePeer, FrameReader, FrameWriter, TransferConnection};
use crate::disk::DiskStopped;
use crate::node::NodeContext;
use crate::store::{AckedExtent, BeginWrite, StoreError, Volume};

/// The maximum number of unacknowledged packets that a pipeline holds in memory at this hop.
const WINDOW: usize = 16;
/// The packet limit for all pipelines of a node together. Each still gets at least [`MIN_WINDOW`].
const MAX_TOTAL_WINDOW: usize = 256;
/// The smallest window: one packet is stored while the next is received.
const MIN_WINDOW: usize = 2;
/// The failure reason for a hop whose host is unreachable while a reply is outstanding.
const HOST_UNREACHABLE: &str = "its host does not respond";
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
            let begin = move || if is_client { job_volume.begin_for_client(&begin) } else { job_volume.begin(&begin) };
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
        Ok(downstream) => PipelineHop::new(node, upstream, &volume, &setup, extent, acked, downstream).run().await,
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
    info!(%failed, "write refused");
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

/// A pending disk job that stores packets.
type StoreJob = Pin<Box<dyn Future<Output = Result<Result<(), StoreError>, DiskStopped>> + Send>>;

/// This node's hop of an established pipeline.
struct PipelineHop<'a> {
    node: &'a Arc<NodeContext>,
    upstream: &'a mut TransferConnection,
    volume: &'a Arc<Volume>,
    setup: &'a Setup,
    acked: AckedExtent,
    relay: RelayMachine,
    started: Instant,
    downstream: Option<Downstream>,
    /// The packets that have not been submitted to the disk.
    queued_packets: Vec<Packet>,
    store_job: Option<(Vec<u64>, StoreJob)>,
    is_finishing: bool,
}

/// The connection to the next hop.
struct Downstream {
    peer: DatanodePeer,
    host_watch: PeerWatch,
    reader: FrameReader,
    packets: mpsc::Sender<Packet>,
    sender: AbortOnDropHandle<Result<FrameWriter, ConnectionError>>,
    /// The error that has stopped the sending task.
    send_error: Option<ConnectionError>,
}

impl Downstream {
    /// Spawns a task that sends the packets, so that a slow downstream hop does not delay the replies upstream.
    fn new(connection: TransferConnection, peer: DatanodePeer) -> Self {
        let TransferConnection { reader, mut writer } = connection;
        let (packets, mut queue) = mpsc::channel::<Packet>(WINDOW);
        let sender = tokio::spawn(async move {
            while let Some(packet) = queue.recv().await {
                writer.send_packet(&packet).await?;
            }
            Ok(writer)
        });
        let host_watch = PeerWatch::new(peer.address, PROBE_AFTER);
        Self { peer, host_watch, reader, packets, sender: AbortOnDropHandle::new(sender), send_error: None }
    }

    /// Returns the next message of the downstream hop, or its loss. Reading continues after a send error, because the
    /// hop may have reported the cause.
    async fn next(&mut self, silent_since: Option<Instant>) -> Input {
        let loss_input =
            |error: ConnectionError| Input::DownstreamLost { code: error.code(), reason: error.to_string() };
        loop {
            tokio::select! {
                frame = self.reader.next() => return match frame {
                    Ok(Some(Frame::Control(control))) => Input::Downstream(control),
                    Ok(Some(Frame::Packet(_) | Frame::Piece(_))) => loss_input(ConnectionError::Unexpected { description: "data" }),
                    Ok(None) => loss_input(self.send_error.take().unwrap_or(ConnectionError::Closed)),
                    Err(error) if error.code() == Code::Corrupt => loss_input(error),
                    Err(error) => loss_input(self.send_error.take().unwrap_or(error)),
                },
                () = self.host_watch.gone(silent_since) => {
                    return Input::DownstreamLost { code: Code::TimedOut, reason: HOST_UNREACHABLE.to_owned() };
                }
                result = &mut self.sender, if self.send_error.is_none() => {
                    self.send_error = Some(match result {
                        Ok(Err(error)) => error,
                        Ok(Ok(_)) | Err(_) => ConnectionError::Closed,
                    });
                }
            }
        }
    }
}

enum HopEvent {
    Input(Input),
    /// The upstream hop has disconnected or violated the protocol.
    Upstream(ConnectionError),
}

impl<'a> PipelineHop<'a> {
    fn new(
        node: &'a Arc<NodeContext>,
        upstream: &'a mut TransferConnection,
        volume: &'a Arc<Volume>,
        setup: &'a Setup,
        extent: Extent,
        acked: AckedExtent,
        downstream: Option<(TransferConnection, DatanodePeer)>,
    ) -> Self {
        Self {
            node,
            upstream,
            volume,
            setup,
            acked,
            relay: RelayMachine::new(setup, extent),
            started: Instant::now(),
            downstream: downstream.map(|(connection, peer)| Downstream::new(connection, peer)),
            queued_packets: Vec::new(),
            store_job: None,
            is_finishing: false,
        }
    }

    async fn run(mut self) -> Result<ConnectionAction, ConnectionError> {
        self.upstream.writer.send(&Control::Ready).await?;
        loop {
            self.submit_packets();
            let inputs = match self.next_event().await {
                HopEvent::Upstream(error) => return Err(error),
                HopEvent::Input(Input::Stored { .. }) => self.take_stored_inputs(),
                HopEvent::Input(input) => vec![input],
            };
            for input in inputs {
                for output in self.relay.handle(self.started.elapsed(), input) {
                    if let Some(action) = self.apply(output).await? {
                        return Ok(action);
                    }
                }
            }
        }
    }

    /// Submits the queued packets to the disk. Only one job runs at a time, which keeps the packets in order.
    fn submit_packets(&mut self) {
        if self.store_job.is_some() || self.queued_packets.is_empty() {
            return;
        }
        let packets = std::mem::take(&mut self.queued_packets);
        let sequences = packets.iter().map(|packet| packet.sequence).collect();
        let volume = Arc::clone(self.volume);
        let job_volume = Arc::clone(self.volume);
        let Setup { block, generation, .. } = *self.setup;
        let node = Arc::clone(self.node);
        let started = Instant::now();
        let packet_count = packets.len() as u64;
        let job = Box::pin(async move {
            let result = volume.disk.run(move || job_volume.append(block, generation, &packets)).await;
            node.longest_store_wait.record(started.elapsed());
            node.client_writes.record(packet_count, started.elapsed());
            result
        });
        self.store_job = Some((sequences, job));
    }

    /// Returns one input for each packet of the disk job that has just succeeded.
    fn take_stored_inputs(&mut self) -> Vec<Input> {
        let (sequences, _) = self.store_job.take().expect("a store job is pending");
        sequences.into_iter().map(|sequence| Input::Stored { sequence }).collect()
    }

    async fn next_event(&mut self) -> HopEvent {
        let window = (MAX_TOTAL_WINDOW / (self.node.writers() as usize).max(1)).clamp(MIN_WINDOW, WINDOW);
        let can_receive = !self.is_finishing && self.relay.outstanding() < window;
        let deadline = self.relay.deadline().map(|deadline| self.started + deadline);
        let store_job = async {
            match &mut self.store_job {
                Some((sequences, job)) => (sequences.last().copied(), job.await),
                None => std::future::pending().await,
            }
        };
        let silent_since = self.relay.downstream_silent_since().map(|since| self.started + since);
        let downstream = async {
            match &mut self.downstream {
                Some(downstream) => downstream.next(silent_since).await,
                None => std::future::pending().await,
            }
        };
        let timer = async {
            match deadline {
                Some(deadline) => sleep_until(deadline).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            (last_sequence, result) = store_job => HopEvent::Input(match result {
                Ok(Ok(())) => Input::Stored { sequence: last_sequence.expect("a job has packets") },
                Ok(Err(error)) => Input::StoreFailed { code: error.code(), reason: error.to_string() },
                Err(error) => Input::StoreFailed { code: Code::Io, reason: error.to_string() },
            }),
            input = downstream => HopEvent::Input(input),
            () = timer => HopEvent::Input(Input::Tick),
            frame = self.upstream.reader.next(), if can_receive => match frame {
                Ok(Some(Frame::Packet(packet))) => {
                    self.is_finishing = packet.flags.has(Flags::FINISH);
                    self.node.metrics.received.inc_by(packet.data.len() as u64);
                    HopEvent::Input(Input::Packet(packet))
                }
                Ok(Some(Frame::Control(_) | Frame::Piece(_))) => {
                    HopEvent::Upstream(ConnectionError::Unexpected { description: "a frame that is not a packet" })
                }
                Ok(None) => HopEvent::Upstream(ConnectionError::Closed),
                // The connection is still open, so the sender can receive the error and retry.
                Err(ConnectionError::Frame(error)) => {
                    HopEvent::Input(Input::UpstreamLost { code: error.code(), reason: error.to_string() })
                }
                Err(error) => HopEvent::Upstream(error),
            },
        }
    }

    async fn apply(&mut self, output: Output) -> Result<Option<ConnectionAction>, ConnectionError> {
        match output {
            Output::Store(packet) => self.queued_packets.push(packet),
            Output::Forward(packet) => {
                let downstream = self.downstream.as_ref().expect("only a hop with a successor forwards");
                // The channel holds a whole window, so it is never full. If it is closed, `Downstream::next` reports
                // the loss.
                let _ = downstream.packets.try_send(packet);
            }
            Output::Acked(extent) => self.acked.set(extent),
            Output::Reply(control) => {
                if let Control::Failed(failed) = &control {
                    let Setup { block, generation, .. } = self.setup;
                    info!(%block, %generation, %failed, "pipeline failed");
                }
                self.upstream.writer.send(&control).await?;
            }
            Output::Finished => {
                self.release_downstream().await;
                return Ok(Some(ConnectionAction::Continue));
            }
            Output::Stopped => return Ok(Some(ConnectionAction::Close)),
        }
        Ok(None)
    }

    /// Waits for pending sends, and returns the downstream connection to the pool. Drops it after a send error.
    async fn release_downstream(&mut self) {
        if let Some(Downstream { peer, reader, packets, sender, send_error: None, .. }) = self.downstream.take() {
            drop(packets);
            if let Ok(Ok(writer)) = sender.await {
                self.node.peers.release(peer, TransferConnection { reader, writer });
            }
        }
    }
}
