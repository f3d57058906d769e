//! The listings that the kernel caches.

use std::time::Instant;

use client::Entry;
use write_back::CacheTicket;

/// The size of a cached entry without its name, and the alignment of entries (`struct fuse_dirent`).
const ENTRY_HEADER: usize = 24;
const ENTRY_ALIGNMENT: usize = 8;

/// A listing that the kernel has received from its first entry on.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CompleteListing {
    /// The ticket of the request for the first page.
    pub(super) ticket: CacheTicket,
    /// The time since which the kernel has had the attributes of all entries.
    pub(super) since: Instant,
    pub(super) entries: u64,
    /// The bytes that it occupies in the last page of the kernel's cache.
    last_page_bytes: usize,
}

impl CompleteListing {
    /// Returns a listing of only `.` and `..`.
    pub(crate) fn new(ticket: CacheTicket) -> Self {
        Self { ticket, since: Instant::now(), entries: 0, last_page_bytes: entry_size(b".") + entry_size(b"..") }
    }

    /// Appends entries.
    pub(crate) fn with(self, entries: &[Entry]) -> Self {
        let page_size = page_size();
        let sizes = entries.iter().map(|entry| entry_size(entry.name.as_bytes()));
        let last_page_bytes =
            sizes.fold(self.last_page_bytes, |used, size| if used + size > page_size { size } else { used + size });
        Self { entries: self.entries + entries.len() as u64, last_page_bytes, ..self }
    }

    /// Records the time at which the kernel received the attributes of some entries.
    pub(crate) fn cached_since(self, time: Instant) -> Self {
        Self { since: self.since.min(time), ..self }
    }

    /// Returns whether later descriptors may use the cache. If it ends exactly with a page, Linux takes an offset that it
    /// does not contain, such as that of a removed name, for the end of the directory.
    pub(super) fn is_reusable(self) -> bool {
        self.last_page_bytes < page_size()
    }
}

const fn entry_size(name: &[u8]) -> usize {
    (ENTRY_HEADER + name.len()).next_multiple_of(ENTRY_ALIGNMENT)
}

fn page_size() -> usize {
    // SAFETY: The call takes no pointer and changes nothing.
    usize::try_from(unsafe { libc::sysconf(libc::_SC_PAGESIZE) }).expect("Linux reports its page size")
}
