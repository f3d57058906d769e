//! `ashlar object multipart`: lists and aborts incomplete multipart uploads.

use client::Client;
use client::objects::{ListUploads, MAX_KEYS, Part, Upload, UploadId, UploadItem, UploadName};
use serde::Serialize;

use super::name::{ObjectName, Prefix};
use crate::base::exit::CliError;
use crate::base::output::{Align, CommandOutput, JsonArray, SizeFormat, Table, escape_name, local_minutes, rfc3339};

#[derive(Debug, clap::Args)]
pub(super) struct MultipartArgs {
    #[command(subcommand)]
    command: MultipartCommand,
}

#[derive(Debug, clap::Subcommand)]
enum MultipartCommand {
    /// List the incomplete uploads of a bucket
    Ls(MultipartLsArgs),
    /// List the parts of an upload
    Parts(PartsArgs),
    /// Abort uploads and delete their parts
    Abort(AbortArgs),
}

#[derive(Debug, clap::Args)]
struct MultipartLsArgs {
    /// Bucket, with an optional key prefix
    #[arg(value_name = "BUCKET[/PREFIX]")]
    of: Prefix,
    /// Print a JSON array
    #[arg(long)]
    json: bool,
}

#[derive(Debug, clap::Args)]
struct PartsArgs {
    /// Object that is being uploaded
    #[arg(value_name = "BUCKET/KEY")]
    object: ObjectName,
    /// Upload ID, from `multipart ls`
    #[arg(value_name = "ID")]
    id: UploadId,
    /// Show sizes in bytes instead of KiB, MiB, GiB
    #[arg(long)]
    bytes: bool,
    /// Print a JSON array
    #[arg(long)]
    json: bool,
}

#[derive(Debug, clap::Args)]
struct AbortArgs {
    /// Object that is being uploaded
    #[arg(value_name = "BUCKET/KEY")]
    object: ObjectName,
    /// Upload IDs, as `multipart ls` prints them
    #[arg(required = true, value_name = "ID")]
    ids: Vec<UploadId>,
}

/// The `--json` output of an upload. The keys of this and the following type are a stable interface.
#[derive(Debug, Serialize)]
struct ListedUpload {
    key: String,
    id: String,
    initiated: String,
    uid: u32,
}

#[derive(Debug, Serialize)]
struct ListedPart {
    number: u16,
    length: u64,
    etag: String,
    modified: String,
}

pub(super) async fn run(client: &Client, args: MultipartArgs) -> Result<(), CliError> {
    match args.command {
        MultipartCommand::Ls(args) => list(client, args).await,
        MultipartCommand::Parts(args) => parts(client, args).await,
        MultipartCommand::Abort(args) => abort(client, args).await,
    }
}

async fn list(client: &Client, args: MultipartLsArgs) -> Result<(), CliError> {
    let mut out = CommandOutput::stdout();
    let mut array = JsonArray::default();
    let mut table = Table::new(&[Align::Left, Align::Right, Align::Left, Align::Left]);
    let mut list = ListUploads { prefix: args.of.prefix.into_bytes(), max: MAX_KEYS, ..ListUploads::default() };
    loop {
        let page = client.objects().uploads(&args.of.bucket, list.clone()).await?;
        let uploads = page.items.into_iter().filter_map(|item| match item {
            UploadItem::Upload(upload) => Some(upload),
            // Prefixes are returned only if a delimiter is set.
            UploadItem::Prefix(_) => None,
        });
        let mut last = None;
        for Upload { key, id, initiated, uid, .. } in uploads {
            if args.json {
                let key = String::from_utf8_lossy(&key).into_owned();
                array.push(&mut out, &ListedUpload { key, id: id.to_string(), initiated: rfc3339(initiated), uid })?;
            } else {
                let name = String::from_utf8_lossy(&escape_name(&key, out.is_terminal())).into_owned();
                table.row([local_minutes(initiated), format!("uid {uid}"), id.to_string(), name]);
            }
            last = Some((key, id));
        }
        match last.filter(|_| page.more) {
            Some((key, id)) => (list.after, list.after_id) = (key, Some(id)),
            None => break,
        }
    }
    if args.json {
        array.end(&mut out)?
    } else {
        table.print(&mut out)?
    }
    out.flush()
}

async fn parts(client: &Client, args: PartsArgs) -> Result<(), CliError> {
    let upload = name(&args.object, args.id);
    let mut out = CommandOutput::stdout();
    let mut array = JsonArray::default();
    let mut table = Table::new(&[Align::Right, Align::Left, Align::Right, Align::Left]);
    let sizes = SizeFormat::exact(args.bytes);
    let mut after = 0;
    loop {
        let page = client.objects().parts(&upload, after, MAX_KEYS).await?;
        for Part { number, length, etag, modified, .. } in page.parts {
            after = number;
            if args.json {
                array.push(&mut out, &ListedPart { number, length, etag, modified: rfc3339(modified) })?;
            } else {
                table.row([number.to_string(), local_minutes(modified), sizes.show(length), etag]);
            }
        }
        if !page.more {
            break;
        }
    }
    if args.json {
        array.end(&mut out)?
    } else {
        table.print(&mut out)?
    }
    out.flush()
}

async fn abort(client: &Client, args: AbortArgs) -> Result<(), CliError> {
    for id in args.ids {
        client.objects().abort_upload(&name(&args.object, id)).await?;
    }
    Ok(())
}

fn name(object: &ObjectName, id: UploadId) -> UploadName {
    UploadName { bucket: object.bucket.clone(), key: object.key.clone().into_bytes(), id }
}
