//! The replicated log: three threads around the [`consensus`] core.
//!
//! The *raft thread* drives the core and does no IO; the *log thread* writes and syncs; the *apply thread* executes
//! committed entries. Each stage batches: requests into an entry, entries into a sync, and entries into a write of the
//! store. While the log thread has nothing to write, it [drives the core](shared_driver) too.
//!
//! This module upholds the invariants of the core as follows, cited by tests and comments:
//! 1. The log thread sends the messages of a write after it is synced.
//! 2. The indexes that the threads share only grow; see [`RaftProgress`].
//! 3. A failed write or sync of the log ends the process.
//! 4. Every batch of messages carries the sender's persisted index and, from the leader, the index up to which all may
//!    truncate their logs.
//!
//! The types of the Raft library stay below this module and in the core; its messages leave as bytes.

mod apply;
mod driver;
mod engine;
mod log_files;
mod log_task;
mod log_zeros;
mod outbox;
mod shared_driver;
mod snapshot;
#[cfg(test)]
mod tests;
mod watchdog;
mod watermark;
mod writer;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::Duration;

use consensus::{AppliedState, CoreStartError, ReadPermit};
use crossbeam_channel::{Sender as SignalSender, TrySendError};
use namespace::command::Reply;
use namespace::view::{RowWrite, ViewError};
use nonpoison::Mutex;
use telemetry::QueueGauge as QueueMetrics;
use tokio::sync::watch;
use types::{BlockId, ClusterId, ClusterLevel, InodeId, SessionId, StorageId};

use crate::clock::{WallClock, boot_time};
use crate::member::failure::FailureReporter;
use crate::member::progress::RaftProgress;
use crate::member::quarantine::Quarantine;
use crate::member::roster::Roster;
use crate::metrics::NamenodeMetrics;
use crate::queue::{self, Receiver, Sender};
use crate::state::store::{RowCache, StateStore, StoreError};

pub use consensus::LogError;
pub(crate) use consensus::{ChangeError, Group, GroupMember, LogStore, MembershipChange};
pub(crate) use consensus::{ENTRY_REQUESTS, EntryRequests, Leadership, ManifestFile, RaftRefusal, Status};
pub(crate) use outbox::{NewPeerQueues, Outbox, PeerQueue};
pub use snapshot::InstallError;
pub(crate) use snapshot::install;
pub(crate) use snapshot::{
    IncomingFile, MemberDirectory, SnapshotExport, SnapshotExports, SnapshotFetch, SnapshotStaging, StagingError,
};
pub(crate) use watchdog::{DiskActivity, StallTimeouts};

/// The capacity of the raft thread's inbox. Each input may be a whole batch.
const INBOX_CAPACITY: usize = 8192;

/// The level from which all members receive entries above [`MAX_ENTRY_FOR_OLDER_MEMBERS`].
const LARGE_ENTRIES: ClusterLevel = ClusterLevel::new(5);
/// The size of requests that fits the messages of older members, together with the headers of Raft and of the stream.
const MAX_ENTRY_FOR_OLDER_MEMBERS: usize = proto::MAX_MESSAGE - 1024;

/// How long to wait for the raft thread's status.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a membership change may take. A leader without a majority steps down sooner.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// The results of the requests of one proposal, in order.
#[derive(Debug, Default)]
pub(crate) struct ProposalResults {
    /// An applied index that includes these requests.
    pub(crate) applied: u64,
    pub(crate) outcomes: Vec<Result<Reply, namespace::Error>>,
    /// The time of the apply thread that they have taken.
    pub(crate) cost: Duration,
}

/// Receives the results of a proposal. It runs on a thread of this module, and must not block.
pub(crate) type ProposalCallback = Box<dyn FnOnce(Result<ProposalResults, RaftRefusal>) + Send>;
/// Receives the result of a membership change once it is applied or has failed.
pub(crate) type ChangeCallback = Box<dyn FnOnce(Result<(), ChangeFailure>) + Send>;
/// Receives the applied index once the state may be read.
pub(crate) type ReadCallback = Box<dyn FnOnce(Result<u64, RaftRefusal>) + Send>;

/// Requests that are applied consecutively, with the callback for their results.
pub(crate) type Proposal = consensus::Proposal<ProposalCallback>;

/// An input to the raft thread.
pub(crate) enum RaftInput {
    /// Encoded Raft messages from another member.
    Messages(Vec<Vec<u8>>),
    Proposal(Proposal),
    Read(ReadCallback),
    Unreachable(u64),
    /// The pull of a snapshot has succeeded or failed.
    Fetched {
        index: u64,
        term: u64,
        complete: bool,
    },
    Status(Box<dyn FnOnce(Status) + Send>),
    /// Reports whether the log contradicts an entry with this term and index.
    Compare((u64, u64), tokio::sync::oneshot::Sender<bool>),
    Change(MembershipChange, ChangeCallback),
    /// Truncates the log as far as is safe.
    Truncate,
    /// Erases the discarded entries of the log if these include this index, and then signals.
    EraseLog(u64, tokio::sync::oneshot::Sender<()>),
    /// Signals that [`RaftProgress`] has advanced.
    Wake,
    /// Transfers leadership to this member or, with `None`, to the one with the longest log.
    Transfer(Option<u64>),
    Stop,
}

/// The failure of a membership change.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ChangeFailure {
    #[error(transparent)]
    Refused(#[from] ChangeError),
    /// The outcome is unknown; the change may have been applied.
    #[error("the reply was lost; check the status and try again")]
    Lost(RaftRefusal),
}

/// The identity and the Raft settings of a member.
pub(crate) struct RaftMemberConfig {
    pub(crate) cluster: ClusterId,
    pub(crate) node: u64,
    /// The initial group of the cluster.
    pub(crate) founders: Group,
    /// The level at which a new cluster is formatted.
    pub(crate) first_level: ClusterLevel,
    pub(crate) tick: Duration,
    pub(crate) flush_interval: Duration,
    pub(crate) flush_log: u64,
    /// The minimum number of entries that one truncation removes.
    pub(crate) truncate_entries: u64,
    /// The bytes of log to keep for absent members.
    pub(crate) log_keep: u64,
}

#[derive(Debug, thiserror::Error)]
pub enum RaftError {
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Start(#[from] CoreStartError),
    #[error("cannot install a snapshot: {0}")]
    Install(#[from] InstallError),
    #[error("cannot start a thread: {0}")]
    Thread(#[from] std::io::Error),
}

/// The handle through which the rest of the namenode uses Raft.
#[derive(Clone)]
pub(crate) struct RaftHandle {
    inputs: Sender<RaftInput>,
    disk: Arc<DiskActivity>,
    progress: Arc<RaftProgress>,
    roster: Arc<Roster>,
    leadership: watch::Receiver<Leadership>,
    /// The raft thread's latest permit, whose expiry is a time since boot.
    permit: Arc<Mutex<Option<ReadPermit>>>,
}

impl std::fmt::Debug for RaftHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RaftHandle").field("leadership", &*self.leadership.borrow()).finish_non_exhaustive()
    }
}

impl RaftHandle {
    pub(crate) fn leadership(&self) -> Leadership {
        *self.leadership.borrow()
    }

    /// Returns whether a write to this member's disk is stalled.
    pub(crate) fn stalled(&self) -> bool {
        self.disk.stalled()
    }

    pub(crate) fn watch(&self) -> watch::Receiver<Leadership> {
        self.leadership.clone()
    }

    /// Proposes requests without blocking. They are refused if any needs a higher cluster level, because older members
    /// could not receive or apply it.
    pub(crate) fn propose(&self, requests: EntryRequests, callback: ProposalCallback) {
        let level = self.progress.level.get();
        let is_too_large = level < LARGE_ENTRIES
            && requests.bytes() > MAX_ENTRY_FOR_OLDER_MEMBERS
            && self.roster.group().members.len() > 1;
        if is_too_large || requests.as_slice().iter().any(|request| request.since() > level) {
            return callback(Err(RaftRefusal::NotFinalized));
        }
        match self.inputs.try_send(RaftInput::Proposal(Proposal { requests, ticket: callback })) {
            Ok(()) => {}
            Err(TrySendError::Full(RaftInput::Proposal(proposal))) => (proposal.ticket)(Err(RaftRefusal::Busy)),
            Err(TrySendError::Disconnected(RaftInput::Proposal(proposal))) => {
                (proposal.ticket)(Err(RaftRefusal::NotLeader))
            }
            Err(_) => unreachable!("the channel returns the input that was sent"),
        }
    }

    /// Returns whether the reads that have arrived so far may use the local state, without a call of [`Self::read`].
    pub(crate) fn permits_read(&self) -> bool {
        let permit = *self.permit.lock();
        permit.is_some_and(|permit| permit.allows(boot_time(), self.progress.applied.get()))
    }

    /// Requests a linearizable read. The callback runs once the local state is recent enough.
    pub(crate) fn read(&self, callback: ReadCallback) {
        match self.inputs.try_send(RaftInput::Read(callback)) {
            Ok(()) => {}
            Err(TrySendError::Full(RaftInput::Read(callback))) => callback(Err(RaftRefusal::Busy)),
            Err(TrySendError::Disconnected(RaftInput::Read(callback))) => callback(Err(RaftRefusal::NotLeader)),
            Err(_) => unreachable!("the channel returns the input that was sent"),
        }
    }

    /// Queues the messages of another member. Returns them as the error if the inbox is full.
    pub(crate) fn messages(&self, messages: Vec<Vec<u8>>) -> Result<(), Vec<Vec<u8>>> {
        match self.inputs.try_send(RaftInput::Messages(messages)) {
            Err(TrySendError::Full(RaftInput::Messages(messages))) => Err(messages),
            // After the thread has stopped, messages are dropped, and their sender times out.
            _ => Ok(()),
        }
    }

    /// Returns the Raft status, or `None` if the raft thread has stopped or is blocked by a stalled disk.
    pub(crate) async fn status(&self) -> Option<Status> {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let callback = Box::new(move |status| drop(sender.send(status)));
        self.inputs.try_send(RaftInput::Status(callback)).ok()?;
        tokio::time::timeout(STATUS_TIMEOUT, receiver).await.ok()?.ok()
    }

    /// Returns whether the committed log lacks an entry, or has another term at its index. Returns `None` if that cannot be
    /// decided now.
    pub(crate) async fn contradicts(&self, term: u64, index: u64) -> Option<bool> {
        // A deposed leader lacks the entries of its successor.
        let (sender, readable) = tokio::sync::oneshot::channel();
        self.read(Box::new(move |result| {
            // The caller may have timed out.
            let _ = sender.send(result);
        }));
        readable.await.ok()?.ok()?;
        let (sender, comparison) = tokio::sync::oneshot::channel();
        self.inputs.try_send(RaftInput::Compare((term, index), sender)).ok()?;
        comparison.await.ok()
    }

    /// Starts a leadership transfer, if this member leads and another can take over.
    pub(crate) fn transfer(&self, to: Option<u64>) {
        // If the inbox is full, an election timeout produces the new leader instead.
        let _ = self.inputs.try_send(RaftInput::Transfer(to));
    }

    /// Transfers leadership to `to`, or to the member with the longest log, and returns the new leadership. Returns
    /// `None` if this member is not the leader or no other takes over within `timeout`.
    pub(crate) async fn hand_over(&self, to: Option<u64>, timeout: Duration) -> Option<Leadership> {
        let old_leadership = self.leadership();
        if !old_leadership.serving {
            return None;
        }
        self.transfer(to);
        let mut leadership = self.watch();
        let leader_change =
            leadership.wait_for(|current| current.leader != old_leadership.leader && current.leader != 0);
        tokio::time::timeout(timeout, leader_change).await.ok()?.ok().map(|current| *current)
    }

    /// Reports the result of a snapshot pull. Returns `false` if the inbox is full and the call must be repeated.
    pub(crate) fn fetched(&self, index: u64, term: u64, complete: bool) -> bool {
        !matches!(self.inputs.try_send(RaftInput::Fetched { index, term, complete }), Err(TrySendError::Full(_)))
    }

    /// Proposes a membership change and waits until it is applied locally. Fails if this member is not the leader.
    pub(crate) async fn change(&self, change: MembershipChange) -> Result<(), ChangeFailure> {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let callback = Box::new(move |result| drop(sender.send(result)));
        if self.inputs.try_send(RaftInput::Change(change, callback)).is_err() {
            return Err(ChangeError::Pending.into());
        }
        let failure = ChangeFailure::Lost(RaftRefusal::Unknown);
        tokio::time::timeout(CHANGE_TIMEOUT, receiver).await.ok().and_then(Result::ok).unwrap_or(Err(failure))
    }

    /// Removes the bytes of the discarded entries from the disk. Returns `false` unless the log is truncated up to `index`.
    pub(crate) async fn erase_log(&self, index: u64) -> bool {
        let (sender, erased) = tokio::sync::oneshot::channel();
        self.inputs.try_send(RaftInput::EraseLog(index, sender)).is_ok() && erased.await.is_ok()
    }

    /// Requests that the log be truncated as far as is safe.
    pub(crate) fn truncate_log(&self) {
        // If the inbox is full, a later regular truncation does it.
        let _ = self.inputs.try_send(RaftInput::Truncate);
    }

    /// Reports that a member is unreachable.
    pub(crate) fn unreachable(&self, node: u64) {
        // The report is only a hint, so it is dropped if the inbox is full.
        let _ = self.inputs.try_send(RaftInput::Unreachable(node));
    }

    /// Signals the raft thread to stop. Blocks while its inbox is full.
    fn stop(&self) {
        // The send fails only if the thread has stopped already.
        let _ = self.inputs.send(RaftInput::Stop);
    }
}

/// The running Raft threads.
#[derive(Debug)]
pub(crate) struct RaftThreads {
    handle: RaftHandle,
    exports: Arc<SnapshotExports>,
    threads: Vec<JoinHandle<()>>,
    watchdog: Option<JoinHandle<()>>,
    /// The watchdog ends when this is dropped.
    watchdog_guard: SignalSender<()>,
}

/// The raft thread's input queue. It is created before the threads, because the outbox needs its sender.
pub(crate) struct Inbox {
    sender: Sender<RaftInput>,
    receiver: Receiver<RaftInput>,
}

impl Inbox {
    pub(crate) fn new(metrics: &Arc<QueueMetrics>) -> Self {
        let (sender, receiver) = queue::bounded(INBOX_CAPACITY, metrics);
        Self { sender, receiver }
    }

    pub(crate) fn sender(&self) -> Sender<RaftInput> {
        self.sender.clone()
    }
}

/// The components that the Raft threads share with the rest of the namenode.
pub(crate) struct RaftDependencies {
    pub(crate) store: Arc<StateStore>,
    pub(crate) progress: Arc<RaftProgress>,
    pub(crate) inbox: Inbox,
    pub(crate) outbox: Arc<Outbox>,
    pub(crate) exports: Arc<SnapshotExports>,
    /// The channel on which the raft thread requests a snapshot pull.
    pub(crate) fetches: watch::Sender<Option<SnapshotFetch>>,
    pub(crate) stall_timeouts: StallTimeouts,
    pub(crate) roster: Arc<Roster>,
    pub(crate) quarantine: Quarantine,
    pub(crate) wall_clock: Arc<WallClock>,
    pub(crate) metrics: Arc<NamenodeMetrics>,
}

/// Completes an interrupted snapshot installation. Must run before the store is opened.
pub(crate) fn finish_install(member_dir: &MemberDirectory) -> Result<(), RaftError> {
    Ok(snapshot::finish(member_dir, engine::EngineLog::open)?)
}

/// Opens or creates the Raft log in `member_dir`.
pub(crate) fn open_log(member_dir: &MemberDirectory) -> Result<Arc<dyn LogStore>, RaftError> {
    Ok(Arc::new(engine::EngineLog::open(&member_dir.log())?))
}

/// Receives the effects of applied entries, on the apply thread.
pub(crate) trait StateObserver: Send + 'static {
    /// Receives all datanodes after a change of their rows, keys or draining volumes.
    fn nodes_changed(
        &mut self,
        nodes: Vec<namespace::row::NodeRow>,
        keyed_nodes: Vec<namespace::query::KeyedNode>,
        draining_volumes: BTreeSet<StorageId>,
    );
    /// Receives the keys of block tokens after a change.
    fn keys_changed(&mut self, keys: Vec<namespace::token_key::TokenKey>);
    /// Receives changed storage classes.
    fn classes_changed(&mut self, classes: namespace::class::ClassTable);
    /// Receives the encryption keys of an installed snapshot, which has replaced all rows.
    fn snapshot_installed(&mut self, keys: namespace::named_key::NamedKeyTable);
    /// Receives the writes of a batch before they are visible.
    fn storing(&mut self, writes: &[RowWrite]) -> Result<(), ViewError>;
    /// Receives the writes of a batch once they are visible.
    fn stored(&mut self, writes: &[RowWrite]) -> Result<(), ViewError>;
    fn garbage_added(&mut self);
    fn locks_released(&mut self, inode: InodeId);
    /// Receives the group after a change of its members or their addresses.
    fn membership_changed(&mut self, group: &Group);
    /// Returns whether any inode is watched.
    fn is_watched(&self) -> bool;
    /// Returns whether this inode is watched.
    fn watches(&self, inode: InodeId) -> bool;
    /// Receives the changes of one request to watched inodes, once they are readable.
    fn changed(&mut self, origin: Option<SessionId>, changes: Vec<namespace::changes::InodeChange>);
    fn under_replicated(&mut self, block: BlockId);
}

impl RaftThreads {
    /// Starts the Raft threads on an opened log.
    pub(crate) fn start(
        member_dir: &MemberDirectory,
        log: Arc<dyn LogStore>,
        config: RaftMemberConfig,
        dependencies: RaftDependencies,
        observer: impl StateObserver,
        failures: &FailureReporter,
    ) -> Result<Self, RaftError> {
        let RaftDependencies {
            store,
            progress,
            inbox,
            outbox,
            exports,
            fetches,
            stall_timeouts,
            roster,
            quarantine,
            wall_clock,
            metrics,
        } = dependencies;
        let applied = load_applied(&store, &config)?;
        roster.set_group(applied.group.clone());
        progress.level.raise(applied.level);
        progress.applied.raise(applied.index);
        progress.persisted.raise(store.persisted()?);
        let cluster = namespace::query::cluster(&*store);
        let cluster = cluster.map_err(|error| StoreError::Rocks { action: "read", reason: error.to_string() })?;
        progress.formatted.store(cluster.is_some(), Ordering::Release);

        let (log_sender, log_receiver) = queue::bounded(log_task::QUEUE_CAPACITY, &metrics.queues.log);
        let (apply_sender, apply_receiver) = queue::bounded(apply::QUEUE_CAPACITY, &metrics.queues.apply);
        let (flush_sender, flush_receiver) = crossbeam_channel::bounded(1);
        let (leadership_sender, leadership) = watch::channel(Leadership::default());
        let disk = Arc::new(DiskActivity::default());
        let handle = RaftHandle {
            inputs: inbox.sender.clone(),
            disk: disk.clone(),
            progress: progress.clone(),
            roster: roster.clone(),
            leadership,
            permit: Arc::default(),
        };

        let driver = driver::RaftDriver::new(
            &config,
            &applied,
            &log,
            exports.clone(),
            driver::DriverChannels {
                inputs: inbox.receiver,
                log: log_sender,
                apply: apply_sender,
                outbox: outbox.clone(),
                leadership: leadership_sender,
                permit: handle.permit.clone(),
                fetches,
                roster,
                disk: disk.clone(),
                quarantine,
                wall_clock,
                metrics: metrics.clone(),
            },
            progress.clone(),
        )?;
        let input_listeners = driver.channels().inputs.wake_list();
        let driver = shared_driver::RaftThread::new(driver);
        let (watchdog_guard, running) = crossbeam_channel::bounded(0);
        let watchdog = watchdog::DiskWatchdog {
            disk: disk.clone(),
            stall_timeouts,
            dir: member_dir.dir().to_owned(),
            running,
            failures: failures.clone(),
        };
        let exporter = snapshot::SnapshotExporter::new(member_dir.dir(), store.clone(), &exports)?;
        let writer = writer::LogWriter {
            tasks: log_receiver,
            log: log.clone(),
            outbox,
            progress: progress.clone(),
            wake: inbox.sender.clone(),
            driver: driver.lend_driver(),
            input_listeners,
            disk: disk.clone(),
            failures: failures.clone(),
        };
        let applier = apply::Applier {
            tasks: apply_receiver,
            store: RowCache::new(store.clone(), apply::CACHED_ROWS),
            progress: progress.clone(),
            metrics,
            wake: inbox.sender,
            flush: apply::FlushTrigger::new(flush_sender, config.flush_log),
            state: applied,
            observer: Box::new(observer),
            member_dir: member_dir.clone(),
            log,
            disk: disk.clone(),
            failures: failures.clone(),
        };
        let flusher = apply::Flusher {
            requests: flush_receiver,
            store,
            progress,
            interval: config.flush_interval,
            failures: failures.clone(),
        };

        let watchdog = Some(failures.thread("watchdog", move || watchdog.run())?);
        let mut raft = Self { handle, exports, threads: Vec::new(), watchdog, watchdog_guard };
        let result = raft.spawn(failures, driver, writer, applier, flusher, exporter);
        if let Err(error) = result {
            raft.stop();
            return Err(error.into());
        }
        Ok(raft)
    }

    fn spawn(
        &mut self,
        failures: &FailureReporter,
        driver: shared_driver::RaftThread,
        writer: writer::LogWriter,
        applier: apply::Applier,
        flusher: apply::Flusher,
        exporter: snapshot::SnapshotExporter,
    ) -> std::io::Result<()> {
        self.threads.push(failures.thread("snapshot thread", move || exporter.run())?);
        self.threads.push(failures.storage_thread("flush thread", move || flusher.run())?);
        self.threads.push(failures.thread("apply thread", move || applier.run())?);
        self.threads.push(failures.storage_thread("log thread", move || writer.run())?);
        self.threads.push(failures.thread("raft thread", move || driver.run())?);
        Ok(())
    }

    pub(crate) fn handle(&self) -> RaftHandle {
        self.handle.clone()
    }

    /// Stops the threads, after queued log writes have finished and committed entries are applied and flushed.
    pub(crate) fn stop(self) {
        self.handle.stop();
        self.exports.close();
        // Each thread stops when its predecessor drops their channel. The watchdog runs until all have stopped.
        for thread in self.threads.into_iter().rev() {
            // A panic has been reported as a failure already.
            let _ = thread.join();
        }
        drop(self.watchdog_guard);
        let _ = self.watchdog.map(JoinHandle::join);
    }
}

/// Returns the applied state of the store. An empty store starts with the founding group.
fn load_applied(store: &StateStore, config: &RaftMemberConfig) -> Result<AppliedState, RaftError> {
    let initial_state = || AppliedState::new(config.founders.clone());
    Ok(store.applied()?.unwrap_or_else(initial_state))
}
