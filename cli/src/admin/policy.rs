//! `ashlar admin policy`: cluster-wide policies, and per-directory policies for new files.

mod key;

use std::collections::BTreeSet;
use std::time::Duration;

use client::health::{Facts, leader_first};
use client::{Client, Config, DatanodeReport, DirectorySetting, InForce, Liveness, PolicyState, Service, Spread};
use serde::Serialize;
use serde_json::json;
use types::{ByteSize, Path};

use super::admin;
use crate::base::exit::CliError;
use crate::base::output::{Align, CommandOutput, Table, count};
use crate::cluster::remote::{self, RemotePath};
use crate::cluster::session;

/// The default class of a cluster that sets none.
const STANDARD: &str = "STANDARD";

#[derive(Debug, clap::Args)]
#[command(
    after_help = "replication and block_size are the defaults for new files. trash_expiry applies to files removed from now on. \
                  delete_grace applies to files deleted from now on, and also to earlier ones if it is shortened. A policy takes effect \
                  immediately on every namenode and overrides its configuration. With --path, replication, spread, class and key apply to new files \
                  below a directory; for each of them the nearest ancestor that sets it wins. Existing files keep their settings. \
                  Without --path, class applies to all files that name no class, including existing ones, and key is set on /."
)]
pub(crate) struct PolicyArgs {
    #[command(subcommand)]
    command: PolicyCommand,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
#[value(rename_all = "snake_case")]
enum PolicyName {
    /// Number of replicas of a block
    Replication,
    /// Maximum size of a block
    BlockSize,
    /// Time that files stay in the trash
    TrashExpiry,
    /// Time that replicas of permanently deleted files stay on disk
    DeleteGrace,
    /// Placement of replicas across racks, for new files below a directory
    Spread,
    /// Storage class; see `ashlar admin class ls`
    Class,
    /// Encryption key for new files; see `ashlar admin encryption ls`
    Key,
}

#[derive(Debug, clap::Subcommand)]
enum PolicyCommand {
    /// Show the value and the source of every policy
    #[command(visible_alias = "show")]
    Ls {
        /// Show the policies for new files in this directory
        #[arg(long, value_name = "DIR", value_parser = remote::argument())]
        path: Option<RemotePath>,
        /// Print a JSON array
        #[arg(long)]
        json: bool,
    },
    /// Set a policy for the cluster, or for new files below a directory
    Set {
        /// Policy name
        name: PolicyName,
        /// A number, a size such as 128MiB, a duration such as 24h, or the name of a class or key. For spread: two-racks, or spread for one rack per replica
        value: String,
        /// Set replication, spread, class or key for new files below this directory
        #[arg(long, value_name = "DIR", value_parser = remote::argument())]
        path: Option<RemotePath>,
        /// For key: refuse every other key below the directory; --require=false ends that
        #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        require: Option<bool>,
    },
    /// Unset a policy, so that the leader's configuration or a parent directory applies
    Unset {
        /// Policy name
        name: PolicyName,
        /// Unset the policy of this directory
        #[arg(long, value_name = "DIR", value_parser = remote::argument())]
        path: Option<RemotePath>,
    },
}

impl PolicyName {
    const fn as_str(self) -> &'static str {
        match self {
            Self::Replication => "replication",
            Self::BlockSize => "block_size",
            Self::TrashExpiry => "trash_expiry",
            Self::DeleteGrace => "delete_grace",
            Self::Spread => "spread",
            Self::Class => "class",
            Self::Key => "key",
        }
    }

    /// Parses a cluster-wide value into a count, bytes or nanoseconds.
    fn parse_value(self, text: &str) -> Result<u64, CliError> {
        let invalid_value = |expected: &str| CliError::Usage(format!("{}: {text:?} is not {expected}", self.as_str()));
        match self {
            Self::Replication => text.parse().map_err(|_| invalid_value("a number such as 3")),
            Self::BlockSize => {
                text.parse::<ByteSize>().map(ByteSize::get).map_err(|_| invalid_value("a size such as 128MiB"))
            }
            Self::TrashExpiry | Self::DeleteGrace => {
                let time = types::duration::parse(text);
                let time = time.map_err(|error| CliError::Usage(format!("{}: {error}", self.as_str())))?;
                u64::try_from(time.as_nanos()).map_err(|_| invalid_value("a shorter duration"))
            }
            Self::Spread => Err(self.wrong_scope_error()),
            Self::Class | Self::Key => unreachable!("classes and keys are set by name"),
        }
    }

    /// Parses the value of a per-directory policy. `None` unsets it.
    fn parse_setting(self, text: Option<&str>) -> Result<DirectorySetting, CliError> {
        let invalid_value = |reason: &dyn std::fmt::Display| CliError::Usage(format!("{}: {reason}", self.as_str()));
        match self {
            Self::Replication => {
                let count = text.map(|text| {
                    text.parse().map_err(|_| invalid_value(&format!("{text:?} is not a number such as 3")))
                });
                match count.transpose()? {
                    Some(0) => Err(invalid_value(
                        &"a file needs at least one replica; unset the value to inherit it from the parent directories",
                    )),
                    count => Ok(DirectorySetting::Replication(count)),
                }
            }
            Self::Spread => {
                let spread = text.map(|text| text.parse::<Spread>().map_err(|error| invalid_value(&error)));
                Ok(DirectorySetting::Spread(spread.transpose()?))
            }
            Self::BlockSize | Self::TrashExpiry | Self::DeleteGrace => Err(self.wrong_scope_error()),
            Self::Class | Self::Key => unreachable!("classes and keys are set by name"),
        }
    }

    fn wrong_scope_error(self) -> CliError {
        CliError::Usage(match self {
            Self::Spread => {
                "spread: the cluster-wide setting is `placement` in the configuration of the namenodes; or \
                 select a directory with --path"
                    .to_owned()
            }
            _ => {
                format!(
                    "{}: this is a cluster-wide setting; directories only have replication, spread, class and key",
                    self.as_str()
                )
            }
        })
    }
}

/// Formats the value of a policy for display.
fn format_value(name: &str, value: u64) -> String {
    match name {
        "block_size" => ByteSize::new(value).human(),
        "safe_mode" if value == 0 => "off".to_owned(),
        "safe_mode" => "on".to_owned(),
        "trash_expiry" | "delete_grace" => humantime::format_duration(Duration::from_nanos(value)).to_string(),
        _ => value.to_string(),
    }
}

/// The `--json` output of a cluster-wide policy. Its keys are a stable interface.
#[derive(Debug, Serialize)]
struct ClusterPolicyJson<'a> {
    name: &'a str,
    /// The effective value. Sizes are in bytes and durations in nanoseconds.
    value: u64,
    set: Option<u64>,
    configured: u64,
}

impl<'a> ClusterPolicyJson<'a> {
    fn new(PolicyState { name, set, configured }: &'a PolicyState) -> Self {
        Self { name, value: set.unwrap_or(*configured), set: *set, configured: *configured }
    }
}

/// The `--json` output of a directory's effective policy. Its keys are a stable interface.
#[derive(Debug, Serialize)]
struct DirectoryPolicyJson {
    name: &'static str,
    value: Option<String>,
    /// The directory that sets the value, or `None` for the cluster default.
    from: Option<String>,
}

pub(crate) async fn run(config: Config, args: PolicyArgs) -> Result<(), CliError> {
    match args.command {
        PolicyCommand::Ls { path: Some(path), json } => {
            session::run(config, async move |client| list_directory_policies(client, &path.path, json).await).await
        }
        PolicyCommand::Set { name, require: Some(_), .. } if name != PolicyName::Key => {
            Err(CliError::Usage("--require applies only to the policy key".to_owned()))
        }
        PolicyCommand::Set { name: PolicyName::Class, value, path, .. } => set_class(config, Some(&value), path).await,
        PolicyCommand::Unset { name: PolicyName::Class, path } => set_class(config, None, path).await,
        PolicyCommand::Set { name: PolicyName::Key, value, path, require } => {
            key::set(config, &value, path, require).await
        }
        PolicyCommand::Unset { name: PolicyName::Key, path } => key::unset(config, path).await,
        PolicyCommand::Set { name, value, path: Some(path), .. } => {
            let setting = name.parse_setting(Some(&value))?;
            session::run(config, async move |client| set_directory_policy(client, name, &path.path, setting).await)
                .await
        }
        PolicyCommand::Unset { name, path: Some(path) } => {
            let setting = name.parse_setting(None)?;
            session::run(config, async move |client| set_directory_policy(client, name, &path.path, setting).await)
                .await
        }
        command => session::until_interrupted(run_cluster_wide(config, command)).await,
    }
}

async fn set_class(config: Config, class: Option<&str>, directory: Option<RemotePath>) -> Result<(), CliError> {
    let class_name = class.map(str::to_ascii_uppercase);
    let message = match directory {
        Some(RemotePath { path, .. }) => {
            session::run(config, async |client| Ok(client.set_directory_class(&path, class).await?)).await?;
            class_name.map_or(format!("{path} no longer sets class"), |class| {
                format!("class is {class} for new files below {path}")
            })
        }
        None => {
            session::until_interrupted(async { Ok(admin(&config).set_default_class(class).await?) }).await?;
            format!("class is {} for all files that name no class", class_name.as_deref().unwrap_or(STANDARD))
        }
    };
    let mut out = CommandOutput::stdout();
    out.line(message)?;
    out.flush()
}

/// Returns the encryption key of the whole cluster, which is that of its root.
async fn root_key(config: Config) -> Result<Option<String>, CliError> {
    let client = Client::connect(config).await?;
    let key = if client.may_encrypt() { client.directory_key(&Path::root()).await } else { Ok(None) };
    client.close().await?;
    Ok(key?.map(|(key, _)| key))
}

async fn list_directory_policies(client: &Client, path: &Path, json: bool) -> Result<(), CliError> {
    let InForce { replication, spread } = client.directory_policy(path).await?;
    let defaults = client.defaults();
    let row = |name, inherited: Option<(String, Path)>, default: Option<String>| match inherited {
        Some((value, from)) => DirectoryPolicyJson { name, value: Some(value), from: Some(from.to_string()) },
        None => DirectoryPolicyJson { name, value: default, from: None },
    };
    let replication = replication.map(|(count, from)| (count.to_string(), from));
    let spread = spread.map(|(spread, from)| (spread.to_string(), from));
    let mut rows = vec![
        row("replication", replication, Some(defaults.replication.to_string())),
        row("spread", spread, defaults.spread.map(|spread| spread.to_string())),
        row("class", client.directory_class(path).await?, Some(client.admin().storage_classes().await?.default)),
    ];
    if client.may_encrypt() {
        rows.push(row("key", client.directory_key(path).await?, None));
        rows.extend(client.required_key(path).await?.map(|required| row("required_key", Some(required), None)));
    }
    let mut out = CommandOutput::stdout();
    if json {
        out.json(&rows)?;
    } else {
        let mut table = Table::new(&[Align::Left, Align::Left, Align::Left]);
        table.row(["POLICY", "VALUE", "ORIGIN"]);
        for DirectoryPolicyJson { name, value, from } in rows {
            let value = value.unwrap_or_else(|| "-".to_owned());
            table.row([name.to_owned(), value, from.unwrap_or_else(|| "the cluster".to_owned())]);
        }
        table.print(&mut out)?;
    }
    out.flush()
}

async fn set_directory_policy(
    client: &Client,
    name: PolicyName,
    path: &Path,
    setting: DirectorySetting,
) -> Result<(), CliError> {
    client.set_directory_policy(path, setting).await?;
    let name = name.as_str();
    let message = match setting {
        DirectorySetting::Replication(Some(count)) => format!("{name} is {count} for new files below {path}"),
        DirectorySetting::Spread(Some(spread)) => format!("{name} is {spread} for new files below {path}"),
        DirectorySetting::Replication(None) | DirectorySetting::Spread(None) => {
            format!("{path} no longer sets {name}")
        }
    };
    let mut out = CommandOutput::stdout();
    out.line(message)?;
    let InForce { replication, spread } = client.directory_policy(path).await?;
    let defaults = client.defaults();
    let replication = replication.map_or(defaults.replication, |(count, _)| count);
    let spread = spread.map(|(spread, _)| spread).or(defaults.spread);
    if let Some(note) = placement_warning(replication, spread, &client.admin().report().await?) {
        out.line(note)?;
    }
    out.flush()
}

/// Returns a warning if too few hosts or racks are in service to satisfy the policy.
fn placement_warning(replication: u8, spread: Option<Spread>, datanodes: &[DatanodeReport]) -> Option<String> {
    let is_usable =
        |datanode: &&DatanodeReport| datanode.service == Service::InService && datanode.liveness != Liveness::Dead;
    let count_distinct = |value: fn(&DatanodeReport) -> &str| {
        datanodes.iter().filter(is_usable).map(value).collect::<BTreeSet<&str>>().len()
    };
    let hosts = count_distinct(|datanode| &datanode.host);
    let racks = count_distinct(|datanode| &datanode.rack);
    let replicas = usize::from(replication);
    let required_racks = match spread {
        Some(Spread::Wide) => replicas,
        Some(Spread::TwoRacks) => replicas.min(2),
        None => 0,
    };
    if hosts < replicas {
        let hosts = count(hosts as u64, "host has", "hosts have");
        return Some(format!("note: only {hosts} datanodes in service, for {replicas} replicas: add datanodes"));
    }
    (racks < required_racks).then(|| {
        let racks = count(racks as u64, "rack has", "racks have");
        format!(
            "note: only {racks} datanodes in service, and {required_racks} are requested: \
             replicas share racks until there are more"
        )
    })
}

async fn run_cluster_wide(config: Config, command: PolicyCommand) -> Result<(), CliError> {
    let leader = Facts::ask_namenodes(&config).await.leader_address();
    let has_leader = leader.is_some();
    let config = leader_first(&config, leader);
    let admin = admin(&config);
    let mut out = CommandOutput::stdout();
    match command {
        PolicyCommand::Ls { json, .. } => {
            let policies = admin.policies().await?;
            let class = admin.storage_classes().await?.default;
            // Only a leader can report it, and the other policies are also shown without one.
            let key = if has_leader { root_key(config).await? } else { None };
            if json {
                // The value is not a number, so include it only if it is set: existing scripts expect numbers.
                let class = (class != STANDARD)
                    .then(|| json!({"name": "class", "value": class, "set": class, "configured": STANDARD}));
                out.json(
                    &policies
                        .iter()
                        .map(|policy| json!(ClusterPolicyJson::new(policy)))
                        .chain(class)
                        .chain(key.map(|key| json!({"name": "key", "value": key, "set": key, "configured": null})))
                        .collect::<Vec<_>>(),
                )?;
            } else {
                let mut table = Table::new(&[Align::Left, Align::Left, Align::Left]);
                table.row(["POLICY", "VALUE", "ORIGIN"]);
                for policy in &policies {
                    let origin = if policy.set.is_some() { "the cluster" } else { "the configuration of the leader" };
                    let value = policy.set.unwrap_or(policy.configured);
                    table.row([policy.name.clone(), format_value(&policy.name, value), origin.to_owned()]);
                }
                table.row(["class", &class, if class == STANDARD { "built in" } else { "the cluster" }]);
                if let Some(key) = &key {
                    table.row(["key", key, "the cluster"]);
                }
                table.print(&mut out)?;
            }
        }
        PolicyCommand::Set { name, value, .. } => {
            let value = name.parse_value(&value)?;
            admin.set_policy(name.as_str(), Some(value)).await?;
            out.line(format!("{} is {} for the whole cluster", name.as_str(), format_value(name.as_str(), value)))?;
            if name == PolicyName::Replication
                && let Some(note) =
                    placement_warning(u8::try_from(value).unwrap_or(u8::MAX), None, &admin.report().await?)
            {
                out.line(note)?;
            }
        }
        PolicyCommand::Unset { name: PolicyName::Spread, .. } => return Err(PolicyName::Spread.wrong_scope_error()),
        PolicyCommand::Unset { name, .. } => {
            admin.set_policy(name.as_str(), None).await?;
            out.line(format!("{} is taken from the configuration of the leader", name.as_str()))?;
        }
    }
    out.flush()
}

#[cfg(test)]
mod tests {
    use client::health::sample::healthy;

    use super::*;

    #[test]
    fn shortfall_reports_missing_hosts_and_racks() {
        let mut datanodes = healthy().datanodes.expect("the sample has datanodes");
        let warning = |replicas, spread, datanodes: &[DatanodeReport]| placement_warning(replicas, spread, datanodes);
        assert_eq!(warning(3, None, &datanodes), None);
        assert!(warning(4, None, &datanodes).is_some_and(|note| note.contains("only 3 hosts have datanodes")));
        datanodes[0].rack = "r2".to_owned();
        assert_eq!(warning(3, Some(Spread::TwoRacks), &datanodes), None);
        assert!(warning(3, Some(Spread::Wide), &datanodes).is_some_and(|note| note.contains("only 2 racks have")));
        datanodes[0].service = Service::Decommissioning;
        assert!(warning(2, Some(Spread::TwoRacks), &datanodes).is_some_and(|note| note.contains("only 1 rack has")));
    }

    #[test]
    fn values_are_parsed_and_formatted_by_policy() {
        let parse_value = |name: PolicyName, text: &str| name.parse_value(text).ok();
        assert_eq!(parse_value(PolicyName::Replication, "3"), Some(3));
        assert_eq!(parse_value(PolicyName::BlockSize, "1MiB"), Some(1 << 20));
        assert_eq!(parse_value(PolicyName::TrashExpiry, "2h"), Some(7_200_000_000_000));
        assert_eq!(parse_value(PolicyName::TrashExpiry, "0s"), Some(0));
        for (name, text) in
            [(PolicyName::Replication, "3MiB"), (PolicyName::BlockSize, "2h"), (PolicyName::DeleteGrace, "3")]
        {
            assert_eq!(parse_value(name, text), None, "{text}");
        }
        let is_usage_error = |result: Result<DirectorySetting, CliError>| matches!(result, Err(CliError::Usage(_)));
        let parse_setting = |name: PolicyName, text| name.parse_setting(text).ok();
        assert_eq!(parse_setting(PolicyName::Replication, Some("2")), Some(DirectorySetting::Replication(Some(2))));
        assert_eq!(
            parse_setting(PolicyName::Spread, Some("spread")),
            Some(DirectorySetting::Spread(Some(Spread::Wide)))
        );
        assert_eq!(parse_setting(PolicyName::Spread, None), Some(DirectorySetting::Spread(None)));
        for (name, text) in
            [(PolicyName::Replication, "0"), (PolicyName::Replication, "256"), (PolicyName::Spread, "wide")]
        {
            assert!(is_usage_error(name.parse_setting(Some(text))), "{text}");
        }
        assert!(
            is_usage_error(PolicyName::BlockSize.parse_setting(Some("1MiB")))
                && is_usage_error(PolicyName::DeleteGrace.parse_setting(None))
        );
        assert!(matches!(PolicyName::Spread.parse_value("spread"), Err(CliError::Usage(_))));
        assert_eq!(format_value("trash_expiry", 7_200_000_000_000), "2h");
        assert_eq!(
            (format_value("replication", 3), format_value("block_size", 1 << 20)),
            ("3".to_owned(), "1.00MiB".to_owned())
        );
    }
}
