//! Local trees on their way into the cluster, many files at a time.

use std::collections::HashMap;
use std::fs::Metadata;
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path as LocalPath, PathBuf};

use client::{AttrChange, Attributes, CreateOptions, Kind, NodeOptions};
use rustix::fs::OFlags;
use tokio::sync::watch;
use types::{Path, Timestamp};

use super::args::Keep;
use super::destination::JustMade;
use super::extras::Extras;
use super::local::{self, Entry};
use super::node::{self, FILLING, NewNode, make_directory};
use super::parallel::TaskPool;
use super::preserve::{Source, modified};
use super::upload::{LocalFile, Uploader};
use crate::base::exit::{Failure, complain};
use crate::base::mode::umask;
use crate::cluster::remote;

/// A directory on its way: what is in it waits until it is there, and is left out if it cannot be.
type Directory = watch::Receiver<State>;

#[derive(Debug, Clone)]
pub(crate) enum State {
    Waiting,
    Made(Box<Made>),
    Failed,
}

#[derive(Debug, Clone)]
pub(crate) struct Made {
    attributes: Attributes,
    /// It was there before.
    found: bool,
}

/// The directory as it was made; none if it was not.
async fn made(mut directory: Directory) -> Option<Made> {
    match &*directory.wait_for(|state| !matches!(state, State::Waiting)).await.ok()? {
        State::Made(made) => Some((**made).clone()),
        State::Waiting | State::Failed => None,
    }
}

fn failed() -> Directory {
    watch::channel(State::Failed).1
}

pub(crate) struct Putter {
    uploader: Uploader,
    skip_special: bool,
    just_made: JustMade<Path>,
    /// Files with several names, by device and inode: where the first of them goes.
    several_names: HashMap<(u64, u64), Path>,
    /// Further names, which wait for all files.
    links: Vec<(Path, Path)>,
    /// Directories that get their attributes when they are full.
    directories: Vec<(PathBuf, Path, Metadata, Directory)>,
}

impl Putter {
    pub(crate) fn new(uploader: Uploader, skip_special: bool, just_made: JustMade<Path>) -> Self {
        let several_names = HashMap::new();
        let links = Vec::new();
        let directories = Vec::new();
        Self { uploader, skip_special, just_made, several_names, links, directories }
    }

    pub(crate) async fn stdin(&mut self, to: &Path) -> Result<(), Failure> {
        self.just_made.note(to).map_err(|reason| Failure::Failed(format!("standard input: {reason}")))?;
        self.uploader.stdin(to).await
    }

    pub(crate) async fn file(
        &mut self,
        file: LocalFile,
        to: Path,
        length: u64,
        parent: Option<Directory>,
        crew: &mut TaskPool,
    ) -> Result<(), Failure> {
        if let Err(reason) = self.just_made.note(&to) {
            return crew.failed(Failure::Failed(format!("{}: not copied to {to}: {reason}", file.path.display())));
        }
        let uploader = self.uploader.clone();
        crew.start(length, async move {
            if let Some(parent) = parent
                && made(parent).await.is_none()
            {
                return Ok(());
            }
            uploader.file(file, &to).await
        })
        .await
    }

    /// Copies a directory with all that is in it. One that is there is filled.
    pub(crate) async fn tree(&mut self, from: PathBuf, top: &Path, crew: &mut TaskPool) -> Result<(), Failure> {
        let mut entries = local::entries(from);
        // The directories between the top and the entry, with it.
        let mut above: Vec<(Path, Directory)> = Vec::new();
        while let Some(entry) = entries.recv().await {
            let Entry { path, depth, metadata } = match entry {
                Ok(entry) => entry,
                Err(failure) => {
                    crew.failed(failure)?;
                    continue;
                }
            };
            above.truncate(depth);
            let (to, parent) = match above.last() {
                None => (Ok(top.clone()), None),
                Some((_, parent)) if matches!(*parent.borrow(), State::Failed) => {
                    // Said once, for the directory.
                    if metadata.is_dir() {
                        above.push((top.clone(), failed()));
                    }
                    continue;
                }
                Some((directory, parent)) => {
                    let name = local::name_of(&path).expect("what is in a directory has a name");
                    (directory.join(name), Some(parent.clone()))
                }
            };
            let to = match to {
                Ok(to) => to,
                Err(error) => {
                    crew.failed(Failure::Failed(format!("{}: {error}", path.display())))?;
                    if metadata.is_dir() {
                        above.push((top.clone(), failed()));
                    }
                    continue;
                }
            };
            if metadata.is_dir() {
                let directory = self.directory(path, to.clone(), metadata, parent, crew).await?;
                above.push((to, directory));
            } else {
                self.entry(path, to, &metadata, parent, crew).await?;
            }
        }
        Ok(())
    }

    async fn directory(
        &mut self,
        from: PathBuf,
        to: Path,
        metadata: Metadata,
        parent: Option<Directory>,
        crew: &mut TaskPool,
    ) -> Result<Directory, Failure> {
        let (tell, directory) = watch::channel(State::Waiting);
        let client = self.uploader.client.clone();
        let path = to.clone();
        let mode = metadata.mode();
        let is_top = parent.is_none();
        crew.start(0, async move {
            if let Some(parent) = parent
                && made(parent).await.is_none()
            {
                tell.send_replace(State::Failed);
                return Ok(());
            }
            let made = make_directory(&client, &path, mode, is_top)
                .await
                .map(|(attributes, found)| Made { attributes, found });
            tell.send_replace(made.as_ref().map_or(State::Failed, |made| State::Made(Box::new(made.clone()))));
            made.map(drop)
        })
        .await?;
        if self.uploader.args.keep() > Keep::Permissions || metadata.mode() & FILLING != FILLING {
            self.directories.push((from, to, metadata, directory.clone()));
        }
        Ok(directory)
    }

    /// Copies what is not a directory, and not followed if it is a link.
    pub(crate) async fn entry(
        &mut self,
        from: PathBuf,
        to: Path,
        metadata: &Metadata,
        parent: Option<Directory>,
        crew: &mut TaskPool,
    ) -> Result<(), Failure> {
        let kind = metadata.file_type();
        if self.skip_special && !kind.is_file() {
            let what = local::special_name(kind);
            self.uploader.progress.suspend(|| complain(&format!("{}: skipped: is a {what}", from.display())));
            return Ok(());
        }
        if metadata.nlink() > 1 {
            let first = self.several_names.entry((metadata.dev(), metadata.ino())).or_insert_with(|| to.clone());
            if *first != to {
                self.links.push((first.clone(), to));
                return Ok(());
            }
        }
        if kind.is_file() {
            let file = LocalFile { path: from, modified: modified(metadata), follow: false };
            return self.file(file, to, metadata.len(), parent, crew).await;
        }
        if let Err(reason) = self.just_made.note(&to) {
            return crew.failed(Failure::Failed(format!("{}: not copied to {to}: {reason}", from.display())));
        }
        let uploader = self.uploader.clone();
        let metadata = metadata.clone();
        crew.start(0, async move {
            if let Some(parent) = parent
                && made(parent).await.is_none()
            {
                return Ok(());
            }
            put_node(&uploader, &from, &to, &metadata).await
        })
        .await
    }

    /// What has to wait until all files are there: their other names, and the attributes of directories, which change with
    /// what is put into them.
    pub(crate) async fn finish(self, crew: &mut TaskPool) -> Result<(), Failure> {
        let Self { uploader, mut just_made, links, directories, .. } = self;
        crew.drain().await?;
        for (first, to) in links {
            if let Err(reason) = just_made.note(&to) {
                crew.failed(Failure::Failed(format!("{to}: {reason}")))?;
                continue;
            }
            let uploader = uploader.clone();
            crew.start(0, async move {
                node::link(&uploader.client, &first, &to, uploader.options.overwrite).await?;
                uploader.progress.file_done();
                Ok(())
            })
            .await?;
        }
        crew.drain().await?;
        for (from, to, metadata, directory) in directories {
            let uploader = uploader.clone();
            crew.start(0, async move {
                match made(directory).await {
                    Some(made) => finish_directory(&uploader, &from, &to, &metadata, made).await,
                    None => Ok(()),
                }
            })
            .await?;
        }
        Ok(())
    }
}

async fn finish_directory(
    uploader: &Uploader,
    from: &LocalPath,
    to: &Path,
    metadata: &Metadata,
    Made { attributes, found }: Made,
) -> Result<(), Failure> {
    let client = &uploader.client;
    let keep = uploader.args.keep();
    if keep == Keep::Permissions {
        // One that an interrupted copy has made may still have what was only there to fill it.
        if !found || uploader.args.is_update() {
            let mode = Some(attributes.mode & !(FILLING & !metadata.mode()));
            let changed = client.set_attr(attributes.inode, AttrChange { mode, ..AttrChange::default() }).await;
            changed.map_err(|error| error.about(to))?;
        }
        return Ok(());
    }
    let read = {
        let from = from.to_owned();
        move || {
            let flags = OFlags::DIRECTORY.bits().cast_signed();
            let directory = std::fs::File::options().read(true).custom_flags(flags).open(from)?;
            Extras::of_local(&directory, keep)
        }
    };
    let extras = tokio::task::spawn_blocking(read).await.expect("reading attributes does not panic");
    let extras = extras.map_err(|error| Failure::local(from, &error))?;
    // Its time has changed since it was made.
    let attributes = Attributes { mtime: Timestamp::from_nanos(0), ..attributes };
    Ok(Source::local(metadata, extras).preserve(client, attributes, keep).await.map_err(|error| error.about(to))?)
}

/// Copies a symbolic link, a pipe, a socket or a device as such.
async fn put_node(uploader: &Uploader, from: &LocalPath, to: &Path, metadata: &Metadata) -> Result<(), Failure> {
    let Uploader { client, args, options: CreateOptions { overwrite, .. }, progress } = uploader;
    if args.overwrite()
        && let Some(there) = remote::lstat_if_there(client, to).await?
        && args.is_current(there.mtime, modified(metadata))
    {
        progress.up_to_date();
        return Ok(());
    }
    let kind = metadata.file_type();
    let copy = if kind.is_symlink() {
        let target = std::fs::read_link(from).map_err(|error| Failure::local(from, &error))?;
        node::make(client, to, *overwrite, NewNode::Symlink(target.into_os_string().into_vec())).await?
    } else {
        let kind = match kind {
            kind if kind.is_fifo() => Kind::Fifo,
            kind if kind.is_socket() => Kind::Socket,
            kind if kind.is_char_device() => Kind::CharDevice,
            _ => Kind::BlockDevice,
        };
        let device = if matches!(kind, Kind::CharDevice | Kind::BlockDevice) { metadata.rdev() } else { 0 };
        let options = NodeOptions { mode: metadata.mode() & 0o777, umask: umask(), device };
        node::make(client, to, *overwrite, NewNode::Special(kind, options)).await?
    };
    let source = Source::local(metadata, Extras::default());
    source.preserve(client, copy, args.keep()).await.map_err(|error| error.about(to))?;
    progress.file_done();
    Ok(())
}
