//! `ashlar object rm`: removes objects.

use client::Client;
use client::objects::{ListKeys, MAX_KEYS};
use futures::{StreamExt as _, stream};

use super::name::Prefix;
use crate::base::exit::CliError;
use crate::base::failures::FailureTracker;

/// The maximum number of concurrent deletions.
const MAX_CONCURRENT_DELETES: usize = 16;

#[derive(Debug, clap::Args)]
pub(super) struct ObjectRmArgs {
    /// Objects to remove, or key prefixes with -r
    #[arg(required = true, value_name = "BUCKET/KEY")]
    objects: Vec<Prefix>,
    /// Remove every object whose key starts with this prefix
    #[arg(short, long)]
    recursive: bool,
}

pub(super) async fn run(client: &Client, args: ObjectRmArgs) -> Result<(), CliError> {
    let mut failures = FailureTracker::default();
    for target in &args.objects {
        if args.recursive {
            remove_all(client, target, &mut failures).await?;
        } else if target.prefix.is_empty() {
            failures.add(CliError::Usage(format!(
                "{}: has no object key (use -r to remove all objects of a bucket)",
                target.bucket
            )))?;
        } else if let Err(error) = client.objects().delete(&target.bucket, target.prefix.as_bytes(), None).await {
            failures.add(error.into())?;
        }
    }
    failures.result()
}

async fn remove_all(client: &Client, target: &Prefix, failures: &mut FailureTracker) -> Result<(), CliError> {
    let mut list = ListKeys {
        prefix: target.prefix.clone().into_bytes(),
        delimiter: Vec::new(),
        after: Vec::new(),
        max: MAX_KEYS,
    };
    loop {
        let page = client.objects().list(&target.bucket, list.clone()).await?;
        let keys: Vec<Vec<u8>> = page.items.iter().map(|item| item.name().to_vec()).collect();
        let last = keys.last().cloned();
        let removed = stream::iter(keys).map(|key| {
            let objects = client.objects();
            let bucket = target.bucket.clone();
            async move { objects.delete(&bucket, &key, None).await }
        });
        let mut removed = removed.buffer_unordered(MAX_CONCURRENT_DELETES);
        while let Some(removed) = removed.next().await {
            if let Err(error) = removed {
                failures.add(error.into())?;
            }
        }
        match last.filter(|_| page.more) {
            Some(last) => list.after = last,
            None => return Ok(()),
        }
    }
}
