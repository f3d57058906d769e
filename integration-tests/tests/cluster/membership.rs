//! Adding, removing and replacing namenode processes.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use integration_tests::{ClusterOptions, SyscallFault, TestCluster, no_strace_here, skipped, until};
use serde_json::Value;

fn members(cluster: &TestCluster) -> Result<Vec<Value>> {
    let status: Value = serde_json::from_str(&cluster.ashlar(&["admin", "raft", "status", "--json"])?)?;
    Ok(status["members"].as_array().context("the status has no member list")?.clone())
}

fn voters(cluster: &TestCluster) -> Result<Vec<u64>> {
    let voters = members(cluster)?.into_iter().filter(|member| member["voter"] == true);
    Ok(voters.filter_map(|member| member["node"].as_u64()).collect())
}

/// Initializes and starts an additional namenode, and returns its name and address.
fn join(cluster: &mut TestCluster) -> Result<(String, String)> {
    let root = cluster.root();
    let seed =
        members(cluster)?.into_iter().find(|member| member["error"].is_null()).context("no member is reachable")?;
    let seed = seed["address"].as_str().context("the member has no address")?.to_owned();
    let output = cluster.ashlar(&["init", root.to_str().context("path is not UTF-8")?, "--join", &seed])?;
    let address =
        output.lines().find_map(|line| line.trim().strip_prefix("ashlar admin raft add ")).context(output.clone())?;
    let node = output.strip_prefix("created the directory of namenode ").and_then(|rest| rest.split(';').next());
    let name = format!("nn{}", node.context("no node id in the output")?);
    cluster.spawn(&name)?;
    Ok((name, address.to_owned()))
}

/// A namenode is lost with its disk and replaced, without errors for concurrent writers.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_namenode_is_replaced_under_load() -> Result<()> {
    let mut cluster = TestCluster::start(ClusterOptions::default()).await?;
    cluster.ashlar(&["fs", "mkdir", "/load"])?;
    let content = cluster.root().join("content");
    std::fs::write(&content, "content")?;
    let put = |cluster: &TestCluster, name: &str| {
        let path = format!("/load/{name}");
        cluster.ashlar(&["fs", "put", content.to_str().context("path is not UTF-8")?, &path])
    };
    put(&cluster, "before")?;
    cluster.kill("nn2")?;
    std::fs::remove_dir_all(cluster.root().join("nn2"))?;
    put(&cluster, "without")?;

    let (name, address) = join(&mut cluster)?;
    ensure!(name == "nn4", "{name}");
    // A separate process keeps writing during the membership change.
    let script = "for i in $(seq 1 20); do \"$0\" fs put \"$1\" /load/$i || exit 1; done";
    let mut command = Command::new("sh");
    command.args(["-c", script]).arg(integration_tests::binary()).arg(&content);
    command.env("ASHLAR_CONFIG", cluster.root().join("client.toml"));
    let mut load = command.spawn()?;
    let output = cluster.ashlar(&["admin", "raft", "add", &address])?;
    ensure!(output.contains("namenode 4 votes"), "{output}");
    cluster.ashlar(&["admin", "raft", "remove", "2"])?;
    ensure!(voters(&cluster)? == [1, 3, 4], "{:?}", members(&cluster)?);
    let status = load.wait()?;
    ensure!(status.success(), "the writer exited with {status}");
    cluster.until_healthy().await?;

    // The new member restarts from its own disk, and is needed for the majority.
    let output = cluster.ashlar_raw(&["admin", "raft", "remove", "9"]);
    ensure!(String::from_utf8_lossy(&output.stderr).contains("node 9 is not a member"), "{output:?}");
    cluster.kill("nn3")?;
    cluster.kill("nn4")?;
    cluster.spawn("nn4")?;
    until("a write succeeds with two of three members", async || Ok(put(&cluster, "after").is_ok())).await?;
    for file in ["before", "without", "1", "20", "after"] {
        ensure!(cluster.ashlar(&["fs", "cat", &format!("/load/{file}")])? == "content");
    }
    cluster.spawn("nn3")?;
    cluster.until_healthy().await?;
    cluster.finish(&[]).await
}

/// The logs are compacted before the group grows, and the original leader is among the removed members.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn group_grows_to_five_and_shrinks_to_three() -> Result<()> {
    let mut cluster = TestCluster::start(ClusterOptions::default()).await?;
    cluster.ashlar(&["fs", "mkdir", "/kept"])?;
    let output = cluster.ashlar(&["admin", "raft", "snapshot"])?;
    ensure!(output.lines().count() == 3, "{output}");
    for _ in 0..2 {
        let (_, address) = join(&mut cluster)?;
        cluster.ashlar(&["admin", "raft", "add", &address])?;
    }
    ensure!(voters(&cluster)? == [1, 2, 3, 4, 5]);
    let leader = cluster.leader().await?;
    let leader = leader.trim_start_matches("nn").to_owned();
    let follower = if leader == "3" { "2" } else { "3" };
    for node_id in [leader.as_str(), follower] {
        cluster.ashlar(&["admin", "raft", "remove", node_id])?;
        cluster.wait_for_crash(&format!("nn{node_id}")).await?;
    }
    let expected_voters: Vec<u64> =
        (1..=5).filter(|node| ![leader.as_str(), follower].contains(&node.to_string().as_str())).collect();
    ensure!(voters(&cluster)? == expected_voters, "{:?}", members(&cluster)?);
    cluster.ashlar(&["fs", "stat", "/kept"])?;
    cluster.ashlar(&["fs", "mkdir", "/more"])?;
    cluster.until_healthy().await?;
    cluster.finish(&["quarantined", "the namenode failed"]).await
}

/// A failed sync is not retried: the process exits, and the other members continue.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_sync_stops_namenode() -> Result<()> {
    if skipped("failed_sync_stops_namenode", &[no_strace_here()]) {
        return Ok(());
    }
    let mut cluster = TestCluster::start(ClusterOptions::default()).await?;
    let victim = cluster.leader().await?;
    let injection = SyscallFault::inject(cluster.pid(&victim)?, "fdatasync,fsync", "error=EIO", None).await?;
    // Only a member with a working disk can acknowledge the change.
    until("a mkdir succeeds", async || Ok(cluster.ashlar(&["fs", "mkdir", "-p", "/made"]).is_ok())).await?;
    cluster.wait_for_crash(&victim).await?;
    drop(injection);
    ensure!(cluster.leader().await? != victim);
    cluster.spawn(&victim)?;
    cluster.until_healthy().await?;
    cluster.finish(&["stable storage failed", "panicked at"]).await
}

fn datanode_state(cluster: &TestCluster, namenode: &str, datanode: &str) -> Result<Option<String>> {
    let output = cluster.ashlar_raw(&["admin", "report", "--json", "--cluster", namenode]);
    // The report may fail while there is no leader.
    let Ok(report) = serde_json::from_slice::<Value>(&output.stdout) else { return Ok(None) };
    let datanodes = report["datanodes"].as_array().context("the report has no datanode list")?;
    let node = datanodes.iter().find(|node| node["host"] == datanode);
    Ok(node.and_then(|node| node["state"].as_str()).map(str::to_owned))
}

/// Datanodes are configured with one namenode. It stops leading, and then it dies.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn datanodes_discover_new_namenodes() -> Result<()> {
    let options = ClusterOptions { namenodes: 1, datanodes: 2, ..ClusterOptions::default() }.fast_repair();
    let mut cluster = TestCluster::start(options).await?;
    for _ in 0..2 {
        let (_, address) = join(&mut cluster)?;
        cluster.ashlar(&["admin", "raft", "add", &address])?;
    }
    let nn2_address = cluster.address("nn2")?;
    let restart = async |cluster: &mut TestCluster| -> Result<()> {
        cluster.kill("dn1")?;
        until("the outage is detected", async || {
            Ok(datanode_state(cluster, &nn2_address, "dn1")?.is_some_and(|state| state != "alive"))
        })
        .await?;
        cluster.spawn("dn1")?;
        until("dn1 is alive again", async || {
            Ok(datanode_state(cluster, &nn2_address, "dn1")?.as_deref() == Some("alive"))
        })
        .await
    };
    cluster.ashlar(&["admin", "raft", "transfer", "2"])?;
    restart(&mut cluster).await.context("with the configured namenode as a follower")?;
    cluster.kill("nn1")?;
    restart(&mut cluster).await.context("with the configured namenode dead")?;
    Ok(())
}
