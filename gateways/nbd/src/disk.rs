//! A file that is open as a disk. All connections to an export share it, so a flush on one covers the writes of all.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use client::{Client, LockKind};
use nonpoison::Mutex;
use tokio_util::sync::CancellationToken;
use tracing::warn;
use types::{ByteSize, InodeId, Path};
use write_back::{AttributeCache, BufferedFile, CacheTicket, Outage, SessionRenewal as _, WriteBack, WriteOrigin};

use crate::error::ExportError;
use crate::lease::{DiskLease, DiskLock};
use crate::protocol::allocation::{self, AllocationExtent};
use crate::protocol::failure::{ErrorCode, RequestError};

/// The maximum number of bytes that a disk buffers for writing.
const BUFFER_SIZE: u64 = 256 << 20;
/// The size of the chunks in which a write is buffered, so that it never waits for a large share of the buffer.
const CHUNK_SIZE: usize = 1 << 20;
/// The time after which the block map is fetched again, to find replicas that have moved.
const BLOCK_MAP_LIFETIME: Duration = Duration::from_secs(5);
/// The minimum number of extents per fetch. Adjacent ones are merged, so one reply extent may need several.
const MIN_FETCHED_EXTENTS: u32 = 64;

/// The settings that all disks of a server share.
#[derive(Debug)]
pub(crate) struct DiskContext {
    pub(crate) client: Client,
    pub(crate) read_only: bool,
    pub(crate) timeout: Duration,
    /// Cancelled when a lease is lost.
    pub(crate) fenced: CancellationToken,
}

impl DiskContext {
    pub(crate) fn is_read_only(&self, inode: InodeId) -> bool {
        self.read_only || client::is_in_snapshot(inode)
    }
}

/// A failed operation on a disk.
#[derive(Debug, Clone)]
pub(crate) enum DiskError {
    /// The same operation may succeed later.
    Temporary(RequestError),
    Permanent(RequestError),
}

impl From<&write_back::Error> for DiskError {
    fn from(error: &write_back::Error) -> Self {
        let is_full = matches!(error.cause().class().errno(), libc::ENOSPC | libc::EDQUOT);
        let reply = RequestError::new(if is_full { ErrorCode::NoSpace } else { ErrorCode::Io }, error);
        if error.is_temporary() { Self::Temporary(reply) } else { Self::Permanent(reply) }
    }
}

/// An open disk. Its operations can be cancelled.
#[derive(Debug)]
pub(crate) struct Disk {
    pub(crate) path: Path,
    pub(crate) inode: InodeId,
    /// The time after which a request fails.
    pub(crate) timeout: Duration,
    client: Client,
    engine: Arc<WriteBack>,
    file: Arc<BufferedFile>,
    /// The lease; `None` for a file in a snapshot, which cannot change.
    lease: Option<Arc<DiskLease>>,
    /// The latest data loss. The engine reports it only once, but flushes must fail on every connection.
    loss: Mutex<Option<DiskError>>,
}

impl Disk {
    /// Opens and locks a file. With `wait`, it waits for a conflicting lock to be released.
    pub(crate) async fn open(
        context: &DiskContext,
        path: Path,
        inode: InodeId,
        wait: bool,
    ) -> Result<Self, ExportError> {
        let client = context.client.clone();
        let mut lease = None;
        if !client::is_in_snapshot(inode) {
            let kind = if context.read_only { LockKind::Read } else { LockKind::Write };
            let lock = DiskLock { client: client.clone(), path: path.clone(), inode, kind };
            lease = Some(Arc::new(DiskLease::acquire(lock, wait, context.fenced.clone()).await?));
        }
        let attributes = match (client.stat(inode).await, &lease) {
            (Err(error), Some(lease)) => {
                lease.release().await;
                return Err(error.into());
            }
            (attributes, _) => attributes?,
        };
        let tickets = Arc::new(TicketCounter::default());
        let engine =
            WriteBack::new(&client, tickets, Outage::new(&client), ByteSize::new(BUFFER_SIZE), context.timeout);
        if let Some(lease) = &lease {
            engine.renew_sessions_with(lease.clone());
        }
        engine.report_as(reporter(&path).into());
        let file = engine.open(attributes);
        Ok(Self { path, inode, timeout: context.timeout, client, engine, file, lease, loss: Mutex::new(None) })
    }

    /// Returns the last known size.
    pub(crate) fn size(&self) -> u64 {
        self.file.length()
    }

    /// Returns the size for a new connection. The file may have been resized or restored, which also outdates the block map.
    pub(crate) async fn current_size(&self) -> Result<u64, client::Error> {
        Ok(self.file.update_attributes(self.client.stat(self.inode).await?).length.get())
    }

    /// Accepts writes again after a failure. No connection may exist. A loss that no flush has reported yet is kept.
    pub(crate) fn clear_failure(&self) {
        self.file.clear_failure();
        *self.loss.lock() = None;
    }

    /// Fails unless this server may acknowledge a request that has just completed.
    pub(crate) async fn check_lease(&self) -> Result<(), DiskError> {
        let Some(lease) = &self.lease else { return Ok(()) };
        lease.check(self.file.last_commit()).await.map_err(|error| self.convert_error(&error.into()))
    }

    pub(crate) async fn read(&self, offset: u64, length: u32) -> Result<Bytes, DiskError> {
        let data = self.file.read(offset, length).await.map_err(|error| self.convert_error(&error))?;
        if data.len() < length as usize {
            let error = RequestError::new(ErrorCode::Io, "the file was truncated while it was served");
            return Err(DiskError::Permanent(error));
        }
        Ok(data)
    }

    pub(crate) async fn write(&self, offset: u64, data: &Bytes) -> Result<(), DiskError> {
        let origin = self.begin_change().await;
        for start in (0..data.len()).step_by(CHUNK_SIZE) {
            let chunk = data.slice(start..data.len().min(start + CHUNK_SIZE));
            self.file.write(offset + start as u64, &chunk, origin).await.map_err(|error| self.convert_error(&error))?;
        }
        Ok(())
    }

    pub(crate) async fn write_zeros(&self, offset: u64, length: u32) -> Result<(), DiskError> {
        let length = length as usize;
        let zeros = Bytes::from(vec![0; length.min(CHUNK_SIZE)]);
        for start in (0..length).step_by(CHUNK_SIZE) {
            self.write(offset + start as u64, &zeros.slice(..CHUNK_SIZE.min(length - start))).await?;
        }
        Ok(())
    }

    pub(crate) async fn punch(&self, offset: u64, length: u32) -> Result<(), DiskError> {
        let origin = self.begin_change().await;
        self.file
            .write_hole(offset..offset + u64::from(length), origin)
            .await
            .map_err(|error| self.convert_error(&error))
    }

    /// Makes all completed writes durable.
    pub(crate) async fn flush(&self) -> Result<(), DiskError> {
        let synced = self.file.sync().await.map_err(|error| self.convert_error(&error));
        let mut loss = self.loss.lock();
        if let Err(error) = self.engine.losses().barrier() {
            *loss = Some(self.convert_error(&error));
        }
        loss.clone().map_or(synced, Err)
    }

    /// Describes a prefix of a range in at most `max_extents` extents.
    pub(crate) async fn allocation(
        &self,
        offset: u64,
        length: u32,
        max_extents: usize,
    ) -> Result<Vec<AllocationExtent>, DiskError> {
        let limit = u32::try_from(max_extents).unwrap_or(u32::MAX).max(MIN_FETCHED_EXTENTS);
        let range = offset..offset + u64::from(length);
        let map = self.file.data_map(range, limit).await.map_err(|error| self.convert_error(&error))?;
        let mut extents = allocation::describe(offset..map.end, &map.data, true);
        extents.truncate(max_extents);
        Ok(extents)
    }

    /// Waits without a timeout until all writes are stored or refused.
    pub(crate) async fn wait_until_stored(&self) {
        self.file.wait_until_stored().await;
    }

    /// Resolves while the cluster refuses buffered writes for a cause that needs an operator.
    pub(crate) async fn blocked(&self) {
        self.file.blocked().await;
    }

    pub(crate) fn is_blocked(&self) -> bool {
        self.file.is_blocked()
    }

    /// Stores the buffered writes and releases the lock. Returns whether all writes were stored.
    pub(crate) async fn close(&self) -> bool {
        let is_complete = self.engine.drain().await == 0;
        if !is_complete {
            warn!(path = %self.path, "some writes after the last flush were not stored");
            self.engine.losses().publish(&self.client, &reporter(&self.path)).await;
        }
        if let Some(lease) = &self.lease {
            lease.release().await;
        }
        is_complete
    }

    async fn begin_change(&self) -> WriteOrigin {
        if let Some(lease) = &self.lease {
            lease.wait_for_predecessor().await;
        }
        WriteOrigin { clear_suid: false, session: self.lease.as_ref().map(|lease| lease.session()) }
    }

    /// Converts an error of the engine, and fences the server if the session has ended.
    fn convert_error(&self, error: &write_back::Error) -> DiskError {
        if let Some(lease) = &self.lease {
            lease.observe(error.cause().class().code());
        }
        error.into()
    }
}

/// Returns the name under which lost writes are reported to the leader.
fn reporter(path: &Path) -> String {
    format!("nbd:{path}")
}

/// The cache interface of a file that only this server changes.
#[derive(Debug, Default)]
struct TicketCounter(AtomicU64);

impl AttributeCache for TicketCounter {
    fn ticket(&self) -> CacheTicket {
        CacheTicket(self.0.fetch_add(1, Ordering::Relaxed))
    }

    fn is_fresh(&self, _: InodeId, _: CacheTicket) -> bool {
        false
    }

    fn is_outdated(&self, _: InodeId, _: CacheTicket) -> bool {
        false
    }

    fn unwatched_lifetime(&self) -> Duration {
        BLOCK_MAP_LIFETIME
    }

    fn invalidate_attributes(&self, _: InodeId) {}
}

#[cfg(test)]
mod tests {
    use types::{Code, Reason};
    use write_back::Cause;

    use super::*;

    #[test]
    fn engine_error_determines_the_errno_and_the_retry() {
        for (cause, expected) in [
            (Cause::Refused(Reason::SpaceQuota.into()), (ErrorCode::NoSpace, "permanent")),
            (Cause::Refused(Code::SessionExpired.into()), (ErrorCode::Io, "permanent")),
            (Cause::Blocked(Code::NoDatanodes.into()), (ErrorCode::NoSpace, "temporary")),
            (Cause::Blocked(Reason::SafeMode.into()), (ErrorCode::Io, "temporary")),
            (Cause::Stalled, (ErrorCode::Io, "temporary")),
        ] {
            let outcome = match DiskError::from(&write_back::Error::from(cause)) {
                DiskError::Temporary(error) => (error.code, "temporary"),
                DiskError::Permanent(error) => (error.code, "permanent"),
            };
            assert_eq!(outcome, expected, "{cause:?}");
        }
    }
}
