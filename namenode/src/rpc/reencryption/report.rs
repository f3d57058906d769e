//! Reports the progress of `fs encrypt`, and the old copies that it leaves.

use std::collections::BTreeMap;
use std::time::Instant;

use namespace::background_task::{self, BackgroundTask};
use namespace::compaction::ExtentRun;
use namespace::query::{self, OldCopyHolder};
use proto::v1;
use tokio::sync::mpsc;
use tonic::Status;
use types::{BlockId, InodeId};

use crate::rpc::ServiceContext;
use crate::rpc::streaming::{PROGRESS_INTERVAL, query_status, require_leader, send};

/// The maximum number of skipped files in one message.
const MAX_SKIPPED: usize = 256;
/// The maximum number of shared blocks that are remembered. Further ones count as shared even if they are freed later.
const MAX_SHARED: usize = 1_000_000;

type ReencryptSender = mpsc::Sender<Result<v1::ReencryptBatch, Status>>;

pub(super) struct ProgressReporter<'a> {
    service: &'a ServiceContext,
    batches: &'a ReencryptSender,
    pub(super) unsent: v1::ReencryptBatch,
    last_sent: Instant,
    old_copies: v1::OldCopies,
    /// The rewritten bytes of blocks that still have extents, which a later run may replace too.
    shared: BTreeMap<BlockId, u64>,
}

/// Fails unless this member leads and its compaction task may work.
pub(super) fn check_may_continue(service: &ServiceContext) -> Result<(), Status> {
    require_leader(service)?;
    let paused = background_task::paused(&service.state.store.state().snapshot()).map_err(query_status)?;
    let obstacle = if service.member.settings.is_safe_mode() {
        "the cluster is in safe mode; end it with `ashlar admin safemode leave`"
    } else if paused.iter().any(|paused| paused.task == BackgroundTask::Compaction) {
        "compaction is paused; resume it with `ashlar admin job resume compaction`"
    } else if service.leader.restore.is_reconciling() {
        "the volumes are being reconciled after a restore; see `ashlar admin status`"
    } else {
        return Ok(());
    };
    Err(Status::failed_precondition(obstacle))
}

impl<'a> ProgressReporter<'a> {
    pub(super) fn new(service: &'a ServiceContext, batches: &'a ReencryptSender) -> Self {
        Self {
            service,
            batches,
            unsent: v1::ReencryptBatch::default(),
            last_sent: Instant::now(),
            old_copies: v1::OldCopies::default(),
            shared: BTreeMap::new(),
        }
    }

    /// Sends the progress if it is due. Fails if the work must end.
    pub(super) fn poll(&mut self) -> Result<(), Status> {
        if self.last_sent.elapsed() >= PROGRESS_INTERVAL || self.unsent.skipped.len() >= MAX_SKIPPED {
            send(self.service, self.batches, std::mem::take(&mut self.unsent))?;
            self.last_sent = Instant::now();
        }
        check_may_continue(self.service)
    }

    pub(super) fn record_rewrite(&mut self, run: &ExtentRun) -> Result<(), Status> {
        self.unsent.rewritten_bytes += run.bytes().get();
        let guard = self.service.state.store.state();
        let state = guard.snapshot();
        for piece in &run.pieces {
            let bytes = piece.length.get() + self.shared.remove(&piece.block).unwrap_or(0);
            let total = match query::old_copy_holder(&state, run.inode, piece.block, self.service.now())
                .map_err(query_status)?
            {
                OldCopyHolder::File if self.shared.len() < MAX_SHARED => self.shared.entry(piece.block).or_default(),
                OldCopyHolder::File => &mut self.old_copies.shared_bytes,
                OldCopyHolder::Snapshot => &mut self.old_copies.snapshot_bytes,
                OldCopyHolder::Backup => &mut self.old_copies.backup_bytes,
                OldCopyHolder::Stripe => &mut self.old_copies.stripe_bytes,
                OldCopyHolder::GracePeriod => &mut self.old_copies.removed_bytes,
            };
            *total += bytes;
        }
        Ok(())
    }

    /// Sends the last batch of the work on the tree at `top`.
    pub(super) fn finish(mut self, top: InodeId) -> Result<(), Status> {
        let snapshots = query::overlapping_snapshots(&self.service.state.store.state().snapshot(), top);
        self.old_copies.snapshots = snapshots.map_err(query_status)?;
        self.old_copies.shared_bytes += self.shared.values().sum::<u64>();
        send(self.service, self.batches, v1::ReencryptBatch { old_copies: Some(self.old_copies), ..self.unsent })
    }
}
