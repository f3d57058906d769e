//! Collects access times and sends them to the cluster in batches.
//!
//! As with `relatime` on a local disk, an access time is updated only if it is not later than the last change, or is a
//! day old. Until the cluster has it, [`AccessTimeBuffer::overlay`] applies it locally.
//!
//! 1. An earlier read never overwrites a time that a program has set.
//! 2. The buffer is bounded, and further reads are not recorded. Access times are hints, and no read waits for them.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};

use client::{Attributes, Client};
use nonpoison::{Mutex, MutexGuard};
use tracing::debug;
use types::{InodeId, Timestamp};
use write_back::Actor;

/// The interval at which access times are sent.
const FLUSH_INTERVAL: Duration = Duration::from_secs(1);
const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// The maximum number of buffered access times.
const MAX_PENDING: usize = 1 << 16;

/// The access times that are not stored in the cluster yet.
#[derive(Debug)]
pub(crate) struct AccessTimeBuffer {
    client: Client,
    /// Whether every read updates the time (`strictatime`).
    is_strict: bool,
    pending_times: Mutex<HashMap<InodeId, (Timestamp, Actor)>>,
    /// Held while a batch is sent (invariant 1).
    flush_lock: tokio::sync::Mutex<()>,
}

impl AccessTimeBuffer {
    /// Creates the buffer and starts its flush task. Must be called on a runtime.
    pub(crate) fn new(client: Client, is_strict: bool) -> Arc<Self> {
        let buffer = Arc::new(Self {
            client,
            is_strict,
            pending_times: Mutex::default(),
            flush_lock: tokio::sync::Mutex::default(),
        });
        tokio::spawn(Self::flush_periodically(Arc::downgrade(&buffer)));
        buffer
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<InodeId, (Timestamp, Actor)>> {
        self.pending_times.lock()
    }

    /// Records a read. Returns the new access time, or `None` if it stays unchanged.
    pub(crate) fn record_read(&self, attributes: &Attributes, reader: &Actor) -> Option<Timestamp> {
        if client::is_in_snapshot(attributes.inode) {
            return None;
        }
        let last_change = attributes.mtime.max(attributes.ctime);
        let now = Timestamp::from(SystemTime::now());
        let mut pending_times = self.lock();
        // The time of an earlier read may still be buffered.
        let atime = pending_times
            .get(&attributes.inode)
            .map_or(attributes.atime, |(last_read, _)| attributes.atime.max(*last_read));
        if !self.is_strict && atime > last_change && now.since(atime) < DAY {
            return None;
        }
        if pending_times.len() >= MAX_PENDING && !pending_times.contains_key(&attributes.inode) {
            return None;
        }
        pending_times.insert(attributes.inode, (now, reader.clone()));
        Some(now)
    }

    /// Returns the cluster's `attributes` with the buffered access time applied.
    pub(crate) fn overlay(&self, mut attributes: Attributes) -> Attributes {
        if let Some((last_read, _)) = self.lock().get(&attributes.inode) {
            attributes.atime = attributes.atime.max(*last_read);
        }
        attributes
    }

    /// Discards the buffered time of an inode, before a program sets it explicitly (invariant 1).
    pub(crate) async fn forget(&self, inode: InodeId) {
        let _guard = self.flush_lock.lock().await;
        self.lock().remove(&inode);
    }

    async fn flush_periodically(buffer: Weak<Self>) {
        let mut interval = tokio::time::interval(FLUSH_INTERVAL);
        loop {
            interval.tick().await;
            let Some(buffer) = buffer.upgrade() else { return };
            buffer.flush().await;
        }
    }

    /// Sends all buffered times to the cluster.
    pub(crate) async fn flush(&self) {
        let _guard = self.flush_lock.lock().await;
        let mut reads: Vec<_> = self.lock().clone().into_iter().collect();
        reads.sort_by_key(|(_, (_, reader))| reader.user().map(|user| user.uid));
        for batch in reads.chunk_by(|(_, (_, left)), (_, (_, right))| left == right) {
            let (_, (_, reader)) = &batch[0];
            let times: Vec<_> = batch.iter().map(|(inode, (atime, _))| (*inode, *atime)).collect();
            if let Err(error) = reader.client(&self.client).note_reads(&times).await {
                debug!(%error, reads = times.len(), "cannot store access times");
            }
        }
        let mut pending_times = self.lock();
        for (inode, last_read) in reads {
            // An inode that was read again meanwhile stays for the next batch.
            if pending_times.get(&inode) == Some(&last_read) {
                pending_times.remove(&inode);
            }
        }
    }
}
