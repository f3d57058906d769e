//! What copies inside the cluster become.

use std::fmt;

use client::{AttrChange, Attributes, Client, CreateOptions, Kind, NodeOptions};
use types::{Name, Path, PathError, Timestamp};

use super::args::{CopyArgs, Keep};
use super::extras::Extras;
use super::node::{self, FILLING, NewNode, make_directory};
use super::parallel::TaskPool;
use super::preserve::Source;
use super::remote_trees::{Target, TargetPath};
use super::upload::failed;
use crate::base::exit::Failure;
use crate::base::mode::umask;
use crate::base::progress::Progress;
use crate::cluster::remote::{self, Found};

/// The cluster, as the place that copies go to.
pub(crate) struct Cluster {
    task: Task,
    /// Directories that get their attributes when they are full.
    directories: Vec<Directory>,
}

struct Directory {
    from: Found,
    to: Path,
    copy: Attributes,
    /// It was there before.
    found: bool,
}

/// What the copies of one command have in common.
#[derive(Clone)]
struct Task {
    client: Client,
    args: CopyArgs,
    progress: Progress,
}

impl TargetPath for Path {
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

impl Cluster {
    pub(crate) fn new(client: Client, args: CopyArgs, progress: Progress) -> Self {
        Self { task: Task { client, args, progress }, directories: Vec::new() }
    }
}

impl Target for Cluster {
    type Path = Path;

    async fn make_directory(&mut self, from: Found, to: Path, is_top: bool) -> Result<(), Failure> {
        let (copy, found) = make_directory(&self.task.client, &to, from.attributes.mode, is_top).await?;
        self.directories.push(Directory { from, to, copy, found });
        Ok(())
    }

    fn copy(&self, from: Found, to: Path) -> impl Future<Output = Result<(), Failure>> + Send + 'static {
        let task = self.task.clone();
        async move { task.copy(&from, &to).await }
    }

    async fn finish(self, links: Vec<(Path, Path)>, crew: &mut TaskPool) -> Result<(), Failure> {
        let Self { task, directories } = self;
        for (first, to) in links {
            let task = task.clone();
            crew.start(0, async move {
                node::link(&task.client, &first, &to, task.args.overwrite()).await?;
                task.progress.file_done();
                Ok(())
            })
            .await?;
        }
        crew.drain().await?;
        for directory in directories {
            let task = task.clone();
            crew.start(0, async move { task.finish_directory(directory).await }).await?;
        }
        Ok(())
    }
}

impl Task {
    async fn copy(&self, from: &Found, to: &Path) -> Result<(), Failure> {
        let Self { client, args, progress } = self;
        let attributes = &from.attributes;
        let there = match args.overwrite() {
            true => remote::lstat_if_there(client, to).await?,
            false => None,
        };
        if there.as_ref().is_some_and(|there| args.is_current(there.mtime, attributes.mtime)) {
            progress.up_to_date();
            return Ok(());
        }
        let extras = Extras::of_remote(client, &from.place(), attributes, args.keep()).await?;
        let mut source = Source::remote(attributes, extras);
        let mut keep = args.keep();
        if attributes.kind != Kind::File {
            let copy = self.node(attributes, to).await?;
            source.preserve(client, copy, keep).await.map_err(|error| error.about(to))?;
            progress.file_done();
            return Ok(());
        }
        if let Some(there) = there.filter(|there| keep == Keep::Permissions && there.kind == Kind::File) {
            let extras = Extras::of_remote(client, &there.inode.into(), &there, Keep::Attributes).await?;
            (source, keep) = (Source::replaced(&there, extras, source.mode), Keep::Attributes);
        }
        let task = Self { client: self.client_for_copy_of(from).await?, ..self.clone() };
        let copy = task.file(from, to, source.create_options(keep, self.options(attributes))).await?;
        source.preserve(client, copy, keep).await.map_err(|error| error.about(to))?;
        progress.file_done();
        Ok(())
    }

    /// Returns a client that gives a copy the storage class of its source, if attributes are preserved.
    async fn client_for_copy_of(&self, from: &Found) -> Result<Client, Failure> {
        if self.args.keep() != Keep::Permissions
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
        if self.args.keep() == Keep::Permissions {
            return options;
        }
        let replication = Some(attributes.replication);
        let block_size = Some(attributes.block_size);
        CreateOptions { replication, block_size, ..options }
    }

    /// The copy shares the blocks of the source, and costs no byte.
    async fn file(&self, from: &Found, to: &Path, options: CreateOptions) -> Result<Attributes, Failure> {
        let overwrite = options.overwrite;
        let copy = self.client.copy(&from.path, to, options).await.map_err(|error| failed(&error, overwrite))?;
        self.progress.bytes(usize::try_from(copy.length.get()).unwrap_or(usize::MAX));
        Ok(copy)
    }

    /// Copies a symbolic link, a pipe, a socket or a device as such.
    async fn node(&self, attributes: &Attributes, to: &Path) -> Result<Attributes, Failure> {
        let client = &self.client;
        let overwrite = self.args.overwrite();
        if let Some(target) = &attributes.target {
            return node::make(client, to, overwrite, NewNode::Symlink(target.clone())).await;
        }
        let device = attributes.device.unwrap_or(0);
        let options = NodeOptions { mode: attributes.mode & 0o777, umask: umask(), device };
        node::make(client, to, overwrite, NewNode::Special(attributes.kind, options)).await
    }

    async fn finish_directory(&self, Directory { from, to, copy, found }: Directory) -> Result<(), Failure> {
        let client = &self.client;
        let keep = self.args.keep();
        if keep == Keep::Permissions {
            return match FILLING & !from.attributes.mode {
                0 => Ok(()),
                // One that an interrupted copy has made may still have what was only there to fill it.
                lent if !found || self.args.is_update() => {
                    let change = AttrChange { mode: Some(copy.mode & !lent), ..AttrChange::default() };
                    let changed = client.set_attr(copy.inode, change).await;
                    changed.map(drop).map_err(|error| error.about(to).into())
                }
                _ => Ok(()),
            };
        }
        let extras = Extras::of_remote(client, &from.place(), &from.attributes, keep).await?;
        // Its time has changed since it was made.
        let copy = Attributes { mtime: Timestamp::from_nanos(0), ..copy };
        let preserved = Source::remote(&from.attributes, extras).preserve(client, copy, keep).await;
        preserved.map_err(|error| error.about(to).into())
    }
}
