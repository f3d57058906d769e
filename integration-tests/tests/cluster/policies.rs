//! Cluster-wide policies apply immediately, survive a change of leader, and override the namenodes' configuration.

use anyhow::{Context, Result, ensure};
use integration_tests::http::get;
use integration_tests::{ClusterOptions, TestCluster, until};
use serde_json::Value;

fn policy(cluster: &TestCluster, name: &str) -> Result<Value> {
    let policies: Value = serde_json::from_str(&cluster.ashlar(&["admin", "policy", "ls", "--json"])?)?;
    let entry = policies.as_array().context("expected an array")?.iter().find(|policy| policy["name"] == name);
    Ok(entry.context("the policy is not listed")?.clone())
}

fn put(cluster: &TestCluster, name: &str) -> Result<Value> {
    let local = cluster.root().join("local");
    std::fs::write(&local, vec![7; 100_000])?;
    cluster.ashlar(&["fs", "put", local.to_str().context("path is not UTF-8")?, name])?;
    let stat: Value = serde_json::from_str(&cluster.ashlar(&["fs", "stat", "--json", name])?)?;
    Ok(stat[0].clone())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn policy_applies_immediately_and_survives_failover() -> Result<()> {
    let mut cluster = TestCluster::start(ClusterOptions::default().fast_repair()).await?;
    ensure!(put(&cluster, "/before")?["replication"] == 3);
    cluster.ashlar(&["admin", "policy", "set", "replication", "2"])?;
    cluster.ashlar(&["admin", "policy", "set", "block_size", "1MiB"])?;
    cluster.ashlar(&["admin", "policy", "set", "trash_expiry", "0s"])?;
    let stat = put(&cluster, "/after")?;
    ensure!(stat["replication"] == 2 && stat["block_size"] == 1 << 20, "{stat}");
    cluster.ashlar(&["fs", "rm", "/after"])?;
    let trash = cluster.ashlar(&["fs", "trash", "ls", "--json"])?;
    ensure!(!trash.contains("/after"), "the trash must be disabled: {trash}");

    let leader = cluster.leader().await?;
    cluster.kill(&leader)?;
    until("another namenode serves", async || Ok(put(&cluster, "/later").is_ok())).await?;
    ensure!(put(&cluster, "/later2")?["replication"] == 2);
    ensure!(policy(&cluster, "replication")?["set"] == 2);
    cluster.ashlar(&["admin", "policy", "unset", "replication"])?;
    ensure!(put(&cluster, "/last")?["replication"] == 3);
    let invalid_settings =
        [("replication", "0", 1), ("replication", "many", 2), ("block_size", "5000", 1), ("colour", "1", 2)];
    for (name, value, code) in invalid_settings {
        let output = cluster.ashlar_raw(&["admin", "policy", "set", name, value]);
        ensure!(output.status.code() == Some(code), "{name} {value}: {output:?}");
    }
    cluster.spawn(&leader)?;
    cluster.until_healthy().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn safe_mode_allows_reads_and_blocks_changes() -> Result<()> {
    let mut cluster =
        TestCluster::start(ClusterOptions { datanodes: 4, ..ClusterOptions::default() }.fast_repair()).await?;
    put(&cluster, "/kept")?;
    put(&cluster, "/removed")?;
    cluster.ashlar(&["fs", "rm", "--skip-trash", "/removed"])?;
    until("the removed replicas are deleted", async || Ok(replicas(&cluster)? == 3)).await?;
    ensure!(cluster.ashlar(&["admin", "safemode", "enter"])?.contains("is on"));
    check_safe_mode_reported(&cluster).await?;
    let output = cluster.ashlar_raw(&["fs", "mkdir", "/new"]);
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    ensure!(output.status.code() == Some(1) && stderr.contains("admin safemode leave"), "{stderr}");
    let read = cluster.ashlar_raw(&["fs", "cat", "/kept"]);
    ensure!(read.status.success() && read.stdout == vec![7; 100_000], "reads must succeed in safe mode");

    // Kill the leader and a datanode. Nothing is repaired while safe mode is on.
    let leader = cluster.leader().await?;
    cluster.kill(&leader)?;
    let holder = &cluster.fullest_datanode()?;
    cluster.kill(holder)?;
    until("the block is under-replicated", async || {
        let status = cluster.ashlar_raw(&["admin", "status", "--json"]);
        let status: Value = serde_json::from_slice(&status.stdout)?;
        Ok(status["redundancy"]["under_replicated"] == 1)
    })
    .await?;
    ensure!(cluster.ashlar(&["admin", "safemode", "get"])?.contains("is on"));
    let heartbeat_age_ms = |cluster: &TestCluster| -> Result<u64> {
        let report: Value = serde_json::from_str(&cluster.ashlar(&["admin", "report", "--json"])?)?;
        let nodes = report["datanodes"].as_array().context("expected an array")?;
        let datanode =
            nodes.iter().find(|node| node["host"] == *holder).context("the datanode is not in the report")?;
        datanode["last_heartbeat_ms"].as_u64().context("expected a number")
    };
    until("repair_after has elapsed twice", async || Ok(heartbeat_age_ms(&cluster)? > 8000)).await?;
    ensure!(replicas(&cluster)? == 3, "safe mode must suppress repairs");
    cluster.ashlar(&["admin", "safemode", "leave"])?;
    until("the block is repaired", async || Ok(replicas(&cluster)? == 4)).await?;
    cluster.ashlar(&["fs", "mkdir", "/new"])?;
    cluster.spawn(holder)?;
    cluster.spawn(&leader)?;
    cluster.until_healthy().await?;
    cluster.finish(&[]).await
}

/// Checks that the status command, the health probe, the metrics and the doctor all report safe mode.
async fn check_safe_mode_reported(cluster: &TestCluster) -> Result<()> {
    let status = cluster.ashlar_raw(&["admin", "status", "--json"]);
    let health: Value = serde_json::from_slice(&status.stdout)?;
    let reasons = |health: &Value| {
        Ok::<_, anyhow::Error>(health["reasons"].as_array().context("the health report has no reasons")?.clone())
    };
    let has_safe_mode = |reasons: &[Value]| {
        let reason =
            reasons.iter().filter_map(Value::as_str).find(|reason| reason.starts_with("safe mode is on since"));
        reason.is_some_and(|reason| reason.contains(", by ") && reason.contains("ashlar admin safemode leave"))
    };
    ensure!(
        status.status.code() == Some(3) && health["health"] == "degraded" && has_safe_mode(&reasons(&health)?),
        "{health}"
    );
    let web = cluster.web_address("nn1")?;
    // The HTTP endpoints may be up to a second stale.
    until("the probe and the metrics report safe mode", async || {
        let probe: Value = serde_json::from_slice(&get(web, "/healthz", &[]).await?.body)?;
        let metrics = get(web, "/metrics", &[]).await?.text();
        Ok(has_safe_mode(&reasons(&probe)?) && metrics.lines().any(|line| line == "ashlar_namenode_safe_mode 1"))
    })
    .await?;
    let doctor = cluster.ashlar_raw(&["admin", "doctor", "--json"]);
    let findings: Value = serde_json::from_slice(&doctor.stdout)?;
    ensure!(doctor.status.code() == Some(3) && findings[0]["cause"] == "safe-mode", "{findings}");
    Ok(())
}

/// Returns the number of replicas on all disks.
fn replicas(cluster: &TestCluster) -> Result<usize> {
    ["dn1", "dn2", "dn3", "dn4"].iter().map(|node| Ok(cluster.replicas(node)?.len())).sum()
}
