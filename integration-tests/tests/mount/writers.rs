//! Other interfaces respect a file that a mount has open for writing, and only such a file.

use std::fs::{self, File};
use std::io::Write as _;

use anyhow::{Result, ensure};
use client::objects::{PutOptions, Versioning};
use client::{Client, Code, Path};
use integration_tests::{ClusterOptions, TestCluster, TestMount, until};

/// Starts a cluster with the versioned bucket `bucket`, and a mount.
async fn start() -> Result<(TestCluster, TestMount, Client)> {
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, superuser: true, ..ClusterOptions::default() })
            .await?;
    let client = cluster.client().await?;
    client.objects().create_bucket("bucket", &Path::parse(b"/bucket")?, 0o755).await?;
    client.objects().set_versioning("bucket", Versioning::Enabled).await?;
    let mount = TestMount::start(&cluster, &[])?;
    Ok((cluster, mount, client))
}

async fn replace(client: &Client, key: &str) -> Result<(), Code> {
    let stored = client.objects().put("bucket", key.as_bytes(), "new".into(), PutOptions::default()).await;
    stored.map(drop).map_err(|error| error.code())
}

#[tokio::test(flavor = "multi_thread")]
async fn existing_file_becomes_a_version_only_after_its_last_writer() -> Result<()> {
    if crate::skipped("existing_file_becomes_a_version_only_after_its_last_writer") {
        return Ok(());
    }
    let (cluster, mount, client) = start().await?;
    cluster.shell("printf old | ashlar fs put - /bucket/log")?;
    let path = mount.path().join("bucket/log");
    let reader = File::open(&path)?;
    let mut writer = File::options().append(true).open(&path)?;
    drop(File::options().write(true).open(&path)?);
    writer.write_all(b" accepted")?;
    ensure!(replace(&client, "log").await == Err(Code::LeaseHeld));
    writer.sync_all()?;
    drop(writer);
    ensure!(replace(&client, "log").await == Ok(()), "a reader must not block the replacement");
    ensure!(std::io::read_to_string(reader)? == "old accepted");
    mount.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn object_can_be_replaced_directly_after_close() -> Result<()> {
    if crate::skipped("object_can_be_replaced_directly_after_close") {
        return Ok(());
    }
    let (cluster, mount, client) = start().await?;
    let path = mount.path().join("bucket/file");
    fs::write(&path, "created")?;
    fs::write(&path, "rewritten")?;
    ensure!(replace(&client, "file").await == Ok(()));
    mount.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn hadoop_gateway_sees_the_writer_of_a_mount() -> Result<()> {
    if crate::skipped("hadoop_gateway_sees_the_writer_of_a_mount") {
        return Ok(());
    }
    let (cluster, mount, client) = start().await?;
    cluster.shell("printf old | ashlar fs put - /log")?;
    let relay = client.relay().await?;
    let file = client.stat(&Path::parse(b"/log")?).await?;
    ensure!(!relay.is_open_for_writing(&file).await?);
    let writer = File::options().append(true).open(mount.path().join("log"))?;
    // The mount may have deferred the registration, which a query then recalls.
    ensure!(relay.is_open_for_writing(&file).await?);
    ensure!(relay.check_no_writer_handle(&file).await.is_err_and(|error| error.code() == Code::LeaseHeld));

    for session in client.admin().sessions().await?.iter().filter(|session| session.open_files > 0) {
        client.admin().end_session(session.id).await?;
    }
    until("the mount registers its writer again", async || {
        drop(fs::metadata(mount.path().join("missing")));
        Ok(relay.is_open_for_writing(&file).await?)
    })
    .await?;
    drop(writer);
    relay.check_no_writer_handle(&file).await?;
    mount.finish().await?;
    cluster.finish(&[]).await
}
