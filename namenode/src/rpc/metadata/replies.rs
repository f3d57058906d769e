//! From results to replies, and to lines of the audit log.

use std::time::{Duration, SystemTime};

use namespace::Error;
use namespace::command::Reply;
use prost::Message as _;
use proto::v1;
use tracing::warn;
use types::Code;

use super::{Client, Done, End, PendingRequest};
use crate::audit::Entry;
use crate::rpc::jobs::NOT_FINALIZED;
use crate::state::raft::{Answers, Refusal};
use crate::wire;

/// Bytes of replies in one batch, well below the limit of a message.
const BATCH_BYTES: usize = 1 << 20;
/// A client that does not read for so long is left.
const SEND_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest wait for the results of a client that has left.
const LAST_RESULTS: Duration = Duration::from_secs(5);

impl Client {
    /// Sends an answer, and whatever else has come in meanwhile.
    pub(super) async fn answer(&mut self, first: Done) -> Result<(), End> {
        // The state is that of the answer, or a later one: a member that lags behind reads nothing for a revoked key. What the key has
        // changed before is told and recorded.
        let current = self.check_key();
        let mut replies = Vec::new();
        let mut next = Some(first);
        while let Some(done) = next {
            if current.is_ok() || matches!(done, Done::Updates { .. }) {
                self.collect(done, &mut replies)?;
            }
            next = self.channel.answers.try_recv().ok();
        }
        self.work.under_way = self.work.under_way.saturating_sub(replies.len());
        self.reply(replies).await?;
        current
    }

    pub(super) fn collect(&mut self, done: Done, replies: &mut Vec<v1::Reply>) -> Result<(), End> {
        match done {
            Done::Reads(results) => {
                replies.extend(results.replies);
                replies.extend(results.blocked.into_iter().map(|(tag, delegations)| self.blocked(tag, delegations)));
            }
            Done::Updates { tags, result: Ok(Answers { applied, outcomes }) } => {
                for (tag, outcome) in tags.into_iter().zip(outcomes) {
                    match outcome {
                        Ok(Reply::Session { session }) => self.adopt(session),
                        Ok(Reply::Granted { ref grant }) => self.granted(grant.attributes.inode),
                        Err(Error::Delegated { delegations }) => {
                            replies.push(self.blocked(tag, delegations));
                            continue;
                        }
                        _ => {}
                    }
                    let datanodes = &self.service.datanodes;
                    let answer = wire::reply(outcome, datanodes);
                    let result = Some(match self.work.renewals.remove(&tag) {
                        Some((block, survivors)) => wire::renewed(answer, block, &survivors, datanodes),
                        None => answer,
                    });
                    replies.push(v1::Reply { tag, applied, result });
                }
            }
            Done::Updates { tags, result: Err(refusal) } | Done::ReadsRefused { tags, refusal } => {
                self.service.metrics.refuse(refusal, tags.len());
                let (code, message) = match refusal {
                    Refusal::NotLeader if self.reads_only => {
                        (Code::NotLeader, "this namenode cannot determine how stale its state is; try another namenode")
                    }
                    Refusal::NotLeader => return Err(End::NotLeader),
                    Refusal::Busy => (Code::Busy, "too many requests in progress; retry in a moment"),
                    Refusal::Unknown => (Code::Unknown, "the leader changed; retry with the same sequence number"),
                    Refusal::NotFinalized => (Code::NotSupported, NOT_FINALIZED),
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

    /// Writes the audit lines of the changes that were still in the log when their client left.
    pub(super) async fn audit_unanswered(&mut self) {
        // The channel ends with the last proposal once this sender is gone.
        self.channel.done = tokio::sync::mpsc::unbounded_channel().0;
        let deadline = tokio::time::Instant::now() + LAST_RESULTS;
        while !self.work.pending.is_empty()
            && !self.service.lifetime.stop.is_cancelled()
            && let Ok(Some(done)) = tokio::time::timeout_at(deadline, self.channel.answers.recv()).await
        {
            let Done::Updates { tags, result: Ok(Answers { applied, outcomes }) } = done else { continue };
            for (tag, outcome) in tags.into_iter().zip(outcomes) {
                self.account(&v1::Reply { tag, applied, result: Some(wire::reply(outcome, &self.service.datanodes)) });
            }
        }
        self.service.clients.audit.write(std::mem::take(&mut self.work.audited)).await;
    }

    /// Counts an answer, and notes who is to be remembered for it.
    fn account(&mut self, reply: &v1::Reply) {
        let changes = self.work.deferred.remove(&reply.tag).unwrap_or_default();
        // One that made no sense has no name.
        let Some(pending) = self.work.pending.remove(&reply.tag) else { return };
        let refused = match &reply.result {
            Some(v1::reply::Result::Error(error)) => Some(error.typed_code()),
            _ => None,
        };
        if let Some(v1::reply::Result::Committed(committed)) = &reply.result {
            let refusal = committed.refusal.as_ref().map(|error| Some(error.typed_code()));
            let results = std::iter::repeat_n(None, committed.applied as usize).chain(refusal);
            for ((operation, principal), refused) in changes.into_iter().zip(results) {
                self.record(PendingRequest { operation, since: pending.since, principal: Some(principal) }, refused);
            }
        }
        self.record(pending, refused);
    }

    fn record(&mut self, PendingRequest { operation, since, principal }: PendingRequest, refused: Option<Code>) {
        self.service.metrics.answered(&operation, refused, since.elapsed());
        if self.service.clients.audit.takes(operation.class, refused) {
            let at = SystemTime::now();
            let from = self.identity.from.clone();
            let session = self.identity.session;
            self.work.audited.push(Entry { at, operation, principal, by: String::new(), from, session, refused });
        }
    }

    /// Tells the client what of that which it watches has changed.
    pub(super) async fn tell_changes(&mut self) -> Result<(), End> {
        self.check_key()?;
        while let Some(told) = self.service.clients.watches.take(self.number) {
            self.send(v1::ReplyBatch { changes: Some(wire::changes(told)), ..Default::default() }).await?;
        }
        Ok(())
    }

    /// Sends replies in batches that fit a message.
    pub(super) async fn reply(&mut self, replies: Vec<v1::Reply>) -> Result<(), End> {
        let mut batch = v1::ReplyBatch::default();
        let mut bytes = 0;
        let mut sent = Ok(());
        for reply in replies {
            self.account(&reply);
            let size = reply.encoded_len();
            if bytes + size > BATCH_BYTES && !batch.replies.is_empty() {
                let full = std::mem::take(&mut batch);
                if sent.is_ok() {
                    sent = self.send(full).await;
                }
                bytes = 0;
            }
            bytes += size;
            batch.replies.push(reply);
        }
        if sent.is_ok() && !batch.replies.is_empty() {
            sent = self.send(batch).await;
        }
        // Not before the answers, which nobody waits for the log with.
        let audited = std::mem::take(&mut self.work.audited);
        self.service.clients.audit.write(audited).await;
        sent
    }

    pub(super) async fn send(&self, batch: v1::ReplyBatch) -> Result<(), End> {
        match tokio::time::timeout(SEND_TIMEOUT, self.channel.replies.send(Ok(batch))).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) => Err(End::Gone),
            Err(_) => {
                warn!(session = ?self.identity.session, "disconnecting a client that does not read its replies");
                Err(End::Gone)
            }
        }
    }
}
