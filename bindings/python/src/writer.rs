//! A file that is open for writing.

use std::sync::Arc;

use client::FileWriter;
use pyo3::buffer::PyBuffer;
use pyo3::prelude::*;
use tokio::runtime::Runtime;
use tokio::sync::Mutex;

use crate::destination::WriteDestination;
use crate::error::OperationError;
use crate::operation::Operation;
use crate::process::ProcessLocal;

/// An open file. After a failed or cancelled operation it is aborted, so that a file with missing data is never completed.
#[derive(Debug)]
#[pyclass(frozen, module = "ashlar._native")]
pub(crate) struct Writer {
    file: ProcessLocal<Arc<Mutex<Option<FileWriter>>>>,
    /// The destination of a new file, or `None` for an append.
    destination: ProcessLocal<Option<WriteDestination>>,
    /// The length of the file when it was opened.
    #[pyo3(get)]
    start: u64,
}

impl Writer {
    pub(crate) fn new(runtime: &'static Runtime, file: FileWriter, destination: Option<WriteDestination>) -> Self {
        Self {
            start: file.position(),
            file: ProcessLocal::new(runtime, Arc::new(Mutex::new(Some(file)))),
            destination: ProcessLocal::new(runtime, destination),
        }
    }

    /// Returns an operation that takes the file, and keeps it only if `step` returns it.
    fn operation<F>(&self, step: impl FnOnce(FileWriter) -> F + Send + 'static) -> PyResult<Operation>
    where
        F: Future<Output = Result<Option<FileWriter>, client::Error>> + Send,
    {
        let slot = self.file.get()?.clone();
        Ok(Operation::new(async move {
            let mut slot = slot.lock().await;
            let aborted =
                || OperationError::new(libc::EIO, "the file was aborted after an earlier error or interruption");
            *slot = step(slot.take().ok_or_else(aborted)?).await?;
            Ok(None::<()>)
        }))
    }
}

#[pymethods]
impl Writer {
    fn write(&self, py: Python<'_>, data: PyBuffer<u8>) -> PyResult<Operation> {
        let data = data.to_vec(py)?.into();
        self.operation(|mut file| async move { file.write(data).await.map(|()| Some(file)) })
    }

    fn flush(&self) -> PyResult<Operation> {
        self.operation(|mut file| async move { file.flush().await.map(|()| Some(file)) })
    }

    fn sync(&self) -> PyResult<Operation> {
        self.operation(|mut file| async move { file.sync().await.map(|()| Some(file)) })
    }

    #[pyo3(signature = (may_replace=true))]
    fn close(&self, may_replace: bool) -> PyResult<Operation> {
        let destination = self.destination.get()?.clone();
        self.operation(move |file| async move {
            let closed = if may_replace { file.close().await? } else { file.close_without_replacing().await? };
            if let Some(destination) = destination {
                destination.finish(&closed).await?;
            }
            Ok(None)
        })
    }

    /// Discards a new file, or ends an append with the data that was stored. It succeeds if the file is already aborted.
    fn abort(&self) -> PyResult<Operation> {
        let slot = self.file.get()?.clone();
        Ok(Operation::new(async move {
            if let Some(file) = slot.lock().await.take() {
                file.abort().await?;
            }
            Ok(None::<()>)
        }))
    }
}
