//! Encryption keys with their states and versions, and the replacement of the master key that 0.4.0 has begun.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use integration_tests::{TestCluster, until, until_ok};
use serde_json::Value;

use crate::archive::archived_content;
use crate::inventory::{ClusterObserver, insert, select};
use crate::manifest::Manifest;
use crate::object_gateway::S3Client;

/// Returns the keys, the key of each path, and the files that are unreadable or lack their directory's key.
pub(super) fn inventory(observer: &ClusterObserver<'_>) -> Result<Manifest> {
    let mut manifest = Manifest::new();
    for mut key in observer.list(&["admin", "encryption", "ls"])? {
        let name = key.remove("name").context("a key has no name")?;
        insert(&mut manifest, "encryption key", &name, key);
    }
    let mut names = observer.names("/")?;
    for snapshot in ["/secret/.snapshot/before-rotation", "/rewritten/.snapshot/plaintext"] {
        names.extend(observer.names(snapshot)?);
    }
    let paths = names.iter().filter(|(_, entry)| entry["kind"] != "symlink").map(|((_, path), _)| path.as_str());
    let arguments: Vec<&str> = ["fs", "stat"].into_iter().chain(paths).collect();
    for file in observer.list(&arguments)?.into_iter().map(Value::Object) {
        insert(&mut manifest, "key of", &file["path"], select(&file, &["encryption_key", "has_customer_key"]));
    }
    for line in observer.list(&["admin", "fsck"])? {
        if let Some(Value::Object(problem)) = line.get("encryption") {
            insert(&mut manifest, "encryption problem", &line["path"], problem.clone());
        }
    }
    Ok(manifest)
}

/// Reads a file whose content was generated from its path.
fn check_file(observer: &ClusterObserver<'_>, path: &str, length: usize) -> Result<()> {
    observer.ensure_content(path, &archived_content(path, length))
}

/// Enables, rotates and rewraps keys, and rewrites files with the new version.
pub(super) async fn change_keys(observer: &ClusterObserver<'_>, s3: &S3Client) -> Result<()> {
    ensure!(observer.run(&["admin", "encryption", "enable", "destroyed"]).is_err(), "a destroyed key was enabled");
    observer.run(&["admin", "encryption", "enable", "disabled"])?;
    until_ok("the enabled key is unwrapped", async || check_file(observer, "/disabled/block", 20_000)).await?;
    check_file(observer, "/disabled/inline", 100)?;
    ensure!(s3.get("/sse/disabled", &[]).await?.body == archived_content("disabled", 100), "/sse/disabled differs");

    observer.run(&["admin", "encryption", "rotate", "main"])?;
    observer.run(&["admin", "encryption", "rewrap"])?;
    let keys = observer.list(&["admin", "encryption", "ls"])?;
    ensure!(keys.iter().any(|key| key["name"] == "main" && key["version"] == 4), "{keys:?}");
    observer.store_and_read("/secret/new")?;

    // The compaction task does the rewriting.
    observer.run(&["admin", "job", "resume", "compaction"])?;
    observer.run(&["fs", "encrypt", "-R", "/rewritten", "/mixed"])?;
    ensure!(observer.json(&["fs", "stat", "/mixed/plaintext"])?[0]["encryption_key"] == "public");
    observer.run(&["fs", "trash", "restore", "/secret/trashed"])?;
    for path in ["/rewritten/block", "/rewritten/other-key", "/mixed/plaintext", "/secret/trashed"] {
        check_file(observer, path, 20_000)?;
    }
    check_file(observer, "/rewritten/inline", 100)
}

/// Checks that after [`change_keys`] a leader with only the new master key unwraps every version of a key.
pub(super) async fn remove_previous_master_key(cluster: &mut TestCluster, program: &Path) -> Result<()> {
    let mut config: toml::Table = fs::read_to_string(cluster.config("nn1"))?.parse()?;
    let section = config["namenode"]["encryption"].as_table_mut().context("expected a table")?;
    section.remove("previous").context("nn1 has no previous master key")?;
    fs::write(cluster.config("nn1"), config.to_string())?;
    cluster.stop("nn1").await?;
    cluster.spawn("nn1")?;
    cluster.lead("nn1").await?;
    let observer = ClusterObserver::new(cluster, program);
    until("the datanodes have reported", async || Ok(cluster.ashlar(&["admin", "fsck", "/secret"]).is_ok())).await?;
    until_ok("the keys are unwrapped", async || check_file(&observer, "/secret/first-version", 30_000)).await?;
    check_file(&observer, "/secret/overwritten", 21_000)?;
    observer.ensure_content("/secret/deferred/100", &archived_content("deferred-100", 100))?;
    check_file(&observer, "/rewritten/block", 20_000)
}
