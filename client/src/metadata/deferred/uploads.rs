//! Queues a write before its block is stored.

use std::time::SystemTime;

use proto::v1;
use proto::v1::op::Kind as Op;
use proto::v1::reply::Result as Reply;
use tokio::sync::OwnedSemaphorePermit;
use tokio_util::sync::CancellationToken;
use types::{InodeId, SessionId};

use super::changes::MAX_DEFERRED_BLOCK;
use super::footprint::CacheTarget;
use super::queue::PendingUpload;
use super::{Deferral, MAX_UPLOAD_BYTES, clock};
use crate::metadata::{Metadata, Scope};

/// The maximum number of unfinished uploads.
const MAX_UPLOADS: u32 = 32;

/// The right to queue the content of an empty file. It counts against the limits on uploads until it is dropped.
#[derive(Debug)]
pub(crate) struct UploadSlot {
    inode: InodeId,
    length: u64,
    /// The session of the delegation, which must allocate the block.
    pub(crate) session: SessionId,
    _permit: OwnedSemaphorePermit,
}

/// A queued write that blocks the queue until [`Deferral::finish_upload`].
#[derive(Debug)]
pub(crate) struct QueuedWrite {
    sequence: u64,
    /// Cancelled if the write is lost with its delegation.
    pub(crate) dropped: CancellationToken,
    _slot: UploadSlot,
}

impl Deferral {
    /// Waits until `length` more bytes may be uploaded. Returns `None` if the write cannot be deferred.
    pub(crate) async fn reserve_upload(&self, inode: InodeId, length: u64) -> Option<UploadSlot> {
        if !(1..=MAX_DEFERRED_BLOCK).contains(&length) {
            return None;
        }
        let session = self.state().session_of_empty_file(inode)?;
        let charge = u32::try_from(length).expect("the block is short").max(MAX_UPLOAD_BYTES / MAX_UPLOADS);
        let permit = self.upload_bytes.clone().acquire_many_owned(charge).await.expect("the semaphore is never closed");
        Some(UploadSlot { inode, length, session, _permit: permit })
    }

    /// Applies the write locally, and returns the new attributes of the file. Returns `None` if it cannot be deferred.
    pub(crate) fn queue_write(
        &self,
        metadata: &Metadata,
        slot: UploadSlot,
        terms: v1::ContentTerms,
    ) -> Option<(QueuedWrite, v1::Attributes)> {
        let length = slot.length;
        let op = Op::WriteExtents(v1::WriteExtents {
            place: CacheTarget::Inode(slot.inode).place(),
            blocks: vec![v1::BlockDone { length, ..Default::default() }],
            edits: vec![v1::Edit { length, ..Default::default() }],
            terms: Some(terms),
            ..Default::default()
        });
        if !metadata.may_use(slot.session) || metadata.watching().journals.forbids_deferral(&op) {
            return None;
        }
        let now = (clock::now(), SystemTime::now().into());
        self.update(|state| {
            let reply = state.serve_locally(&op, Scope::Lease(slot.session), self.principal_of(metadata), now).ok()?;
            let Ok((Reply::Written(v1::Written { attributes: Some(attributes), .. }), _)) = reply else {
                unreachable!("a local write cannot fail")
            };
            let dropped = CancellationToken::new();
            let sequence = state.queue.hold_last_change(PendingUpload { length, _guard: dropped.clone().drop_guard() });
            Some((QueuedWrite { sequence, dropped, _slot: slot }, attributes))
        })
    }

    /// Lets a write be committed. Returns `false` if it has left the queue.
    ///
    /// `block` is `None` if the session has ended. The commit then fails, and reports the loss.
    pub(crate) fn finish_upload(&self, write: &QueuedWrite, block: Option<v1::BlockDone>) -> bool {
        self.update(|state| state.queue.finish_upload(write.sequence, block))
    }

    /// Returns the number and the total length of the uploads that are slow.
    pub(crate) fn slow_uploads(&self) -> (usize, u64) {
        self.state().queue.slow_uploads(clock::now())
    }
}
