//! Reads: the stored content, overlaid with dirty data.

use std::sync::Arc;
use std::time::Instant;

use bytes::{Bytes, BytesMut};
use client::{Attributes, Client, FileReader};
use types::{Code, Timestamp};

use super::BufferedFile;
use crate::actor::Actor;
use crate::boxed;
use crate::cache::CacheTicket;
use crate::dirty;
use crate::error::{Cause, Error};
use crate::state::BlockMap;

/// The maximum number of block maps that one read tries. A new ticket does not prove that the map has changed.
const MAX_READ_ATTEMPTS: usize = 4;

impl BufferedFile {
    /// Records the result of an `open`: the ticket of the attributes, and the block map if it was fetched.
    pub fn opened(&self, reader: Option<FileReader>, ticket: CacheTicket) {
        let mut state = self.lock();
        state.attributes_ticket = state.attributes_ticket.max(Some(ticket));
        let Some(reader) = reader else { return };
        let is_current = reader.attributes().ctime >= state.attributes.ctime;
        let map = BlockMap { reader: Arc::new(reader), ticket, fetched_at: Instant::now(), is_derived: false };
        // Replies may overtake each other.
        if !is_current {
            state.superseded_map.get_or_insert(map);
        } else if state.block_map.as_ref().is_none_or(|cached| cached.ticket <= ticket) {
            state.block_map = Some(map);
        }
    }

    /// Returns the `length` bytes at `offset`, or fewer at the end of the file.
    pub async fn read(self: &Arc<Self>, offset: u64, length: u32) -> Result<Bytes, Error> {
        self.settle_contested_data().await;
        let has_blocked_appends = match self.flush_appends().await {
            Err(Error::Engine(Cause::Blocked(_))) => true,
            flushed => flushed.map(|_| false)?,
        };
        let (pieces, is_covered, dirty_end) = {
            let state = self.lock();
            let length = length.into();
            let mut pieces = state.dirty.pieces(offset, length);
            let mut dirty_end = state.dirty.end();
            if has_blocked_appends {
                pieces.extend(state.appends.pieces(state.end_of_runs(), offset..offset.saturating_add(length)));
                dirty_end = state.end_of_runs() + state.appends.bytes();
            }
            (pieces, state.dirty.covers(offset, length), dirty_end)
        };
        let stored = if is_covered { Bytes::new() } else { self.read_stored(offset, length).await? };
        let length = stored.len().max(dirty_end.saturating_sub(offset).min(length.into()) as usize);
        if pieces.is_empty() && stored.len() == length {
            return Ok(stored);
        }
        let mut buffer = BytesMut::from(stored);
        // The range between the committed end and the dirty data is a hole.
        buffer.resize(length, 0);
        dirty::overlay(&pieces, offset, &mut buffer);
        Ok(buffer.freeze())
    }

    #[boxed]
    async fn read_stored(&self, offset: u64, length: u32) -> Result<Bytes, Error> {
        let mut map = self.block_map(false).await?;
        for _ in 1..MAX_READ_ATTEMPTS {
            let error = match map.reader.bytes_at(offset, length as usize).await {
                Ok(bytes) => return Ok(bytes),
                Err(error) => error,
            };
            // The file may have changed since the map was fetched.
            let refreshed = self.block_map(true).await?;
            if refreshed.ticket == map.ticket && !map.is_derived {
                return Err(error.into());
            }
            map = refreshed;
        }
        Ok(map.reader.bytes_at(offset, length as usize).await?)
    }

    /// Sets the cached access time to the value that `access_time` returns for the attributes and the reader, if any.
    pub fn update_access_time(&self, access_time: impl FnOnce(&Attributes, &Actor) -> Option<Timestamp>) {
        let mut state = self.lock();
        if let Some(time) = access_time(&state.attributes, &state.reader) {
            state.attributes.atime = time;
        }
    }

    /// Returns a client with the rights of the file's reader, or else of its writer.
    pub(super) fn reader(&self) -> Client {
        let state = self.lock();
        if state.reader.user().is_some() { &state.reader } else { &state.writer }.client(&self.context.client)
    }

    /// Returns the block map. With `refresh`, the cached one is discarded first.
    async fn block_map(&self, refresh: bool) -> Result<BlockMap, Error> {
        let (version, ticket, outdated) = {
            let mut state = self.lock();
            let ticket = self.context.cache.ticket();
            if refresh && state.block_map.is_some() {
                state.invalidate_block_map();
            }
            if let Some(cached) = state.block_map.as_ref().filter(|cached| self.is_usable(cached)) {
                return Ok(cached.clone());
            }
            let outdated = state.block_map.as_ref().or(state.superseded_map.as_ref()).filter(|_| !refresh);
            (state.block_map_version, ticket, outdated.cloned())
        };
        let reader = match (self.reader().open(self.inode).await, outdated) {
            // Another client removed the file before its handle was registered.
            (Err(error), Some(outdated)) if error.code() == Code::NotFound => return Ok(outdated),
            (reader, _) => Arc::new(reader?),
        };
        let map = BlockMap { reader, ticket, fetched_at: Instant::now(), is_derived: false };
        let mut state = self.lock();
        if state.block_map_version == version && state.block_map.as_ref().is_none_or(|cached| cached.ticket <= ticket) {
            state.block_map = Some(map.clone());
        }
        Ok(map)
    }

    fn is_usable(&self, map: &BlockMap) -> bool {
        let cache = &self.context.cache;
        // A notification drops the cached pages only once. An outdated map, however young, would refill them with old bytes.
        cache.is_fresh(self.inode, map.ticket)
            || (map.fetched_at.elapsed() <= cache.unwatched_lifetime() && !cache.is_outdated(self.inode, map.ticket))
    }
}
