//! The handle of the engine, and the background task that stores old dirty data.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use client::{Attributes, Client};
use futures::future::join_all;
use tokio::time::Instant;
use tracing::warn;
use types::{ByteSize, InodeId};

use crate::cache::AttributeCache;
use crate::file::{BufferedFile, FileContext};
use crate::losses::Losses;
use crate::memory::MemoryBudget;
use crate::outage::Outage;
use crate::registry::WriterRegistry;
use crate::renewal::SessionRenewal;
use crate::reports;
use crate::uploader::Uploader;

/// The age at which dirty data is stored without a flush.
const MAX_DIRTY_AGE: Duration = Duration::from_secs(1);
/// The longest wait for write journals to close. The leader recovers those that are left.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The write-back engine of one interface. Its files share a memory limit and the upload slots.
#[derive(Debug)]
pub struct WriteBack {
    context: Arc<FileContext>,
    /// The end of the wait for blocked data, which all calls of [`Self::drain`] share.
    drain_deadline: OnceLock<Instant>,
}

impl WriteBack {
    /// Starts an engine that buffers at most `memory`. Callers get an error after `timeout` without progress.
    ///
    /// Must be called on a runtime.
    pub fn new(
        client: &Client,
        cache: Arc<dyn AttributeCache>,
        outage: Arc<Outage>,
        memory: ByteSize,
        timeout: Duration,
    ) -> Arc<Self> {
        let uploader = Uploader::new(client, outage, timeout);
        let context = Arc::new(FileContext::new(client.clone(), cache, MemoryBudget::new(memory), uploader));
        tokio::spawn(store_in_background(Arc::downgrade(&context)));
        Arc::new(Self { context, drain_deadline: OnceLock::new() })
    }

    /// Lets buffered data outlive its session if the lock can be taken again. The engine must have only one file.
    pub fn renew_sessions_with(&self, renewal: Arc<dyn SessionRenewal>) {
        self.context.uploader.renewal.set(renewal).expect("session renewal is configured only once");
    }

    /// Makes commits wait for the handle of their writer after a session has ended.
    pub fn follow_writers_of(&self, registry: Arc<dyn WriterRegistry>) {
        self.context.uploader.registry.set(registry).expect("the registry is configured only once");
    }

    /// Starts to report kept and lost writes to the namenodes. `reporter` describes this interface to an operator.
    pub fn report_as(&self, reporter: Arc<str>) {
        tokio::spawn(reports::run(Arc::downgrade(&self.context), reporter));
    }

    /// Creates the buffer of a file. The caller must not create a second one while the first exists.
    pub fn open(&self, attributes: Attributes) -> Arc<BufferedFile> {
        BufferedFile::new(self.context.clone(), attributes)
    }

    /// Returns the record of data that was accepted and then refused by the cluster.
    pub fn losses(&self) -> &Arc<Losses> {
        &self.context.losses
    }

    /// Returns the bytes of all files that are written and not stored.
    pub fn dirty_bytes(&self) -> u64 {
        self.context.memory.used()
    }

    /// Returns whether any file has dirty data.
    pub fn is_dirty(&self) -> bool {
        !self.context.dirty().is_empty()
    }

    /// Stores all data that is dirty now. Failures are reported through the files.
    pub async fn flush(&self) {
        join_all(self.context.dirty_files().iter().map(BufferedFile::flush)).await;
    }

    /// Stores all dirty data, unless that times out.
    ///
    /// Returns the number of files that have lost written data or still have unstored data, plus the number of such deferred changes.
    pub async fn drain(&self) -> usize {
        self.flush().await;
        self.wait_for_blocked_files().await;
        self.close_journals().await;
        let unstored = self.context.dirty_files();
        for file in &unstored {
            warn!(inode = %file.inode, "written data is not stored");
        }
        let client = self.context.client.with_op_timeout(self.context.uploader.timeout);
        if let Err(error) = client.sync_changes(InodeId::ROOT).await {
            warn!(%error, "deferred changes are not committed");
        }
        self.context.losses.total() + unstored.len() + client.uncommitted_changes()
    }

    async fn wait_for_blocked_files(&self) {
        let mut files = self.context.dirty_files();
        files.retain(|file| file.is_blocked());
        if files.is_empty() {
            return;
        }
        let deadline = *self.drain_deadline.get_or_init(|| Instant::now() + self.context.uploader.timeout);
        warn!(files = files.len(), "waiting until the cluster accepts the written data");
        drop(tokio::time::timeout_at(deadline, join_all(files.iter().map(BufferedFile::wait_until_stored))).await);
    }

    /// Closes all write journals, so that other clients need not wait for their recovery.
    async fn close_journals(&self) {
        let files: Vec<Arc<BufferedFile>> = self.context.journals().values().cloned().collect();
        files.iter().for_each(|file| file.close_journal());
        drop(tokio::time::timeout(CLOSE_TIMEOUT, join_all(files.iter().map(|file| file.journal_closed()))).await);
    }
}

/// Stores old dirty data, and all of it when memory runs out.
async fn store_in_background(context: Weak<FileContext>) {
    let mut interval = tokio::time::interval(MAX_DIRTY_AGE / 5);
    while let Some(context) = context.upgrade() {
        let is_exhausted = tokio::select! {
            () = context.memory.exhausted() => true,
            _ = interval.tick() => false,
        };
        for file in context.dirty_files() {
            if is_exhausted || file.dirty_since().is_some_and(|since| since.elapsed() > MAX_DIRTY_AGE) {
                file.start_storing();
            }
        }
    }
}
