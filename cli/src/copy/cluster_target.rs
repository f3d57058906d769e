//! The destination side of a copy within the cluster.

use std::fmt;

use client::{AttrChange, Attributes, Client, CreateOptions, Kind, NodeOptions};
use types::{Name, Path, PathError, Timestamp};

use super::args::{CopyArgs, PreserveLevel};
use super::node::{self, NewNode, OWNER_RWX, make_directory};
use super::parallel::TaskPool;
use super::preserve::SourceMetadata;
use super::remote_trees::{CopyDestination, DestinationPath};
use super::upload::create_error;
use super::xattrs::PreservedXattrs;
use crate::base::exit::CliError;
use crate::base::mode::umask;
use crate::base::progress::ProgressDisplay;
use crate::cluster::remote::{self, ResolvedPath};

/// Creates the copies for `fs cp`.
pub(crate) struct ClusterTarget {
    task: ClusterCopyTask,
    /// The directories whose attributes are set after their contents have been copied.
    directories: Vec<PendingClusterDirectory>,
}

struct PendingClusterDirectory {
    from: ResolvedPath,
    to: Path,
    copy: Attributes,
    /// Whether the directory existed before the copy.
    existed: bool,
}

/// The state that all copy tasks of one command share.
#[derive(Clone)]
struct ClusterCopyTask {
    client: Client,
    args: CopyArgs,
    progress: ProgressDisplay,
}

impl DestinationPath for Path {
    fn join(&self, name: &Name) -> Result<Self, PathError> {
        Path::join(self, name.clone())
    }

    fn starts_with(&self, other: &Self) -> bool {
        Path::starts_with(self, other)
    }

    fn show(&self) -> impl fmt::Display {
        self
    }
}

impl ClusterTarget {
    pub(crate) fn new(client: Client, args: CopyArgs, progress: ProgressDisplay) -> Self {
        Self { task: ClusterCopyTask { client, args, progress }, directories: Vec::new() }
    }
}

impl CopyDestination for ClusterTarget {
    type Path = Path;

    async fn make_directory(&mut self, from: ResolvedPath, to: Path, is_top: bool) -> Result<(), CliError> {
        let (copy, existed) = make_directory(&self.task.client, &to, from.attributes.mode, is_top).await?;
        self.directories.push(PendingClusterDirectory { from, to, copy, existed });
        Ok(())
    }

    fn copy(&self, from: ResolvedPath, to: Path) -> impl Future<Output = Result<(), CliError>> + Send + 'static {
        let task = self.task.clone();
        async move { task.copy(&from, &to).await }
    }

    async fn finish(self, links: Vec<(Path, Path)>, pool: &mut TaskPool) -> Result<(), CliError> {
        let Self { task, directories } = self;
        for (link_target, to) in links {
            let task = task.clone();
            pool.start(0, async move {
                node::link(&task.client, &link_target, &to, task.args.overwrite()).await?;
                task.progress.file_done();
                Ok(())
            })
            .await?;
        }
        pool.drain().await?;
        for directory in directories {
            let task = task.clone();
            pool.start(0, async move { task.finish_directory(directory).await }).await?;
        }
        Ok(())
    }
}

impl ClusterCopyTask {
    async fn copy(&self, from: &ResolvedPath, to: &Path) -> Result<(), CliError> {
        let Self { client, args, progress } = self;
        let attributes = &from.attributes;
        let existing = match args.overwrite() {
            true => remote::lstat_if_exists(client, to).await?,
            false => None,
        };
        if existing.as_ref().is_some_and(|existing| args.is_current(existing.mtime, attributes.mtime)) {
            progress.up_to_date();
            return Ok(());
        }
        let xattrs = PreservedXattrs::read_remote(client, &from.place(), attributes, args.preserve_level()).await?;
        let mut source = SourceMetadata::remote(attributes, xattrs);
        let mut preserve_level = args.preserve_level();
        if attributes.kind != Kind::File {
            let copy = self.copy_node(attributes, to).await?;
            source.preserve(client, copy, preserve_level).await.map_err(|error| error.about(to))?;
            progress.file_done();
            return Ok(());
        }
        if let Some(existing) =
            existing.filter(|existing| preserve_level == PreserveLevel::Permissions && existing.kind == Kind::File)
        {
            let xattrs =
                PreservedXattrs::read_remote(client, &existing.inode.into(), &existing, PreserveLevel::Attributes)
                    .await?;
            (source, preserve_level) =
                (SourceMetadata::replaced(&existing, xattrs, source.mode), PreserveLevel::Attributes);
        }
        let task = Self { client: self.client_for_copy_of(from).await?, ..self.clone() };
        let copy = task.copy_file(from, to, source.create_options(preserve_level, self.options(attributes))).await?;
        source.preserve(client, copy, preserve_level).await.map_err(|error| error.about(to))?;
        progress.file_done();
        Ok(())
    }

    /// Returns a client that gives a copy the storage class of its source, if attributes are preserved.
    async fn client_for_copy_of(&self, from: &ResolvedPath) -> Result<Client, CliError> {
        if self.args.preserve_level() != PreserveLevel::Permissions
            && let Some(class) = self.client.status(from.place()).await?.storage_class
        {
            return Ok(self.client.with_storage_class(&class).await?);
        }
        Ok(self.client.clone())
    }

    fn options(&self, attributes: &Attributes) -> CreateOptions {
        let options = CreateOptions {
            overwrite: self.args.overwrite(),
            atomic: true,
            size_hint: Some(attributes.length.get()),
            ..CreateOptions::default()
        };
        if self.args.preserve_level() == PreserveLevel::Permissions {
            return options;
        }
        let replication = Some(attributes.replication);
        let block_size = Some(attributes.block_size);
        CreateOptions { replication, block_size, ..options }
    }

    /// Copies a regular file by sharing its blocks, unless the encryption keys differ.
    async fn copy_file(&self, from: &ResolvedPath, to: &Path, options: CreateOptions) -> Result<Attributes, CliError> {
        let overwrite = options.overwrite;
        let copy = self.client.copy(&from.path, to, options).await.map_err(|error| create_error(&error, overwrite))?;
        self.progress.bytes(usize::try_from(copy.length.get()).unwrap_or(usize::MAX));
        Ok(copy)
    }

    /// Recreates a symbolic link, a pipe, a socket or a device.
    async fn copy_node(&self, attributes: &Attributes, to: &Path) -> Result<Attributes, CliError> {
        let client = &self.client;
        let overwrite = self.args.overwrite();
        if let Some(target) = &attributes.target {
            return node::create(client, to, overwrite, NewNode::Symlink(target.clone())).await;
        }
        let device = attributes.device.unwrap_or(0);
        let options = NodeOptions { mode: attributes.mode & 0o777, umask: umask(), device };
        node::create(client, to, overwrite, NewNode::Special(attributes.kind, options)).await
    }

    async fn finish_directory(
        &self,
        PendingClusterDirectory { from, to, copy, existed }: PendingClusterDirectory,
    ) -> Result<(), CliError> {
        let client = &self.client;
        let preserve_level = self.args.preserve_level();
        if preserve_level == PreserveLevel::Permissions {
            return match OWNER_RWX & !from.attributes.mode {
                0 => Ok(()),
                // With `--update`, an existing directory may still have the temporary bits of an interrupted copy.
                temporary_bits if !existed || self.args.is_update() => {
                    let change = AttrChange { mode: Some(copy.mode & !temporary_bits), ..AttrChange::default() };
                    let result = client.set_attr(copy.inode, change).await;
                    result.map(drop).map_err(|error| error.about(to).into())
                }
                _ => Ok(()),
            };
        }
        let xattrs = PreservedXattrs::read_remote(client, &from.place(), &from.attributes, preserve_level).await?;
        // Adding entries has changed the modification time, so force it to be set.
        let copy = Attributes { mtime: Timestamp::from_nanos(0), ..copy };
        let result = SourceMetadata::remote(&from.attributes, xattrs).preserve(client, copy, preserve_level).await;
        result.map_err(|error| error.about(to).into())
    }
}
