//! The memory allocator of the program.

use libmimalloc_sys::{mi_option_purge_delay, mi_option_set};

/// The global allocator. Requests, replies and packets are often allocated on one thread and freed on another. With the
/// C library's allocator, a cluster on two cores creates and removes a fifth fewer files per second.
///
/// The feature `override` also replaces `malloc` for RocksDB. glibc keeps an arena for each thread, and each arena keeps the largest share
/// of the block cache and the write buffers that it ever held.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The delay before freed pages return to the kernel. The default is a second.
const PURGE_DELAY_MS: std::ffi::c_long = 20;

/// Keeps resident memory close to actual use, for a process that allocates and frees hundreds of buffers. Must be
/// called before any thread is started.
pub(crate) fn release_memory_early() {
    // A kernel that refuses this has no huge pages to disable.
    rustix::thread::disable_transparent_huge_pages(true).ok();
    // SAFETY: the call stores an integer, and no other thread exists yet to read it.
    unsafe { mi_option_set(mi_option_purge_delay, PURGE_DELAY_MS) };
}
