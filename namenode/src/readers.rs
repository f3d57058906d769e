//! The threads that answer queries, off the raft thread and off the RPC runtime, because the store may go to disk.

use std::sync::Arc;
use std::thread::JoinHandle;

use namespace::ancestry::AncestryCache;
use namespace::command::Principal;
use namespace::delegation::{Delegation, DelegationGuard};
use namespace::view::CachingView;
use namespace::{Caller, QueryError};
use proto::v1;
use types::SessionId;

use crate::clients::watches::Watches;
use crate::datanodes::Datanodes;
use crate::member::failure::Failures;
use crate::member::progress::Progress;
use crate::queries::{Context, Query};
use crate::queue::{self, Receiver, Sender};
use crate::state::store::{Recent, Store};
use crate::{machine, wire};

const MAX_THREADS: usize = 32;

/// What the threads do.
pub(crate) enum Job {
    /// Answer queries from one state.
    Answer {
        /// With the tags of their replies, and on whose behalf.
        queries: Vec<(u64, Query, Option<Arc<Principal>>)>,
        /// The number of the client's stream, and its session if it has one.
        stream: u64,
        session: Option<SessionId>,
        answered: Box<dyn FnOnce(QueryResults) + Send>,
    },
    /// One thread ends.
    Stop,
}

#[derive(Debug, Default)]
pub(crate) struct QueryResults {
    pub(crate) replies: Vec<v1::Reply>,
    /// The tags of queries that have no reply, and the delegations that are in their way.
    pub(crate) blocked: Vec<(u64, Vec<Delegation>)>,
}

/// The threads.
#[derive(Debug)]
pub(crate) struct Readers {
    threads: Vec<JoinHandle<()>>,
}

struct Reader {
    jobs: Receiver<Job>,
    store: Arc<Store>,
    progress: Arc<Progress>,
    datanodes: Arc<Datanodes>,
    watches: Arc<Watches>,
}

impl Readers {
    /// The queue has no bound of its own: each client has one for what it has under way.
    pub(crate) fn start(
        store: &Arc<Store>,
        progress: &Arc<Progress>,
        datanodes: &Arc<Datanodes>,
        watches: &Arc<Watches>,
        waiting: &Arc<telemetry::Queue>,
        failures: &Failures,
    ) -> std::io::Result<(Self, Sender<Job>)> {
        let (sender, jobs) = queue::unbounded(waiting);
        let start = || {
            let store = store.clone();
            let progress = progress.clone();
            let datanodes = datanodes.clone();
            let watches = watches.clone();
            let reader = Reader { jobs: jobs.clone(), store, progress, datanodes, watches };
            failures.thread("reader", move || reader.run())
        };
        let threads = (0..machine::threads(MAX_THREADS)).map(|_| start()).collect::<Result<_, _>>()?;
        Ok((Self { threads }, sender))
    }

    /// Ends the threads, after the jobs that wait.
    pub(crate) fn stop(self, jobs: &Sender<Job>) {
        for _ in &self.threads {
            // They have ended already if nobody receives.
            let _ = jobs.send(Job::Stop);
        }
        for thread in self.threads {
            // A panic has been reported as a failure already.
            let _ = thread.join();
        }
    }
}

impl Reader {
    fn run(self) -> Result<(), String> {
        while let Ok(Job::Answer { queries, stream, session, answered }) = self.jobs.recv() {
            // Taken before the snapshot, which is therefore at least so far.
            let applied = self.progress.applied.get();
            let state = self.store.state();
            let frozen = state.snapshot();
            let snapshot = Recent::new(&frozen);
            let classes = &*self.datanodes.classes();
            let mut results = QueryResults::default();
            let ancestry = AncestryCache::default();
            for (tag, query, principal) in queries {
                let principal = principal.as_deref();
                let caller = Caller::of_query(&snapshot, principal).map_err(|error| error.to_string())?;
                let datanodes = &*self.datanodes;
                let watches = &*self.watches;
                let guard = DelegationGuard::new(&snapshot).map_err(|error| error.to_string())?;
                let state = &CachingView { view: &guard, ancestry: &ancestry };
                let ctx = Context { state, committed: &snapshot, caller, stream, session, datanodes, classes, watches };
                let result = match query.answer(&ctx) {
                    Ok(answer) => answer,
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
            drop(frozen);
            drop(state);
            answered(results);
        }
        Ok(())
    }
}
