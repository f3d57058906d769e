//! Copies files and trees from the cluster in parallel. Shared by `cp` and `get`.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::hash::Hash;

use client::Client;
use types::{InodeId, Name, PathError};

use super::args::CopyArgs;
use super::destination::ClaimedDestinations;
use super::parallel::TaskPool;
use crate::base::exit::CliError;
use crate::base::failures::FailureTracker;
use crate::base::progress::ProgressDisplay;
use crate::cluster::remote::{self, RemotePath, ResolvedPath};

/// A destination path, in the cluster or on this machine.
pub(crate) trait DestinationPath: Clone + Ord + Hash {
    fn join(&self, name: &Name) -> Result<Self, PathError>;
    fn starts_with(&self, other: &Self) -> bool;
    fn show(&self) -> impl fmt::Display;
}

/// The destination side of a copy.
pub(crate) trait CopyDestination {
    type Path: DestinationPath;

    /// Creates a writable directory or reuses an existing one. Only the top of a tree may be a symbolic link to one.
    async fn make_directory(&mut self, from: ResolvedPath, to: Self::Path, is_top: bool) -> Result<(), CliError>;

    /// Copies an entry other than a directory.
    fn copy(&self, from: ResolvedPath, to: Self::Path) -> impl Future<Output = Result<(), CliError>> + Send + 'static;

    /// Runs after all files are copied. Creates the hard `links`, given as pairs of existing and new path, and then
    /// sets the attributes of directories, which adding entries changes.
    async fn finish(self, links: Vec<(Self::Path, Self::Path)>, pool: &mut TaskPool) -> Result<(), CliError>;
}

/// Expands the source arguments and removes duplicates.
pub(crate) async fn sources(
    client: &Client,
    arguments: &[RemotePath],
    args: CopyArgs,
    failures: &mut FailureTracker,
) -> Result<Vec<ResolvedPath>, CliError> {
    let mut sources = remote::expand_following(client, arguments, args.follow_links(), failures).await?;
    let mut seen_paths = HashSet::new();
    sources.retain(|source| seen_paths.insert(source.path.clone()));
    Ok(sources)
}

/// Copies each source to its destination and returns the result of the command, including earlier `failures`.
pub(crate) async fn copy<T: CopyDestination>(
    client: &Client,
    copies: Vec<(ResolvedPath, T::Path)>,
    args: CopyArgs,
    verb: &'static str,
    failures: FailureTracker,
    target: impl FnOnce(ProgressDisplay) -> T,
) -> Result<(), CliError> {
    let progress = ProgressDisplay::new(verb, Some(count_sources(copies.iter().map(|(from, _)| from))));
    let has_trees = copies.iter().any(|(from, _)| from.attributes.is_directory());
    let mut pool = TaskPool::new(failures.with_progress(&progress));
    let claims = ClaimedDestinations::new(copies.iter().map(|(_, to)| to.clone()).collect(), T::Path::starts_with);
    let first_links = HashMap::new();
    let links = Vec::new();
    let client = client.clone();
    let target = target(progress.clone());
    let copier = RemoteTreeCopier { client, args, target, claims, first_links, links };
    let result = match copier.run(copies, &mut pool).await {
        Ok(()) => pool.finish().await,
        Err(failure) => Err(failure),
    };
    progress.end(has_trees);
    result?.result()
}

/// Returns the total number of files and bytes, from the usage that the cluster stores with each directory.
fn count_sources<'a>(sources: impl Iterator<Item = &'a ResolvedPath>) -> (u64, u64) {
    sources.fold((0, 0), |(files, bytes), ResolvedPath { attributes, .. }| match attributes.usage {
        Some(usage) => (files + usage.files, bytes + usage.bytes),
        None => (files + 1, bytes + attributes.length.get()),
    })
}

struct RemoteTreeCopier<T: CopyDestination> {
    client: Client,
    args: CopyArgs,
    target: T,
    claims: ClaimedDestinations<T::Path>,
    /// The destination of the first name of each hard-linked file.
    first_links: HashMap<InodeId, T::Path>,
    /// The hard links to create after all files, as pairs of existing and new path.
    links: Vec<(T::Path, T::Path)>,
}

impl<T: CopyDestination> RemoteTreeCopier<T> {
    async fn run(mut self, copies: Vec<(ResolvedPath, T::Path)>, pool: &mut TaskPool) -> Result<(), CliError> {
        for (from, to) in copies {
            if from.attributes.is_directory() {
                self.copy_tree(from, to, pool).await?;
            } else {
                self.entry(from, to, pool).await?;
            }
        }
        pool.drain().await?;
        self.target.finish(self.links, pool).await
    }

    /// Copies a directory recursively, merging it with an existing one.
    async fn copy_tree(&mut self, from: ResolvedPath, to: T::Path, pool: &mut TaskPool) -> Result<(), CliError> {
        let mut pending = vec![(from, to)];
        let mut is_top = true;
        while let Some((from, to)) = pending.pop() {
            if let Err(failure) = self.copy_directory(from, to, is_top, &mut pending, pool).await {
                pool.record_failure(failure)?;
            }
            is_top = false;
        }
        Ok(())
    }

    /// Copies the entries of one directory and adds its subdirectories to `pending`. An error affects only this
    /// directory.
    async fn copy_directory(
        &mut self,
        from: ResolvedPath,
        to: T::Path,
        is_top: bool,
        pending: &mut Vec<(ResolvedPath, T::Path)>,
        pool: &mut TaskPool,
    ) -> Result<(), CliError> {
        let path = from.path.clone();
        let mut listing = self.client.list(&path).await?;
        self.target.make_directory(from, to.clone(), is_top).await?;
        while let Some(page) = listing.next_page().await? {
            for entry in page {
                let paths = to.join(&entry.name).and_then(|to| Ok((path.join(entry.name)?, to)));
                let (path, to) = match paths {
                    Ok(paths) => paths,
                    Err(error) => {
                        pool.record_failure(CliError::Failed(format!("{path}: {error}")))?;
                        continue;
                    }
                };
                let child = ResolvedPath::new(path, entry.attributes);
                if child.attributes.is_directory() {
                    pending.push((child, to));
                } else {
                    self.entry(child, to, pool).await?;
                }
            }
        }
        Ok(())
    }

    /// Copies an entry other than a directory.
    async fn entry(&mut self, from: ResolvedPath, to: T::Path, pool: &mut TaskPool) -> Result<(), CliError> {
        if let Err(reason) = self.claims.claim(&to) {
            return pool.record_failure(CliError::Failed(format!(
                "{}: not copied to {}: {reason}",
                from.path,
                to.show()
            )));
        }
        if self.args.recursive() && from.attributes.links > 1 {
            let link_target = self.first_links.entry(from.attributes.inode).or_insert_with(|| to.clone());
            if *link_target != to {
                self.links.push((link_target.clone(), to));
                return Ok(());
            }
        }
        pool.start(from.attributes.length.get(), self.target.copy(from, to)).await
    }
}
