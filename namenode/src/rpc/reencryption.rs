//! Serves `fs encrypt`: walks a tree, and brings its files under the active version of a key, one group at a time.
//!
//! 1. The work ends with the call, and stores nothing of its own. The rows show what is left, so a repeated call
//!    rewrites only that.
//! 2. Clients supply no bytes, so versions under object lock can be rewritten.
//! 3. A file counts as done only when the state shows that all its content is under the key.

mod group;
mod key_rule;
mod report;

use std::sync::Arc;
use std::time::Duration;

use encryption::KeyId;
use namespace::command::PathRef;
use namespace::named_key;
use namespace::query::{FileWalk, VersionedKey};
use proto::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tracing::info;
use types::InodeId;

use super::ServiceContext;
use super::jobs::NOT_FINALIZED;
use super::streaming::{QUEUE_CAPACITY, query_status};
use group::FileGroup;
use key_rule::KeyRule;
use report::{ProgressReporter, check_may_continue};

/// The number of files from which a group is complete.
const GROUP_SIZE: usize = 256;
/// How long a call waits for an earlier one, which may not have noticed yet that its client is gone.
const PREDECESSOR_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) type ReencryptBatches = ReceiverStream<Result<v1::ReencryptBatch, Status>>;

/// Describes a request, which has not been validated, for the audit log.
pub(super) fn audit_subject(place: &PathRef, key_name: Option<&str>) -> String {
    let base =
        if place.base == InodeId::ROOT && !place.path.is_empty() { String::new() } else { place.base.to_string() };
    let key = key_name.unwrap_or("the keys of the directories");
    format!("{base}{:.4096}: {key:.limit$}", String::from_utf8_lossy(&place.path), limit = named_key::MAX_NAME)
}

/// Starts the work. Without `key_name`, `rule` decides between the key of each file and that of its directory.
pub(super) async fn start(
    service: &Arc<ServiceContext>,
    place: PathRef,
    key_name: Option<String>,
    rule: v1::FileKeyRule,
) -> Result<ReencryptBatches, Status> {
    if service.state.progress.level.get() < named_key::SINCE {
        return Err(Status::failed_precondition(NOT_FINALIZED));
    }
    let (walk, key) = service.read(move |service| Ok(prepare(service, &place, key_name.as_deref()))).await??;
    let guard = tokio::time::timeout(PREDECESSOR_TIMEOUT, service.leader.rewrites.caller.clone().lock_owned()).await;
    let guard =
        guard.map_err(|_| Status::resource_exhausted("another fs encrypt is in progress; wait for it to finish"))?;
    let (batches, stream) = mpsc::channel(QUEUE_CAPACITY);
    let service = service.clone();
    service.lifetime.tasks.clone().spawn_blocking(move || {
        if let Err(status) = run(&service, walk, KeyRule::new(key, rule), ProgressReporter::new(&service, &batches)) {
            info!(reason = status.message(), "encryption of existing files aborted");
            // The client may have disconnected.
            let _ = batches.try_send(Err(status));
        }
        drop(guard);
    });
    Ok(ReceiverStream::new(stream))
}

fn prepare(
    service: &ServiceContext,
    place: &PathRef,
    key_name: Option<&str>,
) -> Result<(FileWalk, Option<KeyId>), Status> {
    check_may_continue(service)?;
    let guard = service.state.store.state();
    let state = guard.snapshot();
    let walk = FileWalk::new(&state, place).map_err(query_status)?;
    let key = key_name.map(|name| VersionedKey::named(&state, &*service.keyring, name));
    Ok((walk, key.transpose().map_err(query_status)?.map(|active| active.key)))
}

fn run(
    service: &ServiceContext,
    mut walk: FileWalk,
    rule: KeyRule,
    mut reporter: ProgressReporter<'_>,
) -> Result<(), Status> {
    let mut files = Vec::new();
    while !walk.is_done() {
        files.extend(walk.step(&service.state.store.state().snapshot_for_scan()).map_err(query_status)?);
        reporter.poll()?;
        if files.len() >= GROUP_SIZE || walk.is_done() {
            FileGroup::new(service, rule, std::mem::take(&mut files)).encrypt(&mut reporter)?;
        }
    }
    reporter.finish(walk.top())
}
