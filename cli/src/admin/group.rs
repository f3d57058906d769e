//! `ashlar admin group`: manages the names of the cluster's groups.

use std::collections::HashMap;

use client::{Client, Config};
use serde::Serialize;

use super::user::transfer::SourceKind;
use super::with_user_name;
use crate::base::exit::CliError;
use crate::base::output::{Align, CommandOutput, Table};
use crate::cluster::session;

#[derive(Debug, clap::Args)]
#[command(after_help = "Members come from tokens, from the directory, or from `admin user set --groups`.")]
pub(crate) struct GroupArgs {
    #[command(subcommand)]
    command: GroupCommand,
}

#[derive(Debug, clap::Subcommand)]
enum GroupCommand {
    /// List groups
    Ls {
        /// Print a JSON array, with the names of the members
        #[arg(long)]
        json: bool,
    },
    /// Add a group
    Add {
        /// Group name
        name: String,
        /// Group ID [default: one that nothing uses]
        #[arg(long)]
        gid: Option<u32>,
        /// The value in the tokens of its members, such as a GUID [default: the name]
        #[arg(long, value_name = "VALUE")]
        claim: Option<String>,
    },
    /// Replace the policies for the S3 requests of the members
    Set {
        /// Group name or ID
        name: String,
        /// The policies; none clears them
        #[arg(long, value_name = "NAME,..|none")]
        policies: String,
    },
    /// Give a group another name; tokens select it by the same value as before
    Rename {
        /// Current name
        name: String,
        /// New name
        new_name: String,
    },
    /// Remove a group, and take it from its members; files keep its ID
    Rm {
        /// Group name
        name: String,
    },
}

/// The `--json` output of a group. Its keys are a stable interface.
#[derive(Debug, Serialize)]
struct GroupJson<'a> {
    name: &'a str,
    gid: u32,
    source: SourceKind,
    provider: Option<String>,
    claim: Option<&'a str>,
    members: &'a [&'a str],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    policies: &'a [String],
}

pub(crate) async fn run(config: Config, args: GroupArgs) -> Result<(), CliError> {
    session::run(config.clone(), async |client| {
        let admin = with_user_name(client.admin(), &config);
        match args.command {
            GroupCommand::Ls { json } => list(client, json).await,
            GroupCommand::Add { name, gid, claim } => Ok(admin.add_group(&name, gid, claim.as_deref()).await?),
            GroupCommand::Set { name, policies } => {
                client.check_policy_support().await?;
                if name.parse::<u32>().is_err() && client.group(&name).await?.is_none() {
                    client.find_group_in_directory(&name).await?;
                }
                Ok(admin.set_group_policies(&name, super::s3_policy::names(&policies)).await?)
            }
            GroupCommand::Rename { name, new_name } => Ok(admin.rename_group(&name, &new_name).await?),
            GroupCommand::Rm { name } => Ok(admin.remove_group(&name).await?),
        }
    })
    .await
}

async fn list(client: &Client, json: bool) -> Result<(), CliError> {
    let (groups, accounts) = (client.groups().await?, client.accounts().await?);
    let mut members: HashMap<u32, Vec<&str>> = HashMap::new();
    for account in &accounts {
        let user = &account.user;
        for gid in user.groups.iter().filter(|gid| **gid != user.gid).chain([&user.gid]) {
            members.entry(*gid).or_default().push(&account.name);
        }
    }
    let members_of = |gid| members.get(&gid).map_or(&[][..], Vec::as_slice);
    let mut out = CommandOutput::stdout();
    if json {
        let rows = groups.iter().map(|group| {
            let (source, provider) = SourceKind::of(&group.source);
            GroupJson {
                name: &group.name,
                gid: group.gid,
                source,
                provider,
                claim: group.claim.as_deref(),
                members: members_of(group.gid),
                policies: group.policies(),
            }
        });
        out.json(&rows.collect::<Vec<_>>())?;
    } else {
        let mut table = Table::new(&[Align::Left, Align::Right, Align::Right, Align::Left, Align::Left]);
        table.row(["GROUP", "GID", "MEMBERS", "SOURCE", "CLAIM"]);
        for group in &groups {
            let claim = group.claim.clone().unwrap_or_else(|| "-".to_owned());
            table.row([
                group.name.clone(),
                group.gid.to_string(),
                members_of(group.gid).len().to_string(),
                group.source.to_string(),
                claim,
            ]);
        }
        table.print(&mut out)?;
    }
    out.flush()
}
