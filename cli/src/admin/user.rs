//! `ashlar admin user`: manages the cluster's users, which access keys follow.

use client::{Client, Config, NamedUser, User, UserChange};
use serde::Serialize;

use crate::base::exit::CliError;
use crate::base::output::{Align, CommandOutput, Table, local_minutes, rfc3339};
use crate::cluster::session;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "A user maps a name to a uid, a gid and groups on every machine. Changes to a user apply within a second to the access \
                  keys that were created with `admin key create --user NAME`."
)]
pub(crate) struct UserArgs {
    #[command(subcommand)]
    command: UserCommand,
}

#[derive(Debug, clap::Subcommand)]
enum UserCommand {
    /// Add a user
    Add {
        /// User name
        name: String,
        /// User ID, unique in the cluster
        #[arg(long)]
        uid: u32,
        /// ID of the primary group [default: same as the user ID]
        #[arg(long)]
        gid: Option<u32>,
        /// IDs of supplementary groups, separated by commas
        #[arg(long, value_delimiter = ',', value_name = "GID,..")]
        groups: Vec<u32>,
    },
    /// List users
    Ls {
        /// Print a JSON array
        #[arg(long)]
        json: bool,
    },
    /// Show a user and their access keys
    Show {
        /// User name
        name: String,
        /// Print a JSON object
        #[arg(long)]
        json: bool,
    },
    /// Change a user; omitted values stay unchanged
    Set {
        /// User name
        name: String,
        /// New user ID
        #[arg(long)]
        uid: Option<u32>,
        /// New primary group ID
        #[arg(long)]
        gid: Option<u32>,
        /// Replace the supplementary groups; none clears them
        #[arg(long, value_name = "GID,..|none")]
        groups: Option<String>,
    },
    /// Disable a user: requests with their keys are rejected
    Disable {
        /// User name
        name: String,
    },
    /// Enable a disabled user
    Enable {
        /// User name
        name: String,
    },
    /// Remove a user who has no access keys
    Rm {
        /// User name
        name: String,
        /// Also revoke the user's access keys
        #[arg(long)]
        with_keys: bool,
    },
}

/// The `--json` output of a user. Its keys are a stable interface.
#[derive(Debug, Serialize)]
struct UserJson {
    name: String,
    uid: u32,
    gid: u32,
    groups: Vec<u32>,
    disabled: bool,
    created: String,
    /// The IDs of the user's access keys. Only `user show` fills this in.
    #[serde(skip_serializing_if = "Option::is_none")]
    access_keys: Option<Vec<String>>,
}

impl UserJson {
    fn new(account: &NamedUser) -> Self {
        let NamedUser { name, user: User { uid, gid, groups }, disabled, created } = account;
        let name = name.clone();
        let created = rfc3339(*created);
        Self { name, uid: *uid, gid: *gid, groups: groups.clone(), disabled: *disabled, created, access_keys: None }
    }
}

pub(crate) async fn run(config: Config, args: UserArgs) -> Result<(), CliError> {
    session::run(config, async |client| execute(client, args.command).await).await
}

async fn execute(client: &Client, command: UserCommand) -> Result<(), CliError> {
    let disable = |disabled| UserChange { disabled: Some(disabled), ..UserChange::default() };
    match command {
        UserCommand::Add { name, uid, gid, groups } => {
            client.add_user(&name, &User { uid, gid: gid.unwrap_or(uid), groups }).await?;
        }
        UserCommand::Ls { json } => list(&client.users().await?, json)?,
        UserCommand::Show { name, json } => show(client, &name, json).await?,
        UserCommand::Set { name, uid, gid, groups } => {
            let groups = groups.as_deref().map(parse_groups).transpose()?;
            if uid.is_none() && gid.is_none() && groups.is_none() {
                return Err(CliError::Usage("nothing to change; pass --uid, --gid or --groups".to_owned()));
            }
            client.change_user(&name, UserChange { uid, gid, groups, disabled: None }).await?;
        }
        UserCommand::Disable { name } => client.change_user(&name, disable(true)).await?,
        UserCommand::Enable { name } => client.change_user(&name, disable(false)).await?,
        UserCommand::Rm { name, with_keys } => client.remove_user(&name, with_keys).await?,
    }
    Ok(())
}

fn parse_groups(text: &str) -> Result<Vec<u32>, CliError> {
    if text == "none" {
        return Ok(Vec::new());
    }
    let number = |text: &str| text.parse().map_err(|_| CliError::Usage(format!("{text:?} is not a group ID")));
    text.split(',').map(number).collect()
}

fn format_groups(groups: &[u32]) -> String {
    match groups {
        [] => "-".to_owned(),
        _ => groups.iter().map(u32::to_string).collect::<Vec<_>>().join(","),
    }
}

const fn state(disabled: bool) -> &'static str {
    if disabled { "disabled" } else { "enabled" }
}

fn list(users: &[NamedUser], json: bool) -> Result<(), CliError> {
    let mut out = CommandOutput::stdout();
    if json {
        out.json(&users.iter().map(UserJson::new).collect::<Vec<_>>())?;
    } else {
        let mut table = Table::new(&[Align::Left, Align::Right, Align::Right, Align::Left, Align::Left, Align::Left]);
        table.row(["USER", "UID", "GID", "GROUPS", "STATE", "CREATED"]);
        for NamedUser { name, user: User { uid, gid, groups }, disabled, created } in users {
            let uid = uid.to_string();
            let gid = gid.to_string();
            let created = local_minutes(*created);
            table.row([name.clone(), uid, gid, format_groups(groups), state(*disabled).to_owned(), created]);
        }
        table.print(&mut out)?;
    }
    out.flush()
}

async fn show(client: &Client, name: &str, json: bool) -> Result<(), CliError> {
    let account = client.user(name).await?;
    let account =
        account.ok_or_else(|| CliError::Failed(format!("there is no user {name}; see ashlar admin user ls")))?;
    let keys = client.objects().access_keys().await?;
    let keys = keys.into_iter().filter(|key| key.name.as_deref() == Some(name)).map(|key| key.id).collect::<Vec<_>>();
    let mut out = CommandOutput::stdout();
    if json {
        out.json(&UserJson { access_keys: Some(keys), ..UserJson::new(&account) })?;
    } else {
        let mut table = Table::new(&[Align::Left, Align::Left]);
        let mut row = |name: &str, value: String| table.row([name.to_owned(), value]);
        row("user", account.name);
        row("uid", account.user.uid.to_string());
        row("gid", account.user.gid.to_string());
        row("groups", format_groups(&account.user.groups));
        row("state", state(account.disabled).to_owned());
        row("created", local_minutes(account.created));
        row("access keys", if keys.is_empty() { "none".to_owned() } else { keys.join(" ") });
        table.print(&mut out)?;
    }
    out.flush()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_are_numbers_or_none() {
        assert_eq!(parse_groups("4,27").ok(), Some(vec![4, 27]));
        assert_eq!(parse_groups("none").ok(), Some(Vec::new()));
        for text in ["", "4,", "audio", "-1", "4 27"] {
            assert!(matches!(parse_groups(text), Err(CliError::Usage(_))), "{text:?}");
        }
        assert_eq!((format_groups(&[4, 27]), format_groups(&[])), ("4,27".to_owned(), "-".to_owned()));
    }
}
