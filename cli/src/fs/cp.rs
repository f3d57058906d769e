//! `ashlar fs cp`: copies files and trees within the cluster.

use client::Client;
use types::Path;

use crate::base::exit::CliError;
use crate::base::failures::FailureTracker;
use crate::cluster::remote::{self, RemotePath, ResolvedPath};
use crate::copy::args::CopyArgs;
use crate::copy::cluster_target::ClusterTarget;
use crate::copy::destination::DestinationMode;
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

pub(crate) async fn run(client: &Client, args: CpArgs) -> Result<(), CliError> {
    let mut failures = FailureTracker::default();
    let sources = remote_trees::sources(client, &args.sources, args.copy, &mut failures).await?;
    let has_several_sources = args.sources.len() > 1 || sources.len() > 1;
    let is_new_name = args.copy.no_target_directory();
    let spec = super::mv::inspect_destination(client, &args.destination, has_several_sources, is_new_name).await?;
    let mut copies = Vec::new();
    for from in sources {
        let placement = spec.place(from.attributes.is_directory());
        match destination(&from, &args, placement) {
            Ok(to) => copies.push((from, to)),
            Err(message) => failures.add(CliError::Failed(message))?,
        }
    }
    let target = |progress| ClusterTarget::new(client.clone(), args.copy, progress);
    remote_trees::copy(client, copies, args.copy, "copied", failures, target).await
}

/// Returns the destination path of a source, or an error message.
fn destination(
    from: &ResolvedPath,
    args: &CpArgs,
    placement: Result<DestinationMode, &'static str>,
) -> Result<Path, String> {
    let is_directory = from.attributes.is_directory();
    if is_directory && !args.copy.recursive() {
        return Err(format!("{}: is a directory (use -r to copy it)", from.path));
    }
    let to = &args.destination.path;
    let to = match (placement.map_err(|reason| format!("{to}: {reason}"))?, from.path.last()) {
        (DestinationMode::IntoDirectory, Some(name)) => {
            to.join(name.clone()).map_err(|error| format!("{to}: {error}"))?
        }
        (DestinationMode::IntoDirectory, None) | (DestinationMode::AsNewName, _) => to.clone(),
    };
    if from.path == to {
        return Err(format!("{to}: is the source and the destination"));
    }
    if is_directory && to.starts_with(&from.path) {
        return Err(format!("{}: a directory cannot be copied into itself", from.path));
    }
    Ok(to)
}
