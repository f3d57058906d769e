//! Answers the queries of a stream: small ones on its task, and the others in parts on the reader threads.
//!
//! Queries need no order, so each user of a stream has its own queue. A stream has few jobs at a time, and starts another only while
//! its client takes the replies, which bounds its memory.

use std::time::{Duration, Instant};

use super::{ClientStream, StreamCompletion, StreamEnd};
use crate::clients::turns::{RequestLane, Turn};
use crate::queries::ClientQuery;
use crate::readers::{QueryBatch, QueryPart, QueryResults, ReaderJob, TaggedQuery};

/// The maximum number of jobs of one stream. Each returns about 1 MiB at most, and a gateway can still use many cores.
const MAX_READER_JOBS: usize = 16;
const MAX_QUERIES_PER_JOB: usize = 512;

impl ClientStream {
    /// Answers queries on this task if they need no turn. Otherwise their results arrive as completions.
    ///
    /// Their watches must be registered already. The state that is read then includes every entry which the apply
    /// thread has executed without seeing them.
    pub(super) fn read(&mut self, queries: Vec<TaggedQuery>) -> Option<QueryResults> {
        if queries.is_empty() {
            return None;
        }
        let mut batch = self.query_batch(queries, Duration::MAX);
        if !self.service.clients.turns.is_shared(Instant::now())
            && let Some(results) = self.read_directly(&batch)
        {
            return Some(results);
        }
        // Keep-alives are the probes of a mount's caches, and must not wait behind other queries.
        let is_keep_alive = |(_, query, _): &mut TaggedQuery| matches!(query, ClientQuery::KeepAlive(_));
        let keep_alives = self.query_batch(batch.queries.extract_if(.., is_keep_alive).collect(), Duration::MAX);
        self.queue_queries(batch.queries);
        if keep_alives.queries.is_empty() {
            return None;
        }
        let results = self.read_directly(&keep_alives);
        if results.is_none() {
            self.start_reader_job(keep_alives, None);
        }
        results
    }

    fn queue_queries(&mut self, queries: Vec<TaggedQuery>) {
        let user_of = |(tag, ..): &TaggedQuery| {
            // The entry is missing only if the client has used a tag twice.
            self.work.pending.get(tag).map_or_else(|| self.own_user(), |pending| pending.usage.user)
        };
        let users = Vec::from_iter(queries.iter().map(user_of));
        let mut queries = queries.into_iter();
        for run in users.chunk_by(u32::eq) {
            self.work.waiting_queries.entry(run[0]).or_default().extend(queries.by_ref().take(run.len()));
            self.turns.request(RequestLane::Queries, run[0], run.len());
        }
    }

    /// Requests turns for queries only while the stream may start a job.
    pub(super) fn update_query_turns(&mut self) {
        match self.work.reader_jobs < MAX_READER_JOBS {
            true => self.turns.resume(RequestLane::Queries),
            false => self.turns.pause(RequestLane::Queries),
        }
    }

    pub(super) async fn start_queries(&mut self, turn: Turn) -> Result<(), StreamEnd> {
        let user = turn.user();
        let Some(waiting) = self.work.waiting_queries.get_mut(&user) else { return Ok(()) };
        let granted = turn.count().min(waiting.len());
        let queries = Vec::from_iter(waiting.drain(..granted.min(MAX_QUERIES_PER_JOB)));
        if waiting.is_empty() {
            self.work.waiting_queries.remove(&user);
        }
        self.turns.record_start(RequestLane::Queries, user, granted);
        if granted > queries.len() {
            self.turns.request(RequestLane::Queries, user, granted - queries.len());
        }
        let batch = self.query_batch(queries, turn.quantum());
        if !turn.is_light() && self.service.clients.turns.is_shared(turn.started) {
            // The RPC threads have a queue too. A turn that ended at once would let all streams of a user fill it.
            tokio::task::yield_now().await;
        }
        let Some(results) = self.read_directly(&batch) else {
            self.start_reader_job(batch, Some(turn));
            return Ok(());
        };
        turn.record(batch.queries.len(), Some(results.cost));
        let results = QueryResults { turn_started: Some(turn.started), ..results };
        drop(turn);
        self.handle_completions(StreamCompletion::Reads(results)).await
    }

    /// Ends a job, and lets the queries that it has not answered go first in the next turn of their user.
    pub(super) fn end_reader_job(&mut self, user: u32, remaining: Vec<TaggedQuery>) {
        self.work.reader_jobs -= 1;
        if !remaining.is_empty() {
            self.turns.request(RequestLane::Queries, user, remaining.len());
            let waiting = self.work.waiting_queries.entry(user).or_default();
            remaining.into_iter().rev().for_each(|query| waiting.push_front(query));
        }
    }

    fn query_batch(&self, queries: Vec<TaggedQuery>, time_limit: Duration) -> QueryBatch {
        let supports_encryption = self.supports_encryption();
        QueryBatch { queries, stream: self.stream_id, session: self.identity.session, supports_encryption, time_limit }
    }

    fn read_directly(&self, batch: &QueryBatch) -> Option<QueryResults> {
        let state = &self.service.state;
        let results = state.raft.permits_read().then(|| state.executor.try_execute(batch))??;
        self.service.metrics.direct_queries.inc_by(batch.queries.len() as u64);
        Some(results)
    }

    fn start_reader_job(&mut self, batch: QueryBatch, turn: Option<Turn>) {
        self.work.reader_jobs += 1;
        let user = turn.as_ref().map_or_else(|| self.own_user(), Turn::user);
        let state = &self.service.state;
        let completion_tx = self.channel.completion_tx.clone();
        let jobs = state.readers.clone();
        let submit = move |confirmation| match confirmation {
            Ok(()) => {
                let on_complete = Box::new(move |mut part: QueryPart| {
                    if let Some(turn) = turn {
                        turn.record(part.results.replies.len() + part.results.blocked.len(), Some(part.results.cost));
                        part.results.turn_started = Some(turn.started);
                    }
                    // The send fails only if the stream has ended.
                    let _ = completion_tx.send(StreamCompletion::QueryPart { user, part });
                });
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
