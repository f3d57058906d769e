//! `ashlar fs feed`: manages the change feeds of directories.

use std::time::Duration;

use client::{ChangeFeed, Client, FeedRetention};
use serde::Serialize;
use types::{ByteSize, Printable};

use crate::base::exit::CliError;
use crate::base::failures::FailureTracker;
use crate::base::output::{Align, Table, local_minutes, print_lines, rfc3339};
use crate::cluster::remote::{self, RemotePath};

#[derive(Debug, clap::Args)]
pub(crate) struct FeedArgs {
    #[command(subcommand)]
    command: FeedCommand,
}

#[derive(Debug, clap::Subcommand)]
enum FeedCommand {
    /// Record the changes below directories, or change the retention of their feeds
    #[command(after_help = "Needs the owner of the directory. `ashlar fs watch` prints the events.")]
    Enable {
        /// Directories
        #[arg(required = true, value_parser = remote::argument())]
        paths: Vec<RemotePath>,
        /// Delete events of this age, such as 7d; 24h for a new feed
        #[arg(long, value_name = "TIME", value_parser = types::duration::parse)]
        max_age: Option<Duration>,
        /// Delete the oldest events beyond this size; 1GiB for a new feed
        #[arg(long, value_name = "SIZE")]
        max_size: Option<ByteSize>,
    },
    /// Stop recording, and delete all events; their cursors expire
    Disable {
        /// Directories
        #[arg(required = true, value_parser = remote::argument())]
        paths: Vec<RemotePath>,
    },
    /// List the feeds of your directories, or all feeds as the superuser
    Ls {
        /// Print a JSON array with one object per line
        #[arg(long)]
        json: bool,
    },
}

/// The `--json` output of `feed ls`. Its keys are a stable interface.
#[derive(Debug, Serialize)]
struct FeedJson {
    path: Option<String>,
    inode: u64,
    events: u64,
    bytes: u64,
    oldest: Option<String>,
    max_age_ms: u128,
    max_bytes: u64,
}

impl From<&ChangeFeed> for FeedJson {
    fn from(feed: &ChangeFeed) -> Self {
        Self {
            path: feed.path.as_ref().map(ToString::to_string),
            inode: feed.directory.get(),
            events: feed.events,
            bytes: feed.bytes.get(),
            oldest: feed.oldest.map(rfc3339),
            max_age_ms: feed.max_age.as_millis(),
            max_bytes: feed.max_bytes.get(),
        }
    }
}

pub(crate) async fn run(client: &Client, args: FeedArgs) -> Result<(), CliError> {
    match args.command {
        FeedCommand::Enable { paths, max_age, max_size } => {
            set(client, &paths, Some(FeedRetention { max_age, max_bytes: max_size })).await
        }
        FeedCommand::Disable { paths } => set(client, &paths, None).await,
        FeedCommand::Ls { json } => {
            let feeds = client.feeds().await?;
            let lines: Vec<FeedJson> = feeds.iter().map(FeedJson::from).collect();
            print_lines(&lines, json, |has_header| table(&feeds, has_header))
        }
    }
}

/// Enables the feeds of directories, or without a retention disables them.
async fn set(client: &Client, paths: &[RemotePath], retention: Option<FeedRetention>) -> Result<(), CliError> {
    let mut failures = FailureTracker::default();
    for directory in remote::expand_all(client, paths, &mut failures).await? {
        let result = match retention {
            Some(retention) => client.enable_feed(directory.place(), retention).await,
            None => client.disable_feed(directory.place()).await,
        };
        if let Err(error) = result {
            failures.add(error.into())?;
        }
    }
    failures.result()
}

fn table(feeds: &[ChangeFeed], has_header: bool) -> Table {
    let mut table = Table::new(&[Align::Right, Align::Right, Align::Left, Align::Right, Align::Right, Align::Left]);
    if has_header {
        table.row(["EVENTS", "SIZE", "OLDEST", "MAX AGE", "MAX SIZE", "PATH"]);
    }
    for feed in feeds {
        table.row([
            feed.events.to_string(),
            feed.bytes.human(),
            feed.oldest.map_or_else(|| "-".to_owned(), local_minutes),
            humantime::format_duration(feed.max_age).to_string(),
            feed.max_bytes.human(),
            feed.path
                .as_ref()
                .map_or_else(|| feed.directory.to_string(), |path| Printable::new(&path.to_bytes()).to_string()),
        ]);
    }
    table
}
