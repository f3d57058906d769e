//! `ashlar fs mkdir`: creates directories.

use client::{Client, MkdirOptions};
use types::Code;

use crate::base::exit::{CliError, with_advice};
use crate::base::failures::FailureTracker;
use crate::base::mode::{ModeChange, umask};
use crate::cluster::remote::{self, RemotePath};

#[derive(Debug, clap::Args)]
pub(crate) struct MkdirArgs {
    /// Directories to create
    #[arg(required = true, value_parser = remote::argument())]
    paths: Vec<RemotePath>,
    /// Create missing parents; an existing directory is not an error
    #[arg(short, long)]
    parents: bool,
    /// Permission bits, as in chmod [default: from the umask or the default ACL]
    #[arg(short, long, value_parser = ModeChange::parse, allow_hyphen_values = true)]
    mode: Option<ModeChange>,
}

pub(crate) async fn run(client: &Client, args: MkdirArgs) -> Result<(), CliError> {
    let mut failures = FailureTracker::default();
    for RemotePath { path, .. } in &args.paths {
        if path.is_root() && args.parents {
            continue;
        }
        let (mode, umask) = match &args.mode {
            Some(mode) => (mode.apply(0o777, true, umask()), 0),
            None => (0o777, umask()),
        };
        let options = MkdirOptions { parents: args.parents, mode, umask, ..MkdirOptions::default() };
        if let Err(error) = client.mkdir(path, options).await {
            let advice = [
                (Code::NotFound, "use -p to create the missing parents too"),
                (Code::Exists, "use -p if an existing directory is fine"),
            ];
            failures.add(with_advice(&error, if args.parents { &[] } else { &advice }))?;
        }
    }
    failures.result()
}
