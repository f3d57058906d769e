//! Writes a file sequentially. The handle buffers data, and a task sends it to the datanodes.

mod allocation;
mod append;
mod closed_file;
mod fan_out;
mod file;
pub(super) mod journal;
mod pipeline;
mod recovery;
mod setup_attempts;
mod spares;
mod whole_block;
mod whole_file;

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use proto::v1;
use proto::v1::op::Kind as Op;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use transfer::frame::MAX_DATA;
use transfer::message::MAX_BLOCK;
use transfer::{Buffer, Buffers, DurabilityLevel};
use types::SessionId;

use crate::blocks::cipher::WritableBlock;
use crate::blocks::memory::MemoryShare;
use crate::boxed;
use crate::client::Client;
use crate::metadata::{Metadata, Scope};
use crate::model::attributes::{Attributes, Durability};
use crate::model::error::{Error, Fault};
use crate::model::options::{AppendOptions, CreateOptions};
use crate::model::place::Place;
use crate::model::wire;

pub(crate) use closed_file::ClosedFile;
pub use closed_file::StoredPart;
pub use journal::FileJournal;
pub(crate) use recovery::{recover, start_recovery};
pub use whole_block::StoredBlock;
pub(crate) use whole_block::{probe, repeat_on_key_change, store};
pub(crate) use whole_file::{put_block, put_inline};

use allocation::{PLACEMENT_TIMEOUT, allocate};
use closed_file::CloseMode;
use file::{FileNaming, FileTask, WriterCommand};
use pipeline::PipelineSettings;

/// The capacity of the task's command queue. Each command holds at most one piece.
const COMMAND_CAPACITY: usize = 2;

/// A file that is open for writing at its end, created by [`Client::create`] or [`Client::append`].
///
/// Its methods are not cancel safe: after a cancelled call, only [`FileWriter::abort`] may be used. A writer that is
/// dropped without [`FileWriter::close`] is aborted in the background.
#[derive(Debug)]
pub struct FileWriter {
    client: Client,
    /// The destination; `None` if it is supplied when the file is closed.
    place: Option<Place>,
    /// The intended destination of a file that has no name until it is closed.
    meant_for: Option<v1::IntendedPath>,
    /// The name of the file in error messages.
    subject: String,
    options: CreateOptions,
    state: FileWriterState,
    position: u64,
}

#[derive(Debug)]
enum FileWriterState {
    /// The content of an unnamed file that may still fit inline. Nothing has been sent yet.
    Buffered(Vec<u8>),
    Running(WriterTaskHandle),
}

/// The handle of the writer's task, with the data that is buffered for it.
#[derive(Debug)]
struct WriterTaskHandle {
    commands: mpsc::Sender<WriterCommand>,
    /// The error that ended the task, if any.
    fault: Arc<OnceLock<Fault>>,
    memory: MemoryShare,
    buffers: Buffers,
    /// The buffered bytes, which are less than one piece.
    tail: Option<Buffer>,
}

impl FileWriter {
    pub(crate) async fn create(client: Client, place: Place, options: CreateOptions) -> Result<Self, Error> {
        let subject = place.to_string();
        let meant_for = options
            .atomic
            .then(|| v1::IntendedPath { kind: Some(v1::intended_path::Kind::Place(wire::place(&place))) });
        Self::begin(client, Some(place), meant_for, subject, options).await
    }

    /// Creates a file that gets its name from [`Self::close_as`].
    pub(crate) async fn unnamed(
        client: Client,
        object: v1::ObjectName,
        subject: String,
        options: CreateOptions,
    ) -> Result<Self, Error> {
        let meant_for = Some(v1::IntendedPath { kind: Some(v1::intended_path::Kind::Object(object)) });
        Self::begin(client, None, meant_for, subject, CreateOptions { atomic: true, ..options }).await
    }

    #[boxed(Sync)]
    async fn begin(
        client: Client,
        place: Option<Place>,
        meant_for: Option<v1::IntendedPath>,
        subject: String,
        options: CreateOptions,
    ) -> Result<Self, Error> {
        let may_be_inline = options.size_hint.is_none_or(|hint| hint <= client.defaults().inline_max.get());
        let state = if options.atomic && may_be_inline {
            Ok(FileWriterState::Buffered(Vec::new()))
        } else {
            start(&client, place.as_ref(), meant_for.clone(), &options).await.map(FileWriterState::Running)
        };
        match state {
            Ok(state) => Ok(Self { client, place, meant_for, subject, options, state, position: 0 }),
            Err(fault) => Err(Error::new("create", subject, fault)),
        }
    }

    pub(crate) async fn append(client: Client, place: Place, options: AppendOptions) -> Result<Self, Error> {
        let append = Op::Append(v1::Append { place: Some(wire::place(&place)) });
        Self::open_at_end(&client, (&client.0.metadata, None), append, place, options).await
    }

    /// Opens a file for appending by sending `op`, which acquires its lease. `gateway` is the gateway's own client, for
    /// a relayed stream.
    pub(crate) async fn open_at_end(
        client: &Client,
        (metadata, gateway): (&Metadata, Option<&Client>),
        op: Op,
        place: Place,
        options: AppendOptions,
    ) -> Result<Self, Error> {
        let started = append::start(client, (metadata, gateway), op, options).await;
        let (running, position) = started.map_err(|fault| Error::new("append to", &place, fault))?;
        let state = FileWriterState::Running(running);
        let options = CreateOptions::default();
        let subject = place.to_string();
        Ok(Self { client: client.clone(), place: Some(place), meant_for: None, subject, options, state, position })
    }

    /// Returns the offset in the file at which the next byte is written.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Appends `data` without copying the full packets in it.
    ///
    /// It waits while too much data is in flight. Data is sent in the background, so a failure may be reported only by
    /// a later call.
    ///
    /// # Errors
    ///
    /// - [`Code::NoDatanodes`](types::Code::NoDatanodes) if too few datanodes are available for a block, or remain in its pipeline.
    /// - [`Code::QuotaExceeded`](types::Code::QuotaExceeded) if the file would exceed a quota.
    /// - [`Code::LeaseLost`](types::Code::LeaseLost) if the lease was recovered or the file was deleted.
    /// - [`Code::SessionExpired`](types::Code::SessionExpired) if the session has ended, which also ended the lease.
    /// - For an atomic file, the errors of [`Client::create`].
    pub async fn write(&mut self, mut data: Bytes) -> Result<(), Error> {
        let running = self.ensure_task(data.len()).await?;
        let Some(running) = running else {
            self.buffer_inline(&data);
            return Ok(());
        };
        let length = data.len() as u64;
        let written = async {
            while !data.is_empty() {
                if running.tail.is_none() && data.len() >= MAX_DATA {
                    running.send(WriterCommand::Write(data.split_to(MAX_DATA))).await?;
                } else {
                    running.buffer_piece(&mut data).await?;
                }
            }
            Ok(())
        };
        written.await.map_err(|fault| Error::new("write", &self.subject, fault))?;
        self.position += length;
        Ok(())
    }

    /// Appends a copy of `data`.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Self::write`].
    pub async fn write_all(&mut self, mut data: &[u8]) -> Result<(), Error> {
        let length = data.len();
        let running = self.ensure_task(length).await?;
        let Some(running) = running else {
            self.buffer_inline(data);
            return Ok(());
        };
        let written = async {
            while !data.is_empty() {
                running.buffer_piece(&mut data).await?;
            }
            Ok(())
        };
        written.await.map_err(|fault| Error::new("write", &self.subject, fault))?;
        self.position += length as u64;
        Ok(())
    }

    /// Waits until all data written so far is visible to new readers.
    ///
    /// An atomic file stays invisible until it is closed. A file never shrinks in a recovery, so the data is also synced,
    /// unless the durability level is `memory`.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Self::write`].
    pub async fn flush(&mut self) -> Result<(), Error> {
        self.flush_with(false, false).await.map_err(|fault| Error::new("flush", &self.subject, fault))
    }

    /// Flushes the file and waits until the data is on the disks of all live datanodes of the pipeline.
    ///
    /// An atomic file exists only once it is closed, so its durability level alone decides what survives a power cut.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Self::write`].
    pub async fn sync(&mut self) -> Result<(), Error> {
        self.flush_with(true, false).await.map_err(|fault| Error::new("sync", &self.subject, fault))
    }

    /// Waits until the replicas have all data written so far, on their disks if `sync` is set.
    ///
    /// A stream of a [`NamedWriter`](crate::NamedWriter) commits the new length up to a second later. Until then, recovery keeps the
    /// data, and readers find it with [`Relay::flushed_length`](crate::Relay::flushed_length). Any other writer commits at once.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Self::write`].
    pub async fn flush_replicas(&mut self, sync: bool) -> Result<(), Error> {
        self.flush_with(sync, true).await.map_err(|fault| Error::new("flush", &self.subject, fault))
    }

    /// Starts [`Self::flush_replicas`] and returns a future for its completion, so that writing can continue meanwhile.
    ///
    /// Flushes complete in order, whether or not their futures are polled.
    ///
    /// # Errors
    ///
    /// The call and the future return the same errors as [`Self::write`].
    pub async fn start_flush(&mut self, sync: bool) -> Result<impl Future<Output = Result<(), Error>> + use<>, Error> {
        let subject = self.subject.clone();
        let error = move |fault| Error::new("flush", &subject, fault);
        let completion = match &mut self.state {
            FileWriterState::Buffered(_) => None,
            FileWriterState::Running(running) => Some(running.start_flush(sync, true).await.map_err(&error)?),
        };
        Ok(async move {
            let Some(completion) = completion else { return Ok(()) };
            completion.await.map_err(error)
        })
    }

    /// Completes the file at the requested durability level and returns its attributes.
    ///
    /// This releases the lease and makes an atomic file visible.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Self::write`].
    pub async fn close(self) -> Result<Attributes, Error> {
        let Self { client, place, subject, options, state, .. } = self;
        let closed = match (state, place) {
            (FileWriterState::Buffered(content), Some(place)) => {
                put_inline(&client, &place, content.into(), &options).await
            }
            (FileWriterState::Buffered(_), None) => Err(Fault::Broken("the file has no name".to_owned())),
            (FileWriterState::Running(mut running), _) => {
                running.close(CloseMode::File { may_replace: options.overwrite }).await.and_then(ClosedFile::into_file)
            }
        };
        closed.map_err(|fault| Error::new("close", subject, fault))
    }

    /// Like [`Self::close`], but an atomic file does not replace another one, even if it was created with `overwrite`.
    ///
    /// # Errors
    ///
    /// Also fails with [`Code::Exists`](types::Code::Exists) if the name is taken. The file is then discarded.
    pub async fn close_without_replacing(mut self) -> Result<Attributes, Error> {
        self.options.overwrite = false;
        self.close().await
    }

    /// Completes an unnamed file and publishes it as an object.
    pub(crate) async fn close_as(self, mut publish: v1::Publish) -> Result<ClosedFile, Fault> {
        let Self { client, options, state, .. } = self;
        match state {
            FileWriterState::Buffered(content) => {
                let user = &client.0.config.user;
                let ownership = Some(wire::file_ownership(user, &options));
                let layout = Some(client.wire_layout(&options));
                let put = v1::PutInline { ownership, layout, content: content.into(), ..Default::default() };
                publish.content = Some(v1::publish::Content::Inline(put));
                match client.0.metadata.call(Op::Publish(publish), Scope::Update).await?.0 {
                    v1::reply::Result::Object(object) => ClosedFile::object(*object),
                    other => Err(Metadata::unexpected(&other)),
                }
            }
            FileWriterState::Running(mut running) => running.close(CloseMode::Object(Box::new(publish))).await,
        }
    }

    /// Completes an unnamed file as a part of an upload. Fails if the file is still buffered for inline storage.
    pub(crate) async fn close_as_part(self, put: v1::PutPart) -> Result<StoredPart, Fault> {
        match self.state {
            FileWriterState::Buffered(_) => Err(Fault::Broken("a part cannot be stored inline".to_owned())),
            FileWriterState::Running(mut running) => {
                running.close(CloseMode::Part(Box::new(put))).await.and_then(ClosedFile::into_part)
            }
        }
    }

    /// Aborts the write. An atomic file is discarded; any other file keeps the data written so far.
    ///
    /// It returns after `op_timeout` at the latest. The file then stays open until the namenodes answer.
    pub async fn abort(self) -> Result<(), Error> {
        let FileWriterState::Running(mut running) = self.state else { return Ok(()) };
        running.abort().await.map_err(|fault| Error::new("abort", &self.subject, fault))
    }

    /// Returns the task, and starts it if `more` bytes exceed the inline limit. Returns `None` if they should be
    /// buffered.
    async fn ensure_task(&mut self, more: usize) -> Result<Option<&mut WriterTaskHandle>, Error> {
        let inline_max = self.client.defaults().inline_max.get();
        if let FileWriterState::Buffered(buffered) = &mut self.state
            && (buffered.len() + more) as u64 > inline_max
        {
            let mut running =
                match start(&self.client, self.place.as_ref(), self.meant_for.clone(), &self.options).await {
                    Ok(running) => running,
                    Err(fault) => return Err(Error::new("write", &self.subject, fault)),
                };
            let mut tail = self.client.0.buffers.take();
            tail.bytes_mut().extend_from_slice(buffered);
            running.tail = Some(tail);
            self.state = FileWriterState::Running(running);
        }
        match &mut self.state {
            FileWriterState::Buffered(_) => Ok(None),
            FileWriterState::Running(running) => Ok(Some(running)),
        }
    }

    fn buffer_inline(&mut self, data: &[u8]) {
        if let FileWriterState::Buffered(buffered) = &mut self.state {
            buffered.extend_from_slice(data);
            self.position += data.len() as u64;
        }
    }

    #[boxed(Sync)]
    async fn flush_with(&mut self, sync: bool, may_defer: bool) -> Result<(), Fault> {
        let FileWriterState::Running(running) = &mut self.state else { return Ok(()) };
        running.start_flush(sync, may_defer).await?.await
    }
}

impl WriterTaskHandle {
    /// Buffers bytes from the front of `data` until a piece is full, and sends a full piece to the task.
    async fn buffer_piece(&mut self, data: &mut impl bytes::Buf) -> Result<(), Fault> {
        let piece = self.memory.piece();
        let tail = self.tail.get_or_insert_with(|| self.buffers.take_for(piece));
        while data.has_remaining() && tail.len() < piece {
            let part = data.chunk();
            let length = part.len().min(piece - tail.len());
            tail.bytes_mut().extend_from_slice(&part[..length]);
            data.advance(length);
        }
        if tail.len() < piece { Ok(()) } else { self.send_tail().await }
    }

    #[boxed(Sync)]
    async fn send_tail(&mut self) -> Result<(), Fault> {
        match self.tail.take() {
            Some(tail) if !tail.is_empty() => self.send(WriterCommand::WriteBuffer(tail)).await,
            Some(_) | None => Ok(()),
        }
    }

    async fn send(&self, command: WriterCommand) -> Result<(), Fault> {
        self.commands.send(command).await.map_err(|_| self.reason())
    }

    async fn start_flush(
        &mut self,
        sync: bool,
        may_defer: bool,
    ) -> Result<impl Future<Output = Result<(), Fault>> + use<>, Fault> {
        self.send_tail().await?;
        let (done, receiver) = oneshot::channel();
        self.send(WriterCommand::Flush { sync, may_defer, done }).await?;
        Ok(self.reply(receiver))
    }

    async fn close(&mut self, finish: CloseMode) -> Result<ClosedFile, Fault> {
        self.send_tail().await?;
        let (done, receiver) = oneshot::channel();
        self.send(WriterCommand::Close { finish, done }).await?;
        self.reply(receiver).await
    }

    /// Returns a future for a reply of the task. It does not keep the task of a dropped handle alive.
    fn reply<T>(&self, reply: oneshot::Receiver<T>) -> impl Future<Output = Result<T, Fault>> + use<T> {
        let commands = self.commands.downgrade();
        let fault = Arc::clone(&self.fault);
        async move {
            if let Ok(value) = reply.await {
                return Ok(value);
            }
            // A failed task drops the sender of the reply first, and its receiver of commands once it has recorded the reason.
            if let Some(commands) = commands.upgrade() {
                commands.closed().await;
            }
            Err(fault.get().cloned().unwrap_or(Fault::Closed))
        }
    }

    #[boxed(Sync)]
    async fn abort(&mut self) -> Result<(), Fault> {
        let (done, receiver) = oneshot::channel();
        // A failed task has already aborted the file.
        if self.commands.send(WriterCommand::Abort { done }).await.is_ok() {
            receiver.await.ok();
        }
        Ok(())
    }

    fn reason(&self) -> Fault {
        self.fault.get().cloned().unwrap_or(Fault::Closed)
    }
}

/// Returns the durability level of a write; `None` selects the cluster's default.
pub(crate) fn level(client: &Client, durability: Option<Durability>) -> DurabilityLevel {
    match durability.unwrap_or(client.defaults().durability) {
        Durability::Memory => DurabilityLevel::Memory,
        Durability::Close => DurabilityLevel::Close,
        Durability::Always => DurabilityLevel::Always,
    }
}

/// Opens the file at the namenode and starts the task that writes it.
#[boxed(Sync)]
async fn start(
    client: &Client,
    place: Option<&Place>,
    meant_for: Option<v1::IntendedPath>,
    options: &CreateOptions,
) -> Result<WriterTaskHandle, Fault> {
    let destination = place.map(|place| wire::destination(place, options));
    // A part gets the key of its upload.
    let intended = meant_for.as_ref().and_then(|path| path.kind.as_ref());
    let is_part = matches!(intended, Some(v1::intended_path::Kind::Object(object)) if object.upload != 0);
    let requests_key = client.0.encryption_key.is_some() && !is_part;
    let create = v1::Create {
        destination: destination.clone().filter(|_| !options.atomic),
        ownership: Some(wire::file_ownership(&client.0.config.user, options)),
        layout: Some(client.wire_layout(options)),
        with_block: options.atomic || options.size_hint.is_some_and(|hint| hint > 0),
        meant_for,
        ..Default::default()
    };
    let (created, session) =
        match allocate(client, Op::Create(create), Scope::Update, Instant::now(), PLACEMENT_TIMEOUT).await? {
            (v1::reply::Result::Created(created), session) => (created, session),
            (other, _) => return Err(Metadata::unexpected(&other)),
        };
    let attributes = created.attributes.ok_or(Fault::Protocol {
        peer: "the namenode".to_owned(),
        problem: "a new file has no attributes".to_owned(),
    })?;
    let is_encrypted = !attributes.encryption_key.is_empty() || requests_key;
    let attributes = wire::attributes(attributes)?;
    let first = created.block.map(|block| WritableBlock::from_wire(block, is_encrypted)).transpose()?;
    let naming = match destination {
        Some(_) if !options.atomic => FileNaming::Named,
        Some(destination) => FileNaming::At(destination),
        None => FileNaming::SuppliedAtClose,
    };
    let opened = FileOpenedForWrite { attributes: &attributes, session, durability: options.durability };
    let settings = opened.settings(client);
    Ok(run(client, FileTask::new(client.clone(), settings, naming, options.mtime, first, is_encrypted)))
}

/// A file that the namenode has opened for this client.
struct FileOpenedForWrite<'a> {
    attributes: &'a Attributes,
    session: SessionId,
    durability: Option<Durability>,
}

impl FileOpenedForWrite<'_> {
    fn settings(&self, client: &Client) -> PipelineSettings {
        let min_replicas = client.defaults().min_replicas.min(self.attributes.replication).max(1);
        PipelineSettings {
            inode: self.attributes.inode,
            session: self.session,
            level: level(client, self.durability),
            block_size: self.attributes.block_size.min(MAX_BLOCK),
            replicas: self.attributes.replication.into(),
            min_replicas: min_replicas.into(),
            single_generation: false,
            slow_hop: None,
        }
    }
}

fn run(client: &Client, task: FileTask) -> WriterTaskHandle {
    let (commands, receiver) = mpsc::channel(COMMAND_CAPACITY);
    let fault = Arc::new(OnceLock::new());
    // Boxed, because spawning moves the large future several times.
    client.0.tasks.spawn(Box::pin(task.run(receiver, Arc::clone(&fault))));
    WriterTaskHandle {
        commands,
        fault,
        memory: client.0.write_memory.join(client.requester()),
        buffers: client.0.buffers.clone(),
        tail: None,
    }
}
