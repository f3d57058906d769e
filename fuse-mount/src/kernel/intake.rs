//! Stops the reading of requests, so that a successor gets all later ones from the kernel.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::watch;
use tokio_util::task::TaskTracker;

/// The threads that read requests, and the tasks that complete them.
#[derive(Debug, Default)]
pub(crate) struct Intake {
    is_closed: AtomicBool,
    stopped_threads: watch::Sender<usize>,
    pub(crate) requests: TaskTracker,
}

/// Held while a reader thread handles a request. If the intake is closed, dropping it parks the thread permanently.
pub(crate) struct IntakeGuard<'a>(&'a Intake);

impl Drop for IntakeGuard<'_> {
    fn drop(&mut self) {
        if self.0.is_closed.load(Ordering::Relaxed) {
            self.0.stopped_threads.send_modify(|count| *count += 1);
            loop {
                std::thread::park();
            }
        }
    }
}

impl Intake {
    pub(crate) const fn enter(&self) -> IntakeGuard<'_> {
        IntakeGuard(self)
    }

    /// Returns when all threads have stopped and all their requests are answered.
    pub(crate) async fn close(&self, point: PathBuf, threads: usize) {
        self.is_closed.store(true, Ordering::Relaxed);
        std::thread::spawn(move || send_requests(&point, threads));
        let mut stopped = self.stopped_threads.subscribe();
        drop(stopped.wait_for(|count| *count >= threads).await);
        self.requests.close();
        self.requests.wait().await;
    }
}

/// Sends one request per reader thread, so that each wakes up and stops. An unread request blocks until this process
/// exits.
///
/// Even `SIGKILL` does not interrupt a request that has been read; only closing the FUSE descriptor does. This thread
/// therefore closes its copies of all descriptors first.
fn send_requests(point: &Path, count: usize) {
    // SAFETY: This thread gets a table of its own, so no other is affected, and it never uses a descriptor again.
    if unsafe { libc::syscall(libc::SYS_close_range, 0, u32::MAX, libc::CLOSE_RANGE_UNSHARE) } == 0 {
        (0..count).for_each(|_| _ = rustix::fs::statfs(point));
    }
}
