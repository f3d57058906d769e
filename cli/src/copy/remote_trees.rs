//! Files and directories of the cluster on their way to another place, many at a time: what `cp` and `get` have in common.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::hash::Hash;

use client::Client;
use types::{InodeId, Name, PathError};

use super::args::CopyArgs;
use super::destination::JustMade;
use super::parallel::TaskPool;
use crate::base::exit::Failure;
use crate::base::failures::Failures;
use crate::base::progress::Progress;
use crate::cluster::remote::{self, Found, RemotePath};

/// A path that copies go to, in the cluster or on this machine.
pub(crate) trait TargetPath: Clone + Ord + Hash {
    fn join(&self, name: &Name) -> Result<Self, PathError>;
    fn starts_with(&self, other: &Self) -> bool;
    fn show(&self) -> impl fmt::Display;
}

/// The side that copies go to.
pub(crate) trait Target {
    type Path: TargetPath;

    /// Makes a directory that can be filled, or takes the one that is there. The top of a tree may be a link to one.
    async fn make_directory(&mut self, from: Found, to: Self::Path, is_top: bool) -> Result<(), Failure>;

    /// Copies what is not a directory.
    fn copy(&self, from: Found, to: Self::Path) -> impl Future<Output = Result<(), Failure>> + Send + 'static;

    /// Does what has to wait until all files are there: gives them their other names, each behind the first one, and
    /// directories their attributes, which change with what is put into them.
    async fn finish(self, links: Vec<(Self::Path, Self::Path)>, crew: &mut TaskPool) -> Result<(), Failure>;
}

/// What the arguments name, each once.
pub(crate) async fn sources(
    client: &Client,
    named: &[RemotePath],
    args: CopyArgs,
    failures: &mut Failures,
) -> Result<Vec<Found>, Failure> {
    let mut sources = remote::expand_following(client, named, args.follow_named(), failures).await?;
    let mut seen = HashSet::new();
    sources.retain(|source| seen.insert(source.path.clone()));
    Ok(sources)
}

/// Copies each source to its place, and ends the command. `failures` are those of the planning.
pub(crate) async fn copy<T: Target>(
    client: &Client,
    copies: Vec<(Found, T::Path)>,
    args: CopyArgs,
    verb: &'static str,
    failures: Failures,
    target: impl FnOnce(Progress) -> T,
) -> Result<(), Failure> {
    let progress = Progress::new(verb, Some(total(copies.iter().map(|(from, _)| from))));
    let has_trees = copies.iter().any(|(from, _)| from.attributes.is_directory());
    let mut crew = TaskPool::new(failures.shown_on(&progress));
    let just_made = JustMade::new(copies.iter().map(|(_, to)| to.clone()).collect(), T::Path::starts_with);
    let several_names = HashMap::new();
    let links = Vec::new();
    let client = client.clone();
    let target = target(progress.clone());
    let copier = Copier { client, args, target, just_made, several_names, links };
    let copied = match copier.run(copies, &mut crew).await {
        Ok(()) => crew.finish().await,
        Err(failure) => Err(failure),
    };
    progress.end(has_trees);
    copied?.result()
}

/// Files and bytes to come. The cluster keeps the sums of a directory with it.
fn total<'a>(sources: impl Iterator<Item = &'a Found>) -> (u64, u64) {
    sources.fold((0, 0), |(files, bytes), Found { attributes, .. }| match attributes.usage {
        Some(usage) => (files + usage.files, bytes + usage.bytes),
        None => (files + 1, bytes + attributes.length.get()),
    })
}

struct Copier<T: Target> {
    client: Client,
    args: CopyArgs,
    target: T,
    just_made: JustMade<T::Path>,
    /// Files with several names: where the first of them goes.
    several_names: HashMap<InodeId, T::Path>,
    /// Further names, which wait for all files.
    links: Vec<(T::Path, T::Path)>,
}

impl<T: Target> Copier<T> {
    async fn run(mut self, copies: Vec<(Found, T::Path)>, crew: &mut TaskPool) -> Result<(), Failure> {
        for (from, to) in copies {
            if from.attributes.is_directory() {
                self.tree(from, to, crew).await?;
            } else {
                self.entry(from, to, crew).await?;
            }
        }
        crew.drain().await?;
        self.target.finish(self.links, crew).await
    }

    /// Copies a directory with all that is in it. One that is there is filled.
    async fn tree(&mut self, from: Found, to: T::Path, crew: &mut TaskPool) -> Result<(), Failure> {
        let mut left = vec![(from, to)];
        let mut is_top = true;
        while let Some((from, to)) = left.pop() {
            if let Err(failure) = self.directory(from, to, is_top, &mut left, crew).await {
                crew.failed(failure)?;
            }
            is_top = false;
        }
        Ok(())
    }

    /// Copies what is in a directory, and leaves the directories below for later. Fails for the directory alone.
    async fn directory(
        &mut self,
        from: Found,
        to: T::Path,
        is_top: bool,
        left: &mut Vec<(Found, T::Path)>,
        crew: &mut TaskPool,
    ) -> Result<(), Failure> {
        let path = from.path.clone();
        let mut listing = self.client.list(&path).await?;
        self.target.make_directory(from, to.clone(), is_top).await?;
        while let Some(page) = listing.next_page().await? {
            for entry in page {
                let paths = to.join(&entry.name).and_then(|to| Ok((path.join(entry.name)?, to)));
                let (path, to) = match paths {
                    Ok(paths) => paths,
                    Err(error) => {
                        crew.failed(Failure::Failed(format!("{path}: {error}")))?;
                        continue;
                    }
                };
                let found = Found::new(path, entry.attributes);
                if found.attributes.is_directory() {
                    left.push((found, to));
                } else {
                    self.entry(found, to, crew).await?;
                }
            }
        }
        Ok(())
    }

    /// Copies what is not a directory.
    async fn entry(&mut self, from: Found, to: T::Path, crew: &mut TaskPool) -> Result<(), Failure> {
        if let Err(reason) = self.just_made.note(&to) {
            return crew.failed(Failure::Failed(format!("{}: not copied to {}: {reason}", from.path, to.show())));
        }
        if self.args.recursive() && from.attributes.links > 1 {
            let first = self.several_names.entry(from.attributes.inode).or_insert_with(|| to.clone());
            if *first != to {
                self.links.push((first.clone(), to));
                return Ok(());
            }
        }
        crew.start(from.attributes.length.get(), self.target.copy(from, to)).await
    }
}
