//! The system calls on an open file. Writes go to the daemon at once, because the mount does not use the write-back cache.

use std::ffi::c_int;
use std::ops::Range;

use super::cache::{AttributeGroup, Inode, PAGE, pages_of};
use super::connection::Reply;
use super::protocol::{Arguments, Attributes, OPEN_DIRECT_IO, Opcode, SET_HANDLE, SET_SIZE, WRITE_CACHE, word_at};
use super::{ALL_PAGES, FuseKernel};

/// The number of pages that one request reads ahead.
const READ_AHEAD: u64 = 32;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LockKind {
    Shared,
    Exclusive,
    Unlock,
}

/// Keeps an inode in the cache.
#[derive(Debug)]
pub(super) struct InodeReference<'a> {
    pub(super) kernel: &'a FuseKernel,
    pub(super) node: u64,
}

impl Drop for InodeReference<'_> {
    fn drop(&mut self) {
        self.kernel.unreference(self.node);
    }
}

/// A file descriptor. Dropping it sends the release, but not the flush of [`OpenFile::close`].
#[derive(Debug)]
pub(crate) struct OpenFile<'a> {
    pub(super) inode: InodeReference<'a>,
    pub(super) handle: u64,
    pub(super) flags: c_int,
    /// The flags of the daemon's reply.
    pub(super) open_flags: u32,
    pub(super) owner: u64,
}

impl OpenFile<'_> {
    pub(crate) const fn node(&self) -> u64 {
        self.inode.node
    }

    fn call(&self, opcode: Opcode, arguments: Arguments) -> Reply {
        self.inode.kernel.connection.call(opcode, self.inode.node, arguments)
    }

    fn arguments(&self) -> Arguments {
        Arguments::default().longs(&[self.handle])
    }

    pub(super) fn cached<T>(&self, access: impl FnOnce(&mut Inode) -> T) -> T {
        self.inode.kernel.caches.with(|caches| access(caches.inode(self.inode.node)))
    }

    fn unlock_pages(&self, pages: Range<u64>) {
        let unlock = |inode: &mut Inode| inode.locked_pages.retain(|page| !pages.contains(page));
        self.inode.kernel.caches.change(|caches| unlock(caches.inode(self.inode.node)));
    }

    /// Runs a call under the lock of the inode. If it reaches `end`, replies to other calls leave the size alone.
    fn change<T>(&self, end: u64, call: impl FnOnce() -> T) -> T {
        self.inode.kernel.with_inode_lock(self.inode.node, || {
            self.cached(|inode| inode.is_resizing = end > inode.size);
            let result = call();
            self.cached(|inode| inode.is_resizing = false);
            result
        })
    }

    fn transfer_arguments(&self, offset: u64, length: usize) -> Arguments {
        self.arguments().longs(&[offset]).words(&[length as u32, 0]).longs(&[0]).words(&[self.flags as u32, 0])
    }

    /// Returns the size, as fstat(2) does.
    pub(crate) fn size(&self) -> Result<u64, c_int> {
        self.inode.kernel.refresh_attributes(self.inode.node, AttributeGroup::Times, None)?;
        Ok(self.cached(|inode| inode.size))
    }

    /// Returns how often Linux has discarded new attributes of the file. A read then goes on with the old size.
    pub(crate) fn discarded_replies(&self) -> u32 {
        self.cached(|inode| inode.discarded_replies)
    }

    /// Reads like pread(2).
    pub(crate) fn read(&self, range: Range<u64>) -> Result<Vec<u8>, c_int> {
        if self.open_flags & OPEN_DIRECT_IO != 0 {
            return self.send_read(range.start, (range.end - range.start) as usize);
        }
        self.inode.kernel.refresh_attributes(self.inode.node, AttributeGroup::Size, Some(self.handle))?;
        self.read_mapped(range)
    }

    /// Reads through the page cache without checking the attributes, as through a new mapping.
    pub(crate) fn read_mapped(&self, range: Range<u64>) -> Result<Vec<u8>, c_int> {
        // `fuse_file_mmap` does not trust the pages of a file that bypasses the cache.
        if self.open_flags & OPEN_DIRECT_IO != 0 {
            self.inode.kernel.drop_pages(self.inode.node, ALL_PAGES);
        }
        let mut bytes = Vec::new();
        loop {
            let offset = range.start + bytes.len() as u64;
            let first = offset / PAGE;
            // Each attempt copies a page, or locks those that are missing from there on.
            let missing = self.inode.kernel.caches.wait_for(|caches| {
                let inode = caches.inode(self.inode.node);
                let end = range.end.min(inode.size);
                if offset >= end {
                    return Some(None);
                }
                if let Some(page) = inode.pages.get(&first) {
                    bytes.extend_from_slice(&page[(offset % PAGE) as usize..(end - first * PAGE).min(PAGE) as usize]);
                    return Some(Some(first..first));
                }
                let is_missing = |page: &u64| !inode.pages.contains_key(page) && !inode.locked_pages.contains(page);
                let last = (first..inode.size.div_ceil(PAGE).min(first + READ_AHEAD)).take_while(is_missing).last()?;
                inode.locked_pages.extend(first..=last);
                Some(Some(first..last + 1))
            });
            match missing {
                None => return Ok(bytes),
                Some(pages) if pages.is_empty() => {}
                Some(pages) => self.fill(pages)?,
            }
        }
    }

    /// Reads pages that the caller has locked, and unlocks them.
    fn fill(&self, pages: Range<u64>) -> Result<(), c_int> {
        let (node, caches) = (self.inode.node, &self.inode.kernel.caches);
        let (offset, length) = (pages.start * PAGE, ((pages.end - pages.start) * PAGE) as usize);
        let version = caches.with(|caches| caches.version);
        let result = self.send_read(offset, length).map(|mut bytes| {
            caches.with(|caches| {
                // `fuse_read_update_size`: a short read marks the end of the file.
                let (end, inode) = (offset + bytes.len() as u64, caches.inode(node));
                if bytes.len() < length && end < inode.size && inode.version <= version && !inode.is_resizing {
                    caches.touch(node).size = end;
                }
                bytes.resize(length, 0);
                caches.inode(node).pages.extend(pages.clone().zip(bytes.chunks(PAGE as usize).map(<[u8]>::to_vec)));
            });
        });
        self.unlock_pages(pages);
        result
    }

    /// Requests bytes. `fuse_invalidate_atime` then makes the next fstat(2) request all attributes.
    fn send_read(&self, offset: u64, length: usize) -> Reply {
        let reply = self.call(Opcode::Read, self.transfer_arguments(offset, length));
        self.cached(|inode| inode.invalidate(AttributeGroup::Times));
        reply
    }

    fn send_write(&self, offset: u64, bytes: &[u8]) -> Result<(), c_int> {
        let reply = self.call(Opcode::Write, self.transfer_arguments(offset, bytes.len()).bytes(bytes))?;
        assert_eq!(word_at(&reply, 0) as usize, bytes.len(), "the mount has no short writes");
        Ok(())
    }

    /// Writes like pwrite(2). With `O_APPEND` the offset is ignored.
    pub(crate) fn write(&self, offset: u64, bytes: &[u8]) -> Result<(), c_int> {
        let (kernel, node) = (self.inode.kernel, self.inode.node);
        let is_append = self.flags & libc::O_APPEND != 0;
        self.change(if is_append { u64::MAX } else { offset + bytes.len() as u64 }, || {
            let offset = if is_append { self.cached(|inode| inode.size) } else { offset };
            let range = offset..offset + bytes.len() as u64;
            let result = if self.open_flags & OPEN_DIRECT_IO == 0 {
                self.write_cached(&range, bytes)
            } else {
                kernel.drop_pages(node, pages_of(&range));
                self.send_write(offset, bytes)
            };
            if result.is_err() || self.open_flags & OPEN_DIRECT_IO != 0 {
                kernel.drop_pages(node, pages_of(&range));
            }
            kernel.caches.with(|caches| caches.record_write(node, if result.is_ok() { range.end } else { 0 }));
            result
        })
    }

    /// `fuse_perform_write`: updates the cached pages, and then sends the bytes. A page that is written in part and is
    /// not up to date stays locked until the reply, and ends its request.
    fn write_cached(&self, range: &Range<u64>, bytes: &[u8]) -> Result<(), c_int> {
        let mut unsent = range.start;
        for page in pages_of(range) {
            let part = range.start.max(page * PAGE)..range.end.min((page + 1) * PAGE);
            let slice = |from: u64| &bytes[(from - range.start) as usize..(part.end - range.start) as usize];
            let is_locked = self.inode.kernel.caches.wait_for(|caches| {
                let (inode, source) = (caches.inode(self.inode.node), slice(part.start));
                if inode.locked_pages.contains(&page) {
                    return None;
                }
                match inode.pages.get_mut(&page) {
                    Some(cached) => cached[(part.start % PAGE) as usize..][..source.len()].copy_from_slice(source),
                    None if source.len() == PAGE as usize => drop(inode.pages.insert(page, source.to_vec())),
                    None => return Some(inode.locked_pages.insert(page)),
                }
                Some(false)
            });
            if is_locked || part.end == range.end {
                let result = self.send_write(unsent, slice(unsent));
                self.unlock_pages(page..page + u64::from(is_locked));
                result?;
                unsent = part.end;
            }
        }
        Ok(())
    }

    /// Stores whole pages through a mapping, and waits for their write-back, during which invalidations wait too.
    pub(crate) fn write_mapped(&self, offset: u64, bytes: &[u8]) -> Result<(), c_int> {
        let (node, range) = (self.inode.node, offset..offset + bytes.len() as u64);
        let pages = pages_of(&range);
        self.inode.kernel.caches.wait_for(|caches| {
            let inode = caches.inode(node);
            let padded = bytes.chunks(PAGE as usize).map(|page| [page, &[0; PAGE as usize][page.len()..]].concat());
            inode.locked_pages.range(pages.clone()).next().is_none().then(|| {
                inode.locked_pages.extend(pages.clone());
                inode.pages.extend(pages.clone().zip(padded));
            })
        });
        let arguments = self.arguments().longs(&[offset]).words(&[bytes.len() as u32, WRITE_CACHE]).longs(&[0, 0]);
        let result = self.call(Opcode::Write, arguments.bytes(bytes));
        // `fuse_writepage_end` leaves the size valid.
        self.cached(|inode| inode.invalidate(AttributeGroup::Times));
        self.unlock_pages(pages);
        result.map(drop)
    }

    /// Calls copy_file_range(2) for the start of an empty file. Returns the number of bytes that were copied.
    pub(crate) fn copy_to(&self, range: Range<u64>, target: &Self) -> Result<u64, c_int> {
        let length = range.end.min(self.cached(|inode| inode.size)).saturating_sub(range.start);
        if length == 0 {
            return Ok(0);
        }
        target.change(length, || {
            let arguments = self.arguments().longs(&[range.start, target.inode.node, target.handle, 0, length, 0]);
            let copied = word_at(&self.call(Opcode::CopyRange, arguments)?, 0).into();
            self.inode.kernel.caches.with(|caches| caches.record_write(target.inode.node, copied));
            Ok(copied)
        })
    }

    pub(crate) fn truncate(&self, size: u64) -> Result<(), c_int> {
        self.change(u64::MAX, || {
            let arguments = Arguments::default().words(&[SET_SIZE | SET_HANDLE, 0]).longs(&[self.handle, size]);
            let reply = self.call(Opcode::SetAttributes, arguments.words(&[0; 16]))?;
            let (kernel, node, attributes) = (self.inode.kernel, self.inode.node, Attributes::from_reply(&reply));
            let (old_size, now) = (self.cached(|inode| inode.size), virtual_os::now());
            kernel.caches.with(|caches| caches.apply(node, attributes, None, now));
            // `fuse_do_setattr` keeps the pages if only the time of modification has changed.
            if attributes.size != old_size {
                kernel.drop_pages(node, ALL_PAGES);
            }
            Ok(())
        })
    }

    /// Calls fallocate(2), which either extends the file or punches a hole.
    pub(crate) fn allocate(&self, range: Range<u64>, is_punch: bool) -> Result<(), c_int> {
        let (kernel, node) = (self.inode.kernel, self.inode.node);
        let (mode, end) =
            if is_punch { (libc::FALLOC_FL_PUNCH_HOLE | libc::FALLOC_FL_KEEP_SIZE, 0) } else { (0, range.end) };
        self.change(end, || {
            self.call(
                Opcode::Allocate,
                self.arguments().longs(&[range.start, range.end - range.start]).words(&[mode as u32, 0]),
            )?;
            kernel.caches.with(|caches| caches.record_write(node, end));
            if is_punch {
                kernel.caches.wait_for(|caches| caches.inode(node).punch(&range));
            }
            Ok(())
        })
    }

    pub(crate) fn sync(&self) -> Result<(), c_int> {
        self.change(0, || self.call(Opcode::Sync, self.arguments().words(&[0, 0])).map(drop))
    }

    /// Sets a lock of fcntl(2) on the bytes up to `last`, and waits for it.
    pub(crate) fn lock(&self, kind: LockKind, last: u64) -> Result<(), c_int> {
        let (opcode, kind) = match kind {
            LockKind::Shared => (Opcode::SetLockWait, libc::F_RDLCK),
            LockKind::Exclusive => (Opcode::SetLockWait, libc::F_WRLCK),
            LockKind::Unlock => (Opcode::SetLock, libc::F_UNLCK),
        };
        self.call(opcode, self.arguments().longs(&[self.owner, 0, last]).words(&[kind as u32, self.owner as u32, 0, 0]))
            .map(drop)
    }

    pub(crate) fn close(self) -> Result<(), c_int> {
        self.call(Opcode::Flush, self.arguments().words(&[0, 0]).longs(&[self.owner])).map(drop)
    }
}

impl Drop for OpenFile<'_> {
    fn drop(&mut self) {
        let arguments = self.arguments().words(&[self.flags as u32, 0]).longs(&[0]);
        // `fuse_prepare_release`: the inode stays until the reply, so no `FORGET` overtakes the release.
        self.cached(|inode| inode.users += 1);
        self.inode.kernel.connection.send(Opcode::Release, self.inode.node, arguments);
    }
}
