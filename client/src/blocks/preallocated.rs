//! The pool of preallocated blocks, which all clones of a client share.

use std::collections::VecDeque;
use std::sync::Arc;

use nonpoison::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;
use types::SessionId;

use crate::model::placement::Copies;
use crate::model::wire::NewBlock;

/// The blocks that concurrent atomic writes may hold uncommitted. A session may hold 1,024, including the 256 of the pool, and a
/// write may need a second block to convert an inline file.
const MAX_RESERVED: usize = 384;

#[derive(Debug)]
pub(crate) struct Spares {
    pub(crate) state: Mutex<State>,
    reserved: Semaphore,
}

impl Default for Spares {
    fn default() -> Self {
        Self { state: Mutex::default(), reserved: Semaphore::new(MAX_RESERVED) }
    }
}

impl Spares {
    /// Waits until the session has room for the blocks of an atomic write. A write that needs more than all the room runs alone.
    pub(crate) async fn reserve(&self, blocks: usize) -> SemaphorePermit<'_> {
        let permits = u32::try_from(blocks.min(MAX_RESERVED)).expect("the maximum is small");
        self.reserved.acquire_many(permits).await.expect("the semaphore is never closed")
    }
}

#[derive(Debug, Default)]
pub(crate) struct State {
    pub(crate) ready: VecDeque<Spare>,
    pub(crate) asked: usize,
    /// The number of blocks in the last allocation request.
    pub(crate) batch: usize,
}

/// Without the client, which holds this one.
#[derive(Debug)]
pub(crate) struct Spare {
    pub(crate) new: NewBlock,
    pub(crate) session: SessionId,
    pub(crate) copies: Copies,
    pub(crate) storage_class: Option<Arc<str>>,
    pub(crate) since: Instant,
}
