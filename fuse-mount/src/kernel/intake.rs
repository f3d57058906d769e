//! Stops the reading of requests, so that a successor gets all later ones from the kernel.

use std::path::PathBuf;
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

/// The work of a reading thread on one request. If the intake is closed, dropping it stops the thread forever.
pub(crate) struct Turn<'a>(&'a Intake);

impl Drop for Turn<'_> {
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
    pub(crate) const fn turn(&self) -> Turn<'_> {
        Turn(self)
    }

    /// Returns when all threads have stopped and all their requests are answered.
    pub(crate) async fn close(&self, point: PathBuf, threads: usize) {
        self.is_closed.store(true, Ordering::Relaxed);
        // Each thread needs one more request. Those that no thread takes wait until this process ends.
        std::thread::spawn(move || (0..threads).for_each(|_| _ = rustix::fs::statfs(&point)));
        let mut stopped = self.stopped_threads.subscribe();
        drop(stopped.wait_for(|count| *count >= threads).await);
        self.requests.close();
        self.requests.wait().await;
    }
}
