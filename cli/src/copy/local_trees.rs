//! Uploads local trees to the cluster, many files in parallel.

use std::collections::HashMap;
use std::fs::Metadata;
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path as LocalPath, PathBuf};

use client::{AttrChange, Attributes, CreateOptions, Kind, NodeOptions};
use rustix::fs::OFlags;
use tokio::sync::watch;
use types::{Path, Timestamp};

use super::args::PreserveLevel;
use super::destination::ClaimedDestinations;
use super::local::{self, LocalTreeEntry};
use super::node::{self, NewNode, OWNER_RWX, make_directory};
use super::parallel::TaskPool;
use super::preserve::{SourceMetadata, modified};
use super::upload::{FileUploader, LocalFile};
use super::xattrs::PreservedXattrs;
use crate::base::exit::{CliError, print_error};
use crate::base::mode::umask;
use crate::cluster::remote;

/// Watches the creation of a directory. Its entries wait for it, and are skipped if it fails.
type DirectoryWatch = watch::Receiver<MkdirState>;

#[derive(Debug, Clone)]
pub(crate) enum MkdirState {
    Waiting,
    Created(Box<CreatedDirectory>),
    Failed,
}

#[derive(Debug, Clone)]
pub(crate) struct CreatedDirectory {
    attributes: Attributes,
    /// Whether the directory existed before the copy.
    existed: bool,
}

/// Waits until a directory has been created. Returns `None` if that failed.
async fn wait_for_directory(mut directory: DirectoryWatch) -> Option<CreatedDirectory> {
    match &*directory.wait_for(|state| !matches!(state, MkdirState::Waiting)).await.ok()? {
        MkdirState::Created(directory) => Some((**directory).clone()),
        MkdirState::Waiting | MkdirState::Failed => None,
    }
}

fn failed_directory() -> DirectoryWatch {
    watch::channel(MkdirState::Failed).1
}

/// Schedules the uploads of one `fs put` command.
pub(crate) struct TreeUploader {
    uploader: FileUploader,
    skip_special: bool,
    claims: ClaimedDestinations<Path>,
    /// The destination of the first name of each hard-linked file, by device and inode.
    first_links: HashMap<(u64, u64), Path>,
    /// The hard links to create after all files, as pairs of existing and new path.
    links: Vec<(Path, Path)>,
    /// The directories whose attributes are set after their contents have been copied.
    directories: Vec<(PathBuf, Path, Metadata, DirectoryWatch)>,
}

impl TreeUploader {
    pub(crate) fn new(uploader: FileUploader, skip_special: bool, claims: ClaimedDestinations<Path>) -> Self {
        let first_links = HashMap::new();
        let links = Vec::new();
        let directories = Vec::new();
        Self { uploader, skip_special, claims, first_links, links, directories }
    }

    pub(crate) async fn stdin(&mut self, to: &Path) -> Result<(), CliError> {
        self.claims.claim(to).map_err(|reason| CliError::Failed(format!("standard input: {reason}")))?;
        self.uploader.stdin(to).await
    }

    pub(crate) async fn file(
        &mut self,
        file: LocalFile,
        to: Path,
        length: u64,
        parent: Option<DirectoryWatch>,
        pool: &mut TaskPool,
    ) -> Result<(), CliError> {
        if let Err(reason) = self.claims.claim(&to) {
            return pool
                .record_failure(CliError::Failed(format!("{}: not copied to {to}: {reason}", file.path.display())));
        }
        let uploader = self.uploader.clone();
        pool.start(length, async move {
            if let Some(parent) = parent
                && wait_for_directory(parent).await.is_none()
            {
                return Ok(());
            }
            uploader.file(file, &to).await
        })
        .await
    }

    /// Copies a directory recursively, merging it with an existing one.
    pub(crate) async fn tree(&mut self, from: PathBuf, top: &Path, pool: &mut TaskPool) -> Result<(), CliError> {
        let mut entries = local::entries(from);
        // The ancestors of the current entry, starting at `top`.
        let mut ancestors: Vec<(Path, DirectoryWatch)> = Vec::new();
        while let Some(entry) = entries.recv().await {
            let LocalTreeEntry { path, depth, metadata } = match entry {
                Ok(entry) => entry,
                Err(failure) => {
                    pool.record_failure(failure)?;
                    continue;
                }
            };
            ancestors.truncate(depth);
            let (to, parent) = match ancestors.last() {
                None => (Ok(top.clone()), None),
                Some((_, parent)) if matches!(*parent.borrow(), MkdirState::Failed) => {
                    // The failure was already reported for the directory.
                    if metadata.is_dir() {
                        ancestors.push((top.clone(), failed_directory()));
                    }
                    continue;
                }
                Some((directory, parent)) => {
                    let name = local::name_of(&path).expect("a directory entry has a name");
                    (directory.join(name), Some(parent.clone()))
                }
            };
            let to = match to {
                Ok(to) => to,
                Err(error) => {
                    pool.record_failure(CliError::Failed(format!("{}: {error}", path.display())))?;
                    if metadata.is_dir() {
                        ancestors.push((top.clone(), failed_directory()));
                    }
                    continue;
                }
            };
            if metadata.is_dir() {
                let directory = self.schedule_directory(path, to.clone(), metadata, parent, pool).await?;
                ancestors.push((to, directory));
            } else {
                self.entry(path, to, &metadata, parent, pool).await?;
            }
        }
        Ok(())
    }

    async fn schedule_directory(
        &mut self,
        from: PathBuf,
        to: Path,
        metadata: Metadata,
        parent: Option<DirectoryWatch>,
        pool: &mut TaskPool,
    ) -> Result<DirectoryWatch, CliError> {
        let (sender, directory) = watch::channel(MkdirState::Waiting);
        let client = self.uploader.client.clone();
        let path = to.clone();
        let mode = metadata.mode();
        let is_top = parent.is_none();
        pool.start(0, async move {
            if let Some(parent) = parent
                && wait_for_directory(parent).await.is_none()
            {
                sender.send_replace(MkdirState::Failed);
                return Ok(());
            }
            let result = make_directory(&client, &path, mode, is_top)
                .await
                .map(|(attributes, existed)| CreatedDirectory { attributes, existed });
            sender.send_replace(
                result
                    .as_ref()
                    .map_or(MkdirState::Failed, |directory| MkdirState::Created(Box::new(directory.clone()))),
            );
            result.map(drop)
        })
        .await?;
        if self.uploader.args.preserve_level() > PreserveLevel::Permissions || metadata.mode() & OWNER_RWX != OWNER_RWX
        {
            self.directories.push((from, to, metadata, directory.clone()));
        }
        Ok(directory)
    }

    /// Copies an entry other than a directory, without following a symbolic link.
    pub(crate) async fn entry(
        &mut self,
        from: PathBuf,
        to: Path,
        metadata: &Metadata,
        parent: Option<DirectoryWatch>,
        pool: &mut TaskPool,
    ) -> Result<(), CliError> {
        let kind = metadata.file_type();
        if self.skip_special && !kind.is_file() {
            let type_name = local::special_name(kind);
            self.uploader.progress.suspend(|| print_error(&format!("{}: skipped: is a {type_name}", from.display())));
            return Ok(());
        }
        if metadata.nlink() > 1 {
            let link_target = self.first_links.entry((metadata.dev(), metadata.ino())).or_insert_with(|| to.clone());
            if *link_target != to {
                self.links.push((link_target.clone(), to));
                return Ok(());
            }
        }
        if kind.is_file() {
            let file = LocalFile { path: from, modified: modified(metadata), follow: false };
            return self.file(file, to, metadata.len(), parent, pool).await;
        }
        if let Err(reason) = self.claims.claim(&to) {
            return pool.record_failure(CliError::Failed(format!("{}: not copied to {to}: {reason}", from.display())));
        }
        let uploader = self.uploader.clone();
        let metadata = metadata.clone();
        pool.start(0, async move {
            if let Some(parent) = parent
                && wait_for_directory(parent).await.is_none()
            {
                return Ok(());
            }
            put_node(&uploader, &from, &to, &metadata).await
        })
        .await
    }

    /// Waits for all files, creates the hard links, and then sets the attributes of directories. These come last,
    /// because adding an entry changes them.
    pub(crate) async fn finish(self, pool: &mut TaskPool) -> Result<(), CliError> {
        let Self { uploader, mut claims, links, directories, .. } = self;
        pool.drain().await?;
        for (link_target, to) in links {
            if let Err(reason) = claims.claim(&to) {
                pool.record_failure(CliError::Failed(format!("{to}: {reason}")))?;
                continue;
            }
            let uploader = uploader.clone();
            pool.start(0, async move {
                node::link(&uploader.client, &link_target, &to, uploader.options.overwrite).await?;
                uploader.progress.file_done();
                Ok(())
            })
            .await?;
        }
        pool.drain().await?;
        for (from, to, metadata, directory) in directories {
            let uploader = uploader.clone();
            pool.start(0, async move {
                match wait_for_directory(directory).await {
                    Some(directory) => finish_directory(&uploader, &from, &to, &metadata, directory).await,
                    None => Ok(()),
                }
            })
            .await?;
        }
        Ok(())
    }
}

async fn finish_directory(
    uploader: &FileUploader,
    from: &LocalPath,
    to: &Path,
    metadata: &Metadata,
    CreatedDirectory { attributes, existed }: CreatedDirectory,
) -> Result<(), CliError> {
    let client = &uploader.client;
    let preserve_level = uploader.args.preserve_level();
    if preserve_level == PreserveLevel::Permissions {
        // With `--update`, an existing directory may still have the temporary bits of an interrupted copy.
        if !existed || uploader.args.is_update() {
            let mode = Some(attributes.mode & !(OWNER_RWX & !metadata.mode()));
            let result = client.set_attr(attributes.inode, AttrChange { mode, ..AttrChange::default() }).await;
            result.map_err(|error| error.about(to))?;
        }
        return Ok(());
    }
    let read_xattrs = {
        let from = from.to_owned();
        move || {
            let flags = OFlags::DIRECTORY.bits().cast_signed();
            let directory = std::fs::File::options().read(true).custom_flags(flags).open(from)?;
            PreservedXattrs::read_local(&directory, preserve_level)
        }
    };
    let xattrs = tokio::task::spawn_blocking(read_xattrs).await.expect("reading attributes does not panic");
    let xattrs = xattrs.map_err(|error| CliError::local(from, &error))?;
    // Adding entries has changed the modification time, so force it to be set.
    let attributes = Attributes { mtime: Timestamp::from_nanos(0), ..attributes };
    Ok(SourceMetadata::local(metadata, xattrs)
        .preserve(client, attributes, preserve_level)
        .await
        .map_err(|error| error.about(to))?)
}

/// Recreates a symbolic link, a pipe, a socket or a device in the cluster.
async fn put_node(uploader: &FileUploader, from: &LocalPath, to: &Path, metadata: &Metadata) -> Result<(), CliError> {
    let FileUploader { client, args, options: CreateOptions { overwrite, .. }, progress } = uploader;
    if args.overwrite()
        && let Some(existing) = remote::lstat_if_exists(client, to).await?
        && args.is_current(existing.mtime, modified(metadata))
    {
        progress.up_to_date();
        return Ok(());
    }
    let kind = metadata.file_type();
    let copy = if kind.is_symlink() {
        let target = std::fs::read_link(from).map_err(|error| CliError::local(from, &error))?;
        node::create(client, to, *overwrite, NewNode::Symlink(target.into_os_string().into_vec())).await?
    } else {
        let kind = match kind {
            kind if kind.is_fifo() => Kind::Fifo,
            kind if kind.is_socket() => Kind::Socket,
            kind if kind.is_char_device() => Kind::CharDevice,
            _ => Kind::BlockDevice,
        };
        let device = if matches!(kind, Kind::CharDevice | Kind::BlockDevice) { metadata.rdev() } else { 0 };
        let options = NodeOptions { mode: metadata.mode() & 0o777, umask: umask(), device };
        node::create(client, to, *overwrite, NewNode::Special(kind, options)).await?
    };
    let source = SourceMetadata::local(metadata, PreservedXattrs::default());
    source.preserve(client, copy, args.preserve_level()).await.map_err(|error| error.about(to))?;
    progress.file_done();
    Ok(())
}
