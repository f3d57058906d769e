//! The threads that answer queries, off the raft thread and off the RPC runtime, because the store may go to disk.

use std::sync::Arc;
use std::thread::JoinHandle;

use namespace::ancestry::AncestryCache;
use namespace::command::Principal;
use namespace::delegation::{Delegation, DelegationGuard};
use namespace::view::CachingView;
use namespace::{AccessContext, QueryError};
use proto::v1;
use types::SessionId;

use crate::clients::watches::Watches;
use crate::datanodes::DatanodeRegistry;
use crate::member::failure::FailureReporter;
use crate::member::progress::RaftProgress;
use crate::queries::{ClientQuery, QueryInputs};
use crate::queue::{self, Receiver, Sender};
use crate::state::store::{RowCache, StateStore};
use crate::{machine, wire};

const MAX_THREADS: usize = 32;

/// A job for a reader thread.
pub(crate) enum ReaderJob {
    /// Runs a batch of queries against one snapshot.
    Queries {
        /// Each query with its reply tag and its principal.
        queries: Vec<(u64, ClientQuery, Option<Arc<Principal>>)>,
        /// The id of the client's stream.
        stream: u64,
        session: Option<SessionId>,
        on_complete: Box<dyn FnOnce(QueryResults) + Send>,
    },
    /// Stops one thread.
    Stop,
}

#[derive(Debug, Default)]
pub(crate) struct QueryResults {
    pub(crate) replies: Vec<v1::Reply>,
    /// The tags of the blocked queries, each with the delegations that block it.
    pub(crate) blocked: Vec<(u64, Vec<Delegation>)>,
}

/// The pool of reader threads.
#[derive(Debug)]
pub(crate) struct ReaderPool {
    threads: Vec<JoinHandle<()>>,
}

struct ReaderThread {
    jobs: Receiver<ReaderJob>,
    store: Arc<StateStore>,
    progress: Arc<RaftProgress>,
    datanodes: Arc<DatanodeRegistry>,
    watches: Arc<Watches>,
}

impl ReaderPool {
    /// Starts the threads. Their queue is unbounded, because each stream limits its own requests in flight.
    pub(crate) fn start(
        store: &Arc<StateStore>,
        progress: &Arc<RaftProgress>,
        datanodes: &Arc<DatanodeRegistry>,
        watches: &Arc<Watches>,
        queue_metrics: &Arc<telemetry::QueueGauge>,
        failures: &FailureReporter,
    ) -> std::io::Result<(Self, Sender<ReaderJob>)> {
        let (sender, jobs) = queue::unbounded(queue_metrics);
        let start = || {
            let store = store.clone();
            let progress = progress.clone();
            let datanodes = datanodes.clone();
            let watches = watches.clone();
            let reader = ReaderThread { jobs: jobs.clone(), store, progress, datanodes, watches };
            failures.thread("reader", move || reader.run())
        };
        let threads = (0..machine::threads(MAX_THREADS)).map(|_| start()).collect::<Result<_, _>>()?;
        Ok((Self { threads }, sender))
    }

    /// Stops the threads after the queued jobs, and joins them.
    pub(crate) fn stop(self, jobs: &Sender<ReaderJob>) {
        for _ in &self.threads {
            // The send fails only if all threads have stopped already.
            let _ = jobs.send(ReaderJob::Stop);
        }
        for thread in self.threads {
            // A panic has been reported as a failure already.
            let _ = thread.join();
        }
    }
}

impl ReaderThread {
    fn run(self) -> Result<(), String> {
        while let Ok(ReaderJob::Queries { queries, stream, session, on_complete }) = self.jobs.recv() {
            // Read before the snapshot, so that the snapshot includes at least this index.
            let applied = self.progress.applied.get();
            let state = self.store.state();
            let store_snapshot = state.snapshot();
            let snapshot = RowCache::new(&store_snapshot, 256);
            let classes = &*self.datanodes.classes();
            let mut results = QueryResults::default();
            let ancestry = AncestryCache::default();
            for (tag, query, principal) in queries {
                let principal = principal.as_deref();
                let caller = AccessContext::of_query(&snapshot, principal).map_err(|error| error.to_string())?;
                let datanodes = &*self.datanodes;
                let watches = &*self.watches;
                let guard = DelegationGuard::new(&snapshot).map_err(|error| error.to_string())?;
                let state = &CachingView { view: &guard, ancestry: &ancestry };
                let ctx =
                    QueryInputs { state, committed: &snapshot, caller, stream, session, datanodes, classes, watches };
                let result = match query.execute(&ctx) {
                    Ok(reply) => reply,
                    Err(QueryError::Refused(error)) => v1::reply::Result::Error(wire::refusal(&error)),
                    Err(QueryError::View(error)) => return Err(error.to_string()),
                };
                let delegations = guard.conflicts(session, &[]).map_err(|error| error.to_string())?;
                if delegations.is_empty() {
                    results.replies.push(v1::Reply { tag, applied, result: Some(result) });
                } else {
                    // The next query must read these directories again to find the conflict.
                    ancestry.clear();
                    results.blocked.push((tag, delegations));
                }
            }
            drop(snapshot);
            drop(store_snapshot);
            drop(state);
            on_complete(results);
        }
        Ok(())
    }
}
