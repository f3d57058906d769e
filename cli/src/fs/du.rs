//! `ashlar fs du`

use client::{Attributes, Client};
use serde::Serialize;

use super::snapshot;
use super::walk::LongPath;
use crate::base::exit::Failure;
use crate::base::failures::Failures;
use crate::base::output::{Align, Sizes, Table, print_lines, thousands};
use crate::cluster::remote::{self, Follow, Found, RemotePath};

#[derive(Debug, clap::Args)]
pub(crate) struct DuArgs {
    /// Files or directories
    #[arg(default_value = "/", value_parser = remote::argument())]
    paths: Vec<RemotePath>,
    /// Print one total per argument instead of one line per entry
    #[arg(short, long)]
    summarize: bool,
    /// Show the space that snapshots hold, for each directory with snapshots in or below the arguments
    #[arg(long, conflicts_with = "summarize")]
    snapshots: bool,
    /// Show sizes in bytes instead of KiB, MiB, GiB
    #[arg(long)]
    bytes: bool,
    /// Print a JSON array with one object per line
    #[arg(long)]
    json: bool,
}

/// The keys are an interface.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct Line {
    path: String,
    /// Lengths of all files.
    bytes: u64,
    /// The same times the wanted replicas.
    raw_bytes: u64,
    files: u64,
    directories: u64,
}

impl Line {
    fn new(path: &LongPath, attributes: &Attributes) -> Self {
        let path = path.to_string();
        match attributes.usage {
            Some(usage) => Self {
                path,
                bytes: usage.bytes,
                raw_bytes: usage.raw_bytes,
                files: usage.files,
                directories: usage.directories,
            },
            None => {
                let bytes = attributes.length.get();
                let raw_bytes = bytes.saturating_mul(attributes.replication.into());
                Self { path, bytes, raw_bytes, files: 1, directories: 0 }
            }
        }
    }
}

pub(crate) async fn run(client: &Client, args: DuArgs) -> Result<(), Failure> {
    if args.snapshots {
        return snapshot::usage::run(client, &args.paths, Sizes::exact(args.bytes), args.json).await;
    }
    let mut failures = Failures::default();
    let mut lines = Vec::new();
    for found in remote::expand_following(client, &args.paths, Follow::IfPossible, &mut failures).await? {
        if args.summarize || !found.attributes.is_directory() {
            lines.push(Line::new(&(&found.path).into(), &found.attributes));
        } else if let Err(failure) = entries(client, &found, &mut lines).await {
            failures.add(failure)?;
        }
    }
    print_lines(&lines, args.json, |heading| table(&lines, Sizes::exact(args.bytes), heading))?;
    failures.result()
}

/// A line for each entry of a directory. The sums of a directory below are kept with it, so no tree is walked.
async fn entries(client: &Client, Found { path, .. }: &Found, lines: &mut Vec<Line>) -> Result<(), Failure> {
    let mut listing = client.list(path).await?;
    let path = LongPath::from(path);
    while let Some(page) = listing.next_page().await? {
        lines.extend(page.iter().map(|entry| Line::new(&path.join(&entry.name), &entry.attributes)));
    }
    Ok(())
}

/// The heading is for people: a program that reads columns finds only lines there.
fn table(lines: &[Line], sizes: Sizes, heading: bool) -> Table {
    let mut table = Table::new(&[Align::Right, Align::Right, Align::Right, Align::Left]);
    if heading && !lines.is_empty() {
        table.row(["BYTES", "WITH REPLICAS", "FILES", "PATH"]);
    }
    for line in lines {
        let bytes = sizes.show(line.bytes);
        let raw = sizes.show(line.raw_bytes);
        table.row([bytes, raw, thousands(line.files), line.path.clone()]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_sizes_files_and_path() {
        let line = |path: &str, bytes, files| Line {
            path: path.to_owned(),
            bytes,
            raw_bytes: 3 * bytes,
            files,
            directories: 0,
        };
        let lines = [line("/a", 1024, 1), line("/b", 5, 2000)];
        assert_eq!(
            table(&lines, Sizes::Human, true).lines(),
            [
                "  BYTES  WITH REPLICAS  FILES  PATH",
                "1.00KiB        3.00KiB      1  /a",
                "     5B            15B  2,000  /b"
            ]
        );
        assert_eq!(table(&lines[..1], Sizes::Bytes, false).lines(), ["1024  3072  1  /a"]);
    }
}
