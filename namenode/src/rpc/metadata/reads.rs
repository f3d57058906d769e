//! Answers the queries of a stream: small ones on its task, and the others in parts on the reader threads.
//!
//! A stream has few jobs at a time, and starts another only while its client takes the replies. That bounds its memory, and lets
//! other streams take turns.

use super::{ClientStream, StreamCompletion};
use crate::queries::ClientQuery;
use crate::readers::{QueryBatch, QueryResults, ReaderJob, TaggedQuery};

/// The maximum number of jobs of one stream. Each returns about 1 MiB at most, and a gateway can still use many cores.
const MAX_READER_JOBS: usize = 16;
const MAX_QUERIES_PER_JOB: usize = 512;

impl ClientStream {
    /// Answers queries on this task if possible. Otherwise their results arrive as completions.
    ///
    /// Their watches must be registered already. The state that is read then includes every entry which the apply
    /// thread has executed without seeing them.
    pub(super) fn read(&mut self, queries: Vec<TaggedQuery>) -> Option<QueryResults> {
        if queries.is_empty() {
            return None;
        }
        let mut batch = self.query_batch(queries);
        if let Some(results) = self.read_directly(&batch) {
            return Some(results);
        }
        // Keep-alives are the probes of a mount's caches, and must not wait behind its other queries.
        let is_keep_alive = |(_, query, _): &mut TaggedQuery| matches!(query, ClientQuery::KeepAlive(_));
        let keep_alives = self.query_batch(batch.queries.extract_if(.., is_keep_alive).collect());
        self.work.waiting_queries.extend(batch.queries);
        let mut results = None;
        if !keep_alives.queries.is_empty() {
            results = self.read_directly(&keep_alives);
            if results.is_none() {
                self.start_reader_job(keep_alives);
            }
        }
        self.start_waiting_queries();
        results
    }

    pub(super) fn start_waiting_queries(&mut self) {
        while self.work.reader_jobs < MAX_READER_JOBS && !self.work.waiting_queries.is_empty() {
            let count = self.work.waiting_queries.len().min(MAX_QUERIES_PER_JOB);
            let queries = self.work.waiting_queries.drain(..count).collect();
            self.start_reader_job(self.query_batch(queries));
        }
    }

    /// Ends a job, and lets the queries that it has not answered go first in the next one.
    pub(super) fn end_reader_job(&mut self, remaining: Vec<TaggedQuery>) {
        self.work.reader_jobs -= 1;
        remaining.into_iter().rev().for_each(|query| self.work.waiting_queries.push_front(query));
    }

    fn query_batch(&self, queries: Vec<TaggedQuery>) -> QueryBatch {
        let supports_encryption = self.supports_encryption();
        QueryBatch { queries, stream: self.stream_id, session: self.identity.session, supports_encryption }
    }

    fn read_directly(&self, batch: &QueryBatch) -> Option<QueryResults> {
        let state = &self.service.state;
        let results = state.raft.permits_read().then(|| state.executor.try_execute(batch))??;
        self.service.metrics.direct_queries.inc_by(batch.queries.len() as u64);
        Some(results)
    }

    fn start_reader_job(&mut self, batch: QueryBatch) {
        self.work.reader_jobs += 1;
        let state = &self.service.state;
        let completion_tx = self.channel.completion_tx.clone();
        let jobs = state.readers.clone();
        let submit = move |confirmation| match confirmation {
            Ok(()) => {
                let on_complete = Box::new(move |part| drop(completion_tx.send(StreamCompletion::QueryPart(part))));
                // The readers outlive all streams.
                let _ = jobs.send(ReaderJob::Queries { batch, on_complete });
            }
            Err(refusal) => {
                let tags = batch.queries.into_iter().map(|(tag, _, _)| tag).collect();
                let _ = completion_tx.send(StreamCompletion::ReadsRefused { tags, refusal });
            }
        };
        if state.raft.permits_read() {
            submit(Ok(()));
        } else {
            state.raft.read(Box::new(move |result| submit(result.map(drop))));
        }
    }
}
