//! The leader applies lifecycle rules when its clock has advanced by days.

use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::Bytes;
use client::Client;
use client::objects::lifecycle::{Expiration, LifecycleRule, NoncurrentExpiration};
use client::objects::{ListKeys, ListUploads, PutOptions, UploadItem, Versioning};
use integration_tests::{ClusterOptions, ShiftedClock, TestCluster, until};
use types::Path;

const BUCKET: &str = "history";

/// Returns the keys of all versions and delete markers, and the keys of all uploads.
async fn keys(client: &Client) -> Result<[Vec<String>; 2]> {
    let objects = client.objects();
    let text = |key: &[u8]| String::from_utf8_lossy(key).into_owned();
    let all = ListKeys { prefix: Vec::new(), delimiter: Vec::new(), after: Vec::new(), max: 100 };
    let versions = objects.list_versions(BUCKET, all, None).await?.items;
    let all = ListUploads { prefix: Vec::new(), delimiter: Vec::new(), after: Vec::new(), after_id: None, max: 100 };
    let uploads = objects.uploads(BUCKET, all).await?.items.into_iter().map(|item| match item {
        UploadItem::Upload(upload) => text(&upload.key),
        UploadItem::Prefix(prefix) => text(&prefix),
    });
    Ok([versions.iter().map(|item| text(&item.key)).collect(), uploads.collect()])
}

#[tokio::test(flavor = "multi_thread")]
async fn noncurrent_versions_markers_and_uploads_expire() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let clock = ShiftedClock::build(directory.path())?;
    let options = ClusterOptions { namenodes: 1, datanodes: 1, superuser: true, ..ClusterOptions::default() }
        .with("ASHLAR_NAMENODE__REPLICATION", "1")
        .with("ASHLAR_NAMENODE__TTL_INTERVAL", "1s")
        .with("LD_PRELOAD", &clock.library);
    let cluster = TestCluster::start(options).await?;
    let client = cluster.client().await?;
    let objects = client.objects();
    objects.create_bucket(BUCKET, &Path::parse(b"/history")?, 0o755).await?;
    objects.set_versioning(BUCKET, Versioning::Enabled).await?;
    let rules = [("early/", 1), ("late/", 30)].map(|(prefix, days)| {
        let mut rule = LifecycleRule::default();
        rule.id = prefix.to_owned();
        rule.prefix = prefix.to_owned();
        rule.is_enabled = true;
        rule.noncurrent = Some(NoncurrentExpiration { days, newer_versions: None });
        rule.expiration = Some(Expiration::DeleteMarkers(true));
        rule.abort_uploads_after = Some(days);
        rule
    });
    objects.set_lifecycle(BUCKET, &rules).await?;
    for key in ["early/deleted", "early/replaced", "late/replaced"] {
        for content in ["old", "new"] {
            objects.put(BUCKET, key.as_bytes(), Bytes::from(content), PutOptions::default()).await?;
        }
        objects.create_upload(BUCKET, key.as_bytes(), Vec::new()).await?;
    }
    objects.delete_current(BUCKET, b"early/deleted", None).await?;
    ensure!(keys(&client).await?.map(|keys| keys.len()) == [7, 3]);
    client.close().await?;

    clock.set_ahead(Duration::from_secs(3 * 86_400))?;
    let client = cluster.client().await?;
    let expected = [vec!["early/replaced", "late/replaced", "late/replaced"], vec!["late/replaced"]];
    until("only the first rule has removed its versions and uploads", async || Ok(keys(&client).await? == expected))
        .await?;
    ensure!(cluster.ashlar(&["fs", "cat", "/history/early/replaced"])? == "new");
    client.close().await?;
    cluster.finish(&[]).await
}
