//! `ashlar fs ln`: creates hard and symbolic links.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt as _;

use client::Client;
use types::{Name, Path};

use crate::base::exit::CliError;
use crate::cluster::remote::{self, RemotePath};

#[derive(Debug, clap::Args)]
pub(crate) struct LnArgs {
    /// Target of the link: a file in the cluster, or with -s any path, which need not exist
    target: OsString,
    /// Name of the link, or a directory to create it in
    #[arg(value_parser = remote::argument())]
    link: RemotePath,
    /// Create a symbolic link instead of a hard link
    #[arg(short, long)]
    symbolic: bool,
}

pub(crate) async fn run(client: &Client, args: LnArgs) -> Result<(), CliError> {
    let target = args.target.as_bytes();
    let link = link_path(client, &args.link, target).await?;
    if args.symbolic {
        client.symlink(target, &link).await?;
    } else {
        let from = RemotePath::parse(target).map_err(|error| CliError::Usage(error.to_string()))?;
        client.link(&from.path, &link).await?;
    }
    Ok(())
}

/// Returns the path of the new link. If `link` is a directory, the last component of `target` is appended.
async fn link_path(client: &Client, link: &RemotePath, target: &[u8]) -> Result<Path, CliError> {
    let existing = remote::stat_if_exists(client, &link.path).await?;
    if !existing.is_some_and(|existing| existing.is_directory()) {
        return Ok(link.path.clone());
    }
    let last = target.split(|byte| *byte == b'/').rfind(|name| !name.is_empty());
    let failed = |problem: String| CliError::Failed(format!("{}: {problem}", link.path));
    let last = last.ok_or_else(|| failed("already exists; specify a name for the link".to_owned()))?;
    let name = Name::new(last).map_err(|error| failed(error.to_string()))?;
    link.path.join(name).map_err(|error| failed(error.to_string()))
}
