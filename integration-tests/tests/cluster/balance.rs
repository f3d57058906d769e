//! `admin balance` moves replicas from full datanodes to an empty one.

use anyhow::{Context, Result, ensure};
use client::CreateOptions;
use integration_tests::{ClusterOptions, Pattern, SmallDisks, TestCluster, check_content, until};
use serde_json::Value;
use types::{ByteSize, Path};

const LENGTH: u64 = 48 << 20;
const BLOCK: ByteSize = ByteSize::mib(1);

fn json(text: &str) -> Result<Value> {
    Ok(serde_json::from_str(text)?)
}

/// Returns the host and the used fraction of each datanode.
fn utilization(cluster: &TestCluster) -> Result<Vec<(String, f64)>> {
    let report = json(&cluster.ashlar(&["admin", "report", "--json"])?)?;
    let datanodes = report["datanodes"].as_array().context("expected an array")?;
    let host_usage = |datanode: &Value| {
        let number = |key: &str| datanode[key].as_f64().context("expected a number");
        let host = datanode["host"].as_str().context("the datanode has no host name")?.to_owned();
        Ok((host, number("used")? / number("capacity")?))
    };
    datanodes.iter().map(host_usage).collect()
}

fn job(cluster: &TestCluster, id: u64) -> Result<Value> {
    json(&cluster.ashlar(&["admin", "job", "show", &id.to_string(), "--json"])?)
}

#[tokio::test(flavor = "multi_thread")]
#[expect(clippy::print_stdout, reason = "a skipped test is reported")]
async fn balance_fills_empty_datanode() -> Result<()> {
    if !rustix::process::geteuid().is_root() {
        println!("SKIPPED: balancing a full cluster: only root can mount small file systems");
        return Ok(());
    }
    let options = ClusterOptions { namenodes: 3, datanodes: 4, ..ClusterOptions::default() }
        .fast_repair()
        .with("ASHLAR_NAMENODE__BLOCK_SIZE", "1MiB")
        .with("ASHLAR_DATANODE__RESERVE", "4MiB");
    let mut cluster = TestCluster::start(options).await?;
    let disks = SmallDisks::mount_for(&mut cluster, &["dn1", "dn2", "dn3", "dn4"], "96m").await?;
    // Write the file to only three datanodes.
    cluster.stop("dn4").await?;
    let client = cluster.client().await?;
    let path = Path::parse(b"/full")?;
    let create_options = CreateOptions { block_size: Some(BLOCK), ..CreateOptions::default() };
    client.put(&path, Pattern(3).bytes(0, LENGTH as usize), create_options).await?;
    cluster.spawn("dn4")?;
    cluster.until_healthy().await?;
    ensure!(cluster.replicas("dn4")?.is_empty());

    let plan = json(&cluster.ashlar(&["admin", "balance", "--dry-run", "--json"])?)?;
    ensure!(plan["moves"].as_u64().is_some_and(|moves| moves > 20), "{plan}");
    ensure!(cluster.replicas("dn4")?.is_empty(), "a dry run must not move replicas");

    // Limit the bandwidth, so that the test can observe the job in progress.
    let start_balance = ["admin", "balance", "--bandwidth", "2MiB", "--no-wait", "--json"];
    let id = json(&cluster.ashlar(&start_balance)?)?["id"].as_u64().context("no job id")?;
    let duplicate = cluster.ashlar_raw(&start_balance);
    ensure!(String::from_utf8_lossy(&duplicate.stderr).contains("is a balance that is in progress"), "{duplicate:?}");
    until("some replicas have moved", async || Ok(job(&cluster, id)?["done"].as_u64() > Some(0))).await?;
    cluster.ashlar(&["admin", "job", "pause", &id.to_string()])?;
    until("the job is paused", async || {
        let job = job(&cluster, id)?;
        Ok(job["state"] == "paused"
            && job["note"].as_str().is_some_and(|note| note.contains("; 0 moves are in progress")))
    })
    .await?;
    ensure!(cluster.replicas("dn4")?.len() < 36, "the job finished before it was paused");
    cluster.ashlar(&["admin", "job", "resume", &id.to_string()])?;

    // Crash and restart the leader and the target. The next leader continues the same job.
    let leader = cluster.leader().await?;
    cluster.kill(&leader)?;
    cluster.kill("dn4")?;
    cluster.spawn("dn4")?;
    cluster.spawn(&leader)?;
    until("the balance job is done", async || {
        let job = cluster.ashlar_raw(&["admin", "job", "show", &id.to_string(), "--json"]);
        let state = serde_json::from_slice::<Value>(&job.stdout).ok().map(|job| job["state"].clone());
        Ok(state.is_some_and(|state| state == "done"))
    })
    .await
    .with_context(|| format!("{:?}", job(&cluster, id)))?;

    until("the moved replicas are deleted from their sources", async || {
        let used = utilization(&cluster)?;
        let mean = used.iter().map(|(_, used)| used).sum::<f64>() / used.len() as f64;
        Ok(used.iter().all(|(_, used)| (used - mean).abs() < 0.06))
    })
    .await
    .with_context(|| format!("{:?}", utilization(&cluster)))?;
    // No replica is missing or surplus, and the content is intact.
    until("each block has three replicas", async || {
        let replicas: usize =
            ["dn1", "dn2", "dn3", "dn4"].iter().map(|node| Ok(cluster.replicas(node)?.len())).sum::<Result<usize>>()?;
        Ok(cluster.is_redundant()? && replicas == 3 * (LENGTH / BLOCK.get()) as usize)
    })
    .await?;
    check_content(&mut client.open(&path).await?, Pattern(3), LENGTH).await?;
    let rerun = cluster.ashlar(&["admin", "balance"])?;
    ensure!(rerun.contains("to be moved: 0 replicas") && rerun.contains("0B moved in 0 moves"), "{rerun}");
    client.close().await?;
    let result = cluster.finish(&[]).await;
    drop(disks);
    result
}

#[tokio::test(flavor = "multi_thread")]
async fn balance_validates_options_and_can_be_cancelled() -> Result<()> {
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, superuser: true, ..ClusterOptions::default() }.fast_repair())
            .await?;
    for arguments in [["--threshold", "0%"], ["--threshold", "101%"], ["--bandwidth", "fast"]] {
        let output = cluster.ashlar_raw(&[&["admin", "balance"][..], &arguments[..]].concat());
        ensure!(output.status.code() == Some(2), "{output:?}");
    }
    let output = cluster.ashlar_raw(&["admin", "balance", "--bandwidth", "1KiB"]);
    ensure!(String::from_utf8_lossy(&output.stderr).contains("1MiB or more"), "{output:?}");
    let new_job = json(&cluster.ashlar(&["admin", "balance", "--no-wait", "--json"])?)?;
    let id = new_job["id"].as_u64().context("no job id")?;
    // With nothing to move, the job may finish before it is cancelled.
    let is_cancelled = cluster.ashlar_raw(&["admin", "job", "cancel", &id.to_string()]).status.success();
    until("the job has finished", async || {
        let state = &job(&cluster, id)?["state"];
        Ok(*state == if is_cancelled { "cancelled" } else { "done" })
    })
    .await?;
    for action in ["pause", "resume", "cancel"] {
        let output = cluster.ashlar_raw(&["admin", "job", action, &id.to_string()]);
        ensure!(String::from_utf8_lossy(&output.stderr).contains("has already ended"), "{output:?}");
    }
    let output = cluster.ashlar_raw(&["admin", "job", "show", "999"]);
    ensure!(output.status.code() == Some(1), "{output:?}");
    let list = json(&cluster.ashlar(&["admin", "job", "ls", "--json"])?)?;
    let jobs = list.as_array().context("expected an array")?;
    let owner = jobs.first().and_then(|job| job["owner"].as_str()).unwrap_or_default();
    ensure!(jobs.len() == 1 && owner == "root", "{list}");
    let running_jobs = json(&cluster.ashlar(&["admin", "job", "ls", "--running", "--json"])?)?;
    ensure!(running_jobs == Value::Array(vec![]), "{running_jobs}");
    cluster.finish(&[]).await
}
