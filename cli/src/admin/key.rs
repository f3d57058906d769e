//! `ashlar admin key`: manages S3 access keys and the key pairs of users.

pub(super) mod client_file;

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::{Duration, SystemTime};

use accounts::{Precedence, ResolvedUser};
use client::objects::{AccessKeyDetails, NewAccessKey};
use client::{Client, Config, KeyOwner, KeyPair, Timestamp, User};
use serde::Serialize;

use self::client_file::PendingClientFile;
use super::secrets_key::SecretsKeyArgs;
use crate::base::accounts::unknown_user;
use crate::base::exit::CliError;
use crate::base::output::{Align, CommandOutput, Table, local_minutes, rfc3339};
use crate::base::text_file;
use crate::cluster::session;
use crate::provision;

#[derive(Debug, clap::Args)]
pub(crate) struct KeyArgs {
    #[command(subcommand)]
    command: KeyCommand,
}

#[derive(Debug, clap::Subcommand)]
enum KeyCommand {
    /// Create or import an access key for a user; the secret is shown only once
    Create(CreateKeyArgs),
    /// List access keys, without their secrets
    Ls {
        /// Print a JSON array
        #[arg(long)]
        json: bool,
    },
    /// Replace or remove the policy of a key
    Set {
        /// Access key ID
        #[arg(value_name = "ID")]
        access_key: String,
        /// File with the new policy, or none
        #[arg(long, value_name = "FILE|none")]
        policy: PathBuf,
    },
    /// Refuse a key that has no key pair, until it is enabled
    Disable {
        /// Access key ID
        #[arg(value_name = "ID")]
        access_key: String,
    },
    /// Enable a disabled key
    Enable {
        /// Access key ID
        #[arg(value_name = "ID")]
        access_key: String,
    },
    /// Revoke an access key and its key pair; gateways reject it within seconds
    Rm {
        /// Access key ID
        #[arg(value_name = "ID")]
        access_key: String,
    },
}

#[derive(Debug, clap::Args)]
struct CreateKeyArgs {
    /// Owner of the key: a cluster user, whose later changes apply to the key; otherwise a local user name or a uid
    #[arg(long, value_name = "NAME|UID")]
    user: String,
    /// Import this access key ID instead of generating one
    #[arg(long, value_name = "ID", requires = "secret_key_stdin")]
    access_key: Option<String>,
    /// Read the secret of the imported key from standard input
    #[arg(long, requires = "access_key")]
    secret_key_stdin: bool,
    /// Also generate a key pair and write a configuration file with it, for commands, mounts and programs that act as the user. Requires a
    /// cluster with keys
    #[arg(long, value_name = "FILE")]
    client_file: Option<PathBuf>,
    /// Other users that the key may act for, as gateways and multi-user mounts do: uids, such as 1000-59999, or all
    #[arg(long, value_name = "UIDS|all", requires = "client_file")]
    acts_for: Option<ActsFor>,
    /// Refuse the key after this time, such as 90d [default: never]
    #[arg(long, value_name = "DURATION", value_parser = parse_lifetime)]
    expires: Option<Duration>,
    /// Limit the key to the S3 requests that the policy in this file allows
    #[arg(long, value_name = "FILE", conflicts_with = "client_file")]
    policy: Option<PathBuf>,
    #[command(flatten)]
    secrets_key: SecretsKeyArgs,
    /// Print a JSON object
    #[arg(long)]
    json: bool,
}

fn parse_lifetime(text: &str) -> Result<Duration, String> {
    let lifetime = types::duration::parse(text).map_err(|error| error.to_string())?;
    if lifetime < Duration::from_secs(1) { Err("the lifetime must be at least 1s".to_owned()) } else { Ok(lifetime) }
}

/// The uid ranges of the users that a key may act for.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct ActsFor(Vec<RangeInclusive<u32>>);

const ALL_UIDS: RangeInclusive<u32> = 0..=u32::MAX;

impl FromStr for ActsFor {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text == "all" {
            return Ok(Self(vec![ALL_UIDS]));
        }
        let parse_range = |part: &str| {
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            let range = first.trim().parse().ok()?..=last.trim().parse().ok()?;
            (!range.is_empty()).then_some(range)
        };
        let ranges = text
            .split(',')
            .map(|part| parse_range(part).ok_or_else(|| format!("{part:?} is not a uid or a range of uids")));
        ranges.collect::<Result<_, _>>().map(Self)
    }
}

/// The `--json` output of a new key. Its keys are a stable interface.
#[derive(Debug, Serialize)]
struct CreatedKeyJson<'a> {
    access_key: &'a str,
    /// The generated secret, or `None` for an imported key.
    secret_key: Option<&'a str>,
    uid: u32,
    /// The cluster user that the key follows.
    user: Option<&'a str>,
    /// The configuration file that was written.
    #[serde(skip_serializing_if = "Option::is_none")]
    client_file: Option<&'a Path>,
}

#[derive(Debug, Serialize)]
struct AccessKeyJson {
    access_key: String,
    uid: u32,
    gid: u32,
    groups: Vec<u32>,
    /// The cluster user that the key follows.
    user: Option<String>,
    disabled: bool,
    #[serde(serialize_with = "as_rfc3339")]
    created: Timestamp,
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "as_optional_rfc3339")]
    expires: Option<Timestamp>,
    #[serde(skip_serializing_if = "Option::is_none")]
    policy: Option<String>,
}

pub(crate) async fn run(config: Config, file: Option<PathBuf>, args: KeyArgs) -> Result<(), CliError> {
    session::run(config, async |client| execute(client, file, args.command).await).await
}

async fn execute(client: &Client, file: Option<PathBuf>, command: KeyCommand) -> Result<(), CliError> {
    match command {
        KeyCommand::Create(args) => create(client, file.as_deref(), args).await,
        KeyCommand::Ls { json } => {
            let keys = client.objects().access_keys_with_details().await?;
            let rows = keys.into_iter().map(|AccessKeyDetails { key, expires, policy, .. }| {
                let User { uid, gid, groups } = key.user;
                let user = key.name;
                let disabled = key.disabled;
                AccessKeyJson {
                    access_key: key.id,
                    uid,
                    gid,
                    groups,
                    user,
                    disabled,
                    created: key.created,
                    expires,
                    policy,
                }
            });
            let rows: Vec<AccessKeyJson> = rows.collect();
            let mut out = CommandOutput::stdout();
            if json {
                out.json(&rows)?
            } else {
                print(&rows, &mut out)?
            }
            out.flush()
        }
        KeyCommand::Set { access_key, policy } => {
            let policy = (policy != Path::new("none")).then(|| text_file::read_policy(&policy));
            let policy = policy.transpose().map_err(CliError::Usage)?;
            change(client, &access_key, |key| key.policy = policy).await
        }
        KeyCommand::Disable { access_key } => change(client, &access_key, |key| key.suspended = true).await,
        KeyCommand::Enable { access_key } => change(client, &access_key, |key| key.suspended = false).await,
        KeyCommand::Rm { access_key } => Ok(client.objects().remove_access_key(&access_key).await?),
    }
}

async fn create(client: &Client, file: Option<&Path>, args: CreateKeyArgs) -> Result<(), CliError> {
    let CreateKeyArgs {
        user,
        access_key,
        secret_key_stdin: _,
        client_file,
        acts_for,
        expires,
        policy,
        secrets_key,
        json,
    } = args;
    let policy = policy.as_deref().map(text_file::read_policy).transpose().map_err(CliError::Usage)?;
    let secret_error = |error: access_keys::SecretError| CliError::Failed(error.to_string());
    let sealing_key = secrets_key.load(client, file).await?;
    let (owner, name) = find_owner(client, &user).await?;
    let (id, secret, is_generated) = match access_key {
        Some(id) => (id, read_secret()?, false),
        None => {
            let (id, secret) = access_keys::generate().map_err(secret_error)?;
            (id, secret.to_string(), true)
        }
    };
    let sealed_secret = sealing_key.seal(&id, &secret).map_err(secret_error)?;
    let key_owner = name.clone().map_or_else(|| KeyOwner::Fixed(owner.clone()), KeyOwner::Named);
    let mut key = NewAccessKey::new(&id, key_owner, sealed_secret);
    let now = Timestamp::EPOCH.saturating_add(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default());
    let expires = expires.map(|lifetime| now.saturating_add(lifetime));
    (key.expires, key.policy) = (expires, policy);
    // Write the file first and publish it last, so that it appears only once the cluster accepts its key.
    let mut pending_file = None;
    if let Some(path) = &client_file {
        let pair = KeyPair::generate();
        pending_file = Some(PendingClientFile::write(path, file, &pair, &id, &owner)?);
        key.key_pair = Some(pair.public());
        ActsFor(key.acts_for) = acts_for.unwrap_or_default();
    }
    client.objects().store_access_key(key).await?;
    pending_file.map(PendingClientFile::publish).transpose()?;
    let secret_key = is_generated.then_some(secret.as_str());
    let mut out = CommandOutput::stdout();
    if json {
        let user = name.as_deref();
        let client_file = client_file.as_deref();
        out.json(&CreatedKeyJson { access_key: &id, secret_key, uid: owner.uid, user, client_file })?;
        return out.flush();
    }
    out.line(format!("access key  {id}"))?;
    if let Some(expires) = expires {
        out.line(format!("expires     {}", local_minutes(expires)))?;
    }
    if let Some(secret) = secret_key {
        out.line(format!("secret key  {secret}"))?;
        out.line("the secret is not shown again")?;
    }
    if let Some(path) = client_file {
        let path = types::shell_word(&path.display().to_string());
        let owner_name = name.unwrap_or_else(|| format!("uid {}", owner.uid));
        out.line(format!("{path} has the only copy of the key pair of {owner_name}; use it like this:"))?;
        out.line(format!("  ASHLAR_CONFIG={path} ashlar fs ls /"))?;
    }
    out.flush()
}

fn as_rfc3339<S: serde::Serializer>(time: &Timestamp, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(&rfc3339(*time))
}

#[expect(clippy::ref_option, reason = "serde passes a reference to the field")]
fn as_optional_rfc3339<S: serde::Serializer>(time: &Option<Timestamp>, serializer: S) -> Result<S::Ok, S::Error> {
    time.map(rfc3339).serialize(serializer)
}

fn print(rows: &[AccessKeyJson], out: &mut CommandOutput) -> Result<(), CliError> {
    // Without a key that expires or has a policy, the output keeps its stable form.
    let needed = |row: &AccessKeyJson| if row.policy.is_some() { 7 } else { 5 + usize::from(row.expires.is_some()) };
    let columns = rows.iter().map(needed).max().unwrap_or(5);
    let mut alignments = vec![Align::Left, Align::Left, Align::Right, Align::Right];
    alignments.resize(columns, Align::Left);
    let mut table = Table::new(&alignments);
    table.row(["ACCESS KEY", "USER", "UID", "GID", "CREATED", "EXPIRES", "POLICY"].into_iter().take(columns));
    for row in rows {
        let created = local_minutes(row.created);
        let user = match &row.user {
            Some(name) if row.disabled => format!("{name} (disabled)"),
            Some(name) => name.clone(),
            None if row.disabled => "- (disabled)".to_owned(),
            None => "-".to_owned(),
        };
        let policy = if row.policy.is_some() { "yes" } else { "-" }.to_owned();
        let expires = row.expires.map_or_else(|| "never".to_owned(), local_minutes);
        table.row(
            [row.access_key.clone(), user, row.uid.to_string(), row.gid.to_string(), created, expires, policy]
                .into_iter()
                .take(columns),
        );
    }
    table.print(out)
}

fn read_secret() -> Result<String, CliError> {
    let text = text_file::read(Path::new("-")).map_err(CliError::Usage)?;
    text_file::secret(&text)
        .ok_or_else(|| CliError::Usage("a secret of 1 to 512 bytes is expected on standard input".to_owned()))
}

/// Stores a key again with other restrictions.
async fn change(client: &Client, id: &str, edit: impl FnOnce(&mut NewAccessKey)) -> Result<(), CliError> {
    let mut key = provision::replacement(&client.objects().access_key_details(id).await?);
    edit(&mut key);
    Ok(client.objects().store_access_key(key).await?)
}

/// Resolves the owner of a new key, with the name if it is a cluster user. A bare uid is also used as the gid.
pub(super) async fn find_owner(client: &Client, text: &str) -> Result<(User, Option<String>), CliError> {
    match (accounts::resolve(client, text, Precedence::Cluster).await?, text.parse()) {
        (Some(ResolvedUser::Cluster(account)), _) => Ok((account.user, Some(account.name))),
        (_, Ok(uid)) => Ok((User { uid, gid: uid, groups: Vec::new() }, None)),
        (Some(ResolvedUser::Host(mut user)), _) => {
            user.groups.retain(|gid| *gid != user.gid);
            Ok((user, None))
        }
        (None, _) => Err(unknown_user(text)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acts_for_accepts_uids_ranges_and_all() {
        let parse = |text: &str| text.parse().map(|ActsFor(ranges)| ranges);
        assert_eq!(parse("1000-59999, 7"), Ok(vec![1000..=59999, 7..=7]));
        assert_eq!(parse("all"), Ok(vec![ALL_UIDS]));
        for input in ["", "ann", "5-4", "1-2-3", "-1", "1,", "4294967296"] {
            assert!(parse(input).is_err(), "{input}");
        }
    }
}
