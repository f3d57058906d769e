//! Orders datanodes to verify replicas for fsck, and collects the results per block.
//!
//! The walk pauses at [`MAX_IN_FLIGHT`] outstanding replicas, so memory does not depend on the size of the tree.

use std::collections::BTreeMap;
use std::time::Instant;

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, unbounded};
use namespace::fsck::{FsckProgress, PathFinding};
use namespace::repair::{ClusterFacts, Liveness};
use namespace::row::{BlockLocation, BlockRow};
use tonic::Status;
use types::{BlockId, ErrorKind};

use super::{BatchSender, POLL_INTERVAL, PROGRESS_INTERVAL, ServiceContext, batch, require_leader, send};
use crate::leader::VerificationResult;

/// The number of outstanding verifications at which no more are started.
const MAX_IN_FLIGHT: usize = 1000;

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
    outstanding: Vec<BlockLocation>,
    verdict: BlockVerdict,
}

#[derive(Debug)]
pub(super) struct BlockVerifier {
    waiting: BTreeMap<u64, PendingVerification>,
    /// The number of the next check. Checks are not keyed by block, because a shared block is verified once per file.
    next: u64,
    receivers: BTreeMap<u64, (Receiver<VerificationResult>, usize)>,
    finished: Vec<(PathFinding, BlockVerdict)>,
}

impl BlockVerifier {
    pub(super) const fn new() -> Self {
        Self { waiting: BTreeMap::new(), next: 0, receivers: BTreeMap::new(), finished: Vec::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.waiting.values().map(|pending| pending.outstanding.len()).sum::<usize>() >= MAX_IN_FLIGHT
    }

    pub(super) fn take_finished(&mut self) -> Vec<(PathFinding, BlockVerdict)> {
        std::mem::take(&mut self.finished)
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
        let (outstanding, unknown): (Vec<_>, Vec<_>) = row.replicas.iter().copied().partition(is_live);
        for location in &outstanding {
            service.leader.orders.verify(*location, block, &row, sender.clone());
        }
        // A damaged replica that turns out to be intact is reinstated, which the next fsck shows.
        for location in facts.sources(&row.bad) {
            service.leader.orders.check(location, block, row.generation, row.length);
        }
        let number = self.next;
        self.next += 1;
        self.receivers.insert(number, (receiver, outstanding.len()));
        self.waiting.insert(
            number,
            PendingVerification { finding, outstanding, verdict: BlockVerdict { bad: Vec::new(), unknown } },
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
        let Some((number, (receiver, remaining))) = self.receivers.first_key_value() else { return Ok(()) };
        let number = *number;
        let remaining = *remaining;
        let received =
            if remaining == 0 { Err(RecvTimeoutError::Disconnected) } else { receiver.recv_timeout(POLL_INTERVAL) };
        match received {
            Ok(verified) => self.record(number, verified),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => self.finish(number),
        }
        if last_sent.elapsed() >= PROGRESS_INTERVAL {
            *last_sent = Instant::now();
            send(service, batches, batch(Vec::new(), progress, false))?;
        }
        Ok(())
    }

    fn record(&mut self, number: u64, verified: VerificationResult) {
        let Some(pending) = self.waiting.get_mut(&number) else { return };
        let Some(index) = pending.outstanding.iter().position(|location| location.storage == verified.storage) else {
            return;
        };
        let location = pending.outstanding.swap_remove(index);
        match verified.error.map(types::Code::kind) {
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
        if pending.outstanding.is_empty() {
            self.finish(number);
        }
    }

    /// Completes the check of a block. Replicas without a result count as unverified.
    fn finish(&mut self, number: u64) {
        self.receivers.remove(&number);
        if let Some(PendingVerification { finding, outstanding, mut verdict }) = self.waiting.remove(&number) {
            verdict.unknown.extend(outstanding);
            self.finished.push((finding, verdict));
        }
    }
}
