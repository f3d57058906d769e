//! An operation that has not started yet.

use std::fmt;

use futures::future::BoxFuture;
use futures::{FutureExt as _, TryFutureExt as _};
use nonpoison::Mutex;
use pyo3::IntoPyObjectExt as _;
use pyo3::exceptions::PyRuntimeError;
use pyo3::prelude::*;

use crate::error::OperationError;
use crate::process;

/// A result that is converted once the GIL is held.
pub(crate) type DeferredValue = Box<dyn FnOnce(Python<'_>) -> PyResult<Py<PyAny>> + Send>;
type OperationFuture = BoxFuture<'static, Result<DeferredValue, OperationError>>;

/// An operation that runs once: in [`Self::wait`], or for a completion queue.
///
/// A forked child cannot run it, because it would use the blocks, and with them the key streams, of its parent.
#[pyclass(frozen, generic, module = "ashlar._native")]
pub(crate) struct Operation {
    process: u32,
    future: Mutex<Option<OperationFuture>>,
}

impl Operation {
    pub(crate) fn new<T>(future: impl Future<Output = Result<T, OperationError>> + Send + 'static) -> Self
    where
        T: for<'py> IntoPyObject<'py> + Send + 'static,
    {
        let deferred = future.map_ok(|value| -> DeferredValue { Box::new(move |py| value.into_py_any(py)) });
        Self { process: std::process::id(), future: Mutex::new(Some(deferred.boxed())) }
    }

    pub(crate) fn take(&self) -> PyResult<OperationFuture> {
        let future = self.future.lock().take();
        if self.process != std::process::id() {
            std::mem::forget(future);
            return Err(OperationError::new(libc::EBADF, "the operation belongs to the parent process").into());
        }
        future.ok_or_else(|| PyRuntimeError::new_err("the operation has already started"))
    }
}

#[pymethods]
impl Operation {
    /// Runs the operation in this thread, and returns its result.
    fn wait(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        process::wait(py, self.take()?)?(py)
    }
}

impl fmt::Debug for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Operation").finish_non_exhaustive()
    }
}
