//! Runs operations in the background, and wakes an event loop through a socket when they complete.

use std::collections::HashMap;
use std::io::{Read as _, Write as _};
use std::os::fd::{AsRawFd as _, RawFd};
use std::os::unix::net::UnixStream;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures::FutureExt as _;
use nonpoison::Mutex;
use pyo3::prelude::*;
use tokio::task::AbortHandle;

use crate::error::OperationError;
use crate::operation::{DeferredValue, Operation};
use crate::process::{self, ProcessLocal};

type Completion = (u64, Result<DeferredValue, OperationError>);

/// The side of the queue that tasks use.
struct CompletionSender {
    completed: Mutex<Vec<Completion>>,
    wake: UnixStream,
}

impl CompletionSender {
    fn send(&self, completion: Completion) {
        let mut completed = self.completed.lock();
        completed.push(completion);
        if completed.len() == 1 {
            // The write fails only if the socket is already readable or the queue has been dropped.
            drop((&self.wake).write(&[0]));
        }
    }
}

struct QueueState {
    sender: Arc<CompletionSender>,
    running: Mutex<HashMap<u64, AbortHandle>>,
}

/// The operations of one event loop, each with a key that the caller chooses.
#[pyclass(frozen, module = "ashlar._native")]
pub(crate) struct CompletionQueue {
    state: ProcessLocal<QueueState>,
    ready: UnixStream,
}

#[pymethods]
impl CompletionQueue {
    #[new]
    fn new(py: Python<'_>) -> PyResult<Self> {
        let (wake, ready) = UnixStream::pair()?;
        wake.set_nonblocking(true)?;
        ready.set_nonblocking(true)?;
        let sender = Arc::new(CompletionSender { completed: Mutex::default(), wake });
        Ok(Self {
            state: ProcessLocal::new(process::runtime(py)?, QueueState { sender, running: Mutex::default() }),
            ready,
        })
    }

    /// Returns a descriptor that is readable when operations have completed.
    fn fileno(&self) -> RawFd {
        self.ready.as_raw_fd()
    }

    fn start(&self, py: Python<'_>, key: u64, operation: &Operation) -> PyResult<()> {
        let state = self.state.get()?;
        let future = operation.take()?;
        let sender = state.sender.clone();
        let task = process::runtime(py)?.spawn(async move {
            let result = AssertUnwindSafe(future).catch_unwind().await;
            sender.send((
                key,
                result.unwrap_or_else(|_| Err(OperationError::new(libc::EIO, "the client library has panicked"))),
            ));
        });
        state.running.lock().insert(key, task.abort_handle());
        Ok(())
    }

    /// Stops an operation, unless it has completed.
    fn cancel(&self, key: u64) -> PyResult<()> {
        let task = self.state.get()?.running.lock().remove(&key);
        task.inspect(AbortHandle::abort);
        Ok(())
    }

    /// Returns the keys of completed operations, each with its result or exception.
    fn drain(&self, py: Python<'_>) -> PyResult<Vec<(u64, Py<PyAny>)>> {
        let state = self.state.get()?;
        while (&self.ready).read(&mut [0; 16]).is_ok_and(|count| count > 0) {}
        let completed = std::mem::take(&mut *state.sender.completed.lock());
        let convert = |(key, result): Completion| {
            state.running.lock().remove(&key);
            let value = result.map_err(PyErr::from).and_then(|value| value(py));
            (key, value.unwrap_or_else(|error| error.into_value(py).into_any()))
        };
        Ok(completed.into_iter().map(convert).collect())
    }
}
