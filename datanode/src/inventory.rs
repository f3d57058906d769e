//! Reports the inventory to the leader: changes as they happen, digests and listings on request.
//!
//! Each volume is walked continuously, one bucket at a time. The first walk runs at full speed, because the leader
//! cannot compare anything until it has finished. Later walks visit each bucket once per `inventory_interval`. A walk
//! reads only names, headers and sizes; the scrubber verifies the data.

use std::sync::Arc;
use std::time::Duration;

use proto::v1;
use proto::v1::replica_delta::Kind;
use tokio::time::{Instant, MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};
use types::inventory::{BUCKETS, Bucket, ReplicaChange, Stored};
use types::{BlockId, StorageId};

use crate::node::{NodeContext, PageKey};
use crate::store::{BucketCount, StoreError, Volume};

/// The maximum number of changes in one heartbeat, over all volumes.
const MAX_DELTAS: usize = 16_384;
/// The maximum number of replicas in one page of a listing.
const PAGE_SIZE: usize = 1000;
/// The interval at which the usage of a volume is saved.
const SAVE_INTERVAL: Duration = Duration::from_secs(60);

/// Walks a volume repeatedly, until `stop` is cancelled or the volume fails.
pub(crate) async fn walk(node: Arc<NodeContext>, volume: Arc<Volume>, stop: CancellationToken) {
    let mut is_first_walk = true;
    let mut ticker = interval(node.settings.inventory_interval.div_f64(BUCKETS as f64).max(Duration::from_micros(1)));
    ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut last_saved = Instant::now();
    let started = Instant::now();
    loop {
        let mut unsettled = 0;
        for bucket in Bucket::all().filter(|bucket| !(is_first_walk && volume.is_counted(*bucket))) {
            tokio::select! {
                biased;
                () = stop.cancelled() => return save_usage(&volume).await,
                _ = ticker.tick(), if !is_first_walk => {}
                () = tokio::task::yield_now(), if is_first_walk => {}
            }
            match count(&node, &volume, bucket).await {
                Ok(bucket_count) => unsettled += usize::from(bucket_count.unsettled),
                Err(error) if volume.has_failed() => {
                    return debug!(storage = %volume.storage, %error, "skipping the inventory of a failed volume");
                }
                Err(error) => warn!(storage = %volume.storage, %error, "cannot list a part of the volume"),
            }
            if last_saved.elapsed() >= SAVE_INTERVAL {
                save_usage(&volume).await;
                last_saved = Instant::now();
            }
        }
        if is_first_walk && volume.digests().is_some() {
            is_first_walk = false;
            save_usage(&volume).await;
            let usage = volume.usage();
            info!(storage = %volume.storage, replicas = usage.replicas, took = ?started.elapsed(), "inventory finished");
        } else if is_first_walk {
            debug!(storage = %volume.storage, unsettled, "volume inventory incomplete");
            ticker.reset();
            ticker.tick().await;
        }
    }
}

/// Recounts a bucket and reports any difference from its known contents to the leader.
pub(crate) async fn count(node: &NodeContext, volume: &Arc<Volume>, bucket: Bucket) -> Result<BucketCount, StoreError> {
    let job_volume = Arc::clone(volume);
    let bucket_count = on_disk(volume, move || job_volume.count(bucket)).await?;
    if volume.report_abandoned(bucket) {
        node.trigger_heartbeat();
    }
    for (block, generation, reason) in &bucket_count.bad {
        warn!(%block, %generation, storage = %volume.storage, reason, "replica file does not match its name");
        node.report_damaged_replica(volume.storage, *block, *generation);
    }
    if bucket_count.mismatched {
        warn!(storage = %volume.storage, bucket = bucket.number(), "replicas added or removed externally");
        node.trigger_heartbeat();
    }
    Ok(bucket_count)
}

async fn save_usage(volume: &Arc<Volume>) {
    let job_volume = Arc::clone(volume);
    if let Ok(Err(error)) = volume.disk.run(move || job_volume.save_usage()).await {
        warn!(storage = %volume.storage, %error, "cannot record volume usage");
    }
}

async fn on_disk<T: Send + 'static>(
    volume: &Arc<Volume>,
    work: impl FnOnce() -> Result<T, StoreError> + Send + 'static,
) -> Result<T, StoreError> {
    let stopped = |stopped: crate::disk::DiskStopped| StoreError::Volume { reason: stopped.to_string() };
    volume.disk.run(work).await.map_err(stopped)?
}

/// Returns the changes that no leader has acknowledged. A volume without changes gets an empty entry, so that the
/// leader can see that it has missed none.
pub(crate) fn deltas(node: &NodeContext) -> Vec<v1::StorageDeltas> {
    let mut remaining = MAX_DELTAS;
    let volume_deltas = |volume: &Arc<Volume>| {
        let (first, deltas) = volume.deltas(remaining);
        remaining -= deltas.len();
        let deltas = deltas.into_iter().map(delta_to_wire).collect();
        v1::StorageDeltas { storage: volume.storage.as_bytes().to_vec(), first, deltas }
    };
    node.volumes.values().map(volume_deltas).collect()
}

fn delta_to_wire(delta: ReplicaChange) -> v1::ReplicaDelta {
    let new_delta = |kind: Kind, block: BlockId, generation: types::GenStamp| v1::ReplicaDelta {
        kind: kind as i32,
        block: Some(block.into()),
        generation: generation.get(),
        ..Default::default()
    };
    match delta {
        ReplicaChange::Stored(Stored { block, generation, length }) => {
            v1::ReplicaDelta { length: length.get(), ..new_delta(Kind::Stored, block, generation) }
        }
        ReplicaChange::Deleted { block, generation } => new_delta(Kind::Deleted, block, generation),
        ReplicaChange::Bad { block, generation } => new_delta(Kind::Bad, block, generation),
        ReplicaChange::Left { block, generation } => new_delta(Kind::Left, block, generation),
        ReplicaChange::BucketMismatch(bucket) => {
            v1::ReplicaDelta { kind: Kind::BucketMismatch as i32, bucket: bucket.number(), ..Default::default() }
        }
    }
}

/// Drops the changes that a leader has acknowledged.
pub(crate) fn acknowledge(node: &NodeContext, ack: &[v1::StorageHeard]) {
    for ack in ack {
        let storage = proto::storage_id(&ack.storage, "StorageHeard.storage");
        if let Some(volume) = storage.ok().and_then(|storage| node.volumes.get(&storage)) {
            volume.acknowledge_deltas(ack.next);
        }
    }
}

pub(crate) fn requested_digests(storages: &[Vec<u8>]) -> Vec<StorageId> {
    storages.iter().filter_map(|storage| proto::storage_id(storage, "HeartbeatReply.want_digests").ok()).collect()
}

/// Returns the digests of the requested storages. A volume whose first walk is unfinished is omitted, and the leader
/// requests it again.
pub(crate) fn digests(node: &NodeContext, storages: &[StorageId]) -> Vec<v1::StorageDigests> {
    let volumes = storages.iter().filter_map(|storage| node.volumes.get(storage));
    let volume_digests = volumes.filter_map(|volume| Some((volume.storage, volume.digests()?)));
    volume_digests
        .map(|(storage, digests)| v1::StorageDigests {
            storage: storage.as_bytes().to_vec(),
            digests: digests.iter().flat_map(|digest| digest.get().to_le_bytes()).collect(),
        })
        .collect()
}

/// Reads the requested pages in the background and queues them for a heartbeat.
pub(crate) fn read_pages(node: &Arc<NodeContext>, requests: &[v1::PageRequest]) {
    for request in requests {
        let Some((key, volume)) = page_key(node, request) else {
            debug!(?request, "invalid inventory page request");
            continue;
        };
        if !node.begin_page(key) {
            continue;
        }
        let node = Arc::clone(node);
        tokio::spawn(async move {
            let job_volume = Arc::clone(&volume);
            let result = on_disk(&volume, move || read_page(&job_volume, key)).await;
            if let Err(error) = &result {
                warn!(storage = %volume.storage, %error, "cannot list a part of the volume");
            }
            node.end_page(&key, result.ok());
        });
    }
}

fn page_key(node: &NodeContext, request: &v1::PageRequest) -> Option<(PageKey, Arc<Volume>)> {
    let storage = proto::storage_id(&request.storage, "PageRequest.storage").ok()?;
    let after = match request.after {
        None => None,
        after => Some(proto::block_id(after, "PageRequest.after").ok()?),
    };
    let key = (storage, Bucket::new(request.bucket)?, after);
    Some((key, Arc::clone(node.volumes.get(&storage)?)))
}

/// Lists the next page of replicas in a bucket. Damaged replicas are omitted; the walk reports them.
fn read_page(volume: &Volume, (storage, bucket, after): PageKey) -> Result<v1::BucketPage, StoreError> {
    let mut names = volume.names(bucket)?;
    // Keep only the newest generation of each block.
    names.reverse();
    names.dedup_by_key(|(block, _)| *block);
    names.reverse();
    names.retain(|(block, _)| after.is_none_or(|after| *block > after));
    let until = if names.len() > PAGE_SIZE { Some(names[PAGE_SIZE - 1].0) } else { None };
    names.truncate(PAGE_SIZE);
    let mut replicas = Vec::with_capacity(names.len());
    for (block, generation) in names {
        match volume.inspect(block, generation) {
            Ok(Some((stored, _))) => replicas.push(v1::StoredReplica {
                block: Some(stored.block.into()),
                generation: stored.generation.get(),
                length: stored.length.get(),
            }),
            Ok(None) => {}
            Err(error) if error.is_damage() => {
                debug!(%block, %generation, %error, "damaged replica omitted from the inventory")
            }
            Err(error) => return Err(error),
        }
    }
    Ok(v1::BucketPage {
        storage: storage.as_bytes().to_vec(),
        bucket: bucket.number(),
        after: after.map(Into::into),
        replicas,
        until: until.map(Into::into),
    })
}
