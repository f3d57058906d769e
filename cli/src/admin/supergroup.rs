//! `ashlar admin supergroup`: shows or sets the group whose members have superuser rights in the namespace.

use client::{Client, Config};
use serde::Serialize;

use crate::base::accounts::{gid, group};
use crate::base::exit::CliError;
use crate::base::output::CommandOutput;
use crate::cluster::session;

#[derive(Debug, clap::Args)]
pub(crate) struct SupergroupArgs {
    /// New supergroup: a local group name or a gid
    #[arg(value_name = "GROUP|GID", value_parser = gid, conflicts_with = "none")]
    group: Option<u32>,
    /// Unset the supergroup
    #[arg(long)]
    none: bool,
    /// Print a JSON object
    #[arg(long, conflicts_with_all = ["group", "none"])]
    json: bool,
}

/// The `--json` output. Its keys are a stable interface.
#[derive(Debug, Serialize)]
struct SupergroupJson {
    gid: Option<u32>,
    name: Option<String>,
}

pub(crate) async fn run(config: Config, args: SupergroupArgs) -> Result<(), CliError> {
    session::run(config, async |client| match args.none || args.group.is_some() {
        true => Ok(client.set_supergroup(args.group).await?),
        false => show(client, args.json).await,
    })
    .await
}

async fn show(client: &Client, json: bool) -> Result<(), CliError> {
    let mut out = CommandOutput::stdout();
    let gid = client.supergroup().await?;
    let name = gid.map(group);
    match json {
        true => out.json(&SupergroupJson { gid, name })?,
        false => out.line(name.as_deref().unwrap_or("none"))?,
    }
    out.flush()
}
