//! Locks of fcntl(2) and flock(2), which hold across all mounts.
//!
//! A lock belongs to a session of this client. When the session expires (the machine slept, or was cut off from the cluster), others can
//! take the lock, and the old holder is fenced: I/O through a descriptor that holds locks first makes sure that the session can not have
//! expired, and fails with `EIO` if it has. Unlocking, or closing the file, ends that.

use std::collections::{HashMap, HashSet};
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use boot_clock::time_since_boot;
use client::{Client, LockFamily, LockGrant, LockKind, LockRequest};
use fuser::{Errno, LockType};
use nonpoison::{Mutex, MutexGuard};
use tracing::{debug, warn};
use types::{Code, InodeId, SessionId};
use write_back::{Actor, AttributeCache as _, BufferedFile};

use crate::coherence::Coherence;
use crate::handles::closing::ClosingHandles;
use crate::handles::mount_fence::MountFence;
use crate::model::errno::FuseError;
use crate::model::signals;

/// A lock request of the kernel; the range includes its last byte.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LockCall {
    pub(crate) owner: u64,
    pub(crate) family: LockFamily,
    pub(crate) first: u64,
    pub(crate) last: u64,
    pub(crate) kind: LockType,
    pub(crate) pid: u32,
    /// The thread that sent the request.
    pub(crate) thread: u32,
}

/// A lock that conflicts with a request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ConflictingLock {
    pub(crate) first: u64,
    pub(crate) last: u64,
    pub(crate) kind: LockType,
    pub(crate) pid: u32,
}

#[derive(Debug)]
pub(crate) struct LockManager {
    client: Client,
    /// A client without a timeout. Releases must reach the cluster, however long an outage lasts.
    release_client: Client,
    coherence: Arc<Coherence>,
    /// The longest wait for the invalidations that precede a grant.
    timeout: Duration,
    /// How long after a confirmation a session cannot have expired: half of `session_timeout`.
    confirmation_ttl: Duration,
    state: Mutex<LocalLocks>,
    closing: ClosingHandles,
    /// Set with `lost_locks=mount`. It is raised and checked while `state` is locked.
    fence: Option<MountFence>,
}

#[derive(Debug, Default)]
struct LocalLocks {
    files: HashMap<InodeId, HashMap<u64, OwnerLocks>>,
    /// When sessions were last confirmed, by `CLOCK_BOOTTIME`, which includes the time that the machine slept.
    confirmation_times: HashMap<SessionId, Duration>,
}

/// A process or an open file description that may hold locks on a file.
#[derive(Debug, Default)]
struct OwnerLocks {
    /// The handles through which the owner requested locks.
    handles: HashSet<u64>,
    ranges: Ranges,
    session: Option<SessionId>,
    is_lost: bool,
}

/// Disjoint ranges, each with its last byte.
#[derive(Debug, Default, PartialEq, Eq)]
struct Ranges(Vec<(u64, u64)>);

impl Ranges {
    fn remove(&mut self, first: u64, last: u64) {
        let parts = |(from, to): (u64, u64)| {
            let before = (from < first).then(|| (from, to.min(first.saturating_sub(1))));
            let after = (to > last).then(|| (from.max(last.saturating_add(1)), to));
            before.into_iter().chain(after)
        };
        self.0 = std::mem::take(&mut self.0).into_iter().flat_map(parts).collect();
    }

    fn overlaps(&self, first: u64, last: u64) -> bool {
        self.0.iter().any(|(from, to)| *from <= last && first <= *to)
    }

    fn add(&mut self, first: u64, last: u64) {
        self.remove(first, last);
        self.0.push((first, last));
    }
}

impl LockManager {
    pub(crate) fn new(
        client: Client,
        coherence: Arc<Coherence>,
        timeout: Duration,
        fence: Option<MountFence>,
    ) -> Arc<Self> {
        let release_client = client.with_op_timeout(write_back::FOREVER);
        let confirmation_ttl = client.defaults().session_timeout / 2;
        let closing = ClosingHandles::default();
        Arc::new(Self {
            client,
            release_client,
            coherence,
            timeout,
            confirmation_ttl,
            state: Mutex::default(),
            closing,
            fence,
        })
    }

    fn lock(&self) -> MutexGuard<'_, LocalLocks> {
        self.state.lock()
    }

    fn is_confirmed(&self, session: SessionId) -> bool {
        self.lock()
            .confirmation_times
            .get(&session)
            .is_some_and(|confirmed_at| time_since_boot().saturating_sub(*confirmed_at) < self.confirmation_ttl)
    }

    /// Returns the session of the locks on which a handle depends: its own, or with `of_any_handle` all on its file. With
    /// `lost_locks=mount` it depends on every lock. Fails with `EIO` if one of them is known to be lost.
    pub(crate) fn session(
        &self,
        inode: InodeId,
        handle: u64,
        of_any_handle: bool,
    ) -> Result<Option<SessionId>, FuseError> {
        let state = self.lock();
        let owners = state.files.get(&inode).into_iter().flat_map(HashMap::values);
        let mut session = None;
        for owner in owners.filter(|owner| !owner.ranges.0.is_empty()) {
            if !of_any_handle && !owner.handles.contains(&handle) {
                continue;
            }
            if owner.is_lost {
                return Err(Errno::EIO.into());
            }
            session = session.or(owner.session);
        }
        if let Some(fence) = &self.fence {
            fence.check(handle)?;
            let mut owners = state.files.values().flat_map(HashMap::values);
            session = session.or_else(|| owners.find(|owner| !owner.ranges.0.is_empty() && !owner.is_lost)?.session);
        }
        Ok(session)
    }

    /// Returns the session under which a handle holds locks, if it does, and makes sure that it has not expired. Fails
    /// with `EIO` if the locks are lost.
    pub(crate) async fn check(&self, inode: InodeId, handle: u64) -> Result<Option<SessionId>, FuseError> {
        let session = self.session(inode, handle, false)?;
        if let Some(unconfirmed) = session.filter(|session| !self.is_confirmed(*session)) {
            // Boxed, so that the futures of reads and writes stay small.
            Box::pin(self.confirm(unconfirmed)).await?;
        }
        Ok(session)
    }

    async fn confirm(&self, session: SessionId) -> Result<(), FuseError> {
        let requested_at = time_since_boot();
        match self.client.confirm_session(session).await {
            Ok(()) => {
                self.lock().confirmation_times.insert(session, requested_at);
                Ok(())
            }
            Err(error) if error.code() == Code::SessionExpired => {
                self.mark_lost(session);
                Err(Errno::EIO.into())
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Marks all locks of an expired session as lost.
    fn mark_lost(&self, session: SessionId) {
        let mut state = self.lock();
        state.confirmation_times.remove(&session);
        let mut affected_inodes = Vec::new();
        for (inode, owners) in &mut state.files {
            let is_affected = |owner: &&mut OwnerLocks| {
                owner.session == Some(session) && !owner.ranges.0.is_empty() && !owner.is_lost
            };
            for owner in owners.values_mut().filter(is_affected) {
                owner.is_lost = true;
                affected_inodes.push(*inode);
            }
        }
        if let Some(fence) = self.fence.as_ref().filter(|_| !affected_inodes.is_empty()) {
            fence.raise();
        }
        drop(state);
        for inode in affected_inodes {
            warn!(%inode, "a session expired with locks: programs that hold them get errors");
            self.coherence.invalidate_pages(inode);
        }
    }

    /// Returns whether an owner may hold locks on a file.
    pub(crate) fn has_locks(&self, inode: InodeId, owner: u64) -> bool {
        self.lock().files.get(&inode).is_some_and(|owners| owners.contains_key(&owner))
    }

    /// Returns whether a request for a lock may let other owners in, because it replaces a lock that its owner holds.
    pub(crate) fn may_weaken(&self, inode: InodeId, call: &LockCall) -> bool {
        // A write lock of fcntl(2) only adds rights, but flock(2) releases a shared lock before it waits for an exclusive one.
        let may_replace = call.kind == LockType::Read || call.family == LockFamily::Whole;
        may_replace
            && self
                .lock()
                .owner(inode, call.owner)
                .is_some_and(|owner| owner.ranges.overlaps(call.first, call.last_byte()))
    }

    /// Locks or unlocks. `cancelled` ends the wait for a lock. An unlock must run to completion.
    pub(crate) async fn set(
        self: &Arc<Self>,
        inode: InodeId,
        (handle, actor): (u64, &Actor),
        file: Option<Arc<BufferedFile>>,
        call: LockCall,
        is_blocking: bool,
        cancelled: impl Future<Output = ()>,
    ) -> Result<(), FuseError> {
        // No exclusive lock can exist in a snapshot, so shared locks need no record.
        if client::is_in_snapshot(inode) {
            return if call.kind == LockType::Write { Err(Errno::EROFS.into()) } else { Ok(()) };
        }
        if call.kind == LockType::Unlock {
            return self.unlock(inode, &call).await;
        }
        let had_locks = {
            // Record the owner before sending the request: a granted lock must be released even if the reply is lost.
            let mut state = self.lock();
            let owner = state.files.entry(inode).or_default().entry(call.owner).or_default();
            if owner.is_lost {
                return Err(Errno::EIO.into());
            }
            owner.handles.insert(handle);
            !owner.ranges.0.is_empty()
        };
        let interruption = async {
            tokio::select! {
                () = signals::wait_for_signal(call.thread) => {}
                () = cancelled => {}
            }
        };
        let grant = self.acquire(inode, (handle, actor), call.request(), is_blocking, interruption).await?;
        let Some(file) = file else { return Ok(()) };
        grant
            .refresh_caches(self.refresh(&file, actor))
            .await
            .inspect_err(|_| self.abandon_request(inode, call.owner, had_locks))
    }

    /// Makes the changes of the previous lock holder visible, in all files: a lock file guards others.
    async fn refresh(&self, file: &BufferedFile, actor: &Actor) -> Result<(), FuseError> {
        let ticket = self.coherence.ticket();
        // This comes first, because a leader of 0.4.0 may send notifications just after the grant.
        match actor.client(&self.client).lstat(file.inode).await.map_err(FuseError::from) {
            Ok(attributes) => drop(file.update_attributes(attributes)),
            Err(error) if error.is_temporary() => return Err(error),
            // The file is removed or inaccessible, which does not affect its locks.
            Err(_) => {}
        }
        // The kernel requests them before the next read, and drops its pages if the file has changed.
        self.coherence.invalidate_attributes(file.inode);
        tokio::time::timeout(self.timeout, self.coherence.catch_up(file.inode, file.length(), ticket)).await.map_err(|_| {
            warn!(inode = %file.inode, "failing a lock: a waiting request keeps the kernel's caches from being updated");
            FuseError::from(Errno::EIO)
        })
    }

    async fn acquire(
        self: &Arc<Self>,
        inode: InodeId,
        (handle, actor): (u64, &Actor),
        request: LockRequest,
        is_blocking: bool,
        interruption: impl Future<Output = ()>,
    ) -> Result<LockGrant, FuseError> {
        let requested_at = time_since_boot();
        let client = actor.client(&self.client);
        let locker = client.locker(inode);
        let result =
            if is_blocking { locker.lock_wait(request, interruption).await } else { locker.lock(request).await };
        match result {
            Ok(grant) => {
                let confirmed_at = requested_at.saturating_sub(grant.confirmation_age);
                self.record_grant(inode, handle, request, grant.session, confirmed_at)?;
                Ok(grant)
            }
            Err(error) => {
                if matches!(error.code(), Code::TimedOut | Code::Unknown) {
                    self.release_uncertain(inode, request.owner);
                } else if let Some(owner) = self.lock().owner(inode, request.owner) {
                    match error.code() {
                        // A flock(2) that waits has released the former lock.
                        _ if is_blocking && request.family == LockFamily::Whole => owner.ranges = Ranges::default(),
                        _ => {}
                    }
                }
                Err(error.into())
            }
        }
    }

    /// Returns whether an owner has been granted any range of a file.
    pub(crate) fn holds_ranges(&self, inode: InodeId, owner: u64) -> bool {
        self.lock().owner(inode, owner).is_some_and(|owner_locks| !owner_locks.ranges.0.is_empty())
    }

    /// Releases an owner's locks after a call that fails, although its lock may have been granted. An owner that had no
    /// locks before the call loses none, and may try again.
    pub(crate) fn abandon_request(self: &Arc<Self>, inode: InodeId, owner: u64, had_locks: bool) {
        if !had_locks && let Some(owner_locks) = self.lock().owner(inode, owner) {
            owner_locks.ranges.0.clear();
        }
        self.release_uncertain(inode, owner);
    }

    /// Releases an owner's locks after a request with an unknown outcome, which may still be granted and replace the
    /// former lock.
    fn release_uncertain(self: &Arc<Self>, inode: InodeId, owner: u64) {
        if let Some(owner_locks) = self.lock().owner(inode, owner) {
            owner_locks.is_lost = !owner_locks.ranges.0.is_empty();
        }
        let locks = self.clone();
        tokio::spawn(async move { locks.release(inode, owner).await });
    }

    fn record_grant(
        self: &Arc<Self>,
        inode: InodeId,
        handle: u64,
        request: LockRequest,
        session: SessionId,
        confirmed_at: Duration,
    ) -> Result<(), FuseError> {
        let mut state = self.lock();
        if state.confirmation_times.insert(session, confirmed_at).is_none() {
            let locks = Arc::downgrade(self);
            let client = self.client.clone();
            // Programs that only read cached pages send no requests, so the pages have to be dropped at once.
            tokio::spawn(async move {
                client.session_ended(session).await;
                locks.upgrade().iter().for_each(|locks| locks.mark_lost(session));
            });
        }
        // Another thread may have closed a descriptor of the file meanwhile, which releases earlier locks only.
        let owner = state.files.entry(inode).or_default().entry(request.owner).or_default();
        owner.handles.insert(handle);
        let previous_session = owner
            .session
            .replace(session)
            .filter(|previous_session| *previous_session != session && !owner.ranges.0.is_empty());
        owner.ranges.add(request.first, request.last);
        match previous_session {
            None => Ok(()),
            Some(previous_session) => {
                owner.is_lost = true;
                drop(state);
                self.mark_lost(previous_session);
                Err(Errno::EIO.into())
            }
        }
    }

    async fn unlock(self: &Arc<Self>, inode: InodeId, call: &LockCall) -> Result<(), FuseError> {
        {
            let mut state = self.lock();
            // Nothing was locked.
            let Some(owner) = state.owner(inode, call.owner) else { return Ok(()) };
            owner.ranges.remove(call.first, call.last_byte());
            if owner.ranges.0.is_empty() {
                state.forget(inode, call.owner);
            }
        }
        self.release_client.locker(inode).lock(call.request()).await?;
        Ok(())
    }

    pub(crate) async fn test(
        &self,
        inode: InodeId,
        call: LockCall,
        actor: &Actor,
    ) -> Result<Option<ConflictingLock>, FuseError> {
        let request = call.request();
        if client::is_in_snapshot(inode) {
            return Ok(None);
        }
        let client = actor.client(&self.client);
        let closing_handles = self.closing.of_file(inode);
        let mut conflict = client.locker(inode).test(request).await?;
        if conflict.is_some() && !closing_handles.is_empty() {
            for handle in closing_handles {
                self.closing.wait(handle).await;
            }
            conflict = client.locker(inode).test(request).await?;
        }
        Ok(conflict.map(|conflict| ConflictingLock {
            first: conflict.first,
            last: conflict.last.min(i64::MAX as u64),
            kind: match conflict.kind {
                LockKind::Read => LockType::Read,
                LockKind::Write => LockType::Write,
            },
            pid: conflict.pid,
        }))
    }

    /// Releases the locks of a process on a file of which it closed a descriptor.
    pub(crate) async fn descriptor_closed(&self, inode: InodeId, handle: u64, owner: u64) {
        self.release_owner(inode, owner).await;
        let state = self.lock();
        let mut owners = state.files.get(&inode).into_iter().flat_map(HashMap::values);
        if owners.any(|owner| owner.handles.contains(&handle)) {
            self.closing.record_flush(inode, handle);
        }
    }

    async fn release_owner(&self, inode: InodeId, owner: u64) {
        let had_locks = self.lock().forget(inode, owner);
        if had_locks {
            self.release(inode, owner).await;
        }
    }

    /// Releases all locks that were requested through a closed handle, including the locks of owners that the kernel
    /// does not report.
    pub(crate) async fn handle_closed(&self, inode: InodeId, handle: u64, reported_owner: Option<u64>) {
        self.closing.begin_release(handle);
        if let Some(owner) = reported_owner {
            self.release_owner(inode, owner).await;
        }
        let owners: Vec<u64> = {
            let mut state = self.lock();
            let uses_handle =
                |(owner, owner_locks): (&u64, &OwnerLocks)| owner_locks.handles.contains(&handle).then_some(*owner);
            let owners: Vec<u64> = state.files.get(&inode).into_iter().flatten().filter_map(uses_handle).collect();
            for owner in &owners {
                state.forget(inode, *owner);
            }
            owners
        };
        for owner in owners {
            self.release(inode, owner).await;
        }
        self.closing.end_release(handle);
    }

    async fn release(&self, inode: InodeId, owner: u64) {
        if let Err(error) = self.release_client.locker(inode).release(owner).await {
            // The session has expired, and the locks with it.
            debug!(%inode, owner, %error, "cannot release locks");
        }
    }
}

impl LocalLocks {
    fn owner(&mut self, inode: InodeId, owner: u64) -> Option<&mut OwnerLocks> {
        self.files.get_mut(&inode)?.get_mut(&owner)
    }

    fn forget(&mut self, inode: InodeId, owner: u64) -> bool {
        let Some(owners) = self.files.get_mut(&inode) else { return false };
        let had_locks = owners.remove(&owner).is_some();
        if owners.is_empty() {
            self.files.remove(&inode);
        }
        had_locks
    }
}

impl LockCall {
    fn request(&self) -> LockRequest {
        let kind = match self.kind {
            LockType::Read => Some(LockKind::Read),
            LockType::Write => Some(LockKind::Write),
            LockType::Unlock => None,
        };
        LockRequest {
            owner: self.owner,
            family: self.family,
            first: self.first,
            last: self.last_byte(),
            kind,
            pid: self.pid,
        }
    }

    /// Returns the last byte of the range, mapping the kernel's end-of-file value to `u64::MAX`.
    const fn last_byte(&self) -> u64 {
        if self.last >= i64::MAX as u64 { u64::MAX } else { self.last }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_follow_locks_and_unlocks() {
        let mut ranges = Ranges::default();
        ranges.add(0, u64::MAX);
        ranges.remove(10, 19);
        ranges.remove(u64::MAX, u64::MAX);
        assert_eq!(ranges.0, [(0, 9), (20, u64::MAX - 1)]);
        ranges.add(5, 29);
        assert_eq!(ranges.0, [(0, 4), (30, u64::MAX - 1), (5, 29)]);
        ranges.remove(0, u64::MAX);
        assert_eq!(ranges, Ranges::default());
        ranges.remove(0, 0);
        assert_eq!(ranges, Ranges::default());
    }
}
