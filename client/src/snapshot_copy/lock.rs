//! Keeps two restores or mirrors from writing to the same directory at once.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use types::{Code, InodeId, SessionId};

use super::attributes::make_writable;
use super::progress::TransferProgress;
use super::refusal;
use crate::client::Client;
use crate::model::error::Error;
use crate::model::lock::{LockFamily, LockKind, LockRequest};
use crate::model::options::AttrChange;

/// The offset of the byte that is locked, chosen to avoid the locks of applications.
const LOCKED_BYTE: u64 = u64::MAX - 1;
/// The time to wait beyond the session timeout, after which the lock of a killed process is released.
const EXPIRY_MARGIN: Duration = Duration::from_secs(10);

static NEXT_OWNER: AtomicU64 = AtomicU64::new(1 << 62);

fn request_of(owner: u64) -> LockRequest {
    LockRequest {
        owner,
        family: LockFamily::Ranges,
        first: LOCKED_BYTE,
        last: LOCKED_BYTE,
        kind: Some(LockKind::Write),
        pid: std::process::id(),
    }
}

/// Returns whether a transfer is writing to a directory. A killed one counts until its session expires.
pub(super) async fn is_held(client: &Client, directory: InodeId) -> Result<bool, Error> {
    Ok(client.test_lock(directory, request_of(NEXT_OWNER.fetch_add(1, Ordering::Relaxed))).await?.is_some())
}

/// Runs `work` under the lock of a directory, with a client whose changes fail if the lock is lost.
pub(super) async fn with_lock<T>(
    client: &Client,
    directory: InodeId,
    path: &[u8],
    progress: &TransferProgress,
    work: impl AsyncFnOnce(&Client) -> Result<T, Error>,
) -> Result<T, Error> {
    let owner = NEXT_OWNER.fetch_add(1, Ordering::Relaxed);
    let request = request_of(owner);
    let session = match try_lock(client, directory, request).await {
        Err(error) if error.code() == Code::LockConflict => {
            let timeout = client.defaults().session_timeout + EXPIRY_MARGIN;
            progress.set_lock_wait(Some(timeout));
            let lock_result = client.lock_wait(directory, request, tokio::time::sleep(timeout)).await;
            progress.set_lock_wait(None);
            match lock_result {
                Err(error) if error.code() == Code::Interrupted => {
                    let message = "another mirror or restore is writing to it; stop that one first".to_owned();
                    return Err(refusal("lock", path, Code::LockConflict, message));
                }
                // The other transfer has ended, and has made the directory read-only again.
                Err(error) if error.code() == Code::Denied => try_lock(client, directory, request).await?,
                lock_result => lock_result?,
            }
        }
        lock_result => lock_result.map_err(|error| error.about(String::from_utf8_lossy(path)))?,
    };
    let locked_client = client.under_session(session);
    let result = work(&locked_client).await;
    let release_result = locked_client.release_locks(directory, owner).await;
    result.and_then(|value| release_result.map(|()| value))
}

/// Takes the lock without waiting. This needs write permission, so a read-only directory that the user owns is made
/// writable temporarily.
async fn try_lock(client: &Client, directory: InodeId, request: LockRequest) -> Result<SessionId, Error> {
    let denial = match client.lock(directory, request).await {
        Err(error) if error.code() == Code::Denied => error,
        lock_result => return lock_result,
    };
    let attributes = client.lstat(directory).await?;
    if attributes.uid != client.acting_user().uid {
        return Err(denial);
    }
    make_writable(client, &attributes).await?;
    let lock_result = client.lock(directory, request).await;
    client.set_attr(directory, AttrChange { mode: Some(attributes.mode), ..AttrChange::default() }).await?;
    lock_result
}
