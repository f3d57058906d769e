//! Reads the content of local files ahead of the upload.

use std::fs::{File, Metadata};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use rustix::fs::{OFlags, SeekFrom, seek};
use rustix::io::Errno;
use tokio::sync::mpsc;

use crate::copy::args::PreserveLevel;
use crate::copy::preserve::SourceMetadata;
use crate::copy::xattrs::PreservedXattrs;

/// Files up to this length are read as a whole before anything is sent.
const MAX_BUFFERED_BYTES: u64 = 1 << 20;
/// The size of the chunks in which longer files are read.
const CHUNK_BYTES: u64 = 1 << 20;
/// The maximum size of a chunk of a sparse file. Each chunk becomes a block, so long ones are better.
const SPARSE_CHUNK_BYTES: u64 = 8 << 20;
/// The shortest hole to preserve. Shorter ones are stored as zeros, because each chunk between holes costs a block and
/// a commit.
const MIN_HOLE_BYTES: u64 = 64 << 10;
/// The number of chunks to read ahead.
const READ_AHEAD_CHUNKS: usize = 4;
/// How long to wait for a pending signal after stdin ends.
const SIGNAL_DELAY: Duration = Duration::from_millis(50);
/// The unit of `st_blocks` in bytes.
const SECTOR_BYTES: u64 = 512;

pub(super) struct OpenedSource {
    pub(super) source: SourceMetadata,
    /// The length in bytes, if it is known before reading.
    pub(super) length: Option<u64>,
    pub(super) content: SourceContent,
}

pub(super) enum SourceContent {
    Whole(Bytes),
    Stream(Box<dyn Read + Send>),
    /// A file with holes, and its length.
    Sparse(File, u64),
}

pub(super) fn open(path: &Path, follow: bool, preserve_level: PreserveLevel) -> io::Result<OpenedSource> {
    let flags = if follow { OFlags::empty() } else { OFlags::NOFOLLOW };
    let mut file = File::options().read(true).custom_flags(flags.bits().cast_signed()).open(path)?;
    let metadata = file.metadata()?;
    if metadata.is_dir() {
        return Err(io::Error::other("is a directory"));
    }
    let source = SourceMetadata::local(&metadata, PreservedXattrs::read_local(&file, preserve_level)?);
    let length = metadata.is_file().then_some(metadata.len());
    if let Some(length) = sparse_length(&file, &metadata)? {
        return Ok(OpenedSource { source, length: Some(length), content: SourceContent::Sparse(file, length) });
    }
    if length.is_none_or(|length| length > MAX_BUFFERED_BYTES) {
        return Ok(OpenedSource { source, length, content: SourceContent::Stream(Box::new(file)) });
    }
    // Generated files, such as those in /proc, can be longer than their reported size.
    let mut head = Vec::with_capacity(metadata.len() as usize);
    (&mut file).take(MAX_BUFFERED_BYTES + 1).read_to_end(&mut head)?;
    if head.len() as u64 > MAX_BUFFERED_BYTES {
        let content = SourceContent::Stream(Box::new(io::Cursor::new(head).chain(file)));
        return Ok(OpenedSource { source, length: None, content });
    }
    Ok(OpenedSource { source, length, content: SourceContent::Whole(head.into()) })
}

/// Returns the length of a file if it has holes, and `None` otherwise.
pub(crate) fn sparse_length(file: &File, metadata: &Metadata) -> io::Result<Option<u64>> {
    let length = metadata.len();
    let may_be_sparse = metadata.is_file() && metadata.blocks() * SECTOR_BYTES < length;
    Ok(if may_be_sparse && has_holes(file, length)? { Some(length) } else { None })
}

fn has_holes(file: &File, length: u64) -> io::Result<bool> {
    let hole = seek(file, SeekFrom::Hole(0));
    seek(file, SeekFrom::Start(0))?;
    match hole {
        Ok(hole) => Ok(hole < length),
        Err(Errno::INVAL | Errno::NXIO) => Ok(false),
        Err(errno) => Err(errno.into()),
    }
}

/// The standard input, with a delayed end of file.
///
/// Ctrl-C signals a whole pipeline, and the producer may exit before this process handles the signal. Without the
/// delay, truncated input would be stored as a complete file.
pub(crate) struct StandardInput;

impl Read for StandardInput {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let bytes_read = io::stdin().read(buffer)?;
        if bytes_read == 0 && !buffer.is_empty() {
            std::thread::sleep(SIGNAL_DELAY);
        }
        Ok(bytes_read)
    }
}

/// Reads ahead on a blocking thread, which exits when the receiver is dropped.
pub(crate) fn chunks(mut reader: impl Read + Send + 'static) -> mpsc::Receiver<io::Result<Bytes>> {
    let (sender, receiver) = mpsc::channel(READ_AHEAD_CHUNKS);
    tokio::task::spawn_blocking(move || {
        loop {
            let mut chunk = Vec::with_capacity(CHUNK_BYTES as usize);
            let read_result = (&mut reader).take(CHUNK_BYTES).read_to_end(&mut chunk);
            let is_last = !matches!(read_result, Ok(1..));
            let message = match read_result {
                Ok(0) => return,
                Ok(_) => Ok(Bytes::from(chunk)),
                Err(error) => Err(error),
            };
            if sender.blocking_send(message).is_err() || is_last {
                return;
            }
        }
    });
    receiver
}

/// A run of data in a sparse file.
#[derive(Debug)]
pub(crate) struct SparseChunk {
    pub(crate) offset: u64,
    pub(crate) content: Bytes,
}

/// Like [`chunks`], but skips holes.
pub(crate) fn sparse_chunks(file: File, length: u64) -> mpsc::Receiver<io::Result<SparseChunk>> {
    let (sender, receiver) = mpsc::channel(1);
    tokio::task::spawn_blocking(move || {
        let mut offset = 0;
        loop {
            match next_chunk(&file, offset, length) {
                Ok(None) => return,
                Ok(Some(chunk)) => {
                    offset = chunk.offset + chunk.content.len() as u64;
                    if sender.blocking_send(Ok(chunk)).is_err() {
                        return;
                    }
                }
                Err(error) => {
                    // The receiver is gone if the command was interrupted.
                    let _ = sender.blocking_send(Err(error));
                    return;
                }
            }
        }
    });
    receiver
}

/// Reads the first chunk of data at or after `offset`. Returns `None` if only holes remain.
fn next_chunk(file: &File, offset: u64, length: u64) -> io::Result<Option<SparseChunk>> {
    let start = match seek(file, SeekFrom::Data(offset)) {
        Ok(start) if start < length => start,
        Ok(_) | Err(Errno::NXIO) => return Ok(None),
        Err(errno) => return Err(errno.into()),
    };
    let limit = length.min(start + SPARSE_CHUNK_BYTES);
    let mut end = seek(file, SeekFrom::Hole(start))?.min(limit);
    while end < limit {
        match seek(file, SeekFrom::Data(end)) {
            Ok(data) if data < limit && data - end < MIN_HOLE_BYTES => {
                end = seek(file, SeekFrom::Hole(data))?.min(limit)
            }
            Ok(_) | Err(Errno::NXIO) => break,
            Err(errno) => return Err(errno.into()),
        }
    }
    let mut content = vec![0; (end - start) as usize];
    file.read_exact_at(&mut content, start)?;
    Ok(Some(SparseChunk { offset: start, content: content.into() }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn chunks_concatenate_to_content() {
        let content: Vec<u8> = (0..3 * CHUNK_BYTES + 5).map(|offset| (offset / 1000) as u8).collect();
        let mut chunks = chunks(io::Cursor::new(content.clone()));
        let mut received = Vec::new();
        while let Some(chunk) = chunks.recv().await {
            received.extend_from_slice(&chunk.expect("reading from memory cannot fail"));
        }
        assert!(received == content);
    }

    #[tokio::test]
    async fn read_error_is_delivered_and_ends_the_stream() {
        struct FailingReader;
        impl Read for FailingReader {
            fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
                Err(io::Error::other("broken"))
            }
        }
        let mut chunks = chunks(FailingReader);
        assert!(chunks.recv().await.expect("the error is delivered").is_err());
        assert!(chunks.recv().await.is_none());
    }

    #[tokio::test]
    async fn holes_are_not_read() {
        let file = tempfile::tempfile().expect("a file");
        file.set_len(40 << 20).expect("the file is extended");
        file.write_all_at(&[7; 4096], 20 << 20).expect("written");
        if !has_holes(&file, 40 << 20).expect("seek succeeds") {
            return;
        }
        let mut chunks = sparse_chunks(file, 40 << 20);
        let SparseChunk { offset, content } = chunks.recv().await.expect("the file has data").expect("readable");
        let last = content.iter().rposition(|byte| *byte == 7);
        assert!(offset <= 20 << 20 && last.is_some_and(|last| offset + last as u64 == (20 << 20) + 4095));
        assert!(chunks.recv().await.is_none());
    }
}
