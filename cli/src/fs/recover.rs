//! `ashlar fs recover`: recovers the lease of an open file and closes it.

use client::Client;
use types::Code;

use crate::base::exit::{CliError, with_advice};
use crate::base::failures::FailureTracker;
use crate::cluster::remote::{self, RemotePath};

#[derive(Debug, clap::Args)]
pub(crate) struct RecoverArgs {
    /// Files that a writer left open
    #[arg(required = true, value_parser = remote::argument())]
    paths: Vec<RemotePath>,
    /// Also recover files whose writers may still be running, which then lose their lease; owner only
    #[arg(short, long)]
    force: bool,
    /// End the recovery of a write journal whose datanodes are lost, giving up the last synced writes; owner only
    #[arg(long, conflicts_with = "force")]
    accept_loss: bool,
}

pub(crate) async fn run(client: &Client, args: RecoverArgs) -> Result<(), CliError> {
    let mut failures = FailureTracker::default();
    for path in &remote::expand_or_new(client, &args.paths, &mut failures).await? {
        let recovered = match args.accept_loss {
            true => client.accept_journal_loss(path).await,
            false => client.recover_lease(path, args.force).await,
        };
        if let Err(error) = recovered {
            let advice = [(Code::LeaseHeld, "-f revokes the lease of that writer immediately")];
            failures.add(with_advice(&error, if args.force { &[] } else { &advice }))?;
        }
    }
    failures.result()
}
