//! The operations on file handles: open, read, write, sync, lock and release.

use std::hash::{BuildHasher as _, RandomState};

use bytes::Bytes;
use client::{Attributes, Client, ContentOptions, FileReader, HandleOptions, NewHandleFile, User};
use fuser::{Errno, FileHandle, LockOwner, LockType, Whence};
use futures::future::join;
use types::{Code, InodeId, MAX_FILE, Name};
use write_back::{Actor, AttributeCache as _, BufferedFile, WriteOrigin};

use crate::coherence::CacheTicket;
use crate::handles::files::{FileTable, OpenFileHandle};
use crate::handles::holds::ReaderContent;
use crate::handles::locks::LockCall;
use crate::handles::registration::{HoldAccess, Registration};
use crate::model::errno::FuseError;
use crate::model::flags::HandleFlags;

/// The maximum number of bytes that one call copies. The reply has a 32-bit count.
const MAX_COPY: u64 = 1 << 30;
/// The extents in the first page of a seek, which usually has the result, and the factor by which later pages grow.
const SEEK_EXTENTS: u32 = 8;

/// The parameters of a write, besides its offset and data.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WriteContext {
    /// The current flags of the descriptor, which fcntl(2) may have changed since it was opened.
    pub(crate) flags: HandleFlags,
    /// Whether this is the write-back of mapped pages. The kernel then uses any handle of the file, so `flags` is
    /// meaningless.
    pub(crate) from_pages: bool,
    /// Whether the write clears setuid and setgid.
    pub(crate) clear_suid: bool,
}

impl FileTable {
    /// Sets the user whose rights are used to change an open file, unless its owner is writing it and is not disabled.
    pub(crate) fn write_as(&self, file: &BufferedFile, actor: Actor) {
        file.write_as(actor, |owner| self.disabled_users.contains(owner.uid));
    }

    /// Opens a file for reading without a request, if it was read before and nothing has changed since.
    pub(crate) fn reopen_cached(&self, inode: InodeId, flags: HandleFlags, actor: &Actor) -> Option<FileHandle> {
        if flags.writes() || flags.truncate() {
            return None;
        }
        let (attributes, ticket) = self.cached_attributes(inode)?;
        // The existing registration protects the data against a concurrent removal.
        let hold = self.holds.reopen(inode)?;
        Some(self.open(attributes, (None, Some(ticket)), flags, inode, (actor.clone(), hold)))
    }

    /// Opens a file for reading if it was fetched ahead of the user's scan and has not changed since.
    pub(crate) async fn open_prefetched(
        &self,
        (user, actor): (&User, &Actor),
        inode: InodeId,
        flags: HandleFlags,
    ) -> Option<FileHandle> {
        if flags.writes() || flags.truncate() || flags.direct() {
            return None;
        }
        let is_in_use = |sibling| self.buffered_file(sibling).is_some();
        let (reader, ticket, memory) = self.open_ahead.open((user, actor), inode, is_in_use).await?;
        let mut attributes = reader.attributes().clone();
        // The file may have been read since it was fetched.
        if let Some((cached, _)) = self.cached_attributes(inode) {
            attributes.atime = attributes.atime.max(cached.atime);
        }
        let content = if reader.is_inline() { ReaderContent::Prefetched } else { ReaderContent::Remote };
        let hold = self.holds.open_reader(inode, actor, content).with_memory(memory);
        Some(self.open(attributes, (Some(reader), Some(ticket)), flags, inode, (actor.clone(), hold)))
    }

    /// Opens an existing file. With `clear_suid`, a truncation clears setuid and setgid.
    pub(crate) async fn open_file(
        &self,
        actor: Actor,
        inode: InodeId,
        (flags, clear_suid): (HandleFlags, bool),
        ticket: CacheTicket,
    ) -> Result<FileHandle, FuseError> {
        if flags.writes() {
            if client::is_in_snapshot(inode) {
                return Err(Errno::EROFS.into());
            }
            self.admission.check_writable().await?;
        } else if flags.truncate() && self.is_executing(inode) {
            // With `O_RDONLY | O_TRUNC`, the kernel makes this check only after the reply, when the content would already be lost.
            return Err(Errno::ETXTBSY.into());
        }
        self.flush_appends(inode).await?;
        let client = actor.client(&self.client);
        let writer = async {
            if flags.writes() { self.holds.open_writer(&client, inode, &actor).await.map(Some) } else { Ok(None) }
        };
        // The two requests share a round trip. The registration is sent first, so that it covers a truncation.
        let (writer, open_result) = join(writer, self.prepare_open(&client, &actor, inode, (flags, clear_suid))).await;
        if flags.truncate() {
            // The truncation may have happened even if the open fails.
            self.open_ahead.discard(inode);
        }
        let opened = open_result?;
        if opened.as_ref().is_some_and(|(attributes, _)| attributes.is_directory()) {
            return Err(Errno::EISDIR.into());
        }
        let (writer, registered_attributes) = writer?.unzip();
        let (attributes, reader) = match (opened, registered_attributes.flatten()) {
            (Some(opened), _) => opened,
            (None, Some(attributes)) => (attributes, None),
            (None, None) => (client.lstat(inode).await?, None),
        };
        // Below cluster level 4, the registration does not refuse a version of an object, which is immutable.
        if flags.writes()
            && !attributes.no_xattrs
            && let Err(error) = client.access(inode, libc::W_OK.cast_unsigned()).await
            && error.code() == Code::NotPermitted
        {
            return Err(error.into());
        }
        let hold = writer.unwrap_or_else(|| {
            let is_inline = reader.as_ref().is_some_and(FileReader::is_inline);
            self.holds.open_reader(inode, &actor, if is_inline { ReaderContent::Inline } else { ReaderContent::Remote })
        });
        let ticket = reader.is_some().then_some(ticket);
        Ok(self.open(attributes, (reader, ticket), flags, inode, (actor, hold)))
    }

    /// Truncates a file that is being opened, or reads its block map and returns a reader. A file that is only written needs neither.
    async fn prepare_open(
        &self,
        client: &Client,
        actor: &Actor,
        inode: InodeId,
        (flags, clear_suid): (HandleFlags, bool),
    ) -> Result<Option<(Attributes, Option<FileReader>)>, FuseError> {
        if flags.truncate() {
            if let Some(file) = self.buffered_file(inode) {
                self.write_as(&file, actor.clone());
                return Ok(Some((file.truncate(0, WriteOrigin::unlocked(clear_suid)).await?, None)));
            }
            let attributes =
                client.truncate(inode, 0, ContentOptions { clear_suid, ..ContentOptions::default() }).await?;
            if clear_suid {
                self.coherence.invalidate_attributes(inode);
            }
            Ok(Some((attributes, None)))
        } else if flags.reads() {
            // One request returns the attributes, and the content of a short file or the map of a long one.
            let reader = client.open(inode).await?;
            Ok(Some((reader.attributes().clone(), Some(reader))))
        } else {
            Ok(None)
        }
    }

    pub(crate) async fn create_file(
        &self,
        (client, actor): (&Client, Actor),
        place: (InodeId, Name),
        new_file: NewHandleFile,
        (flags, clear_suid): (HandleFlags, bool),
        ticket: CacheTicket,
    ) -> Result<(Attributes, FileHandle), FuseError> {
        let directory = place.0;
        let create = Some(NewHandleFile { exclusive: flags.exclusive(), ..new_file });
        let write = flags.writes() || flags.truncate();
        let (mut attributes, session) =
            client.open_handle(place, HandleOptions { read: flags.reads(), write, create }).await?;
        let access = if write { HoldAccess::Write } else { HoldAccess::Read };
        let hold = self.holds.adopt(attributes.inode, Registration { session, access }, &actor);
        if flags.truncate() {
            // The file may have content: another machine created it after the kernel's lookup, or it has dirty data
            // here.
            match self.buffered_file(attributes.inode) {
                Some(file) => {
                    self.write_as(&file, actor.clone());
                    attributes = file.truncate(0, WriteOrigin::unlocked(clear_suid)).await?;
                }
                None if attributes.length.get() > 0 => {
                    let options = ContentOptions { clear_suid, ..ContentOptions::default() };
                    attributes = client.truncate(attributes.inode, 0, options).await?;
                }
                None => {}
            }
        }
        let handle = self.open(attributes.clone(), (None, Some(ticket)), flags, directory, (actor, hold));
        Ok((attributes, handle))
    }

    /// Creates and opens an unnamed file, for `O_TMPFILE`. It briefly has a temporary name.
    pub(crate) async fn create_unnamed(
        &self,
        (client, actor): (&Client, Actor),
        directory: InodeId,
        new_file: NewHandleFile,
        flags: HandleFlags,
    ) -> Result<(Attributes, FileHandle), FuseError> {
        if !flags.exclusive() {
            // Such a file may get a name by linkat(2), which the cluster refuses for a file without one.
            return Err(Errno::EOPNOTSUPP.into());
        }
        let suffix = RandomState::new().hash_one(directory);
        let name = Name::new(format!(".unnamed-{suffix:016x}").as_bytes()).expect("the generated name is valid");
        let place = (directory, name);
        let (attributes, handle) =
            self.create_file((client, actor), place.clone(), new_file, (flags, false), self.coherence.ticket()).await?;
        let removal = client.delete(place, false).await;
        self.coherence.end_creation(directory);
        removal?;
        Ok((Attributes { links: 0, ..attributes }, handle))
    }

    pub(crate) async fn read(&self, handle: FileHandle, offset: u64, size: u32) -> Result<Bytes, FuseError> {
        let open_file = self.handle(handle)?;
        self.locks.check(open_file.file.inode, handle.0).await?;
        let data = open_file.file.read(offset, size).await?;
        if open_file.updates_atime && size > 0 {
            open_file.file.update_access_time(|attributes, reader| self.accesses.record_read(attributes, reader));
        }
        Ok(data)
    }

    /// Returns the number of bytes accepted. A write is short only at the maximum file size.
    pub(crate) async fn write(
        &self,
        handle: FileHandle,
        offset: u64,
        data: &Bytes,
        context: WriteContext,
    ) -> Result<u32, FuseError> {
        let open_file = self.handle(handle)?;
        let max_length = usize::try_from(MAX_FILE.get().saturating_sub(offset)).unwrap_or(usize::MAX);
        if max_length == 0 && !data.is_empty() {
            return Err(Errno::EFBIG.into());
        }
        let data = &data.slice(..data.len().min(max_length));
        // Write-back of mapped pages cannot report an error to any program, so it skips the check.
        if context.from_pages {
            self.accept_write(handle, offset, data, context).await?;
        } else {
            self.admission.check_writable().await?;
            self.report_loss_to_writer(&open_file)?;
            if let Err(error) = self.accept_write(handle, offset, data, context).await {
                self.report_loss_to_writer(&open_file)?;
                // The program now knows of its lost lock. The discard that follows must not fail a write under its next one.
                if self.locks.session(open_file.file.inode, handle.0, false).is_err() {
                    open_file.write_sessions.clear();
                }
                return Err(error);
            }
        }
        Ok(u32::try_from(data.len()).expect("the kernel writes at most MAX_WRITE"))
    }

    /// Fails a write if earlier data of its handle was lost. The next barrier then does not report that loss again.
    fn report_loss_to_writer(&self, open_file: &OpenFileHandle) -> Result<(), FuseError> {
        let file = &open_file.file;
        let result = file.check().map_err(FuseError::from).and(open_file.write_sessions.take_loss(file));
        result.inspect_err(|_| self.write_back.losses().reported_to_writer(file.inode))
    }

    /// Returns the origin of a change through a handle. Fails with `EIO` if the handle has lost a lock.
    pub(crate) async fn write_origin(&self, handle: FileHandle, clear_suid: bool) -> Result<WriteOrigin, FuseError> {
        let inode = self.handle(handle)?.file.inode;
        Ok(WriteOrigin { clear_suid, session: self.locks.check(inode, handle.0).await? })
    }

    /// Buffers the data of a write, or stores it if it may not wait in memory.
    async fn accept_write(
        &self,
        handle: FileHandle,
        offset: u64,
        data: &Bytes,
        context: WriteContext,
    ) -> Result<(), FuseError> {
        let open_file = self.handle(handle)?;
        let session = if context.from_pages {
            // Any lock on the file may be that of the program that changed the pages. Waiting for a confirmation could
            // lose them in an outage; the cluster checks the session at the commit.
            self.locks.session(open_file.file.inode, handle.0, true)?
        } else {
            self.locks.check(open_file.file.inode, handle.0).await?
        };
        open_file.file.record_author(&open_file.actor);
        let origin = WriteOrigin { clear_suid: context.clear_suid, session };
        let is_append = context.flags.append() && !context.from_pages;
        let may_buffer = self
            .admission
            .may_buffer(&open_file.quota_directories, data.len() as u64, open_file.file.replication().into())
            .await;
        let running_write = open_file.ledger_entry.as_ref().map(|entry| entry.begin_write());
        if context.from_pages {
            open_file.file.write_accepted(offset, data, origin).await?;
        } else if !may_buffer {
            open_file.file.write_through((!is_append).then_some(offset), data, origin).await?;
        } else if is_append {
            open_file.file.append(data, origin).await?;
        } else {
            open_file.file.write(offset, data, origin).await?;
        }
        drop(running_write);
        if let Some(session) = session {
            open_file.write_sessions.record(session);
        }
        if is_append && !open_file.direct {
            // The kernel has cached the data at its own end of the file, which may be stale.
            self.coherence.invalidate_pages(open_file.file.inode);
        }
        // Clearing setuid and setgid must take effect on all machines when the write returns, as on a local disk.
        if self.synchronous || context.flags.sync() || (context.clear_suid && open_file.file.has_privileges()) {
            Box::pin(self.sync(handle)).await?;
        }
        Ok(())
    }

    /// Handles the close of a descriptor: stores all data, and then releases the locks of its process.
    pub(crate) async fn flush(&self, handle: FileHandle, owner: LockOwner) -> Result<(), FuseError> {
        let open_file = self.handle(handle)?;
        let flush_result = self.check_flush(handle, open_file.file.make_durable()).await;
        if let Some(uncommitted) = self.uncommitted.as_ref().filter(|_| open_file.ledger_entry.is_some()) {
            uncommitted.record_close(open_file.file.inode);
        }
        if self.locks.has_locks(open_file.file.inode, owner.0) {
            open_file.file.wait_until_durable().await;
        }
        self.locks.descriptor_closed(open_file.file.inode, handle.0, owner.0).await;
        // The loss is kept, because this may be a child process that closes its copy of the descriptor and ignores the result.
        flush_result.and(open_file.write_sessions.check(&open_file.file))
    }

    /// Makes the file durable, with all changes that were made before.
    pub(crate) async fn sync(&self, handle: FileHandle) -> Result<(), FuseError> {
        let open_file = self.handle(handle)?;
        let file = &open_file.file;
        if self.writers.as_ref().is_some_and(|writers| writers.report_loss(file.inode, None)) {
            tracing::warn!(inode = %file.inode, "failing a sync: the previous mount may have lost writes to the file");
            return Err(Errno::EIO.into());
        }
        let ledger = self.writers.as_ref().map(|writers| (writers, writers.begin_sync()));
        let flush_result = self.check_flush(handle, file.sync()).await;
        let commit_result = self.client.sync_file_changes(file.inode).await.map_err(FuseError::from);
        let barrier_result = self.write_back.losses().file_barrier(file.inode).map_err(FuseError::from);
        // The errors of the barrier take precedence, because they are the cause of the others.
        commit_result.and(barrier_result).and(flush_result).and(open_file.write_sessions.take_loss(file))?;
        if let Some((writers, start)) = ledger {
            writers.end_sync(file.inode, start);
        }
        Ok(())
    }

    /// Syncs a directory: commits all deferred changes, and fails if anything was lost that has not been reported.
    pub(crate) async fn barrier(&self, inode: InodeId) -> Result<(), FuseError> {
        let commit_result = self.client.sync_changes(inode).await.map_err(FuseError::from);
        if let Some(uncommitted) = &self.uncommitted {
            uncommitted.clear_losses();
        }
        commit_result.and(self.write_back.losses().barrier().map_err(FuseError::from))
    }

    /// Runs a flush whose result the program receives, and also fails if the handle has lost a lock: data written under a lost lock
    /// is discarded.
    async fn check_flush(
        &self,
        handle: FileHandle,
        flush: impl Future<Output = Result<(), write_back::Error>>,
    ) -> Result<(), FuseError> {
        let file = &self.handle(handle)?.file;
        let mut flush = std::pin::pin!(flush);
        let flush_result = tokio::select! {
            biased;
            result = &mut flush => result,
            // The request then fails without waiting for this result.
            () = self.outage.declared() => {
                file.record_reported_failure();
                flush.await
            }
        };
        flush_result.inspect_err(|_| file.record_reported_failure())?;
        self.locks.check(file.inode, handle.0).await.map(drop)
    }

    /// Sets or releases a lock of fcntl(2) or flock(2). Dirty data is made durable before a release or a
    /// conversion, so that the next holder reads it.
    pub(crate) async fn lock(
        &self,
        inode: InodeId,
        handle: FileHandle,
        request: LockCall,
        is_blocking: bool,
    ) -> Result<(), FuseError> {
        if request.kind == LockType::Unlock && self.locks.has_locks(inode, request.owner) {
            // A failure is reported by write, fsync and close.
            self.handle(handle)?.file.wait_until_durable().await;
        }
        let actor = self.actor_of(handle);
        let is_unlock = request.kind == LockType::Unlock;
        if !is_unlock {
            self.handle(handle)?;
        }
        if !is_unlock && self.outage.is_declared() {
            return Err(Errno::EIO.into());
        }
        if !is_unlock
            && self.locks.may_weaken(inode, &request)
            && let Err(error) = self.handle(handle)?.file.make_durable().await
            // Kept data fails the conversion, and the lock stays as it is. Lost data is reported by write, fsync and close.
            && error.is_temporary()
        {
            return Err(error.into());
        }
        let file = self.buffered_file(inode);
        let had_locks = self.locks.holds_ranges(inode, request.owner);
        tokio::select! {
            biased;
            result = self.locks.set(inode, (handle.0, &actor), file, request, is_blocking, self.outage.declared()) => result,
            () = self.outage.declared(), if !is_unlock => {
                self.locks.abandon_request(inode, request.owner, had_locks);
                Err(Errno::EIO.into())
            }
        }
    }

    /// Closes a handle whose last descriptor is closed.
    pub(crate) async fn release(&self, handle: FileHandle, owner: Option<LockOwner>) {
        let Ok(open_file) = self.handle(handle) else { return };
        let inode = open_file.file.inode;
        if owner.is_some_and(|owner| self.locks.has_locks(inode, owner.0)) {
            open_file.file.wait_until_durable().await;
        }
        let dirty_file = open_file.file.dirty_since().map(|_| open_file.file.clone());
        // These guards are dropped after `close`, outside the locks that it takes.
        let guards = (open_file.hold.clone(), open_file.ledger_entry.clone());
        drop(open_file);
        self.locks.handle_closed(inode, handle.0, owner.map(|owner| owner.0)).await;
        self.close(handle);
        let Some(file) = dirty_file else { return };
        // No flush follows writes through a mapping. The hold keeps the file until they are stored, even if its name is removed.
        tokio::spawn(async move {
            tokio::select! {
                () = file.wait_until_stored() => {}
                // The hold would keep the space that the data waits for.
                () = file.removed_while_blocked() => {}
            }
            drop(guards);
        });
    }

    /// Returns the number of bytes that fallocate(2) would add to the storage of a file.
    pub(crate) fn allocation_size(
        &self,
        handle: FileHandle,
        offset: u64,
        length: u64,
        mode: i32,
    ) -> Result<u64, FuseError> {
        let file = &self.handle(handle)?.file;
        let allocates = mode & !libc::FALLOC_FL_KEEP_SIZE == 0;
        Ok(if allocates { file.unallocated_below(offset.saturating_add(length)).min(length) } else { 0 })
    }

    /// Implements fallocate(2). No space is reserved: a range beyond the end becomes a hole.
    pub(crate) async fn allocate(
        &self,
        handle: FileHandle,
        offset: u64,
        length: u64,
        mode: i32,
        clear_suid: bool,
    ) -> Result<(), FuseError> {
        let file = &self.handle(handle)?.file;
        let end = offset.checked_add(length).filter(|_| length > 0).ok_or(Errno::EINVAL)?;
        let origin = self.write_origin(handle, clear_suid).await?;
        let keep_size = mode & libc::FALLOC_FL_KEEP_SIZE != 0;
        match mode & !libc::FALLOC_FL_KEEP_SIZE {
            0 => {}
            libc::FALLOC_FL_PUNCH_HOLE if keep_size => return Ok(file.punch(offset, length, origin).await?),
            libc::FALLOC_FL_ZERO_RANGE => file.punch(offset, length, origin).await?,
            _ => return Err(Errno::EOPNOTSUPP.into()),
        }
        // The call counts as a modification even if the file does not grow.
        Ok(file.extend(if keep_size { 0 } else { end }, origin).await?)
    }

    /// Implements `SEEK_DATA` and `SEEK_HOLE` of lseek(2).
    pub(crate) async fn seek(&self, handle: FileHandle, offset: u64, whence: Whence) -> Result<u64, FuseError> {
        let file = &self.handle(handle)?.file;
        let mut position = offset;
        let mut limit = SEEK_EXTENTS;
        loop {
            let map = file.extents(position, limit).await?;
            limit = limit.saturating_mul(SEEK_EXTENTS);
            let length = map.attributes.length.get();
            if position >= length {
                return Err(Errno::ENXIO.into());
            }
            for (start, size) in &map.data {
                let (start, end) = (*start, start + size);
                match whence {
                    Whence::Data if end > position => return Ok(start.max(position)),
                    Whence::Hole if start > position => return Ok(position),
                    Whence::Hole => position = position.max(end),
                    Whence::Data => {}
                }
            }
            match (whence, map.more) {
                (_, true) => position = position.max(map.data.last().map_or(position, |(start, size)| start + size)),
                (Whence::Hole, false) => return Ok(position.min(length)),
                (_, false) => return Err(Errno::ENXIO.into()),
            }
        }
    }

    /// Implements copy_file_range(2) by sharing blocks. Inline content, and content under another encryption key, is copied.
    pub(crate) async fn copy(
        &self,
        (from_handle, offset): (FileHandle, u64),
        (to_handle, to_offset): (FileHandle, u64),
        length: u64,
        clear_suid: bool,
    ) -> Result<u32, FuseError> {
        let source = self.handle(from_handle)?;
        let target = self.handle(to_handle)?;
        let length = source.file.length().saturating_sub(offset).min(length).min(MAX_COPY);
        let byte_count = u32::try_from(length).expect("the length is at most MAX_COPY");
        if length == 0 {
            return Ok(0);
        }
        if source.file.length() <= self.client.defaults().inline_max.get() && !target.synchronous {
            let data = self.read(from_handle, offset, byte_count).await?;
            let context = WriteContext { flags: HandleFlags(0), from_pages: false, clear_suid };
            return self.write(to_handle, to_offset, &data, context).await;
        }
        self.locks.check(source.file.inode, from_handle.0).await?;
        let origin = self.write_origin(to_handle, clear_suid).await?;
        let cloned = target.file.clone_from(&source.file, (offset, length), to_offset, origin).await?;
        Ok(u32::try_from(cloned).expect("at most the requested bytes are cloned"))
    }
}
