//! The memory allocator of the program.

use libmimalloc_sys::{mi_option_set, mi_option_t};

/// What one thread allocates, another frees here: requests, replies and packets cross threads. With the C library's
/// allocator, a cluster on two cores makes and removes a fifth fewer files per second.
///
/// The feature `override` also replaces `malloc` for RocksDB. glibc keeps an arena for each thread, and each arena keeps the largest share
/// of the block cache and the write buffers that it ever held.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// `mi_option_purge_delay`, in milliseconds. The bindings have no name for it.
const PURGE_DELAY: mi_option_t = 15;

/// Keeps resident memory close to what is in use, for a process whose buffers come and go by the hundreds. To be called before any thread
/// is started.
pub(crate) fn release_memory_early() {
    // A kernel that refuses this has no huge pages to disable.
    rustix::thread::disable_transparent_huge_pages(true).ok();
    // SAFETY: it stores a number, which no other thread reads yet.
    unsafe { mi_option_set(PURGE_DELAY, 20) };
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_option_has_the_documented_default_of_the_purge_delay() {
        // SAFETY: no test sets options.
        assert_eq!(unsafe { libmimalloc_sys::mi_option_get(super::PURGE_DELAY) }, 1000);
    }
}
