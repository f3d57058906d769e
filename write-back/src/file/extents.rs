//! Operations on the extents of a file. To preserve the order of writes, each change is buffered or flushes dirty data
//! first. Each takes a [`WriteOrigin`], so that the cluster refuses it if its writer has lost a lock.

use std::ops::Range;
use std::sync::Arc;

use client::{Attributes, Client, ContentOptions, ExtentMap};
use types::Code;

use super::BufferedFile;
use super::admission::WriteRoute;
use crate::actor::WriteOrigin;
use crate::dirty::HOLE_COST;
use crate::error::Error;
use crate::range_set::RangeSet;

/// The parts of a range that hold data, including dirty data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DataMap {
    /// The offset and the length of each part, in ascending order. The gaps are holes.
    pub data: Vec<(u64, u64)>,
    /// The end of the described prefix of the range. It is never empty.
    pub end: u64,
}

impl BufferedFile {
    /// Sets the length. Truncating to zero works even while dirty data is blocked for lack of space.
    pub async fn truncate(self: &Arc<Self>, length: u64, origin: WriteOrigin) -> Result<Attributes, Error> {
        let truncate = |client: Client, options| async move { client.truncate(self.inode, length, options).await };
        if length > 0 || !self.lacks_space() {
            return self.flush_and_apply(origin, truncate).await;
        }
        let emptied = async {
            self.discard().await?;
            self.flush_and_apply(origin, truncate).await
        };
        emptied.await.inspect_err(|error| self.fail(&mut self.lock(), error, None))
    }

    /// Sets the length, unless the file has at least that length. In either case the file counts as modified.
    pub async fn extend(self: &Arc<Self>, length: u64, origin: WriteOrigin) -> Result<(), Error> {
        let grow = |client: Client, options| async move { client.grow(self.inode, length, options).await };
        self.flush_and_apply(origin, grow).await.map(drop)
    }

    /// Turns a range into a hole. The length does not change.
    pub async fn punch(self: &Arc<Self>, offset: u64, length: u64, origin: WriteOrigin) -> Result<(), Error> {
        let punch = |client: Client, options| async move { client.punch(self.inode, offset, length, options).await };
        self.flush_and_apply(origin, punch).await.map(drop)
    }

    /// Like [`Self::punch`], but buffered like a write.
    pub async fn write_hole(self: &Arc<Self>, range: Range<u64>, origin: WriteOrigin) -> Result<(), Error> {
        if range.is_empty() {
            return Ok(());
        }
        self.flush_appends().await?;
        if self.admit(HOLE_COST).await? == WriteRoute::WriteThrough {
            let client = self.writer(&self.context.uploader.client(origin.session));
            let length = range.end - range.start;
            let punch = |_, options| client.punch(self.inode, range.start, length, options);
            return self.flush_and_apply(origin, punch).await.map(drop);
        }
        let mut state = self.lock();
        let reserved = state.dirty.bytes() + HOLE_COST as u64;
        let earlier = state.punch(range, origin.session);
        state.clear_suid |= origin.clear_suid;
        self.context.memory.release(reserved - state.dirty.bytes());
        drop(state);
        self.register_dirty();
        earlier.into_iter().for_each(|frozen| self.store(frozen));
        Ok(())
    }

    /// Makes this file share the blocks of a range (offset and length) of `source`, which may be the same file. Returns the number
    /// of bytes, which is lower if another client has truncated the source.
    pub async fn clone_from(
        self: &Arc<Self>,
        source: &Arc<Self>,
        (start, mut length): (u64, u64),
        offset: u64,
        origin: WriteOrigin,
    ) -> Result<u64, Error> {
        source.flush().await?;
        while length > 0 {
            let clone = |client: Client, options| async move {
                client.clone_exact_range(source.inode, (start, length), self.inode, offset, options).await
            };
            match self.flush_and_apply(origin, clone).await {
                Err(error) if error.has_code(Code::PreconditionFailed) => {
                    let current = source.reader().lstat(source.inode).await?;
                    length = length.min(current.length.get().saturating_sub(start));
                    source.update_attributes(current);
                }
                cloned => return cloned.map(|_| length),
            }
        }
        Ok(0)
    }

    /// Returns one page of at most `limit` ranges that hold data, from `offset` on.
    pub async fn extents(self: &Arc<Self>, offset: u64, limit: u32) -> Result<ExtentMap, Error> {
        self.flush().await?;
        Ok(self.reader().extents_up_to(self.inode, offset, limit).await?)
    }

    /// Maps a prefix of a non-empty range, using at most `limit` stored extents. Dirty runs are included without being
    /// flushed.
    pub async fn data_map(&self, range: Range<u64>, limit: u32) -> Result<DataMap, Error> {
        self.flush_appends().await?;
        // Read the dirty ranges first, because a batch may be committed and released during the request.
        let changes = self.lock().dirty.changes(range.clone());
        let stored = self.reader().extents_up_to(self.inode, range.start, limit).await?;
        let last = stored.data.last().filter(|_| stored.more);
        let end = last.map_or(range.end, |(offset, length)| range.end.min(offset + length));
        let mut data = RangeSet::default();
        stored.data.iter().for_each(|(offset, length)| data.add(*offset..offset + length));
        for (changed, is_data) in changes {
            if is_data { data.add(changed) } else { data.remove(changed) }
        }
        data.remove(0..range.start);
        data.remove(end..u64::MAX);
        Ok(DataMap { data: data.iter().map(|part| (part.start, part.end - part.start)).collect(), end })
    }

    /// Returns an upper bound on the unallocated bytes below `end`: holes, and the range past the end of the file.
    pub fn unallocated_below(&self, end: u64) -> u64 {
        let attributes = self.attributes();
        end.saturating_sub(attributes.length.get()).saturating_add(attributes.holes.get())
    }

    async fn flush_and_apply<F: Future<Output = Result<Attributes, client::Error>>>(
        self: &Arc<Self>,
        origin: WriteOrigin,
        request: impl FnOnce(Client, ContentOptions) -> F,
    ) -> Result<Attributes, Error> {
        self.flush().await?;
        let options = ContentOptions { clear_suid: origin.clear_suid, ..ContentOptions::default() };
        // Not the uploader's client, which has no timeout: the caller waits for this change.
        let client = self.writer(&self.context.client);
        let client = origin.session.map(|session| client.under_session(session)).unwrap_or(client);
        let attributes = request(client, options).await?;
        self.guard.accept(&attributes);
        self.lock().invalidate_block_map();
        // The interface updates sizes and times itself, but not a mode that lost setuid and setgid.
        if origin.clear_suid {
            self.context.cache.invalidate_attributes(self.inode);
        }
        Ok(self.update_attributes(attributes))
    }
}
