//! Runs a batch of queries against one snapshot. The caller has established that the state is recent enough.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use namespace::ancestry::AncestryCache;
use namespace::command::Principal;
use namespace::delegation::{Delegation, DelegationGuard};
use namespace::view::{CachingView, View, ViewError};
use namespace::{AccessContext, QueryError};
use proto::v1;
use proto::v1::reply::Result as ReplyResult;
use types::{InodeId, SessionId};

use crate::clients::watches::Watches;
use crate::datanodes::DatanodeRegistry;
use crate::member::progress::RaftProgress;
use crate::queries::{ClientQuery, QueryInputs};
use crate::state::store::{RowCache, StateStore};
use crate::wire;
use crate::wire::catalog::NameCatalog;

/// The largest batch that an RPC task answers itself. The queries of a larger one share the cost of a hand-off.
const MAX_DIRECT_QUERIES: usize = 16;
/// The size of the row cache on an RPC task.
const DIRECT_CACHED_ROWS: usize = 32;
/// The size of the row cache on a reader thread.
const READER_CACHED_ROWS: usize = 256;
/// The size of the replies and the time at which a reader thread ends a part of a batch, and turns to other streams.
const PART_BYTES: usize = 1 << 20;
const PART_TIME: Duration = Duration::from_millis(20);

/// A query with its reply tag and its principal.
pub(crate) type TaggedQuery = (u64, ClientQuery, Option<Arc<Principal>>);

/// The queries that a client has sent in one message.
pub(crate) struct QueryBatch {
    pub(crate) queries: Vec<TaggedQuery>,
    /// The id of the client's stream.
    pub(crate) stream: u64,
    pub(crate) session: Option<SessionId>,
    /// Whether the client decrypts blocks. Other clients are refused encrypted content.
    pub(crate) supports_encryption: bool,
    /// The time after which a reader thread ends a part, if that is less than [`PART_TIME`].
    pub(crate) time_limit: Duration,
}

#[derive(Debug, Default)]
pub(crate) struct QueryResults {
    pub(crate) replies: Vec<v1::Reply>,
    /// The tags of the blocked queries, each with the delegations that block it.
    pub(crate) blocked: Vec<(u64, Vec<Delegation>)>,
    /// The time that the queries have taken.
    pub(crate) cost: Duration,
    /// The start of their turn, if they had one.
    pub(crate) turn_started: Option<Instant>,
}

/// The results of the first queries of a batch, and the remaining queries.
pub(crate) struct QueryPart {
    pub(crate) results: QueryResults,
    pub(crate) remaining: Vec<TaggedQuery>,
}

/// The outcome of a batch, which has had no effect yet and may be discarded.
#[derive(Default)]
struct EvaluatedQueries {
    results: QueryResults,
    refused_watches: Vec<InodeId>,
}

/// Answers queries, on a reader thread or an RPC task.
#[derive(Debug, Clone)]
pub(crate) struct QueryExecutor {
    pub(crate) store: Arc<StateStore>,
    pub(crate) progress: Arc<RaftProgress>,
    pub(crate) datanodes: Arc<DatanodeRegistry>,
    pub(crate) watches: Arc<Watches>,
    /// The number of parts and small batches that have been answered.
    pub(crate) finished_parts: Arc<AtomicU64>,
}

impl QueryExecutor {
    /// Answers at least the first query of a batch, and waits for the disk if necessary.
    pub(super) fn execute(&self, mut batch: QueryBatch) -> Result<QueryPart, ViewError> {
        let applied = self.progress.applied.get();
        let state = self.store.state();
        let deadline = Instant::now() + PART_TIME.min(batch.time_limit);
        let mut bytes = 0;
        let is_full = |reply: &ReplyResult| {
            bytes += reply.encoded_len();
            bytes >= PART_BYTES || Instant::now() >= deadline
        };
        let evaluated = self.evaluate(&batch, applied, &state.snapshot(), READER_CACHED_ROWS, is_full)?;
        let results = self.finish(&batch, evaluated);
        Ok(QueryPart { remaining: batch.queries.split_off(results.replies.len() + results.blocked.len()), results })
    }

    /// Answers a small batch from memory. Returns `None`, without any effect, if a reader thread must answer it.
    pub(crate) fn try_execute(&self, batch: &QueryBatch) -> Option<QueryResults> {
        if batch.queries.len() > MAX_DIRECT_QUERIES {
            return None;
        }
        let applied = self.progress.applied.get();
        let state = self.store.state();
        let snapshot = state.bounded_snapshot();
        // A damaged row or a panic recurs on the reader thread, which reports it as a failure of this member.
        match catch_unwind(AssertUnwindSafe(|| self.evaluate(batch, applied, &snapshot, DIRECT_CACHED_ROWS, |_| false)))
        {
            Ok(Ok(evaluated)) if !snapshot.has_failed() => Some(self.finish(batch, evaluated)),
            _ => None,
        }
    }

    /// Computes the replies, until one of them makes `is_full` true. `applied` must be read before the snapshot is taken, which then includes that index.
    fn evaluate(
        &self,
        batch: &QueryBatch,
        applied: u64,
        snapshot: &dyn View,
        cached_rows: usize,
        mut is_full: impl FnMut(&ReplyResult) -> bool,
    ) -> Result<EvaluatedQueries, ViewError> {
        let started = Instant::now();
        let committed = &RowCache::new(snapshot, cached_rows);
        let session = batch.session;
        let datanodes = &*self.datanodes;
        let catalog = &NameCatalog::new(datanodes);
        let ancestry = AncestryCache::default();
        let mut evaluated = EvaluatedQueries::default();
        for (tag, query, principal) in &batch.queries {
            let caller = AccessContext::of_query(committed, principal.as_deref())?;
            let caller = if batch.supports_encryption { caller.with_secrets(&*datanodes.keyring) } else { caller };
            let guard = DelegationGuard::new(committed)?;
            let state = &CachingView { view: &guard, ancestry: &ancestry };
            let result = match query.execute(&QueryInputs { state, committed, caller, session, datanodes, catalog }) {
                Ok(reply) => reply,
                Err(QueryError::Refused(error)) => {
                    if let ClientQuery::Watch(watch) = query {
                        evaluated.refused_watches.push(watch.inode);
                    }
                    ReplyResult::Error(wire::refusal(&error))
                }
                Err(QueryError::View(error)) => return Err(error),
            };
            let is_last = is_full(&result);
            let delegations = guard.conflicts(session, &[])?;
            if delegations.is_empty() {
                evaluated.results.replies.push(v1::Reply { tag: *tag, applied, result: Some(result) });
            } else {
                // The next query must read these directories again to find the conflict.
                ancestry.clear();
                evaluated.results.blocked.push((*tag, delegations));
            }
            if is_last {
                break;
            }
        }
        evaluated.results.cost = started.elapsed();
        Ok(evaluated)
    }

    fn finish(&self, batch: &QueryBatch, evaluated: EvaluatedQueries) -> QueryResults {
        for inode in evaluated.refused_watches {
            self.watches.unwatch(batch.stream, inode);
        }
        self.finished_parts.fetch_add(1, Ordering::Relaxed);
        evaluated.results
    }
}
