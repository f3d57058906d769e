//! The destination side of a copy from the cluster to this machine.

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

use super::args::{CopyArgs, PreserveLevel};
use super::download::{download, exists_error, preserve};
use super::local::{local_name, special_name};
use super::parallel::TaskPool;
use super::preserve::modified;
use super::remote_trees::{CopyDestination, DestinationPath};
use super::xattrs::PreservedXattrs;
use crate::base::exit::CliError;
use crate::base::mode::umask;
use crate::base::new_file;
use crate::base::progress::ProgressDisplay;
use crate::cluster::remote::ResolvedPath;

/// The permissions that the owner needs to fill a directory, whatever its final mode.
const OWNER_RWX: u32 = 0o700;

/// Creates the local copies for `fs get`.
pub(crate) struct LocalTarget {
    client: Client,
    args: CopyArgs,
    progress: ProgressDisplay,
    /// The directories whose attributes are set after their contents have been copied.
    directories: Vec<PendingLocalDirectory>,
}

struct PendingLocalDirectory {
    from: ResolvedPath,
    to: PathBuf,
    /// Whether the directory existed before the copy.
    existed: bool,
}

impl DestinationPath for PathBuf {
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

impl LocalTarget {
    pub(crate) fn new(client: Client, args: CopyArgs, progress: ProgressDisplay) -> Self {
        Self { client, args, progress, directories: Vec::new() }
    }
}

impl CopyDestination for LocalTarget {
    type Path = PathBuf;

    async fn make_directory(&mut self, from: ResolvedPath, to: PathBuf, is_top: bool) -> Result<(), CliError> {
        let existed = make_directory(&to, from.attributes.mode, is_top)?;
        self.directories.push(PendingLocalDirectory { from, to, existed });
        Ok(())
    }

    fn copy(&self, from: ResolvedPath, to: PathBuf) -> impl Future<Output = Result<(), CliError>> + Send + 'static {
        let client = self.client.clone();
        let args = self.args;
        let progress = self.progress.clone();
        async move {
            if from.attributes.kind == Kind::File {
                return download(&client, &from.path, to, args, &progress).await;
            }
            let create_task = tokio::task::spawn_blocking(move || get_node(&from.attributes, &to, args));
            match create_task.await.expect("creating a file does not panic")? {
                true => progress.file_done(),
                false => progress.up_to_date(),
            }
            Ok(())
        }
    }

    async fn finish(self, links: Vec<(PathBuf, PathBuf)>, pool: &mut TaskPool) -> Result<(), CliError> {
        for (link_target, to) in &links {
            match link(link_target, to, self.args.overwrite()) {
                Ok(()) => self.progress.file_done(),
                Err(failure) => pool.record_failure(failure)?,
            }
        }
        // Finish children first, because the final mode of a parent may deny access to them.
        for PendingLocalDirectory { from, to, existed } in self.directories.iter().rev() {
            let result = match self.args.preserve_level() {
                PreserveLevel::Permissions if *existed && !self.args.is_update() => Ok(()),
                PreserveLevel::Permissions => {
                    remove_temporary_bits(to, from.attributes.mode).map_err(|error| CliError::local(to, &error))
                }
                preserve_level => preserve_directory(&self.client, from, to, preserve_level).await,
            };
            if let Err(failure) = result {
                pool.record_failure(failure)?;
            }
        }
        Ok(())
    }
}

/// Creates a directory that its owner can fill, and returns whether it already existed.
///
/// Only the top of a tree may be a symbolic link to a directory. Otherwise the link's creator could redirect the copy.
fn make_directory(path: &LocalPath, mode: u32, is_top: bool) -> Result<bool, CliError> {
    let error = match DirBuilder::new().mode(mode & 0o777 | OWNER_RWX).create(path) {
        Ok(()) => return Ok(false),
        Err(error) => error,
    };
    let metadata = if is_top { std::fs::metadata(path) } else { std::fs::symlink_metadata(path) };
    match metadata {
        Ok(metadata) if metadata.is_dir() => Ok(true),
        Ok(metadata) if error.kind() == io::ErrorKind::AlreadyExists => {
            let kind = metadata.file_type();
            let type_name = if kind.is_file() { "file" } else { special_name(kind) };
            Err(CliError::Failed(format!("{}: cannot overwrite a {type_name} with a directory", path.display())))
        }
        _ => Err(CliError::local(path, &error)),
    }
}

/// Removes the owner permissions that were added only to fill the directory.
fn remove_temporary_bits(path: &LocalPath, mode: u32) -> io::Result<()> {
    let temporary_bits = OWNER_RWX & !mode;
    if temporary_bits == 0 {
        return Ok(());
    }
    let current_mode = std::fs::metadata(path)?.mode() & 0o7777;
    std::fs::set_permissions(path, Permissions::from_mode(current_mode & !temporary_bits))
}

async fn preserve_directory(
    client: &Client,
    from: &ResolvedPath,
    to: &LocalPath,
    preserve_level: PreserveLevel,
) -> Result<(), CliError> {
    let xattrs = PreservedXattrs::read_remote(client, &from.place(), &from.attributes, preserve_level).await?;
    let result = File::open(to).and_then(|directory| preserve(&directory, &from.attributes, &xattrs, preserve_level));
    result.map_err(|error| CliError::local(to, &error))
}

fn link(link_target: &LocalPath, to: &LocalPath, overwrite: bool) -> Result<(), CliError> {
    let inode = |path| std::fs::symlink_metadata(path).map(|metadata| (metadata.dev(), metadata.ino()));
    let copy = inode(link_target).map_err(|error| CliError::local(link_target, &error))?;
    // A rename over another name of the same file does nothing, and would leave both.
    if inode(to).is_ok_and(|existing| existing == copy) {
        return Ok(());
    }
    create_entry(to, overwrite, |path| std::fs::hard_link(link_target, path))
}

fn create_entry(
    to: &LocalPath,
    overwrite: bool,
    create: impl Fn(&LocalPath) -> io::Result<()>,
) -> Result<(), CliError> {
    new_file::create_atomically(to, overwrite, create).map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => exists_error(to),
        _ => CliError::local(to, &error),
    })
}

/// Recreates a symbolic link, a pipe, a socket or a device locally. Returns `false` if it is already up to date.
fn get_node(attributes: &Attributes, to: &LocalPath, args: CopyArgs) -> Result<bool, CliError> {
    let existing = std::fs::symlink_metadata(to);
    if existing.is_ok_and(|existing| args.is_current(modified(&existing), attributes.mtime)) {
        return Ok(false);
    }
    let mode = Mode::from_raw_mode(attributes.mode & 0o777 & !umask());
    let mknod = |kind: FileType| {
        let device = attributes.device.unwrap_or(0);
        move |path: &LocalPath| Ok(mknodat(CWD, path, kind, mode, device)?)
    };
    let overwrite = args.overwrite();
    match attributes.kind {
        Kind::Symlink => {
            let target = OsStr::from_bytes(attributes.target.as_deref().unwrap_or_default());
            create_entry(to, overwrite, |path| std::os::unix::fs::symlink(target, path))?;
        }
        Kind::Fifo => create_entry(to, overwrite, mknod(FileType::Fifo))?,
        Kind::Socket => create_entry(to, overwrite, mknod(FileType::Socket))?,
        Kind::CharDevice => create_entry(to, overwrite, mknod(FileType::CharacterDevice))?,
        Kind::BlockDevice => create_entry(to, overwrite, mknod(FileType::BlockDevice))?,
        Kind::File | Kind::Directory => unreachable!("files and directories are handled by the caller"),
    }
    if args.preserve_level() > PreserveLevel::Permissions {
        preserve_node(attributes, to).map_err(|error| CliError::local(to, &error))?;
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
