//! `ashlar fs rm`: moves files to the trash or deletes them permanently.

use std::io::{BufRead as _, IsTerminal as _};

use client::{Attributes, Client};
use types::ByteSize;

use crate::base::exit::CliError;
use crate::base::failures::FailureTracker;
use crate::base::output::count;
use crate::cluster::remote::{self, RemotePath, ResolvedPath};

/// Permanently deleting more files than this requires confirmation.
const CONFIRM_THRESHOLD: u64 = 1000;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Removed files move to the user's trash, where they stay for one day by default (see ashlar fs trash). A file with several \
                  hard links only loses one name. Permanent deletion of more than 1,000 files at once asks for confirmation."
)]
pub(crate) struct RmArgs {
    /// Files or directories to remove
    #[arg(required = true, value_parser = remote::argument())]
    paths: Vec<RemotePath>,
    /// Remove directories and their contents
    #[arg(short, long)]
    recursive: bool,
    /// Ignore missing files
    #[arg(short, long)]
    force: bool,
    /// Delete permanently instead of moving to the trash
    #[arg(long)]
    skip_trash: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

/// The number of files and bytes that a command would permanently delete.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct DeletionTotals {
    pub(super) files: u64,
    pub(super) bytes: u64,
}

impl DeletionTotals {
    pub(super) fn new(attributes: &Attributes) -> Self {
        match attributes.usage {
            Some(usage) => Self { files: usage.files, bytes: usage.bytes },
            None => Self { files: 1, bytes: attributes.length.get() },
        }
    }
}

impl std::iter::Sum for DeletionTotals {
    fn sum<I: Iterator<Item = Self>>(parts: I) -> Self {
        parts.fold(Self::default(), |sum, part| Self { files: sum.files + part.files, bytes: sum.bytes + part.bytes })
    }
}

pub(crate) async fn run(client: &Client, args: RmArgs) -> Result<(), CliError> {
    let mut failures = FailureTracker::default();
    let mut targets = Vec::new();
    for path in &args.paths {
        match remote::expand(client, path).await {
            Ok(found) => targets.extend(found),
            Err(_) if args.force && remote::stat_if_exists(client, &path.path).await?.is_none() => {}
            Err(failure) => failures.add(failure)?,
        }
    }
    let mut removable = Vec::new();
    for found in targets {
        match rejection_reason(&found, args.recursive) {
            Some(reason) => failures.add(CliError::Failed(format!("{}: {reason}", found.path)))?,
            None => removable.push(found),
        }
    }
    let is_permanent = args.skip_trash || client.defaults().trash.is_none();
    if is_permanent && !args.yes {
        confirm(removable.iter().map(|found| DeletionTotals::new(&found.attributes)).sum())?;
    }
    for found in removable {
        let removed = match args.skip_trash {
            true => client.delete(&found.path, args.recursive).await,
            false => client.trash(&found.path, args.recursive).await.map(drop),
        };
        match removed {
            Err(error) if args.force && remote::is_absent(&error) => {}
            Err(error) => failures.add(error.into())?,
            Ok(()) => {}
        }
    }
    failures.result()
}

fn rejection_reason(found: &ResolvedPath, recursive: bool) -> Option<&'static str> {
    match (found.path.is_root(), found.attributes.is_directory()) {
        (true, _) => Some("the root directory cannot be removed (to empty it: ashlar fs rm -r '/*')"),
        (false, true) if !recursive => Some("is a directory (use -r to remove it with its contents)"),
        _ => None,
    }
}

/// Prompts for confirmation if more than [`CONFIRM_THRESHOLD`] files would be deleted.
pub(super) fn confirm(DeletionTotals { files, bytes }: DeletionTotals) -> Result<(), CliError> {
    if files <= CONFIRM_THRESHOLD {
        return Ok(());
    }
    let amount = format!("{} ({})", count(files, "file", "files"), ByteSize::new(bytes).human());
    if !std::io::stdin().is_terminal() {
        return Err(CliError::Failed(format!("this would permanently delete {amount}; add --yes to do it")));
    }
    crate::base::exit::to_stderr(&format!("ashlar: permanently delete {amount}? [y/N] "));
    let mut input = String::new();
    let read = std::io::stdin().lock().read_line(&mut input);
    match (read, input.trim().to_lowercase().as_str()) {
        (Ok(_), "y" | "yes") => Ok(()),
        _ => Err(CliError::Failed("nothing was removed".to_owned())),
    }
}
