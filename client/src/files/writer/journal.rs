//! The write journal of a file: a block whose replicas stay open, so that a small write becomes durable without a namenode.
//!
//! 1. A record is acknowledged when every replica has synced it. The journal ends with its first lost replica.
//! 2. The leader replays the records behind the checkpoint unless the journal is closed with [`FileJournal::close`].
//! 3. Only the data of records is encrypted, because datanodes list the records without a key.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use nonpoison::{Mutex, MutexGuard};
use proto::v1;
use proto::v1::op::Kind as Op;
use proto::v1::reply::Result as Reply;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use tracing::{debug, info};
use transfer::DurabilityLevel;
use types::journal::{MAX_LENGTH, PREAMBLE, RecordHeader, is_valid_range};
use types::{BlockId, Code, InodeId, SessionId, Timestamp};

use super::allocation::allocate;
use super::fan_out::FanOut;
use super::pipeline::{PipelineError, PipelineSettings};
use crate::blocks::cipher::{BlockEncryptor, StoredBytes, WritableBlock};
use crate::boxed;
use crate::client::Client;
use crate::metadata::open_blocks::OpenBlockRegistration;
use crate::metadata::{Metadata, Scope};
use crate::model::attributes::Attributes;
use crate::model::error::{Error, Fault};
use crate::model::place::Place;
use crate::model::wire;

/// The maximum number of pipeline setups for a new journal.
const MAX_SETUPS: usize = 3;
/// A new journal excludes the datanodes that have failed within this time, because it continues the writes of the previous one.
/// A slow datanode passes the setup, and would end one journal after the other.
const FAILURE_MEMORY: Duration = Duration::from_secs(30);
/// The longest wait for the replicas of a closing journal. They are deleted in any case.
const FINISH_TIMEOUT: Duration = Duration::from_secs(1);

/// The write journal of a file, as returned by [`Client::open_journal`].
///
/// Its holder appends small writes with [`Self::append`], and keeps them until it has also committed them with [`Self::commit`]. Other
/// clients wait for the end of the journal before they read or change the file, so the holder must react to [`Self::interrupted`] by
/// committing everything and calling [`Self::close`]. Otherwise the leader takes the journal away and replays it.
#[derive(Debug)]
pub struct FileJournal {
    pub(in crate::files) client: Client,
    pub(in crate::files) block: BlockId,
    pub(in crate::files) session: SessionId,
    capacity: u64,
    sender: Mutex<RecordSender>,
    /// The length that every replica has synced. The channel closes when the journal ends.
    durable: watch::Receiver<u64>,
    registration: OpenBlockRegistration,
    _task: AbortOnDropHandle<()>,
}

#[derive(Debug)]
struct RecordSender {
    /// The queue of records, bounded by the capacity of the journal; `None` once the journal has ended.
    queue: Option<mpsc::UnboundedSender<StoredBytes>>,
    length: u64,
    /// The encryptor, whose position is `length`.
    encryptor: BlockEncryptor,
}

impl Client {
    /// Opens a write journal for a file that is stored in blocks.
    ///
    /// # Errors
    ///
    /// - [`Code::NotSupported`] if the cluster is below level 3, the file is inline or has setuid or setgid, a quota is nearly full, or
    ///   there are too many journals.
    /// - [`Code::LeaseHeld`] if another client writes the file or has just used it.
    /// - [`Code::Denied`] if the user lacks write permission.
    pub async fn open_journal(&self, inode: InodeId) -> Result<FileJournal, Error> {
        open(self, inode).await.map_err(|fault| Error::new("open a journal for", inode, fault))
    }

    /// Ends the recovery of the write journal of a file although no complete replica responds, and waits until the file can be read.
    /// Synced writes of about one second may be lost. Only the owner of the file may call it.
    ///
    /// # Errors
    ///
    /// Fails with [`Code::InvalidArgument`] if the file has no journal in recovery.
    pub async fn accept_journal_loss(&self, place: impl Into<Place>) -> Result<(), Error> {
        let place = &place.into();
        let accepted = async {
            let accept = v1::AcceptJournalLoss { place: Some(wire::place(place)) };
            self.0.metadata.call(Op::AcceptJournalLoss(accept), Scope::Update).await?;
            self.0.metadata.stat(wire::place(place)).await.map(drop)
        };
        accepted.await.map_err(|fault| Error::new("recover", place, fault))
    }
}

async fn open(client: &Client, inode: InodeId) -> Result<FileJournal, Fault> {
    let now = Instant::now();
    let since = now.checked_sub(FAILURE_MEMORY).unwrap_or(now);
    let mut setups = 1;
    loop {
        match open_on(client, inode, since).await {
            Ok(journal) => return Ok(journal),
            Err(PipelineError::Setup(_)) if setups < MAX_SETUPS => setups += 1,
            Err(PipelineError::Setup(failed)) => return Err(Fault::refused(Code::Io, failed)),
            Err(PipelineError::Fault(fault)) => return Err(fault),
        }
    }
}

#[boxed]
async fn open_on(client: &Client, inode: InodeId, since: Instant) -> Result<FileJournal, PipelineError> {
    let metadata = &client.0.metadata;
    let registration = metadata.watching().open_blocks.register(inode);
    let open = Op::OpenJournal(v1::OpenJournal { inode: inode.get(), ..Default::default() });
    let (file, WritableBlock { new, mut encryptor }, session) =
        match allocate(client, open, Scope::Update, since, Duration::ZERO).await? {
            (Reply::Created(v1::Created { attributes: Some(file), block: Some(new) }), session) => {
                let new = WritableBlock::from_wire(new, !file.encryption_key.is_empty())?;
                (wire::attributes(file)?, new, session)
            }
            (other, _) => return Err(Metadata::unexpected(&other).into()),
        };
    let block = new.block;
    let capacity = file.block_size.min(MAX_LENGTH);
    let start = PREAMBLE.len() as u64;
    let settings = PipelineSettings {
        inode,
        session,
        level: DurabilityLevel::Close,
        block_size: capacity,
        replicas: file.replication.into(),
        min_replicas: client.defaults().min_replicas.min(file.replication).max(1).into(),
        single_generation: true,
        slow_hop: None,
    };
    let started = async {
        let mut replicas = FanOut::start(client, &settings, &new)?;
        replicas.write(&encryptor.encrypt_ranges(BytesMut::from(&PREAMBLE[..]), []))?;
        replicas.sync().await?;
        checkpoint(metadata, (block, session), start, None).await?;
        Ok::<_, PipelineError>(replicas)
    };
    let replicas = match started.await {
        Ok(replicas) => replicas,
        Err(error) => {
            return Err(close(metadata, (block, session), false).await.err().map_or(error, PipelineError::Fault));
        }
    };
    debug!(%block, "write journal opened");
    let (queue, records) = mpsc::unbounded_channel();
    let (report, durable) = watch::channel(start);
    let task = tokio::spawn(async move {
        if let Err(error) = send_records(replicas, records, &report).await {
            info!(%block, ?error, "a write journal lost a replica");
        }
    });
    Ok(FileJournal {
        client: client.clone(),
        block,
        session,
        capacity: capacity.get(),
        sender: Mutex::new(RecordSender { queue: Some(queue), length: start, encryptor }),
        durable,
        registration,
        _task: AbortOnDropHandle::new(task),
    })
}

/// Syncs the queued records until the queue is closed. Records that arrive during a sync share the next one.
#[boxed]
async fn send_records(
    mut replicas: FanOut,
    mut records: mpsc::UnboundedReceiver<StoredBytes>,
    durable: &watch::Sender<u64>,
) -> Result<(), PipelineError> {
    loop {
        tokio::select! {
            biased;
            next = records.recv() => {
                let Some(first) = next else { return replicas.finish().await.map(drop) };
                replicas.write(&first)?;
                while replicas.has_capacity() && let Ok(next) = records.try_recv() {
                    replicas.write(&next)?;
                }
                replicas.sync().await?;
                durable.send_replace(replicas.length().get());
            }
            error = replicas.failure() => return Err(error),
        }
    }
}

impl FileJournal {
    fn sender(&self) -> MutexGuard<'_, RecordSender> {
        self.sender.lock()
    }

    /// Returns the session that holds the journal.
    pub fn session(&self) -> SessionId {
        self.session
    }

    /// Returns the length of the journal, including the records that are not durable yet.
    pub fn length(&self) -> u64 {
        self.sender().length
    }

    /// Returns the length up to which the journal is durable.
    pub fn durable_length(&self) -> u64 {
        *self.durable.borrow()
    }

    /// Queues one record for each write, given as its offset in the file and its bytes. Returns the new length of the journal.
    ///
    /// Returns `None` and queues nothing if the journal is full or has ended, or a write is empty or longer than
    /// [`MAX_RECORD`](types::journal::MAX_RECORD). The caller must keep at most [`MAX_UNCOMMITTED`](types::journal::MAX_UNCOMMITTED) records
    /// behind the checkpoint.
    pub fn append(&self, writes: &[(u64, Bytes)], mtime: Timestamp) -> Option<u64> {
        let mut records = BytesMut::with_capacity(writes.iter().map(|(_, data)| RecordHeader::SIZE + data.len()).sum());
        for (offset, data) in writes {
            let length = u32::try_from(data.len()).ok().filter(|length| is_valid_range(*offset, *length))?;
            records.extend_from_slice(&RecordHeader { offset: *offset, length, mtime }.encode());
            records.extend_from_slice(data);
        }
        let mut sender = self.sender();
        let length = Some(sender.length + records.len() as u64).filter(|length| *length <= self.capacity)?;
        let data_ranges = writes.iter().scan(0, |end, (_, data)| {
            *end += RecordHeader::SIZE + data.len();
            Some(*end - data.len()..*end)
        });
        let records = sender.encryptor.encrypt_ranges(records, data_ranges);
        sender.queue.as_ref()?.send(records).ok()?;
        sender.length = length;
        Some(length)
    }

    /// Waits until the journal is durable up to `length`. Returns `false` if it has ended before that.
    pub async fn wait_until_durable(&self, length: u64) -> bool {
        self.durable.clone().wait_for(|durable| *durable >= length).await.is_ok()
    }

    /// Resolves when the holder should close the journal: another client needs the file, or a replica or the session is lost.
    pub async fn interrupted(&self) {
        tokio::select! {
            () = self.registration.recalled() => {}
            _ = self.wait_until_durable(u64::MAX) => {}
            () = self.client.0.metadata.session_ended(self.session) => {}
        }
    }

    /// Ends the journal and discards its records. The caller must have committed all of them. It does nothing after [`Self::hand_over`].
    pub async fn close(&self) -> Result<(), Error> {
        self.end(false).await
    }

    /// Ends the journal and leaves its records to the leader, which replays them.
    pub async fn hand_over(&self) -> Result<(), Error> {
        self.end(true).await
    }

    #[boxed(Sync)]
    async fn end(&self, replay: bool) -> Result<(), Error> {
        self.sender().queue = None;
        // A datanode that is left with an unfinished replica reports a lost writer.
        drop(tokio::time::timeout(FINISH_TIMEOUT, self.wait_until_durable(u64::MAX)).await);
        let closed = close(&self.client.0.metadata, (self.block, self.session), replay).await;
        closed.map_err(|fault| Error::new("close the journal of", self.block.inode(), fault))
    }
}

pub(in crate::files) async fn checkpoint(
    metadata: &Metadata,
    (block, session): (BlockId, SessionId),
    checkpoint: u64,
    write: Option<v1::WriteExtents>,
) -> Result<Attributes, Fault> {
    let op = Op::CheckpointJournal(v1::CheckpointJournal { block: Some(block.into()), checkpoint, write });
    match metadata.call(op, Scope::Lease(session)).await?.0 {
        Reply::Written(v1::Written { attributes: Some(attributes), .. }) => wire::attributes(attributes),
        other => Err(Metadata::unexpected(&other)),
    }
}

/// Closes a journal at the namenode. An expired session is not an error, because its journals are recovered.
async fn close(metadata: &Metadata, (block, session): (BlockId, SessionId), replay: bool) -> Result<(), Fault> {
    let op = Op::CloseJournal(v1::CloseJournal { block: Some(block.into()), replay });
    match metadata.call(op, Scope::Lease(session)).await {
        Err(fault) if fault.code() != Code::SessionExpired => Err(fault),
        _ => Ok(()),
    }
}
