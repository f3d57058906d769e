//! What copies of the cluster's files become on this machine.

use std::ffi::OsStr;
use std::fmt;
use std::fs::{DirBuilder, File, Permissions};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path as LocalPath, PathBuf};

use client::{Attributes, Client, Kind};
use rustix::fs::{AtFlags, CWD, FileType, Gid, Mode, Timespec, Timestamps, Uid, chownat, mknodat, utimensat};
use types::{Name, PathError, Timestamp};

use super::args::{CopyArgs, Keep};
use super::download::{download, exists, preserve};
use super::extras::Extras;
use super::local::{local_name, special_name};
use super::parallel::TaskPool;
use super::preserve::modified;
use super::remote_trees::{Target, TargetPath};
use crate::base::exit::Failure;
use crate::base::mode::umask;
use crate::base::new_file;
use crate::base::progress::Progress;
use crate::cluster::remote::Found;

/// What its owner needs to fill a directory, whatever the directory's mode will be.
const FILLING: u32 = 0o700;

/// This machine, as the place that copies go to.
pub(crate) struct ThisMachine {
    client: Client,
    args: CopyArgs,
    progress: Progress,
    /// Directories that get their attributes when they are full.
    directories: Vec<Directory>,
}

struct Directory {
    from: Found,
    to: PathBuf,
    /// It was there before.
    found: bool,
}

impl TargetPath for PathBuf {
    fn join(&self, name: &Name) -> Result<Self, PathError> {
        Ok(LocalPath::join(self, local_name(name)))
    }

    fn starts_with(&self, other: &Self) -> bool {
        LocalPath::starts_with(self, other)
    }

    fn show(&self) -> impl fmt::Display {
        self.display()
    }
}

impl ThisMachine {
    pub(crate) fn new(client: Client, args: CopyArgs, progress: Progress) -> Self {
        Self { client, args, progress, directories: Vec::new() }
    }
}

impl Target for ThisMachine {
    type Path = PathBuf;

    async fn make_directory(&mut self, from: Found, to: PathBuf, is_top: bool) -> Result<(), Failure> {
        let found = make_directory(&to, from.attributes.mode, is_top)?;
        self.directories.push(Directory { from, to, found });
        Ok(())
    }

    fn copy(&self, from: Found, to: PathBuf) -> impl Future<Output = Result<(), Failure>> + Send + 'static {
        let client = self.client.clone();
        let args = self.args;
        let progress = self.progress.clone();
        async move {
            if from.attributes.kind == Kind::File {
                return download(&client, &from.path, to, args, &progress).await;
            }
            let made = tokio::task::spawn_blocking(move || get_node(&from.attributes, &to, args));
            match made.await.expect("making a file does not panic")? {
                true => progress.file_done(),
                false => progress.up_to_date(),
            }
            Ok(())
        }
    }

    async fn finish(self, links: Vec<(PathBuf, PathBuf)>, crew: &mut TaskPool) -> Result<(), Failure> {
        for (first, to) in &links {
            match link(first, to, self.args.overwrite()) {
                Ok(()) => self.progress.file_done(),
                Err(failure) => crew.failed(failure)?,
            }
        }
        // Those of the deepest first: a directory may be closed then.
        for Directory { from, to, found } in self.directories.iter().rev() {
            let done = match self.args.keep() {
                Keep::Permissions if *found && !self.args.is_update() => Ok(()),
                Keep::Permissions => close(to, from.attributes.mode).map_err(|error| Failure::local(to, &error)),
                keep => preserve_directory(&self.client, from, to, keep).await,
            };
            if let Err(failure) = done {
                crew.failed(failure)?;
            }
        }
        Ok(())
    }
}

/// Makes a directory that can be filled; one that is there will do, which is told. Below the top a link to one will not: who
/// made it would decide where files go.
fn make_directory(path: &LocalPath, mode: u32, is_top: bool) -> Result<bool, Failure> {
    let error = match DirBuilder::new().mode(mode & 0o777 | FILLING).create(path) {
        Ok(()) => return Ok(false),
        Err(error) => error,
    };
    let there = if is_top { std::fs::metadata(path) } else { std::fs::symlink_metadata(path) };
    match there {
        Ok(there) if there.is_dir() => Ok(true),
        Ok(there) if error.kind() == io::ErrorKind::AlreadyExists => {
            let kind = there.file_type();
            let what = if kind.is_file() { "file" } else { special_name(kind) };
            Err(Failure::Failed(format!("{}: cannot overwrite a {what} with a directory", path.display())))
        }
        _ => Err(Failure::local(path, &error)),
    }
}

/// Takes from a directory what was only there to fill it.
fn close(path: &LocalPath, mode: u32) -> io::Result<()> {
    let lent = FILLING & !mode;
    if lent == 0 {
        return Ok(());
    }
    let now = std::fs::metadata(path)?.mode() & 0o7777;
    std::fs::set_permissions(path, Permissions::from_mode(now & !lent))
}

async fn preserve_directory(client: &Client, from: &Found, to: &LocalPath, keep: Keep) -> Result<(), Failure> {
    let extras = Extras::of_remote(client, &from.place(), &from.attributes, keep).await?;
    let kept = File::open(to).and_then(|directory| preserve(&directory, &from.attributes, &extras, keep));
    kept.map_err(|error| Failure::local(to, &error))
}

fn link(first: &LocalPath, to: &LocalPath, overwrite: bool) -> Result<(), Failure> {
    let inode = |path| std::fs::symlink_metadata(path).map(|metadata| (metadata.dev(), metadata.ino()));
    let copy = inode(first).map_err(|error| Failure::local(first, &error))?;
    // A rename over another name of the same file does nothing, and would leave both.
    if inode(to).is_ok_and(|there| there == copy) {
        return Ok(());
    }
    place(to, overwrite, |path| std::fs::hard_link(first, path))
}

fn place(to: &LocalPath, overwrite: bool, make: impl Fn(&LocalPath) -> io::Result<()>) -> Result<(), Failure> {
    new_file::make(to, overwrite, make).map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => exists(to),
        _ => Failure::local(to, &error),
    })
}

/// Makes a symbolic link, a pipe, a socket or a device as the cluster has it; false if what is there is as new.
fn get_node(attributes: &Attributes, to: &LocalPath, args: CopyArgs) -> Result<bool, Failure> {
    let there = std::fs::symlink_metadata(to);
    if there.is_ok_and(|there| args.is_current(modified(&there), attributes.mtime)) {
        return Ok(false);
    }
    let mode = Mode::from_raw_mode(attributes.mode & 0o777 & !umask());
    let special = |kind: FileType| {
        let device = attributes.device.unwrap_or(0);
        move |path: &LocalPath| Ok(mknodat(CWD, path, kind, mode, device)?)
    };
    let overwrite = args.overwrite();
    match attributes.kind {
        Kind::Symlink => {
            let target = OsStr::from_bytes(attributes.target.as_deref().unwrap_or_default());
            place(to, overwrite, |path| std::os::unix::fs::symlink(target, path))?;
        }
        Kind::Fifo => place(to, overwrite, special(FileType::Fifo))?,
        Kind::Socket => place(to, overwrite, special(FileType::Socket))?,
        Kind::CharDevice => place(to, overwrite, special(FileType::CharacterDevice))?,
        Kind::BlockDevice => place(to, overwrite, special(FileType::BlockDevice))?,
        Kind::File | Kind::Directory => unreachable!("they have content"),
    }
    if args.keep() > Keep::Permissions {
        preserve_node(attributes, to).map_err(|error| Failure::local(to, &error))?;
    }
    Ok(true)
}

fn preserve_node(attributes: &Attributes, to: &LocalPath) -> io::Result<()> {
    if rustix::process::geteuid().is_root() {
        let uid = Uid::from_raw(attributes.uid);
        let gid = Gid::from_raw(attributes.gid);
        chownat(CWD, to, Some(uid), Some(gid), AtFlags::SYMLINK_NOFOLLOW)?;
    }
    if attributes.kind != Kind::Symlink {
        std::fs::set_permissions(to, Permissions::from_mode(attributes.mode & 0o777))?;
    }
    let time = |time: Timestamp| {
        let nanos = time.signed_nanos();
        Timespec { tv_sec: nanos.div_euclid(1_000_000_000), tv_nsec: nanos.rem_euclid(1_000_000_000) as _ }
    };
    let times = Timestamps { last_access: time(attributes.atime), last_modification: time(attributes.mtime) };
    Ok(utimensat(CWD, to, &times, AtFlags::SYMLINK_NOFOLLOW)?)
}
