//! Delays the reads at the end of a change feed until it has a new event. They remain operations in flight.

use std::time::{Duration, Instant};

use tokio::task::JoinError;
use tonic::Status;
use types::feed::FeedCursor;

use super::{ClientStream, StreamCompletion, StreamEnd, TaggedQuery};
use crate::queries::ClientQuery;

impl ClientStream {
    /// Removes the queries that wait for an event from a batch, and starts their waits.
    pub(super) fn park_feed_reads(&mut self, queries: &mut Vec<TaggedQuery>) {
        for query in queries.extract_if(.., |query| awaited_event(query).is_some()) {
            let (cursor, timeout) = awaited_event(&query).expect("the filter has checked it");
            let service = self.service.clone();
            self.work.feed_waits.spawn(async move {
                // After a timeout the query runs too, and checks the cursor and the permissions.
                tokio::time::timeout(timeout, service.clients.feed_signals.wait(&*service.state.store, cursor))
                    .await
                    .ok();
                query
            });
        }
    }

    /// Runs a query whose wait has ended.
    pub(super) async fn resume_feed_read(&mut self, query: Result<TaggedQuery, JoinError>) -> Result<(), StreamEnd> {
        let query = query.map_err(|error| StreamEnd::Status(Status::internal(error.to_string())))?;
        if let Some(pending) = self.work.pending.get_mut(&query.0) {
            // The wait does not count as latency.
            pending.usage.since = Instant::now();
            pending.usage.started = pending.usage.since;
        }
        match self.read(vec![query]) {
            Some(results) => self.handle_completions(StreamCompletion::Reads(results)).await,
            None => Ok(()),
        }
    }
}

fn awaited_event((_, query, _): &TaggedQuery) -> Option<(FeedCursor, Duration)> {
    match query {
        ClientQuery::ReadEvents(read) => read.awaited_event(),
        ClientQuery::ReadNotifications(read) => read.awaited_event(),
        _ => None,
    }
}
