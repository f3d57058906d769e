//! `ashlar fs chmod`: changes permission bits.

use client::{Attributes, Client};

use crate::base::exit::CliError;
use crate::base::failures::FailureTracker;
use crate::base::mode::{ModeChange, umask};
use crate::cluster::remote::{self, RemotePath};
use crate::fs::walk;

#[derive(Debug, clap::Args)]
pub(crate) struct ChmodArgs {
    /// Permission bits in octal, or changes such as u+x, go-w, a=rX, g=u, as for chmod(1)
    #[arg(value_parser = ModeChange::parse, allow_hyphen_values = true)]
    mode: ModeChange,
    /// Files and directories
    #[arg(required = true, value_parser = remote::argument())]
    paths: Vec<RemotePath>,
    /// Change directories and their contents recursively
    #[arg(short = 'R', long)]
    recursive: bool,
}

pub(crate) async fn run(client: &Client, args: ChmodArgs) -> Result<(), CliError> {
    let mut failures = FailureTracker::default();
    let found = remote::expand_all(client, &args.paths, &mut failures).await?;
    let change = async |visited: &walk::VisitedEntry| {
        let edit = |file: &Attributes| Some(args.mode.apply(file.mode, file.is_directory(), umask()));
        client.update_mode(visited.attributes.clone(), edit).await.map_err(|error| error.about(&visited.path))?;
        Ok(())
    };
    walk::for_each_entry(client, found, args.recursive, &mut failures, change).await?;
    failures.result()
}
