//! Orders datanodes to verify replicas for fsck, and collects the results per block.
//!
//! The walk pauses at [`MAX_IN_FLIGHT`] outstanding replicas, so memory does not depend on the size of the tree.

use std::collections::BTreeMap;
use std::time::Instant;

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, unbounded};
use namespace::fsck::{FsckProgress, PathFinding};
use namespace::repair::{ClusterFacts, Liveness};
use namespace::row::{BlockLocation, BlockRow, BlockState};
use tonic::Status;
use types::{BlockId, ClusterLevel, ErrorKind};

use super::{BatchSender, ServiceContext, batch};
use crate::leader::VerificationResult;
use crate::rpc::streaming::{POLL_INTERVAL, PROGRESS_INTERVAL, require_leader, send};

/// The number of outstanding verifications at which no more are started.
const MAX_IN_FLIGHT: usize = 1000;

/// The cluster level from which all datanodes can verify a replica that is being written.
const OPEN_BLOCKS_SINCE: ClusterLevel = ClusterLevel::new(5);

pub(super) fn can_verify(service: &ServiceContext, row: &BlockRow) -> bool {
    row.state == BlockState::Committed
        || row.length.get() > 0 && service.state.progress.level.get() >= OPEN_BLOCKS_SINCE
}

/// The result of verifying the replicas of one block.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct BlockVerdict {
    /// The replicas that are corrupt or missing.
    pub(super) bad: Vec<BlockLocation>,
    /// The replicas that could not be verified.
    pub(super) unknown: Vec<BlockLocation>,
}

#[derive(Debug)]
struct PendingVerification {
    finding: PathFinding,
    pending_replicas: Vec<BlockLocation>,
    verdict: BlockVerdict,
}

#[derive(Debug)]
pub(super) struct BlockVerifier {
    pending_checks: BTreeMap<u64, PendingVerification>,
    /// The id of the next check. Checks are not keyed by block, because a shared block is verified once per file.
    next_check_id: u64,
    receivers: BTreeMap<u64, (Receiver<VerificationResult>, usize)>,
    verdicts: Vec<(PathFinding, BlockVerdict)>,
}

impl BlockVerifier {
    pub(super) const fn new() -> Self {
        Self { pending_checks: BTreeMap::new(), next_check_id: 0, receivers: BTreeMap::new(), verdicts: Vec::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pending_checks.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.pending_checks.values().map(|pending| pending.pending_replicas.len()).sum::<usize>() >= MAX_IN_FLIGHT
    }

    pub(super) fn take_finished(&mut self) -> Vec<(PathFinding, BlockVerdict)> {
        std::mem::take(&mut self.verdicts)
    }

    /// Orders the verification of every good replica of a block. Replicas on dead datanodes count as unverified.
    pub(super) fn begin(
        &mut self,
        service: &ServiceContext,
        facts: &ClusterFacts,
        block: BlockId,
        row: BlockRow,
        finding: PathFinding,
    ) {
        let (sender, receiver): (Sender<VerificationResult>, _) = unbounded();
        let is_live = |location: &BlockLocation| {
            facts.members.get(&location.storage).is_some_and(|member| member.liveness != Liveness::Dead)
        };
        let (pending_replicas, unknown): (Vec<_>, Vec<_>) = row.replicas.iter().copied().partition(is_live);
        for location in &pending_replicas {
            service.leader.orders.verify(*location, block, &row, sender.clone());
        }
        // A damaged replica that turns out to be intact is reinstated, which the next fsck shows.
        for location in facts.sources(&row.bad) {
            service.leader.orders.check(location, block, row.generation, row.length);
        }
        let check_id = self.next_check_id;
        self.next_check_id += 1;
        self.receivers.insert(check_id, (receiver, pending_replicas.len()));
        self.pending_checks.insert(
            check_id,
            PendingVerification { finding, pending_replicas, verdict: BlockVerdict { bad: Vec::new(), unknown } },
        );
    }

    /// Waits up to [`POLL_INTERVAL`] for a result of the oldest block, and sends a progress message if one is due.
    pub(super) fn wait(
        &mut self,
        service: &ServiceContext,
        batches: &BatchSender,
        progress: FsckProgress,
        last_sent: &mut Instant,
    ) -> Result<(), Status> {
        require_leader(service)?;
        let Some((check_id, (receiver, remaining))) = self.receivers.first_key_value() else { return Ok(()) };
        let check_id = *check_id;
        let remaining = *remaining;
        let recv_result =
            if remaining == 0 { Err(RecvTimeoutError::Disconnected) } else { receiver.recv_timeout(POLL_INTERVAL) };
        match recv_result {
            Ok(result) => self.record(check_id, result),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => self.finish(check_id),
        }
        if last_sent.elapsed() >= PROGRESS_INTERVAL {
            *last_sent = Instant::now();
            send(service, batches, batch(Vec::new(), progress, false))?;
        }
        Ok(())
    }

    fn record(&mut self, check_id: u64, result: VerificationResult) {
        let Some(pending) = self.pending_checks.get_mut(&check_id) else { return };
        let Some(index) = pending.pending_replicas.iter().position(|location| location.storage == result.storage)
        else {
            return;
        };
        let location = pending.pending_replicas.swap_remove(index);
        match result.error.map(types::Code::kind) {
            None => {}
            Some(ErrorKind::Corrupt | ErrorKind::NotFound) => pending.verdict.bad.push(location),
            Some(
                ErrorKind::Invalid
                | ErrorKind::Exists
                | ErrorKind::Denied
                | ErrorKind::Retry
                | ErrorKind::Fenced
                | ErrorKind::Full,
            ) => pending.verdict.unknown.push(location),
        }
        if pending.pending_replicas.is_empty() {
            self.finish(check_id);
        }
    }

    /// Completes the check of a block. Replicas without a result count as unverified.
    fn finish(&mut self, check_id: u64) {
        self.receivers.remove(&check_id);
        if let Some(PendingVerification { finding, pending_replicas, mut verdict }) =
            self.pending_checks.remove(&check_id)
        {
            verdict.unknown.extend(pending_replicas);
            self.verdicts.push((finding, verdict));
        }
    }
}
