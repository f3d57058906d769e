//! Serves `admin fsck`: walks the tree on one snapshot of the leader's state, and streams the findings in batches.
//!
//! The walk keeps the store open. It therefore stops when this member loses leadership, since a follower's state may be
//! replaced, and when the client stops reading.

mod encryption;
mod outside;
mod protection;
mod verifier;

use std::sync::Arc;
use std::time::Instant;

use namespace::AccessContext;
use namespace::command::PathRef;
use namespace::fsck::{FindingKind, Fsck, FsckProgress, PathFinding};
use namespace::replica_index::IndexCheck;
use namespace::row::{BlockLocation, BlockState};
use proto::v1;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tracing::debug;
use types::InodeId;

use super::ServiceContext;
use super::streaming::{PROGRESS_INTERVAL, QUEUE_CAPACITY, query_status, require_leader, send};
use outside::OutsideBlocks;
use protection::{BlockProtection, ProtectionCache, is_unreferenced};
use verifier::{BlockVerdict, BlockVerifier};

/// The number of entries and extents examined between two leadership checks.
const ROWS_PER_STEP: usize = 1000;
/// The maximum number of findings in one message.
const MAX_FINDINGS: usize = 500;

type BatchSender = mpsc::Sender<Result<v1::FsckBatch, Status>>;

pub(super) fn start(
    service: &Arc<ServiceContext>,
    request: v1::FsckRequest,
) -> Result<ReceiverStream<Result<v1::FsckBatch, Status>>, Status> {
    require_leader(service)?;
    let permit = service.lifetime.checks.clone().try_acquire_owned();
    let permit =
        permit.map_err(|_| Status::resource_exhausted("another check is in progress; wait for it to finish"))?;
    let (batches, stream) = mpsc::channel(QUEUE_CAPACITY);
    let service = service.clone();
    service.lifetime.tasks.clone().spawn_blocking(move || {
        if let Err(status) = walk(&service, &request, &batches, permit) {
            debug!(%status, "fsck aborted");
            // The client may have disconnected.
            let _ = batches.try_send(Err(status));
        }
    });
    Ok(ReceiverStream::new(stream))
}

fn walk(
    service: &ServiceContext,
    request: &v1::FsckRequest,
    batches: &BatchSender,
    _permit: OwnedSemaphorePermit,
) -> Result<(), Status> {
    let data_loss = |error: namespace::view::ViewError| Status::data_loss(error.to_string());
    let guard = service.state.store.state();
    let state = guard.snapshot();
    let facts = service.datanodes.health_facts();
    let place = PathRef { base: InodeId::ROOT, path: request.path.clone() };
    let mut fsck = Fsck::new(&state, AccessContext::SYSTEM, &place).map_err(query_status)?;
    if request.encryption {
        encryption::check(service, &state, &place, request.required_keys, batches)?;
    }
    let mut unsent_findings = Vec::new();
    let mut last_sent = Instant::now();
    let mut verifier = BlockVerifier::new();
    let mut outside_blocks = request.path.iter().all(|byte| *byte == b'/').then(OutsideBlocks::default);
    let mut index = IndexCheck::default();
    let mut is_tree_done = false;
    let mut protections = ProtectionCache::new(&state, &facts);
    loop {
        let mut findings = Vec::new();
        let is_done = match &mut outside_blocks {
            Some(outside_blocks) if is_tree_done => {
                index.step(&state, ROWS_PER_STEP, &mut |finding| findings.push(finding)).map_err(data_loss)?
                    && outside_blocks.step(&state, &facts, ROWS_PER_STEP, &mut findings).map_err(data_loss)?
            }
            outside_blocks => {
                is_tree_done = fsck
                    .step(&state, &facts, ROWS_PER_STEP, &mut |finding: PathFinding| findings.push(finding))
                    .map_err(data_loss)?;
                outside_blocks.iter_mut().for_each(|outside_blocks| outside_blocks.record_findings(&findings));
                is_tree_done && outside_blocks.is_none()
            }
        };
        for index in 0..if request.verify { findings.len() } else { 0 } {
            findings.extend(protections.unreferenced(&findings[index]).map_err(data_loss)?);
        }
        for finding in findings {
            match finding {
                PathFinding { kind: FindingKind::Block { block, ref row, .. }, .. }
                    if request.verify && verifier::can_verify(service, row) =>
                {
                    verifier.begin(service, &facts, block, row.clone(), finding);
                }
                finding => {
                    let protection = protections.lookup(&finding).map_err(data_loss)?;
                    unsent_findings.extend(finding_to_wire(
                        service,
                        request.blocks,
                        (finding, protection),
                        &BlockVerdict::default(),
                    ));
                }
            }
            while verifier.is_full() {
                verifier.wait(service, batches, fsck.progress(), &mut last_sent)?;
            }
        }
        while is_done && !verifier.is_empty() {
            verifier.wait(service, batches, fsck.progress(), &mut last_sent)?;
        }
        for (finding, verification) in verifier.take_finished() {
            let protection = protections.lookup(&finding).map_err(data_loss)?;
            unsent_findings.extend(finding_to_wire(service, request.blocks, (finding, protection), &verification));
        }
        while unsent_findings.len() > MAX_FINDINGS {
            let rest = unsent_findings.split_off(MAX_FINDINGS);
            send(service, batches, batch(std::mem::replace(&mut unsent_findings, rest), fsck.progress(), false))?;
        }
        if is_done || !unsent_findings.is_empty() || last_sent.elapsed() >= PROGRESS_INTERVAL {
            send(service, batches, batch(std::mem::take(&mut unsent_findings), fsck.progress(), is_done))?;
            last_sent = Instant::now();
        }
        if is_done {
            return Ok(());
        }
        require_leader(service)?;
    }
}

fn batch(findings: Vec<v1::FsckTold>, progress: FsckProgress, done: bool) -> v1::FsckBatch {
    let FsckProgress { files, directories, blocks, bytes } = progress;
    v1::FsckBatch {
        told: findings,
        looked: Some(v1::FsckLooked { files, directories, blocks, bytes }),
        done,
        ..v1::FsckBatch::default()
    }
}

/// Converts a finding to its wire form. Returns `None` for a healthy block, unless `include_healthy` is set.
fn finding_to_wire(
    service: &ServiceContext,
    include_healthy: bool,
    (finding, protection): (PathFinding, Option<BlockProtection>),
    verification: &BlockVerdict,
) -> Option<v1::FsckTold> {
    let detail = match finding.kind {
        FindingKind::Broken(defect) => v1::fsck_told::What::Broken(defect.to_string()),
        FindingKind::Block { offset, length, block, row, health } => {
            let writing = row.state != BlockState::Committed;
            // The margin of its stripe already shows a parity block or a dead member that is unavailable.
            if is_unreferenced(block, &row) && verification.bad.is_empty() {
                return None;
            }
            let stripe = protection.and_then(|protection| protection.stripe);
            let exposed = protection.is_some_and(|protection| protection.is_exposed);
            // Only readable replicas count, regardless of decommissioning or maintenance.
            let is_healthy =
                health.live >= health.wanted && health.bad == 0 && *verification == BlockVerdict::default();
            let has_full_margin = stripe.is_none_or(|stripe| i64::from(stripe.margin) == i64::from(stripe.parity));
            // An open block without visible bytes has nothing to lose.
            let is_empty = writing && row.length.get() == 0;
            if !include_healthy && (is_empty || (is_healthy && has_full_margin && !exposed)) {
                return None;
            }
            let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
            v1::fsck_told::What::Block(v1::FsckBlock {
                block: Some(block.into()),
                generation: row.generation.get(),
                offset,
                length: length.get(),
                writing,
                wanted: count(health.wanted),
                live: count(health.live),
                unreachable: count(health.unreachable),
                replicas: with_dead_last(service, &row.replicas),
                bad: service.datanodes.locations(&row.bad),
                found_bad: service.datanodes.locations(&verification.bad),
                unverified: service.datanodes.locations(&verification.unknown),
                stripe,
                margin: protection.map(|protection| crate::wire::margin(protection.margin)),
                exposed,
            })
        }
    };
    Some(v1::FsckTold { path: finding.path, inode: finding.inode.get(), what: Some(detail) })
}

/// Returns replicas in their wire form. Those on dead datanodes or failed volumes come last, and are marked as silent.
fn with_dead_last(service: &ServiceContext, replicas: &[BlockLocation]) -> Vec<v1::Location> {
    let facts = service.datanodes.health_facts();
    let (live, dead): (Vec<_>, Vec<_>) = replicas.iter().partition(|location| facts.live(location).is_some());
    let dead = service.datanodes.locations(&dead).into_iter().map(|location| v1::Location { silent: true, ..location });
    service.datanodes.locations(&live).into_iter().chain(dead).collect()
}
