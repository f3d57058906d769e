//! A writer that syncs after every small write, on a datanode whose disk loses power.

use anyhow::{Context as _, Result, ensure};
use client::CreateOptions;
use integration_tests::http::get;
use integration_tests::{ClusterOptions, Pattern, TestCluster, check_content, no_disks_here, skipped, until};
use types::Path;

/// The size of a record, which is not a multiple of the chunk size.
const RECORD: u64 = 4120;
const LENGTH: u64 = 40 * RECORD;

async fn until_preallocation_is_enabled(cluster: &TestCluster) -> Result<()> {
    until("the datanode has received the cluster level", async || {
        let metrics = get(cluster.web_address("dn1")?, "/metrics", &[]).await?.text();
        let level = metrics.lines().find_map(|line| line.strip_prefix("ashlar_datanode_cluster_level "));
        Ok(level.context("metric not found")?.parse::<u32>()? >= 3)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn power_cut_keeps_synced_records_and_drops_the_zeros_ahead() -> Result<()> {
    if skipped("power_cut_keeps_synced_records_and_drops_the_zeros_ahead", &[no_disks_here()]) {
        return Ok(());
    }
    let options = ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }
        .with("ASHLAR_DATANODE__RESERVE", "0")
        .with("ASHLAR_NAMENODE__BLOCK_SIZE", "4MiB");
    let mut cluster = TestCluster::start(options.on_disk("dn1", 64)).await?;
    until_preallocation_is_enabled(&cluster).await?;
    let path = Path::parse(b"/log")?;
    let pattern = Pattern(1);
    let content = pattern.bytes(0, LENGTH as usize);
    let writing_client = cluster.client().await?;
    let mut writer = writing_client.create(&path, CreateOptions::default()).await?;
    for record in content.chunks(RECORD as usize) {
        writer.write(content.slice_ref(record)).await?;
        writer.sync().await?;
    }
    let replica = std::fs::read_dir(cluster.root().join("dn1/writing"))?.next().context("no open replica")??;
    ensure!(replica.metadata()?.len() > 1 << 20, "the replica is not preallocated");

    cluster.kill("dn1")?;
    cluster.disk("dn1")?.cut_power()?;
    cluster.disk("dn1")?.remount()?;
    cluster.spawn("dn1")?;
    until_preallocation_is_enabled(&cluster).await?;
    let client = cluster.client().await?;
    client.recover_lease(&path, true).await?;
    check_content(&mut client.open(&path).await?, pattern, LENGTH).await?;
    drop(writer);
    cluster.finish(&[]).await
}
