//! Admission of new writes, shared by all interfaces. A write is buffered, written through, or rejected.
//!
//! Invariants:
//! 1. While the cluster blocks the data of a file, new writes to it fail with that cause and leave nothing in memory.
//! 2. A write that is stored at once has not been accepted. If it fails, nothing is kept, and the file has lost nothing.
//!    Only after a timeout is its outcome unknown.

use std::sync::Arc;

use bytes::Bytes;
use client::{ContentGuard, ContentOptions};
use futures::FutureExt as _;
use futures::future::BoxFuture;

use super::BufferedFile;
use crate::actor::WriteOrigin;
use crate::boxed;
use crate::dirty::DirtyBatch;
use crate::error::{Cause, Error};
use crate::uploader::RetryPolicy;

/// The route of an admitted write: through the buffer, or directly to the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WriteRoute {
    /// The write is buffered; its memory is already reserved.
    Buffered,
    WriteThrough,
}

impl BufferedFile {
    /// Buffers a write, unless the cluster is known to refuse it. Waits for memory, and until earlier appends are stored.
    pub async fn write(self: &Arc<Self>, offset: u64, data: &Bytes, origin: WriteOrigin) -> Result<(), Error> {
        self.flush_appends().await?;
        match self.admit(data.len()).await? {
            WriteRoute::Buffered => self.buffer(self.lock(), Some(offset), data, origin),
            WriteRoute::WriteThrough => self.write_through(Some(offset), data, origin).await,
        }
    }

    /// Buffers a write that its program regards as done, such as a page of a mapping, even while the file is blocked.
    pub async fn write_accepted(self: &Arc<Self>, offset: u64, data: &Bytes, origin: WriteOrigin) -> Result<(), Error> {
        self.flush_appends().await?;
        self.context.reserve(data.len()).await?;
        self.buffer(self.lock(), Some(offset), data, origin)
    }

    /// Stores all earlier writes and then this one (invariant 2). Without an offset, it is appended.
    pub fn write_through<'a>(
        self: &'a Arc<Self>,
        offset: Option<u64>,
        data: &'a Bytes,
        origin: WriteOrigin,
    ) -> BoxFuture<'a, Result<(), Error>> {
        // Boxed, so that the future of every write stays small.
        self.store_unaccepted(offset, data, origin).boxed()
    }

    async fn store_unaccepted(
        self: &Arc<Self>,
        offset: Option<u64>,
        data: &Bytes,
        origin: WriteOrigin,
    ) -> Result<(), Error> {
        self.flush().await?;
        if data.is_empty() {
            return Ok(());
        }
        let uploader = &self.context.uploader;
        let options = ContentOptions { clear_suid: origin.clear_suid, ..ContentOptions::default() };
        let guard = ContentGuard::new(&self.lock().attributes);
        let storing = async {
            let Some(offset) = offset else {
                let length = self.commit_target().length;
                return self.store_append(RetryPolicy::WhileTransient, origin.session, data, length, options).await;
            };
            let plan = self.plan(&DirtyBatch { runs: vec![(offset, data.clone())], ..DirtyBatch::default() }, None);
            let attempt =
                || async { self.commit_plan(&mut *plan.lock().await, &guard, origin.session, None, options).await };
            uploader.repeat(&**self, origin.session, RetryPolicy::WhileTransient, || attempt().boxed()).await
        };
        let stored = uploader.while_progressing(storing).await;
        // After a timeout, a commit that was already sent is sent again on the next connection.
        guard.set_armed(stored.is_err());
        // A failed write may have been stored in part.
        self.lock().invalidate_block_map();
        self.context.cache.invalidate_attributes(self.inode);
        self.lock().update_attributes(stored.inspect_err(|_| uploader.suspect_outage())??);
        Ok(())
    }

    /// Chooses the route for a write of `bytes` (invariant 1).
    pub(super) async fn admit(&self, bytes: usize) -> Result<WriteRoute, Cause> {
        let is_leased = {
            let state = self.lock();
            state.failed.map_or(Ok(state.attributes.writing), Err)?
        };
        if let Some(class) = self.progress.borrow().blocked {
            return Err(Cause::Blocked(class));
        }
        // The commit fails unless the other writer has closed the file since.
        if is_leased {
            return Ok(WriteRoute::WriteThrough);
        }
        let bytes = u32::try_from(bytes).map_err(|_| Cause::TooLarge)?;
        if self.context.memory.try_reserve(bytes) {
            Ok(WriteRoute::Buffered)
        } else {
            self.wait_for_memory(bytes).await
        }
    }

    #[boxed]
    async fn wait_for_memory(&self, bytes: u32) -> Result<WriteRoute, Cause> {
        let memory = &self.context.memory;
        let waiting = async {
            tokio::select! {
                biased;
                class = self.blocked() => Err(Cause::Blocked(class)),
                () = memory.reserve(bytes) => Ok(WriteRoute::Buffered),
                // The blocked data of other files must not stop this one.
                () = memory.mostly_pinned() => Ok(WriteRoute::WriteThrough),
            }
        };
        self.context.uploader.while_progressing(waiting).await?
    }
}
