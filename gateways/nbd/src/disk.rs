//! A file that is open as a disk. All connections to an export share it, so a flush on one covers the writes of all.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use client::{Client, HandleOptions, LockFamily, LockKind, LockRequest};
use nonpoison::Mutex;
use tokio::sync::{RwLock, RwLockReadGuard};
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};
use types::{ByteSize, Code, InodeId, Path, SessionId};
use write_back::{AttributeCache, BufferedFile, Losses, Outage, Ticket, WriteBack, WriteOrigin};

use crate::error::ExportError;
use crate::lease::DiskLease;
use crate::protocol::allocation::{self, AllocationExtent};
use crate::protocol::failure::{ErrorCode, RequestError};

/// The most written bytes that a disk buffers.
const BUFFER: u64 = 256 << 20;
/// Writes are buffered in pieces of this size, so that none waits for a large share of the buffer.
const PIECE: usize = 1 << 20;
/// The time after which the block map is fetched again, to find replicas that have moved.
const BLOCK_MAP_LIFETIME: Duration = Duration::from_secs(5);
const LOCK_OWNER: u64 = 1;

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

/// An open disk.
#[derive(Debug)]
pub(crate) struct Disk {
    pub(crate) path: Path,
    pub(crate) inode: InodeId,
    client: Client,
    tickets: Arc<TicketCounter>,
    engine: Arc<WriteBack>,
    file: Arc<BufferedFile>,
    /// A file in a snapshot cannot change, and needs no lock.
    lease: Option<DiskLease>,
    /// The engine requires that no write runs during a punch.
    changes: RwLock<()>,
    /// The engine reports lost data once, but every connection must learn of it.
    loss: Mutex<Option<RequestError>>,
}

impl Disk {
    /// Opens and locks a file. With `wait`, it waits for a conflicting lock to be released.
    pub(crate) async fn open(
        context: &DiskContext,
        path: Path,
        inode: InodeId,
        wait: bool,
    ) -> Result<Self, ExportError> {
        let mut client = context.client.clone();
        let mut lease = None;
        if !client::is_in_snapshot(inode) {
            let options = HandleOptions { read: true, write: !context.read_only, create: None };
            let (_, session) = client.open_handle(inode, options).await?;
            client = client.under_session(session);
            let kind = if context.read_only { LockKind::Read } else { LockKind::Write };
            if let Err(error) = lock(&client, &path, inode, kind, wait).await {
                release(&client, inode, session).await;
                return Err(error);
            }
            lease = Some(DiskLease::new(client.clone(), session, context.fenced.clone()));
        }
        let attributes = match (client.stat(inode).await, &lease) {
            (Err(error), Some(lease)) => {
                release(&client, inode, lease.session()).await;
                return Err(error.into());
            }
            (attributes, _) => attributes?,
        };
        let tickets = Arc::new(TicketCounter::default());
        let engine =
            WriteBack::new(&client, tickets.clone(), Outage::new(&client), ByteSize::new(BUFFER), context.timeout);
        tokio::spawn(Losses::publish_periodically(
            Arc::downgrade(engine.losses()),
            client.clone(),
            reporter(&path).into(),
        ));
        let file = engine.open(attributes);
        Ok(Self { path, inode, client, tickets, engine, file, lease, changes: RwLock::new(()), loss: Mutex::new(None) })
    }

    /// Returns the last known size.
    pub(crate) fn size(&self) -> u64 {
        self.file.length()
    }

    /// Returns the size for a new connection. The file may have been resized since it was opened.
    pub(crate) async fn current_size(&self) -> Result<u64, client::Error> {
        if self.client.stat(self.inode).await?.length.get() != self.size() {
            let ticket = self.tickets.ticket();
            let reader = self.client.open(self.inode).await?;
            self.file.update_attributes(reader.attributes().clone());
            self.file.opened(Some(reader), ticket);
        }
        Ok(self.size())
    }

    /// Accepts writes again after a failure. No connection may exist. A loss that no flush has reported yet is kept.
    pub(crate) fn clear_failure(&self) {
        self.file.clear_failure();
        *self.loss.lock() = None;
    }

    /// Fails unless this server may acknowledge a request that has just completed.
    pub(crate) async fn check_lease(&self) -> Result<(), RequestError> {
        let Some(lease) = &self.lease else { return Ok(()) };
        lease.check().await.map_err(|error| RequestError::new(ErrorCode::Io, error))
    }

    pub(crate) async fn read(&self, offset: u64, length: u32) -> Result<Bytes, RequestError> {
        let data = self.file.read(offset, length).await.map_err(|error| self.failed(&error))?;
        if data.len() < length as usize {
            return Err(RequestError::new(ErrorCode::Io, "the file was truncated while it was served"));
        }
        Ok(data)
    }

    pub(crate) async fn write(&self, offset: u64, data: Bytes) -> Result<(), RequestError> {
        let _shared = self.begin_write().await;
        let origin = WriteOrigin { clear_suid: false, session: self.lease.as_ref().map(DiskLease::session) };
        for start in (0..data.len()).step_by(PIECE) {
            let piece = data.slice(start..data.len().min(start + PIECE));
            self.file.write(offset + start as u64, &piece, origin).await.map_err(|error| self.failed(&error))?;
        }
        Ok(())
    }

    pub(crate) async fn write_zeros(&self, offset: u64, length: u32) -> Result<(), RequestError> {
        let length = length as usize;
        let zeros = Bytes::from(vec![0; length.min(PIECE)]);
        for start in (0..length).step_by(PIECE) {
            self.write(offset + start as u64, zeros.slice(..PIECE.min(length - start))).await?;
        }
        Ok(())
    }

    pub(crate) async fn punch(&self, offset: u64, length: u32) -> Result<(), RequestError> {
        if length == 0 {
            return Ok(());
        }
        drop(self.begin_write().await);
        let _exclusive = self.changes.write().await;
        self.file.punch(offset, length.into(), false).await.map_err(|error| self.failed(&error))
    }

    /// Makes all completed writes durable.
    pub(crate) async fn flush(&self) -> Result<(), RequestError> {
        let synced = self.file.sync().await.map_err(|error| self.failed(&error));
        let mut loss = self.loss.lock();
        if let Err(error) = self.engine.losses().barrier() {
            *loss = Some(self.failed(&error));
        }
        loss.clone().map_or(synced, Err)
    }

    pub(crate) async fn allocation(&self, offset: u64, length: u32) -> Result<Vec<AllocationExtent>, RequestError> {
        let map = self.file.extents(offset, u32::MAX).await.map_err(|error| self.failed(&error))?;
        Ok(allocation::describe(offset..offset + u64::from(length), &map.data, !map.more))
    }

    /// Waits without a timeout until all writes are stored or refused.
    pub(crate) async fn wait_until_stored(&self) {
        self.file.wait_until_stored().await;
    }

    /// Stores the buffered writes and releases the lock. Returns whether all writes were stored.
    pub(crate) async fn close(&self) -> bool {
        let is_complete = self.engine.drain().await == 0;
        if !is_complete {
            warn!(path = %self.path, "some writes after the last flush were not stored");
            self.engine.losses().publish(&self.client, &reporter(&self.path)).await;
        }
        if let Some(lease) = &self.lease {
            release(&self.client, self.inode, lease.session()).await;
        }
        is_complete
    }

    async fn begin_write(&self) -> RwLockReadGuard<'_, ()> {
        if let Some(lease) = &self.lease {
            lease.wait_for_predecessor().await;
        }
        self.changes.read().await
    }

    /// Converts an error of the engine, and fences the server if the session has ended.
    fn failed(&self, error: &write_back::Error) -> RequestError {
        let class = error.cause().class();
        if let Some(lease) = &self.lease {
            lease.observe(class.code());
        }
        let is_full = matches!(class.errno(), libc::ENOSPC | libc::EDQUOT | libc::EFBIG);
        RequestError::new(if is_full { ErrorCode::NoSpace } else { ErrorCode::Io }, error)
    }
}

/// Returns the name under which lost writes are reported to the leader.
fn reporter(path: &Path) -> String {
    format!("nbd:{path}")
}

/// Acquires locks of both families, because programs on a mount use either.
async fn lock(client: &Client, path: &Path, inode: InodeId, kind: LockKind, wait: bool) -> Result<(), ExportError> {
    for family in [LockFamily::Whole, LockFamily::Ranges] {
        let request = LockRequest {
            owner: LOCK_OWNER,
            family,
            first: 0,
            last: u64::MAX,
            kind: Some(kind),
            pid: std::process::id(),
        };
        let locked = if wait {
            client.lock_wait(inode, request, std::future::pending()).await
        } else {
            client.lock(inode, request).await
        };
        let Err(error) = locked else { continue };
        if error.code() == Code::LockConflict
            && let Some(held) = client.test_lock(inode, request).await?
        {
            return Err(ExportError::InUse { path: path.clone(), session: held.session, pid: held.pid });
        }
        return Err(error.about(path).into());
    }
    Ok(())
}

/// Releases the locks and the handle. After a failure they end with the session.
async fn release(client: &Client, inode: InodeId, session: SessionId) {
    let released = async {
        client.release_locks(inode, LOCK_OWNER).await?;
        client.close_handles(session, &[(inode, 1)]).await
    };
    if let Err(error) = released.await {
        debug!(%error, "cannot release the disk");
    }
}

/// The cache interface of a file that only this server changes.
#[derive(Debug, Default)]
struct TicketCounter(AtomicU64);

impl AttributeCache for TicketCounter {
    fn ticket(&self) -> Ticket {
        Ticket(self.0.fetch_add(1, Ordering::Relaxed))
    }

    fn is_fresh(&self, _: InodeId, _: Ticket) -> bool {
        false
    }

    fn unwatched_lifetime(&self) -> Duration {
        BLOCK_MAP_LIFETIME
    }

    fn invalidate_attributes(&self, _: InodeId) {}
}
