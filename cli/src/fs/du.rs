//! `ashlar fs du`: shows the space that files and directories use.

use client::{Attributes, Client};
use serde::Serialize;

use super::snapshot;
use super::walk::LongPath;
use crate::base::exit::CliError;
use crate::base::failures::FailureTracker;
use crate::base::output::{Align, SizeFormat, Table, print_lines, thousands};
use crate::cluster::remote::{self, FollowLinks, RemotePath, ResolvedPath};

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

/// The usage of one path. Its JSON keys are a stable interface.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct DiskUsageRow {
    path: String,
    /// The total length of all files.
    bytes: u64,
    /// The total length multiplied by each file's replication.
    raw_bytes: u64,
    files: u64,
    directories: u64,
}

impl DiskUsageRow {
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

pub(crate) async fn run(client: &Client, args: DuArgs) -> Result<(), CliError> {
    if args.snapshots {
        return snapshot::usage::run(client, &args.paths, SizeFormat::exact(args.bytes), args.json).await;
    }
    let mut failures = FailureTracker::default();
    let mut rows = Vec::new();
    for entry in remote::expand_following(client, &args.paths, FollowLinks::IfPossible, &mut failures).await? {
        if args.summarize || !entry.attributes.is_directory() {
            rows.push(DiskUsageRow::new(&(&entry.path).into(), &entry.attributes));
        } else if let Err(failure) = append_entry_rows(client, &entry, &mut rows).await {
            failures.add(failure)?;
        }
    }
    print_lines(&rows, args.json, |with_header| table(&rows, SizeFormat::exact(args.bytes), with_header))?;
    failures.result()
}

/// Appends a row for each entry of a directory. Directories store their totals, so no tree is walked.
async fn append_entry_rows(
    client: &Client,
    ResolvedPath { path, .. }: &ResolvedPath,
    rows: &mut Vec<DiskUsageRow>,
) -> Result<(), CliError> {
    let mut listing = client.list(path).await?;
    let path = LongPath::from(path);
    while let Some(page) = listing.next_page().await? {
        rows.extend(page.iter().map(|entry| DiskUsageRow::new(&path.join(&entry.name), &entry.attributes)));
    }
    Ok(())
}

/// Builds the table. The header is optional, because scripts expect only data rows.
fn table(rows: &[DiskUsageRow], sizes: SizeFormat, with_header: bool) -> Table {
    let mut table = Table::new(&[Align::Right, Align::Right, Align::Right, Align::Left]);
    if with_header && !rows.is_empty() {
        table.row(["BYTES", "WITH REPLICAS", "FILES", "PATH"]);
    }
    for row in rows {
        let bytes = sizes.show(row.bytes);
        let raw = sizes.show(row.raw_bytes);
        table.row([bytes, raw, thousands(row.files), row.path.clone()]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_sizes_files_and_path() {
        let row = |path: &str, bytes, files| DiskUsageRow {
            path: path.to_owned(),
            bytes,
            raw_bytes: 3 * bytes,
            files,
            directories: 0,
        };
        let rows = [row("/a", 1024, 1), row("/b", 5, 2000)];
        assert_eq!(
            table(&rows, SizeFormat::Human, true).lines(),
            [
                "  BYTES  WITH REPLICAS  FILES  PATH",
                "1.00KiB        3.00KiB      1  /a",
                "     5B            15B  2,000  /b"
            ]
        );
        assert_eq!(table(&rows[..1], SizeFormat::Bytes, false).lines(), ["1024  3072  1  /a"]);
    }
}
