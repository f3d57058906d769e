//! The task that commits the queue, one batch at a time, and handles recalls.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use proto::v1;
use proto::v1::op::Kind as Op;
use proto::v1::reply::Result as Reply;
use tracing::{error, warn};
use types::{Code, InodeId, Reason};

use super::Deferral;
use super::clock;
use super::footprint::Touch;
use super::queue::{DeferredBatch, DeferredItem};
use crate::metadata::{Metadata, NO_DEADLINE, Scope};
use crate::model::error::Fault;

/// The timeout of a watch request. The watch is active once the leader receives it, and waiting indefinitely for the
/// reply could deadlock with another delegation holder.
const WATCH_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause before changes whose encryption key is unavailable are sent again.
const KEY_RETRY_INTERVAL: Duration = Duration::from_secs(1);

impl Deferral {
    /// Runs until the client is closed.
    pub(in crate::metadata) async fn run(self: Arc<Self>, metadata: Metadata) {
        let metadata = metadata.with_op_timeout(NO_DEADLINE);
        tokio::select! {
            biased;
            () = metadata.closed() => {}
            () = self.follow_recalls(&metadata) => {}
            () = self.commit_all(&metadata) => {}
        }
    }

    async fn follow_recalls(&self, metadata: &Metadata) {
        loop {
            let directory = metadata.watching().recalled.next().await;
            if let Some(session) = *metadata.open_session.borrow() {
                self.update(|state| state.recall(directory, session));
            }
        }
    }

    async fn commit_all(&self, metadata: &Metadata) {
        loop {
            let now = clock::now();
            let (batch, next_wakeup) = {
                let mut state = self.state();
                let expiry = state.expire(now);
                let deadline = state.queue.due();
                let batch = deadline
                    .filter(|deadline| *deadline <= now)
                    .and_then(|_| state.queue.batch(state.reservation.unused()));
                (batch, expiry.into_iter().chain(deadline).min())
            };
            match (batch, next_wakeup) {
                (Some(batch), _) => self.commit(metadata, batch).await,
                (None, Some(next_wakeup)) => drop(tokio::time::timeout(next_wakeup - now, self.wake.notified()).await),
                (None, None) => self.wake.notified().await,
            }
        }
    }

    async fn commit(&self, metadata: &Metadata, DeferredBatch { session, commit, items }: DeferredBatch) {
        let sent_at = clock::now();
        let changes = commit.changes.len();
        let result = if changes == 0 && commit.returned.is_empty() {
            Ok((Reply::Committed(v1::Committed::default()), session))
        } else {
            metadata.send(Op::CommitDeferred(commit), Scope::Lease(session)).await
        };
        let (mut fault, reply) = match result {
            Ok((Reply::Committed(reply), _)) => (reply.refusal.as_ref().map(Fault::from), reply),
            Ok((other, _)) => (Some(Metadata::unexpected(&other)), v1::Committed::default()),
            Err(fault) => (Some(fault), v1::Committed::default()),
        };
        let key_fault = fault.take_if(|fault| fault.reason() == Some(Reason::KeyUnavailable));
        let mut watches = Vec::new();
        let (loss, completed) = {
            let mut state = self.state();
            state.reservation.update(reply.reservation, sent_at..clock::now());
            for item in state.queue.pop(items, reply.applied as usize) {
                match item {
                    DeferredItem::Change(change) => state.confirm(InodeId::new(change.0.directory), sent_at),
                    DeferredItem::Watch(inode, principal) => watches.push(watch(metadata, inode, principal)),
                    DeferredItem::Return(_) => {}
                }
            }
            reply.recalled.into_iter().for_each(|directory| state.recall(InodeId::new(directory), session));
            let loss = fault.filter(|_| changes > 0).and_then(|fault| Some((state.queue.fail(fault.clone())?, fault)));
            if let Some(((directory, _), _)) = loss {
                state.touch(Touch::Delegation(directory));
            }
            (loss, state.queue.completed())
        };
        if let Some(((directory, changes @ 1..), fault)) = loss {
            error!(%directory, changes, %fault, "deferred changes are lost");
            metadata.watching().invalidate_all();
        }
        join_all(watches).await;
        self.completed.send_replace(completed);
        if let Some(fault) = key_fault {
            warn!(%fault, "deferred changes are kept until their encryption key is available");
            tokio::time::sleep(KEY_RETRY_INTERVAL).await;
        }
    }
}

async fn watch(metadata: &Metadata, inode: InodeId, principal: Arc<v1::Principal>) {
    let metadata = Metadata { principal: Some(principal), ..metadata.with_op_timeout(WATCH_TIMEOUT) };
    let result = metadata.send(Op::Watch(v1::Watch { inode: inode.get() }), Scope::Read).await;
    if result.is_err_and(|fault| fault.code() != Code::NotFound) {
        metadata.watching().invalidate(inode);
    }
}
