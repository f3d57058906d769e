//! The threads that answer the queries which an RPC task cannot: those that wait for Raft, need the disk, or are large.

mod executor;

use std::sync::Arc;
use std::thread::JoinHandle;

use crate::machine;
use crate::member::failure::FailureReporter;
use crate::queue::{self, Receiver, Sender};
pub(crate) use executor::{QueryBatch, QueryExecutor, QueryPart, QueryResults, TaggedQuery};

const MAX_THREADS: usize = 32;

/// A job for a reader thread.
pub(crate) enum ReaderJob {
    /// Runs a part of a batch of queries against one snapshot.
    Queries { batch: QueryBatch, on_complete: Box<dyn FnOnce(QueryPart) + Send> },
    /// Stops one thread.
    Stop,
}

/// The pool of reader threads.
#[derive(Debug)]
pub(crate) struct ReaderPool {
    threads: Vec<JoinHandle<()>>,
}

struct ReaderThread {
    jobs: Receiver<ReaderJob>,
    executor: QueryExecutor,
}

impl ReaderPool {
    pub(crate) fn size() -> usize {
        machine::threads(MAX_THREADS)
    }

    /// Starts the threads. Their queue is unbounded, because each stream limits its own jobs.
    pub(crate) fn start(
        executor: &QueryExecutor,
        queue_metrics: &Arc<telemetry::QueueGauge>,
        failures: &FailureReporter,
    ) -> std::io::Result<(Self, Sender<ReaderJob>)> {
        let (sender, jobs) = queue::unbounded(queue_metrics);
        let start = || {
            let reader = ReaderThread { jobs: jobs.clone(), executor: executor.clone() };
            failures.thread("reader", move || reader.run())
        };
        let threads = (0..Self::size()).map(|_| start()).collect::<Result<_, _>>()?;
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
        while let Ok(ReaderJob::Queries { batch, on_complete }) = self.jobs.recv() {
            on_complete(self.executor.execute(batch).map_err(|error| error.to_string())?);
        }
        Ok(())
    }
}
