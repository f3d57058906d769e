//! This node's hop of an established pipeline. [`RelayMachine`] makes the decisions, and this module does the IO.

use std::pin::Pin;
use std::sync::Arc;

use tls::PeerWatch;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::{Instant, sleep_until};
use tokio_util::task::AbortOnDropHandle;
use tracing::info;
use transfer::machine::{RelayInput as Input, RelayOutput as Output};
use transfer::{Control, Extent, Flags, Frame, PROBE_AFTER, Packet, RelayMachine, Setup};
use types::{BlockId, Code, GenStamp};

use super::ConnectionAction;
use crate::connection::{ConnectionError, DatanodePeer, FrameReader, FrameWriter, TransferConnection};
use crate::disk::DiskStopped;
use crate::node::NodeContext;
use crate::store::{AckedExtent, StoreError, Volume};

/// The maximum number of unacknowledged packets that a pipeline holds in memory at this hop.
const WINDOW: usize = 16;
/// The packet limit for all pipelines of a node together. Each still gets at least [`MIN_WINDOW`].
const MAX_TOTAL_WINDOW: usize = 256;
/// The smallest window: one packet is stored while the next is received.
const MIN_WINDOW: usize = 2;
/// The failure reason for a hop whose host is unreachable while a reply is outstanding.
pub(super) const HOST_UNREACHABLE: &str = "its host does not respond";

/// A pending disk job that stores packets.
type StoreJob = Pin<Box<dyn Future<Output = HopEvent> + Send>>;

/// Packets that are stored together.
pub(super) struct PacketBatch {
    node: Arc<NodeContext>,
    volume: Arc<Volume>,
    block: BlockId,
    generation: GenStamp,
    packets: Vec<Packet>,
    sequences: Vec<u64>,
    submitted_at: Instant,
}

impl PacketBatch {
    /// Stores the packets on a thread of the disk.
    async fn store(mut self) -> HopEvent {
        let Self { block, generation, .. } = self;
        let volume = Arc::clone(&self.volume);
        let packets = std::mem::take(&mut self.packets);
        let result = self.volume.disk.run(move || volume.append(block, generation, &packets)).await;
        self.complete(result)
    }

    /// Stores the packets on the calling thread.
    pub(super) fn store_blocking(self) -> HopEvent {
        let result = self.volume.disk.run_blocking(|| self.volume.append(self.block, self.generation, &self.packets));
        self.complete(result)
    }

    fn complete(self, result: Result<Result<(), StoreError>, DiskStopped>) -> HopEvent {
        let elapsed = self.submitted_at.elapsed();
        self.node.longest_store_wait.record(elapsed);
        self.node.client_writes.record(self.sequences.len() as u64, elapsed);
        match result {
            Ok(Ok(())) => HopEvent::Stored(self.sequences),
            Ok(Err(error)) => HopEvent::Input(Input::StoreFailed { code: error.code(), reason: error.to_string() }),
            Err(error) => HopEvent::Input(Input::StoreFailed { code: Code::Io, reason: error.to_string() }),
        }
    }
}

/// The state of one write at this node.
pub(super) struct PipelineHop {
    node: Arc<NodeContext>,
    pub(super) upstream: TransferConnection,
    volume: Arc<Volume>,
    block: BlockId,
    generation: GenStamp,
    acked: AckedExtent,
    relay: RelayMachine,
    started: Instant,
    downstream: Option<Downstream>,
    /// The packets that have not been submitted to the disk.
    queued_packets: Vec<Packet>,
    store_job: Option<StoreJob>,
    is_finishing: bool,
    /// The number of consecutive small syncs: packets that request a sync and arrive while no other is outstanding.
    small_syncs: u32,
    /// The result of the write, once it has ended.
    outcome: Option<Result<ConnectionAction, ConnectionError>>,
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

/// An event that a hop has to handle.
pub(super) enum HopEvent {
    Input(Input),
    /// The disk has stored the packets with these sequence numbers.
    Stored(Vec<u64>),
    /// The upstream hop has disconnected or violated the protocol.
    Upstream(ConnectionError),
}

impl PipelineHop {
    pub(super) fn new(
        node: &Arc<NodeContext>,
        upstream: TransferConnection,
        volume: &Arc<Volume>,
        setup: &Setup,
        extent: Extent,
        acked: AckedExtent,
        downstream: Option<(TransferConnection, DatanodePeer)>,
    ) -> Self {
        Self {
            node: Arc::clone(node),
            upstream,
            volume: Arc::clone(volume),
            block: setup.block,
            generation: setup.generation,
            acked,
            relay: RelayMachine::new(setup, extent),
            started: Instant::now(),
            downstream: downstream.map(|(connection, peer)| Downstream::new(connection, peer)),
            queued_packets: Vec::new(),
            store_job: None,
            is_finishing: false,
            small_syncs: 0,
            outcome: None,
        }
    }

    pub(super) async fn send_ready(&mut self) {
        self.outcome = self.upstream.writer.send(&Control::Ready).await.err().map(Err);
    }

    pub(super) fn has_ended(&self) -> bool {
        self.outcome.is_some()
    }

    /// Returns the result of a write that has ended. The hop stays ended.
    pub(super) fn take_outcome(&mut self) -> Result<ConnectionAction, ConnectionError> {
        self.outcome.replace(Ok(ConnectionAction::Close)).expect("the write has ended")
    }

    /// Returns the time of the next tick, or `None` if no packet is outstanding or the write has ended.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.relay.deadline().filter(|_| !self.has_ended()).map(|deadline| self.started + deadline)
    }

    /// Reserves a thread if this is the last hop and has just acknowledged at least `min_syncs` small syncs in a row.
    pub(super) fn claim_thread(&mut self, min_syncs: u32) -> Option<OwnedSemaphorePermit> {
        if self.small_syncs < min_syncs || self.downstream.is_some() || self.relay.outstanding() > 0 || self.has_ended()
        {
            return None;
        }
        self.small_syncs = 0;
        Arc::clone(&self.node.sync_threads).try_acquire_owned().ok()
    }

    /// Takes the packet that has just arrived, if it is a small sync. The caller must store it and handle the result.
    pub(super) fn take_small_sync(&mut self) -> Option<PacketBatch> {
        if std::mem::take(&mut self.small_syncs) > 0 { self.take_batch() } else { None }
    }

    /// Submits the queued packets to the disk, and handles the next event.
    pub(super) async fn step(&mut self) {
        // Only one job runs at a time, which keeps the packets in order.
        if self.store_job.is_none()
            && let Some(batch) = self.take_batch()
        {
            self.store_job = Some(Box::pin(batch.store()));
        }
        let event = self.next_event().await;
        self.handle(event).await;
    }

    /// Sends a progress report or fails a stalled write, if either is due.
    pub(super) async fn tick(&mut self) {
        self.handle_input(Input::Tick).await;
    }

    pub(super) async fn handle(&mut self, event: HopEvent) {
        match event {
            HopEvent::Input(input) => self.handle_input(input).await,
            HopEvent::Stored(sequences) => {
                for sequence in sequences {
                    self.handle_input(Input::Stored { sequence }).await;
                }
            }
            HopEvent::Upstream(error) => self.outcome = Some(Err(error)),
        }
    }

    async fn handle_input(&mut self, input: Input) {
        for output in self.relay.handle(self.started.elapsed(), input) {
            if !self.has_ended() {
                self.outcome = self.apply(output).await.transpose();
            }
        }
    }

    fn take_batch(&mut self) -> Option<PacketBatch> {
        let packets = std::mem::take(&mut self.queued_packets);
        (!packets.is_empty()).then(|| PacketBatch {
            node: Arc::clone(&self.node),
            volume: Arc::clone(&self.volume),
            block: self.block,
            generation: self.generation,
            sequences: packets.iter().map(|packet| packet.sequence).collect(),
            packets,
            submitted_at: Instant::now(),
        })
    }

    /// Waits for the next event. This method is cancel safe.
    pub(super) async fn next_event(&mut self) -> HopEvent {
        let window = (MAX_TOTAL_WINDOW / (self.node.writers() as usize).max(1)).clamp(MIN_WINDOW, WINDOW);
        let can_receive = !self.is_finishing && self.relay.outstanding() < window;
        let deadline = self.deadline();
        let store_job = async {
            match &mut self.store_job {
                Some(job) => job.await,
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
            event = store_job => {
                self.store_job = None;
                event
            }
            input = downstream => HopEvent::Input(input),
            () = timer => HopEvent::Input(Input::Tick),
            frame = self.upstream.reader.next(), if can_receive => match frame {
                Ok(Some(Frame::Packet(packet))) => {
                    self.is_finishing = packet.flags.has(Flags::FINISH);
                    let is_small_sync = packet.flags.has(Flags::SYNC) && self.relay.outstanding() == 0;
                    self.small_syncs = if is_small_sync { self.small_syncs.saturating_add(1) } else { 0 };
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
                    info!(block = %self.block, generation = %self.generation, %failed, "pipeline failed");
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
