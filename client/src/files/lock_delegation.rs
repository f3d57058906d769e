//! The task that requests a lock delegation, holds it and returns it. See `docs/decisions/0118-lock-delegations.md`.
//!
//! Both requests move the locks, so their outcome must be known: they have no timeout, and no caller can cancel them.

use std::sync::Arc;
use std::time::Duration;

use proto::v1;
use proto::v1::op::Kind as Op;
use tokio::sync::OwnedMutexGuard;
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};
use types::lock_delegation::DelegatedLockTable;
use types::{Code, InodeId};

use crate::metadata::locked_files::{FileLockState, LockDelegation, LockedFile};
use crate::metadata::{Metadata, NO_DEADLINE, Scope, clock};
use crate::model::error::Fault;

/// The time without a request after which a delegation is returned.
const IDLE_TIMEOUT: Duration = Duration::from_secs(4);
/// The delay between a refusal and the next request for a delegation.
const REFUSAL_PAUSE: Duration = Duration::from_secs(10);
/// The delay between a return and the next request for a delegation. It exceeds the retry interval of blocked requests.
const RETURN_PAUSE: Duration = Duration::from_secs(1);
/// The interval at which a refused return is repeated.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn run(
    metadata: Metadata,
    inode: InodeId,
    file: Arc<LockedFile>,
    mut state: OwnedMutexGuard<FileLockState>,
) {
    let metadata = metadata.with_op_timeout(NO_DEADLINE);
    // A recall can arrive before the reply.
    let mut recalls = file.recalls.subscribe();
    let confirmed_at = clock::now();
    let table = match request(&metadata, inode).await {
        Ok(table) => table,
        Err(fault) => {
            debug!(%inode, %fault, "the locks of a file are not delegated");
            return state.demand.pause_until(clock::now() + REFUSAL_PAUSE);
        }
    };
    let session = table.session();
    let ended = CancellationToken::new();
    let _end_guard = ended.clone().drop_guard();
    state.delegation =
        Some(LockDelegation { table, confirmed_at, used_at: clock::now(), refreshed: Arc::default(), ended });
    drop(state);
    tokio::select! {
        _ = recalls.changed() => {}
        () = metadata.session_ended(session) => {}
        () = wait_until_idle(&file) => {}
    }
    let mut state = file.state.lock().await;
    let delegation = state.delegation.take().expect("only this task ends the delegation");
    tokio::select! {
        biased;
        () = metadata.session_ended(session) => {}
        () = return_locks(&metadata, inode, &delegation.table) => {}
    }
    state.demand.pause_until(clock::now() + RETURN_PAUSE);
}

async fn request(metadata: &Metadata, inode: InodeId) -> Result<DelegatedLockTable, Fault> {
    let op = Op::DelegateLocks(v1::DelegateLocks { inode: inode.get() });
    let (reply, session) = metadata.call(op, Scope::Update).await?;
    let v1::reply::Result::DelegatedLocks(granted) = &reply else { return Err(Metadata::unexpected(&reply)) };
    let locks: Option<Vec<_>> = granted.locks.iter().map(|lock| (*lock).try_into().ok()).collect();
    locks.and_then(|locks| DelegatedLockTable::new(session, &locks).ok()).ok_or_else(|| Metadata::unexpected(&reply))
}

async fn wait_until_idle(file: &LockedFile) {
    let mut idle_time = Duration::ZERO;
    while idle_time < IDLE_TIMEOUT {
        tokio::time::sleep(IDLE_TIMEOUT - idle_time).await;
        let state = file.state.lock().await;
        idle_time = state.delegation.as_ref().map_or(IDLE_TIMEOUT, |delegation| clock::now() - delegation.used_at);
    }
}

async fn return_locks(metadata: &Metadata, inode: InodeId, table: &DelegatedLockTable) {
    let op = Op::ReturnLocks(v1::ReturnLocks { inode: inode.get(), locks: table.locks().map(Into::into).collect() });
    while let Err(fault) = metadata.call(op.clone(), Scope::Lease(table.session())).await {
        if fault.code() == Code::LeaseLost {
            return warn!(%inode, %fault, "the cluster has lost a lock delegation; was it restored from a backup?");
        }
        debug!(%inode, %fault, "cannot return the locks of a file");
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}
