//! `ashlar admin encryption`: manages the named keys of encryption at rest.

mod erasure;
mod uses;

use client::{
    Admin, ChangedEncryptionKey, Config, EncryptionKey, EncryptionKeyChange, EncryptionKeyChoosers, RewrappedKeys,
};
use serde::Serialize;
use types::NodeId;

use super::admin;
use crate::base::accounts;
use crate::base::exit::{CliError, print_error};
use crate::base::output::{Align, CommandOutput, Table, count, local_minutes, print_lines, rfc3339};
use crate::cluster::session;

/// The advice after a change that leaves old secrets in the files of the namenodes.
const PURGE_ADVICE: &str = "to erase the old copies on the namenodes, run: ashlar admin purge-state";

#[derive(Debug, clap::Args)]
#[command(
    after_help = "The namenodes need a master key in [namenode.encryption]. To encrypt the new files of a directory:
  ashlar admin encryption create finance
  ashlar admin policy set key finance --path /finance"
)]
pub(crate) struct EncryptionArgs {
    #[command(subcommand)]
    command: EncryptionCommand,
}

#[derive(Debug, clap::Subcommand)]
enum EncryptionCommand {
    /// Create a key
    Create {
        /// Up to 64 letters, digits, underscores, hyphens and dots
        name: String,
        #[command(flatten)]
        choosers: ChooserArgs,
    },
    /// List the keys
    Ls {
        /// Print a JSON array with one key per line
        #[arg(long)]
        json: bool,
    },
    /// List everything that needs a key, with the versions that it needs
    Uses {
        /// Name of the key
        name: String,
        /// Print a JSON array with one use per line
        #[arg(long)]
        json: bool,
    },
    /// Replace the users who may choose a key; without a flag, only superusers may
    Allow {
        /// Name of the key
        name: String,
        #[command(flatten)]
        choosers: ChooserArgs,
    },
    /// Give a key another name, which requests, policies and mirrors may use
    Alias {
        /// Name of the key
        name: String,
        /// Its other name
        alias: String,
        /// Remove the alias
        #[arg(long)]
        remove: bool,
    },
    /// Add a version of a key for new content; existing content stays readable
    Rotate {
        /// Name of the key
        name: String,
    },
    /// Delete the old versions of a key, if nothing needs them
    Retire {
        /// Name of the key
        name: String,
        /// The lowest version that stays
        #[arg(long, value_name = "VERSION", value_parser = clap::value_parser!(u32).range(2..))]
        below: u32,
        /// Delete them even if that makes content permanently unreadable
        #[arg(long)]
        force: bool,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Wrap all keys with the current master key, so that previous ones can be retired
    Rewrap {
        /// First make every namenode read [namenode.encryption] again, instead of restarting it
        #[arg(long)]
        reload: bool,
    },
    /// Refuse all access to the content under a key
    Disable {
        /// Name of the key
        name: String,
    },
    /// Enable a disabled key
    Enable {
        /// Name of the key
        name: String,
    },
    /// Destroy a disabled key, which makes its content permanently unreadable
    Destroy {
        /// Name of the key
        name: String,
        /// Refuse while anything but snapshots and the trash needs the key
        #[arg(long)]
        if_unused: bool,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
}

#[derive(Debug, clap::Args)]
struct ChooserArgs {
    /// Let this user choose the key for files and directories; can be repeated
    #[arg(long, value_name = "USER")]
    allow_user: Vec<String>,
    /// Let the members of this group choose it; can be repeated
    #[arg(long, value_name = "GROUP")]
    allow_group: Vec<String>,
    /// Let all users choose it
    #[arg(long, conflicts_with_all = ["allow_user", "allow_group"])]
    allow_everyone: bool,
}

impl ChooserArgs {
    async fn resolve(self, config: Config) -> Result<EncryptionKeyChoosers, CliError> {
        let mut choosers = EncryptionKeyChoosers { everyone: self.allow_everyone, ..Default::default() };
        session::run(config, async |client| {
            for user in &self.allow_user {
                choosers.uids.push(accounts::uid(client, user).await?);
            }
            for group in &self.allow_group {
                choosers.gids.push(accounts::gid(client, group).await?);
            }
            accounts::load_names(client, choosers.uids.clone(), choosers.gids.clone()).await
        })
        .await?;
        Ok(choosers)
    }
}

/// A key as `--json` prints it. Its keys are a stable interface.
#[derive(Debug, Serialize)]
struct EncryptionKeyView {
    name: String,
    aliases: Vec<String>,
    id: u32,
    state: &'static str,
    version: Option<u32>,
    first_version: Option<u32>,
    created: String,
    everyone: bool,
    uids: Vec<u32>,
    gids: Vec<u32>,
    master_keys: Vec<String>,
    master_key_versions: Vec<String>,
}

impl EncryptionKeyView {
    fn new(key: &EncryptionKey) -> Self {
        let EncryptionKey { id, name, state, version, choosers, created, master_keys, master_key_versions, .. } =
            key.clone();
        let EncryptionKeyChoosers { everyone, uids, gids } = choosers;
        Self {
            name,
            aliases: key.aliases.clone(),
            id,
            state: state.name(),
            version,
            first_version: version.map(|_| key.first_version),
            created: rfc3339(created),
            everyone,
            uids,
            gids,
            master_keys,
            master_key_versions,
        }
    }
}

pub(crate) async fn run(config: Config, args: EncryptionArgs) -> Result<(), CliError> {
    let admin = admin(&config);
    let (name, change) = match args.command {
        EncryptionCommand::Ls { json } => return list(config, json).await,
        EncryptionCommand::Uses { name, json } => {
            return session::until_interrupted(uses::list(&admin, &name, json)).await;
        }
        EncryptionCommand::Rewrap { reload } => return session::until_interrupted(rewrap(&admin, reload)).await,
        EncryptionCommand::Create { name, choosers } => {
            (name, EncryptionKeyChange::Create(choosers.resolve(config).await?))
        }
        EncryptionCommand::Allow { name, choosers } => {
            (name, EncryptionKeyChange::Allow(choosers.resolve(config).await?))
        }
        EncryptionCommand::Alias { name, alias, remove: false } => (name, EncryptionKeyChange::AddAlias(alias)),
        EncryptionCommand::Alias { name, alias, remove: true } => (name, EncryptionKeyChange::RemoveAlias(alias)),
        EncryptionCommand::Rotate { name } => (name, EncryptionKeyChange::Rotate),
        EncryptionCommand::Disable { name } => (name, EncryptionKeyChange::Disable),
        EncryptionCommand::Enable { name } => (name, EncryptionKeyChange::Enable),
        EncryptionCommand::Destroy { name, if_unused, yes } => {
            erasure::confirm_destruction(&admin, &name, if_unused, yes).await?;
            (name, if if_unused { EncryptionKeyChange::DestroyIfUnused } else { EncryptionKeyChange::Destroy })
        }
        EncryptionCommand::Retire { name, below, force, yes } => {
            erasure::confirm_retirement(&admin, (&name, below), force, yes).await?;
            (name, EncryptionKeyChange::Retire { below, force })
        }
    };
    session::until_interrupted(apply(&admin, &name, change)).await
}

async fn apply(admin: &Admin, name: &str, change: EncryptionKeyChange) -> Result<(), CliError> {
    let ChangedEncryptionKey { key, absent_members, .. } = admin.change_encryption_key(name, change.clone()).await?;
    warn_of_absent(&absent_members);
    let result = match change {
        EncryptionKeyChange::Create(_) => format!("is created; it may be chosen by {}", describe(&key.choosers)),
        EncryptionKeyChange::Allow(_) => format!("may be chosen by {}", describe(&key.choosers)),
        EncryptionKeyChange::AddAlias(alias) => format!("has the alias {alias}"),
        EncryptionKeyChange::RemoveAlias(alias) => format!("has no alias {alias}"),
        EncryptionKeyChange::Rotate => format!("uses version {} for new content", key.version.unwrap_or_default()),
        EncryptionKeyChange::Destroy | EncryptionKeyChange::DestroyIfUnused => {
            print(format!(
                "encryption key {name} is destroyed; earlier backups still contain it, under their master key"
            ))?;
            return print(PURGE_ADVICE.to_owned());
        }
        EncryptionKeyChange::Retire { .. } => {
            let first = key.first_version;
            print(format!("encryption key {name} has no version below {first}; earlier backups still contain those"))?;
            return print(PURGE_ADVICE.to_owned());
        }
        _ => format!("is {}", key.state.name()),
    };
    print(format!("encryption key {name} {result}"))
}

async fn rewrap(admin: &Admin, reloads: bool) -> Result<(), CliError> {
    if reloads {
        admin.reload_master_keys().await?;
    }
    let RewrappedKeys { master_key, versions, absent_members, .. } = admin.rewrap_encryption_keys().await?;
    warn_of_absent(&absent_members);
    print(format!(
        "{} wrapped with the master key {master_key}",
        count(versions, "key version is", "key versions are")
    ))?;
    print("earlier backups still need the previous master key; make a new one before you discard it".to_owned())?;
    print(PURGE_ADVICE.to_owned())
}

async fn list(config: Config, json: bool) -> Result<(), CliError> {
    session::run(config, async |client| {
        let keys = client.admin().encryption_keys().await?;
        let uids = keys.iter().flat_map(|key| key.choosers.uids.clone()).collect();
        let gids = keys.iter().flat_map(|key| key.choosers.gids.clone()).collect();
        accounts::load_names(client, uids, gids).await?;
        print_lines(&keys.iter().map(EncryptionKeyView::new).collect::<Vec<_>>(), json, |_| table(&keys))
    })
    .await
}

fn table(keys: &[EncryptionKey]) -> Table {
    use Align::{Left, Right};
    let mut table = Table::new(&[Left, Left, Right, Left, Left, Left]);
    table.row(["KEY", "STATE", "VERSION", "CREATED", "MASTER KEY", "CHOOSERS"]);
    for key in keys {
        let [version, master_keys, choosers] = match key.version {
            Some(version) => [version.to_string(), key.master_key_versions.join(","), describe(&key.choosers)],
            None => ["-"; 3].map(str::to_owned),
        };
        table.row([
            names(key),
            key.state.name().to_owned(),
            version,
            local_minutes(key.created),
            master_keys,
            choosers,
        ]);
    }
    table
}

fn names(key: &EncryptionKey) -> String {
    match key.aliases.is_empty() {
        true => key.name.clone(),
        false => format!("{} ({})", key.name, key.aliases.join(", ")),
    }
}

fn describe(choosers: &EncryptionKeyChoosers) -> String {
    if choosers.everyone {
        return "everyone".to_owned();
    }
    let users = choosers.uids.iter().map(|uid| format!(", user {}", accounts::user(*uid)));
    let groups = choosers.gids.iter().map(|gid| format!(", group {}", accounts::group(*gid)));
    format!("superusers{}", users.chain(groups).collect::<String>())
}

fn warn_of_absent(members: &[NodeId]) {
    for node in members {
        print_error(&format!("namenode {} is down; it needs the current master key when it returns", node.get()));
    }
}

fn print(line: String) -> Result<(), CliError> {
    let mut out = CommandOutput::stdout();
    out.line(line)?;
    out.flush()
}
