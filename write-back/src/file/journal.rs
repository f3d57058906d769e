//! Syncs through a write journal, and the task that opens and closes it. See `docs/decisions/0086-write-journals.md`.
//!
//! Invariants:
//! 1. A byte in the journal stays dirty until its batch is committed, so only a recovery reads the journal.
//! 2. A journal is closed after all its batches are committed. If one is refused, the journal is handed to recovery instead.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use client::{Attributes, ContentOptions, FileJournal};
use futures::FutureExt as _;
use tracing::{debug, info};
use types::{Code, SessionId, Timestamp};

use super::BufferedFile;
use crate::dirty::DirtyBatch;
use crate::error::{Cause, Error};
use crate::ledger::{JournalLedger, RemainderPart, SyncPlan};
use crate::state::{FileState, FrozenBatch, JournalCheckpoint, OpenJournal};
use crate::uploader::RetryPolicy;

/// The time without a new record after which a journal is closed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// The age at which a journal is replaced, so that it does not keep a datanode from being drained.
const MAX_AGE: Duration = Duration::from_secs(300);
/// The delay before opening a journal is retried after a failure.
const REOPEN_DELAY: Duration = Duration::from_secs(5);

/// The result of one attempt to sync through the journal.
enum SyncAttempt {
    /// The data is durable when the journal is, up to this length.
    Queued(Arc<FileJournal>, u64),
    /// The batches below this id must be committed first.
    Blocked(u64),
    NeedsCommit,
}

impl BufferedFile {
    /// Makes all earlier writes durable, like [`Self::make_durable`]. Frequent small syncs open a write journal.
    pub async fn sync(self: &Arc<Self>) -> Result<(), Error> {
        let wants_journal = {
            let mut state = self.lock();
            let inline_max = self.context.client.defaults().inline_max;
            state.sync_rate.record_sync(Instant::now()) && state.attributes.length > inline_max
        };
        if wants_journal && self.context.add_journal(self) {
            self.progress.send_modify(|progress| (progress.has_journal, progress.closes_journal) = (true, false));
            tokio::spawn(self.clone().run_journal());
        }
        self.make_durable().await
    }

    /// Makes all earlier writes durable and visible to every client, through the journal if there is one.
    pub async fn make_durable(self: &Arc<Self>) -> Result<(), Error> {
        self.flush_appends().await?;
        let mut attempt = self.append_to_journal();
        if let SyncAttempt::Blocked(end) = attempt {
            self.wait_unless_stalled(|progress| progress.next_batch >= end).await?;
            attempt = self.append_to_journal();
        }
        match attempt {
            SyncAttempt::Queued(journal, length) if journal.wait_until_durable(length).await => self.check(),
            _ => self.flush().await,
        }
    }

    /// Starts to close the write journal, if there is one.
    pub fn close_journal(&self) {
        self.progress.send_if_modified(|progress| {
            progress.has_journal && !std::mem::replace(&mut progress.closes_journal, true)
        });
    }

    pub(crate) async fn journal_closed(&self) {
        self.wait_for(|progress| !progress.has_journal).await;
    }

    /// Queues the unsynced writes as journal records, without waiting, or returns what the sync must do instead.
    ///
    /// The state stays locked from planning the records until the ledger has recorded them. Otherwise a concurrent write
    /// could count as journaled without a record, or a batch could get a checkpoint that does not match its data.
    fn append_to_journal(self: &Arc<Self>) -> SyncAttempt {
        // This is read before locking. It only grows, so a stale value at worst causes a needless wait or commit.
        let committed = self.progress.borrow().next_batch;
        let mut state = self.lock();
        // A commit reports an earlier failure and can clear setuid and setgid; a record does neither.
        let must_commit = state.failed.is_some() || state.has_privileges();
        let FileState { journal: Some(OpenJournal { journal, ledger }), dirty, session, written_at, .. } = &mut *state
        else {
            return SyncAttempt::NeedsCommit;
        };
        // Data that was written under a lock must not outlive the session of the lock.
        if must_commit || session.is_some_and(|session| session != journal.session()) {
            return SyncAttempt::NeedsCommit;
        }
        let journal = journal.clone();
        // The bytes are copied before any freeze, because `newest` sees only unfrozen runs.
        let writes: Vec<(u64, Bytes)> = match ledger.plan_sync(committed) {
            SyncPlan::Append(ranges) => ranges.into_iter().map(|range| dirty.newest(range)).collect(),
            SyncPlan::WaitFor(end) => return SyncAttempt::Blocked(end),
            SyncPlan::Commit => return SyncAttempt::NeedsCommit,
        };
        if writes.is_empty() {
            // A concurrent sync may have queued the records of this caller, so wait for the whole journal.
            let length = journal.length();
            return SyncAttempt::Queued(journal, length);
        }
        let Some(length) = journal.append(&writes, Timestamp::from(written_at.unwrap_or_else(SystemTime::now))) else {
            // The journal is full or has ended. Nothing was queued, so the ledger still lists the writes as unsynced.
            drop(state);
            self.close_journal();
            return SyncAttempt::NeedsCommit;
        };
        // Record the append before freezing, so that the batch counts these writes as journaled and its checkpoint
        // covers their records.
        let due = if ledger.record_append(length) { state.freeze(0) } else { None };
        // Unlock first, because the task that stores the batch needs the state.
        drop(state);
        due.into_iter().for_each(|frozen| self.store(frozen));
        SyncAttempt::Queued(journal, length)
    }

    /// Opens a journal, and closes it when it is recalled, idle, old or full.
    async fn run_journal(self: Arc<Self>) {
        match self.open_journal().await {
            Ok(journal) => {
                tokio::select! {
                    () = journal.interrupted() => {}
                    _ = self.wait_for(|progress| progress.closes_journal) => {}
                    _ = tokio::time::timeout(MAX_AGE, wait_until_idle(&journal)) => {}
                }
                let end = self.detach_journal(&journal);
                self.wait_for(|progress| progress.next_batch >= end).await;
                if let Err(error) = journal.close().await {
                    debug!(%error, "cannot close a write journal; the leader will recover it");
                }
            }
            Err(error) => {
                debug!(%error, "cannot open a write journal for a frequently synced file");
                self.lock().sync_rate.pause(Instant::now() + REOPEN_DELAY);
            }
        }
        self.progress.send_modify(|progress| progress.has_journal = false);
        self.context.journals().remove(&self.inode);
    }

    async fn open_journal(self: &Arc<Self>) -> Result<Arc<FileJournal>, Error> {
        let client = self.writer(&self.context.uploader.client(None));
        let journal = Arc::new(client.open_journal(self.inode).await?);
        // Appends are placed at the known end from here on, which must include other clients' appends.
        self.wait_until_stored().await;
        match client.lstat(self.inode).await {
            Ok(attributes) => drop(self.update_attributes(attributes)),
            Err(error) => return Err(journal.close().await.err().unwrap_or(error).into()),
        }
        let earlier = {
            let mut state = self.lock();
            let earlier = state.freeze(0);
            state.journal =
                Some(OpenJournal { journal: journal.clone(), ledger: JournalLedger::new(state.frozen_batches) });
            earlier
        };
        earlier.into_iter().for_each(|frozen| self.store(frozen));
        Ok(journal)
    }

    /// Stops using a journal, and starts to store its dirty data. Returns the id of the batch that follows.
    fn detach_journal(self: &Arc<Self>, journal: &Arc<FileJournal>) -> u64 {
        let (last, end) = {
            let mut state = self.lock();
            let is_current = state.journal.as_ref().is_some_and(|open| Arc::ptr_eq(&open.journal, journal));
            let last = if is_current { state.freeze(0) } else { None };
            state.journal.take_if(|_| is_current);
            (last, state.frozen_batches)
        };
        last.into_iter().for_each(|frozen| self.store(frozen));
        end
    }

    /// Commits a batch with its checkpoint. If that is refused, the journal is recovered and only the unsynced bytes are stored.
    pub(super) async fn store_journaled(
        self: &Arc<Self>,
        FrozenBatch { batch, session, .. }: &FrozenBatch,
        checkpoint: &JournalCheckpoint,
        options: ContentOptions,
    ) -> Result<Attributes, Error> {
        let uploader = &self.context.uploader;
        let plan = self.plan(batch, Some(checkpoint));
        let attempt = || {
            let stored = self.store_once(batch.id, &plan, *session, Some(checkpoint), options);
            stored.map(|stored| stored.map_err(without_retry)).boxed()
        };
        // Readers would wait for the journal as long as the file is blocked.
        let error = match uploader.retry(&**self, *session, RetryPolicy::WhileTransient, attempt).await {
            Ok(attributes) => return Ok(attributes),
            Err(error) => error,
        };
        info!(inode = %self.inode, %error, "handing a write journal over to recovery");
        self.detach_journal(&checkpoint.journal);
        checkpoint.journal.hand_over().await?;
        let replay = uploader.watch(&**self, checkpoint.journal.replay_outcome()).await;
        replay.iter().for_each(|replay| self.guard.accept(&replay.attributes));
        // Synced records that `fs recover --accept-loss` gave up are not written again.
        let stored_length = replay.as_ref().map_or(0, |replay| replay.offset).max(checkpoint.journal.durable_length());
        if !batch.holes.is_empty() {
            self.store_batch(&DirtyBatch { runs: Vec::new(), ..batch.clone() }, *session, options).await?;
        }
        for part in checkpoint.writes.remainder(batch, stored_length) {
            match part {
                RemainderPart::Runs(runs) => {
                    self.store_batch(&DirtyBatch { id: batch.id, runs, holes: Vec::new() }, *session, options).await?;
                }
                RemainderPart::Append(in_doubt, data) => {
                    let in_doubt = in_doubt.filter(|_| replay.is_none());
                    uploader.watch(&**self, self.replay_append(*session, in_doubt, &data, options)).await?;
                }
            }
        }
        // Other clients may have changed any part of the file.
        self.lock().invalidate_block_map();
        // The data is stored, so a failed `lstat`, for example after a permission change, is not an error.
        let current = self.writer(&uploader.client(None)).lstat(self.inode).await;
        Ok(current.unwrap_or_else(|_| self.lock().attributes.clone()))
    }

    /// Appends data of a recovered journal. Fails if the file has equal bytes at the offset `in_doubt`, because they may be
    /// those of the recovery or of another writer.
    async fn replay_append(
        &self,
        session: Option<SessionId>,
        in_doubt: Option<u64>,
        data: &Bytes,
        options: ContentOptions,
    ) -> Result<(), Error> {
        let uploader = &self.context.uploader;
        let client = self.writer(&uploader.client(None));
        let length_unless_placed = async || {
            if let Some(offset) = in_doubt
                && client.open(self.inode).await?.bytes_at(offset, data.len()).await? == data
            {
                return Err(Cause::OutcomeUnknown.into());
            }
            Ok(client.lstat(self.inode).await?.length.get())
        };
        let policy = RetryPolicy::UntilFinal;
        let length = uploader.repeat(self, None, policy, || length_unless_placed().boxed()).await?;
        self.store_append(policy, session, data, length, options).await.map(drop)
    }
}

/// Makes the end of a session permanent, because the journal ends with its holder.
fn without_retry(error: Error) -> Error {
    if error.has_code(Code::SessionExpired) { error.cause().into() } else { error }
}

/// Resolves when the journal has had no new record for [`IDLE_TIMEOUT`].
async fn wait_until_idle(journal: &FileJournal) {
    loop {
        let length = journal.length();
        tokio::time::sleep(IDLE_TIMEOUT).await;
        if journal.length() == length {
            return;
        }
    }
}
