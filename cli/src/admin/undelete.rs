//! `ashlar admin undelete`: lists and restores permanently deleted files during the grace period.

use client::{BURIED, Config};

use crate::base::exit::CliError;
use crate::cluster::session;
use crate::fs::trash::{self, RestoreSelectionArgs, TrashFormatArgs};

#[derive(Debug, clap::Args)]
pub(crate) struct UndeleteArgs {
    #[command(subcommand)]
    command: UndeleteCommand,
}

#[derive(Debug, clap::Subcommand)]
enum UndeleteCommand {
    /// List the deleted files that can be restored
    Ls(TrashFormatArgs),
    /// Restore the file or tree that was last deleted from a path, or an item by its ID
    Restore(RestoreSelectionArgs),
}

pub(crate) async fn run(config: Config, args: UndeleteArgs) -> Result<(), CliError> {
    session::run(config, async |client| match args.command {
        UndeleteCommand::Ls(format) => trash::list(client, Some(BURIED), &format).await,
        UndeleteCommand::Restore(selection) => trash::restore(client, BURIED, selection).await,
    })
    .await
}
