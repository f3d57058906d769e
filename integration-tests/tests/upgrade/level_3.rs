//! The state that cluster level 3 adds to the archive of 0.3.0: snapshots, versions, classes, stripes and incidents.
//! The submodules test its continued use with this version.

pub(crate) mod mirrors;
pub(crate) mod stripes;
mod unfinalized;
pub(crate) mod versions;

use anyhow::{Context, Result};
use serde_json::{Map, Value};

use crate::inventory::{ClusterObserver, insert, select};
use crate::manifest::Manifest;
use crate::object_gateway::S3Client;

/// The kinds of entries of [`inventory`] that describe the data of users, and not the health of the cluster.
pub(crate) const CONTENT: [&str; 9] = [
    "snapshot directory",
    "snapshot",
    "snapshot path",
    "bucket rules",
    "version",
    "delete marker",
    "class",
    "class of",
    "coded block",
];
/// The causes of findings that the cluster stores. Others are derived from its present condition.
const STORED_CAUSES: [&str; 5] =
    ["damaged-replicas", "drained-volume", "lost-notifications", "lost-writes", "restored"];

pub(crate) async fn inventory(observer: &ClusterObserver<'_>, s3: &S3Client) -> Result<Manifest> {
    let mut manifest = snapshots(observer)?;
    manifest.extend(s3.versions().await?);
    manifest.extend(classes(observer)?);
    manifest.extend(coded_blocks(observer)?);
    manifest.extend(health(observer)?);
    Ok(manifest)
}

/// Removes the values that depend on when the journal is replayed, and when the blocks retained for the backup are deleted.
pub(crate) fn remove_unstable(manifest: &mut Manifest) {
    for ((kind, name), entry) in manifest {
        let key = match (kind.as_str(), name.as_str()) {
            ("path", "/journal/file") => "ctime",
            ("datanode", _) => "replicas",
            ("cluster", _) => "blocks",
            _ => continue,
        };
        entry[key] = Value::Object(Map::new());
    }
}

/// Returns the settings of each directory with snapshots, and each snapshot with its files and the changes since.
pub(crate) fn snapshots(observer: &ClusterObserver<'_>) -> Result<Manifest> {
    let mut manifest = Manifest::new();
    for mut directory in observer.list(&["fs", "snapshot", "ls"])? {
        let top = directory.remove("path").context("a directory has no path")?;
        insert(&mut manifest, "snapshot directory", &top, directory);
        let top = top.as_str().context("expected a string")?;
        for mut snapshot in observer.list(&["fs", "snapshot", "ls", top])? {
            let name = snapshot.remove("name").context("a snapshot has no name")?;
            let name = name.as_str().context("expected a string")?;
            let path = format!("{top}/.snapshot/{name}");
            snapshot.insert("changes".to_owned(), observer.json(&["fs", "snapshot", "diff", top, name])?);
            insert(&mut manifest, "snapshot", &path.as_str().into(), snapshot);
            for ((_, name), mut entry) in observer.files(&path)? {
                // Each client numbers the inodes of snapshots by itself.
                entry["inode"] = Value::Object(Map::new());
                manifest.insert(("snapshot path".to_owned(), name), entry);
            }
        }
    }
    Ok(manifest)
}

/// Returns the storage classes, and the class of each file with the number of its coded bytes.
fn classes(observer: &ClusterObserver<'_>) -> Result<Manifest> {
    let mut manifest = Manifest::new();
    for class in observer.list(&["admin", "class", "ls"])?.into_iter().map(Value::Object) {
        let stages = class["stages"].as_array().context("a class has no stages")?;
        let stages = stages.iter().map(|stage| Value::Object(select(stage, &["age_ms", "medium", "code"])));
        let mut entry = select(&class, &["default", "ignore_racks"]);
        entry.insert("stages".to_owned(), stages.collect());
        insert(&mut manifest, "class", &class["name"], entry);
    }
    let names = observer.names("/")?;
    let files = names.iter().filter(|(_, entry)| entry["kind"] == "file").map(|((_, path), _)| path.as_str());
    let arguments: Vec<&str> = ["fs", "stat"].into_iter().chain(files).collect();
    for file in observer.list(&arguments)?.into_iter().map(Value::Object) {
        let mut entry = select(&file, &["class"]);
        entry.extend(select(&file["class_progress"], &["coded_bytes"]));
        insert(&mut manifest, "class of", &file["path"], entry);
    }
    Ok(manifest)
}

/// Returns each block that is a member of a stripe.
fn coded_blocks(observer: &ClusterObserver<'_>) -> Result<Manifest> {
    let mut manifest = Manifest::new();
    for line in observer.list(&["admin", "fsck", "--blocks"])?.into_iter().map(Value::Object) {
        let block = &line["block"];
        if block["stripe"].is_object() {
            let path = line["path"].as_str().context("a block has no path")?;
            let entry = select(block, &["block", "length", "replicas", "stripe"]);
            insert(&mut manifest, "coded block", &format!("{path} at {}", block["offset"]).into(), entry);
        }
    }
    Ok(manifest)
}

/// Returns the volumes, the space of stripes and snapshots, and the open incidents.
fn health(observer: &ClusterObserver<'_>) -> Result<Manifest> {
    let mut manifest = Manifest::new();
    let report = observer.json(&["admin", "report"])?;
    for datanode in report["datanodes"].as_array().context("expected an array")? {
        for volume in datanode["volumes"].as_array().context("expected an array")? {
            let mut entry = select(volume, &["medium", "failed"]);
            entry.extend(select(datanode, &["host"]));
            insert(&mut manifest, "volume", &volume["storage"], entry);
        }
    }
    let status = observer.json(&["admin", "status"])?;
    let stripes = select(&status["erasure_coding"], &["live_bytes", "dead_bytes", "parity_bytes"]);
    insert(&mut manifest, "space", &"stripes".into(), stripes);
    insert(&mut manifest, "space", &"snapshots".into(), select(&status["occupancy"], &["snapshots"]));
    for cause in stored_causes(observer)? {
        insert(&mut manifest, "finding", &cause.into(), Map::new());
    }
    Ok(manifest)
}

pub(crate) fn stored_causes(observer: &ClusterObserver<'_>) -> Result<Vec<&'static str>> {
    let status = observer.json(&["admin", "status"])?;
    let findings = status["findings"].as_array().context("expected an array")?;
    Ok(STORED_CAUSES.into_iter().filter(|cause| findings.iter().any(|finding| finding["cause"] == *cause)).collect())
}
