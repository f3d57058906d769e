//! `ashlar admin s3-policy`: manages the named policies that users and groups refer to.

use std::path::PathBuf;

use client::{Client, Config};
use serde::Serialize;

use super::with_user_name;
use crate::base::exit::CliError;
use crate::base::output::{Align, CommandOutput, Table, rfc3339};
use crate::base::text_file;
use crate::cluster::session;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Attach policies with `admin user set --policies` or `admin group set --policies`. They apply to S3 requests only."
)]
pub(crate) struct S3PolicyArgs {
    #[command(subcommand)]
    command: S3PolicyCommand,
}

#[derive(Debug, clap::Subcommand)]
enum S3PolicyCommand {
    /// Add or replace a policy
    Put {
        /// Policy name
        name: String,
        /// File with the JSON document, or - for standard input
        file: PathBuf,
    },
    /// List policies, with the users and groups that have them
    Ls {
        /// Print a JSON array
        #[arg(long)]
        json: bool,
    },
    /// Print the document of a policy
    Show {
        /// Policy name
        name: String,
    },
    /// Remove a policy that is not attached
    Rm {
        /// Policy name
        name: String,
    },
}

/// The `--json` output of a policy. Its keys are a stable interface.
#[derive(Debug, Serialize)]
struct PolicyJson<'a> {
    name: &'a str,
    changed: String,
    users: Vec<&'a str>,
    groups: Vec<&'a str>,
}

pub(crate) async fn run(config: Config, args: S3PolicyArgs) -> Result<(), CliError> {
    session::run(config.clone(), async |client| {
        client.check_policy_support().await?;
        let admin = with_user_name(client.admin(), &config);
        match args.command {
            S3PolicyCommand::Put { name, file } => {
                Ok(admin.put_named_policy(&name, &text_file::read_policy(&file).map_err(CliError::Usage)?).await?)
            }
            S3PolicyCommand::Ls { json } => list(client, json).await,
            S3PolicyCommand::Show { name } => show(client, &name).await,
            S3PolicyCommand::Rm { name } => Ok(admin.remove_named_policy(&name).await?),
        }
    })
    .await
}

/// Parses the value of `--policies`.
pub(super) fn names(text: &str) -> Vec<String> {
    if text == "none" { Vec::new() } else { text.split(',').map(str::to_owned).collect() }
}

async fn show(client: &Client, name: &str) -> Result<(), CliError> {
    let policy = client.named_policies().await?.into_iter().find(|policy| policy.name == name);
    let policy =
        policy.ok_or_else(|| CliError::Failed(format!("there is no policy {name}; see ashlar admin s3-policy ls")))?;
    let mut out = CommandOutput::stdout();
    policy.document.lines().try_for_each(|line| out.line(line.replace('\t', "    ")))?;
    out.flush()
}

async fn list(client: &Client, json: bool) -> Result<(), CliError> {
    let (policies, users, groups) = futures::try_join!(client.named_policies(), client.accounts(), client.groups())?;
    let mut rows: Vec<_> = policies
        .iter()
        .map(|policy| PolicyJson {
            name: &policy.name,
            changed: rfc3339(policy.changed),
            users: Vec::new(),
            groups: Vec::new(),
        })
        .collect();
    let position = |name: &String| policies.binary_search_by(|policy| policy.name.cmp(name)).ok();
    for user in &users {
        user.policies().iter().filter_map(position).for_each(|index| rows[index].users.push(&user.name));
    }
    for group in &groups {
        group.policies().iter().filter_map(position).for_each(|index| rows[index].groups.push(&group.name));
    }
    let mut out = CommandOutput::stdout();
    if json {
        out.json(&rows)?;
    } else {
        let list = |names: &[&str]| if names.is_empty() { "-".to_owned() } else { names.join(",") };
        let mut table = Table::new(&[Align::Left; 3]);
        table.row(["POLICY", "GROUPS", "USERS"]);
        rows.iter().for_each(|row| table.row([row.name.to_owned(), list(&row.groups), list(&row.users)]));
        table.print(&mut out)?;
    }
    out.flush()
}
