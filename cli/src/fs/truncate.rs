//! `ashlar fs truncate`: shrinks or extends files.

use bytes::Bytes;
use client::{Client, ContentOptions};
use types::{ByteSize, Code, Path};

use super::touch;
use crate::base::exit::CliError;
use crate::base::failures::FailureTracker;
use crate::cluster::remote::{self, RemotePath};
use crate::copy::upload::create_error;

#[derive(Debug, clap::Args)]
pub(crate) struct TruncateArgs {
    /// New size; an extension reads as zeros and uses no disk space
    #[arg(short, long)]
    size: ByteSize,
    /// Do not create missing files
    #[arg(short = 'c', long)]
    no_create: bool,
    /// Files
    #[arg(required = true, value_parser = remote::argument())]
    paths: Vec<RemotePath>,
}

pub(crate) async fn run(client: &Client, args: TruncateArgs) -> Result<(), CliError> {
    let mut failures = FailureTracker::default();
    for path in remote::expand_or_new(client, &args.paths, &mut failures).await? {
        if let Err(failure) = truncate(client, &path, &args).await {
            failures.add(failure)?;
        }
    }
    failures.result()
}

async fn truncate(client: &Client, path: &Path, args: &TruncateArgs) -> Result<(), CliError> {
    if set_length(client, path, args.size).await? || args.no_create {
        return Ok(());
    }
    match client.put(path, Bytes::new(), touch::new_file()).await {
        Ok(_) => {}
        // Another client created the file first.
        Err(error) if error.code() == Code::Exists => {}
        Err(error) => return Err(create_error(&error, true)),
    }
    set_length(client, path, args.size).await.map(|_| ())
}

/// Sets the length of a file. Returns `false` if the path does not exist.
async fn set_length(client: &Client, path: &Path, size: ByteSize) -> Result<bool, CliError> {
    match client.truncate(path, size.get(), ContentOptions::default()).await {
        Ok(_) => Ok(true),
        Err(error) if remote::is_absent(&error) => Ok(false),
        Err(error) => Err(CliError::Failed(error.brief())),
    }
}
