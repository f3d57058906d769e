//! `ashlar fs get`: copies files and trees from the cluster to this machine.

use std::path::PathBuf;

use client::Client;

use crate::base::exit::CliError;
use crate::base::failures::FailureTracker;
use crate::cluster::remote::{self, RemotePath, ResolvedPath};
use crate::copy::args::CopyArgs;
use crate::copy::destination::{DestinationMode, DestinationSpec, ExistingKind};
use crate::copy::download::to_stdout;
use crate::copy::local::local_name;
use crate::copy::local_target::LocalTarget;
use crate::copy::remote_trees;

#[derive(Debug, clap::Args)]
pub(crate) struct GetArgs {
    /// Files or directories of the cluster
    #[arg(required = true, value_parser = remote::argument())]
    sources: Vec<RemotePath>,
    /// New local name, directory to copy into, or - for standard output
    destination: PathBuf,
    #[command(flatten)]
    copy: CopyArgs,
}

pub(crate) async fn run(client: &Client, args: GetArgs) -> Result<(), CliError> {
    let mut failures = FailureTracker::default();
    let sources = remote_trees::sources(client, &args.sources, args.copy, &mut failures).await?;
    if args.destination.as_os_str() == "-" {
        return print(client, &sources, failures).await;
    }
    let spec = inspect_destination(&args, args.sources.len() > 1 || sources.len() > 1)?;
    let mut copies = Vec::new();
    for from in sources {
        match place(&from, &args, spec) {
            Ok(to) => copies.push((from, to)),
            Err(failure) => failures.add(failure)?,
        }
    }
    let target = |progress| LocalTarget::new(client.clone(), args.copy, progress);
    remote_trees::copy(client, copies, args.copy, "fetched", failures, target).await
}

async fn print(client: &Client, sources: &[ResolvedPath], mut failures: FailureTracker) -> Result<(), CliError> {
    for source in sources {
        if source.attributes.is_directory() {
            failures.add(CliError::Failed(format!("{}: is a directory", source.path)))?;
        } else if let Err(failure) = to_stdout(client, &source.path).await {
            failures.add(failure)?;
        }
    }
    failures.result()
}

fn inspect_destination(args: &GetArgs, several_sources: bool) -> Result<DestinationSpec, CliError> {
    let to = &args.destination;
    let existing = match std::fs::metadata(to) {
        Ok(metadata) if metadata.is_dir() => ExistingKind::Directory,
        Ok(_) => ExistingKind::File,
        Err(_) => ExistingKind::Absent,
    };
    let trailing_slash = to.as_os_str().as_encoded_bytes().ends_with(b"/");
    let spec =
        DestinationSpec { existing, trailing_slash, several_sources, is_new_name: args.copy.no_target_directory() };
    spec.check().map_err(|reason| CliError::Failed(format!("{}: {reason}", to.display())))
}

fn place(from: &ResolvedPath, args: &GetArgs, spec: DestinationSpec) -> Result<PathBuf, CliError> {
    let is_directory = from.attributes.is_directory();
    if is_directory && !args.copy.recursive() {
        return Err(CliError::Failed(format!("{}: is a directory (use -r to copy it)", from.path)));
    }
    let to = &args.destination;
    match spec.place(is_directory) {
        Ok(DestinationMode::AsNewName) => Ok(to.clone()),
        Ok(DestinationMode::IntoDirectory) => {
            Ok(from.path.last().map_or_else(|| to.clone(), |name| to.join(local_name(name))))
        }
        Err(reason) => Err(CliError::Failed(format!("{}: {reason}", to.display()))),
    }
}
