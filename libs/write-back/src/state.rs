//! The state of a buffered file: its dirty data, and the cached view of its stored content.

use std::sync::Arc;
use std::time::{Instant, SystemTime};

use client::{Attributes, FileReader};
use types::{ByteSize, SessionId, Timestamp};

use crate::actor::Actor;
use crate::append_buffer::AppendBuffer;
use crate::cache::Ticket;
use crate::dirty::{Batch, Dirty};
use crate::error::Cause;

/// A batch, and the session of the lock under which it was written.
pub(crate) struct FrozenBatch {
    pub(crate) batch: Batch,
    pub(crate) session: Option<SessionId>,
}

/// The locations of the committed bytes, and when they were requested.
#[derive(Debug, Clone)]
pub(crate) struct BlockMap {
    pub(crate) reader: Arc<FileReader>,
    pub(crate) ticket: Ticket,
    pub(crate) fetched_at: Instant,
}

#[derive(Debug)]
pub(crate) struct FileState {
    pub(crate) dirty: Dirty,
    pub(crate) appends: AppendBuffer,
    /// The attributes that the cluster last returned.
    pub(crate) attributes: Attributes,
    /// The ticket of the request for `attributes`, or for an older version of which all changes are known.
    pub(crate) attributes_ticket: Option<Ticket>,
    /// When the newest dirty byte was written.
    pub(crate) written_at: Option<SystemTime>,
    /// When the oldest dirty byte was written.
    pub(crate) dirty_since: Option<Instant>,
    /// The next commit clears setuid and setgid.
    pub(crate) clear_suid: bool,
    /// The session on which all dirty data depends that is not frozen.
    pub(crate) session: Option<SessionId>,
    pub(crate) block_map: Option<BlockMap>,
    /// Counts the invalidations of `block_map`.
    pub(crate) block_map_version: u64,
    /// The first permanent failure to store data.
    pub(crate) failed: Option<Cause>,
    pub(crate) frozen_batches: u64,
    /// The users who last opened the file for reading and for writing.
    pub(crate) reader: Actor,
    pub(crate) writer: Actor,
}

impl FileState {
    pub(crate) fn new(attributes: Attributes) -> Self {
        Self {
            dirty: Dirty::default(),
            appends: AppendBuffer::default(),
            attributes,
            attributes_ticket: None,
            written_at: None,
            dirty_since: None,
            clear_suid: false,
            session: None,
            block_map: None,
            block_map_version: 0,
            failed: None,
            frozen_batches: 0,
            reader: Actor::default(),
            writer: Actor::default(),
        }
    }

    pub(crate) fn is_dirty(&self) -> bool {
        !self.dirty.is_empty() || !self.appends.is_empty()
    }

    pub(crate) fn record_write(&mut self) {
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
        self.block_map_version += 1;
    }

    /// Records attributes that the cluster returned, unless a newer reply has overtaken them.
    pub(crate) fn update_attributes(&mut self, attributes: Attributes) {
        // The cluster's times never run backwards.
        if attributes.ctime < self.attributes.ctime {
            return;
        }
        if self.attributes.length != attributes.length || self.attributes.ctime != attributes.ctime {
            self.invalidate_block_map();
        }
        self.attributes = attributes;
    }

    /// Returns the attributes with the effect of dirty data.
    pub(crate) fn effective_attributes(&self) -> Attributes {
        let mut attributes = self.attributes.clone();
        attributes.length = ByteSize::new(attributes.length.get().max(self.dirty.end()) + self.appends.bytes());
        if let Some(written_at) = self.written_at.filter(|_| self.is_dirty()) {
            attributes.mtime = attributes.mtime.max(Timestamp::from(written_at));
            attributes.ctime = attributes.ctime.max(attributes.mtime);
        }
        attributes
    }

    /// Freezes the runs of at least `min_length` bytes into a batch.
    pub(crate) fn freeze(&mut self, min_length: usize) -> Option<FrozenBatch> {
        let batch = self.dirty.freeze(min_length)?;
        self.frozen_batches = batch.id + 1;
        Some(FrozenBatch { batch, session: self.session })
    }
}
