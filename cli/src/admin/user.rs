//! `ashlar admin user`: manages the cluster's users, which access keys follow.

mod logins;
pub(super) mod transfer;

use std::path::PathBuf;

use client::{Account, AccountSource, Client, Config, DirectoryLookup, Subject, User, UserChange};
use serde::Serialize;

use self::transfer::{SourceKind, SubjectJson};
use super::{s3_policy, with_user_name};
use crate::base::accounts;
use crate::base::exit::{self, CliError};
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
        /// Replace the user's own policies for S3; none clears them
        #[arg(long, value_name = "NAME,..|none")]
        policies: Option<String>,
        /// Whether the user has only what policies allow, and no interface but S3
        #[arg(long, value_name = "true|false", hide_possible_values = true)]
        s3_only: Option<bool>,
    },
    /// Give a user another name; keys and logins stay valid, and the old name stays reserved
    Rename {
        /// Current name
        name: String,
        /// New name
        new_name: String,
    },
    /// Let other users have a name that a renamed user reserves
    Release {
        /// Former name
        name: String,
    },
    /// Make users follow the directory, with the user IDs that they have
    Adopt {
        /// User names, which the directory must list
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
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
    /// Let a subject of an identity provider sign in as a user
    Trust(SubjectArgs),
    /// Stop a subject from signing in as a user, and log the user out
    Distrust(SubjectArgs),
    /// List the valid logins of a user
    Logins {
        /// User name
        name: String,
        /// Print a JSON array
        #[arg(long)]
        json: bool,
    },
    /// End all logins and temporary credentials of a user; access keys stay valid
    Logout {
        /// User name
        name: String,
    },
    /// Print all groups and users as JSON lines, for `import` on another cluster
    Export {
        /// Include revocations and the times of changes, so that `import` also updates and removes accounts
        #[arg(long)]
        history: bool,
    },
    /// Add the groups and users of an export, with their IDs; exit code 1 if any conflict with existing ones
    Import {
        /// File that `export` has written, or - for standard input
        file: PathBuf,
    },
}

#[derive(Debug, clap::Args)]
struct SubjectArgs {
    /// User name
    name: String,
    /// Name of the provider in the configuration of the namenodes
    #[arg(long)]
    provider: String,
    /// The claim `sub` of its tokens, such as system:serviceaccount:jobs:spark
    #[arg(long, allow_hyphen_values = true)]
    subject: String,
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
    departed: bool,
    source: SourceKind,
    provider: Option<String>,
    subjects: Vec<SubjectJson>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    former_names: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    policies: Vec<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    s3_only: bool,
    /// The IDs of the user's access keys. Only `user show` fills this in.
    #[serde(skip_serializing_if = "Option::is_none")]
    access_keys: Option<Vec<String>>,
}

impl UserJson {
    fn new(account: &Account) -> Self {
        let (source, provider) = SourceKind::of(&account.source);
        Self {
            name: account.name.clone(),
            uid: account.user.uid,
            gid: account.user.gid,
            groups: account.user.groups.clone(),
            disabled: account.disabled,
            created: rfc3339(account.created),
            departed: account.departed,
            source,
            provider,
            subjects: account.subjects.iter().map(SubjectJson::from).collect(),
            former_names: account.former_names.clone(),
            policies: account.policies().to_vec(),
            s3_only: account.is_s3_only(),
            access_keys: None,
        }
    }
}

pub(crate) async fn run(config: Config, args: UserArgs) -> Result<(), CliError> {
    session::run(config.clone(), async |client| execute(client, &config, args.command).await).await
}

async fn execute(client: &Client, config: &Config, command: UserCommand) -> Result<(), CliError> {
    let disable = |disabled| UserChange { disabled: Some(disabled), ..UserChange::default() };
    match command {
        UserCommand::Add { name, uid, gid, groups } => {
            client.add_user(&name, &User { uid, gid: gid.unwrap_or(uid), groups }).await?;
        }
        UserCommand::Ls { json } => list(&client.accounts().await?, json)?,
        UserCommand::Show { name, json } => show(client, &name, json).await?,
        UserCommand::Set { name, uid, gid, groups, policies, s3_only } => {
            let change =
                UserChange { uid, gid, groups: groups.as_deref().map(parse_groups).transpose()?, disabled: None };
            if policies.is_some() || s3_only.is_some() {
                client.check_policy_support().await?;
                find(client, &name).await?;
                let policies = policies.as_deref().map(s3_policy::names);
                with_user_name(client.admin(), config).set_user_rights(&name, policies, s3_only).await?;
            } else if change == UserChange::default() {
                let message = "nothing to change; pass --uid, --gid, --groups, --policies or --s3-only";
                return Err(CliError::Usage(message.to_owned()));
            }
            if change != UserChange::default() {
                client.change_user(&name, change).await?;
            }
        }
        UserCommand::Rename { name, new_name } => {
            client.rename_user(&name, &new_name).await?;
            if client
                .account(&new_name)
                .await?
                .is_some_and(|account| account.source == AccountSource::Directory && !account.departed)
            {
                exit::print_error(
                    "warning: this user follows the directory, whose next refresh may restore the name that it lists",
                );
            }
        }
        UserCommand::Release { name } => client.release_user_name(&name).await?,
        UserCommand::Adopt { names } => {
            let admin = with_user_name(client.admin(), config);
            let mut result = Ok(());
            for name in names {
                if let Err(error) = admin.adopt_user(&name).await {
                    exit::print_error(&error.to_string());
                    result = Err(CliError::Reported);
                }
            }
            return result;
        }
        UserCommand::Logins { name, json } => logins::list(client, &name, json).await?,
        UserCommand::Disable { name } => {
            find(client, &name).await?;
            client.change_user(&name, disable(true)).await?;
        }
        UserCommand::Enable { name } => client.change_user(&name, disable(false)).await?,
        UserCommand::Rm { name, with_keys } => client.remove_user(&name, with_keys).await?,
        UserCommand::Trust(SubjectArgs { name, provider, subject }) => {
            find(client, &name).await?;
            client.trust_subject(&name, &Subject { provider: provider.clone(), id: subject }).await?;
            warn_unless_configured(client, &provider).await;
        }
        UserCommand::Distrust(SubjectArgs { name, provider, subject }) => {
            client.distrust_subject(&name, &Subject { provider, id: subject }).await?;
        }
        UserCommand::Logout { name } => client.sign_out_user(&name).await?,
        UserCommand::Export { history } => transfer::export(client, history).await?,
        UserCommand::Import { file } => {
            transfer::import(client, &with_user_name(client.admin(), config), &file).await?
        }
    }
    Ok(())
}

/// Returns a user of the cluster, after importing it from the directory if that is necessary.
async fn find(client: &Client, name: &str) -> Result<Option<Account>, CliError> {
    if let Some(account) = client.account(name).await? {
        return Ok(Some(account));
    }
    Ok(match client.find_user_in_directory(name).await? {
        DirectoryLookup::Found(account) => Some(account),
        DirectoryLookup::Absent | DirectoryLookup::NoDirectory => None,
    })
}

/// Warns of a misspelled provider. It is not an error, because the provider may be configured later.
async fn warn_unless_configured(client: &Client, name: &str) {
    if client.identity_providers().await.is_ok_and(|providers| providers.iter().all(|provider| provider.name != name)) {
        exit::print_error(&format!(
            "warning: the namenodes have no provider {name:?}, so its subjects cannot sign in yet"
        ));
    }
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

fn format_subjects(subjects: &[Subject]) -> String {
    match subjects {
        [] => "-".to_owned(),
        _ => subjects.iter().map(Subject::to_string).collect::<Vec<_>>().join(","),
    }
}

const fn state(account: &Account) -> &'static str {
    match account {
        Account { departed: true, .. } => "departed",
        Account { disabled: true, .. } => "disabled",
        _ => "enabled",
    }
}

/// Returns whether the output has a source and subjects. Without single sign-on, it keeps its stable form.
fn uses_sign_on(account: &Account) -> bool {
    account.source != AccountSource::Operator || !account.subjects.is_empty()
}

fn list(users: &[Account], json: bool) -> Result<(), CliError> {
    let mut out = CommandOutput::stdout();
    if json {
        out.json(&users.iter().map(UserJson::new).collect::<Vec<_>>())?;
    } else {
        let columns = if users.iter().any(uses_sign_on) { 8 } else { 6 };
        let mut alignments = vec![Align::Left, Align::Right, Align::Right];
        alignments.resize(columns, Align::Left);
        let mut table = Table::new(&alignments);
        table.row(["USER", "UID", "GID", "GROUPS", "STATE", "CREATED", "SOURCE", "SUBJECTS"].into_iter().take(columns));
        for account in users {
            let cells = [
                account.name.clone(),
                account.user.uid.to_string(),
                account.user.gid.to_string(),
                format_groups(&account.user.groups),
                state(account).to_owned(),
                local_minutes(account.created),
                account.source.to_string(),
                format_subjects(&account.subjects),
            ];
            table.row(cells.into_iter().take(columns));
        }
        table.print(&mut out)?;
    }
    out.flush()
}

async fn show(client: &Client, name: &str, json: bool) -> Result<(), CliError> {
    let account = find(client, name).await?;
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
        row("user", account.name.clone());
        row("uid", account.user.uid.to_string());
        row("gid", account.user.gid.to_string());
        row("groups", format_groups(&account.user.groups));
        if let Some(names) = accounts::group_names(client, &account.user).await? {
            row("group names", names);
        }
        if !account.former_names.is_empty() {
            row("former names", account.former_names.join(" "));
        }
        if !account.policies().is_empty() {
            row("policies", account.policies().join(","));
        }
        if account.is_s3_only() {
            row("interfaces", "S3 only".to_owned());
        }
        row("state", state(&account).to_owned());
        row("created", local_minutes(account.created));
        if uses_sign_on(&account) {
            row("source", account.source.to_string());
            row("subjects", format_subjects(&account.subjects));
        }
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
