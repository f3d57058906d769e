//! `ashlar admin policy`: values for the whole cluster, and for what is made below a directory.

use std::collections::BTreeSet;
use std::time::Duration;

use client::health::{Facts, leader_first};
use client::{Client, Config, DatanodeReport, DirectorySetting, InForce, Liveness, PolicyState, Service, Spread};
use serde::Serialize;
use serde_json::json;
use types::{ByteSize, Path};

use super::admin;
use crate::base::exit::Failure;
use crate::base::output::{Align, Output, Table, count};
use crate::cluster::remote::{self, RemotePath};
use crate::cluster::session;

/// The default class of a cluster that sets none.
const STANDARD: &str = "STANDARD";

#[derive(Debug, clap::Args)]
#[command(
    after_help = "replication and block_size are the defaults for new files. trash_expiry applies to files removed from now on. \
                  delete_grace applies to files deleted from now on, and also to earlier ones if it is shortened. A policy takes effect \
                  immediately on every namenode and overrides its configuration. With --path, replication, spread and class apply to new files \
                  below a directory; for each of them the nearest ancestor that sets it wins. Existing files keep their settings. \
                  Without --path, class applies to all files that name no class, including existing ones."
)]
pub(crate) struct PolicyArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
#[value(rename_all = "snake_case")]
enum Name {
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
}

#[derive(Debug, clap::Subcommand)]
enum Command {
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
        name: Name,
        /// A number, a size such as 128MiB, a duration such as 24h, or the name of a class. For spread: two-racks, or spread for one rack per replica
        value: String,
        /// Set replication, spread or class for new files below this directory
        #[arg(long, value_name = "DIR", value_parser = remote::argument())]
        path: Option<RemotePath>,
    },
    /// Unset a policy, so that the leader's configuration or a parent directory applies
    Unset {
        /// Policy name
        name: Name,
        /// Unset the policy of this directory
        #[arg(long, value_name = "DIR", value_parser = remote::argument())]
        path: Option<RemotePath>,
    },
}

impl Name {
    const fn text(self) -> &'static str {
        match self {
            Self::Replication => "replication",
            Self::BlockSize => "block_size",
            Self::TrashExpiry => "trash_expiry",
            Self::DeleteGrace => "delete_grace",
            Self::Spread => "spread",
            Self::Class => "class",
        }
    }

    fn read(self, text: &str) -> Result<u64, Failure> {
        let wrong = |what: &str| Failure::Usage(format!("{}: {text:?} is not {what}", self.text()));
        match self {
            Self::Replication => text.parse().map_err(|_| wrong("a number such as 3")),
            Self::BlockSize => text.parse::<ByteSize>().map(ByteSize::get).map_err(|_| wrong("a size such as 128MiB")),
            Self::TrashExpiry | Self::DeleteGrace => {
                let time = types::duration::parse(text);
                let time = time.map_err(|error| Failure::Usage(format!("{}: {error}", self.text())))?;
                u64::try_from(time.as_nanos()).map_err(|_| wrong("a shorter duration"))
            }
            Self::Spread => Err(self.only_elsewhere()),
            Self::Class => unreachable!("a class is set by name"),
        }
    }

    /// As a directory may have it.
    fn setting(self, text: Option<&str>) -> Result<DirectorySetting, Failure> {
        let wrong = |what: &dyn std::fmt::Display| Failure::Usage(format!("{}: {what}", self.text()));
        match self {
            Self::Replication => {
                let count =
                    text.map(|text| text.parse().map_err(|_| wrong(&format!("{text:?} is not a number such as 3"))));
                match count.transpose()? {
                    Some(0) => Err(wrong(
                        &"a file needs at least one replica; unset the value to inherit it from the parent directories",
                    )),
                    count => Ok(DirectorySetting::Replication(count)),
                }
            }
            Self::Spread => {
                let spread = text.map(|text| text.parse::<Spread>().map_err(|error| wrong(&error)));
                Ok(DirectorySetting::Spread(spread.transpose()?))
            }
            Self::BlockSize | Self::TrashExpiry | Self::DeleteGrace => Err(self.only_elsewhere()),
            Self::Class => unreachable!("a class is set by name"),
        }
    }

    fn only_elsewhere(self) -> Failure {
        Failure::Usage(match self {
            Self::Spread => {
                "spread: the cluster-wide setting is `placement` in the configuration of the namenodes; or \
                 select a directory with --path"
                    .to_owned()
            }
            _ => {
                format!(
                    "{}: this is a cluster-wide setting; directories only have replication, spread and class",
                    self.text()
                )
            }
        })
    }
}

/// A value as people read it.
fn show(name: &str, value: u64) -> String {
    match name {
        "block_size" => ByteSize::new(value).human(),
        "safe_mode" if value == 0 => "off".to_owned(),
        "safe_mode" => "on".to_owned(),
        "trash_expiry" | "delete_grace" => humantime::format_duration(Duration::from_nanos(value)).to_string(),
        _ => value.to_string(),
    }
}

/// The keys are an interface.
#[derive(Debug, Serialize)]
struct Shown<'a> {
    name: &'a str,
    /// What holds: bytes, or nanoseconds.
    value: u64,
    set: Option<u64>,
    configured: u64,
}

impl<'a> Shown<'a> {
    fn of(PolicyState { name, set, configured }: &'a PolicyState) -> Self {
        Self { name, value: set.unwrap_or(*configured), set: *set, configured: *configured }
    }
}

/// What holds in a directory. The keys are an interface.
#[derive(Debug, Serialize)]
struct OfDirectory {
    name: &'static str,
    value: Option<String>,
    /// The directory that says so, if one does.
    from: Option<String>,
}

pub(crate) async fn run(config: Config, args: PolicyArgs) -> Result<(), Failure> {
    match args.command {
        Command::Ls { path: Some(path), json } => {
            session::run(config, async move |client| list(client, &path.path, json).await).await
        }
        Command::Set { name: Name::Class, value, path } => set_class(config, Some(&value), path).await,
        Command::Unset { name: Name::Class, path } => set_class(config, None, path).await,
        Command::Set { name, value, path: Some(path) } => {
            let setting = name.setting(Some(&value))?;
            session::run(config, async move |client| set(client, name, &path.path, setting).await).await
        }
        Command::Unset { name, path: Some(path) } => {
            let setting = name.setting(None)?;
            session::run(config, async move |client| set(client, name, &path.path, setting).await).await
        }
        command => session::until_interrupted(of_cluster(config, command)).await,
    }
}

async fn set_class(config: Config, class: Option<&str>, directory: Option<RemotePath>) -> Result<(), Failure> {
    let upper = class.map(str::to_ascii_uppercase);
    let message = match directory {
        Some(RemotePath { path, .. }) => {
            session::run(config, async |client| Ok(client.set_directory_class(&path, class).await?)).await?;
            upper.map_or(format!("{path} no longer sets class"), |class| {
                format!("class is {class} for new files below {path}")
            })
        }
        None => {
            session::until_interrupted(async { Ok(admin(&config).set_default_class(class).await?) }).await?;
            format!("class is {} for all files that name no class", upper.as_deref().unwrap_or(STANDARD))
        }
    };
    let mut out = Output::stdout();
    out.line(message)?;
    out.flush()
}

async fn list(client: &Client, path: &Path, json: bool) -> Result<(), Failure> {
    let InForce { replication, spread } = client.directory_policy(path).await?;
    let defaults = client.defaults();
    let row = |name, said: Option<(String, Path)>, default: Option<String>| match said {
        Some((value, from)) => OfDirectory { name, value: Some(value), from: Some(from.to_string()) },
        None => OfDirectory { name, value: default, from: None },
    };
    let replication = replication.map(|(count, from)| (count.to_string(), from));
    let spread = spread.map(|(spread, from)| (spread.to_string(), from));
    let rows = [
        row("replication", replication, Some(defaults.replication.to_string())),
        row("spread", spread, defaults.spread.map(|spread| spread.to_string())),
        row("class", client.directory_class(path).await?, Some(client.admin().storage_classes().await?.default)),
    ];
    let mut out = Output::stdout();
    if json {
        out.json(&rows)?;
    } else {
        let mut table = Table::new(&[Align::Left, Align::Left, Align::Left]);
        table.row(["POLICY", "VALUE", "ORIGIN"]);
        for OfDirectory { name, value, from } in rows {
            let value = value.unwrap_or_else(|| "-".to_owned());
            table.row([name.to_owned(), value, from.unwrap_or_else(|| "the cluster".to_owned())]);
        }
        table.print(&mut out)?;
    }
    out.flush()
}

async fn set(client: &Client, name: Name, path: &Path, setting: DirectorySetting) -> Result<(), Failure> {
    client.set_directory_policy(path, setting).await?;
    let name = name.text();
    let said = match setting {
        DirectorySetting::Replication(Some(count)) => format!("{name} is {count} for new files below {path}"),
        DirectorySetting::Spread(Some(spread)) => format!("{name} is {spread} for new files below {path}"),
        DirectorySetting::Replication(None) | DirectorySetting::Spread(None) => {
            format!("{path} no longer sets {name}")
        }
    };
    let mut out = Output::stdout();
    out.line(said)?;
    let InForce { replication, spread } = client.directory_policy(path).await?;
    let defaults = client.defaults();
    let replication = replication.map_or(defaults.replication, |(count, _)| count);
    let spread = spread.map(|(spread, _)| spread).or(defaults.spread);
    if let Some(note) = shortfall(replication, spread, &client.admin().report().await?) {
        out.line(note)?;
    }
    out.flush()
}

/// What the present datanodes cannot do of a policy.
fn shortfall(replication: u8, spread: Option<Spread>, datanodes: &[DatanodeReport]) -> Option<String> {
    let takes_part =
        |datanode: &&DatanodeReport| datanode.service == Service::InService && datanode.liveness != Liveness::Dead;
    let different = |value: fn(&DatanodeReport) -> &str| {
        datanodes.iter().filter(takes_part).map(value).collect::<BTreeSet<&str>>().len()
    };
    let hosts = different(|datanode| &datanode.host);
    let racks = different(|datanode| &datanode.rack);
    let replicas = usize::from(replication);
    let wanted_racks = match spread {
        Some(Spread::Wide) => replicas,
        Some(Spread::TwoRacks) => replicas.min(2),
        None => 0,
    };
    if hosts < replicas {
        let hosts = count(hosts as u64, "host has", "hosts have");
        return Some(format!("note: only {hosts} datanodes in service, for {replicas} replicas: add datanodes"));
    }
    (racks < wanted_racks).then(|| {
        let racks = count(racks as u64, "rack has", "racks have");
        format!(
            "note: only {racks} datanodes in service, and {wanted_racks} are wanted: replicas share racks until there are more"
        )
    })
}

async fn of_cluster(config: Config, command: Command) -> Result<(), Failure> {
    let leader = Facts::ask_namenodes(&config).await.leader_address();
    let admin = admin(&leader_first(&config, leader));
    let mut out = Output::stdout();
    match command {
        Command::Ls { json, .. } => {
            let policies = admin.policies().await?;
            let class = admin.storage_classes().await?.default;
            if json {
                // Its value is not a number, so scripts see it only in a cluster that uses it.
                let class = (class != STANDARD)
                    .then(|| json!({"name": "class", "value": class, "set": class, "configured": STANDARD}));
                out.json(&policies.iter().map(|policy| json!(Shown::of(policy))).chain(class).collect::<Vec<_>>())?;
            } else {
                let mut table = Table::new(&[Align::Left, Align::Left, Align::Left]);
                table.row(["POLICY", "VALUE", "ORIGIN"]);
                for policy in &policies {
                    let said = if policy.set.is_some() { "the cluster" } else { "the configuration of the leader" };
                    let value = policy.set.unwrap_or(policy.configured);
                    table.row([policy.name.clone(), show(&policy.name, value), said.to_owned()]);
                }
                table.row(["class", &class, if class == STANDARD { "built in" } else { "the cluster" }]);
                table.print(&mut out)?;
            }
        }
        Command::Set { name, value, .. } => {
            let value = name.read(&value)?;
            admin.set_policy(name.text(), Some(value)).await?;
            out.line(format!("{} is {} for the whole cluster", name.text(), show(name.text(), value)))?;
            if name == Name::Replication
                && let Some(note) = shortfall(u8::try_from(value).unwrap_or(u8::MAX), None, &admin.report().await?)
            {
                out.line(note)?;
            }
        }
        Command::Unset { name: Name::Spread, .. } => return Err(Name::Spread.only_elsewhere()),
        Command::Unset { name, .. } => {
            admin.set_policy(name.text(), None).await?;
            out.line(format!("{} is taken from the configuration of the leader", name.text()))?;
        }
    }
    out.flush()
}

#[cfg(test)]
mod tests {
    use client::health::sample::healthy;

    use super::*;

    #[test]
    fn what_the_datanodes_cannot_do_is_told_at_once() {
        let mut datanodes = healthy().datanodes.expect("they are known");
        let short = |replicas, spread, datanodes: &[DatanodeReport]| shortfall(replicas, spread, datanodes);
        assert_eq!(short(3, None, &datanodes), None);
        assert!(short(4, None, &datanodes).is_some_and(|note| note.contains("only 3 hosts have datanodes")));
        datanodes[0].rack = "r2".to_owned();
        assert_eq!(short(3, Some(Spread::TwoRacks), &datanodes), None);
        assert!(short(3, Some(Spread::Wide), &datanodes).is_some_and(|note| note.contains("only 2 racks have")));
        datanodes[0].service = Service::Decommissioning;
        assert!(short(2, Some(Spread::TwoRacks), &datanodes).is_some_and(|note| note.contains("only 1 rack has")));
    }

    #[test]
    fn values_are_read_as_their_policy_wants_and_shown_so() {
        let read = |name: Name, text: &str| name.read(text).ok();
        assert_eq!(read(Name::Replication, "3"), Some(3));
        assert_eq!(read(Name::BlockSize, "1MiB"), Some(1 << 20));
        assert_eq!(read(Name::TrashExpiry, "2h"), Some(7_200_000_000_000));
        assert_eq!(read(Name::TrashExpiry, "0s"), Some(0));
        for (name, text) in [(Name::Replication, "3MiB"), (Name::BlockSize, "2h"), (Name::DeleteGrace, "3")] {
            assert_eq!(read(name, text), None, "{text}");
        }
        let usage = |result: Result<DirectorySetting, Failure>| matches!(result, Err(Failure::Usage(_)));
        let setting = |name: Name, text| name.setting(text).ok();
        assert_eq!(setting(Name::Replication, Some("2")), Some(DirectorySetting::Replication(Some(2))));
        assert_eq!(setting(Name::Spread, Some("spread")), Some(DirectorySetting::Spread(Some(Spread::Wide))));
        assert_eq!(setting(Name::Spread, None), Some(DirectorySetting::Spread(None)));
        for (name, text) in [(Name::Replication, "0"), (Name::Replication, "256"), (Name::Spread, "wide")] {
            assert!(usage(name.setting(Some(text))), "{text}");
        }
        assert!(usage(Name::BlockSize.setting(Some("1MiB"))) && usage(Name::DeleteGrace.setting(None)));
        assert!(matches!(Name::Spread.read("spread"), Err(Failure::Usage(_))));
        assert_eq!(show("trash_expiry", 7_200_000_000_000), "2h");
        assert_eq!((show("replication", 3), show("block_size", 1 << 20)), ("3".to_owned(), "1.00MiB".to_owned()));
    }
}
