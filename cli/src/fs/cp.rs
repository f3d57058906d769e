//! `ashlar fs cp`

use client::Client;
use types::Path;

use crate::base::exit::Failure;
use crate::base::failures::Failures;
use crate::cluster::remote::{self, Found, RemotePath};
use crate::copy::args::CopyArgs;
use crate::copy::cluster_target::Cluster;
use crate::copy::destination::Placement;
use crate::copy::remote_trees;

#[derive(Debug, clap::Args)]
pub(crate) struct CpArgs {
    /// Files or directories to copy
    #[arg(required = true, value_parser = remote::argument())]
    sources: Vec<RemotePath>,
    /// The new name, or a directory to copy into
    #[arg(value_parser = remote::argument())]
    destination: RemotePath,
    #[command(flatten)]
    copy: CopyArgs,
}

pub(crate) async fn run(client: &Client, args: CpArgs) -> Result<(), Failure> {
    let mut failures = Failures::default();
    let sources = remote_trees::sources(client, &args.sources, args.copy, &mut failures).await?;
    let several = args.sources.len() > 1 || sources.len() > 1;
    let is_new_name = args.copy.no_target_directory();
    let wanted = super::mv::wanted(client, &args.destination, several, is_new_name).await?;
    let mut copies = Vec::new();
    for from in sources {
        let placed = wanted.place(from.attributes.is_directory());
        match destination(&from, &args, placed) {
            Ok(to) => copies.push((from, to)),
            Err(line) => failures.add(Failure::Failed(line))?,
        }
    }
    let target = |progress| Cluster::new(client.clone(), args.copy, progress);
    remote_trees::copy(client, copies, args.copy, "copied", failures, target).await
}

/// Where a source goes, or why it cannot.
fn destination(from: &Found, args: &CpArgs, placed: Result<Placement, &'static str>) -> Result<Path, String> {
    let directory = from.attributes.is_directory();
    if directory && !args.copy.recursive() {
        return Err(format!("{}: is a directory (use -r to copy it)", from.path));
    }
    let to = &args.destination.path;
    let to = match (placed.map_err(|reason| format!("{to}: {reason}"))?, from.path.last()) {
        (Placement::Below, Some(name)) => to.join(name.clone()).map_err(|error| format!("{to}: {error}"))?,
        (Placement::Below, None) | (Placement::Itself, _) => to.clone(),
    };
    if from.path == to {
        return Err(format!("{to}: is the source and the destination"));
    }
    if directory && to.starts_with(&from.path) {
        return Err(format!("{}: a directory cannot be copied into itself", from.path));
    }
    Ok(to)
}
