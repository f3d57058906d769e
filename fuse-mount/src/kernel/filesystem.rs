//! Decodes the kernel's requests and starts their operations.
//!
//! A handler runs on a thread that reads requests from the kernel, so it never waits: an operation that cannot complete
//! at once continues in a task. The kernel bounds the requests in flight: one for each calling thread, and
//! `max_background` of its own.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use client::LockFamily;
use fuser::{
    AccessFlags, CopyFileRangeFlags, Errno, FallocateFlags, FileHandle, FileType, INodeNo, InitFlags, IoctlFlags,
    KernelConfig, LockOwner, LockType, Mode, OpenFlags, Owner, RenameFlags, ReplyAttr, ReplyCopyFileRange, ReplyCreate,
    ReplyData, ReplyDirectory, ReplyDirectoryPlus, ReplyEmpty, ReplyEntry, ReplyIoctl, ReplyLock, ReplyLseek,
    ReplyOpen, ReplyStatfs, ReplyWrite, ReplyXattr, Request, SecurityContext, SetAttr, Whence, WriteFlags, XattrFlags,
};
use tracing::debug;

use crate::handles::io::WriteContext;
use crate::handles::locks::LockCall;
use crate::host::connection::KernelOffer;
use crate::kernel::mounted::MountedFilesystem;
use crate::kernel::write_order::Transfer;
use crate::model::errno::FuseError;
use crate::model::flags::HandleFlags;
use crate::tree::names::{CreationMode, SetattrRequest};
use crate::tree::statfs::BLOCK;

/// The maximum number of the kernel's background requests: read-ahead and write-back.
const MAX_BACKGROUND: u16 = 256;

/// The capabilities that are requested, if the kernel supports them.
pub(crate) const CAPABILITIES: InitFlags = InitFlags::FUSE_PARALLEL_DIROPS
    .union(InitFlags::FUSE_DO_READDIRPLUS)
    .union(InitFlags::FUSE_ASYNC_DIO)
    .union(InitFlags::FUSE_AUTO_INVAL_DATA)
    .union(InitFlags::FUSE_POSIX_ACL)
    .union(InitFlags::FUSE_DONT_MASK)
    .union(InitFlags::FUSE_HANDLE_KILLPRIV_V2)
    .union(InitFlags::FUSE_ATOMIC_O_TRUNC)
    .union(InitFlags::FUSE_POSIX_LOCKS)
    .union(InitFlags::FUSE_FLOCK_LOCKS)
    .union(InitFlags::FUSE_CACHE_SYMLINKS)
    .union(InitFlags::FUSE_EXPORT_SUPPORT)
    .union(InitFlags::FUSE_DIRECT_IO_ALLOW_MMAP);

/// Requests of chattr(1), lsattr(1) and file_getattr(2), which the kernel passes on as ioctls.
enum FlagsIoctl {
    Get,
    Set,
}

impl FlagsIoctl {
    fn from_command(command: u32) -> Option<Self> {
        // Match the type and number of the ioctl, and ignore the direction and size that _IOR and _IOW add.
        match ((command >> 8) & 0xff, command & 0xff) {
            (0x66, 1) | (0x58, 31) => Some(Self::Get),
            (0x66, 2) | (0x58, 32) => Some(Self::Set),
            _ => None,
        }
    }
}

impl fuser::Filesystem for MountedFilesystem {
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> io::Result<()> {
        let capabilities = config.capabilities().bits();
        self.offer.get_or_init(|| KernelOffer { minor_version: config.kernel_abi().1, capabilities });
        // It changes the layout of a request, and a connection may come from a mount of 0.4.0 or pass to one.
        config.remove_capabilities(InitFlags::FUSE_SETXATTR_EXT);
        let mut wanted = CAPABILITIES;
        // With this capability, the kernel would check permissions regardless of the mount's options.
        wanted.set(InitFlags::FUSE_POSIX_ACL, !self.tree.users.has_cluster_groups());
        if let Err(missing) = config.add_capabilities(wanted) {
            // An older kernel works without them, with slightly less exact semantics.
            let _ = config.add_capabilities(wanted - missing);
            debug!(?missing, "the kernel lacks some FUSE capabilities");
        }
        let is_accepted = |result: Result<u32, u32>| result.is_ok();
        if !is_accepted(config.set_max_write(write_back::MAX_WRITE)) {
            debug!("the kernel limits the size of writes");
        }
        let _ = config.set_max_background(MAX_BACKGROUND);
        Ok(())
    }

    fn lookup(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        if name == "." || name == ".." {
            return self.lookup_by_number(request, parent, name == "..", reply);
        }
        let user = self.user(request);
        let name = name.as_bytes().to_vec();
        let key = self.dentry_key(parent, &name);
        let is_retry = self.stale_retries.is_retrying(request.pid());
        let operation = user.run(move |tree, user| async move { tree.lookup(&user, parent, &name, is_retry).await });
        self.lookup(request, reply, key, operation);
    }

    fn forget(&self, _: &Request, inode: INodeNo, lookups: u64) {
        if !self.coherence.forget(inode, lookups) {
            self.tree.removed.forget(self.tree.ids.to_inode(inode));
        }
    }

    fn getattr(&self, request: &Request, inode: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        let user = self.user(request);
        let operation = user.run(move |tree, user| async move {
            tree.attributes(&user, inode).await.map_err(FuseError::stale_if_missing)
        });
        self.respond_attributes(("getattr", request), reply, operation);
    }

    fn setattr(
        &self,
        request: &Request,
        inode: INodeNo,
        changes: SetAttr,
        handle: Option<FileHandle>,
        clear_suid: bool,
        reply: ReplyAttr,
    ) {
        let SetAttr { mode, uid, gid, size, atime, mtime, .. } = changes;
        let mode = mode.map(|mode| mode.bits().into());
        let user = match (uid, gid, size) {
            (None, None, None) => self.user_for_mode(request, mode.unwrap_or(0)),
            // The groups decide whether these changes clear setgid.
            _ => self.current_user(request),
        };
        let (uid, gid) = self.tree.ids.personal.map_or((uid, gid), |ids| ids.to_cluster((uid, gid)));
        let change = SetattrRequest { mode, uid, gid, size, atime, mtime, clear_suid, handle };
        let operation = user.run(move |tree, user| async move {
            tree.set_attributes(&user, inode, change).await.map_err(FuseError::stale_if_missing)
        });
        self.respond_attributes(("setattr", request), reply, operation);
    }

    fn mkdir(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        umask: Mode,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let user = self.user_for_mode(request, mode.bits().into());
        let name = name.as_bytes().to_vec();
        let key = self.dentry_key(parent, &name);
        let operation = user.run(move |tree, user| async move {
            tree.make_directory(&user, parent, &name, CreationMode::new(mode, umask)).await
        });
        self.respond_entry(("mkdir", request), reply, key, operation);
    }

    fn unlink(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let user = self.user(request);
        let name = name.as_bytes().to_vec();
        let coherence = self.coherence.clone();
        let key = self.dentry_key(parent, &name);
        let operation = user.run(move |tree, user| async move {
            tree.remove(&user, parent, &name, false).await?;
            coherence.record_removal(&key);
            tree.files.holds.record_removal();
            Ok(())
        });
        self.respond_empty(("unlink", request), reply, operation);
    }

    fn rmdir(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let user = self.user(request);
        let name = name.as_bytes().to_vec();
        let coherence = self.coherence.clone();
        let key = self.dentry_key(parent, &name);
        let operation = user.run(move |tree, user| async move {
            tree.remove(&user, parent, &name, true).await?;
            coherence.record_removal(&key);
            Ok(())
        });
        self.respond_empty(("rmdir", request), reply, operation);
    }

    fn rename(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        newparent: INodeNo,
        newname: &OsStr,
        flags: RenameFlags,
        _: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        let user = self.user(request);
        let name = name.as_bytes().to_vec();
        let newname = newname.as_bytes().to_vec();
        let coherence = self.coherence.clone();
        let keys = [self.dentry_key(parent, &name), self.dentry_key(newparent, &newname)];
        keys.iter().for_each(|key| coherence.record_creation(key));
        let operation = user.run(move |tree, user| async move {
            let result = tree.rename(&user, (parent, &name), (newparent, &newname), flags).await;
            // The rename may have happened even if it returned an error.
            coherence.record_move(&keys);
            tree.files.holds.record_removal();
            let [from, to] = keys;
            if result.is_err() {
                coherence.creation_failed(to);
            } else {
                coherence.record_rename_target(to);
                if flags.contains(RenameFlags::RENAME_EXCHANGE) {
                    coherence.record_rename_target(from);
                }
            }
            result
        });
        self.respond_empty(("rename", request), reply, operation);
    }

    fn opendir(&self, request: &Request, inode: INodeNo, _: OpenFlags, reply: ReplyOpen) {
        self.open_directory(request, inode, reply);
    }

    /// Serves access(2) and chdir(2). The kernel sends this request only if it checks no permissions itself.
    fn access(&self, request: &Request, inode: INodeNo, mask: AccessFlags, reply: ReplyEmpty) {
        let operation = self.user(request).run(move |tree, user| async move {
            tree.check_access(&user, tree.ids.to_inode(inode), mask.bits()).await.map_err(FuseError::stale_if_missing)
        });
        self.respond_empty(("access", request), reply, operation);
    }

    fn readdir(&self, request: &Request, _: INodeNo, handle: FileHandle, offset: u64, reply: ReplyDirectory) {
        self.list_names(request, handle, offset, reply);
    }

    fn readdirplus(&self, request: &Request, _: INodeNo, handle: FileHandle, offset: u64, reply: ReplyDirectoryPlus) {
        self.list_entries(request, handle, offset, reply);
    }

    fn releasedir(&self, _: &Request, _: INodeNo, handle: FileHandle, _: OpenFlags, reply: ReplyEmpty) {
        self.tree.directories.close(handle);
        reply.ok();
    }

    fn fsyncdir(&self, request: &Request, inode: INodeNo, handle: FileHandle, _: bool, reply: ReplyEmpty) {
        if !self.tree.directories.is_open(handle) {
            return reply.error(Errno::ESTALE);
        }
        let files = self.files.clone();
        let inode = self.tree.ids.to_inode(inode);
        self.respond_empty(("fsyncdir", request), reply, async move { files.barrier(inode).await });
    }

    fn symlink(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        target: &Path,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let user = self.user(request);
        let name = name.as_bytes().to_vec();
        let target = target.as_os_str().as_bytes().to_vec();
        let key = self.dentry_key(parent, &name);
        let operation = user.run(move |tree, user| async move { tree.symlink(&user, parent, &name, target).await });
        self.respond_entry(("symlink", request), reply, key, operation);
    }

    fn readlink(&self, request: &Request, inode: INodeNo, reply: ReplyData) {
        let user = self.user(request);
        let target = user.run(move |tree, user| async move {
            tree.read_link(&user, inode).await.map_err(FuseError::stale_if_missing)
        });
        self.respond(("readlink", request), reply, target, |reply, target| reply.data(&target));
    }

    fn mknod(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        kind: FileType,
        mode: Mode,
        umask: Mode,
        rdev: u32,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let user = self.current_user(request);
        let name = name.as_bytes().to_vec();
        let creation_mode = CreationMode::new(mode, umask);
        let key = self.dentry_key(parent, &name);
        let operation =
            user.run(
                move |tree, user| async move { tree.make_node(&user, parent, &name, kind, creation_mode, rdev).await },
            );
        self.respond_entry(("mknod", request), reply, key, operation);
    }

    fn link(&self, request: &Request, inode: INodeNo, newparent: INodeNo, newname: &OsStr, reply: ReplyEntry) {
        let user = self.user(request);
        let name = newname.as_bytes().to_vec();
        let key = self.dentry_key(newparent, &name);
        let operation = user.run(move |tree, user| async move { tree.link(&user, inode, newparent, &name).await });
        self.respond_entry(("link", request), reply, key, operation);
    }

    fn open(&self, request: &Request, inode: INodeNo, flags: OpenFlags, clear_suid: bool, reply: ReplyOpen) {
        self.open_file(request, inode, HandleFlags(flags.0), clear_suid, reply);
    }

    fn create(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        umask: Mode,
        flags: OpenFlags,
        clear_suid: bool,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        self.create_file(
            request,
            (parent, name),
            CreationMode::new(mode, umask),
            HandleFlags(flags.0),
            clear_suid,
            reply,
        );
    }

    fn read(
        &self,
        request: &Request,
        inode: INodeNo,
        handle: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let files = self.files.clone();
        let check = self.enabled_check(request);
        let (order, read) =
            (self.write_order.clone(), Transfer::new(request.request_id().0, inode, offset, size.into()));
        let operation = async move {
            check.await?;
            order.begin_read(read).await;
            files.read(handle, offset, size).await
        };
        self.respond(("read", request), reply, operation, |reply, data| reply.data(&data));
    }

    fn write(
        &self,
        request: &Request,
        inode: INodeNo,
        handle: FileHandle,
        offset: u64,
        data: &[u8],
        write_flags: WriteFlags,
        flags: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        // Copy the data, because the request buffer is reused when this returns.
        let files = self.files.clone();
        let data = self.files.client.copy_to_buffer(data);
        let context = WriteContext {
            flags: HandleFlags(flags.0),
            from_pages: write_flags.contains(WriteFlags::FUSE_WRITE_CACHE),
            clear_suid: write_flags.contains(WriteFlags::FUSE_WRITE_KILL_SUIDGID),
        };
        let removal = self.setgid_removal(request, inode, context.clear_suid);
        // Mapped pages were changed earlier, and perhaps by another user.
        let check = (!context.from_pages).then(|| self.enabled_check(request));
        // Invalidations wait for the write-back of mapped pages, and the pages of the other two are dropped afterwards.
        let has_unlocked_pages = !(context.from_pages || context.flags.append() || context.flags.direct());
        let write = Transfer::new(request.request_id().0, inode, offset, data.len() as u64);
        let write = has_unlocked_pages.then(|| self.write_order.begin_write(write));
        let inode = self.tree.ids.to_inode(inode);
        let operation = async move {
            if let Some(check) = check {
                check.await?;
            }
            let size = files.write(handle, offset, &data, context).await?;
            if write.is_some_and(|write| write.is_overtaken) {
                files.coherence.invalidate_pages(inode);
            }
            removal.finish(size).await
        };
        self.respond(("write", request), reply, operation, |reply, size| reply.written(size));
    }

    fn flush(&self, request: &Request, inode: INodeNo, handle: FileHandle, owner: LockOwner, reply: ReplyEmpty) {
        self.files.acknowledge_loss(self.tree.ids.to_inode(inode), handle);
        let files = self.files.clone();
        // The locks must be released even if the program stops waiting.
        let operation = self.complete(async move { files.flush(handle, owner).await });
        self.respond_empty(("flush", request), reply, operation);
    }

    fn fsync(&self, request: &Request, inode: INodeNo, handle: FileHandle, _: bool, reply: ReplyEmpty) {
        self.files.acknowledge_loss(self.tree.ids.to_inode(inode), handle);
        let files = self.files.clone();
        self.respond_empty(("fsync", request), reply, async move { files.sync(handle).await });
    }

    fn release(
        &self,
        _: &Request,
        _: INodeNo,
        handle: FileHandle,
        _: OpenFlags,
        owner: Option<LockOwner>,
        _: bool,
        reply: ReplyEmpty,
    ) {
        let files = self.files.clone();
        // No program waits for a release, and it must always complete.
        drop(self.complete(async move {
            files.release(handle, owner).await;
            reply.ok();
            Ok(())
        }));
    }

    fn fallocate(
        &self,
        request: &Request,
        inode: INodeNo,
        handle: FileHandle,
        offset: u64,
        length: u64,
        flags: FallocateFlags,
        reply: ReplyEmpty,
    ) {
        let mode = flags.bits();
        let files = self.files.clone();
        let clear_suid = self.tree.clears_privileges(request);
        let operation = self.current_user(request).run(move |tree, user| async move {
            tree.check_space(&user, inode, files.allocation_size(handle, offset, length, mode)?).await?;
            files.allocate(handle, offset, length, mode, clear_suid).await?;
            if clear_suid { tree.clear_foreign_setgid(&user, tree.ids.to_inode(inode)).await } else { Ok(()) }
        });
        self.respond_empty(("fallocate", request), reply, operation);
    }

    /// Creates a file for `O_TMPFILE`, which is supported only with `O_EXCL`.
    fn tmpfile(
        &self,
        request: &Request,
        parent: INodeNo,
        mode: Mode,
        umask: Mode,
        flags: OpenFlags,
        _: bool,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        self.create_unnamed(request, parent, CreationMode::new(mode, umask), HandleFlags(flags.0), reply);
    }

    /// Reports that no flag of chattr(1) is set, and refuses to set any.
    fn ioctl(
        &self,
        _: &Request,
        _: INodeNo,
        _: FileHandle,
        _: IoctlFlags,
        command: u32,
        data: &[u8],
        size: u32,
        reply: ReplyIoctl,
    ) {
        match FlagsIoctl::from_command(command) {
            Some(FlagsIoctl::Get) => reply.ioctl(0, &vec![0; size as usize]),
            Some(FlagsIoctl::Set) if data.iter().all(|byte| *byte == 0) => reply.ioctl(0, &[]),
            Some(FlagsIoctl::Set) => reply.error(Errno::EOPNOTSUPP),
            None => reply.error(Errno::ENOTTY),
        }
    }

    fn lseek(&self, request: &Request, _: INodeNo, handle: FileHandle, offset: u64, whence: Whence, reply: ReplyLseek) {
        let files = self.files.clone();
        let operation = async move { files.seek(handle, offset, whence).await };
        self.respond(("lseek", request), reply, operation, |reply, offset| reply.offset(offset));
    }

    fn copy_file_range(
        &self,
        request: &Request,
        _: INodeNo,
        from: FileHandle,
        offset: u64,
        to_inode: INodeNo,
        to: FileHandle,
        to_offset: u64,
        length: u64,
        _: CopyFileRangeFlags,
        reply: ReplyCopyFileRange,
    ) {
        let files = self.files.clone();
        let clear_suid = self.tree.clears_privileges(request);
        let removal = self.setgid_removal(request, to_inode, clear_suid);
        let check = self.enabled_check(request);
        let operation = async move {
            check.await?;
            removal.finish(files.copy((from, offset), (to, to_offset), length, clear_suid).await?).await
        };
        self.respond(("copy_file_range", request), reply, operation, |reply, size| reply.copied(size.into()));
    }

    fn statfs(&self, request: &Request, inode: INodeNo, reply: ReplyStatfs) {
        let space =
            self.current_user(request).run(move |tree, user| async move { tree.free_space(&user, inode).await });
        self.respond(("statfs", request), reply, space, |reply, space| {
            reply.statfs(space.blocks, space.free, space.free, space.files, space.files_free, BLOCK, 255, BLOCK);
        });
    }

    fn setxattr(
        &self,
        request: &Request,
        inode: INodeNo,
        name: &OsStr,
        value: &[u8],
        flags: XattrFlags,
        _: u32,
        _: bool,
        reply: ReplyEmpty,
    ) {
        let name = name.as_bytes().to_vec();
        let value = value.to_vec();
        let operation = self.current_user(request).run(move |tree, user| async move {
            tree.set_xattr(&user, inode, &name, &value, flags.bits()).await.map_err(FuseError::stale_if_missing)
        });
        self.respond_empty(("setxattr", request), reply, operation);
    }

    fn getxattr(&self, request: &Request, inode: INodeNo, name: &OsStr, size: u32, reply: ReplyXattr) {
        if name.as_bytes() == types::acl::ACCESS_ACL {
            self.coherence.record_acl_request(self.tree.ids.to_inode(inode));
        }
        if let Some(errno) = self.tree.missing_xattr(inode, name.as_bytes()) {
            return reply.error(errno);
        }
        let user = self.user(request);
        let name = name.as_bytes().to_vec();
        let value = user.run(move |tree, user| async move {
            tree.xattr(&user, inode, &name).await.map_err(FuseError::stale_if_missing)
        });
        self.respond_sized(("getxattr", request), reply, size, value);
    }

    fn listxattr(&self, request: &Request, inode: INodeNo, size: u32, reply: ReplyXattr) {
        let user = self.user(request);
        let list = user.run(move |tree, user| async move {
            tree.xattr_names(&user, inode).await.map_err(FuseError::stale_if_missing)
        });
        self.respond_sized(("listxattr", request), reply, size, list);
    }

    fn removexattr(&self, request: &Request, inode: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let name = name.as_bytes().to_vec();
        let operation = self.current_user(request).run(move |tree, user| async move {
            tree.remove_xattr(&user, inode, &name).await.map_err(FuseError::stale_if_missing)
        });
        self.respond_empty(("removexattr", request), reply, operation);
    }

    fn getlk(
        &self,
        request: &Request,
        inode: INodeNo,
        handle: FileHandle,
        owner: LockOwner,
        first: u64,
        last: u64,
        kind: LockType,
        reply: ReplyLock,
    ) {
        let files = self.files.clone();
        let inode = self.tree.ids.to_inode(inode);
        let family = LockFamily::Ranges;
        let call = LockCall { owner: owner.0, family, first, last, kind, pid: 0, thread: request.pid() };
        let operation = async move { files.locks.test(inode, call, &files.actor_of(handle)).await };
        self.respond(("getlk", request), reply, operation, move |reply, conflict| match conflict {
            Some(lock) => reply.locked(lock.first, lock.last, lock.kind, lock.pid),
            None => reply.locked(first, last, LockType::Unlock, 0),
        });
    }

    fn setlk(
        &self,
        request: &Request,
        inode: INodeNo,
        handle: FileHandle,
        owner: LockOwner,
        first: u64,
        last: u64,
        kind: LockType,
        pid: u32,
        sleep: bool,
        reply: ReplyEmpty,
    ) {
        let family = LockFamily::Ranges;
        let call = LockCall { owner: owner.0, family, first, last, kind, pid, thread: request.pid() };
        self.set_lock(request, inode, handle, call, sleep, reply);
    }

    fn flock(
        &self,
        request: &Request,
        inode: INodeNo,
        handle: FileHandle,
        owner: LockOwner,
        kind: LockType,
        pid: u32,
        sleep: bool,
        reply: ReplyEmpty,
    ) {
        let family = LockFamily::Whole;
        let call = LockCall { owner: owner.0, family, first: 0, last: u64::MAX, kind, pid, thread: request.pid() };
        self.set_lock(request, inode, handle, call, sleep, reply);
    }
}

impl MountedFilesystem {
    fn set_lock(
        &self,
        request: &Request,
        inode: INodeNo,
        handle: FileHandle,
        call: LockCall,
        sleep: bool,
        reply: ReplyEmpty,
    ) {
        let files = self.files.clone();
        let inode = self.tree.ids.to_inode(inode);
        let check = (call.kind != LockType::Unlock).then(|| self.enabled_check(request));
        // An unlock must happen even if the program gets an error because of an outage.
        let operation = self.complete(async move {
            if let Some(check) = check {
                check.await?;
            }
            files.lock(inode, handle, call, sleep).await
        });
        self.respond_empty(("setlk", request), reply, operation);
    }
}
