//! One file of the cluster comes to this machine. It has its name there when it is complete.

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

use super::args::{CopyArgs, Keep};
use super::extras::Extras;
use super::preserve::modified;
use crate::base::exit::Failure;
use crate::base::new_file::NewFile;
use crate::base::output::stdout_failed;
use crate::base::progress::Progress;

/// Pieces that wait to be written.
const BEHIND: usize = 8;

/// Copies a file to `to`.
pub(crate) async fn download(
    client: &Client,
    from: &Path,
    to: PathBuf,
    args: CopyArgs,
    progress: &Progress,
) -> Result<(), Failure> {
    let reader = client.open_pinned(from).await?;
    let attributes = reader.attributes().clone();
    let extras = Extras::of_remote(client, &attributes.inode.into(), &attributes, args.keep()).await?;
    let target = tokio::task::spawn_blocking({
        let to = to.clone();
        move || Target::open(&to, args, attributes, extras)
    });
    match target.await.expect("opening a file does not panic")? {
        Some(target) => {
            let holes = match &target {
                Target::New(_) => holes(client, from, reader.attributes()).await?,
                Target::Special(_) | Target::Stdout(_) => Vec::new(),
            };
            receive(reader, &holes, target, to, progress).await?;
            progress.file_done();
        }
        None => progress.up_to_date(),
    }
    Ok(())
}

/// Prints a file.
pub(crate) async fn to_stdout(client: &Client, from: &Path) -> Result<(), Failure> {
    let reader = client.open_pinned(from).await?;
    let stdout = io::stdout().as_fd().try_clone_to_owned().map_err(|error| stdout_failed(&error))?;
    receive(reader, &[], Target::Stdout(File::from(stdout)), PathBuf::new(), &Progress::hidden()).await
}

/// Where the holes of a file begin and end, if it is still what was opened.
pub(crate) async fn holes(
    client: &Client,
    from: impl Into<Place>,
    opened: &Attributes,
) -> Result<Vec<(u64, u64)>, Failure> {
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

/// Where the bytes go.
enum Target {
    New(Box<Fetched>),
    /// A pipe or a device: it is written to, never replaced.
    Special(File),
    Stdout(File),
}

/// A new file, and what it will be like.
struct Fetched {
    file: NewFile,
    args: CopyArgs,
    attributes: Attributes,
    extras: Extras,
    replaced: Option<Replaced>,
}

/// The file that was there.
struct Replaced {
    uid: u32,
    gid: u32,
    mode: u32,
    extras: Extras,
}

impl Replaced {
    fn look(path: &LocalPath, metadata: &Metadata) -> Self {
        let extras = File::open(path).and_then(|there| Extras::of_local(there, Keep::Attributes));
        // The bits of the group may be the mask of a list that cannot be read.
        let known = if extras.is_ok() { 0o777 } else { 0o700 };
        let uid = metadata.uid();
        let gid = metadata.gid();
        let mode = metadata.mode() & known;
        Self { uid, gid, mode, extras: extras.unwrap_or_default() }
    }
}

impl Target {
    /// None: what is there is as new.
    fn open(to: &LocalPath, args: CopyArgs, attributes: Attributes, extras: Extras) -> Result<Option<Self>, Failure> {
        let failed = |error: io::Error| Failure::local(to, &error);
        let replaced = match std::fs::metadata(to) {
            Ok(there) if there.is_dir() => return Err(Failure::Failed(format!("{}: is a directory", to.display()))),
            Ok(there) if !there.is_file() => {
                return File::options().write(true).open(to).map(Self::Special).map(Some).map_err(failed);
            }
            Ok(there) if args.is_current(modified(&there), attributes.mtime) => return Ok(None),
            Ok(_) if !args.overwrite() => return Err(exists(to)),
            Ok(there) => Some(Replaced::look(to, &there)),
            Err(_) => None,
        };
        // Never more open than it will be in the end; the process's umask applies, as for every new file.
        let mode = attributes.mode & if extras.has_acl() { 0o700 } else { 0o777 };
        let file = NewFile::create(to, mode).map_err(failed)?;
        Ok(Some(Self::New(Box::new(Fetched { file, args, attributes, extras, replaced }))))
    }

    /// Writes at the end, or where a hole has ended.
    fn write(&mut self, piece: &Piece) -> io::Result<()> {
        match self {
            Self::New(new) => new.file.file().write_all_at(&piece.content, piece.offset),
            Self::Special(file) | Self::Stdout(file) => file.write_all(&piece.content),
        }
    }

    /// Every byte is there: the file gets its name.
    fn finish(self, to: &LocalPath) -> Result<(), Failure> {
        let Self::New(new) = self else { return Ok(()) };
        let Fetched { file, args, attributes, extras, replaced } = *new;
        let finished = file.file().set_len(attributes.length.get()).and_then(|()| match replaced {
            Some(there) if args.keep() == Keep::Permissions => like(file.file(), &there, attributes.mode),
            _ => preserve(file.file(), &attributes, &extras, args.keep()),
        });
        match finished.and_then(|()| file.publish(args.overwrite())) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Err(exists(to)),
            done => done.map_err(|error| Failure::local(to, &error)),
        }
    }

    fn failed(&self, to: &LocalPath, error: &io::Error) -> Failure {
        match self {
            Self::Stdout(_) => stdout_failed(error),
            Self::New(_) | Self::Special(_) => Failure::local(to, error),
        }
    }
}

pub(crate) fn exists(to: &LocalPath) -> Failure {
    Failure::Failed(format!("{}: already exists (use -f to replace it)", to.display()))
}

/// Gives a new file the owner of the one that it replaces, and no permission that one of the two does not have.
fn like(file: &File, replaced: &Replaced, mode: u32) -> io::Result<()> {
    if rustix::process::geteuid().is_root() {
        std::os::unix::fs::fchown(file, Some(replaced.uid), Some(replaced.gid))?;
    }
    replaced.extras.set_local(file)?;
    file.set_permissions(Permissions::from_mode(replaced.mode & mode))
}

/// Gives a local file or directory what is to be kept of its source: the owner if this process may, and else none of the
/// privileges that the source lends to whoever runs it.
pub(crate) fn preserve(file: &File, attributes: &Attributes, extras: &Extras, keep: Keep) -> io::Result<()> {
    if keep == Keep::Permissions {
        return Ok(());
    }
    if rustix::process::geteuid().is_root() {
        std::os::unix::fs::fchown(file, Some(attributes.uid), Some(attributes.gid))?;
    }
    let now = file.metadata()?;
    let same_owner = (now.uid(), now.gid()) == (attributes.uid, attributes.gid);
    let mode = attributes.mode & if same_owner { 0o7777 } else { 0o777 };
    extras.set_local(file)?;
    file.set_permissions(Permissions::from_mode(mode))?;
    let times = FileTimes::new().set_modified(attributes.mtime.into());
    file.set_times(times.set_accessed(attributes.atime.into()))
}

struct Piece {
    offset: u64,
    content: Bytes,
}

/// Bytes for the writing thread. It gives the file its name only after `End`: a sender that is gone before was
/// interrupted.
enum Message {
    Piece(Piece),
    End,
}

async fn receive(
    mut reader: FileReader,
    holes: &[(u64, u64)],
    mut target: Target,
    to: PathBuf,
    progress: &Progress,
) -> Result<(), Failure> {
    let (sender, mut pieces) = mpsc::channel(BEHIND);
    let (done, ended) = oneshot::channel();
    tokio::task::spawn_blocking(move || {
        let mut write = || -> Option<Result<(), Failure>> {
            while let Some(message) = pieces.blocking_recv() {
                match message {
                    Message::Piece(piece) => {
                        if let Err(error) = target.write(&piece) {
                            return Some(Err(target.failed(&to, &error)));
                        }
                    }
                    Message::End => return Some(Ok(())),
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
        // Nobody listens any more when the command was interrupted.
        let _ = done.send(result);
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
        for piece in without_holes(Piece { offset, content }, &mut holes) {
            // A thread that has stopped tells why below.
            if sender.send(Message::Piece(piece)).await.is_err() {
                break;
            }
        }
        if sender.is_closed() {
            break;
        }
    }
    sender.send(Message::End).await.ok();
    ended.await.unwrap_or_else(|_| Err(Failure::Failed("interrupted".to_owned())))
}

/// Cuts out the holes that begin in a piece. One that goes on behind it stays the next.
fn without_holes(piece: Piece, holes: &mut Peekable<impl Iterator<Item = (u64, u64)>>) -> Vec<Piece> {
    let Piece { offset, content } = piece;
    let end = offset + content.len() as u64;
    let part = |from: u64, to: u64| Piece {
        offset: from,
        content: content.slice((from - offset) as usize..(to - offset) as usize),
    };
    let mut data = Vec::new();
    let mut at = offset;
    while let Some((start, stop)) = holes.peek().copied().filter(|(start, _)| *start < end) {
        if start > at {
            data.push(part(at, start));
        }
        at = stop;
        if stop > end {
            return data;
        }
        holes.next();
    }
    if at < end {
        data.push(part(at, end));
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
            let pieces = without_holes(Piece { offset, content: vec![0; length].into() }, &mut holes);
            pieces.iter().map(|piece| (piece.offset, piece.content.len())).collect()
        };
        assert_eq!(cut(0, 5), [(0, 5)]);
        assert_eq!(cut(5, 45), [(5, 5), (20, 10), (31, 14)]);
        // What is behind the piece is found where it goes on.
        assert_eq!(holes.next(), Some((45, 90)));
    }
}
