//! Reports and reclaims the space that removed files still occupy.

use std::sync::Arc;
use std::time::{Duration, Instant};

use namespace::background_task::{self, BackgroundTask};
use namespace::backup::BackupsRow;
use namespace::query;
use namespace::view::{View, ViewError};
use proto::v1;
use tonic::Status;
use tracing::info;
use types::{StorageId, Timestamp};

use super::ServiceContext;
use crate::leader::{self, PendingDeletions};

/// How long a reclaim waits for garbage collection to process recent removals.
const GARBAGE_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The maximum number of due replicas counted per storage.
const MAX_COUNTED: usize = 1000;
/// The maximum number of trash entries and extents read to find coded files.
const TRASH_ROWS: usize = 50_000;
/// The minimum time for which a count is cached.
const MIN_CACHE_TIME: Duration = Duration::from_secs(1);
/// The time for which a slow count is cached, as a multiple of its duration.
const CACHE_FACTOR: u32 = 20;
/// How long a report waits for a new count, as after a large removal, before it uses the previous one.
const COUNT_TIMEOUT: Duration = Duration::from_millis(1500);

fn internal_error(error: ViewError) -> Status {
    Status::internal(error.to_string())
}

/// Ends the grace period of everything removed up to `until`, and counts the replicas still to delete. The epoch stands
/// for now.
pub(super) async fn reclaim(service: &Arc<ServiceContext>, until: Timestamp) -> Result<v1::ReclaimReply, Status> {
    if !service.state.raft.leadership().serving {
        return Err(Status::failed_precondition("this member is not the leader"));
    }
    if service.member.settings.is_safe_mode() {
        let remedy = "nothing is deleted in safe mode; leave it with ashlar admin safemode leave";
        return Err(Status::failed_precondition(remedy));
    }
    let paused = background_task::paused(&service.state.store.state().snapshot()).map_err(internal_error)?;
    let frees_space = |task: &BackgroundTask| matches!(task, BackgroundTask::Deletion | BackgroundTask::Garbage);
    if let Some(task) = paused.iter().map(|paused| paused.task).find(frees_space) {
        let name = task.name();
        return Err(Status::failed_precondition(format!(
            "{name} is paused; resume it with ashlar admin job resume {name}"
        )));
    }
    // The replicas of a removed file are only scheduled for deletion once garbage collection has processed it.
    let started = Instant::now();
    let is_pending = || query::garbage_pending(&service.state.store.state().snapshot()).map_err(internal_error);
    while is_pending()? && started.elapsed() < GARBAGE_TIMEOUT {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let bytes = if until == Timestamp::EPOCH {
        let service = Arc::clone(service);
        let result = tokio::task::spawn_blocking(move || count_pending_deletions(&service)).await;
        result.map_err(|error| Status::internal(error.to_string()))?.map_err(internal_error)?.bytes
    } else {
        0
    };
    let period = service.member.settings.current().removal.delete_grace;
    let guard = service.state.store.state();
    let state = guard.snapshot();
    let time = leader::time(&state, service.now()).map_err(internal_error)?;
    let until = if until == Timestamp::EPOCH { time } else { until.min(time) };
    service.leader.grace.reclaim(period, until);
    let due_ranges =
        service.leader.grace.due(period, time, BackupsRow::load(&state).map_err(internal_error)?, Instant::now());
    let mut remaining_replicas = u64::from(query::garbage_pending(&state).map_err(internal_error)?);
    for storage in volumes_with_removals(service, &state).map_err(internal_error)? {
        remaining_replicas +=
            due_ranges.replicas(&state, (storage, None), MAX_COUNTED).map_err(internal_error)?.len() as u64;
    }
    info!(left = remaining_replicas, "reclaiming the space of removed files");
    let wait_ms = service.leader.grace.remaining_holdoff(Instant::now()).as_millis() as u64;
    let (_, counters) = service.leader.counters.read().unwrap_or_default();
    let deleted =
        counters.iter().find(|(task, _)| *task == BackgroundTask::Deletion).map_or(0, |(_, count)| count.done);
    let can_retire_stripes = paused.iter().all(|paused| paused.task != BackgroundTask::Repair);
    let rewriting =
        !service.leader.grace.is_scanned(until) || (can_retire_stripes && service.leader.stripes.is_freeing());
    Ok(v1::ReclaimReply { until: until.nanos(), left: remaining_replicas, wait_ms, deleted, bytes, rewriting })
}

/// Returns the space that removed files still occupy, or `None` on a follower or before the first count.
pub(super) async fn removed(service: &Arc<ServiceContext>) -> Result<Option<v1::RemovedSpace>, Status> {
    if !service.state.raft.leadership().serving {
        return Ok(None);
    }
    let in_stripes = service.leader.stripes.summary().dead_bytes;
    let overwritten = service.leader.redundancy.overwritten_bytes();
    let trash_bytes =
        service.read(|service| query::trash_usage(&service.state.store.state().snapshot())).await?.raw_bytes;
    let pending = tokio::time::timeout(COUNT_TIMEOUT, count_once(service)).await.ok().transpose()?;
    let Some(pending) = pending.or_else(|| service.leader.grace.last_count()) else { return Ok(None) };
    Ok(Some(v1::RemovedSpace {
        // The sum of the directories is current, and the correction for coded files may be a few seconds old.
        trash: trash_bytes.saturating_add_signed(pending.trash_correction),
        retained: pending.retained,
        in_stripes,
        overwritten,
        deleted: pending.bytes,
        until: pending.until.map_or(0, Timestamp::nanos),
        uploads: pending.uploads,
    }))
}

/// Runs one count at a time, which continues if the caller stops waiting.
async fn count_once(service: &Arc<ServiceContext>) -> Result<PendingDeletions, Status> {
    let guard = service.leader.removal_count.clone().lock_owned().await;
    service
        .read(move |service| {
            let _guard = guard;
            pending_deletions(service)
        })
        .await
}

/// Returns the pending deletions on live volumes. The result is cached for a multiple of the time that the count took.
fn pending_deletions(service: &ServiceContext) -> Result<PendingDeletions, ViewError> {
    let started = Instant::now();
    if let Some(pending) = service.leader.grace.cached_count(started) {
        return Ok(pending);
    }
    let pending = count_pending_deletions(service)?;
    service.leader.grace.cache_count(pending, Instant::now() + (started.elapsed() * CACHE_FACTOR).max(MIN_CACHE_TIME));
    Ok(pending)
}

fn count_pending_deletions(service: &ServiceContext) -> Result<PendingDeletions, ViewError> {
    let period = service.member.settings.current().removal.delete_grace;
    let guard = service.state.store.state();
    let state = guard.snapshot();
    let due = service.leader.grace.due(
        period,
        leader::time(&state, service.now())?,
        BackupsRow::load(&state)?,
        Instant::now(),
    );
    let mut pending = PendingDeletions { uploads: query::upload_bytes(&state)?, ..PendingDeletions::default() };
    if !service.leader.stripes.summary().stripes.is_empty() {
        pending.trash_correction = query::coded_trash_correction(&state, TRASH_ROWS)?;
    }
    for storage in volumes_with_removals(service, &state)? {
        pending.add(&state, storage, due)?;
    }
    Ok(pending)
}

/// Returns the live volumes that have scheduled deletions.
fn volumes_with_removals(service: &ServiceContext, state: &dyn View) -> Result<Vec<StorageId>, ViewError> {
    let mut volumes = Vec::new();
    while let Some(next) = query::next_volume_with_removals(state, volumes.last().copied())? {
        volumes.push(next);
    }
    volumes.retain(|storage| service.datanodes.live_volume(*storage).is_some());
    Ok(volumes)
}
