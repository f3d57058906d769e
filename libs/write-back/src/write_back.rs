//! Write-back of dirty data: its memory limit, when it is stored, and retries.
//!
//! Written data is kept until the cluster has stored it or refuses it for good, through an outage of any length. After a timeout, programs
//! that wait for it get an error, and it is still retried.

use std::collections::HashMap;
use std::future::Future;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use client::Client;
use futures::future::{BoxFuture, join_all};
use tokio::sync::{Notify, Semaphore, SemaphorePermit};
use tokio_util::task::TaskTracker;
use tracing::{debug, warn};
use types::{ByteSize, Code, InodeId, SessionId};

use crate::error::{Cause, Error};
use crate::file::File;
use crate::losses::Losses;
use crate::outage::Outage;

/// Batches that are uploaded at the same time.
const UPLOADS: usize = 8;
/// The age at which dirty data is stored by itself.
const EXPIRY: Duration = Duration::from_secs(1);
/// Less would stop writers whose writes have the longest size.
const LEAST_MEMORY: ByteSize = ByteSize::mib(8);
/// An `op_timeout` that no outage reaches: a commit that was sent gets its one reply, however late.
pub const FOREVER: Duration = Duration::from_secs(365 * 24 * 3600);
/// The time between two attempts to store a batch.
const PAUSE: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub struct WriteBack {
    /// Its operations time out after [`FOREVER`].
    client: Client,
    /// The same for the session under which locks are held.
    under_lock: Mutex<Option<(SessionId, Client)>>,
    outage: Arc<Outage>,
    /// How long programs wait while no file makes progress.
    patience: Duration,
    /// When the cluster last stored or refused a batch.
    progress: Mutex<Instant>,
    /// One permit a byte.
    memory: Semaphore,
    permits: usize,
    uploads: Semaphore,
    /// Includes files that no program has open any more.
    dirty: Mutex<HashMap<InodeId, Arc<File>>>,
    /// A writer waits for memory.
    pressed: Notify,
    tasks: TaskTracker,
    /// The number of files that lost written data.
    lost: AtomicUsize,
    pub losses: Arc<Losses>,
}

impl WriteBack {
    /// Must be called on a runtime.
    pub fn new(client: &Client, outage: Arc<Outage>, memory: ByteSize, patience: Duration) -> Arc<Self> {
        let permits = usize::try_from(memory.max(LEAST_MEMORY).get()).unwrap_or(usize::MAX).min(Semaphore::MAX_PERMITS);
        let write_back = Arc::new(Self {
            client: client.with_op_timeout(FOREVER),
            under_lock: Mutex::default(),
            outage,
            patience,
            progress: Mutex::new(Instant::now()),
            memory: Semaphore::new(permits),
            permits,
            uploads: Semaphore::new(UPLOADS),
            dirty: Mutex::default(),
            pressed: Notify::new(),
            tasks: TaskTracker::new(),
            lost: AtomicUsize::new(0),
            losses: Arc::default(),
        });
        tokio::spawn(Self::flusher(Arc::downgrade(&write_back)));
        write_back
    }

    /// Reserves memory for a write.
    pub(crate) async fn reserve(&self, bytes: usize) -> Result<(), Error> {
        let bytes = u32::try_from(bytes).map_err(|_| Cause::TooLarge)?;
        let permit = match self.memory.try_acquire_many(bytes) {
            Ok(permit) => permit,
            Err(_) => {
                self.pressed.notify_one();
                let permit = self.while_stored(self.memory.acquire_many(bytes)).await.map_err(|_| Cause::Stalled)?;
                permit.expect("the semaphore is never closed")
            }
        };
        permit.forget();
        Ok(())
    }

    pub(crate) fn give_back(&self, bytes: u64) {
        self.memory.add_permits(usize::try_from(bytes).expect("it was in memory"));
    }

    /// Returns the bytes of all files that are written and not stored.
    pub fn dirty_bytes(&self) -> u64 {
        self.permits.saturating_sub(self.memory.available_permits()) as u64
    }

    /// Waits until another batch may be uploaded.
    pub(crate) async fn upload(&self) -> SemaphorePermit<'_> {
        self.uploads.acquire().await.expect("the semaphore is never closed")
    }

    /// The client that stores data; what was written under a lock is only stored while the session of the lock lives.
    pub(crate) fn client(&self, session: Option<SessionId>) -> Client {
        let Some(session) = session else { return self.client.clone() };
        let mut under_lock = self.under_lock.lock().unwrap_or_else(PoisonError::into_inner);
        match &*under_lock {
            Some((of, client)) if *of == session => client.clone(),
            // Kept, because it gives back the blocks that it did not need.
            _ => under_lock.insert((session, self.client.under_session(session))).1.clone(),
        }
    }

    fn progress(&self) -> MutexGuard<'_, Instant> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that a batch was stored or refused.
    pub(crate) fn progressed(&self) {
        *self.progress() = Instant::now();
    }

    /// Waits for a future as long as any file makes progress. Fails after [`Self::patience`] without progress.
    async fn while_stored<F: Future>(&self, waiting: F) -> Result<F::Output, ()> {
        let (mut waiting, began) = (pin!(waiting), Instant::now());
        loop {
            let until = (*self.progress()).max(began) + self.patience;
            if until <= Instant::now() {
                return Err(());
            }
            if let Ok(done) = tokio::time::timeout_at(until.into(), &mut waiting).await {
                return Ok(done);
            }
        }
    }

    /// Repeats an attempt to store a batch of a file until it succeeds or fails for good.
    pub(crate) async fn persist<'a, T>(
        &self,
        file: &File,
        session: Option<SessionId>,
        attempt: impl Fn() -> BoxFuture<'a, Result<T, Error>>,
    ) -> Result<T, Error> {
        let mut storing = pin!(async {
            loop {
                match attempt().await {
                    Err(failure) if self.may_pass(file, &failure, session).await => {
                        debug!(inode = %file.inode, ?failure, "written data is not stored yet");
                        // Safe mode may last for hours. Programs do not wait for its end.
                        if failure.cause() == Cause::SafeMode {
                            file.stall(failure.cause());
                        }
                        tokio::time::sleep(PAUSE).await;
                    }
                    done => return done,
                }
            }
        });
        loop {
            if let Ok(done) = self.while_stored(&mut storing).await {
                return done;
            }
            warn!(inode = %file.inode, "written data cannot be stored now and is kept in memory");
            // Each time: another batch of the file that is stored ends it.
            file.stall(Cause::Stalled);
            self.outage.suspect();
        }
    }

    /// Whether a later attempt may succeed.
    async fn may_pass(&self, file: &File, failure: &Error, session: Option<SessionId>) -> bool {
        let Error::Cluster(error) = failure else { return false };
        match error.code() {
            _ if error.is_safe_mode() => true,
            // Blocks that a session held expire with it and are uploaded again, unless the session had the lock of the writer.
            Code::SessionExpired => match session {
                Some(session) => self.client.confirm_session(session).await.is_ok(),
                None => true,
            },
            Code::Unknown | Code::TimedOut | Code::Busy | Code::NoSuchBlock => true,
            Code::NoDatanodes => !self.is_full(file.replication()).await,
            _ => false,
        }
    }

    /// Returns whether only space is missing for a block with this replication.
    async fn is_full(&self, replication: u8) -> bool {
        let writable = self.client.admin().writable(Some(replication)).await;
        writable.is_ok_and(|writable| writable.refusal.is_some_and(|refusal| refusal.is_full))
    }

    fn dirty(&self) -> MutexGuard<'_, HashMap<InodeId, Arc<File>>> {
        self.dirty.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Keeps a dirty file, even if no program has it open.
    pub(crate) fn note(&self, file: &Arc<File>) {
        self.dirty().entry(file.inode).or_insert_with(|| file.clone());
    }

    /// Lets go of a file that is not dirty any more.
    pub(crate) fn settled(&self, file: &File) {
        let mut dirty = self.dirty();
        if file.dirty_since().is_none() {
            dirty.remove(&file.inode);
        }
    }

    pub(crate) fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(work);
    }

    /// Stores old dirty data, and all of it when memory runs out.
    async fn flusher(write_back: Weak<Self>) {
        let mut look = tokio::time::interval(EXPIRY / 5);
        loop {
            let Some(this) = write_back.upgrade() else { return };
            let pressed = tokio::select! {
                () = this.pressed.notified() => true,
                _ = look.tick() => false,
            };
            for file in this.dirty_files() {
                if pressed || file.dirty_since().is_some_and(|since| since.elapsed() > EXPIRY) {
                    file.start_storing();
                }
            }
        }
    }

    fn dirty_files(&self) -> Vec<Arc<File>> {
        self.dirty().values().cloned().collect()
    }

    pub fn is_dirty(&self) -> bool {
        !self.dirty().is_empty()
    }

    /// Stores all data that is dirty now. Failures are reported through the files.
    pub async fn flush(&self) {
        join_all(self.dirty_files().iter().map(File::flush)).await;
    }

    /// Records that a file lost written data.
    pub(crate) fn lost(&self, inode: InodeId, failure: &Error) {
        self.lost.fetch_add(1, Ordering::Relaxed);
        // A file that another client has removed has nothing to lose.
        if !failure.has_code(Code::NotFound) {
            self.losses.add(inode, failure.cause());
        }
    }

    /// Stores all dirty data, unless that times out. Returns the number of files that lost written data since the mount, or still have some
    /// that is not stored, plus that of such deferred changes.
    pub async fn drain(&self) -> usize {
        // A file whose flush fails counts itself.
        self.flush().await;
        let left = self.dirty_files();
        for file in &left {
            warn!(inode = %file.inode, "written data is not stored");
        }
        if let Err(error) = self.client.with_op_timeout(self.patience).sync_changes(InodeId::ROOT).await {
            warn!(%error, "deferred changes are not committed");
        }
        self.lost.load(Ordering::Relaxed) + left.len() + self.client.uncommitted_changes()
    }
}
