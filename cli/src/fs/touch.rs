//! `ashlar fs touch`: updates timestamps and creates missing files.

use bytes::Bytes;
use client::{AttrChange, Client, CreateOptions};
use types::{Code, Path};

use crate::base::exit::CliError;
use crate::base::failures::FailureTracker;
use crate::base::mode::umask;
use crate::cluster::remote::{self, RemotePath};
use crate::copy::upload::create_error;

#[derive(Debug, clap::Args)]
pub(crate) struct TouchArgs {
    /// Files and directories
    #[arg(required = true, value_parser = remote::argument())]
    paths: Vec<RemotePath>,
    /// Do not create missing files
    #[arg(short = 'c', long)]
    no_create: bool,
}

pub(crate) async fn run(client: &Client, args: TouchArgs) -> Result<(), CliError> {
    let mut failures = FailureTracker::default();
    for path in &remote::expand_or_new(client, &args.paths, &mut failures).await? {
        if let Err(failure) = touch(client, path, args.no_create).await {
            failures.add(failure)?;
        }
    }
    failures.result()
}

async fn touch(client: &Client, path: &Path, no_create: bool) -> Result<(), CliError> {
    if set_times(client, path).await? || no_create {
        return Ok(());
    }
    match client.put(path, Bytes::new(), new_file()).await {
        Ok(_) => Ok(()),
        // Another client created the file first.
        Err(error) if error.code() == Code::Exists => set_times(client, path).await.map(|_| ()),
        Err(error) => Err(create_error(&error, true)),
    }
}

/// Returns the options for a new empty file: mode 0666, restricted by the umask.
pub(super) fn new_file() -> CreateOptions {
    CreateOptions { mode: 0o666, umask: umask(), ..CreateOptions::default() }
}

/// Sets the timestamps to the current time. Returns `false` if the path does not exist.
async fn set_times(client: &Client, path: &Path) -> Result<bool, CliError> {
    match client.set_attr(path, AttrChange { touch: true, ..AttrChange::default() }).await {
        Ok(_) => Ok(true),
        Err(error) if remote::is_absent(&error) => Ok(false),
        Err(error) => Err(CliError::Failed(error.brief())),
    }
}
