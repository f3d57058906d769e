//! `ashlar fs ttl`: shows and sets the time to live of directories.

use std::time::Duration;

use client::Client;
use serde::Serialize;
use types::Path;

use crate::base::exit::CliError;
use crate::base::failures::FailureTracker;
use crate::base::output::{Align, CommandOutput, JsonArray, Table, escape_name};
use crate::cluster::remote::{self, RemotePath, ResolvedPath};

#[derive(Debug, clap::Args)]
pub(crate) struct TtlArgs {
    #[command(subcommand)]
    command: TtlCommand,
}

#[derive(Debug, clap::Subcommand)]
enum TtlCommand {
    /// Show the time to live of a directory, and the directory that sets it
    Get {
        /// Directories
        #[arg(required = true, value_parser = remote::argument())]
        paths: Vec<RemotePath>,
        /// Print a JSON array with one object per line
        #[arg(long)]
        json: bool,
    },
    /// Delete entries below directories when this time has passed since their last modification
    #[command(after_help = "The nearest ancestor with a time to live applies. Expired files are deleted permanently.")]
    Set {
        /// Duration, such as 12h, 7d or 90min; at least 1s
        #[arg(value_parser = types::duration::parse)]
        time: Duration,
        /// Directories
        #[arg(required = true, value_parser = remote::argument())]
        paths: Vec<RemotePath>,
    },
    /// Clear the time to live of directories
    Clear {
        /// Directories
        #[arg(required = true, value_parser = remote::argument())]
        paths: Vec<RemotePath>,
    },
}

/// The `--json` output of `ttl get`. Its keys are a stable interface.
#[derive(Debug, Serialize)]
struct TtlJson {
    path: String,
    ttl_ms: Option<u64>,
    /// The directory that sets the time to live.
    by: Option<String>,
}

pub(crate) async fn run(client: &Client, args: TtlArgs) -> Result<(), CliError> {
    match args.command {
        TtlCommand::Get { paths, json } => get(client, &paths, json).await,
        TtlCommand::Set { time, paths } => set(client, &paths, Some(time)).await,
        TtlCommand::Clear { paths } => set(client, &paths, None).await,
    }
}

async fn set(client: &Client, paths: &[RemotePath], ttl: Option<Duration>) -> Result<(), CliError> {
    let mut failures = FailureTracker::default();
    for found in remote::expand_all(client, paths, &mut failures).await? {
        if let Err(error) = client.set_ttl(found.place(), ttl).await {
            failures.add(error.into())?;
        }
    }
    failures.result()
}

async fn get(client: &Client, paths: &[RemotePath], as_json: bool) -> Result<(), CliError> {
    let mut failures = FailureTracker::default();
    let mut out = CommandOutput::stdout();
    let mut json = JsonArray::default();
    let mut table = Table::new(&[Align::Left, Align::Left, Align::Left]);
    if out.is_terminal() {
        table.row(["STAYS", "BY", "PATH"]);
    }
    for found in remote::expand_no_follow(client, paths, &mut failures).await? {
        let nearest = match effective_ttl(client, &found).await {
            Ok(nearest) => nearest,
            Err(failure) => {
                failures.add(failure)?;
                continue;
            }
        };
        if as_json {
            let (ttl_ms, by) = nearest.map(|(by, ttl)| (ttl.as_millis() as u64, by.to_string())).unzip();
            json.push(&mut out, &TtlJson { path: found.path.to_string(), ttl_ms, by })?;
            continue;
        }
        let text =
            |path: &Path| String::from_utf8_lossy(&escape_name(&path.to_bytes(), out.is_terminal())).into_owned();
        let (ttl, origin) = match &nearest {
            Some((origin, ttl)) => (humantime::format_duration(*ttl).to_string(), text(origin)),
            None => ("for ever".to_owned(), "-".to_owned()),
        };
        table.row([ttl, origin, text(&found.path)]);
    }
    if as_json {
        json.end(&mut out)?
    } else {
        table.print(&mut out)?
    }
    out.flush()?;
    failures.result()
}

/// Returns the nearest directory at or above the path that sets a time to live, together with that time.
async fn effective_ttl(client: &Client, found: &ResolvedPath) -> Result<Option<(Path, Duration)>, CliError> {
    let mut path = found.path.clone();
    let mut attributes = found.attributes.clone();
    loop {
        if let Some(ttl) = attributes.ttl {
            return Ok(Some((path, ttl)));
        }
        let Some((parent, _)) = path.split_last() else { return Ok(None) };
        attributes = client.stat(&parent).await?;
        path = parent;
    }
}
