//! `ashlar fs mv`: moves, renames and exchanges files and directories.

use std::collections::HashSet;

use client::Client;
use types::{Code, Reason};

use crate::base::exit::{CliError, with_advice};
use crate::base::failures::FailureTracker;
use crate::cluster::remote::{self, RemotePath};
use crate::copy::destination::{DestinationMode, DestinationSpec, ExistingKind};

#[derive(Debug, clap::Args)]
pub(crate) struct MvArgs {
    /// Files or directories to move
    #[arg(required = true, value_parser = remote::argument())]
    sources: Vec<RemotePath>,
    /// The new name, or a directory to move into
    #[arg(value_parser = remote::argument())]
    destination: RemotePath,
    /// Overwrite an existing file
    #[arg(short, long, conflicts_with = "exchange")]
    force: bool,
    /// Atomically exchange two existing paths
    #[arg(long)]
    exchange: bool,
}

pub(crate) async fn run(client: &Client, args: MvArgs) -> Result<(), CliError> {
    if args.exchange {
        return exchange(client, &args).await;
    }
    let mut failures = FailureTracker::default();
    let sources = remote::expand_no_follow(client, &args.sources, &mut failures).await?;
    let spec =
        inspect_destination(client, &args.destination, args.sources.len() > 1 || sources.len() > 1, false).await?;
    let mut destinations = HashSet::new();
    for source in sources {
        let to = &args.destination.path;
        let to = match spec.place(source.attributes.is_directory()) {
            Ok(DestinationMode::AsNewName) => to.clone(),
            Ok(DestinationMode::IntoDirectory) => match source.path.last() {
                Some(name) => to.join(name.clone()).map_err(|error| CliError::Failed(format!("{to}: {error}")))?,
                None => {
                    failures.add(CliError::Failed("/: the root directory cannot be moved".to_owned()))?;
                    continue;
                }
            },
            Err(reason) => {
                failures.add(CliError::Failed(format!("{to}: {reason}")))?;
                continue;
            }
        };
        if source.path == to {
            failures.add(CliError::Failed(format!("{to}: is the source and the destination")))?;
        } else if destinations.contains(&to) {
            let reason = "another source of this command went there too, and is not overwritten";
            failures.add(CliError::Failed(format!("{}: not moved to {to}: {reason}", source.path)))?;
        } else if let Err(error) = client.rename(&source.path, &to, args.force).await {
            failures.add(rename_error(&error, args.force))?;
        } else {
            destinations.insert(to);
        }
    }
    failures.result()
}

fn rename_error(error: &client::Error, force: bool) -> CliError {
    if error.reason() == Some(Reason::KeyMismatch) {
        return with_advice(error, &[(error.code(), "copy it with `ashlar fs cp -a`, then remove the source")]);
    }
    with_advice(error, if force { &[] } else { &[(Code::Exists, "use -f to replace a file")] })
}

async fn exchange(client: &Client, args: &MvArgs) -> Result<(), CliError> {
    let [source] = args.sources.as_slice() else {
        return Err(CliError::Usage("--exchange takes two paths".to_owned()));
    };
    Ok(client.exchange(&source.path, &args.destination.path).await?)
}

/// Looks up a destination in the cluster and checks that it suits the number of sources.
pub(super) async fn inspect_destination(
    client: &Client,
    to: &RemotePath,
    several_sources: bool,
    is_new_name: bool,
) -> Result<DestinationSpec, CliError> {
    let existing = match remote::stat_if_exists(client, &to.path).await? {
        None => ExistingKind::Absent,
        Some(attributes) if attributes.is_directory() => ExistingKind::Directory,
        Some(_) => ExistingKind::File,
    };
    let spec = DestinationSpec { existing, trailing_slash: to.trailing_slash, several_sources, is_new_name };
    spec.check().map_err(|reason| CliError::Failed(format!("{}: {reason}", to.path)))
}
