//! `ashlar fs du --snapshots`: shows the space that snapshots hold.

use client::Client;
use serde::Serialize;
use types::Path;

use crate::base::exit::CliError;
use crate::base::failures::FailureTracker;
use crate::base::output::{Align, SizeFormat, Table, print_lines};
use crate::cluster::remote::{self, FollowLinks, RemotePath};

/// A record of the `--json` output. Its keys are a stable interface.
#[derive(Debug, Serialize)]
struct UsageLine {
    path: String,
    snapshots: usize,
    raw_bytes: u64,
}

pub(crate) async fn run(client: &Client, paths: &[RemotePath], sizes: SizeFormat, json: bool) -> Result<(), CliError> {
    let mut failures = FailureTracker::default();
    let arguments = remote::expand_following(client, paths, FollowLinks::IfPossible, &mut failures).await?;
    let mut lines = Vec::new();
    for directory in client.snapshot_summary().await?.directories {
        let Ok(path) = Path::parse(&directory.path) else { continue };
        if !arguments.iter().any(|found| found.attributes.inode == directory.inode || path.starts_with(&found.path)) {
            continue;
        }
        let snapshots =
            client.snapshots(directory.inode).await?.map(|directory| directory.snapshots).unwrap_or_default();
        let mut raw_bytes = 0_u64;
        for snapshot in &snapshots {
            match client.snapshot_space(snapshot).await {
                Err(error) if remote::is_absent(&error) => {}
                space => raw_bytes = raw_bytes.saturating_add(space?.held.get()),
            }
        }
        lines.push(UsageLine { path: path.to_string(), snapshots: snapshots.len(), raw_bytes });
    }
    print_lines(&lines, json, |heading| {
        let mut table = Table::new(&[Align::Right, Align::Right, Align::Left]);
        if heading && !lines.is_empty() {
            table.row(["WITH REPLICAS", "SNAPSHOTS", "PATH"]);
        }
        lines
            .iter()
            .for_each(|line| table.row([sizes.show(line.raw_bytes), line.snapshots.to_string(), line.path.clone()]));
        table
    })?;
    failures.result()
}
