//! `ashlar fs put`

use std::collections::HashSet;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt as _;
use std::path::{self, PathBuf};

use client::{Client, CreateOptions, Durability};
use types::{ByteSize, Path};

use crate::base::exit::Failure;
use crate::base::failures::Failures;
use crate::base::progress::Progress;
use crate::cluster::remote::{self, Follow, RemotePath};
use crate::cluster::session;
use crate::copy::args::CopyArgs;
use crate::copy::destination::{JustMade, Placement, Wanted};
use crate::copy::local::{self, SourceTotals};
use crate::copy::local_trees::Putter;
use crate::copy::parallel::TaskPool;
use crate::copy::preserve::modified;
use crate::copy::upload::{LocalFile, Uploader};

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

/// A source, and where it goes.
struct Copy {
    from: PathBuf,
    to: Path,
    /// Of the standard input there is none.
    metadata: Option<Metadata>,
    /// The content of whatever it leads to is copied.
    followed: bool,
}

impl Copy {
    fn is_tree(&self) -> bool {
        self.metadata.as_ref().is_some_and(Metadata::is_dir)
    }
}

pub(crate) async fn run(client: &Client, args: PutArgs) -> Result<(), Failure> {
    let client = &session::with_class(client, args.class.as_deref()).await?;
    let is_new_name = args.copy.no_target_directory();
    let wanted = super::mv::wanted(client, &args.destination, args.sources.len() > 1, is_new_name).await?;
    let mut failures = Failures::default();
    let mut copies = Vec::new();
    let mut named = HashSet::new();
    for source in args.sources.iter().filter(|source| named.insert(*source)) {
        match plan(source, &args, wanted) {
            Ok(copy) => copies.push(copy),
            Err(failure) => failures.add(failure)?,
        }
    }
    let survey = survey(&copies).await;
    let total = copies.iter().all(|copy| copy.metadata.is_some()).then_some((survey.files, survey.bytes));
    let progress = Progress::new("stored", total);
    let mut crew = TaskPool::new(failures.shown_on(&progress));
    let trees = copies.iter().any(Copy::is_tree);
    let copied = match copy_all(client, copies, &args, &progress, &mut crew).await {
        Ok(()) => crew.finish().await,
        Err(failure) => Err(failure),
    };
    progress.end(trees);
    copied?.result()
}

fn plan(source: &path::Path, args: &PutArgs, wanted: Wanted) -> Result<Copy, Failure> {
    let to = &args.destination.path;
    let place = |directory: bool| wanted.place(directory).map_err(|reason| Failure::Failed(format!("{to}: {reason}")));
    if source.as_os_str() == "-" {
        return match place(false)? {
            Placement::Itself => Ok(Copy { from: source.to_owned(), to: to.clone(), metadata: None, followed: true }),
            Placement::Below => {
                Err(Failure::Failed(format!("{to}: is a directory; name the file that the standard input goes to")))
            }
        };
    }
    let (metadata, followed) =
        look(source, args.copy.follow_named()).map_err(|error| Failure::local(source, &error))?;
    let tree = metadata.is_dir();
    if tree && !args.copy.recursive() {
        return Err(Failure::Failed(format!("{}: is a directory (use -r to copy it)", source.display())));
    }
    let to = match (place(tree)?, local::name_of(source)) {
        (Placement::Below, Some(name)) => {
            to.join(name).map_err(|error| Failure::Failed(format!("{}: {error}", source.display())))?
        }
        // The content of `.` or `/` goes into the directory itself.
        (Placement::Below, None) | (Placement::Itself, _) => to.clone(),
    };
    Ok(Copy { from: source.to_owned(), to, metadata: Some(metadata), followed })
}

/// What a source is, and whether links were followed to find that out.
fn look(source: &path::Path, follow: Follow) -> std::io::Result<(Metadata, bool)> {
    let itself = || std::fs::symlink_metadata(source).map(|metadata| (metadata, false));
    match (follow, std::fs::metadata(source)) {
        (Follow::Never, _) | (Follow::IfPossible, Err(_)) => itself(),
        (Follow::Always | Follow::IfPossible, found) => found.map(|metadata| (metadata, true)),
    }
}

/// Counts everything first, for the progress.
async fn survey(copies: &[Copy]) -> SourceTotals {
    let mut survey = SourceTotals::default();
    let mut trees = Vec::new();
    for copy in copies {
        match &copy.metadata {
            Some(metadata) if metadata.is_dir() => trees.push(copy.from.clone()),
            Some(metadata) => survey.add(&SourceTotals { files: 1, bytes: metadata.len() }),
            None => {}
        }
    }
    let counted = tokio::task::spawn_blocking(move || {
        trees.iter().for_each(|tree| survey.add(&SourceTotals::of(tree)));
        survey
    });
    counted.await.expect("counting files does not panic")
}

async fn copy_all(
    client: &Client,
    copies: Vec<Copy>,
    args: &PutArgs,
    progress: &Progress,
    crew: &mut TaskPool,
) -> Result<(), Failure> {
    let tops = copies.iter().map(|copy| copy.to.clone()).collect();
    let uploader =
        Uploader { client: client.clone(), args: args.copy, options: args.options(), progress: progress.clone() };
    let made = JustMade::new(tops, Path::starts_with);
    let mut putter = Putter::new(uploader, args.skip_special, made);
    for Copy { from, to, metadata, followed } in copies {
        match metadata {
            Some(metadata) if metadata.is_dir() => putter.tree(from, &to, crew).await?,
            // A link that is named is followed, and what is read is whatever it leads to.
            Some(metadata) if followed => {
                let file = LocalFile { path: from, modified: modified(&metadata), follow: true };
                putter.file(file, to, metadata.size(), None, crew).await?;
            }
            Some(metadata) => putter.entry(from, to, &metadata, None, crew).await?,
            None => {
                if let Err(failure) = putter.stdin(&to).await {
                    crew.failed(failure)?;
                }
            }
        }
    }
    putter.finish(crew).await
}
