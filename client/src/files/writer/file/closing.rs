//! Ends the task of a writer: publishes its file, or releases it after a failure.

use std::pin::pin;

use proto::v1;
use proto::v1::op::Kind as Op;
use tokio::sync::oneshot;
use tracing::warn;
use types::{BlockId, ByteSize, Code, Timestamp};

use super::{FileNaming, FileTask};
use crate::blocks::cipher::WritableBlock;
use crate::files::writer::closed_file::{CloseMode, ClosedFile, StoredPart};
use crate::files::writer::pipeline::Pipeline;
use crate::files::writer::recovery;
use crate::metadata::{Metadata, NO_DEADLINE, OPEN_FILES_LEVEL, Scope};
use crate::model::attributes::Attributes;
use crate::model::error::Fault;
use crate::model::wire;

impl FileTask {
    pub(super) async fn close(&mut self, mode: CloseMode) -> Result<ClosedFile, Fault> {
        self.discard_unused_block();
        self.finish_block().await?;
        self.commit_under_replicated().await?;
        let last_block = self.previous.clone();
        let closed_file = match mode {
            CloseMode::Object(publish) => self.publish(*publish, last_block).await?,
            CloseMode::Part(put) => self.put_part(*put, last_block).await?,
            CloseMode::File { may_replace } => {
                if let FileNaming::At(destination) = &mut self.naming {
                    destination.overwrite &= may_replace;
                }
                ClosedFile::File(self.complete(last_block).await?)
            }
        };
        self.previous = None;
        // A completed file must not be abandoned.
        self.naming = FileNaming::Named;
        Ok(closed_file)
    }

    async fn publish(&mut self, mut publish: v1::Publish, last: Option<v1::BlockDone>) -> Result<ClosedFile, Fault> {
        let complete = v1::Complete { inode: self.settings.inode.get(), last, publish: None, mtime: None };
        publish.content = Some(v1::publish::Content::Written(complete));
        match self.call_after_repair(Op::Publish(publish)).await? {
            v1::reply::Result::Object(object) => ClosedFile::object(*object),
            other => Err(Metadata::unexpected(&other)),
        }
    }

    async fn put_part(&mut self, mut put: v1::PutPart, last: Option<v1::BlockDone>) -> Result<ClosedFile, Fault> {
        let complete = v1::Complete { inode: self.settings.inode.get(), last, publish: None, mtime: None };
        put.content = Some(v1::put_part::Content::Written(complete));
        match self.call_after_repair(Op::PutPart(put)).await? {
            v1::reply::Result::Part(part) => Ok(ClosedFile::Part(StoredPart::from_wire(&part))),
            other => Err(Metadata::unexpected(&other)),
        }
    }

    async fn complete(&mut self, last: Option<v1::BlockDone>) -> Result<Attributes, Fault> {
        let publish = match &self.naming {
            FileNaming::At(destination) => Some(destination.clone()),
            FileNaming::Named | FileNaming::SuppliedAtClose => None,
        };
        let complete = v1::Complete {
            inode: self.settings.inode.get(),
            last,
            publish,
            mtime: self.mtime.map(Timestamp::signed_nanos),
        };
        match self.call_after_repair(Op::Complete(complete)).await? {
            v1::reply::Result::Attributes(attributes) => wire::attributes(attributes),
            v1::reply::Result::Done(_) => {
                let stat = Op::Stat(v1::Stat { place: Some(wire::inode(self.settings.inode)), with_writers: false });
                self.client.0.metadata.attributes(stat, Scope::Read).await
            }
            other => Err(Metadata::unexpected(&other)),
        }
    }

    /// Commits a last block that has too few replicas to close the file, by adding an empty block that the namenode
    /// drops.
    async fn commit_under_replicated(&mut self) -> Result<(), Fault> {
        let is_under_replicated =
            |block: &v1::BlockDone| block.length > 0 && (1..self.settings.min_replicas).contains(&block.replicas.len());
        if self.previous.as_ref().is_some_and(is_under_replicated) {
            self.awaits_repair = true;
            self.first_block = Some(self.add_block().await?);
            self.discard_unused_block();
        }
        Ok(())
    }

    /// Marks an allocated block that was never written as empty, so that the namenode drops it.
    fn discard_unused_block(&mut self) {
        if let Some(WritableBlock { new: unused_block, .. }) = self.first_block.take() {
            self.previous = Some(wire::block_done(unused_block.block, unused_block.generation, ByteSize::ZERO, &[]));
        }
    }

    /// Aborts the write and releases the lease, however long the namenodes are unavailable: the session may outlive an
    /// outage, and would keep the file open. `done` is notified at the end, or after `op_timeout`.
    ///
    /// An unnamed file is discarded. A named file keeps its complete blocks, and the current one if it can be finished.
    pub(super) async fn abort(&mut self, done: Option<oneshot::Sender<()>>) {
        let (inode, timeout) = (self.settings.inode, self.client.0.config.op_timeout);
        self.client = self.client.with_op_timeout(NO_DEADLINE);
        let mut release = pin!(self.release());
        let timely_outcome = tokio::time::timeout(timeout, &mut release).await;
        if let Some(done) = done {
            done.send(()).ok();
        }
        let outcome = match timely_outcome {
            Ok(outcome) => outcome,
            Err(_) => release.await,
        };
        if let Err(fault) = outcome {
            warn!(%inode, %fault, "cannot abandon a file; its lease ends with the session");
        }
    }

    async fn release(&mut self) -> Result<(), Fault> {
        if !matches!(self.naming, FileNaming::Named) {
            self.pipeline = None;
            return self.call(Op::Abandon(v1::Abandon { inode: self.settings.inode.get() })).await.map(drop);
        }
        match self.close_early().await {
            // Only a recovery can end a block without its id. The lease of a relayed stream belongs to its named writer.
            Err(fault) if self.has_block_in_doubt && self.deferral.is_none() && names_another_block(&fault) => {
                recovery::start_recovery(&self.client, &self.settings.inode.into(), true).await.map(drop)
            }
            result => result,
        }
    }

    async fn close_early(&mut self) -> Result<(), Fault> {
        self.discard_unused_block();
        let block = self.pipeline.as_ref().map(Pipeline::block);
        if let Err(fault) = self.finish_block().await {
            self.pipeline = None;
            let Some(block) = block else { return Err(fault) };
            // A block with bytes that are visible to readers must not be abandoned.
            if self.committed_length > 0 || !self.abandon_if_invisible(block).await? {
                if !self.client.0.metadata.has_level(OPEN_FILES_LEVEL).await {
                    return Err(fault);
                }
                return self.call(Op::HandOverBlock(v1::HandOverBlock { block: Some(block.into()) })).await.map(drop);
            }
        }
        self.commit_under_replicated().await?;
        match self.complete(self.previous.clone()).await {
            Err(fault) if fault.code() == Code::QuotaExceeded => self.close_without_last_block(fault).await,
            result => result.map(drop),
        }
    }

    /// Returns false if the block has visible bytes, from a flush that was applied after it had timed out.
    async fn abandon_if_invisible(&mut self, block: BlockId) -> Result<bool, Fault> {
        match self.abandon_block(block).await {
            Err(fault) if fault.code() == Code::InvalidArgument => Ok(false),
            result => result.map(|()| true),
        }
    }

    /// Releases the lease of a file whose last block exceeds a quota. The file would otherwise stay open until the session ends.
    async fn close_without_last_block(&mut self, refusal: Fault) -> Result<(), Fault> {
        let Some(block) = self.previous.take().and_then(|last_block| last_block.block) else { return Err(refusal) };
        let abandon = v1::AbandonBlock { inode: self.settings.inode.get(), block: Some(block) };
        match self.call(Op::AbandonBlock(abandon)).await {
            Ok(_) => self.complete(None).await.map(drop),
            // A part of the block is visible, which recovery keeps. The lease of a relayed stream belongs to its named writer.
            Err(fault) if fault.code() == Code::InvalidArgument && self.deferral.is_none() => {
                recovery::recover(&self.client, &self.settings.inode.into(), true).await
            }
            Err(fault) => Err(fault),
        }
    }
}

/// Returns whether the namenode has refused a request because another block is open than the writer expects.
fn names_another_block(fault: &Fault) -> bool {
    matches!(fault.code(), Code::InvalidArgument | Code::NoSuchBlock)
}
