//! File handles and advisory locks. Both end with their session: if a reply has a new [`SessionId`], the handles and
//! locks of the old session are lost.

use std::future::Future;
use std::time::Duration;

use proto::v1;
use proto::v1::op::Kind as Op;
use tokio::time::Instant;
use types::{ByteSize, Code, InodeId, SessionId, Timestamp};

use crate::client::Client;
use crate::metadata::{Metadata, Scope, SessionReply};
use crate::model::attributes::Attributes;
use crate::model::error::{Error, Fault};
use crate::model::lock::{HeldLock, LockFamily, LockRequest};
use crate::model::options::{HandleOptions, ReleasedHandles};
use crate::model::place::Place;
use crate::model::wire;

/// The interval at which the cancellation of a lock wait is repeated until the wait gets its reply.
const CANCEL_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of files that one request closes.
const CLOSE_BATCH: usize = 1000;
/// The maximum number of access times in one request.
const ACCESS_TIME_BATCH: usize = 1000;

impl Client {
    /// Opens a handle that keeps a file alive until [`Client::close_handles`], even if all its names are removed.
    ///
    /// The file is created first if the options request it. No lease is taken. Returns the attributes and the session
    /// that owns the handle. Handles and locks end with their session: if a later call returns a different
    /// [`SessionId`], the handles and locks of the earlier session are lost.
    pub async fn open_handle(
        &self,
        place: impl Into<Place>,
        options: HandleOptions,
    ) -> Result<(Attributes, SessionId), Error> {
        let place = &place.into();
        let create = options.create.map(|new| v1::NewOpenFile {
            ownership: Some(v1::Ownership {
                umask: new.umask,
                ..wire::ownership(&self.0.config.user, new.mode, new.uid, new.gid)
            }),
            layout: Some(v1::Layout {
                replication: new.replication.map_or(0, u32::from),
                block_size: new.block_size.map_or(0, ByteSize::get),
                storage_class: self.wire_class(),
                encryption_key: self.wire_key(),
                is_key_chosen: None,
            }),
            exclusive: new.exclusive,
        });
        let read = options.read;
        let write = options.write;
        self.send_open(place, v1::OpenHandle { place: None, read, write, create, is_writer: write }).await
    }

    /// Opens a handle of an existing file that counts as a writer, for a caller that has checked the permissions of its own user.
    ///
    /// Unlike [`HandleOptions::write`], it admits the owner of the file whatever its mode is, as writes through a handle do.
    ///
    /// # Errors
    ///
    /// From cluster level 4:
    ///
    /// - [`Code::Denied`] if the user neither owns the file nor has write permission.
    /// - [`Code::NotPermitted`] if the file is a version of an object.
    pub async fn open_writer_handle(&self, inode: InodeId) -> Result<(Attributes, SessionId), Error> {
        self.send_open(&inode.into(), v1::OpenHandle { is_writer: true, ..v1::OpenHandle::default() }).await
    }

    async fn send_open(&self, place: &Place, open: v1::OpenHandle) -> Result<(Attributes, SessionId), Error> {
        let may_create = open.create.is_some();
        let op = Op::OpenHandle(v1::OpenHandle { place: Some(wire::place(place)), ..open });
        let reply = loop {
            match self.0.metadata.call(op.clone(), Scope::Update).await {
                // If the handle was opened, it has ended with the session.
                Err(Fault::OutcomeUnknown) if !may_create => {}
                reply => break reply,
            }
        };
        let opened = match reply {
            Ok((v1::reply::Result::Attributes(attributes), session)) => {
                wire::attributes(attributes).map(|attributes| (attributes, session))
            }
            Ok((other, _)) => Err(Metadata::unexpected(&other)),
            Err(fault) => Err(fault),
        };
        opened.map_err(|fault| Error::new("open", place, fault))
    }

    /// Closes handles that were opened under `session`, given as pairs of an inode and a number of handles.
    ///
    /// It succeeds if the session has ended, because its handles are already closed.
    pub async fn close_handles(&self, session: SessionId, closed: &[(InodeId, u32)]) -> Result<(), Error> {
        let released = closed.iter().map(|&(inode, handles)| ReleasedHandles { inode, handles, writers: 0 });
        self.release_handles(session, &released.collect::<Vec<_>>()).await
    }

    /// Like [`Self::close_handles`], but also ends writers of a file that the session keeps open.
    pub async fn release_handles(&self, session: SessionId, released: &[ReleasedHandles]) -> Result<(), Error> {
        for part in released.chunks(CLOSE_BATCH) {
            let wire = |file: &ReleasedHandles| v1::ClosedHandles {
                inode: file.inode.get(),
                count: file.handles,
                writers: file.writers,
            };
            let op = Op::CloseHandles(v1::CloseHandles { closed: part.iter().map(wire).collect() });
            match self.0.metadata.call(op, Scope::Lease(session)).await {
                Ok(_) | Err(Fault::SessionLost) => {}
                Err(fault) => return Err(Error::new("close", format_args!("{} files", part.len()), fault)),
            }
        }
        Ok(())
    }

    /// Confirms that a session is still active and restarts its timeout.
    ///
    /// # Errors
    ///
    /// - [`Code::SessionExpired`] if the session has ended, which also released its locks.
    pub async fn confirm_session(&self, session: SessionId) -> Result<(), Error> {
        let confirmed = self.0.metadata.confirm_session(session).await;
        confirmed.map_err(|fault| Error::new("confirm", format_args!("session {session}"), fault))
    }

    /// Waits until this client has a session and returns its id, or `None` if the client is closed.
    ///
    /// The first mutation opens the session.
    pub async fn session_opened(&self) -> Option<SessionId> {
        self.0.metadata.session_opened().await
    }

    /// Closes the session of another client that has the same key and whose process is known to have exited.
    ///
    /// It succeeds if the session has already ended.
    pub async fn close_abandoned_session(&self, session: SessionId) -> Result<(), Error> {
        let closed = self.0.metadata.close_abandoned(session).await;
        closed.map_err(|fault| Error::new("close", format_args!("session {session}"), fault))
    }

    /// Waits until this client detects that the given session, one of its own, has ended.
    pub async fn session_ended(&self, session: SessionId) {
        self.0.metadata.session_ended(session).await;
    }

    /// Records the access times of files and directories.
    ///
    /// Access times never move backwards, and no other attribute changes. Inodes that no longer exist or that the user
    /// may not read are skipped.
    pub async fn note_reads(&self, reads: &[(InodeId, Timestamp)]) -> Result<(), Error> {
        for part in reads.chunks(ACCESS_TIME_BATCH) {
            let wire = |(inode, at): &(InodeId, Timestamp)| v1::NotedRead { inode: inode.get(), at: at.signed_nanos() };
            let op = Op::NoteReads(v1::NoteReads { reads: part.iter().map(wire).collect() });
            let noted = self.0.metadata.call(op, Scope::Update).await;
            noted.map_err(|fault| Error::new("note", format_args!("{} reads", part.len()), fault))?;
        }
        Ok(())
    }

    /// Acquires, changes or releases an advisory lock without waiting, and returns the session that owns it.
    ///
    /// Locks are released when their session ends.
    ///
    /// # Errors
    ///
    /// - [`Code::LockConflict`] if another owner holds a conflicting lock.
    /// - [`Code::NotFound`] if the inode to lock does not exist.
    /// - [`Code::Denied`] if the user could not open the file in the mode that the lock requires.
    /// - [`Code::InvalidArgument`] if the range ends before it starts.
    /// - [`Code::NoLocks`] if the file or the session has too many locks.
    pub async fn lock(&self, inode: InodeId, request: LockRequest) -> Result<SessionId, Error> {
        let op = Op::SetLock(v1::SetLock { inode: inode.get(), wish: Some(request.normalized().into()), wait: false });
        lock_result(inode, self.0.metadata.call(op, Scope::Update).await)
    }

    /// Acquires an advisory lock, waiting until it is granted or the future `interrupted` completes.
    ///
    /// Returns the session that owns the lock. As with flock(2), a whole-file lock that the owner already holds is
    /// released before the wait starts.
    ///
    /// This method is not cancel safe. If its future is dropped instead of interrupted, the lock may have been granted,
    /// and the caller must release it.
    ///
    /// # Errors
    ///
    /// - [`Code::Interrupted`] if `interrupted` completed before the lock was granted.
    /// - [`Code::Deadlock`] if the holder of the lock is waiting for this owner.
    /// - [`Code::TimedOut`] if the leader does not confirm the interruption in time. The caller must release the lock.
    /// - [`Code::SessionExpired`] if the session ends during the wait.
    /// - The errors of [`Self::lock`], except [`Code::LockConflict`].
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: &client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// use client::{LockFamily, LockKind, LockRequest, Path};
    ///
    /// let path = Path::parse(b"/reports/today")?;
    /// let file = client.stat(&path).await?.inode;
    /// let family = LockFamily::Whole;
    /// let kind = Some(LockKind::Write);
    /// let request = LockRequest { owner: 1, family, first: 0, last: u64::MAX, kind, pid: std::process::id() };
    /// client.lock_wait(file, request, std::future::pending()).await?;
    /// // Read and write the file here.
    /// client.lock(file, LockRequest { kind: None, ..request }).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn lock_wait(
        &self,
        inode: InodeId,
        request: LockRequest,
        interrupted: impl Future<Output = ()>,
    ) -> Result<SessionId, Error> {
        match self.lock(inode, request).await {
            Err(error) if error.code() == Code::LockConflict => {}
            result => return result,
        }
        if request.family == LockFamily::Whole {
            self.lock(inode, LockRequest { kind: None, ..request }).await?;
        }
        let op = Op::SetLock(v1::SetLock { inode: inode.get(), wish: Some(request.normalized().into()), wait: true });
        let mut waiting = std::pin::pin!(self.0.metadata.wait(op));
        tokio::select! {
            reply = &mut waiting => return lock_result(inode, reply),
            () = interrupted => {}
        }
        let deadline = Instant::now() + self.0.config.op_timeout;
        let cancel_repeatedly = async {
            loop {
                let cancel = v1::CancelLocks { inode: inode.get(), owner: request.owner };
                // After a change of leader, the wait may arrive after its cancellation, so the cancellation is
                // repeated.
                self.0.metadata.call_leader(Op::CancelLocks(cancel)).await.ok();
                tokio::time::sleep(CANCEL_INTERVAL).await;
            }
        };
        let after = self.0.config.op_timeout;
        let reason = || "the lock may have been granted; release it".to_owned();
        tokio::select! {
            reply = &mut waiting => lock_result(inode, reply),
            never = cancel_repeatedly => never,
            () = tokio::time::sleep_until(deadline) => {
                lock_result(inode, Err(Fault::NoAnswer { after, reason: reason() }))
            }
        }
    }

    /// Returns a lock of another owner that conflicts with `request`, if there is one.
    pub async fn test_lock(&self, inode: InodeId, request: LockRequest) -> Result<Option<HeldLock>, Error> {
        let op = Op::TestLock(v1::TestLock { inode: inode.get(), wish: Some(request.normalized().into()) });
        let held = match self.0.metadata.call_leader(op).await {
            Ok((v1::reply::Result::LockHolder(v1::LockHolder { held, .. }), _)) => {
                held.map(wire::held_lock).transpose()
            }
            Ok((other, _)) => Err(Metadata::unexpected(&other)),
            Err(fault) => Err(fault),
        };
        held.map_err(|fault| Error::new("test a lock on", inode, fault))
    }

    /// Releases all locks of both families that an owner holds on a file.
    pub async fn release_locks(&self, inode: InodeId, owner: u64) -> Result<(), Error> {
        let op = Op::ReleaseLocks(v1::ReleaseLocks { inode: inode.get(), owner });
        let reply = self.0.metadata.call(op, Scope::Update).await;
        reply.map(drop).map_err(|fault| Error::new("release locks on", inode, fault))
    }
}

fn lock_result(inode: InodeId, reply: Result<SessionReply, Fault>) -> Result<SessionId, Error> {
    let session = match reply {
        Ok((v1::reply::Result::Done(_), session)) => Ok(session),
        Ok((other, _)) => Err(Metadata::unexpected(&other)),
        Err(fault) => Err(fault),
    };
    session.map_err(|fault| Error::new("lock", inode, fault))
}
