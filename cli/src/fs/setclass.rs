//! `ashlar fs setclass`: changes the storage class of files.

mod wait;

use std::time::Duration;

use client::{Client, Config, Kind};
use futures::{StreamExt as _, stream};

use super::walk::{self, VisitedEntry};
use crate::base::exit::CliError;
use crate::base::failures::FailureTracker;
use crate::base::progress::ProgressDisplay;
use crate::cluster::remote::{self, RemotePath};
use crate::cluster::session;

/// The argument that makes files follow the cluster's default class. No class can have this name.
const DEFAULT: &str = "-";
/// The number of files that are changed at a time.
const CONCURRENT_FILES: usize = 64;

#[derive(Debug, clap::Args)]
#[command(after_help = "Blocks are moved and coded in the background. For files that are created later, use \
                        `ashlar admin policy set class CLASS --path DIR`.")]
pub(crate) struct SetclassArgs {
    /// Name of a storage class, or - for the cluster's default
    class: String,
    /// Files and directories
    #[arg(required = true, value_parser = remote::argument())]
    paths: Vec<RemotePath>,
    /// Change every file below directories
    #[arg(short = 'R', long)]
    recursive: bool,
    /// Wait until each block is stored as the class requests at the block's present age
    #[arg(short, long)]
    wait: bool,
    /// Stop waiting, with exit code 3, after this time without progress
    #[arg(long, value_name = "TIME", default_value = "5min", value_parser = types::duration::parse, requires = "wait")]
    timeout: Duration,
}

pub(crate) async fn run(client: &Client, config: &Config, args: SetclassArgs) -> Result<(), CliError> {
    let is_default = args.class == DEFAULT;
    let name = if is_default { client.admin().storage_classes().await?.default } else { args.class };
    let class = &session::known_class(client, &name).await?;
    // Check the cluster level up front, so that an old cluster yields one error instead of one per file.
    client.with_storage_class(&class.name).await?;
    let mut failures = FailureTracker::default();
    let found = remote::expand_all(client, &args.paths, &mut failures).await?;
    let progress = ProgressDisplay::new("changed", None);
    let mut failures = failures.with_progress(&progress);
    let name = (!is_default).then_some(&*class.name);
    let mut changer = ClassChanger { client, name, progress: &progress, queued: Vec::new(), changed: Vec::new() };
    let mut change_failures = FailureTracker::default().with_progress(&progress);
    let change = async |visited: &VisitedEntry| match visited.attributes.kind {
        Kind::File => changer.push(visited, args.wait, &mut change_failures).await,
        Kind::Directory if !args.recursive => {
            Err(CliError::Failed(format!("{}: is a directory; -R changes every file below it", visited.path)))
        }
        _ => Ok(()),
    };
    let mut walk_result = walk::for_each_entry(client, found, args.recursive, &mut failures, change).await;
    if walk_result.is_ok() {
        walk_result = changer.flush(args.wait, &mut change_failures).await;
    }
    progress.end(args.recursive);
    walk_result?;
    if args.wait {
        wait::until_converted(client, config, class, changer.changed, args.timeout).await?;
    }
    failures.result().and(change_failures.result())
}

/// Changes the class of files in concurrent batches.
struct ClassChanger<'a> {
    client: &'a Client,
    name: Option<&'a str>,
    progress: &'a ProgressDisplay,
    queued: Vec<VisitedEntry>,
    /// The files to wait for.
    changed: Vec<client::Place>,
}

impl ClassChanger<'_> {
    async fn push(
        &mut self,
        file: &VisitedEntry,
        track_changed: bool,
        failures: &mut FailureTracker,
    ) -> Result<(), CliError> {
        self.queued.push(file.clone());
        if self.queued.len() < CONCURRENT_FILES { Ok(()) } else { self.flush(track_changed, failures).await }
    }

    async fn flush(&mut self, track_changed: bool, failures: &mut FailureTracker) -> Result<(), CliError> {
        let client = self.client;
        let name = self.name;
        let change = async |file: VisitedEntry| (client.set_storage_class(&file.place, name).await, file);
        let mut results = stream::iter(std::mem::take(&mut self.queued)).map(change).buffered(CONCURRENT_FILES);
        while let Some((result, file)) = results.next().await {
            if let Err(error) = result {
                failures.add(error.about(&file.path).into())?;
                continue;
            }
            self.progress.bytes(usize::try_from(file.attributes.length.get()).unwrap_or(usize::MAX));
            self.progress.file_done();
            self.changed.extend(track_changed.then_some(file.place));
        }
        Ok(())
    }
}
