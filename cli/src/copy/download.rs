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

/// The number of chunks that may wait for the writer thread.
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
    let sink = tokio::task::spawn_blocking({
        let to = to.clone();
        move || DownloadSink::open(&to, args, attributes, xattrs)
    });
    match sink.await.expect("opening a file does not panic")? {
        Some(sink) => {
            let holes = match &sink {
                DownloadSink::New(_) => holes(client, from, reader.attributes()).await?,
                DownloadSink::Special(_) | DownloadSink::Stdout(_) => Vec::new(),
            };
            receive(reader, &holes, sink, to, progress).await?;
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
    attributes: &Attributes,
) -> Result<Vec<(u64, u64)>, CliError> {
    let from = from.into();
    let mut holes = Vec::new();
    let mut end = 0;
    let length = attributes.length.get();
    while attributes.holes.get() > 0 && end < length {
        let map = client.extents(&from, end).await?;
        if (map.attributes.inode, map.attributes.ctime) != (attributes.inode, attributes.ctime) {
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
    if attributes.holes.get() > 0 && end < length {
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
        let local_error = |error: io::Error| CliError::local(to, &error);
        let replaced = match std::fs::metadata(to) {
            Ok(metadata) if metadata.is_dir() => {
                return Err(CliError::Failed(format!("{}: is a directory", to.display())));
            }
            Ok(metadata) if !metadata.is_file() => {
                return File::options().write(true).open(to).map(Self::Special).map(Some).map_err(local_error);
            }
            Ok(metadata) if args.is_current(modified(&metadata), attributes.mtime) => return Ok(None),
            Ok(_) if !args.overwrite() => return Err(exists_error(to)),
            Ok(metadata) => Some(ReplacedFile::inspect(to, &metadata)),
            Err(_) => None,
        };
        // The file must never be more permissive than its final mode. The umask applies as usual.
        let mode = attributes.mode & if xattrs.has_acl() { 0o700 } else { 0o777 };
        let file = AtomicFile::create(to, mode).map_err(local_error)?;
        Ok(Some(Self::New(Box::new(PendingDownload { file, args, attributes, xattrs, replaced }))))
    }

    /// Writes a chunk at its offset in a new file, and sequentially to other destinations.
    fn write(&mut self, chunk: &FileChunk) -> io::Result<()> {
        match self {
            Self::New(download) => download.file.file().write_all_at(&chunk.content, chunk.offset),
            Self::Special(file) | Self::Stdout(file) => file.write_all(&chunk.content),
        }
    }

    /// Sets the length and attributes of a fully written file, and publishes it.
    fn finish(self, to: &LocalPath) -> Result<(), CliError> {
        let Self::New(download) = self else { return Ok(()) };
        let PendingDownload { file, args, attributes, xattrs, replaced } = *download;
        let metadata_result = file.file().set_len(attributes.length.get()).and_then(|()| match replaced {
            Some(replaced_file) if args.preserve_level() == PreserveLevel::Permissions => {
                inherit_from_replaced(file.file(), &replaced_file, attributes.mode)
            }
            _ => preserve(file.file(), &attributes, &xattrs, args.preserve_level()),
        });
        match metadata_result.and_then(|()| file.publish(args.overwrite())) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Err(exists_error(to)),
            result => result.map_err(|error| CliError::local(to, &error)),
        }
    }

    fn write_error(&self, to: &LocalPath, error: &io::Error) -> CliError {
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
    let metadata = file.metadata()?;
    let same_owner = (metadata.uid(), metadata.gid()) == (attributes.uid, attributes.gid);
    let mode = attributes.mode & if same_owner { 0o7777 } else { 0o777 };
    xattrs.set_local(file)?;
    file.set_permissions(Permissions::from_mode(mode))?;
    let times = FileTimes::new().set_modified(attributes.mtime.into());
    file.set_times(times.set_accessed(attributes.atime.into()))
}

struct FileChunk {
    offset: u64,
    content: Bytes,
}

/// A message to the writer thread. The file is published only after `End`; a channel that closes earlier means an
/// interruption.
enum SinkMessage {
    Chunk(FileChunk),
    End,
}

async fn receive(
    mut reader: FileReader,
    holes: &[(u64, u64)],
    mut sink: DownloadSink,
    to: PathBuf,
    progress: &ProgressDisplay,
) -> Result<(), CliError> {
    let (sender, mut chunks) = mpsc::channel(QUEUE_CAPACITY);
    let (result_sender, result_receiver) = oneshot::channel();
    tokio::task::spawn_blocking(move || {
        let mut write = || -> Option<Result<(), CliError>> {
            while let Some(message) = chunks.blocking_recv() {
                match message {
                    SinkMessage::Chunk(chunk) => {
                        if let Err(error) = sink.write(&chunk) {
                            return Some(Err(sink.write_error(&to, &error)));
                        }
                    }
                    SinkMessage::End => return Some(Ok(())),
                }
            }
            None
        };
        let result = match write() {
            Some(Ok(())) => sink.finish(&to),
            Some(Err(failure)) => Err(failure),
            // Dropping the sink removes the partial output.
            None => return,
        };
        drop(chunks);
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
        for chunk in without_holes(FileChunk { offset, content }, &mut holes) {
            // If the writer thread has stopped, its error is returned below.
            if sender.send(SinkMessage::Chunk(chunk)).await.is_err() {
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

/// Splits a chunk into the parts outside holes. A hole that extends past the chunk stays in `holes`.
fn without_holes(chunk: FileChunk, holes: &mut Peekable<impl Iterator<Item = (u64, u64)>>) -> Vec<FileChunk> {
    let FileChunk { offset, content } = chunk;
    let end = offset + content.len() as u64;
    let part = |from: u64, to: u64| FileChunk {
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
    fn holes_are_cut_out_of_chunks() {
        let mut holes = [(10, 20), (30, 31), (45, 90)].into_iter().peekable();
        let mut cut = |offset: u64, length: usize| -> Vec<(u64, usize)> {
            let chunks = without_holes(FileChunk { offset, content: vec![0; length].into() }, &mut holes);
            chunks.iter().map(|chunk| (chunk.offset, chunk.content.len())).collect()
        };
        assert_eq!(cut(0, 5), [(0, 5)]);
        assert_eq!(cut(5, 45), [(5, 5), (20, 10), (31, 14)]);
        // The hole that extends past the chunk is left for the next call.
        assert_eq!(holes.next(), Some((45, 90)));
    }
}
