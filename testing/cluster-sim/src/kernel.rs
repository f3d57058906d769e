//! A model of the FUSE client in Linux, for one directory of regular files.
//!
//! Programs call it instead of system calls, and the daemon reads and writes it instead of `/dev/fuse`. It caches
//! names, attributes and pages, and holds the locks for which invalidations wait. The test in `conformance` compares
//! its caches with those of the running kernel.

mod cache;
#[cfg(test)]
mod conformance;
mod connection;
mod files;
mod monitor;
mod names;
mod protocol;

use std::ffi::c_int;
use std::ops::Range;
use std::time::Duration;

use tracing::trace;

pub(crate) use cache::PAGE;
use cache::{AttributeGroup, Caches};
use connection::Connection;
pub(crate) use files::{LockKind, OpenFile};
use monitor::Monitor;
use protocol::{Arguments, Attributes, Opcode, REPLY_HEADER, ROOT, long_at, word_at};

const ALL_PAGES: Range<u64> = 0..u64::MAX;

#[derive(Debug, Default)]
pub(crate) struct FuseKernel {
    connection: Connection,
    caches: Monitor<Caches>,
}

impl FuseKernel {
    /// Returns whether a message of the daemon answers no request.
    pub(crate) fn is_notification(message: &[u8]) -> bool {
        long_at(message, 8) == 0
    }

    /// Prepares for a new daemon, whose first request must be the handshake.
    pub(crate) fn expect_daemon(&self) {
        self.daemon_ended();
        self.connection.send(Opcode::Init, 0, Arguments::init());
    }

    pub(crate) fn daemon_ended(&self) {
        self.connection.abort_read_requests().into_iter().for_each(|node| self.unreference(node));
    }

    /// Records a time during which the daemon cannot invalidate the caches.
    pub(crate) fn add_delay(&self, time: Range<Duration>) {
        self.connection.add_delay(time);
    }

    /// Returns the time before which all changes must be visible at `now`, if the caches may lag by `bound`.
    pub(crate) fn fresh_as_of(&self, now: Duration, bound: Duration) -> Duration {
        self.connection.fresh_as_of(now, bound)
    }

    /// Returns the time since the last request to the daemon.
    pub(crate) fn idle_time(&self) -> Duration {
        virtual_os::now() - self.connection.last_request()
    }

    /// Drops all that no program uses, as under memory pressure.
    pub(crate) fn drop_caches(&self) {
        for (node, lookups) in self.caches.with(|caches| caches.shrink(ROOT)) {
            self.forget(node, lookups);
        }
    }

    fn unreference(&self, node: u64) {
        if let Some(lookups) = self.caches.with(|caches| caches.unreference(node)) {
            self.forget(node, lookups);
        }
    }

    fn forget(&self, node: u64, lookups: u64) {
        self.connection.send(Opcode::Forget, node, Arguments::default().longs(&[lookups]));
    }

    /// Runs `call` under the lock of an inode. Only programs do, so the holder cannot die before its kernel.
    fn with_inode_lock<T>(&self, node: u64, call: impl FnOnce() -> T) -> T {
        self.caches.wait_for(|caches| (!std::mem::replace(&mut caches.inode(node).is_locked, true)).then_some(()));
        let result = call();
        self.caches.change(|caches| caches.inode(node).is_locked = false);
        result
    }

    /// `invalidate_inode_pages2_range`: drops the pages in their order, and waits for each one that is locked.
    fn drop_pages(&self, node: u64, mut pages: Range<u64>) {
        self.caches.wait_for(|caches| {
            let Some(inode) = caches.inodes.get_mut(&node) else { return Some(()) };
            let locked = inode.locked_pages.range(pages.clone()).next().copied();
            inode.pages.retain(|page, _| !(pages.start..locked.unwrap_or(pages.end)).contains(page));
            pages.start = locked.unwrap_or(pages.end);
            locked.is_none().then_some(())
        });
    }

    fn apply_attributes(&self, node: u64, attributes: Attributes, version: Option<u64>) {
        let now = virtual_os::now();
        if self.caches.with(|caches| caches.apply(node, attributes, version, now)) {
            self.drop_pages(node, ALL_PAGES);
        }
    }

    /// `fuse_update_attributes`: requests the attributes unless the `needed` ones are valid.
    fn refresh_attributes(&self, node: u64, needed: AttributeGroup, handle: Option<u64>) -> Result<(), c_int> {
        let now = virtual_os::now();
        let (is_valid, version) = self.caches.with(|caches| (caches.inode(node).is_valid(needed, now), caches.version));
        if !is_valid {
            let arguments = Arguments::default().words(&[handle.is_some().into(), 0]).longs(&[handle.unwrap_or(0)]);
            let reply = self.connection.call(Opcode::GetAttributes, node, arguments)?;
            self.apply_attributes(node, Attributes::from_reply(&reply), Some(version));
        }
        Ok(())
    }

    fn notify(&self, code: i32, body: &[u8]) -> Result<(), c_int> {
        let node = long_at(body, 0);
        trace!(code, node, "notification");
        self.caches.with(|caches| caches.inodes.contains_key(&node)).then_some(()).ok_or(libc::ENOENT)?;
        match code {
            protocol::NOTIFY_INODE => {
                self.caches.with(|caches| caches.touch(node).invalidate(AttributeGroup::Mode));
                if long_at(body, 8).cast_signed() >= 0 {
                    self.drop_pages(node, ALL_PAGES);
                }
                Ok(())
            }
            protocol::NOTIFY_ENTRY => {
                let name = String::from_utf8_lossy(&body[16..][..word_at(body, 8) as usize]);
                self.caches.wait_for(|caches| {
                    (!caches.inode(ROOT).is_locked).then(|| {
                        caches.names.get_mut(&*name).ok_or(libc::ENOENT)?.expires = Duration::ZERO;
                        caches.inode(ROOT).invalidate(AttributeGroup::Mode);
                        Ok(())
                    })
                })
            }
            // The daemon stores one byte from an invalid address, only to raise the size.
            protocol::NOTIFY_STORE => {
                let offset = long_at(body, 8);
                self.caches
                    .with(|caches| (offset >= caches.inode(node).size).then(|| caches.record_write(node, offset + 1)));
                let is_locked = |inode: &cache::Inode| inode.locked_pages.contains(&(offset / PAGE));
                self.caches.wait_for(|caches| (!caches.inodes.get(&node).is_some_and(is_locked)).then_some(()));
                Err(libc::EFAULT)
            }
            _ => panic!("the notification {code} is not modelled"),
        }
    }
}

impl virtual_os::Device for FuseKernel {
    fn read(&self) -> Vec<u8> {
        self.connection.read()
    }

    fn write(&self, message: &[u8]) -> Result<(), c_int> {
        let (code, body) = (word_at(message, 4).cast_signed(), &message[REPLY_HEADER..]);
        match long_at(message, 8) {
            0 => self.notify(code, body),
            unique => {
                let reply = if code == 0 { Ok(body.to_vec()) } else { Err(-code) };
                self.connection.complete(unique, reply)?.into_iter().for_each(|node| self.unreference(node));
                Ok(())
            }
        }
    }
}
