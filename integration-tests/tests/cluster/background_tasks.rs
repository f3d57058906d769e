//! Operators pause background tasks of the leader.

use anyhow::{Context, Result, ensure};
use integration_tests::{ClusterOptions, Pattern, TestCluster, until};
use serde_json::Value;

fn repair_task(cluster: &TestCluster) -> Result<Value> {
    let tasks: Value = serde_json::from_str(&cluster.ashlar(&["admin", "job", "tasks", "--json"])?)?;
    let tasks = tasks.as_array().context("expected an array")?;
    tasks.iter().find(|task| task["name"] == "repair").cloned().context("the repair task is not listed")
}

#[tokio::test(flavor = "multi_thread")]
async fn paused_repair_survives_leader_restart() -> Result<()> {
    let mut cluster = TestCluster::start(
        ClusterOptions { namenodes: 1, datanodes: 4, superuser: true, ..ClusterOptions::default() }.fast_repair(),
    )
    .await?;
    let local = tempfile::tempdir()?;
    let file = local.path().join("file");
    std::fs::write(&file, Pattern(1).bytes(0, 1 << 20))?;
    cluster.ashlar(&["fs", "put", "--replication", "3", file.to_str().context("path is not UTF-8")?, "/file"])?;
    cluster.ashlar(&["admin", "job", "pause", "repair"])?;

    cluster.kill(&cluster.fullest_datanode()?)?;
    // The scan that finds the block under-replicated would also order the copy.
    let check_no_copy_ordered = async |cluster: &TestCluster| {
        until("the block is under-replicated", async || cluster.is_under_replicated()).await?;
        let status: Value = serde_json::from_slice(&cluster.ashlar_raw(&["admin", "status", "--json"]).stdout)?;
        ensure!(status["redundancy"]["pending_copies"] == 0, "{status}");
        Ok(())
    };
    check_no_copy_ordered(&cluster).await?;

    cluster.kill("nn1")?;
    cluster.spawn("nn1")?;
    until("the namenode is leader again", async || Ok(repair_task(&cluster).is_ok())).await?;
    check_no_copy_ordered(&cluster).await?;
    until("the block counts as left", async || Ok(repair_task(&cluster)?["left"] == 1)).await?;
    let task = repair_task(&cluster)?;
    ensure!(task["pause"]["by"] == "root" && task["done"] == 0, "{task}");

    let findings: Value = serde_json::from_slice(&cluster.ashlar_raw(&["admin", "doctor", "--json"]).stdout)?;
    let findings = findings.as_array().context("expected an array")?;
    let pause_finding =
        findings.iter().find(|finding| finding["cause"] == "paused-task").context("no paused-task finding")?;
    let resume = pause_finding["commands"][0].as_str().context("the finding suggests no command")?;
    cluster.ashlar(&resume.split(' ').skip(1).collect::<Vec<_>>())?;
    until("the replica is copied", async || cluster.is_redundant()).await?;
    ensure!(repair_task(&cluster)?["pause"].is_null());
    let output = cluster.ashlar_raw(&["admin", "job", "pause", "repairs"]);
    let output = String::from_utf8_lossy(&output.stderr).into_owned();
    ensure!(output.contains("unknown background task \"repairs\"") && output.contains("repair, deletion"), "{output}");
    cluster.finish(&[]).await
}
