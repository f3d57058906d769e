//! `ashlar admin undelete`: what users removed for good, as long as its replicas are kept.

use client::{BURIED, Config};

use crate::base::exit::Failure;
use crate::cluster::session;
use crate::fs::trash::{self, Form, Restored};

#[derive(Debug, clap::Args)]
pub(crate) struct UndeleteArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// List the deleted files that can be restored
    Ls(Form),
    /// Restore the file or tree that was last deleted from a path, or an item by its ID
    Restore(Restored),
}

pub(crate) async fn run(config: Config, args: UndeleteArgs) -> Result<(), Failure> {
    session::run(config, async |client| match args.command {
        Command::Ls(form) => trash::list(client, Some(BURIED), &form).await,
        Command::Restore(what) => trash::restore(client, BURIED, what).await,
    })
    .await
}
