//! State that belongs to one process. A forked child inherits memory without threads, so it must neither use nor drop such state.

use std::time::Duration;

use nonpoison::Mutex;
use pyo3::prelude::*;
use tokio::runtime::{Builder, Runtime};

use crate::error::OperationError;

/// The maximum number of runtime threads. It is low because data loaders start many processes.
const MAX_THREADS: usize = 4;
const SIGNAL_INTERVAL: Duration = Duration::from_millis(100);

/// Returns the runtime of this process, and starts it if necessary.
pub(crate) fn runtime(_: Python<'_>) -> PyResult<&'static Runtime> {
    // The lock is taken only with the GIL held, so never during a fork.
    static CURRENT: Mutex<Option<(u32, &'static Runtime)>> = Mutex::new(None);
    let mut current = CURRENT.lock();
    if let Some((_, runtime)) = current.filter(|(process, _)| *process == std::process::id()) {
        return Ok(runtime);
    }
    let threads = std::thread::available_parallelism().map_or(1, |count| count.get().min(MAX_THREADS));
    let runtime = Builder::new_multi_thread().worker_threads(threads).thread_name("ashlar").enable_all().build()?;
    Ok(current.insert((std::process::id(), Box::leak(Box::new(runtime)))).1)
}

/// Runs a future in this thread without the GIL. The future is dropped if a signal handler raises an exception.
pub(crate) fn wait<T: Send>(
    py: Python<'_>,
    future: impl Future<Output = Result<T, OperationError>> + Send,
) -> PyResult<T> {
    let runtime = runtime(py)?;
    let mut future = Box::pin(future);
    loop {
        if let Ok(result) =
            py.detach(|| runtime.block_on(async { tokio::time::timeout(SIGNAL_INTERVAL, &mut future).await }))
        {
            return Ok(result?);
        }
        if let Err(interruption) = py.check_signals() {
            let _context = runtime.enter();
            drop(future);
            return Err(interruption);
        }
    }
}

/// A value that only the process that created it can use or drop.
#[derive(Debug)]
pub(crate) struct ProcessLocal<T> {
    process: u32,
    runtime: &'static Runtime,
    /// The value, which is `None` only during `drop`.
    value: Option<T>,
}

impl<T> ProcessLocal<T> {
    pub(crate) fn new(runtime: &'static Runtime, value: T) -> Self {
        Self { process: std::process::id(), runtime, value: Some(value) }
    }

    pub(crate) fn get(&self) -> Result<&T, OperationError> {
        let value = self.value.as_ref().filter(|_| self.process == std::process::id());
        value.ok_or_else(|| OperationError::new(libc::EBADF, "the file belongs to the parent process; open it again"))
    }
}

impl<T> Drop for ProcessLocal<T> {
    fn drop(&mut self) {
        if self.process == std::process::id() {
            let _context = self.runtime.enter();
            self.value = None;
        } else {
            std::mem::forget(self.value.take());
        }
    }
}
