//! Scans the state for everything that depends on a key.

use std::sync::Arc;
use std::time::Instant;

use encryption::KeyId;
use namespace::named_key::NamedKeyRow;
use namespace::query::{self, KeyUse, KeyUses};
use namespace::view::ViewError;
use proto::v1;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::{find, messages};
use crate::rpc::ServiceContext;
use crate::rpc::streaming::{PROGRESS_INTERVAL, QUEUE_CAPACITY, require_leader, send};

/// The maximum number of uses in one message. A path may have 4 KiB.
const BATCH: usize = 256;

pub(in crate::rpc) type KeyUseBatches = ReceiverStream<Result<v1::KeyUseBatch, Status>>;

/// The result of a scan.
pub(super) struct UseCounts {
    pub(super) totals: KeyUses,
    /// The number of the uses that the caller has selected.
    pub(super) selected: u64,
    /// The number of those that object lock retains.
    pub(super) locked: u64,
    /// The revision of the key in the scanned state.
    pub(super) revision: u64,
}

struct ScanFailure(Status);

impl From<ViewError> for ScanFailure {
    fn from(error: ViewError) -> Self {
        Self(Status::data_loss(error.to_string()))
    }
}

pub(in crate::rpc) async fn count_uses(
    service: &Arc<ServiceContext>,
    name: &str,
) -> Result<v1::CountKeyUsesReply, Status> {
    Ok(messages::totals(count(service, find(service, name)?.id, |_| false).await?.totals))
}

pub(super) async fn count(
    service: &Arc<ServiceContext>,
    key: KeyId,
    is_selected: impl Fn(&KeyUse) -> bool + Send + 'static,
) -> Result<UseCounts, Status> {
    let permit = begin_scan(service)?;
    let count = move |service: &ServiceContext| {
        let (mut selected, mut locked) = (0, 0);
        let result = scan(service, key, permit, |uses| {
            for found in uses.iter().filter(|found| is_selected(found)) {
                selected += 1;
                locked += u64::from(found.is_locked);
            }
            Ok(())
        });
        Ok(result.map(|(totals, revision)| UseCounts { totals, selected, locked, revision }))
    };
    service.read(count).await?
}

pub(in crate::rpc) fn list_uses(service: &Arc<ServiceContext>, name: &str) -> Result<KeyUseBatches, Status> {
    require_leader(service)?;
    let key = find(service, name)?.id;
    let permit = begin_scan(service)?;
    let (batches, stream) = mpsc::channel(QUEUE_CAPACITY);
    let service = service.clone();
    service.lifetime.tasks.clone().spawn_blocking(move || {
        let mut unsent = Vec::new();
        let mut last_sent = Instant::now();
        let result = scan(&service, key, permit, |uses| {
            unsent.extend(uses.into_iter().map(messages::key_use));
            while unsent.len() >= BATCH || last_sent.elapsed() >= PROGRESS_INTERVAL {
                let uses = unsent.drain(..unsent.len().min(BATCH)).collect();
                send(&service, &batches, v1::KeyUseBatch { uses, totals: None })?;
                last_sent = Instant::now();
            }
            Ok(())
        });
        let last = result.map(|(totals, _)| v1::KeyUseBatch { uses: unsent, totals: Some(messages::totals(totals)) });
        if let Err(status) = last.and_then(|batch| send(&service, &batches, batch)) {
            // The client may have disconnected.
            let _ = batches.try_send(Err(status));
        }
    });
    Ok(ReceiverStream::new(stream))
}

fn begin_scan(service: &ServiceContext) -> Result<OwnedSemaphorePermit, Status> {
    let permit = service.lifetime.checks.clone().try_acquire_owned();
    permit.map_err(|_| Status::resource_exhausted("another check is in progress; wait for it to finish"))
}

/// Returns the totals, and the revision of the key in the same state. It ends with the leadership, because it keeps the store open.
fn scan(
    service: &ServiceContext,
    key: KeyId,
    _permit: OwnedSemaphorePermit,
    mut report: impl FnMut(Vec<KeyUse>) -> Result<(), Status>,
) -> Result<(KeyUses, u64), Status> {
    let store = service.state.store.state();
    let state = store.snapshot_for_scan();
    let mut report = |uses| require_leader(service).and_then(|()| report(uses)).map_err(ScanFailure);
    let totals = query::key_uses(&state, key, service.now(), &mut report);
    let result = totals.and_then(|totals| Ok((totals, NamedKeyRow::load(&state, key)?.revision())));
    result.map_err(|ScanFailure(status)| status)
}
