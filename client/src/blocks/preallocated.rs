//! The pool of preallocated blocks, which all clones of a client share.

use std::collections::VecDeque;
use std::sync::Arc;

use fair_share::{FairPermit, FairSemaphore};
use nonpoison::Mutex;
use tokio::time::Instant;
use types::SessionId;

use crate::blocks::cipher::WritableBlock;
use crate::model::named_key::KeyName;
use crate::model::placement::Copies;

/// The maximum number of uncommitted blocks of concurrent atomic writes. A session may hold 1,024, including the 256 of
/// the pool, and a write may need a second block to convert an inline file.
const MAX_RESERVED: usize = 384;

/// The preallocated blocks of a client, and the limit on the uncommitted blocks of its atomic writes.
#[derive(Debug)]
pub(crate) struct SpareBlockPool {
    pub(crate) state: Mutex<SparePoolState>,
    reserved: FairSemaphore,
}

impl Default for SpareBlockPool {
    fn default() -> Self {
        Self { state: Mutex::default(), reserved: FairSemaphore::new(MAX_RESERVED) }
    }
}

impl SpareBlockPool {
    /// Reserves capacity for the blocks of an atomic write, waiting if necessary. A write that exceeds [`MAX_RESERVED`]
    /// reserves all of it.
    pub(crate) async fn reserve(&self, user: u32, blocks: usize) -> FairPermit {
        self.reserved.acquire(user, blocks.min(MAX_RESERVED)).await
    }
}

#[derive(Debug, Default)]
pub(crate) struct SparePoolState {
    pub(crate) ready: VecDeque<SpareBlock>,
    /// The number of blocks in allocation requests that are in flight.
    pub(crate) requested: usize,
    /// The number of blocks in the last allocation request.
    pub(crate) batch: usize,
}

/// A preallocated block in the pool. It has no reference to the client, which owns the pool.
#[derive(Debug)]
pub(crate) struct SpareBlock {
    pub(crate) block: WritableBlock,
    pub(crate) key: Option<KeyName>,
    pub(crate) session: SessionId,
    pub(crate) copies: Copies,
    pub(crate) storage_class: Option<Arc<str>>,
    pub(crate) since: Instant,
}
