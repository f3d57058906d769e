//! Queues and executes the leader's orders. Repeating a task is harmless, but executing one from a deposed leader is
//! not (invariant 2 of the crate).

use std::collections::BTreeSet;
use std::sync::Arc;

use nonpoison::Mutex;
use proto::v1;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};
use types::inventory::Bucket;
use types::journal::RecordHeader;
use types::{BlockId, ByteSize, Code, GenStamp, StorageId, Term};

use crate::coding;
use crate::copy::{self, CopyTask};
use crate::gather::{self, GatherOutcome, GatherTask};
use crate::node::NodeContext;
use crate::store::{StoreError, TakeoverOffer, Volume};

/// The capacity of each queue. A task that does not fit is dropped, and the leader resends it because it gets no
/// result.
const QUEUE_CAPACITY: usize = 4096;

/// The maximum number of concurrent recovery steps and description tasks. They do not wait behind copies.
const SHORT_TASKS: usize = 4;

/// The sending ends of the task queues. Clones share the queues.
#[derive(Debug, Clone)]
pub(crate) struct TaskSenders {
    deletes: mpsc::Sender<QueuedTask>,
    /// The queue of tasks that read whole replicas, such as copies and checks.
    copies: mpsc::Sender<QueuedTask>,
    short_tasks: mpsc::Sender<QueuedTask>,
    active_keys: RunningTasks,
}

/// The keys of the queued and running tasks.
type RunningTasks = Arc<Mutex<BTreeSet<TaskKey>>>;

/// Identifies a task, so that a resent one is not queued twice.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum TaskKey {
    Delete(StorageId, BlockId, GenStamp, u64),
    Copy(StorageId, BlockId, GenStamp),
    Gather(StorageId, BlockId, GenStamp),
    Check(StorageId, BlockId, GenStamp),
    EncodeStripe(StorageId, BlockId, GenStamp),
    CheckStripe(StorageId, BlockId, GenStamp),
    Describe(StorageId, BlockId, GenStamp),
    /// A listing of the page that starts after this block.
    ListDescriptions(StorageId, BlockId),
    Offer(StorageId, BlockId, GenStamp),
    End(StorageId, BlockId, GenStamp, ByteSize),
}

#[derive(Debug)]
struct QueuedTask {
    term: Term,
    key: TaskKey,
    task: v1::Task,
}

/// The receiving ends of the task queues.
#[derive(Debug)]
pub(crate) struct TaskReceivers {
    deletes: mpsc::Receiver<QueuedTask>,
    copies: mpsc::Receiver<QueuedTask>,
    short_tasks: mpsc::Receiver<QueuedTask>,
    active_keys: RunningTasks,
}

pub(crate) fn queues() -> (TaskSenders, TaskReceivers) {
    let (deletes, delete_receiver) = mpsc::channel(QUEUE_CAPACITY);
    let (copies, copy_receiver) = mpsc::channel(QUEUE_CAPACITY);
    let (short_tasks, short_receiver) = mpsc::channel(QUEUE_CAPACITY);
    let active_keys = RunningTasks::default();
    let receivers = TaskReceivers {
        deletes: delete_receiver,
        copies: copy_receiver,
        short_tasks: short_receiver,
        active_keys: Arc::clone(&active_keys),
    };
    (TaskSenders { deletes, copies, short_tasks, active_keys }, receivers)
}

impl TaskSenders {
    /// Queues a task unless it is invalid or already active. Returns `false` if the queue is full or this version does
    /// not know the kind of task.
    pub(crate) fn add(&self, term: Term, task: v1::Task) -> bool {
        // No result is sent: an older leader would reject a result without a task, and the whole heartbeat with it. The
        // leader plans the task again, possibly on another node.
        if task.kind.is_none() {
            warn!("ignoring a task that requires a later version; upgrade this datanode");
            return false;
        }
        let key = match task_key(&task) {
            Ok(key) => key,
            Err(reason) => {
                warn!(reason, "invalid task");
                return true;
            }
        };
        if let (TaskKey::Check(storage, block, _), Some(v1::task::Kind::Check(check))) = (&key, &task.kind)
            && check.cancels_deletion
        {
            let deletion = |bound| TaskKey::Delete(*storage, *block, GenStamp::new(bound), bound);
            self.active_keys.lock().extract_if(deletion(0)..=deletion(u64::MAX), |_| true).for_each(drop);
        }
        let queue = match key {
            TaskKey::Delete(..) => &self.deletes,
            TaskKey::Copy(..)
            | TaskKey::Gather(..)
            | TaskKey::Check(..)
            | TaskKey::EncodeStripe(..)
            | TaskKey::CheckStripe(..) => &self.copies,
            TaskKey::Offer(..) | TaskKey::End(..) | TaskKey::Describe(..) | TaskKey::ListDescriptions(..) => {
                &self.short_tasks
            }
        };
        if !self.active_keys.lock().insert(key.clone()) {
            return true;
        }
        if let Err(error) = queue.try_send(QueuedTask { term, key, task }) {
            release_key(&self.active_keys, &error.into_inner().key);
            return false;
        }
        true
    }
}

fn release_key(active_keys: &RunningTasks, key: &TaskKey) {
    active_keys.lock().remove(key);
}

fn task_key(task: &v1::Task) -> Result<TaskKey, String> {
    let (storage, block, generation) = match &task.kind {
        Some(v1::task::Kind::Delete(task)) => (&task.storage, task.block, task.generation),
        Some(v1::task::Kind::Copy(task)) => (&task.storage, task.block, task.generation),
        Some(v1::task::Kind::Gather(task)) => (&task.storage, task.block, task.generation),
        Some(v1::task::Kind::Check(task)) => (&task.storage, task.block, task.generation),
        Some(v1::task::Kind::Offer(task)) => (&task.storage, task.block, task.generation),
        Some(v1::task::Kind::End(task)) => (&task.storage, task.block, task.generation),
        Some(v1::task::Kind::EncodeStripe(task)) => (&task.storage, task.block, task.generation),
        Some(v1::task::Kind::CheckStripe(task)) => (&task.storage, task.block, task.generation),
        Some(v1::task::Kind::DescribeStripe(task)) => (&task.storage, task.block, task.generation),
        Some(v1::task::Kind::ListDescriptions(task)) => (&task.storage, task.after, 0),
        Some(v1::task::Kind::Scrub(_)) => return Err("a scrub does not refer to a single replica".to_owned()),
        None => return Err("unknown task kind".to_owned()),
    };
    let storage = proto::storage_id(storage, "Task.storage").map_err(|error| error.to_string())?;
    let block = proto::block_id(block, "Task.block").map_err(|error| error.to_string())?;
    let generation = GenStamp::new(generation);
    match &task.kind {
        Some(v1::task::Kind::Delete(task)) => Ok(TaskKey::Delete(storage, block, generation, task.due)),
        Some(v1::task::Kind::Copy(_)) => Ok(TaskKey::Copy(storage, block, generation)),
        Some(v1::task::Kind::Gather(_)) => Ok(TaskKey::Gather(storage, block, generation)),
        Some(v1::task::Kind::Check(_)) => Ok(TaskKey::Check(storage, block, generation)),
        Some(v1::task::Kind::EncodeStripe(_)) => Ok(TaskKey::EncodeStripe(storage, block, generation)),
        Some(v1::task::Kind::CheckStripe(_)) => Ok(TaskKey::CheckStripe(storage, block, generation)),
        Some(v1::task::Kind::DescribeStripe(_)) => Ok(TaskKey::Describe(storage, block, generation)),
        Some(v1::task::Kind::ListDescriptions(_)) => Ok(TaskKey::ListDescriptions(storage, block)),
        Some(v1::task::Kind::Offer(_)) => Ok(TaskKey::Offer(storage, block, generation)),
        Some(v1::task::Kind::End(task)) => Ok(TaskKey::End(storage, block, generation, ByteSize::new(task.length))),
        Some(v1::task::Kind::Scrub(_)) | None => Err("unknown task kind".to_owned()),
    }
}

/// Executes tasks until `stop` is cancelled: deletions sequentially, the others with limited concurrency.
pub(crate) async fn run(node: Arc<NodeContext>, receivers: TaskReceivers, stop: CancellationToken) {
    let TaskReceivers { mut deletes, mut copies, mut short_tasks, active_keys } = receivers;
    let copy_permits = Arc::new(Semaphore::new(node.settings.max_copies));
    let short_permits = Arc::new(Semaphore::new(SHORT_TASKS));
    let mut running_tasks = JoinSet::new();
    loop {
        tokio::select! {
            () = stop.cancelled() => break,
            Some(queued_task) = deletes.recv() => {
                // No check starts during a deletion, so one that cancels it either prevents it or finds the replica gone.
                let is_cancelled = !active_keys.lock().contains(&queued_task.key);
                if node.is_current(queued_task.term) && !is_cancelled {
                    let error = delete(&node, &queued_task.key).await.err();
                    node.add_result(v1::TaskResult { task: Some(queued_task.task), error, ..v1::TaskResult::default() });
                }
                release_key(&active_keys, &queued_task.key);
            }
            Some(_) = running_tasks.join_next() => {}
            Some((queued_task, permit)) = async {
                let permit = Arc::clone(&copy_permits).acquire_owned().await.expect("the semaphore is never closed");
                Some((copies.recv().await?, permit))
            } => {
                let node = Arc::clone(&node);
                let active_keys = Arc::clone(&active_keys);
                running_tasks.spawn(async move {
                    match &queued_task.task.kind {
                        Some(v1::task::Kind::Check(check)) => check_task(&node, &queued_task, check).await,
                        Some(v1::task::Kind::Gather(gather)) => gather_task(&node, &queued_task, gather).await,
                        Some(v1::task::Kind::EncodeStripe(task)) => {
                            stripe_task(&node, queued_task.term, coding::run_encode(&node, task)).await;
                        }
                        Some(v1::task::Kind::CheckStripe(task)) => {
                            stripe_task(&node, queued_task.term, coding::run_check(&node, task)).await;
                        }
                        Some(
                            v1::task::Kind::Copy(_)
                            | v1::task::Kind::Delete(_)
                            | v1::task::Kind::DescribeStripe(_)
                            | v1::task::Kind::ListDescriptions(_)
                            | v1::task::Kind::Offer(_)
                            | v1::task::Kind::End(_)
                            | v1::task::Kind::Scrub(_),
                        )
                        | None => copy_task(&node, &queued_task).await,
                    }
                    release_key(&active_keys, &queued_task.key);
                    drop(permit);
                });
            }
            Some((queued_task, permit)) = async {
                let permit = Arc::clone(&short_permits).acquire_owned().await.expect("the semaphore is never closed");
                Some((short_tasks.recv().await?, permit))
            } => {
                let node = Arc::clone(&node);
                let active_keys = Arc::clone(&active_keys);
                running_tasks.spawn(async move {
                    short_task(&node, queued_task, &active_keys).await;
                    drop(permit);
                });
            }
        }
    }
    running_tasks.shutdown().await;
}

async fn delete(node: &NodeContext, key: &TaskKey) -> Result<(), v1::Error> {
    let TaskKey::Delete(storage, block, generation, _) = *key else {
        unreachable!("the deletion queue holds only deletions");
    };
    let Some(volume) = node.volumes.get(&storage) else {
        return Err(proto::error(Code::NotFound, format!("storage {storage} is not on this node")));
    };
    let job_volume = Arc::clone(volume);
    match volume.disk.run(move || job_volume.delete(block, generation)).await {
        Ok(Ok(())) => {
            info!(%block, %generation, %storage, "replica deleted");
            Ok(())
        }
        Ok(Err(error)) => Err(proto::error(error.code(), error)),
        Err(error) => Err(proto::error(Code::Io, error)),
    }
}

/// Verifies a replica and reports the result. The leader decides how to handle a failure.
async fn check_task(node: &NodeContext, queued_task: &QueuedTask, check: &v1::CheckReplica) {
    let TaskKey::Check(storage, block, generation) = queued_task.key else {
        unreachable!("a check task has a check key");
    };
    if !node.is_current(queued_task.term) {
        return;
    }
    let length = ByteSize::new(check.length);
    let error = match node.volumes.get(&storage) {
        None => Some(proto::error(Code::Io, format!("storage {storage} is not on this node"))),
        Some(volume) => {
            let job_volume = Arc::clone(volume);
            let verify = if check.is_open { Volume::verify_visible } else { Volume::verify };
            match volume.disk.run(move || verify(&job_volume, block, generation, length)).await {
                Ok(Ok(())) => None,
                Ok(Err(error)) if error.is_damage() => Some(proto::error(Code::Corrupt, error)),
                Ok(Err(error)) => Some(proto::error(error.code(), error)),
                Err(error) => Some(proto::error(Code::Io, error)),
            }
        }
    };
    if let Some(error) = &error {
        warn!(%block, %generation, %storage, reason = error.message, "replica failed verification");
        // The usage of the volume still counts a replica that is gone.
        if let Some(volume) = node.volumes.get(&storage)
            && let Err(error) = crate::inventory::count(node, volume, Bucket::of(block)).await
        {
            warn!(%storage, %error, "cannot count the replicas of a bucket");
        }
    }
    node.add_result(v1::TaskResult { task: Some(queued_task.task.clone()), error, ..v1::TaskResult::default() });
}

async fn copy_task(node: &NodeContext, queued_task: &QueuedTask) {
    let Some(v1::task::Kind::Copy(task)) = &queued_task.task.kind else {
        unreachable!("expected a copy task");
    };
    if !node.is_current(queued_task.term) {
        return;
    }
    let (error, bad_sources) = match CopyTask::read(task) {
        Ok(copy) => {
            let outcome = copy::run(node, &copy).await;
            match &outcome.result {
                Ok(()) => {
                    info!(block = %copy.block, generation = %copy.generation, storage = %copy.storage, "replica copied")
                }
                Err((code, reason)) => {
                    warn!(block = %copy.block, generation = %copy.generation, %code, reason, "replica copy failed");
                }
            }
            let error = outcome.result.err().map(|(code, reason)| proto::error(code, reason));
            (error, outcome.bad_sources)
        }
        Err(error) => (Some(proto::error(Code::InvalidArgument, error)), Vec::new()),
    };
    let bad_sources = bad_sources.iter().map(|storage| storage.as_bytes().to_vec()).collect();
    node.add_result(v1::TaskResult {
        task: Some(queued_task.task.clone()),
        error,
        bad_sources,
        ..v1::TaskResult::default()
    });
}

async fn gather_task(node: &NodeContext, queued_task: &QueuedTask, task: &v1::GatherReplica) {
    if !node.is_current(queued_task.term) {
        return;
    }
    let (error, gathered) = match GatherTask::read(task) {
        Ok(gather) => {
            let GatherOutcome { result, bad } = gather::run(node, &gather).await;
            let block = gather.block;
            let storage = gather.storage;
            match &result {
                Ok(_) => info!(%block, %storage, parts = task.pieces.len(), "replica compacted"),
                Err((code, reason)) => warn!(%block, %storage, %code, reason, "replica compaction failed"),
            }
            let checksum = *result.as_ref().unwrap_or(&0);
            (result.err().map(|(code, reason)| proto::error(code, reason)), v1::Gathered { checksum, bad })
        }
        Err(error) => (Some(proto::error(Code::InvalidArgument, error)), v1::Gathered::default()),
    };
    let task = v1::GatherReplica { pieces: Vec::new(), key: None, content: Vec::new(), ..task.clone() };
    let task = Some(v1::Task { kind: Some(v1::task::Kind::Gather(task)) });
    node.add_result(v1::TaskResult { task, error, gathered: Some(gathered), ..v1::TaskResult::default() });
}

async fn stripe_task(node: &NodeContext, term: Term, work: impl Future<Output = v1::TaskResult>) {
    if node.is_current(term) {
        node.add_result(work.await);
    }
}

/// Runs a step of the recovery of a replica whose writer is lost, or a task on descriptions.
async fn short_task(node: &NodeContext, queued_task: QueuedTask, active_keys: &RunningTasks) {
    let QueuedTask { term, key, mut task } = queued_task;
    if !node.is_current(term) {
        return release_key(active_keys, &key);
    }
    let mut result = v1::TaskResult::default();
    let outcome = match (&key, &mut task.kind) {
        (&TaskKey::Offer(storage, block, generation), _) => {
            let offer = on_volume(node, storage, move |volume| volume.offer(block, generation)).await;
            offer.map(|TakeoverOffer { length, intact, reaches_sync_mark }| {
                result.offered =
                    Some(v1::Offered { length: length.get(), intact, reaches_sync_mark, has_all_syncs: false });
            })
        }
        (&TaskKey::End(storage, block, generation, length), Some(v1::task::Kind::End(end))) => {
            let checkpoint = end.journal_checkpoint;
            let finalization = on_volume(node, storage, move |volume| {
                volume.end(block, generation, length)?;
                checkpoint.map(|checkpoint| volume.journal_records(block, generation, checkpoint)).transpose()
            });
            finalization.await.map(|records| result.records = records.as_deref().map(journal_records))
        }
        (&TaskKey::Describe(storage, block, generation), Some(v1::task::Kind::DescribeStripe(describe))) => {
            match describe.description.take() {
                Some(description) => {
                    on_volume(node, storage, move |volume| volume.describe((block, generation), &description)).await
                }
                None => Err((Code::InvalidArgument, "the task has no description".to_owned())),
            }
        }
        (&TaskKey::ListDescriptions(storage, after), _) => {
            let page = on_volume(node, storage, move |volume| volume.descriptions(after)).await;
            page.map(|page| result.descriptions = Some(page))
        }
        _ => unreachable!("other tasks have queues of their own"),
    };
    match outcome {
        Ok(()) => info!(?key, offered = ?result.offered, "task finished"),
        Err((code, reason)) => {
            warn!(?key, %code, reason, "task failed");
            result.error = Some(proto::error(code, reason));
        }
    }
    // Release the key first, because the leader may order the next step as soon as it has the result.
    release_key(active_keys, &key);
    node.add_result(v1::TaskResult { task: Some(task), ..result });
}

fn journal_records(records: &[RecordHeader]) -> v1::JournalRecords {
    let (offsets, lengths) = records.iter().map(|record| (record.offset, record.length)).unzip();
    v1::JournalRecords { offsets, lengths, mtime: records.last().map_or(0, |last| last.mtime.signed_nanos()) }
}

async fn on_volume<T: Send + 'static>(
    node: &NodeContext,
    storage: StorageId,
    work: impl FnOnce(&Volume) -> Result<T, StoreError> + Send + 'static,
) -> Result<T, (Code, String)> {
    let Some(volume) = node.volumes.get(&storage) else {
        return Err((Code::NotFound, format!("storage {storage} is not on this node")));
    };
    let job_volume = Arc::clone(volume);
    match volume.disk.run(move || work(&job_volume)).await {
        Ok(result) => result.map_err(|error| (error.code(), error.to_string())),
        Err(error) => Err((Code::Io, error.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use types::InodeId;

    use super::*;

    #[test]
    fn check_cancels_only_the_deletions_of_its_replica() {
        let (senders, receivers) = queues();
        let add = |kind| assert!(senders.add(Term::new(1), v1::Task { kind: Some(kind) }));
        let block = |number| Some(BlockId::new(InodeId::new(7), number).into());
        for number in 0..3 {
            add(v1::task::Kind::Delete(v1::DeleteReplica {
                storage: vec![1; 16],
                block: block(number),
                generation: 2,
                due: 5,
            }));
        }
        for (number, cancels_deletion) in [(0, false), (1, true)] {
            let storage = vec![1; 16];
            add(v1::task::Kind::Check(v1::CheckReplica {
                storage,
                block: block(number),
                generation: 3,
                length: 1,
                cancels_deletion,
                is_open: false,
            }));
        }
        let deleted_block =
            |key: &TaskKey| if let TaskKey::Delete(_, block, ..) = key { Some(block.number()) } else { None };
        assert_eq!(receivers.active_keys.lock().iter().filter_map(deleted_block).collect::<Vec<_>>(), [0, 2]);
    }
}
