//! An open disk with the state that its connections share, and one client's use of it.

use std::sync::Arc;

use bytes::Bytes;
use tracing::warn;
use types::{InodeId, Path};

use crate::crash_record::{CrashRecord, CrashRecords};
use crate::disk::{Disk, DiskContext};
use crate::error::ExportError;
use crate::execution::execute;
use crate::ordering::ConnectionOrder;
use crate::peer::PeerIdentity;
use crate::protocol::failure::{ErrorCode, RequestError};
use crate::protocol::reply::DiskResponse;
use crate::protocol::request::{DiskCommand, RequestHeader};

/// An open disk, with the state that its connections share.
#[derive(Debug)]
pub(crate) struct ServedDisk {
    pub(crate) disk: Disk,
    pub(crate) order: ConnectionOrder,
    /// The record of unflushed writes; `None` for a read-only disk or without shared memory.
    record: Option<CrashRecord>,
}

impl ServedDisk {
    /// Opens and locks a file. With `wait`, it waits for a conflicting lock to be released.
    pub(crate) async fn open(
        context: &DiskContext,
        records: &CrashRecords,
        path: Path,
        inode: InodeId,
        wait: bool,
    ) -> Result<Self, ExportError> {
        let disk = Disk::open(context, path, inode, wait).await?;
        let record = if context.is_read_only(inode) { None } else { records.create(inode) };
        Ok(Self { disk, order: ConnectionOrder::default(), record })
    }

    /// Stores the buffered writes and releases the lock. Returns whether all writes were stored.
    pub(crate) async fn close(&self) -> bool {
        let is_complete = self.disk.close().await;
        if is_complete {
            self.clear_record();
        }
        is_complete
    }

    /// Waits without a timeout until all writes are stored or refused. No connection may exist.
    pub(crate) async fn wait_until_stored(&self) {
        self.disk.wait_until_stored().await;
        self.clear_record();
    }

    fn clear_record(&self) {
        if let Some(record) = &self.record {
            record.record_flush(record.write_count());
        }
    }
}

/// The use of a disk by one connection.
#[derive(Debug)]
pub(crate) struct DiskUser {
    pub(crate) served: Arc<ServedDisk>,
    identity: PeerIdentity,
    /// The error of every change and flush, if an earlier server may have lost writes of this client.
    loss: Option<RequestError>,
}

impl DiskUser {
    pub(crate) fn new(served: Arc<ServedDisk>, identity: PeerIdentity) -> Self {
        let loss = served.record.as_ref().and_then(|record| record.find_loss(identity)).map(|record| {
            let message = format!(
                "an earlier server ended with unflushed writes of this client, which may be lost; stop the client, run \
                 `rm {}` on the server's host, and start the client again",
                record.display()
            );
            warn!(path = %served.disk.path, client = %identity, "{message}");
            RequestError::new(ErrorCode::Io, message)
        });
        Self { served, identity, loss }
    }

    /// Executes a request, and keeps the crash record up to date.
    pub(crate) async fn execute(
        &self,
        header: &RequestHeader,
        command: DiskCommand,
        payload: Bytes,
    ) -> Result<DiskResponse, RequestError> {
        let ServedDisk { disk, record, .. } = &*self.served;
        if let Some(loss) = &self.loss
            && (header.is_change() || command == DiskCommand::Flush)
        {
            return Err(loss.clone());
        }
        let Some(record) = record else { return execute(disk, header, command, payload).await };
        let earlier_writes = record.write_count();
        let response = execute(disk, header, command, payload).await?;
        if command == DiskCommand::Flush || header.needs_flush() {
            record.record_flush(earlier_writes);
        } else if header.is_change() {
            record.record_write(self.identity).map_err(|error| {
                RequestError::new(ErrorCode::Io, format!("cannot record an unflushed write in /dev/shm: {error}"))
            })?;
        }
        Ok(response)
    }
}
