//! The system calls on names.

use std::ffi::c_int;
use std::time::Duration;

use super::cache::{AttributeGroup, Name};
use super::files::{InodeReference, OpenFile};
use super::protocol::{Arguments, Entry, OPEN_KEEP_CACHE, Opcode, ROOT, long_at, word_at};
use super::{ALL_PAGES, FuseKernel};

const FILE_MODE: u32 = libc::S_IFREG | 0o644;

/// `retry_estale`: repeats a call once, without trusting cached names.
fn retry_if_stale<T>(call: impl Fn(bool) -> Result<T, c_int>) -> Result<T, c_int> {
    call(false).or_else(|errno| if errno == libc::ESTALE { call(true) } else { Err(errno) })
}

impl FuseKernel {
    fn reference(&self, node: u64) -> Option<InodeReference<'_>> {
        (node != 0).then(|| {
            self.caches.with(|caches| caches.inode(node).users += 1);
            InodeReference { kernel: self, node }
        })
    }

    /// `fuse_iget`: counts a reply that names an inode, and applies its attributes.
    fn instantiate(&self, entry: Entry, version: Option<u64>) -> Option<InodeReference<'_>> {
        let reference = self.reference(entry.node)?;
        self.caches.with(|caches| caches.inode(entry.node).lookups += 1);
        self.apply_attributes(entry.node, entry.attributes, version);
        Some(reference)
    }

    fn set_name(&self, name: &str, node: u64, lifetime: Duration) {
        let expires = virtual_os::now() + lifetime;
        self.caches.with(|caches| caches.names.insert(name.to_owned(), Name { node, expires }));
    }

    fn request_entry(&self, name: &str) -> Result<(Option<InodeReference<'_>>, Duration), c_int> {
        let version = self.caches.with(|caches| caches.version);
        match self.connection.call(Opcode::Lookup, ROOT, Arguments::default().name(name)) {
            Ok(reply) => {
                let entry = Entry::from_reply(&reply);
                Ok((self.instantiate(entry, Some(version)), entry.lifetime))
            }
            Err(libc::ENOENT) => Ok((None, Duration::ZERO)),
            Err(errno) => Err(errno),
        }
    }

    /// `fuse_dentry_revalidate`: returns the cached result for a name if it still holds. It needs no lock.
    fn revalidate(&self, name: &str, is_forced: bool) -> Option<Option<InodeReference<'_>>> {
        let cached = self.caches.with(|caches| caches.names.get(name).copied())?;
        let reference = self.reference(cached.node);
        if !is_forced && cached.expires > virtual_os::now() {
            return Some(reference);
        }
        let reply = reference.as_ref().and_then(|_| self.request_entry(name).ok());
        let lifetime = reply.and_then(|(found, lifetime)| (found?.node == cached.node).then_some(lifetime));
        // Another thread may have replaced the dentry meanwhile.
        if self.caches.with(|caches| caches.names.get(name).is_some_and(|present| present.node == cached.node)) {
            match lifetime {
                Some(lifetime) => self.set_name(name, cached.node, lifetime),
                None => drop(self.caches.with(|caches| caches.names.remove(name))),
            }
        }
        lifetime.map(|_| reference)
    }

    /// Resolves a name while the caller holds the lock of the directory.
    fn resolve_locked(&self, name: &str, is_forced: bool) -> Result<Option<InodeReference<'_>>, c_int> {
        if let Some(cached) = self.revalidate(name, is_forced) {
            return Ok(cached);
        }
        let (found, lifetime) = self.request_entry(name)?;
        self.set_name(name, found.as_ref().map_or(0, |inode| inode.node), lifetime);
        Ok(found)
    }

    /// Runs a change of the directory under its lock, after the check of permissions.
    fn change_directory<T>(&self, change: impl Fn(bool) -> Result<T, c_int>) -> Result<T, c_int> {
        retry_if_stale(|is_forced| {
            self.refresh_attributes(ROOT, AttributeGroup::Mode, None)?;
            let result = self.with_inode_lock(ROOT, || change(is_forced));
            self.caches.with(|caches| caches.inode(ROOT).invalidate(AttributeGroup::Mode));
            result
        })
    }

    /// Sends a request that removes or replaces `names`. `fuse_invalidate_entry` drops them if they prove to be stale.
    fn call_on_names(&self, opcode: Opcode, arguments: Arguments, names: &[&str]) -> Result<(), c_int> {
        let result = self.connection.call(opcode, ROOT, arguments).map(drop);
        if result == Err(libc::ENOENT) {
            self.caches
                .with(|caches| caches.names.retain(|name, cached| cached.node == 0 || !names.contains(&&**name)));
        }
        result
    }

    fn finish_open<'a>(&self, inode: InodeReference<'a>, reply: &[u8], flags: c_int, owner: u64) -> OpenFile<'a> {
        let open_flags = word_at(reply, 8);
        if open_flags & OPEN_KEEP_CACHE == 0 {
            self.drop_pages(inode.node, ALL_PAGES);
        }
        OpenFile { inode, handle: long_at(reply, 0), flags, open_flags, owner }
    }

    /// Opens an existing file for the process `owner`.
    pub(crate) fn open(&self, name: &str, flags: c_int, owner: u64) -> Result<OpenFile<'_>, c_int> {
        retry_if_stale(|is_forced| {
            self.refresh_attributes(ROOT, AttributeGroup::Mode, None)?;
            let found = match self.revalidate(name, is_forced) {
                Some(cached) => cached,
                None => self.with_inode_lock(ROOT, || self.resolve_locked(name, is_forced))?,
            };
            let inode = found.ok_or(libc::ENOENT)?;
            self.refresh_attributes(inode.node, AttributeGroup::Mode, None)?;
            let reply =
                self.connection.call(Opcode::Open, inode.node, Arguments::default().words(&[flags as u32, 0]))?;
            Ok(self.finish_open(inode, &reply, flags, owner))
        })
    }

    /// Creates and opens a file, as with `O_CREAT | O_EXCL`.
    pub(crate) fn create(&self, name: &str, owner: u64) -> Result<OpenFile<'_>, c_int> {
        let flags = libc::O_RDWR | libc::O_CREAT | libc::O_EXCL;
        self.change_directory(|_| {
            // `fuse_dentry_revalidate` does not trust a name that must be new, nor the target of a rename.
            self.resolve_locked(name, true)?.map_or(Ok(()), |_| Err(libc::EEXIST))?;
            let arguments = Arguments::default().words(&[flags as u32, FILE_MODE, 0, 0]).name(name);
            let reply = self.connection.call(Opcode::Create, ROOT, arguments)?;
            let entry = Entry::from_reply(&reply);
            let inode = self.instantiate(entry, None).expect("a new file has a node");
            self.set_name(name, entry.node, entry.lifetime);
            Ok(self.finish_open(inode, &reply[Entry::SIZE..], flags, owner))
        })
    }

    pub(crate) fn rename(&self, from: &str, to: &str) -> Result<(), c_int> {
        self.change_directory(|is_forced| {
            let source = self.resolve_locked(from, is_forced)?.ok_or(libc::ENOENT)?;
            let target = self.resolve_locked(to, true)?;
            // `vfs_rename` takes two names of one inode for hard links, even if one is stale.
            if target.as_ref().is_some_and(|target| target.node == source.node) {
                return Ok(());
            }
            self.call_on_names(Opcode::Rename, Arguments::default().longs(&[ROOT]).name(from).name(to), &[from, to])?;
            self.caches.with(|caches| {
                // The dentry moves with its lifetime.
                let expires = caches.names.remove(from).map_or(Duration::ZERO, |name| name.expires);
                caches.names.insert(to.to_owned(), Name { node: source.node, expires });
                // `fuse_update_ctime` leaves the size valid, also after an unlink.
                caches.inode(source.node).invalidate(AttributeGroup::Times);
                target.iter().for_each(|inode| caches.touch(inode.node).invalidate(AttributeGroup::Times));
            });
            Ok(())
        })
    }

    pub(crate) fn unlink(&self, name: &str) -> Result<(), c_int> {
        self.change_directory(|is_forced| {
            let inode = self.resolve_locked(name, is_forced)?.ok_or(libc::ENOENT)?;
            self.call_on_names(Opcode::Unlink, Arguments::default().name(name), &[name])?;
            self.caches.with(|caches| {
                caches.touch(inode.node).invalidate(AttributeGroup::Times);
                caches.names.remove(name);
            });
            Ok(())
        })
    }

    /// Opens, syncs and closes the directory.
    pub(crate) fn sync_directory(&self) -> Result<(), c_int> {
        let reply = self.connection.call(Opcode::OpenDirectory, ROOT, Arguments::default().words(&[0, 0]))?;
        let handle = || Arguments::default().longs(&[long_at(&reply, 0), 0]);
        let result = self.with_inode_lock(ROOT, || self.connection.call(Opcode::SyncDirectory, ROOT, handle()));
        self.connection.send(Opcode::ReleaseDirectory, ROOT, handle().longs(&[0]));
        result.map(drop)
    }
}
