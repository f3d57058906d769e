//! `ashlar fs cat`: prints files.

use client::Client;

use crate::base::exit::CliError;
use crate::base::failures::FailureTracker;
use crate::cluster::remote::{self, RemotePath};
use crate::copy::download::to_stdout;

#[derive(Debug, clap::Args)]
pub(crate) struct CatArgs {
    /// Files to print, in order
    #[arg(required = true, value_parser = remote::argument())]
    paths: Vec<RemotePath>,
}

pub(crate) async fn run(client: &Client, args: CatArgs) -> Result<(), CliError> {
    let mut failures = FailureTracker::default();
    for found in remote::expand_all(client, &args.paths, &mut failures).await? {
        if found.attributes.is_directory() {
            failures.add(CliError::Failed(format!("{}: is a directory", found.path)))?;
        } else if let Err(failure) = to_stdout(client, &found.path).await {
            failures.add(failure)?;
        }
    }
    failures.result()
}
