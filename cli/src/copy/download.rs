//! Downloads one file from the cluster. The local file appears only when it is complete.

use std::fs::{File, FileTimes, Metadata, Permissions};
use std::io::{self, Write as _};
use std::iter::Peekable;
use std::os::fd::AsFd as _;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path as LocalPath, PathBuf};

use bytes::Bytes;
use client::{Attributes, Client, FileReader, Place};
use tokio::sync::{mpsc, oneshot};
use types::Path;

use super::args::{CopyArgs, PreserveLevel};
use super::preserve::modified;
use super::xattrs::PreservedXattrs;
use crate::base::exit::CliError;
use crate::base::new_file::AtomicFile;
use crate::base::output::stdout_failed;
use crate::base::progress::ProgressDisplay;

/// The number of pieces that may wait for the writer thread.
const QUEUE_CAPACITY: usize = 8;

/// Copies a file to `to`.
pub(crate) async fn download(
    client: &Client,
    from: &Path,
    to: PathBuf,
    args: CopyArgs,
    progress: &ProgressDisplay,
) -> Result<(), CliError> {
    let reader = client.open_pinned(from).await?;
    let attributes = reader.attributes().clone();
    let xattrs =
        PreservedXattrs::read_remote(client, &attributes.inode.into(), &attributes, args.preserve_level()).await?;
    let target = tokio::task::spawn_blocking({
        let to = to.clone();
        move || DownloadSink::open(&to, args, attributes, xattrs)
    });
    match target.await.expect("opening a file does not panic")? {
        Some(target) => {
            let holes = match &target {
                DownloadSink::New(_) => holes(client, from, reader.attributes()).await?,
                DownloadSink::Special(_) | DownloadSink::Stdout(_) => Vec::new(),
            };
            receive(reader, &holes, target, to, progress).await?;
            progress.file_done();
        }
        None => progress.up_to_date(),
    }
    Ok(())
}

/// Writes the content of a file to stdout.
pub(crate) async fn to_stdout(client: &Client, from: &Path) -> Result<(), CliError> {
    let reader = client.open_pinned(from).await?;
    let stdout = io::stdout().as_fd().try_clone_to_owned().map_err(|error| stdout_failed(&error))?;
    receive(reader, &[], DownloadSink::Stdout(File::from(stdout)), PathBuf::new(), &ProgressDisplay::hidden()).await
}

/// Returns the start and end offsets of a file's holes. Returns none if the file has changed since it was opened.
pub(crate) async fn holes(
    client: &Client,
    from: impl Into<Place>,
    opened: &Attributes,
) -> Result<Vec<(u64, u64)>, CliError> {
    let from = from.into();
    let mut holes = Vec::new();
    let mut end = 0;
    let length = opened.length.get();
    while opened.holes.get() > 0 && end < length {
        let map = client.extents(&from, end).await?;
        if (map.attributes.inode, map.attributes.ctime) != (opened.inode, opened.ctime) {
            return Ok(Vec::new());
        }
        for (offset, length) in map.data {
            if offset > end {
                holes.push((end, offset));
            }
            end = offset + length;
        }
        if !map.more {
            break;
        }
    }
    if opened.holes.get() > 0 && end < length {
        holes.push((end, length));
    }
    Ok(holes)
}

/// The destination of the downloaded bytes.
enum DownloadSink {
    New(Box<PendingDownload>),
    /// A pipe or a device: it is written to, never replaced.
    Special(File),
    Stdout(File),
}

/// An unpublished local file, with the metadata that it will receive.
struct PendingDownload {
    file: AtomicFile,
    args: CopyArgs,
    attributes: Attributes,
    xattrs: PreservedXattrs,
    replaced: Option<ReplacedFile>,
}

/// The owner and permissions of the file that is being overwritten.
struct ReplacedFile {
    uid: u32,
    gid: u32,
    mode: u32,
    xattrs: PreservedXattrs,
}

impl ReplacedFile {
    fn inspect(path: &LocalPath, metadata: &Metadata) -> Self {
        let xattrs =
            File::open(path).and_then(|existing| PreservedXattrs::read_local(existing, PreserveLevel::Attributes));
        // If the ACL cannot be read, keep only the owner's bits: the group bits may be its mask.
        let mask = if xattrs.is_ok() { 0o777 } else { 0o700 };
        let uid = metadata.uid();
        let gid = metadata.gid();
        let mode = metadata.mode() & mask;
        Self { uid, gid, mode, xattrs: xattrs.unwrap_or_default() }
    }
}

impl DownloadSink {
    /// Opens the destination. Returns `None` if it is already up to date.
    fn open(
        to: &LocalPath,
        args: CopyArgs,
        attributes: Attributes,
        xattrs: PreservedXattrs,
    ) -> Result<Option<Self>, CliError> {
        let failed = |error: io::Error| CliError::local(to, &error);
        let replaced = match std::fs::metadata(to) {
            Ok(existing) if existing.is_dir() => {
                return Err(CliError::Failed(format!("{}: is a directory", to.display())));
            }
            Ok(existing) if !existing.is_file() => {
                return File::options().write(true).open(to).map(Self::Special).map(Some).map_err(failed);
            }
            Ok(existing) if args.is_current(modified(&existing), attributes.mtime) => return Ok(None),
            Ok(_) if !args.overwrite() => return Err(exists_error(to)),
            Ok(existing) => Some(ReplacedFile::inspect(to, &existing)),
            Err(_) => None,
        };
        // The file must never be more permissive than its final mode. The umask applies as usual.
        let mode = attributes.mode & if xattrs.has_acl() { 0o700 } else { 0o777 };
        let file = AtomicFile::create(to, mode).map_err(failed)?;
        Ok(Some(Self::New(Box::new(PendingDownload { file, args, attributes, xattrs, replaced }))))
    }

    /// Writes a piece at its offset in a new file, and sequentially to other destinations.
    fn write(&mut self, piece: &FilePiece) -> io::Result<()> {
        match self {
            Self::New(new) => new.file.file().write_all_at(&piece.content, piece.offset),
            Self::Special(file) | Self::Stdout(file) => file.write_all(&piece.content),
        }
    }

    /// Sets the length and attributes of a fully written file, and publishes it.
    fn finish(self, to: &LocalPath) -> Result<(), CliError> {
        let Self::New(new) = self else { return Ok(()) };
        let PendingDownload { file, args, attributes, xattrs, replaced } = *new;
        let finished = file.file().set_len(attributes.length.get()).and_then(|()| match replaced {
            Some(existing) if args.preserve_level() == PreserveLevel::Permissions => {
                inherit_from_replaced(file.file(), &existing, attributes.mode)
            }
            _ => preserve(file.file(), &attributes, &xattrs, args.preserve_level()),
        });
        match finished.and_then(|()| file.publish(args.overwrite())) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Err(exists_error(to)),
            result => result.map_err(|error| CliError::local(to, &error)),
        }
    }

    fn failed(&self, to: &LocalPath, error: &io::Error) -> CliError {
        match self {
            Self::Stdout(_) => stdout_failed(error),
            Self::New(_) | Self::Special(_) => CliError::local(to, error),
        }
    }
}

pub(crate) fn exists_error(to: &LocalPath) -> CliError {
    CliError::Failed(format!("{}: already exists (use -f to replace it)", to.display()))
}

/// Gives a new file the ACL and, for root, the owner of the file it replaces. It gets only the permissions that both
/// have.
fn inherit_from_replaced(file: &File, replaced: &ReplacedFile, mode: u32) -> io::Result<()> {
    if rustix::process::geteuid().is_root() {
        std::os::unix::fs::fchown(file, Some(replaced.uid), Some(replaced.gid))?;
    }
    replaced.xattrs.set_local(file)?;
    file.set_permissions(Permissions::from_mode(replaced.mode & mode))
}

/// Applies the preserved metadata to a local file or directory. Only root sets the owner; if it then differs from the
/// source's, the setuid, setgid and sticky bits are dropped.
pub(crate) fn preserve(
    file: &File,
    attributes: &Attributes,
    xattrs: &PreservedXattrs,
    preserve_level: PreserveLevel,
) -> io::Result<()> {
    if preserve_level == PreserveLevel::Permissions {
        return Ok(());
    }
    // Change the owner first, because that clears setuid and setgid.
    if rustix::process::geteuid().is_root() {
        std::os::unix::fs::fchown(file, Some(attributes.uid), Some(attributes.gid))?;
    }
    let current = file.metadata()?;
    let same_owner = (current.uid(), current.gid()) == (attributes.uid, attributes.gid);
    let mode = attributes.mode & if same_owner { 0o7777 } else { 0o777 };
    xattrs.set_local(file)?;
    file.set_permissions(Permissions::from_mode(mode))?;
    let times = FileTimes::new().set_modified(attributes.mtime.into());
    file.set_times(times.set_accessed(attributes.atime.into()))
}

struct FilePiece {
    offset: u64,
    content: Bytes,
}

/// A message to the writer thread. The file is published only after `End`; a channel that closes earlier means an
/// interruption.
enum SinkMessage {
    Piece(FilePiece),
    End,
}

async fn receive(
    mut reader: FileReader,
    holes: &[(u64, u64)],
    mut target: DownloadSink,
    to: PathBuf,
    progress: &ProgressDisplay,
) -> Result<(), CliError> {
    let (sender, mut pieces) = mpsc::channel(QUEUE_CAPACITY);
    let (result_sender, result_receiver) = oneshot::channel();
    tokio::task::spawn_blocking(move || {
        let mut write = || -> Option<Result<(), CliError>> {
            while let Some(message) = pieces.blocking_recv() {
                match message {
                    SinkMessage::Piece(piece) => {
                        if let Err(error) = target.write(&piece) {
                            return Some(Err(target.failed(&to, &error)));
                        }
                    }
                    SinkMessage::End => return Some(Ok(())),
                }
            }
            None
        };
        let result = match write() {
            Some(Ok(())) => target.finish(&to),
            Some(Err(failure)) => Err(failure),
            // Dropping the target removes what was written.
            None => return,
        };
        drop(pieces);
        // The receiver is gone if the command was interrupted.
        let _ = result_sender.send(result);
    });
    let mut holes = holes.iter().copied().peekable();
    loop {
        let offset = reader.position();
        if let Some((_, end)) = holes.next_if(|(start, _)| *start <= offset) {
            progress.bytes(usize::try_from(end.saturating_sub(offset)).unwrap_or(usize::MAX));
            reader.seek(end.max(offset));
            continue;
        }
        let Some(content) = reader.next_chunk().await? else { break };
        progress.bytes(content.len());
        for piece in without_holes(FilePiece { offset, content }, &mut holes) {
            // If the writer thread has stopped, its error is returned below.
            if sender.send(SinkMessage::Piece(piece)).await.is_err() {
                break;
            }
        }
        if sender.is_closed() {
            break;
        }
    }
    sender.send(SinkMessage::End).await.ok();
    result_receiver.await.unwrap_or_else(|_| Err(CliError::Failed("interrupted".to_owned())))
}

/// Splits a piece into the parts outside holes. A hole that extends past the piece stays in `holes`.
fn without_holes(piece: FilePiece, holes: &mut Peekable<impl Iterator<Item = (u64, u64)>>) -> Vec<FilePiece> {
    let FilePiece { offset, content } = piece;
    let end = offset + content.len() as u64;
    let part = |from: u64, to: u64| FilePiece {
        offset: from,
        content: content.slice((from - offset) as usize..(to - offset) as usize),
    };
    let mut data = Vec::new();
    let mut position = offset;
    while let Some((start, stop)) = holes.peek().copied().filter(|(start, _)| *start < end) {
        if start > position {
            data.push(part(position, start));
        }
        position = stop;
        if stop > end {
            return data;
        }
        holes.next();
    }
    if position < end {
        data.push(part(position, end));
    }
    data
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holes_are_cut_out_of_pieces() {
        let mut holes = [(10, 20), (30, 31), (45, 90)].into_iter().peekable();
        let mut cut = |offset: u64, length: usize| -> Vec<(u64, usize)> {
            let pieces = without_holes(FilePiece { offset, content: vec![0; length].into() }, &mut holes);
            pieces.iter().map(|piece| (piece.offset, piece.content.len())).collect()
        };
        assert_eq!(cut(0, 5), [(0, 5)]);
        assert_eq!(cut(5, 45), [(5, 5), (20, 10), (31, 14)]);
        // The hole that extends past the piece is left for the next call.
        assert_eq!(holes.next(), Some((45, 90)));
    }
}
