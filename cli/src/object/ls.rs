//! `ashlar object ls`: lists buckets or objects.

use client::Client;
use client::objects::{KeyItem, ListKeys, MAX_KEYS};
use serde::Serialize;

use super::name::Prefix;
use super::versions;
use crate::base::exit::CliError;
use crate::base::output::{Align, CommandOutput, JsonArray, SizeFormat, Table, escape_name, local_minutes, rfc3339};

#[derive(Debug, clap::Args)]
pub(super) struct ObjectLsArgs {
    /// Bucket and prefix to list; by default the buckets are listed
    #[arg(value_name = "BUCKET[/PREFIX]")]
    of: Option<Prefix>,
    /// List all objects with the prefix, instead of grouping them at the next slash
    #[arg(short, long)]
    recursive: bool,
    /// List all versions and delete markers, with their locks
    #[arg(long, requires = "of")]
    versions: bool,
    /// Show sizes in bytes instead of KiB, MiB, GiB
    #[arg(long)]
    bytes: bool,
    /// Print a JSON array
    #[arg(long)]
    json: bool,
}

/// The `--json` output of a bucket. The keys of this and the following type are a stable interface.
#[derive(Debug, Serialize)]
struct BucketJson {
    bucket: String,
    created: String,
    uid: u32,
}

#[derive(Debug, Serialize)]
#[serde(untagged)]
enum KeyItemJson {
    Object { key: String, length: u64, etag: String, modified: String, uid: u32 },
    Prefix { prefix: String },
}

pub(super) async fn run(client: &Client, args: ObjectLsArgs) -> Result<(), CliError> {
    let mut out = CommandOutput::stdout();
    match &args.of {
        None => buckets(client, &args, &mut out).await?,
        Some(location) => objects(client, &args, location, &mut out).await?,
    }
    out.flush()
}

async fn buckets(client: &Client, args: &ObjectLsArgs, out: &mut CommandOutput) -> Result<(), CliError> {
    let buckets = client.objects().buckets().await?;
    if args.json {
        let mut array = JsonArray::default();
        for bucket in buckets {
            let created = rfc3339(bucket.created);
            array.push(out, &BucketJson { bucket: bucket.name, created, uid: bucket.attributes.uid })?;
        }
        return array.end(out);
    }
    let mut table = Table::new(&[Align::Left, Align::Right, Align::Left]);
    for bucket in buckets {
        table.row([local_minutes(bucket.created), format!("uid {}", bucket.attributes.uid), bucket.name]);
    }
    table.print(out)
}

async fn objects(
    client: &Client,
    args: &ObjectLsArgs,
    location: &Prefix,
    out: &mut CommandOutput,
) -> Result<(), CliError> {
    let sizes = SizeFormat::exact(args.bytes);
    let mut array = JsonArray::default();
    let mut list = ListKeys {
        prefix: location.prefix.clone().into_bytes(),
        delimiter: if args.recursive { Vec::new() } else { b"/".to_vec() },
        after: Vec::new(),
        max: MAX_KEYS,
    };
    if args.versions {
        return versions::list(client, &location.bucket, list, (!args.json).then_some(sizes), out).await;
    }
    loop {
        let page = client.objects().list(&location.bucket, list.clone()).await?;
        let last = page.items.last().map(|item| item.name().to_vec());
        for item in &page.items {
            if args.json {
                array.push(out, &as_json(item))?;
            } else {
                print(item, sizes, out)?;
            }
        }
        match last.filter(|_| page.more) {
            Some(last) => list.after = last,
            None => break,
        }
    }
    if args.json { array.end(out) } else { Ok(()) }
}

fn as_json(item: &KeyItem) -> KeyItemJson {
    match item {
        KeyItem::Prefix(prefix) => KeyItemJson::Prefix { prefix: String::from_utf8_lossy(prefix).into_owned() },
        KeyItem::Object { key, attributes, etag } => KeyItemJson::Object {
            key: String::from_utf8_lossy(key).into_owned(),
            length: attributes.length.get(),
            etag: etag.clone(),
            modified: rfc3339(attributes.mtime),
            uid: attributes.uid,
        },
    }
}

fn print(item: &KeyItem, sizes: SizeFormat, out: &mut CommandOutput) -> Result<(), CliError> {
    let terminal = out.is_terminal();
    match item {
        KeyItem::Prefix(prefix) => {
            out.text(format!("{:>16}  {:>10}  ", "", "-"))?;
            out.line(escape_name(prefix, terminal))
        }
        KeyItem::Object { key, attributes, .. } => {
            out.text(format!("{}  {:>10}  ", local_minutes(attributes.mtime), sizes.show(attributes.length.get())))?;
            out.line(escape_name(key, terminal))
        }
    }
}
