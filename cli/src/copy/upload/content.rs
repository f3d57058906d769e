//! What a local file holds, read ahead of the sending.

use std::fs::{File, Metadata};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use rustix::fs::{OFlags, SeekFrom, seek};
use rustix::io::Errno;
use tokio::sync::mpsc;

use crate::copy::args::Keep;
use crate::copy::extras::Extras;
use crate::copy::preserve::Source;

/// Files up to this length are read as a whole before anything is sent.
const WHOLE: u64 = 1 << 20;
/// Longer ones are read in such pieces.
const PIECE: u64 = 1 << 20;
/// Of a file with holes each piece becomes a block: few long ones are better.
const SPARSE_PIECE: u64 = 8 << 20;
/// A shorter hole is stored as zeros: each piece between holes costs a block and a commit.
const SHORT_HOLE: u64 = 64 << 10;
/// Pieces that are read ahead of the sending.
const AHEAD: usize = 4;
/// How long after the end of a pipe a signal is heard.
const SIGNAL_DELAY: Duration = Duration::from_millis(50);
/// As long as the disks of Linux count the space of files.
const SECTOR: u64 = 512;

pub(super) struct OpenedSource {
    pub(super) source: Source,
    /// If it is known.
    pub(super) length: Option<u64>,
    pub(super) content: Content,
}

pub(super) enum Content {
    Whole(Bytes),
    Stream(Box<dyn Read + Send>),
    /// And its length.
    Sparse(File, u64),
}

pub(super) fn open(path: &Path, follow: bool, keep: Keep) -> io::Result<OpenedSource> {
    let flags = if follow { OFlags::empty() } else { OFlags::NOFOLLOW };
    let mut file = File::options().read(true).custom_flags(flags.bits().cast_signed()).open(path)?;
    let metadata = file.metadata()?;
    if metadata.is_dir() {
        return Err(io::Error::other("is a directory"));
    }
    let source = Source::local(&metadata, Extras::of_local(&file, keep)?);
    let length = metadata.is_file().then_some(metadata.len());
    if let Some(length) = sparse_length(&file, &metadata)? {
        return Ok(OpenedSource { source, length: Some(length), content: Content::Sparse(file, length) });
    }
    if length.is_none_or(|length| length > WHOLE) {
        return Ok(OpenedSource { source, length, content: Content::Stream(Box::new(file)) });
    }
    // Files of /proc and others that are made up as they are read have more than they say.
    let mut begin = Vec::with_capacity(metadata.len() as usize);
    (&mut file).take(WHOLE + 1).read_to_end(&mut begin)?;
    if begin.len() as u64 > WHOLE {
        let content = Content::Stream(Box::new(io::Cursor::new(begin).chain(file)));
        return Ok(OpenedSource { source, length: None, content });
    }
    Ok(OpenedSource { source, length, content: Content::Whole(begin.into()) })
}

/// The length of a file with holes; nothing for any other.
pub(crate) fn sparse_length(file: &File, metadata: &Metadata) -> io::Result<Option<u64>> {
    let length = metadata.len();
    let is_short = metadata.is_file() && metadata.blocks() * SECTOR < length;
    Ok(if is_short && has_holes(file, length)? { Some(length) } else { None })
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

/// The standard input. Ctrl-C ends all programs of a pipeline: whoever writes into it may be gone before this process hears of the
/// signal, and what was written until then is no complete file.
pub(crate) struct StandardInput;

impl Read for StandardInput {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = io::stdin().read(buffer)?;
        if read == 0 && !buffer.is_empty() {
            std::thread::sleep(SIGNAL_DELAY);
        }
        Ok(read)
    }
}

/// Reads ahead in a thread, which ends when the receiver is gone.
pub(crate) fn pieces(mut from: impl Read + Send + 'static) -> mpsc::Receiver<io::Result<Bytes>> {
    let (sender, receiver) = mpsc::channel(AHEAD);
    tokio::task::spawn_blocking(move || {
        loop {
            let mut piece = Vec::with_capacity(PIECE as usize);
            let read = (&mut from).take(PIECE).read_to_end(&mut piece);
            let over = !matches!(read, Ok(1..));
            let message = match read {
                Ok(0) => return,
                Ok(_) => Ok(Bytes::from(piece)),
                Err(error) => Err(error),
            };
            if sender.blocking_send(message).is_err() || over {
                return;
            }
        }
    });
    receiver
}

/// Bytes of a file with holes, and where they are.
#[derive(Debug)]
pub(crate) struct SparsePiece {
    pub(crate) offset: u64,
    pub(crate) content: Bytes,
}

/// Reads what is not a hole, as [`pieces`] does.
pub(crate) fn sparse_pieces(file: File, length: u64) -> mpsc::Receiver<io::Result<SparsePiece>> {
    let (sender, receiver) = mpsc::channel(1);
    tokio::task::spawn_blocking(move || {
        let mut offset = 0;
        loop {
            match next_piece(&file, offset, length) {
                Ok(None) => return,
                Ok(Some(piece)) => {
                    offset = piece.offset + piece.content.len() as u64;
                    if sender.blocking_send(Ok(piece)).is_err() {
                        return;
                    }
                }
                Err(error) => {
                    // Nobody listens any more when the command was interrupted.
                    let _ = sender.blocking_send(Err(error));
                    return;
                }
            }
        }
    });
    receiver
}

/// The first piece at or after `offset` that is no hole.
fn next_piece(file: &File, offset: u64, length: u64) -> io::Result<Option<SparsePiece>> {
    let start = match seek(file, SeekFrom::Data(offset)) {
        Ok(start) if start < length => start,
        Ok(_) | Err(Errno::NXIO) => return Ok(None),
        Err(errno) => return Err(errno.into()),
    };
    let limit = length.min(start + SPARSE_PIECE);
    let mut end = seek(file, SeekFrom::Hole(start))?.min(limit);
    while end < limit {
        match seek(file, SeekFrom::Data(end)) {
            Ok(data) if data < limit && data - end < SHORT_HOLE => end = seek(file, SeekFrom::Hole(data))?.min(limit),
            Ok(_) | Err(Errno::NXIO) => break,
            Err(errno) => return Err(errno.into()),
        }
    }
    let mut content = vec![0; (end - start) as usize];
    file.read_exact_at(&mut content, start)?;
    Ok(Some(SparsePiece { offset: start, content: content.into() }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_reader_is_cut_into_pieces_without_loss() {
        let content: Vec<u8> = (0..3 * PIECE + 5).map(|at| (at / 1000) as u8).collect();
        let mut pieces = pieces(io::Cursor::new(content.clone()));
        let mut got = Vec::new();
        while let Some(piece) = pieces.recv().await {
            got.extend_from_slice(&piece.expect("memory is readable"));
        }
        assert!(got == content);
    }

    #[tokio::test]
    async fn a_failing_reader_says_so_and_ends() {
        struct Broken;
        impl Read for Broken {
            fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
                Err(io::Error::other("broken"))
            }
        }
        let mut pieces = pieces(Broken);
        assert!(pieces.recv().await.expect("an error").is_err());
        assert!(pieces.recv().await.is_none());
    }

    #[tokio::test]
    async fn holes_are_not_read() {
        let file = tempfile::tempfile().expect("a file");
        file.set_len(40 << 20).expect("grows");
        file.write_all_at(&[7; 4096], 20 << 20).expect("writes");
        if !has_holes(&file, 40 << 20).expect("a file") {
            return;
        }
        let mut pieces = sparse_pieces(file, 40 << 20);
        let SparsePiece { offset, content } = pieces.recv().await.expect("a piece").expect("readable");
        let last = content.iter().rposition(|byte| *byte == 7);
        assert!(offset <= 20 << 20 && last.is_some_and(|last| offset + last as u64 == (20 << 20) + 4095));
        assert!(pieces.recv().await.is_none());
    }
}
