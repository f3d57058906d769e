//! `ashlar admin target`: manages the targets of event notifications.

mod backlog;
mod options;
mod policy;

use std::path::{Path, PathBuf};

use access_keys::SealingKey;
use client::objects::notification::{DeliveryHold, TargetPolicy, target_arn};
use client::objects::{NotificationTarget, Objects, SubscriptionStatus};
use client::{Client, Config};
use event_targets::{TargetError, TargetSettings, generate_signing_secret};
use serde::Serialize;
use types::{InodeId, Printable};

use self::options::TargetOptions;
use self::policy::PolicyOptions;
use super::secrets_key::SecretsKeyArgs;
use crate::base::exit::CliError;
use crate::base::output::{Align, CommandOutput, Table, local_minutes, print_lines};
use crate::cluster::session;

#[derive(Debug, clap::Args)]
pub(crate) struct TargetArgs {
    #[command(subcommand)]
    command: TargetCommand,
}

#[derive(Debug, clap::Subcommand)]
enum TargetCommand {
    /// Define a target, and print the ARN by which the owners of buckets name it
    Add(Box<AddTargetArgs>),
    /// List the targets, with the lag and the last error of each of their buckets
    Ls {
        /// Print a JSON array with one object per line
        #[arg(long)]
        json: bool,
    },
    /// Send a test event from this machine
    Test {
        /// Name of the target
        name: String,
        #[command(flatten)]
        secrets_key: SecretsKeyArgs,
    },
    /// Discard the record of a bucket that a target keeps refusing, and print it
    Skip {
        /// Name of the target
        name: String,
        /// Bucket whose notifications fail
        #[arg(long)]
        bucket: String,
    },
    /// Send a record for each existing object of a bucket that its rules select
    Replay {
        /// Name of the target
        name: String,
        /// Bucket whose objects are sent
        #[arg(long)]
        bucket: String,
        /// Send only the keys that begin with this text
        #[arg(long)]
        prefix: Option<String>,
    },
    /// Send the records that a target has refused from this machine, and remove their files
    Resend {
        /// Name of the target
        name: String,
        /// Send only the records of this bucket
        #[arg(long)]
        bucket: Option<String>,
        #[command(flatten)]
        secrets_key: SecretsKeyArgs,
    },
    /// Remove a target
    Rm {
        /// Name of the target
        name: String,
        /// Also remove the rules of all buckets that name it, and discard their undelivered events
        #[arg(long)]
        force: bool,
    },
}

#[derive(Debug, clap::Args)]
struct AddTargetArgs {
    /// Name of the target
    name: String,
    #[command(flatten)]
    options: TargetOptions,
    #[command(flatten)]
    policy: PolicyOptions,
    /// Replace the settings if the target exists; undelivered events go to the new address
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    secrets_key: SecretsKeyArgs,
    /// Print a JSON object
    #[arg(long)]
    json: bool,
}

/// The `--json` output of `target add`. Its keys are a stable interface.
#[derive(Debug, Serialize)]
struct AddedTargetJson {
    arn: String,
    /// Present only if it was generated.
    secret: Option<String>,
}

/// The `--json` output of `target ls`. Its keys are a stable interface.
#[derive(Debug, Serialize)]
struct TargetJson<'a> {
    name: String,
    arn: String,
    address: String,
    /// The uids whose buckets may use it; all if it is empty.
    owners: Vec<u32>,
    /// The inode of the directory for refused records.
    refused_to: Option<u64>,
    expand_trees: bool,
    subscriptions: Vec<&'a SubscriptionStatus>,
}

pub(crate) async fn run(config: Config, file: Option<PathBuf>, args: TargetArgs) -> Result<(), CliError> {
    session::run(config, async |client| Box::pin(execute(client, file.as_deref(), args.command)).await).await
}

async fn execute(client: &Client, file: Option<&Path>, command: TargetCommand) -> Result<(), CliError> {
    let objects = client.objects();
    match command {
        TargetCommand::Add(args) => add(client, &args.secrets_key.load(client, file).await?, *args).await,
        TargetCommand::Ls { json } => list(&objects, json).await,
        TargetCommand::Test { name, secrets_key } => {
            test(&objects, &secrets_key.load(client, file).await?, &name).await
        }
        TargetCommand::Skip { name, bucket } => backlog::skip(&objects, &name, &bucket).await,
        TargetCommand::Replay { name, bucket, prefix } => {
            backlog::replay(&objects, &name, &bucket, &prefix.unwrap_or_default()).await
        }
        TargetCommand::Resend { name, bucket, secrets_key } => {
            backlog::resend(client, &secrets_key.load(client, file).await?, &name, bucket.as_deref()).await
        }
        TargetCommand::Rm { name, force } => Ok(objects.remove_target(&name, force).await?),
    }
}

async fn add(client: &Client, key: &SealingKey, args: AddTargetArgs) -> Result<(), CliError> {
    let AddTargetArgs { name, options, policy, replace, json, .. } = args;
    let objects = client.objects();
    let previous = objects.targets().await?.into_iter().find(|target| target.name == name);
    let mut added = AddedTargetJson { arn: target_arn(&name), secret: None };
    let settings = options.into_settings(|| {
        if let Some(Ok(TargetSettings::Webhook(webhook))) =
            previous.map(|old| TargetSettings::open(key, &name, &old.sealed))
        {
            return webhook.secret;
        }
        let secret = generate_signing_secret();
        added.secret = Some(secret.0.clone());
        secret
    })?;
    let sealed = settings.seal(key, &name).map_err(|error| CliError::Usage(error.to_string()))?;
    let target = NotificationTarget { name, description: settings.description(), sealed };
    objects.put_target_with_policy(&target, policy.into_policy(client).await?, replace).await?;
    let mut out = CommandOutput::stdout();
    if json {
        out.json(&added)?;
        return out.flush();
    }
    out.line(format!("ARN     {}", added.arn))?;
    if let Some(secret) = added.secret {
        out.line(format!("secret  {secret}"))?;
        out.line("the secret verifies the signatures of requests, and is not shown again")?;
    }
    out.flush()
}

async fn list(objects: &Objects, json: bool) -> Result<(), CliError> {
    let (targets, subscriptions) = tokio::try_join!(objects.targets_with_policies(), objects.subscriptions())?;
    let line = |(NotificationTarget { name, description, .. }, policy): (_, TargetPolicy)| TargetJson {
        refused_to: policy.refused_to.map(InodeId::get),
        expand_trees: policy.expands_trees,
        owners: policy.owners,
        arn: target_arn(&name),
        address: description,
        subscriptions: subscriptions.iter().filter(|status| status.target == name).collect(),
        name,
    };
    let lines: Vec<_> = targets.into_iter().map(line).collect();
    print_lines(&lines, json, |has_header| {
        let mut table = Table::new(&[Align::Left; 4]);
        if has_header {
            table.row(["TARGET", "ADDRESS", "BUCKET", "STATE"]);
        }
        for TargetJson { name, address, subscriptions, .. } in &lines {
            if subscriptions.is_empty() {
                table.row([name, address, "-", "unused"]);
            }
            for status in subscriptions {
                table.row([name, address, &status.bucket, &describe_state(status)]);
            }
        }
        table
    })
}

/// Describes the backlog and the last error of a subscription.
pub(super) fn describe_state(status: &SubscriptionStatus) -> String {
    let mut backlog = status.backlog();
    if status.refused > 0 {
        backlog += &format!("; {} refused", status.refused);
    }
    if status.hold == Some(DeliveryHold::Owner) {
        backlog += "; stopped, because the owner may not use the target";
    }
    match status.last_error.as_ref().map(Printable::new).zip(status.last_error_time) {
        Some((error, _)) if status.is_failing => format!("{backlog}; failing: {error}"),
        Some((error, time)) => format!("{backlog}; last error at {}: {error}", local_minutes(time)),
        None => backlog,
    }
}

async fn test(objects: &Objects, key: &SealingKey, name: &str) -> Result<(), CliError> {
    let NotificationTarget { description, sealed, .. } = objects.target(name).await?;
    let failure = |error: TargetError| CliError::Failed(format!("target {name} ({description}): {error}"));
    let sender = TargetSettings::open(key, name, &sealed).and_then(|settings| settings.sender()).map_err(failure)?;
    sender.send_test().await.map_err(failure)?;
    let mut out = CommandOutput::stdout();
    out.line(format!("{description} has accepted a test event"))?;
    out.flush()
}
