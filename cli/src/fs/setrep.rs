//! `ashlar fs setrep`: changes the replication of files.

use std::time::Duration;

use client::{Admin, AttrChange, Client, DetailedFinding, Found, Kind};
use types::Path;

use super::walk;
use crate::base::exit::{self, CliError};
use crate::base::failures::FailureTracker;
use crate::base::output::count;
use crate::cluster::args::ClusterArgs;
use crate::cluster::remote::{self, RemotePath};

/// The interval between checks with `--wait`.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, clap::Args)]
pub(crate) struct SetrepArgs {
    /// Number of replicas of each block
    #[arg(value_parser = clap::value_parser!(u8).range(1..))]
    replicas: u8,
    /// Files and directories
    #[arg(required = true, value_parser = remote::argument())]
    paths: Vec<RemotePath>,
    /// Change every file below directories
    #[arg(short = 'R', long)]
    recursive: bool,
    /// Wait until each block has exactly this number of replicas, or a code that survives as many losses
    #[arg(short, long)]
    wait: bool,
}

pub(crate) async fn run(client: &Client, cluster: &ClusterArgs, args: SetrepArgs) -> Result<(), CliError> {
    let mut failures = FailureTracker::default();
    let roots = remote::expand_all(client, &args.paths, &mut failures).await?;
    let paths: Vec<Path> = roots.iter().map(|root| root.path.clone()).collect();
    let change = async |entry: &walk::VisitedEntry| {
        match entry.attributes.kind {
            Kind::File => {}
            Kind::Directory if !args.recursive => {
                let path = &entry.path;
                return Err(CliError::Failed(format!("{path}: is a directory; -R changes every file below it")));
            }
            // Links and special files have no replicas.
            _ => return Ok(()),
        }
        let change = AttrChange { replication: Some(args.replicas), ..AttrChange::default() };
        client.set_attr(&entry.place, change).await.map_err(|error| error.about(&entry.path))?;
        Ok(())
    };
    walk::for_each_entry(client, roots, args.recursive, &mut failures, change).await?;
    if args.wait {
        wait_for_replication(&Admin::unconnected(&cluster.client_config()?), &paths, args.replicas).await?;
    }
    failures.result()
}

/// Returns whether a block has too few or too many replicas, or is in a stripe that survives fewer losses than
/// `replicas` would.
fn is_pending(details: &DetailedFinding, replicas: u8) -> bool {
    let Found::Block(block) = &details.finding.what else { return false };
    let is_weaker = details.stripe.is_some_and(|stripe| stripe.margin + 1 < replicas.into());
    !block.writing && (is_weaker || block.live < block.wanted || block.replicas.len() > block.wanted as usize)
}

/// Waits until no block is pending.
async fn wait_for_replication(admin: &Admin, paths: &[Path], replicas: u8) -> Result<(), CliError> {
    let mut last_reported = 0;
    loop {
        let mut pending_blocks = 0;
        for path in paths {
            let mut fsck = admin.fsck(path, true, false).await?;
            while let Some((findings, _)) = fsck.next_detailed().await? {
                pending_blocks += findings.iter().filter(|details| is_pending(details, replicas)).count() as u64;
            }
        }
        if pending_blocks == 0 {
            return Ok(());
        }
        if pending_blocks != last_reported {
            exit::print_error(&format!(
                "{} with too few or too many replicas",
                count(pending_blocks, "block", "blocks")
            ));
            last_reported = pending_blocks;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
