//! The task of an open writer. It splits the written data into blocks and commits them at the namenode.

mod closing;

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use proto::v1;
use proto::v1::op::Kind as Op;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tracing::warn;
use transfer::Buffer;
use transfer::message::DurabilityLevel;
use types::{Code, Reason, Timestamp};

use super::allocation::{PLACEMENT_TIMEOUT, allocate};
use super::closed_file::{CloseMode, ClosedFile};
use super::pipeline::{Pipeline, PipelineError, PipelineSettings};
use super::setup_attempts::SetupAttempts;
use crate::blocks::cipher::{BlockEncryptor, WritableBlock};
use crate::client::Client;
use crate::metadata::open_blocks::OpenBlockRegistration;
use crate::metadata::{Metadata, Scope};
use crate::model::error::Fault;
use crate::model::wire;

/// The placement timeout of a file that already has data. It is longer because lost datanodes may be restarting.
const REPLACEMENT_TIMEOUT: Duration = Duration::from_secs(30);
/// The interval at which the writer checks whether a block with too few replicas has been repaired.
const REPAIR_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The longest wait for the leader to confirm the session of a writer that has failed.
const SESSION_CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// The longest time for which a relayed stream leaves a flushed length uncommitted.
const COMMIT_DELAY: Duration = Duration::from_secs(1);
/// The pause before an idle writer tries again to commit a block that it has ended for repair.
const COMMIT_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The number of flushes in progress at which the task accepts no further command.
const MAX_PENDING_FLUSHES: usize = 64;

/// A request from the handle to its task.
#[derive(Debug)]
pub(super) enum WriterCommand {
    Write(Bytes),
    /// A write of bytes that are not shared, and can be encrypted in place.
    WriteBuffer(Buffer),
    Flush {
        sync: bool,
        may_defer: bool,
        done: oneshot::Sender<()>,
    },
    Close {
        finish: CloseMode,
        done: oneshot::Sender<ClosedFile>,
    },
    Abort {
        done: oneshot::Sender<()>,
    },
}

/// The way in which a file gets its name.
#[derive(Debug, Clone)]
pub(super) enum FileNaming {
    /// The file already has its name.
    Named,
    /// The file is linked at this destination when it is closed.
    At(v1::Destination),
    /// The close command supplies the name.
    SuppliedAtClose,
}

/// The state of the task that writes one file.
pub(super) struct FileTask {
    client: Client,
    settings: PipelineSettings,
    naming: FileNaming,
    mtime: Option<Timestamp>,
    /// The block that was allocated with the file, until it is used.
    first_block: Option<WritableBlock>,
    pipeline: Option<Pipeline>,
    /// The encryptor of the block of `pipeline`.
    encryptor: Option<BlockEncryptor>,
    /// Whether the file has an encryption key, so that each block needs one.
    is_encrypted: bool,
    /// The block that is complete on the datanodes but not committed at the namenode yet.
    previous: Option<v1::BlockDone>,
    /// New blocks exclude the datanodes that have failed since this time.
    started_at: Instant,
    /// The number of bytes of the current block that are committed and visible to readers.
    committed_length: u64,
    /// Receives the recalls of the current block, once it has committed bytes.
    registration: Option<OpenBlockRegistration>,
    /// Whether a block was finished below the minimum of replicas. The namenode confirms no flush or close until it is
    /// repaired.
    awaits_repair: bool,
    /// Whether at least one block has been finished.
    has_finished_block: bool,
    /// Whether a request has timed out between two pipelines. A block may then be open that the writer does not know.
    has_block_in_doubt: bool,
    /// The state of deferred commits; `None` unless the stream is relayed.
    deferral: Option<CommitDeferral>,
    /// The flushes in progress in the current pipeline, oldest first, each with its ticket.
    pending_flushes: VecDeque<(u64, oneshot::Sender<()>)>,
}

/// Lets a relayed stream acknowledge flushes ahead of their commit. Readers and recovery get the length from the replicas.
struct CommitDeferral {
    /// The maximum number of bytes of the current block that repeat inline content. Readers do not see the block until
    /// more are committed.
    inline_length: u64,
    commit_deadline: Option<Instant>,
}

impl FileTask {
    pub(super) fn new(
        client: Client,
        settings: PipelineSettings,
        naming: FileNaming,
        mtime: Option<Timestamp>,
        first_block: Option<WritableBlock>,
        is_encrypted: bool,
    ) -> Self {
        let pipeline = None;
        let previous = None;
        Self {
            client,
            settings,
            naming,
            mtime,
            first_block,
            pipeline,
            encryptor: None,
            is_encrypted,
            previous,
            started_at: Instant::now(),
            committed_length: 0,
            registration: None,
            awaits_repair: false,
            has_finished_block: false,
            has_block_in_doubt: false,
            deferral: None,
            pending_flushes: VecDeque::new(),
        }
    }

    /// Makes this the task of a relayed stream, whose first block may repeat up to `inline_length` bytes of inline
    /// content.
    pub(super) fn relayed(self, inline_length: u64) -> Self {
        Self { deferral: Some(CommitDeferral { inline_length, commit_deadline: None }), ..self }
    }

    /// Runs commands until the file is closed or aborted, the handle is dropped, or an error occurs, which is stored in
    /// `fault`.
    pub(super) async fn run(mut self, mut commands: mpsc::Receiver<WriterCommand>, fault: Arc<OnceLock<Fault>>) {
        match self.serve(&mut commands).await {
            Ok(Some(reply_sender)) => self.abort(Some(reply_sender)).await,
            Ok(None) => {}
            Err(error) => {
                self.has_block_in_doubt = matches!(error, Fault::NoAnswer { .. }) && self.pipeline.is_none();
                fault.set(self.root_cause(error).await).expect("the fault is set only once");
                // Closing the channel reports the failure to the handle before the cleanup.
                drop(commands);
                self.pending_flushes.clear();
                self.abort(None).await;
            }
        }
    }

    /// Returns `SessionLost` in place of a lost pipeline if the session has ended. Datanodes also disconnect a writer
    /// that stalls for that long, which would hide the cause.
    async fn root_cause(&mut self, fault: Fault) -> Fault {
        if matches!(fault, Fault::PipelineLost { .. }) {
            let result = tokio::time::timeout(
                SESSION_CHECK_TIMEOUT,
                self.client.0.metadata.confirm_session(self.settings.session),
            )
            .await;
            if matches!(result, Ok(Err(Fault::SessionLost))) {
                return Fault::SessionLost;
            }
        }
        fault
    }

    /// Runs commands. Returns `None` once the file is closed, or the sender to notify after the file is aborted.
    async fn serve(
        &mut self,
        commands: &mut mpsc::Receiver<WriterCommand>,
    ) -> Result<Option<oneshot::Sender<()>>, Fault> {
        loop {
            match self.next_command(commands).await? {
                Some(WriterCommand::Write(bytes)) => self.write(bytes).await?,
                Some(WriterCommand::WriteBuffer(buffer)) => self.write_buffer(buffer).await?,
                Some(WriterCommand::Flush { sync, may_defer, done: reply_sender }) => {
                    if may_defer && let Some(ticket) = self.start_deferred_flush(sync)? {
                        self.pending_flushes.push_back((ticket, reply_sender));
                    } else {
                        self.flush(sync).await?;
                        reply_sender.send(()).ok();
                    }
                }
                Some(WriterCommand::Close { finish, done: reply_sender }) => {
                    let closed_file = self.close(finish).await?;
                    self.confirm_flushes(self.pending_flushes.len());
                    reply_sender.send(closed_file).ok();
                    return Ok(None);
                }
                Some(WriterCommand::Abort { done: reply_sender }) => return Ok(Some(reply_sender)),
                // The handle was dropped.
                None => return Ok(Some(oneshot::channel().0)),
            }
        }
    }

    /// Drives the pipeline, and returns the next command once there is room for its data. Returns `None` if the handle
    /// is dropped.
    async fn next_command(
        &mut self,
        commands: &mut mpsc::Receiver<WriterCommand>,
    ) -> Result<Option<WriterCommand>, Fault> {
        loop {
            self.settle_flushes().await?;
            if self.committed_length > 0 && self.pipeline.as_ref().is_some_and(Pipeline::is_degraded) {
                self.end_for_repair().await?;
            }
            let Some(pipeline) = &mut self.pipeline else { return self.next_command_between_blocks(commands).await };
            let has_capacity = pipeline.has_capacity() && self.pending_flushes.len() < MAX_PENDING_FLUSHES;
            let commit_deadline = self.deferral.as_ref().and_then(|deferral| deferral.commit_deadline);
            tokio::select! {
                result = pipeline.step() => result.map_err(fault)?,
                command = commands.recv(), if has_capacity => return Ok(command),
                () = async { tokio::time::sleep_until(commit_deadline.expect("checked by the guard")).await }, if commit_deadline.is_some() => {
                    self.flush(true).await?;
                }
                () = async { self.registration.as_ref().expect("checked by the guard").recalled().await }, if self.registration.is_some() => {
                    self.end_for_repair().await?;
                }
            }
        }
    }

    /// Finishes a block with acknowledged bytes before it is full, because repair copies only committed blocks.
    async fn end_for_repair(&mut self) -> Result<(), Fault> {
        if !self.pending_flushes.is_empty() {
            // Tickets end with their pipeline. This flush may itself end the block.
            self.flush(false).await?;
        }
        if self.committed_length == 0 {
            return Ok(());
        }
        self.finish_inner_block().await
    }

    /// Commits the finished block, if any, and returns the next command. An idle writer outlasts a refusal of the commit.
    async fn next_command_between_blocks(
        &mut self,
        commands: &mut mpsc::Receiver<WriterCommand>,
    ) -> Result<Option<WriterCommand>, Fault> {
        while self.previous.is_some() && commands.is_empty() {
            match self.add_block_within(Duration::ZERO).await {
                // The next byte may be hours away, and its block should include the datanodes that have returned by then.
                Ok(unused) => self.abandon_block(unused.new.block).await?,
                Err(fault) if may_end_later(&fault) => {
                    if let Ok(command) = tokio::time::timeout(COMMIT_RETRY_INTERVAL, commands.recv()).await {
                        return Ok(command);
                    }
                }
                Err(fault) => return Err(fault),
            }
        }
        Ok(commands.recv().await)
    }

    async fn write(&mut self, mut bytes: Bytes) -> Result<(), Fault> {
        let buffers = self.client.0.buffers.clone();
        while !bytes.is_empty() {
            let (pipeline, encryptor) = self.block_with_room().await?;
            let part = bytes.split_to(pipeline.remaining().min(bytes.len() as u64) as usize);
            pipeline.write(encryptor.encrypt(part, &buffers)).map_err(fault)?;
        }
        Ok(())
    }

    async fn write_buffer(&mut self, buffer: Buffer) -> Result<(), Fault> {
        let (pipeline, encryptor) = self.block_with_room().await?;
        if buffer.len() as u64 > pipeline.remaining() {
            return self.write(buffer.freeze()).await;
        }
        pipeline.write(encryptor.encrypt_in_place(buffer)).map_err(fault)
    }

    /// Returns the pipeline and the encryptor of the block that takes the next bytes.
    async fn block_with_room(&mut self) -> Result<(&mut Pipeline, &mut BlockEncryptor), Fault> {
        // A block that has lost a hop ends early, so that its repair can start. The next block has all its replicas
        // again, and survives the loss of another hop.
        while self.pipeline.as_ref().is_some_and(|pipeline| pipeline.remaining() == 0 || pipeline.is_degraded()) {
            if self.pending_flushes.is_empty() {
                self.finish_inner_block().await?;
            } else {
                // Tickets end with their pipeline. This flush may itself begin the next block.
                self.flush(false).await?;
            }
        }
        self.open_block().await?;
        Ok(self.pipeline.as_mut().zip(self.encryptor.as_mut()).expect("a block is open"))
    }

    /// Starts a flush of a relayed stream and defers its commit. Returns its ticket, or `None` if the commit is needed now.
    fn start_deferred_flush(&mut self, sync: bool) -> Result<Option<u64>, Fault> {
        let (Some(pipeline), Some(deferral)) = (&mut self.pipeline, &mut self.deferral) else { return Ok(None) };
        if self.awaits_repair || self.committed_length <= deferral.inline_length {
            return Ok(None);
        }
        if pipeline.length().get() > self.committed_length {
            deferral.commit_deadline.get_or_insert_with(|| Instant::now() + COMMIT_DELAY);
        }
        pipeline.start_flush(sync).map(Some).map_err(fault)
    }

    /// Confirms the flushes that the pipeline has completed. After the loss of a hop it commits them first, which
    /// waits for repair if too few replicas are left.
    async fn settle_flushes(&mut self) -> Result<(), Fault> {
        let Some(pipeline) = &self.pipeline else { return Ok(()) };
        let completed = self.pending_flushes.partition_point(|(ticket, _)| pipeline.has_flushed(*ticket));
        // A recovery from the replica of a lost hop knows only the committed length.
        if completed > 0 && (pipeline.is_below_min_replicas() || pipeline.is_degraded()) {
            return self.flush(false).await;
        }
        self.confirm_flushes(completed);
        Ok(())
    }

    fn confirm_flushes(&mut self, count: usize) {
        for (_, reply_sender) in self.pending_flushes.drain(..count) {
            reply_sender.send(()).ok();
        }
    }

    /// Flushes and commits all data, which also completes the flushes in progress.
    async fn flush(&mut self, sync: bool) -> Result<(), Fault> {
        self.commit_length(sync).await?;
        self.confirm_flushes(self.pending_flushes.len());
        Ok(())
    }

    async fn commit_length(&mut self, mut sync: bool) -> Result<(), Fault> {
        if self.previous.is_some() || self.awaits_repair {
            // A block that was ended for repair may hold bytes of this flush.
            self.open_block().await?;
        }
        let Some(pipeline) = &mut self.pipeline else { return Ok(()) };
        // Recovery waits for a replica with the committed length, so that length has to survive a power cut.
        let must_survive = self.deferral.is_some() || self.settings.level != DurabilityLevel::Memory;
        sync |= must_survive && pipeline.length().get() > self.committed_length;
        if let Some(deferral) = &mut self.deferral {
            deferral.commit_deadline = None;
        }
        pipeline.flush(sync).await.map_err(fault)?;
        if pipeline.is_below_min_replicas() {
            // Too few replicas are not durable. End the block so that it is repaired, and continue in a new one.
            self.finish_inner_block().await?;
            self.open_block().await?;
        }
        let pipeline = self.pipeline.as_ref().expect("a block is open");
        let length = pipeline.length();
        if length.get() == self.committed_length && !self.awaits_repair {
            return Ok(());
        }
        let written = wire::block_done(pipeline.block(), pipeline.generation(), length, &pipeline.replicas());
        self.call_after_repair(Op::Extend(v1::Extend { inode: self.settings.inode.get(), written: Some(written) }))
            .await?;
        self.committed_length = length.get();
        if self.committed_length > 0 && self.registration.is_none() {
            self.registration = Some(self.client.0.metadata.watching().open_blocks.register(self.settings.inode));
        }
        Ok(())
    }

    /// Finishes a block that the writer continues behind.
    async fn finish_inner_block(&mut self) -> Result<(), Fault> {
        // A later sync must cover this block, but cannot reach it. No crash can show an atomic file before it is closed.
        if let (Some(pipeline), FileNaming::Named, DurabilityLevel::Memory) =
            (&mut self.pipeline, &self.naming, self.settings.level)
        {
            pipeline.flush(true).await.map_err(fault)?;
        }
        self.finish_block().await
    }

    /// Finishes the current block, if there is one.
    async fn finish_block(&mut self) -> Result<(), Fault> {
        let Some(pipeline) = &mut self.pipeline else { return Ok(()) };
        let finished_block = pipeline.finish().await.map_err(fault)?;
        self.settings.slow_hop = pipeline.slow_hop();
        if finished_block.replicas.len() < self.settings.min_replicas {
            warn!(block = %finished_block.block, replicas = finished_block.replicas.len(), "a block was finished with too few replicas; it will be repaired");
            self.awaits_repair = true;
        }
        self.previous = Some(wire::block_done(
            finished_block.block,
            finished_block.generation,
            finished_block.length,
            &finished_block.replicas,
        ));
        self.pipeline = None;
        self.has_finished_block = true;
        self.committed_length = 0;
        self.registration = None;
        if let Some(deferral) = &mut self.deferral {
            *deferral = CommitDeferral { inline_length: 0, commit_deadline: None };
        }
        Ok(())
    }

    /// Sets up a new block unless one is open.
    async fn open_block(&mut self) -> Result<(), Fault> {
        if self.pipeline.is_none() {
            let (pipeline, encryptor) = self.new_pipeline().await?;
            self.pipeline = Some(pipeline);
            self.encryptor = Some(encryptor);
        }
        Ok(())
    }

    async fn new_pipeline(&mut self) -> Result<(Pipeline, BlockEncryptor), Fault> {
        let client = self.client.clone();
        let timeout = self.has_finished_block.then_some(REPLACEMENT_TIMEOUT);
        let mut attempts = SetupAttempts::begin(&client, self.settings.min_replicas, timeout).await;
        loop {
            let WritableBlock { new: new_block, encryptor } = match self.first_block.take() {
                Some(first_block) => first_block,
                None => self.add_block().await?,
            };
            let block = new_block.block;
            let target_count = new_block.targets.len();
            let attempt = async {
                let mut pipeline = Pipeline::start(self.client.clone(), self.settings.clone(), new_block)?;
                pipeline.ready().await?;
                Ok(pipeline)
            };
            match attempt.await {
                Ok(pipeline) => return Ok((pipeline, encryptor)),
                Err(PipelineError::Fault(fault)) => return Err(fault),
                Err(PipelineError::Setup(failure)) => {
                    self.abandon_block(block).await?;
                    attempts.retry(block, target_count, failure).await?;
                }
            }
        }
    }

    /// Commits the finished block, if any, and allocates the next.
    async fn add_block(&mut self) -> Result<WritableBlock, Fault> {
        self.add_block_within(if self.has_finished_block { REPLACEMENT_TIMEOUT } else { PLACEMENT_TIMEOUT }).await
    }

    async fn add_block_within(&mut self, timeout: Duration) -> Result<WritableBlock, Fault> {
        let add =
            v1::AddBlock { inode: self.settings.inode.get(), previous: self.previous.clone(), ..Default::default() };
        let scope = Scope::Lease(self.settings.session);
        match allocate(&self.client, Op::AddBlock(add), scope, self.started_at, timeout).await?.0 {
            v1::reply::Result::Block(block) => {
                self.previous = None;
                WritableBlock::from_wire(block, self.is_encrypted)
            }
            other => Err(Metadata::unexpected(&other)),
        }
    }

    async fn abandon_block(&mut self, block: types::BlockId) -> Result<(), Fault> {
        let abandon = v1::AbandonBlock { inode: self.settings.inode.get(), block: Some(block.into()) };
        self.call(Op::AbandonBlock(abandon)).await.map(|_| ())
    }

    /// Sends an operation, and retries it while blocks with too few replicas are being repaired.
    async fn call_after_repair(&mut self, op: Op) -> Result<v1::reply::Result, Fault> {
        let deadline = Instant::now() + self.client.0.config.op_timeout;
        loop {
            match self.call(op.clone()).await {
                Err(fault) if self.awaits_repair && fault.code() == Code::NoDatanodes && Instant::now() < deadline => {
                    tokio::time::sleep(REPAIR_POLL_INTERVAL).await;
                }
                reply => return reply,
            }
        }
    }

    async fn call(&mut self, op: Op) -> Result<v1::reply::Result, Fault> {
        self.client.0.metadata.call(op, Scope::Lease(self.settings.session)).await.map(|(result, _)| result)
    }
}

/// Returns whether a refusal to add a block can end without any action of the writer.
fn may_end_later(fault: &Fault) -> bool {
    matches!(fault.code(), Code::NoDatanodes | Code::QuotaExceeded)
        || matches!(fault.reason(), Some(Reason::SafeMode | Reason::KeyDisabled | Reason::KeyUnavailable))
}

/// Converts a pipeline error at a point where a failed setup is no longer retried.
fn fault(error: PipelineError) -> Fault {
    match error {
        PipelineError::Fault(fault) => fault,
        PipelineError::Setup(failed) => Fault::refused(failed.code, failed),
    }
}
