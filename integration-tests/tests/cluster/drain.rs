//! Decommissioning datanodes under load loses no data, and maintenance triggers no repair.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, Result, ensure};
use client::{Client, CreateOptions};
use integration_tests::{ClusterOptions, Pattern, TestCluster, check_content, until, until_some};
use serde_json::Value;
use types::{ByteSize, Path};

const BLOCK: ByteSize = ByteSize::kib(256);
const LENGTH: usize = 800 << 10;

fn pattern(writer: u64, file: u64) -> Pattern {
    Pattern(writer << 32 | file)
}

fn path(name: &str) -> Path {
    Path::parse(name.as_bytes()).expect("a valid path")
}

fn status(cluster: &TestCluster) -> Result<Value> {
    // Ignore the exit code, which is 3 for an unhealthy cluster.
    Ok(serde_json::from_slice(&cluster.ashlar_raw(&["admin", "status", "--json"]).stdout)?)
}

fn datanode(cluster: &TestCluster, host: &str) -> Result<Value> {
    let report: Value = serde_json::from_str(&cluster.ashlar(&["admin", "report", "--json"])?)?;
    let datanodes = report["datanodes"].as_array().context("expected an array")?;
    datanodes.iter().find(|datanode| datanode["host"] == host).cloned().with_context(|| format!("no {host}"))
}

async fn until_replicated(cluster: &TestCluster) -> Result<()> {
    until("all blocks are fully replicated", async || {
        let status = status(cluster)?;
        let redundancy = &status["redundancy"];
        Ok(redundancy["under_replicated"] == 0 && redundancy["missing"] == 0 && redundancy["scanned_blocks"] != 0)
    })
    .await
}

/// Writes files of a few blocks until `stop` is set, and returns their number.
async fn write_files(client: Client, writer: u64, stop: Arc<AtomicBool>) -> Result<u64> {
    let mut files = 0;
    while !stop.load(Ordering::Relaxed) {
        let options = CreateOptions { block_size: Some(BLOCK), parents: true, ..CreateOptions::default() };
        let mut file = client.create(&path(&format!("/w{writer}/{files}")), options).await?;
        for chunk in pattern(writer, files).bytes(0, LENGTH).chunks(100_000) {
            file.write_all(chunk).await?;
        }
        file.close().await?;
        files += 1;
    }
    Ok(files)
}

/// Returns the output of `admin job show` for the newest job.
fn newest_job(cluster: &TestCluster) -> Result<Value> {
    let jobs: Value = serde_json::from_str(&cluster.ashlar(&["admin", "job", "ls", "--json"])?)?;
    let job_id = jobs.as_array().and_then(|jobs| jobs.last()).context("the job list is empty")?["id"].to_string();
    Ok(serde_json::from_str(&cluster.ashlar(&["admin", "job", "show", "--json", &job_id])?)?)
}

/// Returns the blocks that prevent the newest decommission job from finishing.
fn blocking_blocks(cluster: &TestCluster) -> Result<Vec<Value>> {
    Ok(newest_job(cluster)?["held"].as_array().context("expected an array")?.clone())
}

/// The job lists each blocking block with its file and reason, until the cause is resolved.
#[tokio::test(flavor = "multi_thread")]
async fn drain_reports_blocking_files_and_reasons() -> Result<()> {
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, ..ClusterOptions::default() }.fast_repair()).await?;
    let client = cluster.client().await?;
    put_all(&client, 3, 1).await?;
    let options = CreateOptions { block_size: Some(BLOCK), replication: Some(3), ..CreateOptions::default() };
    let mut writer = client.create(&path("/open"), options).await?;
    writer.write_all(&pattern(9, 1).bytes(0, 1000)).await?;
    writer.flush().await?;
    cluster.ashlar(&["admin", "decommission", "--yes", "--no-wait", "dn3"])?;
    let find_path = |blocks: &[Value], path: &str| blocks.iter().find(|block| block["path"] == path).cloned();
    let (closed_block, open_block) = until_some("both files are reported", async || {
        let blocks = blocking_blocks(&cluster)?;
        Ok(find_path(&blocks, "/0").zip(find_path(&blocks, "/open")))
    })
    .await?;
    ensure!(closed_block["reason"] == "no-host" && closed_block["last"] == false, "{closed_block}");
    ensure!(open_block["reason"] == "written" && open_block["session"].is_u64(), "{open_block}");
    let job_id = newest_job(&cluster)?["id"].to_string();
    let output = cluster.ashlar(&["admin", "job", "show", &job_id])?;
    ensure!(output.contains("/0 (blk_") && output.contains("every host in service has a copy"), "{output}");
    ensure!(output.contains("/open (blk_") && output.contains("being written by session"), "{output}");
    writer.close().await?;
    cluster.ashlar(&["fs", "setrep", "2", "/0", "/open"])?;
    until("the datanode is decommissioned", async || Ok(datanode(&cluster, "dn3")?["service"] == "decommissioned"))
        .await?;
    ensure!(blocking_blocks(&cluster)?.is_empty());
    client.close().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn drain_under_load_loses_no_data() -> Result<()> {
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 4, ..ClusterOptions::default() }.fast_repair())
            .await?;
    let client = cluster.client().await?;
    let stop = Arc::new(AtomicBool::new(false));
    let writers: Vec<_> =
        (0..2).map(|writer| tokio::spawn(write_files(client.clone(), writer, stop.clone()))).collect();
    let drained_node = "dn2";
    until("the datanode has some blocks", async || {
        Ok(datanode(&cluster, drained_node)?["replicas"].as_u64().is_some_and(|replicas| replicas > 3))
    })
    .await?;
    let node_id = datanode(&cluster, drained_node)?["node"].to_string();
    cluster.ashlar(&["admin", "decommission", "--yes", "--no-wait", drained_node])?;
    ensure!(datanode(&cluster, drained_node)?["service"] == "decommissioning");
    // The drain completes while the writers continue on other datanodes.
    let cluster = Arc::new(cluster);
    let decommission = tokio::task::spawn_blocking({
        let cluster = cluster.clone();
        move || cluster.ashlar(&["admin", "decommission", "--yes", &node_id])
    });
    let output = decommission.await??;
    ensure!(output.contains("is decommissioned, and may be stopped"), "{output}");
    ensure!(datanode(&cluster, drained_node)?["service"] == "decommissioned");
    stop.store(true, Ordering::Relaxed);
    let mut files = Vec::new();
    for writer in writers {
        files.push(writer.await??);
    }
    ensure!(files.iter().all(|files| *files > 0), "{files:?}");
    let mut cluster = Arc::into_inner(cluster).context("the cluster is still shared")?;
    cluster.stop(drained_node).await?;
    for (writer, files) in (0_u64..).zip(files) {
        for file in 0..files {
            let mut reader = client.open(&path(&format!("/w{writer}/{file}"))).await?;
            check_content(&mut reader, pattern(writer, file), LENGTH as u64).await?;
        }
    }
    until_replicated(&cluster).await?;
    let wait_for_death = until("the datanode is dead and the cluster is healthy", async || {
        let status = status(&cluster)?;
        let counts_as_dead = status["datanodes"]["dead"] != 0;
        Ok(datanode(&cluster, drained_node)?["state"] == "dead" && !counts_as_dead && status["health"] == "healthy")
    });
    wait_for_death.await?;
    client.close().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn maintenance_suppresses_repair_until_it_ends() -> Result<()> {
    let mut cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 4, ..ClusterOptions::default() }.fast_repair())
            .await?;
    let client = cluster.client().await?;
    for file in 0..4 {
        client.put(&path(&format!("/{file}")), pattern(9, file).bytes(0, LENGTH), CreateOptions::default()).await?;
    }
    until_replicated(&cluster).await?;
    let holder = &cluster.fullest_datanode()?;
    cluster.ashlar(&["admin", "maintenance", "--for", "1h", "--yes", holder])?;
    cluster.kill(holder)?;
    until("the datanode is dead", async || Ok(status(&cluster)?["datanodes"]["dead"] == 1)).await?;
    // Wait beyond `repair_after`, as measured by the leader.
    let heartbeat_age_ms =
        |cluster: &TestCluster| Ok::<_, anyhow::Error>(datanode(cluster, holder)?["last_heartbeat_ms"].as_u64());
    until("repair_after has elapsed", async || Ok(heartbeat_age_ms(&cluster)?.is_some_and(|age| age > 6000))).await?;
    let cluster_status = status(&cluster)?;
    ensure!(
        cluster_status["health"] == "healthy" && cluster_status["redundancy"]["under_replicated"] == 0,
        "{cluster_status}"
    );
    ensure!(cluster_status["redundancy"]["pending_copies"] == 0, "{cluster_status}");
    let other_replicas = |cluster: &TestCluster| -> Result<u64> {
        ["dn1", "dn2", "dn3", "dn4"]
            .into_iter()
            .filter(|host| host != holder)
            .map(|host| datanode(cluster, host)?["replicas"].as_u64().context("expected a number"))
            .sum()
    };
    let initial_replicas = other_replicas(&cluster)?;
    cluster.ashlar(&["admin", "recommission", holder])?;
    until("its blocks are repaired", async || Ok(other_replicas(&cluster)? > initial_replicas)).await?;
    until_replicated(&cluster).await?;
    let output = cluster.ashlar_raw(&["admin", "decommission", "nobody"]);
    ensure!(output.status.code() == Some(1), "an unknown datanode must be rejected");
    let output = cluster.ashlar_raw(&["admin", "maintenance", "--for", "31d", "--yes", "dn1"]);
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    ensure!(output.status.code() == Some(1) && stderr.contains("30 days"), "{stderr}");
    client.close().await?;
    cluster.finish(&[]).await
}

async fn put_all(client: &Client, replication: u8, files: u64) -> Result<()> {
    for file in 0..files {
        let options =
            CreateOptions { block_size: Some(BLOCK), replication: Some(replication), ..CreateOptions::default() };
        client.put(&path(&format!("/{file}")), pattern(9, file).bytes(0, LENGTH), options).await?;
    }
    Ok(())
}

/// The other replica of a drained block is on a datanode that has just died, which a copy tries as its source first.
#[tokio::test(flavor = "multi_thread")]
async fn drain_completes_when_other_sources_are_dead() -> Result<()> {
    let mut cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 5, ..ClusterOptions::default() }.fast_repair())
            .await?;
    let client = cluster.client().await?;
    const FILES: u64 = 16;
    put_all(&client, 2, FILES).await?;
    let replica_names = |name: &str| -> Result<Vec<_>> {
        Ok(cluster.replicas(name)?.iter().filter_map(|path| path.file_name().map(ToOwned::to_owned)).collect())
    };
    let datanodes = ["dn1", "dn2", "dn3", "dn4", "dn5"];
    let replicas = datanodes.iter().map(|name| replica_names(name)).collect::<Result<Vec<_>>>()?;
    let share_block =
        |(first, second): &(usize, usize)| replicas[*first].iter().any(|replica| replicas[*second].contains(replica));
    let pairs = (0..datanodes.len()).flat_map(|first| (0..first).map(move |second| (first, second)));
    let (draining, victim) = pairs.into_iter().find(share_block).context("no two datanodes share a block")?;
    cluster.kill(datanodes[victim])?;
    let output = cluster.ashlar(&["admin", "decommission", "--yes", datanodes[draining]])?;
    ensure!(output.contains("is decommissioned, and may be stopped"), "{output}");
    cluster.stop(datanodes[draining]).await?;
    for file in 0..FILES {
        let mut reader = client.open(&path(&format!("/{file}"))).await?;
        check_content(&mut reader, pattern(9, file), LENGTH as u64).await?;
    }
    until_replicated(&cluster).await?;
    client.close().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn drain_waits_for_dead_datanode_with_only_replica() -> Result<()> {
    let mut cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 4, ..ClusterOptions::default() }.fast_repair())
            .await?;
    let client = cluster.client().await?;
    put_all(&client, 1, 1).await?;
    let holder = &cluster.fullest_datanode()?;
    cluster.kill(holder)?;
    until("the datanode is dead", async || Ok(datanode(&cluster, holder)?["state"] == "dead")).await?;
    cluster.ashlar(&["admin", "decommission", "--yes", "--no-wait", holder])?;
    until("the leader has counted the remaining blocks", async || {
        Ok(datanode(&cluster, holder)?["blocks_left"].as_u64().is_some_and(|count| count > 0))
    })
    .await?;
    ensure!(datanode(&cluster, holder)?["service"] == "decommissioning");
    // The block counts as stuck only when the leader no longer expects to copy it from the dead datanode.
    let block = until_some("the block is reported as stuck", async || {
        Ok(blocking_blocks(&cluster)?.into_iter().find(|block| block["reason"] == "no-source"))
    })
    .await?;
    let node_id = &datanode(&cluster, holder)?["node"];
    ensure!(block["path"] == "/0" && block["silent"][0] == *node_id, "{block}");
    ensure!(newest_job(&cluster)?["held_total"].as_u64() > Some(0));
    cluster.spawn(holder)?;
    until("the datanode is decommissioned", async || Ok(datanode(&cluster, holder)?["service"] == "decommissioned"))
        .await?;
    cluster.stop(holder).await?;
    check_content(&mut client.open(&path("/0")).await?, pattern(9, 0), LENGTH as u64).await?;
    client.close().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn decommissioned_datanode_is_forgotten_once_stopped() -> Result<()> {
    let options = ClusterOptions { namenodes: 1, datanodes: 4, ..ClusterOptions::default() }.fast_repair();
    let mut cluster = TestCluster::start(options).await?;
    let check_refused = |cluster: &TestCluster, reason: &str| -> Result<()> {
        let output = cluster.ashlar_raw(&["admin", "forget", "dn4"]);
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.code() == Some(1) && stderr.contains(reason), "{reason}: {stderr}");
        Ok(())
    };
    check_refused(&cluster, "is running: stop it first")?;
    cluster.ashlar(&["admin", "decommission", "dn4"])?;
    cluster.stop("dn4").await?;
    until("the outage is detected", async || Ok(datanode(&cluster, "dn4")?["state"] != "alive")).await?;
    cluster.ashlar(&["admin", "forget", "dn4"])?;
    ensure!(datanode(&cluster, "dn4").is_err());
    check_refused(&cluster, "there is no datanode dn4")?;

    cluster.spawn("dn4")?;
    until("dn4 registers as a new datanode", async || {
        Ok(datanode(&cluster, "dn4").is_ok_and(|node| node["service"] == "in-service"))
    })
    .await?;
    cluster.until_healthy().await?;
    cluster.finish(&[]).await
}
