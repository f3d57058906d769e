//! Released programs read coded files through the datanodes that decode them, even if they do not know stripes. Stripes of level
//! 3 get their descriptions after the upgrade.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use integration_tests::thrasher::{fast_coding, stripes_in};
use integration_tests::{
    ClusterOptions, Pattern, Release, TestCluster, TestMount, binary, http, no_mounts_here, skipped, until, until_some,
};
use serde_json::Value;

/// A file of whole blocks, one that ends within a chunk, and several that share columns.
const LENGTHS: [usize; 8] = [12 << 20, 3_000_001, 200_000, 200_000, 200_000, 200_000, 200_000, 200_000];

fn files() -> impl Iterator<Item = (String, Vec<u8>)> {
    LENGTHS.into_iter().zip(0..).map(|(length, number)| (number.to_string(), Pattern(number).bytes(0, length).to_vec()))
}

fn admin(cluster: &TestCluster, arguments: &[&str]) -> Result<Value> {
    let output = cluster.ashlar_raw(&[&["admin"], arguments, &["--json"]].concat());
    serde_json::from_slice(&output.stdout).with_context(|| format!("admin {arguments:?}: {output:?}"))
}

fn blocks(cluster: &TestCluster) -> Result<Vec<Value>> {
    Ok(serde_json::from_value(admin(cluster, &["fsck", "--blocks"])?)?)
}

/// Returns the hosts of two data columns of a stripe whose other replicas have been removed.
fn two_data_homes(cluster: &TestCluster) -> Result<Option<Vec<String>>> {
    let stripes = stripes_in(&blocks(cluster)?)?;
    let trimmed = stripes.values().find(|stripe| stripe.members.values().all(|nodes| nodes.len() == 1));
    let Some(stripe) = trimmed else { return Ok(None) };
    let homes: BTreeSet<u64> = stripe.members.values().flatten().copied().collect();
    let report = admin(cluster, &["report"])?;
    let datanodes = report["datanodes"].as_array().context("expected an array")?.iter();
    let homes = datanodes.filter(|datanode| datanode["node"].as_u64().is_some_and(|node| homes.contains(&node)));
    Ok(Some(homes.filter_map(|datanode| Some(datanode["host"].as_str()?.to_owned())).take(2).collect()))
}

fn put_files(cluster: &TestCluster) -> Result<()> {
    let local = cluster.root().join("upload");
    for (name, content) in files() {
        fs::write(&local, content)?;
        cluster.shell(&format!("ashlar fs put {} /{name}", local.display()))?;
    }
    Ok(())
}

fn check_all_readable(cluster: &TestCluster, program: &Path) -> Result<()> {
    for (name, content) in files() {
        let output = cluster.command_of(program).args(["fs", "cat", &format!("/{name}")]).output()?;
        let error = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success() && output.stdout == content, "reading /{name}: {error}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn coded_files_are_read_with_two_hosts_dead_beside_release() -> Result<()> {
    let program = Release::under_test()?.binary()?;
    let options = ClusterOptions { namenodes: 1, datanodes: 5, ..ClusterOptions::default() }.fast_repair();
    let mut cluster = TestCluster::start(fast_coding(options).with("ASHLAR_NAMENODE__BLOCK_SIZE", "1MiB")).await?;
    put_files(&cluster)?;
    cluster.shell("ashlar admin class set CODED any:3+2 && ashlar admin policy set class CODED")?;
    let victims = until_some("a stripe has one replica of each block", async || two_data_homes(&cluster)).await?;
    // A rebuild would make decoding unnecessary.
    cluster.shell("ashlar admin job pause coding && ashlar admin job pause repair")?;
    check_all_readable(&cluster, &program).context("with all hosts")?;

    victims.iter().try_for_each(|datanode| cluster.kill(datanode))?;
    check_all_readable(&cluster, &program).context("right after the loss")?;
    let has_no_margin =
        |line: &Value| line["block"]["stripe"]["decodable"] == true && line["block"]["stripe"]["margin"] == 0;
    until("the hosts count as dead", async || Ok(blocks(&cluster)?.iter().any(has_no_margin))).await?;
    check_all_readable(&cluster, &program).context("with two dead hosts")?;

    if !skipped("released mounts on coded files", &[no_mounts_here()]) {
        let mount = TestMount::start_with(&cluster, &program, &[])?;
        for (name, content) in files() {
            ensure!(fs::read(mount.path().join(&name))? == content, "/{name} differs on the mount");
        }
        mount.finish().await?;
    }
    cluster.finish(&[]).await
}

/// Only 0.3.0 writes stripes without descriptions.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn undescribed_stripes_survive_the_restore_of_an_older_backup_beside_0_3() -> Result<()> {
    let options = ClusterOptions {
        namenodes: 1,
        datanodes: 5,
        program: Some(Release::V0_3.binary()?),
        ..ClusterOptions::default()
    };
    let mut cluster =
        TestCluster::start(fast_coding(options.fast_repair()).with("ASHLAR_NAMENODE__BLOCK_SIZE", "1MiB")).await?;
    let backup = cluster.root().join("backup");
    put_files(&cluster)?;
    cluster.shell(&format!("ashlar admin backup {}", backup.display()))?;
    cluster.shell("ashlar admin class set CODED any:3+2 && ashlar admin policy set class CODED")?;
    let victims = until_some("a stripe has one replica of each block", async || two_data_homes(&cluster)).await?;
    cluster.shell("ashlar admin job pause coding && ashlar admin reclaim --yes")?;

    for name in cluster.names() {
        cluster.stop(&name).await?;
        cluster.install(&name, binary());
        cluster.spawn(&name)?;
    }
    cluster.until_healthy().await?;
    until("the upgrade is finalized", async || Ok(cluster.ashlar(&["admin", "upgrade", "finalize"]).is_ok())).await?;
    let descriptions = format!("find {} -path '*/stripes/*' | wc -l", cluster.root().display());
    until("all stripes are described", async || {
        let metrics = http::get(cluster.web_address("nn1")?, "/metrics", &[]).await?.text();
        Ok(cluster.shell(&descriptions)?.trim() != "0" && metrics.contains("ashlar_namenode_stripes_undescribed 0\n"))
    })
    .await?;

    cluster.kill("nn1")?;
    victims.iter().try_for_each(|datanode| cluster.kill(datanode))?;
    fs::remove_dir_all(cluster.root().join("nn1"))?;
    cluster.shell(&format!("ashlar restore -c {} {}", cluster.config("nn1").display(), backup.display()))?;
    cluster.spawn("nn1")?;
    until("the stripes are adopted", async || Ok(admin(&cluster, &["status"])?["margin"]["hosts"] == 0)).await?;
    check_all_readable(&cluster, binary())?;
    cluster.finish(&[]).await
}
