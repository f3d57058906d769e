//! Notification targets, and the backlogs that 0.4.0 could not deliver.

use anyhow::{Context, Result};
use integration_tests::{Release, until};
use serde_json::{Value, json};

use crate::archive::Archive;
use crate::inventory::{ClusterObserver, insert, select};
use crate::manifest::{Manifest, ensure_unchanged};

/// The kind of the entries of [`deliver_backlogs`]. No inventory has them, because a delivery changes the cluster.
pub(crate) const BACKLOG: &str = "backlog";

pub(super) fn targets(observer: &ClusterObserver<'_>) -> Result<Manifest> {
    let mut manifest = Manifest::new();
    for target in observer.list(&["admin", "target", "ls"])?.into_iter().map(Value::Object) {
        let mut entry = select(&target, &["arn"]);
        // A manifest omits the values of keys named `address`.
        entry.insert("endpoint".to_owned(), target["address"].clone());
        insert(&mut manifest, "target", &target["name"], entry);
    }
    Ok(manifest)
}

pub(super) fn subscriptions(observer: &ClusterObserver<'_>) -> Result<Manifest> {
    let mut manifest = Manifest::new();
    for target in observer.list(&["admin", "target", "ls"])? {
        for entry in target["subscriptions"].as_array().context("expected an array")? {
            insert(&mut manifest, "subscription", &entry["id"], select(entry, &["bucket", "target", "pending"]));
        }
    }
    Ok(manifest)
}

async fn until_delivered(observer: &ClusterObserver<'_>) -> Result<()> {
    until("no event is pending", async || Ok(subscriptions(observer)?.values().all(|entry| entry["pending"] == 0)))
        .await
}

/// Returns the records of each bucket in the order in which the webhook receives them.
pub(crate) async fn deliver_backlogs(archive: &Archive, observer: &ClusterObserver<'_>) -> Result<Manifest> {
    archive.peers()?.accept_notifications();
    until_delivered(observer).await?;
    let mut manifest = Manifest::new();
    for record in archive.peers()?.notifications() {
        let bucket = record["s3"]["bucket"]["name"].as_str().context("a record has no bucket")?;
        let entry = manifest.entry((BACKLOG.to_owned(), bucket.to_owned())).or_insert_with(|| json!({"records": []}));
        entry["records"].as_array_mut().context("expected an array")?.push(record);
    }
    Ok(manifest)
}

/// Checks that the backlogs arrive as the release would send them, and that the stored rules select a new object.
pub(super) async fn resume(archive: &Archive, observer: &ClusterObserver<'_>) -> Result<()> {
    ensure_unchanged(Release::V0_4, &[BACKLOG], deliver_backlogs(archive, observer).await?)?;
    archive.s3_client()?.put("/events/in/new.csv", b"new").await?;
    until("the new event arrives", async || {
        Ok(archive.peers()?.notifications().iter().any(|record| record["s3"]["object"]["key"] == "in/new.csv"))
    })
    .await?;
    until_delivered(observer).await
}
