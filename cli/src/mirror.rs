//! `ashlar mirror`: keeps a copy of a directory in another cluster.

mod accounts;

use std::collections::HashSet;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::builder::TypedValueParser as _;
use client::{Client, Mirror, MirrorOptions, MirrorRound, TransferProgress};
use client_config::ClientIdentity;
use types::{ByteSize, Code, Path};

use crate::base::exit::{CliError, print_error, to_stderr};
use crate::base::output::count;
use crate::cluster::args::ClusterArgs;
use crate::cluster::remote::{self, RemotePath};
use crate::cluster::session;
use crate::config::logins;
use crate::copy::transfer;

/// The maximum delay before a failed round is retried.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(30);
/// The maximum count for `--keep`. A directory can have 1,024 snapshots, and a round needs some of them.
const MAX_KEPT: u32 = 1000;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Each round copies what has changed, and ends with a snapshot mirror-copy-TIME of the target. An interrupted first \
    round is continued; any other is rolled back and repeated. Do not write to the target."
)]
pub(crate) struct MirrorArgs {
    /// Directory to copy
    #[arg(value_name = "DIR", value_parser = remote::argument())]
    directory: RemotePath,
    /// Client configuration file of the target cluster, and the directory there
    #[arg(long, value_name = "CONFIG:DIR", value_parser = clap::builder::OsStringValueParser::new().try_map(MirrorTargetArg::parse))]
    to: MirrorTargetArg,
    /// Keep running, and start a round at this interval
    #[arg(long, value_name = "DURATION", value_parser = parse_interval)]
    every: Option<Duration>,
    /// After each round, read both copies completely and compare them
    #[arg(long)]
    verify: bool,
    /// In the first round, replace content of the target that the mirror did not write; it remains in a snapshot
    #[arg(long)]
    force: bool,
    /// Keep a recovery point of each interval on the target, and of these the newest COUNT; for example 1h:24,1d:7
    #[arg(long, value_name = "INTERVAL:COUNT", value_delimiter = ',', value_parser = parse_retention)]
    keep: Vec<(Duration, u32)>,
    /// Also copy the users, groups and revocations, so that people have the same rights after a failover
    #[arg(long)]
    accounts: bool,
    /// Also copy the notification rules of buckets, which begin to send at the failover
    #[arg(long)]
    notifications: bool,
    /// Give files and directories the storage classes of their originals
    #[arg(long)]
    classes: bool,
    /// Leave the quotas of the target as they are set there, instead of copying those of the source
    #[arg(long)]
    keep_quotas: bool,
    /// Read at most this much content in a second
    #[arg(long, value_name = "SIZE", value_parser = crate::base::bandwidth::parse)]
    bandwidth: Option<ByteSize>,
    /// Use the target's encryption key TO for files with the key FROM, instead of the key of the same name; repeatable
    #[arg(long, value_name = "FROM=TO", value_parser = parse_key_mapping)]
    map_key: Vec<(String, String)>,
    /// Copy encrypted files as plaintext if the target does not have their key
    #[arg(long)]
    allow_plaintext: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct MirrorTargetArg {
    config: PathBuf,
    directory: Path,
}

impl MirrorTargetArg {
    fn parse(text: OsString) -> Result<Self, String> {
        let text = text.as_bytes();
        let colon = text.windows(2).position(|pair| pair == b":/").filter(|colon| *colon > 0);
        let colon =
            colon.ok_or("expected a configuration file, a colon and an absolute path, such as standby.toml:/data")?;
        let directory = RemotePath::parse(&text[colon + 1..]).map_err(|error| error.to_string())?.path;
        Ok(Self { config: OsStr::from_bytes(&text[..colon]).into(), directory })
    }
}

fn parse_interval(text: &str) -> Result<Duration, String> {
    let every = types::duration::parse(text).map_err(|error| error.to_string())?;
    if every < Duration::from_secs(1) { Err("the interval must be at least 1s".to_owned()) } else { Ok(every) }
}

fn parse_retention(text: &str) -> Result<(Duration, u32), String> {
    let (every, count) = text.split_once(':').ok_or("expected an interval, a colon and a count, such as 1h:24")?;
    let every = parse_interval(every)?;
    if every.subsec_nanos() != 0 {
        return Err("the interval must be a whole number of seconds".to_owned());
    }
    let count = count.parse().ok().filter(|count| (1..=MAX_KEPT).contains(count));
    Ok((every, count.ok_or(format!("the count must be between 1 and {MAX_KEPT}"))?))
}

fn parse_key_mapping(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((from, to)) if !from.is_empty() && !to.is_empty() && !to.contains('=') => {
            Ok((from.to_owned(), to.to_owned()))
        }
        _ => Err("expected the names of two encryption keys, such as sales=sales-standby".to_owned()),
    }
}

/// The reason why a round has not succeeded.
#[derive(Debug)]
enum RoundError {
    Cluster(client::Error),
    Other(CliError),
}

impl From<client::Error> for RoundError {
    fn from(error: client::Error) -> Self {
        Self::Cluster(error)
    }
}

impl RoundError {
    /// Returns whether the error needs user intervention, so that a retry cannot succeed.
    fn is_fatal(&self) -> bool {
        match self {
            Self::Cluster(error) => {
                [Code::PreconditionFailed, Code::InvalidArgument, Code::NotSupported, Code::Incompatible]
                    .contains(&error.code())
            }
            Self::Other(_) => true,
        }
    }

    fn into_failure(self) -> CliError {
        match self {
            Self::Cluster(error) => error.into(),
            Self::Other(failure) => failure,
        }
    }
}

pub(crate) async fn run(args: MirrorArgs) -> Result<(), CliError> {
    let mut mapped_keys = HashSet::new();
    if let Some((from, _)) = args.map_key.iter().find(|(from, _)| !mapped_keys.insert(from)) {
        return Err(CliError::Usage(format!("--map-key names the key {from} twice")));
    }
    let mut options = MirrorOptions::default();
    options.allow_plaintext = args.allow_plaintext;
    options.every = args.every;
    options.force = args.force;
    options.accounts = args.accounts;
    options.notifications = args.notifications;
    options.classes = args.classes;
    options.keep_quotas = args.keep_quotas;
    options.bandwidth = args.bandwidth;
    let mut conflicts = accounts::ConflictWarning::default();
    loop {
        let started = Instant::now();
        let result = connect_and_copy(&args, options, &mut conflicts).await;
        let Some(every) = args.every else { return result.map_err(RoundError::into_failure) };
        let pause = match result {
            Ok(()) => {
                options.force = false;
                every.saturating_sub(started.elapsed())
            }
            Err(error) if error.is_fatal() => return Err(error.into_failure()),
            Err(error) => {
                let pause = every.min(MAX_RETRY_DELAY);
                print_error(&format!("{}; retrying in {}", error.into_failure(), humantime::format_duration(pause)));
                pause
            }
        };
        let wait = async {
            tokio::time::sleep(pause).await;
            Ok(())
        };
        if session::until_interrupted(wait).await.is_err() {
            return Ok(());
        }
    }
}

/// Runs one round in sessions of its own, so that it does not depend on the state of an earlier one.
async fn connect_and_copy(
    args: &MirrorArgs,
    options: MirrorOptions,
    conflicts: &mut accounts::ConflictWarning,
) -> Result<(), RoundError> {
    let mut target = ClusterArgs::default();
    target.use_file(args.to.config.clone());
    let mut clients = Vec::new();
    let work = async {
        for cluster in [&args.cluster, &target] {
            clients.push(match cluster.config_and_identity().map_err(RoundError::Other)? {
                (config, ClientIdentity::Local) => Client::connect(config).await?,
                (config, ClientIdentity::Key(credentials)) => Client::connect_with(config, &credentials).await?,
                (config, ClientIdentity::Login(settings)) => {
                    let login = logins::shared(&settings, &config);
                    Client::connect_with_login(config, &login).await?
                }
            });
        }
        if !options.accounts {
            conflicts.check(&clients[0], &clients[1]).await;
        }
        copy(args, options, &clients[0], &clients[1], conflicts).await
    };
    let result = session::until_interrupted(async { Ok(Box::pin(work).await) }).await;
    for client in &clients {
        session::close(client).await;
    }
    result.map_err(RoundError::Other)?
}

async fn copy(
    args: &MirrorArgs,
    options: MirrorOptions,
    source: &Client,
    target: &Client,
    conflicts: &mut accounts::ConflictWarning,
) -> Result<(), RoundError> {
    let from = &args.directory.path;
    let to = &args.to.directory;
    let mirror = Mirror::new((source, from), (target, to)).await?;
    let mirror = args.keep.iter().fold(mirror, |mirror, (every, count)| mirror.keeping(*every, *count));
    let mirror = args.map_key.iter().fold(mirror, |mirror, (from, to)| mirror.mapping_key(from, to));
    let progress = TransferProgress::default();
    let started = Instant::now();
    let round = transfer::with_progress("mirrored", &progress, mirror.round(options, &progress)).await?;
    if options.accounts {
        conflicts.report_skipped(&round.account_conflicts);
    }
    if let Some(replaced) = &round.replaced {
        to_stderr(&format!("the replaced content of {to} remains in the snapshot {}\n", replaced.name));
    }
    transfer::warn_of_omissions(&progress);
    let totals = transfer::totals(&progress);
    let seconds = started.elapsed().as_secs_f64();
    to_stderr(&format!(
        "mirrored {totals} in {seconds:.1}s; the recovery point is the snapshot {} of {to}\n",
        round.copy.name
    ));
    if args.verify { verify(&mirror, &round).await } else { Ok(()) }
}

async fn verify(mirror: &Mirror, round: &MirrorRound) -> Result<(), RoundError> {
    let progress = TransferProgress::default();
    let mut mismatches = 0;
    let mut has_only_wrong_keys = true;
    let comparison = mirror.verify(round, &progress, |mismatch| {
        mismatches += 1;
        has_only_wrong_keys &= mismatch.is_wrong_key();
        print_error(&format!("./{}: {}", String::from_utf8_lossy(&mismatch.path), mismatch.problem));
    });
    transfer::with_progress("verified", &progress, comparison).await?;
    transfer::warn_of_omissions(&progress);
    if mismatches > 0 {
        let remedy = if has_only_wrong_keys {
            "in the target, run `ashlar fs encrypt -R --key NAME FILE` or `ashlar admin policy set key NAME --path DIR`"
                .to_owned()
        } else {
            format!("in the target, delete the snapshot {} and these paths, then run with --force", round.copy.name)
        };
        let message = format!("the copy differs in {} ({remedy})", count(mismatches, "path", "paths"));
        return Err(RoundError::Other(CliError::Failed(message)));
    }
    to_stderr(&format!("verified {}: the copy is identical\n", transfer::totals(&progress)));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn target_splits_at_first_colon_slash() {
        let target = MirrorTargetArg::parse("/etc/a:b.toml:/x:/y".into()).expect("valid");
        assert_eq!((target.config, target.directory.to_string()), ("/etc/a:b.toml".into(), "/x:/y".to_owned()));
        for invalid in ["", ":/data", "standby.toml", "standby.toml:data", "a:/../b"] {
            assert!(MirrorTargetArg::parse(invalid.into()).is_err(), "{invalid:?}");
        }
    }

    #[test]
    fn retention_needs_whole_seconds_and_a_count() {
        assert_eq!(parse_retention("1h:24"), Ok((Duration::from_secs(3600), 24)));
        for invalid in ["", "24", "1h", "1h:", ":24", "1h:0", "1h:-1", "1h:1001", "1500ms:2", "0s:2", "1h:2:3"] {
            assert!(parse_retention(invalid).is_err(), "{invalid:?}");
        }
    }
}
