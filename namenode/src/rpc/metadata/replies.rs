//! Turns results into replies and audit entries.

use std::time::{Duration, Instant};

use namespace::Error;
use namespace::command::Reply;
use prost::Message as _;
use proto::v1;
use tracing::warn;
use types::Code;

use super::{ClientStream, PendingOperation, StreamCompletion, StreamEnd};
use crate::readers::QueryPart;
use crate::rpc::jobs::NOT_FINALIZED;
use crate::state::raft::{ProposalResults, RaftRefusal};
use crate::wire;

/// The size limit of a batch of replies, well below the maximum message size.
const BATCH_BYTES: usize = 1 << 20;
/// How long a client may leave replies unread before it is disconnected.
const SEND_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait for the outstanding results of a disconnected client.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

impl ClientStream {
    /// Sends the replies for `first` and for all other results that have arrived.
    pub(super) async fn handle_completions(&mut self, first: StreamCompletion) -> Result<(), StreamEnd> {
        // The key is checked after the queries have run, against a state at least as new, so a lagging member returns
        // no data to a revoked key. Updates that were already applied still get their replies and audit entries.
        let key_status = self.check_key();
        let later_completions: Vec<_> = std::iter::from_fn(|| self.channel.completion_rx.try_recv().ok()).collect();
        // Changes are queued before the results that follow them. Sending them first lets a client take the reply to a
        // lock request or a keep-alive as proof that it has all earlier notifications.
        let stream_status = match key_status {
            Ok(()) if self.service.clients.watches.has_watches() => self.send_pending_events().await,
            key_status => key_status,
        };
        let mut replies = Vec::new();
        for completion in std::iter::once(first).chain(later_completions) {
            if stream_status.is_ok() || matches!(completion, StreamCompletion::Updates { .. }) {
                self.collect(completion, &mut replies)?;
            }
        }
        self.work.in_flight = self.work.in_flight.saturating_sub(replies.len());
        self.work.progress_while_silent = None;
        self.reply(replies).await?;
        stream_status
    }

    pub(super) fn collect(
        &mut self,
        completion: StreamCompletion,
        replies: &mut Vec<v1::Reply>,
    ) -> Result<(), StreamEnd> {
        if matches!(completion, StreamCompletion::ReadsRefused { .. }) {
            self.end_reader_job(self.own_user(), Vec::new());
        }
        match completion {
            StreamCompletion::QueryPart { user, part: QueryPart { results, remaining } } => {
                self.end_reader_job(user, remaining);
                self.collect(StreamCompletion::Reads(results), replies)?;
            }
            StreamCompletion::Reads(results) => {
                self.record_cost(results.replies.iter().map(|reply| reply.tag), results.cost, results.turn_started);
                replies.extend(results.replies);
                replies
                    .extend(results.blocked.into_iter().map(|(tag, delegations)| self.blocked_reply(tag, delegations)));
            }
            StreamCompletion::Updates { tags, result: Ok(ProposalResults { applied, outcomes, cost }) } => {
                self.record_cost(tags.iter().copied(), cost, None);
                for (tag, mut outcome) in tags.into_iter().zip(outcomes) {
                    match outcome {
                        Ok(Reply::DelegatedLocks { inode, .. }) => {
                            self.service.leader.unanswered_recalls.remove_file(inode);
                            self.recall_awaited_locks(inode);
                        }
                        Err(Error::LocksDelegated { inode, holder }) => {
                            outcome = Err(self.recall_locks(tag, inode, holder))
                        }
                        Ok(Reply::Session { session }) => self.adopt(session),
                        Ok(Reply::Granted { ref grant }) => self.recall_if_watched(grant.attributes.inode),
                        Err(Error::Delegated { delegations }) => {
                            replies.push(self.blocked_reply(tag, delegations));
                            continue;
                        }
                        _ => {}
                    }
                    let datanodes = &self.service.datanodes;
                    let reply = wire::reply(outcome, datanodes);
                    let result = Some(match self.work.renewals.remove(&tag) {
                        Some((block, survivors)) => wire::with_write_token(reply, block, &survivors, datanodes),
                        None => reply,
                    });
                    replies.push(v1::Reply { tag, applied, result });
                }
            }
            StreamCompletion::Updates { tags, result: Err(refusal) }
            | StreamCompletion::ReadsRefused { tags, refusal } => {
                self.service.metrics.record_refusal(refusal, tags.len());
                let (code, message) = match refusal {
                    RaftRefusal::NotLeader if self.reads_only => {
                        (Code::NotLeader, "this namenode cannot determine how stale its state is; try another namenode")
                    }
                    RaftRefusal::NotLeader => return Err(StreamEnd::NotLeader),
                    RaftRefusal::Busy => (Code::Busy, "too many requests in progress; retry in a moment"),
                    RaftRefusal::Unknown => (Code::Unknown, "the leader changed; retry with the same sequence number"),
                    RaftRefusal::NotFinalized => (Code::NotSupported, NOT_FINALIZED),
                };
                let applied = self.service.state.progress.applied.get();
                for tag in tags {
                    self.work.renewals.remove(&tag);
                    let result = Some(v1::reply::Result::Error(proto::error(code, message)));
                    replies.push(v1::Reply { tag, applied, result });
                }
            }
        }
        Ok(())
    }

    /// Audits the changes that were still in flight when the client disconnected.
    pub(super) async fn audit_pending(&mut self) {
        // Drop this sender, so that the channel closes after the last proposal completes.
        self.channel.completion_tx = tokio::sync::mpsc::unbounded_channel().0;
        let deadline = tokio::time::Instant::now() + DRAIN_TIMEOUT;
        while !self.work.pending.is_empty()
            && !self.service.lifetime.stop.is_cancelled()
            && let Ok(Some(completion)) = tokio::time::timeout_at(deadline, self.channel.completion_rx.recv()).await
        {
            let StreamCompletion::Updates { tags, result: Ok(ProposalResults { applied, outcomes, .. }) } = completion
            else {
                continue;
            };
            for (tag, outcome) in tags.into_iter().zip(outcomes) {
                let reply = v1::Reply { tag, applied, result: Some(wire::reply(outcome, &self.service.datanodes)) };
                self.record_reply(&reply, 0, Instant::now());
            }
        }
        self.flush_usage();
        self.service.clients.audit.write(std::mem::take(&mut self.work.audit_records)).await;
    }

    /// Records a reply of `bytes` in the metrics, and prepares its audit entries.
    fn record_reply(&mut self, reply: &v1::Reply, bytes: usize, now: Instant) {
        let changes = self.work.deferred.remove(&reply.tag).unwrap_or_default();
        // An operation that could not be decoded has no entry.
        let Some(pending) = self.work.pending.remove(&reply.tag) else { return };
        let error_code = match &reply.result {
            Some(v1::reply::Result::Error(error)) => Some(error.typed_code()),
            _ => None,
        };
        if let Some(v1::reply::Result::Committed(committed)) = &reply.result {
            let refusal = committed.refusal.as_ref().map(|error| Some(error.typed_code()));
            let results = std::iter::repeat_n(None, committed.applied as usize).chain(refusal);
            for ((operation, principal), error_code) in changes.into_iter().zip(results) {
                self.record(
                    PendingOperation { operation, principal: Some(principal), usage: pending.usage },
                    error_code,
                    now,
                );
            }
        }
        self.record_usage(&pending, error_code, bytes, now);
        self.record(pending, error_code, now);
    }

    fn record(
        &mut self,
        PendingOperation { operation, principal, usage }: PendingOperation,
        error_code: Option<Code>,
        now: Instant,
    ) {
        self.service.metrics.record_reply(&operation, error_code, now.duration_since(usage.since));
        if self.service.clients.audit.should_log(operation.class, error_code) {
            let record = self.audit_record(operation, principal, error_code);
            self.work.audit_records.push(record);
        }
    }

    /// Sends the pending watch notifications.
    pub(super) async fn send_changes(&mut self) -> Result<(), StreamEnd> {
        self.check_key()?;
        self.send_pending_events().await
    }

    async fn send_pending_events(&mut self) -> Result<(), StreamEnd> {
        while let Some(event) = self.service.clients.watches.take(self.stream_id) {
            self.send(v1::ReplyBatch { changes: Some(wire::changes(event)), ..Default::default() }).await?;
        }
        Ok(())
    }

    /// Sends replies in batches that fit a message.
    pub(super) async fn reply(&mut self, replies: Vec<v1::Reply>) -> Result<(), StreamEnd> {
        if replies.is_empty() {
            return Ok(());
        }
        let now = Instant::now();
        let mut batch = v1::ReplyBatch::default();
        let mut bytes = 0;
        let mut send_result = Ok(());
        for mut reply in replies {
            self.recall_tested_locks(&mut reply);
            let size = reply.encoded_len();
            self.record_reply(&reply, size, now);
            if bytes + size > BATCH_BYTES && !batch.replies.is_empty() {
                let full_batch = std::mem::take(&mut batch);
                if send_result.is_ok() {
                    send_result = self.send(full_batch).await;
                }
                bytes = 0;
            }
            bytes += size;
            batch.replies.push(reply);
        }
        if send_result.is_ok() && !batch.replies.is_empty() {
            send_result = self.send(batch).await;
        }
        self.flush_usage();
        // The audit entries are queued last, so that replies never wait for the audit log.
        let audit_records = std::mem::take(&mut self.work.audit_records);
        self.service.clients.audit.write(audit_records).await;
        send_result
    }

    pub(super) async fn send(&mut self, mut batch: v1::ReplyBatch) -> Result<(), StreamEnd> {
        batch.probe_interval_ms =
            self.service.clients.watches.probe_interval().as_millis().try_into().unwrap_or(u32::MAX);
        batch.command_window = self.service.clients.turns.command_window();
        if self.channel.replies.capacity() == 0 {
            // The wait for the client must not hold up other streams. The next event resumes the turns.
            self.turns.pause_all();
        }
        match tokio::time::timeout(SEND_TIMEOUT, self.channel.replies.send(Ok(batch))).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) => Err(StreamEnd::Disconnected),
            Err(_) => {
                warn!(session = ?self.identity.session, "disconnecting a client that does not read its replies");
                Err(StreamEnd::Disconnected)
            }
        }
    }
}
