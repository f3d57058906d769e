//! The pool of preallocated blocks, which all clones of a client share.

use std::collections::VecDeque;
use std::sync::Arc;

use nonpoison::Mutex;
use tokio::time::Instant;
use types::SessionId;

use crate::model::placement::Copies;
use crate::model::wire::NewBlock;

#[derive(Debug, Default)]
pub(crate) struct Spares(pub(crate) Mutex<State>);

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
