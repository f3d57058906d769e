//! `ashlar object stat`

use std::collections::BTreeMap;

use client::Client;
use client::objects::{Found, ObjectVersion, Properties};
use serde::Serialize;
use types::VersionId;

use super::name::ObjectName;
use super::versions::{self, VersionFields};
use crate::base::exit::Failure;
use crate::base::failures::Failures;
use crate::base::output::{Align, JsonArray, Output, Sizes, Table, local_exact, rfc3339};

#[derive(Debug, clap::Args)]
pub(super) struct StatArgs {
    /// Objects to describe
    #[arg(required = true, value_name = "BUCKET/KEY")]
    objects: Vec<ObjectName>,
    /// Version to describe; by default the current one
    #[arg(long, value_name = "ID", value_parser = versions::parse_id)]
    version_id: Option<VersionId>,
    /// Print a JSON array
    #[arg(long)]
    json: bool,
}

/// The keys of the JSON are an interface.
#[derive(Debug, Serialize)]
struct Object<'a> {
    bucket: &'a str,
    key: &'a str,
    length: u64,
    etag: &'a str,
    modified: String,
    uid: u32,
    gid: u32,
    inode: u64,
    content_type: Option<String>,
    metadata: BTreeMap<String, String>,
    /// As a query string.
    tags: String,
    /// Only in a bucket with versioning.
    #[serde(flatten)]
    version: Option<VersionFields>,
}

pub(super) async fn run(client: &Client, args: StatArgs) -> Result<(), Failure> {
    let mut out = Output::stdout();
    let mut failures = Failures::default();
    let mut array = JsonArray::default();
    for name in &args.objects {
        match look_up(client, name, args.version_id).await {
            Ok((found, version)) if args.json => array.push(&mut out, &as_json(name, &found, version))?,
            Ok((found, version)) => table(name, &found, version).print(&mut out)?,
            Err(failure) => failures.add(failure)?,
        }
    }
    if args.json {
        array.end(&mut out)?;
    }
    out.flush()?;
    failures.result()
}

async fn look_up(
    client: &Client,
    name: &ObjectName,
    id: Option<VersionId>,
) -> Result<(Found, Option<ObjectVersion>), Failure> {
    let found = client.objects().head_version(&name.bucket, name.key.as_bytes(), id, false).await?;
    if found.value.is_none() && id.is_none() {
        // The error of a plain lookup is the one that scripts know.
        return Ok((client.objects().head(&name.bucket, name.key.as_bytes()).await?, None));
    }
    let version = found.version;
    Ok((versions::content(name, found)?, version))
}

fn as_json<'a>(name: &'a ObjectName, found: &'a Found, version: Option<ObjectVersion>) -> Object<'a> {
    let properties = Properties::decode(&found.properties);
    Object {
        bucket: &name.bucket,
        key: &name.key,
        length: found.attributes.length.get(),
        etag: &found.etag,
        modified: rfc3339(found.attributes.mtime),
        uid: found.attributes.uid,
        gid: found.attributes.gid,
        inode: found.attributes.inode.get(),
        content_type: properties.content_type,
        metadata: properties.metadata,
        tags: String::from_utf8_lossy(&found.tags).into_owned(),
        version: version.map(VersionFields::from),
    }
}

fn table(name: &ObjectName, found: &Found, version: Option<ObjectVersion>) -> Table {
    let mut table = Table::new(&[Align::Left, Align::Left]);
    let length = found.attributes.length.get();
    table.row(["object".to_owned(), format!("{}/{}", name.bucket, name.key)]);
    table.row(["length".to_owned(), format!("{} ({length} bytes)", Sizes::Human.show(length))]);
    table.row(["etag".to_owned(), found.etag.clone()]);
    table.row(["modified".to_owned(), local_exact(found.attributes.mtime)]);
    table.row(["owner".to_owned(), format!("{}:{}", found.attributes.uid, found.attributes.gid)]);
    table.row(["inode".to_owned(), found.attributes.inode.get().to_string()]);
    if let Some(version) = version {
        table.row(["version".to_owned(), version.id.label()]);
    }
    if let Some(lock) = version.and_then(|version| versions::describe_lock(version.lock)) {
        table.row(["lock".to_owned(), lock]);
    }
    let properties = Properties::decode(&found.properties);
    if let Some(kind) = properties.content_type {
        table.row(["type".to_owned(), kind]);
    }
    for (name, value) in properties.metadata {
        table.row([format!("x-amz-meta-{name}"), value]);
    }
    if !found.tags.is_empty() {
        table.row(["tags".to_owned(), String::from_utf8_lossy(&found.tags).into_owned()]);
    }
    table
}
