//! Stores frozen batches. They are uploaded concurrently, and committed in their order.

use std::sync::Arc;

use client::{Attributes, ContentGuard, ContentOptions};
use futures::FutureExt as _;
use tokio::sync::Mutex;
use types::{Code, SessionId, Timestamp};

use super::BufferedFile;
use crate::dirty::DirtyBatch;
use crate::error::{Cause, Error};
use crate::plan::CommitPlan;
use crate::state::{FrozenBatch, JournalCheckpoint};
use crate::uploader::RetryPolicy;

impl BufferedFile {
    /// Starts to store a batch.
    pub(super) fn store(self: &Arc<Self>, frozen: FrozenBatch) {
        let file = self.clone();
        tokio::spawn(async move {
            let options = {
                let mut state = file.lock();
                let clear_suid = std::mem::take(&mut state.clear_suid);
                ContentOptions { mtime: state.written_at.map(Timestamp::from), clear_suid, durability: None }
            };
            let committed = match &frozen.checkpoint {
                Some(checkpoint) => file.store_journaled(&frozen, checkpoint, options).await,
                None => file.store_batch(&frozen.batch, frozen.session, options).await,
            };
            file.finish_batch(&frozen, committed);
        });
    }

    /// Stores a batch without a journal. Retries until it succeeds or fails permanently.
    pub(super) async fn store_batch(
        &self,
        batch: &DirtyBatch,
        session: Option<SessionId>,
        options: ContentOptions,
    ) -> Result<Attributes, Error> {
        let plan = self.plan(batch, None);
        let attempt = || self.store_once(batch.id, &plan, session, None, options).boxed();
        self.context.uploader.retry(self, session, RetryPolicy::UntilFinal, attempt).await
    }

    /// Plans the commits of a batch. The mutex passes the plan from one attempt to the next.
    pub(super) fn plan(&self, batch: &DirtyBatch, checkpoint: Option<&JournalCheckpoint>) -> Mutex<CommitPlan> {
        let inline_max = checkpoint.is_none().then(|| self.context.client.defaults().inline_max.get());
        Mutex::new(CommitPlan::new(batch, self.commit_target(), inline_max))
    }

    /// Makes one attempt to store the rest of the batch `id`, after the earlier batches have ended.
    pub(super) async fn store_once(
        &self,
        id: u64,
        plan: &Mutex<CommitPlan>,
        session: Option<SessionId>,
        checkpoint: Option<&JournalCheckpoint>,
        options: ContentOptions,
    ) -> Result<Attributes, Error> {
        let mut plan = plan.lock().await;
        let wait_for_turn = || self.wait_for(|progress| progress.next_batch == id);
        let early_upload = tokio::select! {
            biased;
            _ = wait_for_turn() => None,
            permit = self.context.uploader.early_upload(plan.upload_size()) => Some(permit),
        };
        if let Some(_permit) = early_upload {
            // Ignore errors: a failed upload is retried when the batch is next to commit.
            drop(self.upload(&mut plan, session).await);
            wait_for_turn().await;
        }
        self.check_not_discarded().await?;
        self.commit_plan(&mut plan, &self.guard, session, checkpoint, options).await
    }

    pub(super) async fn commit_plan(
        &self,
        plan: &mut CommitPlan,
        guard: &ContentGuard,
        session: Option<SessionId>,
        checkpoint: Option<&JournalCheckpoint>,
        options: ContentOptions,
    ) -> Result<Attributes, Error> {
        let uploader = &self.context.uploader;
        loop {
            self.upload(plan, session).await?;
            let commit = async {
                let mut client = self.writer(&match checkpoint {
                    // A journal marks its file as open, and ends with its own session.
                    Some(_) => uploader.client(session),
                    None => uploader.commit_client(self.inode, session).await,
                });
                // A lock or a journal already keeps other clients from writing these bytes.
                if session.is_none() && checkpoint.is_none() {
                    client = client.guarded_by(guard, options.mtime).await?;
                }
                plan.commit_next(&client, checkpoint, options).await
            };
            match commit.await {
                Ok(Some(attributes)) => {
                    self.guard.accept(&attributes);
                    if plan.is_complete() {
                        self.lock().last_commit = attributes.ctime;
                        return Ok(attributes);
                    }
                }
                Ok(None) => {}
                Err(error) if error.has_code(Code::PreconditionFailed) => return Err(Cause::Conflict.into()),
                Err(error) => return Err(error),
            }
            uploader.record_progress();
        }
    }

    async fn upload(&self, plan: &mut CommitPlan, session: Option<SessionId>) -> Result<(), Error> {
        if !plan.needs_upload() {
            return Ok(());
        }
        let _slot = self.context.uploader.slot().await;
        // The upload may have to look up the encryption key of the file.
        plan.upload(&self.writer(&self.context.uploader.client(session))).await
    }

    /// Releases a batch that was committed or discarded.
    fn finish_batch(&self, FrozenBatch { batch, session, .. }: &FrozenBatch, committed: Result<Attributes, Error>) {
        let freed = {
            let mut state = self.lock();
            match committed {
                Ok(attributes) => {
                    state.update_block_map(batch, &attributes);
                    state.attributes = attributes;
                }
                Err(error) => {
                    // A part of the batch may have been committed.
                    state.invalidate_block_map();
                    self.fail(&mut state, &error, *session);
                }
            }
            if state.reported_batches.take_if(|end| batch.id + 1 >= *end).is_some() {
                self.guard.set_armed(false);
            }
            let freed = state.dirty.release(batch.id);
            state.update_dirty_since();
            freed
        };
        self.publish_progress(freed, |progress| progress.next_batch += 1);
    }
}
