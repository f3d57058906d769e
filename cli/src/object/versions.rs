//! The versions of objects on the command line: their ids, their locks, and `ashlar object ls --versions`.

use client::Client;
use client::objects::{ListKeys, ObjectLock, ObjectVersion, RetentionMode, VersionItem, Versioned};
use serde::Serialize;
use types::VersionId;

use super::name::ObjectName;
use crate::base::exit::CliError;
use crate::base::output::{CommandOutput, JsonArray, SizeFormat, escape_name, local_minutes, rfc3339};

pub(super) fn parse_id(text: &str) -> Result<VersionId, &'static str> {
    VersionId::from_label(text).ok_or("expected an id that `ashlar object ls --versions` prints, or null")
}

/// Returns the content of a version. Fails for a delete marker.
pub(super) fn content<T>(name: &ObjectName, found: &mut Versioned<Option<T>>) -> Result<T, CliError> {
    found
        .value
        .take()
        .ok_or_else(|| CliError::Failed(format!("{}/{}: that version is a delete marker", name.bucket, name.key)))
}

/// The version and lock of an object in the `--json` output. Its keys are a stable interface.
#[derive(Debug, Serialize)]
pub(super) struct VersionFields {
    version_id: String,
    latest: bool,
    retention_mode: Option<&'static str>,
    retain_until: Option<String>,
    legal_hold: bool,
}

impl From<ObjectVersion> for VersionFields {
    fn from(ObjectVersion { id, is_latest, lock, .. }: ObjectVersion) -> Self {
        Self {
            version_id: id.label(),
            latest: is_latest,
            retention_mode: lock.retention.map(|retention| mode_name(retention.mode)),
            retain_until: lock.retention.map(|retention| rfc3339(retention.until)),
            legal_hold: lock.legal_hold == Some(true),
        }
    }
}

#[derive(Debug, Serialize)]
#[serde(untagged)]
enum VersionLine {
    Version {
        key: String,
        #[serde(flatten)]
        version: VersionFields,
        delete_marker: bool,
        length: u64,
        etag: String,
        modified: String,
        uid: u32,
    },
    Prefix {
        prefix: String,
    },
}

const fn mode_name(mode: RetentionMode) -> &'static str {
    match mode {
        RetentionMode::Governance => "governance",
        RetentionMode::Compliance => "compliance",
    }
}

/// Describes a lock, such as `compliance until 2031-01-02 03:04, legal hold`.
pub(super) fn describe_lock(lock: ObjectLock) -> Option<String> {
    let retention = lock
        .retention
        .map(|retention| format!("{} until {}", mode_name(retention.mode), local_minutes(retention.until)));
    let legal_hold = (lock.legal_hold == Some(true)).then(|| "legal hold".to_owned());
    retention.into_iter().chain(legal_hold).reduce(|one, other| format!("{one}, {other}"))
}

/// Prints all versions, as JSON if `sizes` is `None`.
pub(super) async fn list(
    client: &Client,
    bucket: &str,
    mut list: ListKeys,
    sizes: Option<SizeFormat>,
    out: &mut CommandOutput,
) -> Result<(), CliError> {
    let mut array = JsonArray::default();
    let mut after_version = None;
    loop {
        let page = client.objects().list_versions_with_locks(bucket, list.clone(), after_version).await?;
        for item in &page.items {
            match sizes {
                Some(sizes) => print(item, sizes, out)?,
                None => array.push(out, &as_json(item))?,
            }
        }
        let Some(last) = page.items.last().filter(|_| page.more) else { break };
        list.after.clone_from(&last.key);
        after_version = last.version.map(|version| version.id);
    }
    if sizes.is_none() { array.end(out) } else { Ok(()) }
}

fn as_json(item: &VersionItem) -> VersionLine {
    let key = String::from_utf8_lossy(&item.key).into_owned();
    let Some(version) = item.version else { return VersionLine::Prefix { prefix: key } };
    VersionLine::Version {
        key,
        version: version.into(),
        delete_marker: version.is_delete_marker,
        length: item.length.get(),
        etag: item.etag.clone(),
        modified: rfc3339(version.modified),
        uid: version.uid,
    }
}

fn print(item: &VersionItem, sizes: SizeFormat, out: &mut CommandOutput) -> Result<(), CliError> {
    let key = escape_name(&item.key, out.is_terminal());
    let Some(version) = item.version else {
        out.text(format!("{:>16}  {:>10}  {:<23}  {:<6}  ", "", "-", "", ""))?;
        return out.line(key);
    };
    let size = if version.is_delete_marker { "deleted".to_owned() } else { sizes.show(item.length.get()) };
    let latest = if version.is_latest { "latest" } else { "" };
    out.text(format!("{}  {size:>10}  {:<23}  {latest:<6}  ", local_minutes(version.modified), version.id.label()))?;
    // The key comes last, because it can contain anything.
    if let Some(lock) = describe_lock(version.lock) {
        out.text(format!("[{lock}]  "))?;
    }
    out.line(key)
}
