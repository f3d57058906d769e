//! The write pipeline of one block. It moves bytes between the state machine of [`transfer`] and a socket.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures::future::BoxFuture;
use proto::v1;
use tls::PeerWatch;
use tokio::io::AsyncWrite as _;
use tokio::time::Instant;
use tokio_util::io::poll_read_buf;
use tracing::{info, warn};
use transfer::frame::MAX_DATA;
use transfer::machine::{WriterInput as Input, WriterOutput as Output};
use transfer::{Control, DurabilityLevel, Failed, Frame, Hop, PROBE_AFTER, SlowHop, WriteMachine, WriterOptions};
use types::{BlockId, ByteSize, Code, ErrorKind as Kind, GenStamp, InodeId, SessionId, StorageId};

use crate::blocks::cipher::StoredBytes;
use crate::blocks::datanode::{DataConnection, LinkError};
use crate::blocks::memory::MemoryShare;
use crate::client::Client;
use crate::metadata::{Metadata, Scope};
use crate::model::error::Fault;
use crate::model::wire::{self, NewBlock, NextGeneration};

/// The maximum number of slices in one vectored write, which covers a few packets.
const MAX_IO_SLICES: usize = 24;
/// The buffer space for replies from the first hop, which are small control frames.
const RECEIVE_BYTES: usize = 16 << 10;
/// The longest wait for the only datanode that has the acknowledged bytes of a block, and the pause between the attempts.
const LAST_HOP_TIMEOUT: Duration = Duration::from_secs(30);
const LAST_HOP_PAUSE: Duration = Duration::from_millis(500);

/// The properties of a file that its pipelines need.
#[derive(Debug, Clone)]
pub(super) struct PipelineSettings {
    pub(super) inode: InodeId,
    pub(super) session: SessionId,
    pub(super) level: DurabilityLevel,
    pub(super) block_size: ByteSize,
    pub(super) replicas: usize,
    pub(super) min_replicas: usize,
    /// Whether a failed pipeline is replaced by a new block instead of resuming in a new generation.
    pub(super) single_generation: bool,
    /// A hop that was slow at the end of an earlier block of the file.
    pub(super) slow_hop: Option<SlowHop>,
}

/// The reason why writing a block cannot continue.
#[derive(Debug, Clone)]
pub(super) enum PipelineError {
    /// The setup failed, or the block has a single generation. A new block on other datanodes may succeed.
    Setup(Failed),
    Fault(Fault),
}

impl From<Fault> for PipelineError {
    fn from(fault: Fault) -> Self {
        Self::Fault(fault)
    }
}

/// A block that is complete on the storages in `replicas`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct FinishedBlock {
    pub(super) block: BlockId,
    pub(super) generation: GenStamp,
    pub(super) length: ByteSize,
    pub(super) replicas: Vec<StorageId>,
}

/// The client's end of the pipeline of one block.
pub(super) struct Pipeline {
    client: Client,
    memory: Arc<MemoryShare>,
    settings: PipelineSettings,
    block: BlockId,
    hops: Vec<Hop>,
    machine: WriteMachine,
    started_at: Instant,
    connection: Option<DataConnection>,
    /// Whether the connection is from the pool and has not answered yet. The datanode may have closed it while it was idle.
    unconfirmed: bool,
    /// Whether the setup was sent on a second connection.
    reconnected: bool,
    outgoing: VecDeque<Bytes>,
    /// Whether the stream may still buffer some of the sent bytes.
    unflushed: bool,
    /// Whether sending to the first hop has failed.
    write_closed: bool,
    pending_dial: Option<BoxFuture<'static, Result<DataConnection, LinkError>>>,
    /// The reachability check of the first hop, which starts with the connection attempt.
    first_hop_watch: Option<PeerWatch>,
    pending_generation: Option<BoxFuture<'static, Result<NextGeneration, Fault>>>,
    survivors: Vec<Hop>,
    has_lost_hop: bool,
    /// Whether a setup has ever succeeded. From then on the state machine holds bytes that only this block can take.
    ready: bool,
    /// The time of the first failure of the last hop since it acknowledged a packet.
    last_hop_failed_at: Option<Instant>,
    /// The latest store time that the first hop has reported, until it is taken.
    store_time: Option<Duration>,
    next_ticket: u64,
    flushed_ticket: Option<u64>,
    finished_block: Option<(ByteSize, Vec<StorageId>)>,
    /// The error of a step. No event follows it, so a further step would wait forever.
    failure: Option<PipelineError>,
}

impl Pipeline {
    /// Starts setting up the pipeline of a new block.
    pub(super) fn start(
        client: Client,
        settings: PipelineSettings,
        new_block: NewBlock,
    ) -> Result<Self, PipelineError> {
        warn_if_too_few_targets(&settings, &new_block);
        let memory = Arc::new(client.0.write_memory.join(client.requester()));
        Self::start_with_memory(client, settings, new_block, memory)
    }

    /// Starts a pipeline that may share `memory` with other pipelines of its block.
    pub(super) fn start_with_memory(
        client: Client,
        settings: PipelineSettings,
        new_block: NewBlock,
        memory: Arc<MemoryShare>,
    ) -> Result<Self, PipelineError> {
        let NewBlock { block, generation, targets, token, .. } = new_block;
        let packet = memory.piece();
        let min_hops = settings.min_replicas;
        let slow_hop_after = client.0.config.slow_hop_after;
        let defaults = WriterOptions::new(block, settings.level, settings.block_size);
        let slow_before = settings.slow_hop;
        let early_packet = settings.single_generation;
        let options = WriterOptions {
            packet,
            min_hops,
            slow_hop_after,
            slow_before,
            early_packet,
            keeps_last_hop: !settings.single_generation,
            ..defaults
        };
        let machine = WriteMachine::new(options, (generation, token), targets.clone(), client.0.buffers.clone());
        let mut pipeline = Self {
            client,
            memory,
            settings,
            block,
            hops: targets,
            machine,
            started_at: Instant::now(),
            connection: None,
            unconfirmed: false,
            reconnected: false,
            outgoing: VecDeque::new(),
            unflushed: false,
            write_closed: false,
            pending_dial: None,
            first_hop_watch: None,
            pending_generation: None,
            survivors: Vec::new(),
            has_lost_hop: false,
            ready: false,
            last_hop_failed_at: None,
            store_time: None,
            next_ticket: 0,
            flushed_ticket: None,
            finished_block: None,
            failure: None,
        };
        pipeline.handle_input(Input::Start)?;
        Ok(pipeline)
    }

    pub(super) fn block(&self) -> BlockId {
        self.block
    }

    pub(super) fn generation(&self) -> GenStamp {
        self.machine.generation()
    }

    pub(super) fn replicas(&self) -> Vec<StorageId> {
        self.machine.replicas()
    }

    /// Returns the number of bytes that still fit in the block.
    pub(super) fn remaining(&self) -> u64 {
        self.settings.block_size.get() - self.machine.length().get()
    }

    pub(super) fn length(&self) -> ByteSize {
        self.machine.length()
    }

    /// Returns whether the block has data and has lost a hop.
    pub(super) fn is_degraded(&self) -> bool {
        self.has_lost_hop && self.ready && self.length() > ByteSize::ZERO
    }

    /// Returns whether fewer hops remain than the file's minimum of replicas.
    pub(super) fn is_below_min_replicas(&self) -> bool {
        self.machine.replicas().len() < self.settings.min_replicas
    }

    /// Returns the slow hop to track in the next block. An earlier slow hop that is not in this pipeline is carried
    /// over unchanged.
    pub(super) fn slow_hop(&self) -> Option<SlowHop> {
        let is_absent = |slow: &SlowHop| self.hops.iter().all(|hop| hop.storage != slow.storage);
        self.machine.slow_hop().or(self.settings.slow_hop.filter(is_absent))
    }

    /// Returns whether the pipeline accepts more bytes. One write may exceed the window.
    ///
    /// An idle pipeline always has room, however small its memory share, because no acknowledgement would free any.
    pub(super) fn has_capacity(&self) -> bool {
        self.machine.is_idle() || self.machine.outstanding() < window(&self.client, &self.memory)
    }

    /// Returns whether all packets are acknowledged, including that of a started sync or finish.
    pub(super) fn is_acknowledged(&self) -> bool {
        self.machine.is_idle()
    }

    /// Returns the store time that the first hop has reported since the last call.
    pub(super) fn take_store_time(&mut self) -> Option<Duration> {
        self.store_time.take()
    }

    /// Waits until the first setup has succeeded.
    pub(super) async fn ready(&mut self) -> Result<(), PipelineError> {
        while !self.ready {
            self.step().await?;
        }
        Ok(())
    }

    /// Appends bytes, which must fit in the block.
    pub(super) fn write(&mut self, bytes: StoredBytes) -> Result<(), PipelineError> {
        self.machine.set_packet(self.memory.piece());
        self.handle_input(Input::Write(bytes.into_bytes()))
    }

    /// Queues a flush and returns its ticket.
    pub(super) fn start_flush(&mut self, sync: bool) -> Result<u64, PipelineError> {
        let ticket = self.next_ticket;
        self.next_ticket += 1;
        self.handle_input(Input::Flush { ticket, sync })?;
        Ok(ticket)
    }

    /// Returns whether a flush is complete. Flushes complete in the order of their tickets.
    pub(super) fn has_flushed(&self, ticket: u64) -> bool {
        self.flushed_ticket >= Some(ticket)
    }

    /// Waits until every byte so far is acknowledged by every hop, on disk if `sync`.
    pub(super) async fn flush(&mut self, sync: bool) -> Result<(), PipelineError> {
        let ticket = self.start_flush(sync)?;
        while !self.has_flushed(ticket) {
            self.step().await?;
        }
        Ok(())
    }

    /// Queues the end of the block.
    pub(super) fn start_finish(&mut self) -> Result<(), PipelineError> {
        self.handle_input(Input::Finish)
    }

    /// Ends the block and waits until it is complete on every hop.
    pub(super) async fn finish(&mut self) -> Result<FinishedBlock, PipelineError> {
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }
        self.start_finish()?;
        loop {
            if let Some((length, replicas)) = self.finished_block.take() {
                return Ok(FinishedBlock { block: self.block, generation: self.generation(), length, replicas });
            }
            self.step().await?;
        }
    }

    /// Waits for one event and applies it. This method is cancel safe.
    pub(super) async fn step(&mut self) -> Result<(), PipelineError> {
        self.apply_next_event().await.inspect_err(|error| self.failure = Some(error.clone()))
    }

    async fn apply_next_event(&mut self) -> Result<(), PipelineError> {
        let deadline = self.machine.deadline().map(|deadline| self.started_at + deadline);
        let silent_since = self.machine.silent_since().map(|since| self.started_at + since);
        tokio::select! {
            biased;
            result = async { self.pending_dial.as_mut().expect("checked by the guard").await }, if self.pending_dial.is_some() => {
                self.pending_dial = None;
                self.handle_dial(result)
            }
            result = async { self.pending_generation.as_mut().expect("checked by the guard").await }, if self.pending_generation.is_some() => {
                self.pending_generation = None;
                let NextGeneration { generation, token, survivors } = result?;
                let mut chain = std::mem::take(&mut self.survivors);
                for hop in &mut chain {
                    if let Some(survivor) = survivors.iter().find(|survivor| survivor.storage == hop.storage) {
                        hop.clone_from(survivor);
                    }
                }
                self.handle_input(Input::Resume { generation, token, hops: chain })
            }
            progress = exchange(self.connection.as_mut(), &self.outgoing, &mut self.unflushed) => {
                match progress {
                    StreamProgress::Received(result) => self.receive(result),
                    StreamProgress::Sent(result) => self.handle_sent(result),
                }
            }
            () = async { self.first_hop_watch.as_mut().expect("checked by the guard").gone(silent_since).await },
                if self.first_hop_watch.is_some() => self.handle_disconnect(Code::TimedOut, "its host is unreachable"),
            () = async { tokio::time::sleep_until(deadline.expect("checked by the guard")).await },
                if deadline.is_some() => self.handle_input(Input::Tick),
        }
    }

    fn handle_dial(&mut self, result: Result<DataConnection, LinkError>) -> Result<(), PipelineError> {
        match result {
            Ok(connection) => {
                self.unconfirmed = connection.reused;
                self.connection = Some(connection);
                self.write_closed = false;
                self.unflushed = false;
                self.handle_input(Input::Connected)
            }
            Err(error) => self.handle_input(Input::Disconnected { code: error.code(), reason: error.to_string() }),
        }
    }

    /// Passes the received frames to the state machine.
    fn receive(&mut self, result: io::Result<usize>) -> Result<(), PipelineError> {
        match result {
            Ok(0) | Err(_) if self.unconfirmed => {
                self.reconnected = true;
                return self.handle_input(Input::Reconnect);
            }
            Ok(0) => return self.handle_disconnect(Code::Io, "closed by the datanode"),
            Ok(_) => self.unconfirmed = false,
            // The data was damaged in transit, so the pipeline resumes with the same datanodes.
            Err(error) if tls::is_damage(&error) => return self.handle_disconnect(Code::Corrupt, error),
            Err(error) => return self.handle_disconnect(Code::Io, error),
        }
        while let Some(connection) = &mut self.connection {
            match transfer::frame::decode(connection.parts().1) {
                Ok(None) => break,
                Ok(Some(Frame::Control(control))) => {
                    if control == Control::Ready {
                        self.ready = true;
                        self.client.0.datanodes.record_write_start(&self.hops);
                    }
                    if let Control::Alive(alive) = &control {
                        self.store_time = alive.store_times.first().map(|time| Duration::from_micros((*time).into()));
                    }
                    self.handle_input(Input::Frame(control))?;
                }
                Ok(Some(Frame::Packet(_) | Frame::Piece(_))) => {
                    self.handle_disconnect(Code::Io, "it sent data upstream in the pipeline")?;
                }
                Err(error) => {
                    self.handle_input(Input::Disconnected { code: error.code(), reason: error.to_string() })?
                }
            }
        }
        Ok(())
    }

    fn handle_disconnect(&mut self, code: Code, reason: impl ToString) -> Result<(), PipelineError> {
        self.handle_input(Input::Disconnected { code, reason: reason.to_string() })
    }

    fn handle_sent(&mut self, result: io::Result<usize>) -> Result<(), PipelineError> {
        match result {
            Ok(mut bytes_sent) => {
                while bytes_sent > 0 {
                    let buffer = self.outgoing.front_mut().expect("only queued bytes are sent");
                    let length = bytes_sent.min(buffer.len());
                    buffer.advance(length);
                    bytes_sent -= length;
                    if buffer.is_empty() {
                        self.outgoing.pop_front();
                    }
                }
                Ok(())
            }
            // Keep reading, because the datanode's last frames may name the hop that failed. The end of the stream then
            // reports the lost connection.
            Err(_) => {
                self.write_closed = true;
                self.unflushed = false;
                self.outgoing.clear();
                Ok(())
            }
        }
    }

    fn handle_input(&mut self, input: Input) -> Result<(), PipelineError> {
        for output in self.machine.handle(self.started_at.elapsed(), input) {
            match output {
                Output::Connect(hop) => {
                    self.first_hop_watch = Some(PeerWatch::new(hop.address, PROBE_AFTER));
                    let client = self.client.clone();
                    // Only the first setup may be repeated: if that fails, another block can take the bytes.
                    let may_reuse = !self.ready && !self.reconnected;
                    self.pending_dial = Some(Box::pin(async move {
                        let pool = &client.0.datanodes;
                        if may_reuse { pool.connection(&hop).await } else { pool.connect_new(&hop).await }
                    }));
                }
                Output::Disconnect => {
                    self.pending_dial = None;
                    self.first_hop_watch = None;
                    self.connection = None;
                    self.outgoing.clear();
                }
                Output::Send(frame) => self.queue_frame(frame),
                Output::Acked { .. } => self.last_hop_failed_at = None,
                Output::Flushed { ticket, .. } => self.flushed_ticket = Some(ticket),
                Output::Finished { length, replicas } => {
                    self.finished_block = Some((length, replicas));
                    self.release_connection();
                }
                Output::Lost { failed, survivors, .. } => self.handle_loss(failed, &survivors)?,
                Output::Broken { failed } => return Err(self.handle_broken(failed)),
            }
        }
        Ok(())
    }

    /// Returns the connection of a finished block to the pool.
    fn release_connection(&mut self) {
        if let Some(connection) = self.connection.take().filter(|_| !self.write_closed && self.outgoing.is_empty()) {
            self.client.0.datanodes.release(connection);
        }
    }

    fn queue_frame(&mut self, frame: Frame) {
        if self.write_closed {
            return;
        }
        match frame {
            Frame::Control(control) => self.outgoing.push_back(control.to_frame()),
            Frame::Packet(packet) => {
                self.outgoing.push_back(Bytes::copy_from_slice(&packet.head()));
                self.outgoing.extend([packet.words, packet.data].into_iter().filter(|bytes| !bytes.is_empty()));
            }
            Frame::Piece(_) => unreachable!("a writer sends no pieces"),
        }
    }

    /// Handles a pipeline failure by requesting a new generation for the surviving hops.
    fn handle_loss(&mut self, failure: Failed, survivors: &[StorageId]) -> Result<(), PipelineError> {
        if !self.ready || self.settings.single_generation {
            self.exclude(&failure);
            return Err(PipelineError::Setup(failure));
        }
        let mut pause = None;
        if survivors.contains(&failure.storage) && failure.code != Code::Corrupt {
            // No other datanode can take over. The first attempt follows at once, because only the connection may be lost.
            pause = self.last_hop_failed_at.map(|_| LAST_HOP_PAUSE);
            if self.last_hop_failed_at.get_or_insert_with(Instant::now).elapsed()
                >= LAST_HOP_TIMEOUT.min(self.client.0.config.op_timeout)
            {
                return Err(self.pipeline_lost_fault(0, &failure).into());
            }
            warn!(block = %self.block, storage = %failure.storage, reason = %failure, "waiting for the last datanode of a pipeline");
        } else if survivors.contains(&failure.storage) {
            info!(block = %self.block, reason = %failure, "resending data that was corrupted in transit");
        } else {
            self.exclude(&failure);
            self.has_lost_hop = true;
            warn!(block = %self.block, storage = %failure.storage, reason = %failure, "a pipeline lost a datanode");
        }
        // One survivor is enough to finish the block, because it has all acknowledged bytes.
        self.survivors = self.hops.iter().filter(|hop| survivors.contains(&hop.storage)).cloned().collect();
        self.hops = self.survivors.clone();
        let request = v1::NextGeneration {
            inode: self.settings.inode.get(),
            block: Some(self.block.into()),
            generation: self.generation().get(),
            survivors: survivors.iter().map(|storage| storage.as_bytes().to_vec()).collect(),
        };
        let client = self.client.clone();
        let scope = Scope::Lease(self.settings.session);
        self.pending_generation = Some(Box::pin(async move {
            if let Some(pause) = pause {
                tokio::time::sleep(pause).await;
            }
            match client.0.metadata.call(v1::op::Kind::NextGeneration(request), scope).await?.0 {
                v1::reply::Result::Generation(generation) => wire::next_generation(generation),
                other => Err(Metadata::unexpected(&other)),
            }
        }));
        Ok(())
    }

    fn handle_broken(&mut self, failure: Failed) -> PipelineError {
        let is_fenced = failure.code.kind() == Kind::Fenced;
        if is_fenced && self.reconnected && !self.ready {
            // The first setup may have arrived after all. A real fence also refuses the next block.
            return PipelineError::Setup(failure);
        }
        if is_fenced {
            return Fault::refused(failure.code, failure).into();
        }
        self.exclude(&failure);
        if !self.ready || self.settings.single_generation {
            return PipelineError::Setup(failure);
        }
        self.pipeline_lost_fault(0, &failure).into()
    }

    fn pipeline_lost_fault(&self, remaining: usize, failure: &Failed) -> Fault {
        let block = self.block;
        let min_replicas = self.settings.min_replicas;
        Fault::PipelineLost { block, left: remaining, wanted: min_replicas, failed: Box::new(failure.clone()) }
    }

    /// Records the failure of a hop, so that new blocks and reads prefer other datanodes.
    pub(super) fn exclude(&self, failure: &Failed) {
        let Some(hop) = self.hops.iter().find(|hop| hop.storage == failure.storage) else { return };
        if failure.code != Code::Busy {
            info!(block = %self.block, node = %hop.node, reason = %failure, "a datanode failed in a pipeline");
        }
        self.client.0.datanodes.record_write_failure(hop, failure.code);
    }
}

/// Logs a warning if a new block has fewer datanodes than its file should have replicas.
pub(super) fn warn_if_too_few_targets(settings: &PipelineSettings, NewBlock { block, targets, .. }: &NewBlock) {
    let wanted = settings.replicas;
    if targets.len() < wanted {
        warn!(%block, replicas = targets.len(), wanted, "starting a block on fewer datanodes than the file's replication");
    }
}

/// Returns the limit on unacknowledged bytes: the configured window, or the memory share if that is smaller.
fn window(client: &Client, memory: &MemoryShare) -> usize {
    memory.bytes().min(client.0.config.window.clamp(1, 256) * MAX_DATA)
}

/// The result of one read or write on the stream.
enum StreamProgress {
    /// This many bytes were appended to the receive buffer.
    Received(io::Result<usize>),
    /// This many outgoing bytes were sent.
    Sent(io::Result<usize>),
}

/// Waits until bytes are received or sent, or forever without a connection. This function is cancel safe.
async fn exchange(
    connection: Option<&mut DataConnection>,
    outgoing: &VecDeque<Bytes>,
    unflushed: &mut bool,
) -> StreamProgress {
    let Some((stream, receive_buffer)) = connection.map(DataConnection::parts) else {
        return std::future::pending().await;
    };
    poll_fn(|cx| {
        receive_buffer.reserve(RECEIVE_BYTES);
        if let Poll::Ready(result) = poll_read_buf(Pin::new(&mut *stream), cx, receive_buffer) {
            return Poll::Ready(StreamProgress::Received(result));
        }
        if !outgoing.is_empty() {
            let slices: Vec<IoSlice<'_>> =
                outgoing.iter().take(MAX_IO_SLICES).map(|bytes| IoSlice::new(bytes)).collect();
            let result = ready!(Pin::new(&mut *stream).poll_write_vectored(cx, &slices));
            *unflushed = true;
            return Poll::Ready(StreamProgress::Sent(result));
        }
        if *unflushed {
            let result = ready!(Pin::new(&mut *stream).poll_flush(cx));
            *unflushed = false;
            return Poll::Ready(StreamProgress::Sent(result.map(|()| 0)));
        }
        Poll::Pending
    })
    .await
}
