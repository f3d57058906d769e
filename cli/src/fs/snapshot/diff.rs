//! `ashlar fs snapshot diff`: lists the changes since a snapshot.

use client::{ChangeKind, Client, Kind, SnapshotChange};
use serde::Serialize;

use crate::base::exit::CliError;
use crate::base::output::{CommandOutput, JsonArray, escape_name};
use crate::cluster::remote::{self, RemotePath};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Each line begins with + (added), - (removed), M (modified) or R (renamed). Paths are relative to DIR."
)]
pub(super) struct DiffArgs {
    /// Directory
    #[arg(value_name = "DIR", value_parser = remote::argument())]
    directory: RemotePath,
    /// Name of the snapshot to compare from
    from: String,
    /// Name of the snapshot to compare to [default: the current state]
    to: Option<String>,
    /// Print a JSON array with one object per line
    #[arg(long)]
    json: bool,
}

/// A record of the `--json` output. Its keys are a stable interface.
#[derive(Debug, Serialize)]
struct ChangeLine {
    change: &'static str,
    kind: Kind,
    path: String,
    from: Option<String>,
}

pub(super) async fn run(client: &Client, args: DiffArgs) -> Result<(), CliError> {
    let directory = &args.directory.path;
    let from = client.snapshot(directory, &args.from).await?;
    let to = match &args.to {
        Some(name) => Some(client.snapshot(directory, name).await?),
        None => None,
    };
    let mut difference = client.snapshot_difference(&from, to.as_ref());
    let mut out = CommandOutput::stdout();
    let mut json = JsonArray::default();
    while let Some(changes) = difference.next_page().await? {
        for change in &changes {
            match args.json {
                true => json.push(&mut out, &json_line(change))?,
                false => out.line(text_line(change, out.is_terminal()))?,
            }
        }
    }
    if args.json {
        json.end(&mut out)?;
    }
    out.flush()
}

/// Returns the sign and the word for a kind of change.
const fn labels(change: ChangeKind) -> (&'static str, &'static str) {
    match change {
        ChangeKind::Added => ("+", "added"),
        ChangeKind::Removed => ("-", "removed"),
        ChangeKind::Renamed => ("R", "renamed"),
        _ => ("M", "modified"),
    }
}

const fn relative(path: &[u8]) -> &[u8] {
    if path.is_empty() { b"." } else { path }
}

fn json_line(change: &SnapshotChange) -> ChangeLine {
    let text = |path: &[u8]| String::from_utf8_lossy(relative(path)).into_owned();
    ChangeLine {
        change: labels(change.change).1,
        kind: change.kind,
        path: text(&change.path),
        from: change.from.as_deref().map(text),
    }
}

fn text_line(change: &SnapshotChange, is_terminal: bool) -> Vec<u8> {
    let slash: &[u8] = if change.kind == Kind::Directory { b"/" } else { b"" };
    let name = |path: &[u8]| [&escape_name(relative(path), is_terminal), slash].concat();
    let from = change.from.as_deref().map(|from| [&name(from)[..], b" -> "].concat()).unwrap_or_default();
    [labels(change.change).0.as_bytes(), b" ", &from, &name(&change.path)].concat()
}
