//! `ashlar fs put`: copies local files and trees into the cluster.

use std::collections::HashSet;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt as _;
use std::path::{self, PathBuf};

use client::{Client, CreateOptions, Durability};
use types::{ByteSize, Path, Reason};

use crate::base::exit::CliError;
use crate::base::failures::FailureTracker;
use crate::base::progress::ProgressDisplay;
use crate::cluster::remote::{self, FollowLinks, RemotePath};
use crate::cluster::session;
use crate::copy::args::CopyArgs;
use crate::copy::destination::{ClaimedDestinations, DestinationMode, DestinationSpec};
use crate::copy::local::{self, SourceTotals};
use crate::copy::local_trees::TreeUploader;
use crate::copy::parallel::TaskPool;
use crate::copy::preserve::modified;
use crate::copy::upload::{FileUploader, LocalFile};

#[derive(Debug, clap::Args)]
pub(crate) struct PutArgs {
    /// Local files or directories, or - for standard input
    #[arg(required = true)]
    sources: Vec<PathBuf>,
    /// New name in the cluster, or a directory to copy into
    #[arg(value_parser = remote::argument())]
    destination: RemotePath,
    #[command(flatten)]
    copy: CopyArgs,
    /// Skip symbolic links, pipes, sockets and devices
    #[arg(long)]
    skip_special: bool,
    /// Number of replicas of each block [default: the cluster's setting]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u8).range(1..))]
    replication: Option<u8>,
    /// Storage class [default: that of the directory or the cluster]
    #[arg(long, value_name = "NAME")]
    class: Option<String>,
    /// Encryption key [default: that of the directory]
    #[arg(long, value_name = "NAME")]
    key: Option<String>,
    /// Maximum block size [default: the cluster's setting]
    #[arg(long, value_name = "SIZE")]
    block_size: Option<ByteSize>,
    /// Durability level: memory, close or always [default: the cluster's setting]
    #[arg(long, value_name = "LEVEL")]
    durability: Option<Durability>,
}

impl PutArgs {
    fn options(&self) -> CreateOptions {
        CreateOptions {
            overwrite: self.copy.overwrite(),
            replication: self.replication,
            block_size: self.block_size,
            durability: self.durability,
            ..CreateOptions::default()
        }
    }
}

/// A source with its resolved destination.
struct PlannedUpload {
    from: PathBuf,
    to: Path,
    /// The metadata of the source, or `None` for stdin.
    metadata: Option<Metadata>,
    /// Whether symbolic links are followed, so that the content of the target is copied.
    follows_links: bool,
}

impl PlannedUpload {
    fn is_tree(&self) -> bool {
        self.metadata.as_ref().is_some_and(Metadata::is_dir)
    }
}

pub(crate) async fn run(client: &Client, args: PutArgs) -> Result<(), CliError> {
    let client = &client_for(client, &args).await?;
    let is_new_name = args.copy.no_target_directory();
    let spec = super::mv::inspect_destination(client, &args.destination, args.sources.len() > 1, is_new_name).await?;
    let mut failures = FailureTracker::default();
    let mut copies = Vec::new();
    let mut seen_sources = HashSet::new();
    for source in args.sources.iter().filter(|source| seen_sources.insert(*source)) {
        match plan(source, &args, spec) {
            Ok(copy) => copies.push(copy),
            Err(failure) => failures.add(failure)?,
        }
    }
    let totals = count_sources(&copies).await;
    let total = copies.iter().all(|copy| copy.metadata.is_some()).then_some((totals.files, totals.bytes));
    let progress = ProgressDisplay::new("stored", total);
    let mut pool = TaskPool::new(failures.with_progress(&progress));
    let has_trees = copies.iter().any(PlannedUpload::is_tree);
    let result = match copy_all(client, copies, &args, &progress, &mut pool).await {
        Ok(()) => pool.finish().await,
        Err(failure) => Err(failure),
    };
    progress.end(has_trees);
    result?.result()
}

/// Returns a client that creates files with the class and the key of the options.
async fn client_for(client: &Client, args: &PutArgs) -> Result<Client, CliError> {
    let client = session::with_class(client, args.class.as_deref()).await?;
    let Some(key) = &args.key else { return Ok(client) };
    let client = client.with_encryption_key(key).await?;
    // An unusable key fails once, before any directory is created. Other errors depend on the place of each file.
    match client.new_file_key(&args.destination.path).await {
        Err(error)
            if matches!(
                error.reason(),
                Some(Reason::UnknownKey | Reason::KeyDisabled | Reason::KeyDestroyed | Reason::KeyUnavailable)
            ) =>
        {
            Err(error.into())
        }
        _ => Ok(client),
    }
}

fn plan(source: &path::Path, args: &PutArgs, spec: DestinationSpec) -> Result<PlannedUpload, CliError> {
    let to = &args.destination.path;
    let place = |directory: bool| spec.place(directory).map_err(|reason| CliError::Failed(format!("{to}: {reason}")));
    if source.as_os_str() == "-" {
        return match place(false)? {
            DestinationMode::AsNewName => {
                Ok(PlannedUpload { from: source.to_owned(), to: to.clone(), metadata: None, follows_links: true })
            }
            DestinationMode::IntoDirectory => {
                Err(CliError::Failed(format!("{to}: is a directory; specify a file name for the standard input")))
            }
        };
    }
    let (metadata, follows_links) =
        stat_source(source, args.copy.follow_links()).map_err(|error| CliError::local(source, &error))?;
    let is_tree = metadata.is_dir();
    if is_tree && !args.copy.recursive() {
        return Err(CliError::Failed(format!("{}: is a directory (use -r to copy it)", source.display())));
    }
    let to = match (place(is_tree)?, local::name_of(source)) {
        (DestinationMode::IntoDirectory, Some(name)) => {
            to.join(name).map_err(|error| CliError::Failed(format!("{}: {error}", source.display())))?
        }
        // The content of `.` or `/` goes into the directory itself.
        (DestinationMode::IntoDirectory, None) | (DestinationMode::AsNewName, _) => to.clone(),
    };
    Ok(PlannedUpload { from: source.to_owned(), to, metadata: Some(metadata), follows_links })
}

/// Returns the metadata of a source, and whether symbolic links were followed.
fn stat_source(source: &path::Path, follow: FollowLinks) -> std::io::Result<(Metadata, bool)> {
    let lstat = || std::fs::symlink_metadata(source).map(|metadata| (metadata, false));
    match (follow, std::fs::metadata(source)) {
        (FollowLinks::Never, _) | (FollowLinks::IfPossible, Err(_)) => lstat(),
        (FollowLinks::Always | FollowLinks::IfPossible, result) => result.map(|metadata| (metadata, true)),
    }
}

/// Counts the files and bytes of all sources for the progress bar.
async fn count_sources(copies: &[PlannedUpload]) -> SourceTotals {
    let mut totals = SourceTotals::default();
    let mut trees = Vec::new();
    for copy in copies {
        match &copy.metadata {
            Some(metadata) if metadata.is_dir() => trees.push(copy.from.clone()),
            Some(metadata) => totals.add(&SourceTotals { files: 1, bytes: metadata.len() }),
            None => {}
        }
    }
    let count_task = tokio::task::spawn_blocking(move || {
        trees.iter().for_each(|tree| totals.add(&SourceTotals::scan(tree)));
        totals
    });
    count_task.await.expect("counting files does not panic")
}

async fn copy_all(
    client: &Client,
    copies: Vec<PlannedUpload>,
    args: &PutArgs,
    progress: &ProgressDisplay,
    pool: &mut TaskPool,
) -> Result<(), CliError> {
    let roots = copies.iter().map(|copy| copy.to.clone()).collect();
    let uploader =
        FileUploader { client: client.clone(), args: args.copy, options: args.options(), progress: progress.clone() };
    let claims = ClaimedDestinations::new(roots, Path::starts_with);
    let mut trees = TreeUploader::new(uploader, args.skip_special, claims);
    for PlannedUpload { from, to, metadata, follows_links } in copies {
        match metadata {
            Some(metadata) if metadata.is_dir() => trees.tree(from, &to, pool).await?,
            // Read the content of a followed argument, whatever its file type.
            Some(metadata) if follows_links => {
                let file = LocalFile { path: from, modified: modified(&metadata), follow: true };
                trees.file(file, to, metadata.size(), None, pool).await?;
            }
            Some(metadata) => trees.entry(from, to, &metadata, None, pool).await?,
            None => {
                if let Err(failure) = trees.stdin(&to).await {
                    pool.record_failure(failure)?;
                }
            }
        }
    }
    trees.finish(pool).await
}
