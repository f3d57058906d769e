//! The state of a buffered file: its dirty data, and the cached view of its stored content.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Instant, SystemTime};

use bytes::Bytes;
use client::{Attributes, FileJournal, FileReader};
use types::{ByteSize, SessionId, Timestamp};

use crate::actor::{Actor, WriteOrigin};
use crate::append_buffer::AppendBuffer;
use crate::cache::CacheTicket;
use crate::dirty::{DirtyBatch, DirtyData, is_zero_copy};
use crate::error::Cause;
use crate::ledger::{BatchWrites, JournalLedger};
use crate::sync_rate::SyncRate;

/// The maximum length of a run. A full run is stored at once, so this is also the block size of a large file.
const MAX_RUN: usize = 16 << 20;
/// The setuid and setgid bits of a mode.
const PRIVILEGES: u32 = 0o6000;

/// A batch, and the session of the lock under which it was written.
pub(crate) struct FrozenBatch {
    pub(crate) batch: DirtyBatch,
    pub(crate) session: Option<SessionId>,
    /// The journal records that the batch supersedes; `None` if the file had no write journal.
    pub(crate) checkpoint: Option<JournalCheckpoint>,
}

/// The records of a write journal that a batch supersedes.
pub(crate) struct JournalCheckpoint {
    pub(crate) journal: Arc<FileJournal>,
    /// The length of the journal when the batch was frozen.
    pub(crate) position: u64,
    pub(crate) writes: BatchWrites,
}

/// The write journal that takes the syncs of a file.
#[derive(Debug)]
pub(crate) struct OpenJournal {
    pub(crate) journal: Arc<FileJournal>,
    pub(crate) ledger: JournalLedger,
}

/// The locations of the committed bytes, and when they were requested.
#[derive(Debug, Clone)]
pub(crate) struct BlockMap {
    pub(crate) reader: Arc<FileReader>,
    pub(crate) ticket: CacheTicket,
    pub(crate) fetched_at: Instant,
    /// Whether the reader was kept across a commit instead of being opened.
    pub(crate) is_derived: bool,
}

#[derive(Debug)]
pub(crate) struct FileState {
    pub(crate) dirty: DirtyData,
    pub(crate) appends: AppendBuffer,
    /// The attributes that the cluster last returned.
    pub(crate) attributes: Attributes,
    /// The ticket of the request for `attributes`, or for an older version of which all changes are known.
    pub(crate) attributes_ticket: Option<CacheTicket>,
    /// The `ctime` that the last commit of this file set, or else that at its opening.
    pub(crate) last_commit: Timestamp,
    /// The time at which the newest dirty byte was written.
    pub(crate) written_at: Option<SystemTime>,
    /// The time at which the oldest dirty byte was written. With a journal, the time of the last batch if that is
    /// later.
    pub(crate) dirty_since: Option<Instant>,
    /// Whether the next commit clears setuid and setgid.
    pub(crate) clear_suid: bool,
    /// The session on which the unfrozen dirty data depends, if any.
    pub(crate) session: Option<SessionId>,
    pub(crate) block_map: Option<BlockMap>,
    /// A map that newer attributes have superseded. It is used only if another client has removed the file.
    pub(crate) superseded_map: Option<BlockMap>,
    /// Counts the invalidations of `block_map`.
    pub(crate) block_map_version: u64,
    /// The first permanent failure to store data.
    pub(crate) failed: Option<Cause>,
    /// The sessions that expired before data written under their locks was stored.
    pub(crate) fenced_sessions: BTreeSet<SessionId>,
    /// The share of this file in the pinned memory of the budget.
    pub(crate) pinned_bytes: u64,
    /// Whether dirty data is dropped instead of stored, because the file is about to be emptied.
    pub(crate) is_discarding: bool,
    pub(crate) frozen_batches: u64,
    /// The id that follows the last batch whose failure a program has seen, until that batch has ended.
    pub(crate) reported_batches: Option<u64>,
    pub(crate) journal: Option<OpenJournal>,
    pub(crate) sync_rate: SyncRate,
    /// The users who last opened the file for reading and for writing.
    pub(crate) reader: Actor,
    pub(crate) writer: Actor,
    /// The last user other than `writer` who has written.
    pub(crate) other_author: Option<Actor>,
}

impl FileState {
    pub(crate) fn new(attributes: Attributes) -> Self {
        Self {
            dirty: DirtyData::default(),
            appends: AppendBuffer::default(),
            last_commit: attributes.ctime,
            attributes,
            attributes_ticket: None,
            written_at: None,
            dirty_since: None,
            clear_suid: false,
            session: None,
            block_map: None,
            superseded_map: None,
            block_map_version: 0,
            failed: None,
            fenced_sessions: BTreeSet::new(),
            pinned_bytes: 0,
            is_discarding: false,
            frozen_batches: 0,
            reported_batches: None,
            journal: None,
            sync_rate: SyncRate::default(),
            reader: Actor::default(),
            writer: Actor::default(),
            other_author: None,
        }
    }

    pub(crate) fn is_dirty(&self) -> bool {
        !self.dirty.is_empty() || !self.appends.is_empty()
    }

    pub(crate) fn has_privileges(&self) -> bool {
        self.attributes.mode & PRIVILEGES != 0
    }

    /// Buffers a write at an offset, or else at the known end. Returns the growth of the dirty data, and the batches that are due.
    pub(crate) fn write(
        &mut self,
        offset: Option<u64>,
        data: &Bytes,
        origin: WriteOrigin,
    ) -> (u64, [Option<FrozenBatch>; 2]) {
        let previous_batch = if self.session == origin.session { None } else { self.freeze(0) };
        self.session = origin.session;
        let before = self.dirty.bytes();
        let start = offset.unwrap_or_else(|| self.end_of_runs());
        match is_zero_copy(data) {
            true => self.dirty.adopt(start, data.clone()),
            false => self.dirty.write(start, data, MAX_RUN),
        }
        if let Some(open) = &mut self.journal {
            open.ledger.record_write(start..start + data.len() as u64, offset.is_none());
        }
        self.record_write(data.len());
        self.clear_suid |= origin.clear_suid;
        (self.dirty.bytes() - before, [previous_batch, self.freeze(MAX_RUN)])
    }

    /// Buffers a hole. Returns the batch that had to be frozen before it.
    pub(crate) fn punch(&mut self, range: Range<u64>, session: Option<SessionId>) -> Option<FrozenBatch> {
        let has_records = self.journal.as_ref().is_some_and(|open| open.ledger.has_open_records());
        let earlier = if has_records || self.session != session { self.freeze(0) } else { None };
        self.session = session;
        self.dirty.punch(range);
        if let Some(open) = &mut self.journal {
            open.ledger.record_hole();
        }
        self.record_write(0);
        earlier
    }

    /// Returns the length of the file without the data in the append buffer.
    pub(crate) fn end_of_runs(&self) -> u64 {
        self.attributes.length.get().max(self.dirty.end())
    }

    pub(crate) fn record_write(&mut self, bytes: usize) {
        self.sync_rate.record_write(bytes);
        self.written_at = Some(SystemTime::now());
        self.dirty_since.get_or_insert_with(Instant::now);
    }

    pub(crate) fn update_dirty_since(&mut self) {
        if !self.is_dirty() {
            self.dirty_since = None;
        }
    }

    pub(crate) fn invalidate_block_map(&mut self) {
        self.block_map = None;
        self.superseded_map = None;
        self.block_map_version += 1;
    }

    /// Removes the ranges of a committed batch from the block map. The map keeps its ticket and its age.
    pub(crate) fn update_block_map(&mut self, batch: &DirtyBatch, committed: &Attributes) {
        let before = self.block_map.take();
        self.invalidate_block_map();
        self.block_map = before.and_then(|map| {
            let written = batch.runs.iter().map(|(offset, data)| *offset..offset + data.len() as u64);
            let written = written.chain(batch.holes.iter().cloned());
            Some(BlockMap { reader: Arc::new(map.reader.after_commit(committed, written)?), is_derived: true, ..map })
        });
    }

    /// Records attributes that the cluster returned, unless a newer reply has overtaken them.
    pub(crate) fn update_attributes(&mut self, attributes: Attributes) {
        // The cluster's times never run backwards.
        if attributes.ctime < self.attributes.ctime {
            return;
        }
        if self.attributes.length != attributes.length || self.attributes.ctime != attributes.ctime {
            let last = self.block_map.take().or(self.superseded_map.take());
            self.invalidate_block_map();
            self.superseded_map = last;
        }
        self.attributes = attributes;
    }

    /// Returns the attributes with the effect of dirty data.
    pub(crate) fn effective_attributes(&self) -> Attributes {
        let mut attributes = self.attributes.clone();
        attributes.length = ByteSize::new(self.appends.length_after(self.end_of_runs()));
        if let Some(written_at) = self.written_at.filter(|_| self.is_dirty()) {
            attributes.mtime = attributes.mtime.max(Timestamp::from(written_at));
            attributes.ctime = attributes.ctime.max(attributes.mtime);
        }
        attributes
    }

    /// Freezes the runs of at least `min_length` bytes into a batch. With a journal, one such run freezes all others
    /// too.
    pub(crate) fn freeze(&mut self, min_length: usize) -> Option<FrozenBatch> {
        let takes_all = self.journal.is_some() && self.dirty.may_have_run_of(min_length);
        let batch = self.dirty.freeze(if takes_all { 0 } else { min_length })?;
        self.frozen_batches = batch.id + 1;
        let checkpoint = self.journal.as_mut().map(|OpenJournal { journal, ledger }| JournalCheckpoint {
            journal: journal.clone(),
            position: journal.length(),
            writes: ledger.freeze(batch.id),
        });
        if checkpoint.is_some() {
            // A file with a journal is never clean. Its next batch is due one interval after this one.
            self.dirty_since = Some(Instant::now());
        }
        Some(FrozenBatch { batch, session: self.session, checkpoint })
    }
}
