//! Operations on the extents of a file. Each stores the dirty data first, so that it keeps its place among the changes.

use std::sync::Arc;

use client::{Attributes, Client, ContentOptions, ExtentMap};

use super::BufferedFile;
use crate::error::Error;

impl BufferedFile {
    /// Sets the length.
    pub async fn truncate(self: &Arc<Self>, length: u64, clear_suid: bool) -> Result<Attributes, Error> {
        self.change(clear_suid, |client, options| async move { client.truncate(self.inode, length, options).await })
            .await
    }

    /// Sets the length, unless the file is longer.
    pub async fn extend(self: &Arc<Self>, length: u64, clear_suid: bool) -> Result<(), Error> {
        self.flush().await?;
        // The cached length may miss appends by other clients, which must not be cut off.
        let current = self.writer(&self.context.client).lstat(self.inode).await?.length.get();
        self.truncate(length.max(current), clear_suid).await.map(drop)
    }

    /// Turns a range into a hole. The length does not change.
    pub async fn punch(self: &Arc<Self>, offset: u64, length: u64, clear_suid: bool) -> Result<(), Error> {
        let punch = |client: Client, options| async move { client.punch(self.inode, offset, length, options).await };
        self.change(clear_suid, punch).await.map(drop)
    }

    /// Makes this file share the blocks of `range` (offset and length) of `source`, which may be the same file.
    pub async fn clone_from(
        self: &Arc<Self>,
        source: &Arc<Self>,
        range: (u64, u64),
        offset: u64,
        clear_suid: bool,
    ) -> Result<(), Error> {
        source.flush().await?;
        let clone = |client: Client, options| async move {
            client.clone_range(source.inode, range, self.inode, offset, options).await
        };
        self.change(clear_suid, clone).await.map(drop)
    }

    /// Returns one page of at most `limit` ranges that hold data, from `offset` on.
    pub async fn extents(self: &Arc<Self>, offset: u64, limit: u32) -> Result<ExtentMap, Error> {
        self.flush().await?;
        Ok(self.reader().extents_up_to(self.inode, offset, limit).await?)
    }

    /// Returns an upper bound of the bytes below `end` that have no storage yet: holes, and those behind the end of the file.
    pub fn unallocated_below(&self, end: u64) -> u64 {
        let attributes = self.attributes();
        end.saturating_sub(attributes.length.get()).saturating_add(attributes.holes.get())
    }

    async fn change<F: Future<Output = Result<Attributes, client::Error>>>(
        self: &Arc<Self>,
        clear_suid: bool,
        request: impl FnOnce(Client, ContentOptions) -> F,
    ) -> Result<Attributes, Error> {
        self.flush().await?;
        let options = ContentOptions { clear_suid, ..ContentOptions::default() };
        let attributes = request(self.writer(&self.context.client), options).await?;
        self.lock().invalidate_block_map();
        // The interface updates sizes and times itself, but not a mode that lost setuid and setgid.
        if clear_suid {
            self.context.cache.invalidate_attributes(self.inode);
        }
        Ok(self.update_attributes(attributes))
    }
}
