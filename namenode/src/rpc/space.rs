//! Space that removed files still take.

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

use super::Service;
use crate::leader::{self, Waiting};

/// How long removed files may take to leave the state.
const PATIENCE: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(50);
/// Replicas of one storage that are counted.
const COUNTED: usize = 1000;
/// The entries and extents of the trash that are read to find its coded files.
const TRASH_ROWS: usize = 50_000;
/// How long a count is told, and how much longer than it took.
const FRESH: Duration = Duration::from_secs(1);
const SHARE: u32 = 20;
/// After a large removal, a report has the previous count if a new one takes longer than this.
const COUNT_TIMEOUT: Duration = Duration::from_millis(1500);

fn failed(error: ViewError) -> Status {
    Status::internal(error.to_string())
}

/// Lets replicas go that only wait for their grace period, and counts those that are left.
pub(super) async fn reclaim(service: &Arc<Service>, until: Timestamp) -> Result<v1::ReclaimReply, Status> {
    if !service.state.raft.leadership().serving {
        return Err(Status::failed_precondition("this member is not the leader"));
    }
    if service.member.settings.is_safe() {
        let way_out = "nothing is deleted in safe mode; leave it with ashlar admin safemode leave";
        return Err(Status::failed_precondition(way_out));
    }
    let paused = background_task::paused(&service.state.store.state().snapshot()).map_err(failed)?;
    let frees = |task: &BackgroundTask| matches!(task, BackgroundTask::Deletion | BackgroundTask::Garbage);
    if let Some(task) = paused.iter().map(|paused| paused.task).find(frees) {
        let name = task.name();
        return Err(Status::failed_precondition(format!(
            "{name} is paused; resume it with ashlar admin job resume {name}"
        )));
    }
    // The replicas of what was just removed are known when it has left the state.
    let started = Instant::now();
    let is_pending = || query::garbage_pending(&service.state.store.state().snapshot()).map_err(failed);
    while is_pending()? && started.elapsed() < PATIENCE {
        tokio::time::sleep(PAUSE).await;
    }
    let bytes = if until == Timestamp::EPOCH {
        let service = Arc::clone(service);
        let counted = tokio::task::spawn_blocking(move || count(&service)).await;
        counted.map_err(|error| Status::internal(error.to_string()))?.map_err(failed)?.bytes
    } else {
        0
    };
    let period = service.member.settings.now().removal.delete_grace;
    let held = service.state.store.state();
    let state = held.snapshot();
    let time = leader::time(&state).map_err(failed)?;
    let until = if until == Timestamp::EPOCH { time } else { until.min(time) };
    service.leader.grace.reclaim(period, until);
    let due = service.leader.grace.due(period, time, BackupsRow::load(&state).map_err(failed)?, Instant::now());
    let mut left = u64::from(query::garbage_pending(&state).map_err(failed)?);
    for storage in volumes_with_removals(service, &state).map_err(failed)? {
        left += due.replicas(&state, storage, COUNTED).map_err(failed)?.len() as u64;
    }
    info!(left, "reclaiming the space of removed files");
    let wait_ms = service.leader.grace.pause(Instant::now()).as_millis() as u64;
    let (_, counters) = service.leader.counters.read().unwrap_or_default();
    let deleted =
        counters.iter().find(|(task, _)| *task == BackgroundTask::Deletion).map_or(0, |(_, count)| count.done);
    let retires = paused.iter().all(|paused| paused.task != BackgroundTask::Repair);
    let rewriting = !service.leader.grace.is_scanned(until) || (retires && service.leader.stripes.is_freeing());
    Ok(v1::ReclaimReply { until: until.nanos(), left, wait_ms, deleted, bytes, rewriting })
}

/// What removed files still take, if this member can tell.
pub(super) async fn removed(service: &Arc<Service>) -> Result<Option<v1::RemovedSpace>, Status> {
    if !service.state.raft.leadership().serving {
        return Ok(None);
    }
    let in_stripes = service.leader.stripes.summary().dead_bytes;
    let overwritten = service.leader.redundancy.overwritten_bytes();
    let nominal = service.read(|service| query::trash_usage(&service.state.store.state().snapshot())).await?.raw_bytes;
    let waiting = tokio::time::timeout(COUNT_TIMEOUT, count_once(service)).await.ok().transpose()?;
    let Some(waiting) = waiting.or_else(|| service.leader.grace.last_count()) else { return Ok(None) };
    Ok(Some(v1::RemovedSpace {
        // The sum of the directories is current, and the correction for coded files may be a few seconds old.
        trash: nominal.saturating_add_signed(waiting.trash_correction),
        retained: waiting.retained,
        in_stripes,
        overwritten,
        deleted: waiting.bytes,
        until: waiting.until.map_or(0, Timestamp::nanos),
        uploads: waiting.uploads,
    }))
}

/// Runs one count at a time, which continues if the caller stops waiting.
async fn count_once(service: &Arc<Service>) -> Result<Waiting, Status> {
    let turn = service.leader.removal_count.clone().lock_owned().await;
    service
        .read(move |service| {
            let _turn = turn;
            waiting(service)
        })
        .await
}

/// The replicas that wait on running datanodes. Those who ask often get the same answer, the longer the more it takes.
fn waiting(service: &Service) -> Result<Waiting, ViewError> {
    let started = Instant::now();
    if let Some(waiting) = service.leader.grace.waiting(started) {
        return Ok(waiting);
    }
    let waiting = count(service)?;
    service.leader.grace.note(waiting, Instant::now() + (started.elapsed() * SHARE).max(FRESH));
    Ok(waiting)
}

fn count(service: &Service) -> Result<Waiting, ViewError> {
    let period = service.member.settings.now().removal.delete_grace;
    let held = service.state.store.state();
    let state = held.snapshot();
    let due = service.leader.grace.due(period, leader::time(&state)?, BackupsRow::load(&state)?, Instant::now());
    let mut waiting = Waiting { uploads: query::upload_bytes(&state)?, ..Waiting::default() };
    if !service.leader.stripes.summary().stripes.is_empty() {
        waiting.trash_correction = query::coded_trash_correction(&state, TRASH_ROWS)?;
    }
    for storage in volumes_with_removals(service, &state)? {
        waiting.add(&state, storage, due)?;
    }
    Ok(waiting)
}

/// Returns the live volumes that have replicas to delete at some time.
fn volumes_with_removals(service: &Service, state: &impl View) -> Result<Vec<StorageId>, ViewError> {
    let mut volumes = Vec::new();
    while let Some(next) = query::next_volume_with_removals(state, volumes.last().copied())? {
        volumes.push(next);
    }
    volumes.retain(|storage| service.datanodes.live_volume(*storage).is_some());
    Ok(volumes)
}
