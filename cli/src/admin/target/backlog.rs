//! The commands that change what a subscription sends: `skip`, `replay` and `resend`.

use std::time::Duration;

use access_keys::SealingKey;
use client::objects::{Objects, SubscriptionStatus};
use client::{Client, Code, InodeId, Name};
use event_targets::{RefusedRecord, TargetSender, TargetSettings};
use types::{Printable, count};

use crate::base::exit::CliError;
use crate::base::output::CommandOutput;

/// The maximum size of the file of a refused record.
const MAX_FILE_BYTES: usize = 1 << 20;

pub(super) async fn skip(objects: &Objects, name: &str, bucket: &str) -> Result<(), CliError> {
    let not_failing = || {
        CliError::Failed(format!(
            "no notification from bucket {bucket} to target {name} is failing; see `ashlar admin target ls`"
        ))
    };
    let find_failing = async || {
        subscriptions_of(objects, name, bucket)
            .await?
            .into_iter()
            .find(|status| status.is_failing)
            .ok_or_else(not_failing)
    };
    let status = find_failing().await?;
    // Without a state, the cluster can skip only whole events.
    let page = match status.state {
        Some(_) => objects.read_records(status.id, None, 1, Duration::ZERO).await?,
        None => objects.read_notifications(status.id, None, 1, Duration::ZERO).await?,
    };
    // If a retry has succeeded in between, the page has a later event.
    find_failing().await?;
    let start = page.notifications.first().ok_or_else(not_failing)?.position.clone();
    objects.skip_record(status.id, start, page.end).await?;
    let mut out = CommandOutput::stdout();
    for notification in &page.notifications {
        out.line(format!("skipped {} {bucket}/{}", notification.event.name(), Printable::new(&notification.key)))?;
    }
    out.flush()
}

pub(super) async fn replay(objects: &Objects, name: &str, bucket: &str, prefix: &str) -> Result<(), CliError> {
    // Earlier ones belong to deleted buckets.
    let Some(status) = subscriptions_of(objects, name, bucket).await?.pop() else {
        return Err(CliError::Failed(format!(
            "bucket {bucket} has no rule for target {name}; see `ashlar admin target ls`"
        )));
    };
    objects.replay_objects(status.id, prefix.as_bytes()).await?;
    let mut out = CommandOutput::stdout();
    out.line(format!(
        "the objects of {bucket}/{} follow the backlog; `ashlar admin target ls` shows when all are sent",
        Printable::new(prefix)
    ))?;
    out.flush()
}

async fn subscriptions_of(objects: &Objects, target: &str, bucket: &str) -> Result<Vec<SubscriptionStatus>, CliError> {
    let mut subscriptions = objects.subscriptions().await?;
    subscriptions.retain(|status| status.target == target && status.bucket == bucket);
    Ok(subscriptions)
}

/// Sends the refused records of a target from this machine, in the order of their sequencers, and removes the acknowledged ones.
pub(super) async fn resend(
    client: &Client,
    key: &SealingKey,
    name: &str,
    bucket: Option<&str>,
) -> Result<(), CliError> {
    let (target, policy) = client.objects().target_with_policy(name).await?;
    let Some(directory) = policy.refused_to else {
        return Err(CliError::Failed(format!(
            "target {name} has no directory for refused records; `add --refused-to` sets one"
        )));
    };
    let sender = TargetSettings::open(key, name, &target.sealed).and_then(|settings| settings.sender());
    let sender = sender.map_err(|error| CliError::Failed(format!("target {name}: {error}")))?;
    let mut resender = Resender { client, sender, sent: 0, kept: 0 };
    for (_, of_target) in entries(client, directory, Some(name)).await? {
        for (bucket, of_bucket) in entries(client, of_target, bucket).await? {
            for (file, _) in entries(client, of_bucket, None).await? {
                resender.resend((of_bucket, file), &format!("{name}/{bucket}")).await?;
            }
        }
    }
    let mut out = CommandOutput::stdout();
    out.line(format!("{} sent", count(resender.sent, "record", "records")))?;
    out.flush()?;
    match resender.kept {
        0 => Ok(()),
        kept => {
            Err(CliError::Failed(format!("{} kept; remove a file to give its record up", count(kept, "file", "files"))))
        }
    }
}

/// Returns the entries of a directory in the order of their names, or the one with a name.
async fn entries(client: &Client, directory: InodeId, only: Option<&str>) -> Result<Vec<(Name, InodeId)>, CliError> {
    let (mut listing, mut entries) = (client.list(directory).await?, Vec::new());
    while let Some(page) = listing.next_page().await? {
        entries.extend(page.into_iter().map(|entry| (entry.name, entry.attributes.inode)));
    }
    entries.retain(|(name, _)| only.is_none_or(|only| name.as_bytes() == only.as_bytes()));
    Ok(entries)
}

struct Resender<'a> {
    client: &'a Client,
    sender: TargetSender,
    sent: u64,
    kept: u64,
}

impl Resender<'_> {
    async fn resend(&mut self, file: (InodeId, Name), directory: &str) -> Result<(), CliError> {
        let path = format!("{directory}/{}", Printable::new(file.1.as_bytes()));
        let content = match self.client.open(file.clone()).await {
            // Another run of this command has sent it.
            Err(error) if error.code() == Code::NotFound => return Ok(()),
            reader => reader?.bytes_at(0, MAX_FILE_BYTES).await?,
        };
        let problem = match RefusedRecord::from_file(&content) {
            None => "the file has no refused record".to_owned(),
            Some(record) => match self.sender.send(&[record]).await {
                Ok(()) => {
                    self.sent += 1;
                    return Ok(self.client.remove_file(file).await?);
                }
                Err(error) if error.is_refusal() => error.to_string(),
                Err(error) => return Err(CliError::Failed(format!("{path}: {error}"))),
            },
        };
        self.kept += 1;
        let mut out = CommandOutput::stdout();
        out.line(format!("{path}: {problem}"))?;
        out.flush()
    }
}
