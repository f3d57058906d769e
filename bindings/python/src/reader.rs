//! A file that is open for reading.

use client::FileReader;
use futures::{StreamExt as _, TryStreamExt as _};
use pyo3::buffer::PyBuffer;
use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use std::sync::Arc;
use tokio::runtime::Runtime;
use tokio::sync::RwLock;

use crate::error::OperationError;
use crate::operation::Operation;
use crate::process::{self, ProcessLocal};
use crate::values::OpenFileInfo;

/// The minimum size of a read that bypasses read-ahead and fills the caller's buffer directly.
const DIRECT_READ: usize = 1 << 20;
/// The number of adjacent reads after which the following data is read ahead.
const SEQUENCE_LENGTH: u32 = 3;
const CONCURRENT_RANGES: usize = 16;

/// The bounds of a Python slice.
pub(crate) type SliceBounds = (Option<i64>, Option<i64>);

/// Reads ranges of a file concurrently.
pub(crate) async fn read_ranges(file: &FileReader, ranges: Vec<SliceBounds>) -> Result<Vec<Vec<u8>>, OperationError> {
    let size = file.attributes().length.get();
    let position =
        |bound: i64| if bound < 0 { size.saturating_add_signed(bound) } else { size.min(bound.unsigned_abs()) };
    let read = |(start, end): SliceBounds| async move {
        let start = start.map_or(0, position);
        let end = end.map_or(size, position);
        let mut data = allocate(end.saturating_sub(start))?;
        file.read_at(start, &mut data).await?;
        Ok(data)
    };
    futures::stream::iter(ranges).map(read).buffered(CONCURRENT_RANGES).try_collect().await
}

/// Allocates a zeroed buffer. Fails with `ENOMEM` instead of aborting the interpreter.
fn allocate(length: u64) -> Result<Vec<u8>, OperationError> {
    let mut data = Vec::new();
    let reserved = usize::try_from(length).ok().filter(|length| data.try_reserve_exact(*length).is_ok());
    data.resize(
        reserved.ok_or_else(|| OperationError::new(libc::ENOMEM, format!("{length} bytes do not fit in memory")))?,
        0,
    );
    Ok(data)
}

#[derive(Debug)]
struct ReadState {
    file: FileReader,
    /// The end of the last read, and the number of adjacent reads up to it.
    sequence: Option<(u64, u32)>,
}

impl ReadState {
    async fn read(&mut self, offset: u64, buffer: &mut [u8]) -> Result<usize, OperationError> {
        let adjacent = self.sequence.take().filter(|(end, _)| *end == offset).map_or(0, |(_, count)| count);
        let count = if adjacent >= SEQUENCE_LENGTH && buffer.len() < DIRECT_READ {
            self.file.seek(offset);
            self.file.read(buffer).await?
        } else {
            // Stops reading ahead.
            self.file.seek(u64::MAX);
            self.file.read_at(offset, buffer).await?
        };
        self.sequence =
            Some((offset + count as u64, if buffer.len() < DIRECT_READ { adjacent.saturating_add(1) } else { 0 }));
        Ok(count)
    }
}

/// An open file. Its length is fixed when it is opened.
#[derive(Debug)]
#[pyclass(frozen, module = "ashlar._native")]
pub(crate) struct Reader {
    state: ProcessLocal<Arc<RwLock<ReadState>>>,
    attributes: client::Attributes,
}

impl Reader {
    pub(crate) fn new(runtime: &'static Runtime, file: FileReader) -> Self {
        let attributes = file.attributes().clone();
        Self {
            state: ProcessLocal::new(runtime, Arc::new(RwLock::new(ReadState { file, sequence: None }))),
            attributes,
        }
    }
}

#[pymethods]
impl Reader {
    fn info(&self) -> OpenFileInfo {
        (&self.attributes).into()
    }

    /// Reads into `buffer` at `offset`. Returns the number of bytes read, which is 0 at the end of the file or for an
    /// empty buffer.
    fn readinto(&self, py: Python<'_>, offset: u64, buffer: PyBuffer<u8>) -> PyResult<usize> {
        let state = self.state.get()?;
        if buffer.readonly() || !buffer.is_c_contiguous() {
            return Err(PyTypeError::new_err("the buffer must be writable and contiguous"));
        }
        if buffer.len_bytes() == 0 {
            return Ok(0);
        }
        // SAFETY: The memory is writable and contiguous, and cannot be moved or freed while `buffer` exports it. As with any
        // `readinto`, the caller must not access it from another thread during the call.
        let bytes = unsafe { std::slice::from_raw_parts_mut(buffer.buf_ptr().cast::<u8>(), buffer.len_bytes()) };
        process::wait(py, async { state.write().await.read(offset, bytes).await })
    }

    fn read(&self, start: Option<i64>, end: Option<i64>) -> PyResult<Operation> {
        let state = self.state.get()?.clone();
        Ok(Operation::new(async move { Ok(read_ranges(&state.read().await.file, vec![(start, end)]).await?.pop()) }))
    }
}
