//! Handles balance requests: starts the job, or estimates it in a dry run.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use namespace::command::{Command, Job, Reply};
use namespace::job::{JobOrder, JobPlan};
use namespace::view::ViewError;
use proto::v1;
use tonic::Status;
use types::{ByteSize, NodeId};

use super::{ServiceContext, jobs};
use crate::datanodes::DatanodeRegistry;
use crate::leader::MovePlanner;
use crate::state::store::StateStore;

/// The time after which a dry run estimates the moves that it has not found yet.
const SEARCH_TIME: Duration = Duration::from_secs(2);

pub(super) async fn start(service: &ServiceContext, request: v1::BalanceRequest) -> Result<v1::BalanceReply, Status> {
    let v1::BalanceRequest { threshold_permille, bandwidth, dry_run, by, token } = request;
    if !service.state.raft.leadership().serving {
        return Err(Status::failed_precondition("this member is not the leader"));
    }
    if dry_run {
        if threshold_permille == 0 || bandwidth == 0 {
            return Err(Status::invalid_argument("the threshold or the bandwidth is zero"));
        }
        let Ok(permit) = service.lifetime.checks.clone().try_acquire_owned() else {
            return Err(Status::resource_exhausted(
                "another check of all blocks is in progress; try again when it has finished",
            ));
        };
        let store = service.state.store.clone();
        let datanodes = service.datanodes.clone();
        let task = tokio::task::spawn_blocking(move || {
            let result = estimate(&store, &datanodes, threshold_permille, bandwidth);
            drop(permit);
            result
        });
        let outline = task
            .await
            .map_err(|error| Status::internal(error.to_string()))?
            .map_err(|error| Status::internal(error.to_string()))?;
        return Ok(v1::BalanceReply { job: 0, outline: Some(outline) });
    }
    let plan = JobPlan::Balance { threshold_permille, bandwidth: ByteSize::new(bandwidth) };
    let owner = jobs::operator_name(by)?;
    let reason = "even out the usage of volumes".to_owned();
    match jobs::submit(service, Command::Job(Job { order: JobOrder::Start { plan, owner, reason, token } })).await? {
        Reply::Job { job } => Ok(v1::BalanceReply { job: job.get(), outline: None }),
        other => Err(Status::internal(format!("unexpected reply to a balance: {other:?}"))),
    }
}

/// Returns the estimate for a dry run. Moves beyond the first batch are extrapolated from the usage of the volumes.
fn estimate(
    store: &StateStore,
    datanodes: &DatanodeRegistry,
    threshold_permille: u32,
    bandwidth: u64,
) -> Result<v1::BalanceOutline, ViewError> {
    let deadline = Instant::now() + SEARCH_TIME;
    let mut planner = MovePlanner::default();
    let batch = loop {
        // Each page uses a new snapshot, so that none is held for long.
        let finished_batch = planner.step(&store.state().snapshot(), datanodes, threshold_permille)?;
        if let Some(batch) = finished_batch.or_else(|| if Instant::now() >= deadline { planner.finish() } else { None })
        {
            break batch;
        }
    };
    let plan = &batch.plan;
    let planned_bytes: u64 = batch.moves.iter().map(|planned_move| planned_move.length.get()).sum();
    let bytes = planned_bytes + batch.later_bytes;
    let moves = (batch.moves.len() as u128 * u128::from(bytes)).checked_div(planned_bytes.into()).unwrap_or(0) as u64;
    let mut traffic: BTreeMap<(bool, NodeId), u64> = BTreeMap::new();
    for volume in plan.volumes() {
        *traffic.entry((volume.used > volume.used_before, volume.location.node)).or_default() +=
            volume.used.abs_diff(volume.used_before);
    }
    let max_node_bytes = traffic.values().max().copied().unwrap_or(0);
    let volume = |volume: &namespace::balance::BalancedVolume| v1::BalanceVolume {
        node: volume.location.node.get(),
        storage: volume.location.storage.as_bytes().to_vec(),
        capacity: volume.capacity,
        used: volume.used_before,
        used_after: volume.used,
        outside: plan.is_outside(volume),
    };
    Ok(v1::BalanceOutline {
        moves,
        bytes,
        eta_ms: u64::try_from(u128::from(max_node_bytes) * 1000 / u128::from(bandwidth)).unwrap_or(u64::MAX),
        mean_millionths: plan.mean(),
        volumes: plan.volumes().map(volume).collect(),
    })
}
