//! Appends: data that the cluster places at the end of the file.
//!
//! A commit starts at once. Appends that arrive meanwhile are collected for the next one, so many short lines need few commits.
//!
//! Invariants:
//! 1. Appends through one engine are committed in their order.
//! 2. Earlier writes at an offset are committed before an append, and later ones wait for it.
//! 3. Collected data is counted in the memory budget.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::{Attributes, ContentOptions};
use futures::FutureExt as _;
use types::journal::MAX_RECORD;
use types::{Code, MAX_FILE, SessionId, Timestamp};

use super::BufferedFile;
use super::admission::WriteRoute;
use crate::actor::WriteOrigin;
use crate::append_buffer::AppendBatch;
use crate::error::{Cause, Error};
use crate::store;
use crate::uploader::RetryPolicy;

impl BufferedFile {
    /// Buffers an append, unless the cluster is known to refuse it. Waits for memory.
    pub async fn append(self: &Arc<Self>, data: &Bytes, origin: WriteOrigin) -> Result<(), Error> {
        // While the file is stalled, only the memory budget limits the buffer.
        if self.lock().appends.is_full() && self.progress.borrow().wait_error().is_none() {
            // A permanent failure is reported below.
            drop(self.flush_appends().await);
        }
        if self.admit(data.len()).await? == WriteRoute::WriteThrough {
            return self.write_through(None, data, origin).await;
        }
        while self.lock().appends.conflicts_with(origin) {
            self.flush_appends().await.inspect_err(|_| self.context.memory.release(data.len() as u64))?;
        }
        let needs_committer = {
            let mut state = self.lock();
            // No other client can move the end of a file with a journal. A long call stays in one piece in the append buffer.
            if state.journal.is_some() && state.appends.is_empty() && data.len() <= MAX_RECORD as usize {
                return self.buffer(state, None, data, origin);
            }
            if let Some(cause) = state.failed {
                self.context.memory.release(data.len() as u64);
                return Err(cause.into());
            }
            state.record_write(data.len());
            state.appends.push(data, origin)
        };
        self.register_dirty();
        self.append_event.notify_one();
        if needs_committer {
            let file = self.clone();
            tokio::spawn(async move { file.commit_appends().await });
        }
        Ok(())
    }

    /// Commits the buffered appends until none are left.
    async fn commit_appends(self: &Arc<Self>) {
        loop {
            while let Some(wait) = self.continuation_wait() {
                drop(tokio::time::timeout(wait, self.append_event.notified()).await);
            }
            let (AppendBatch { data, writes, origin }, written_at, length) = {
                let mut state = self.lock();
                let end = state.end_of_runs();
                let Some(batch) = state.appends.take(end) else { return };
                (batch, state.written_at, state.attributes.length.get())
            };
            let options = ContentOptions {
                mtime: written_at.map(Timestamp::from),
                clear_suid: origin.clear_suid,
                durability: None,
            };
            let appended = match self.store_runs().await {
                Ok(()) => {
                    let storing = self.store_append(RetryPolicy::UntilFinal, origin.session, &data, length, options);
                    self.context.uploader.watch(&**self, storing).await
                }
                Err(error) => Err(error),
            };
            {
                let mut state = self.lock();
                state.invalidate_block_map();
                state.appends.finish_commit();
                match appended {
                    Ok(attributes) => state.attributes = attributes,
                    Err(error) => self.fail(&mut state, &error, origin.session),
                }
                state.update_dirty_since();
            }
            self.publish_progress(data.len() as u64, |progress| progress.appended += writes);
        }
    }

    fn continuation_wait(&self) -> Option<Duration> {
        self.lock().appends.continuation_wait()
    }

    /// Appends to a file that had at least `length` bytes before. Only data with very many blocks takes several commits.
    pub(super) async fn store_append(
        &self,
        policy: RetryPolicy,
        session: Option<SessionId>,
        data: &Bytes,
        mut length: u64,
        options: ContentOptions,
    ) -> Result<Attributes, Error> {
        let mut rest = data.clone();
        loop {
            let part = rest.split_to(rest.len().min(self.commit_target().max_append_length()));
            let attempt = || self.append_once(session, &part, length, options).boxed();
            let attributes = self.context.uploader.repeat(self, session, policy, attempt).await?;
            self.guard.accept(&attributes);
            if rest.is_empty() {
                return Ok(attributes);
            }
            length = attributes.length.get();
        }
    }

    async fn append_once(
        &self,
        session: Option<SessionId>,
        data: &Bytes,
        length: u64,
        options: ContentOptions,
    ) -> Result<Attributes, Error> {
        self.check_not_discarded().await?;
        let client = self.writer(&self.context.uploader.commit_client(self.inode, session).await);
        match store::append(&client, self.commit_target(), data.clone(), options).await {
            // The cluster cannot report the outcome. Equal content would prove nothing, but a file that is too short does.
            Err(error) if session.is_none() && error.code() == Code::Unknown => {
                let stat = || async { Ok(client.lstat(self.inode).await?) }.boxed();
                match self.context.uploader.repeat(self, None, RetryPolicy::WhileTransient, stat).await {
                    Ok(file) if (length..length + data.len() as u64).contains(&file.length.get()) => Err(error.into()),
                    Err(failure) if !failure.is_temporary() => Err(failure),
                    // Another attempt could append the data twice.
                    Ok(_) | Err(_) => Err(Cause::OutcomeUnknown.into()),
                }
            }
            Err(error) if error.code() == Code::TooLarge => {
                let end = client.lstat(self.inode).await?.length.get() + data.len() as u64;
                Err(if end > MAX_FILE.get() { Cause::TooLarge.into() } else { error.into() })
            }
            appended => Ok(appended?.attributes),
        }
    }
}
