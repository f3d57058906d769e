//! `ashlar object stat`: shows the attributes of objects.

use std::collections::BTreeMap;

use client::Client;
use client::objects::{Found, Properties, Versioned};
use serde::Serialize;
use types::VersionId;

use super::name::ObjectName;
use super::versions::{self, VersionFields};
use crate::base::exit::CliError;
use crate::base::failures::FailureTracker;
use crate::base::output::{Align, CommandOutput, JsonArray, SizeFormat, Table, local_exact, rfc3339};

#[derive(Debug, clap::Args)]
pub(super) struct ObjectStatArgs {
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

/// The `--json` output of an object. Its keys are a stable interface.
#[derive(Debug, Serialize)]
struct ObjectJson<'a> {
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
    /// The tags, encoded as a query string.
    tags: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    encryption_key: Option<&'a str>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    has_customer_key: bool,
    /// The version, if the bucket has versioning.
    #[serde(flatten)]
    version: Option<VersionFields>,
}

pub(super) async fn run(client: &Client, args: ObjectStatArgs) -> Result<(), CliError> {
    let mut out = CommandOutput::stdout();
    let mut failures = FailureTracker::default();
    let mut array = JsonArray::default();
    for name in &args.objects {
        match look_up(client, name, args.version_id).await {
            Ok(object) if args.json => array.push(&mut out, &as_json(name, &object))?,
            Ok(object) => table(name, &object).print(&mut out)?,
            Err(failure) => failures.add(failure)?,
        }
    }
    if args.json {
        array.end(&mut out)?;
    }
    out.flush()?;
    failures.result()
}

async fn look_up(client: &Client, name: &ObjectName, id: Option<VersionId>) -> Result<Versioned<Found>, CliError> {
    let mut object = client.objects().head_version(&name.bucket, name.key.as_bytes(), id, false).await?;
    if object.value.is_none() && id.is_none() {
        object.version = None;
        // Repeat as an unversioned lookup, to return the error that scripts expect.
        return Ok(object.with_value(client.objects().head(&name.bucket, name.key.as_bytes()).await?));
    }
    let found = versions::content(name, &mut object)?;
    Ok(object.with_value(found))
}

fn as_json<'a>(name: &'a ObjectName, details: &'a Versioned<Found>) -> ObjectJson<'a> {
    let Versioned { value: object, version, .. } = details;
    let properties = Properties::decode(&object.properties);
    ObjectJson {
        bucket: &name.bucket,
        key: &name.key,
        length: object.attributes.length.get(),
        etag: &object.etag,
        modified: rfc3339(object.attributes.mtime),
        uid: object.attributes.uid,
        gid: object.attributes.gid,
        inode: object.attributes.inode.get(),
        content_type: properties.content_type,
        metadata: properties.metadata,
        tags: String::from_utf8_lossy(&object.tags).into_owned(),
        encryption_key: details.encryption_key.as_deref(),
        has_customer_key: details.has_customer_key,
        version: version.map(VersionFields::from),
    }
}

fn table(name: &ObjectName, details: &Versioned<Found>) -> Table {
    let Versioned { value: object, version, .. } = details;
    let mut table = Table::new(&[Align::Left, Align::Left]);
    let length = object.attributes.length.get();
    table.row(["object".to_owned(), format!("{}/{}", name.bucket, name.key)]);
    table.row(["length".to_owned(), format!("{} ({length} bytes)", SizeFormat::Human.show(length))]);
    table.row(["etag".to_owned(), object.etag.clone()]);
    table.row(["modified".to_owned(), local_exact(object.attributes.mtime)]);
    table.row(["owner".to_owned(), format!("{}:{}", object.attributes.uid, object.attributes.gid)]);
    table.row(["inode".to_owned(), object.attributes.inode.get().to_string()]);
    if let Some(key) = &details.encryption_key {
        table.row(["encryption key".to_owned(), key.clone()]);
    }
    if details.has_customer_key {
        table.row(["customer key".to_owned(), "required".to_owned()]);
    }
    if let Some(version) = version {
        table.row(["version".to_owned(), version.id.label()]);
    }
    if let Some(lock) = version.and_then(|version| versions::describe_lock(version.lock)) {
        table.row(["lock".to_owned(), lock]);
    }
    let properties = Properties::decode(&object.properties);
    if let Some(kind) = properties.content_type {
        table.row(["type".to_owned(), kind]);
    }
    for (name, value) in properties.metadata {
        table.row([format!("x-amz-meta-{name}"), value]);
    }
    if !object.tags.is_empty() {
        table.row(["tags".to_owned(), String::from_utf8_lossy(&object.tags).into_owned()]);
    }
    table
}
