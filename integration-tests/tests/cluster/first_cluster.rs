//! The operations of `docs/operations/grow-and-repair.md`, step by step. Balancing needs small disks and has a separate
//! test.

use std::fs::File;
use std::os::unix::fs::FileExt as _;

use anyhow::{Context, Result, ensure};
use integration_tests::{ClusterOptions, Pattern, TestCluster, host_address, until};
use serde_json::Value;

use crate::web::{Browser, key};

fn json(cluster: &TestCluster, arguments: &[&str]) -> Result<Value> {
    Ok(serde_json::from_str(&cluster.ashlar(arguments)?)?)
}

fn path_str(path: &std::path::Path) -> Result<&str> {
    path.to_str().context("path is not UTF-8")
}

/// Returns the kinds of the jobs that completed successfully.
fn completed_jobs(cluster: &TestCluster) -> Result<Vec<String>> {
    let jobs = json(cluster, &["admin", "job", "ls", "--json"])?;
    let jobs = jobs.as_array().context("expected an array")?.iter().filter(|job| job["state"] == "done");
    Ok(jobs.filter_map(|job| job["kind"].as_str()).map(str::to_owned).collect())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn seven_host_cluster_grows_shrinks_and_heals() -> Result<()> {
    let options =
        ClusterOptions { namenodes: 3, datanodes: 4, hosts: true, superuser: true, ..ClusterOptions::default() };
    let mut cluster = TestCluster::start(options.fast_repair()).await?;
    let root = cluster.root();
    ensure!(root.join("dn4/client.toml").exists(), "the host has no client.toml");

    // Store a file.
    let local_dir = tempfile::tempdir()?;
    let content = Pattern(1).bytes(0, 8 << 20);
    let file = local_dir.path().join("file");
    std::fs::write(&file, &content)?;
    cluster.ashlar(&["fs", "put", "--block-size", "1MiB", path_str(&file)?, "/file"])?;
    let is_intact =
        |cluster: &TestCluster| Ok::<_, anyhow::Error>(cluster.ashlar_raw(&["fs", "cat", "/file"]).stdout == content);
    ensure!(is_intact(&cluster)?);

    // Add a datanode.
    let seed = cluster.address("nn1")?;
    let node_dir = root.join("dn5");
    let listen = format!("{}:9866", host_address(25));
    let add =
        ["init", path_str(&node_dir)?, "--join", &seed, "--datanode", "dn5", "--listen", &listen, "--rack", "/r2"];
    let output = cluster.ashlar(&add)?;
    ensure!(output.contains("ashlar admin balance"), "{output}");
    cluster.spawn("dn5")?;
    until("the new datanode is alive", async || {
        let report = json(&cluster, &["admin", "report", "--json"])?;
        let is_new_datanode = |node: &Value| node["host"] == "dn5" && node["state"] == "alive" && node["rack"] == "/r2";
        Ok(report["datanodes"].as_array().context("expected an array")?.iter().any(is_new_datanode))
    })
    .await?;
    let output = cluster.ashlar(&["admin", "balance"])?;
    ensure!(output.contains("around the mean"), "{output}");
    let output = cluster.ashlar_raw(&add);
    ensure!(String::from_utf8_lossy(&output.stderr).contains("already exists"), "{output:?}");

    // Drain a datanode, and stop it.
    let output = cluster.ashlar(&["admin", "decommission", "--yes", "dn2"])?;
    ensure!(output.contains("is decommissioned, and may be stopped"), "{output}");
    cluster.stop("dn2").await?;
    ensure!(is_intact(&cluster)?);

    // Replace a namenode that was lost with its disk.
    cluster.kill("nn2")?;
    std::fs::remove_dir_all(root.join("nn2"))?;
    let node_dir = root.join("nn4");
    let listen = format!("{}:8020", host_address(14));
    cluster.ashlar(&["init", path_str(&node_dir)?, "--join", &seed, "--listen", &listen])?;
    cluster.spawn("nn4")?;
    let output = cluster.ashlar(&["admin", "raft", "add", &listen])?;
    ensure!(output.contains("namenode 4 votes"), "{output}");
    cluster.ashlar(&["admin", "raft", "remove", "2"])?;
    cluster.until_healthy().await?;

    // Corrupt a replica. The scrub finds it, and it is replaced.
    let mut replicas = Vec::new();
    for datanode in ["dn1", "dn3", "dn4", "dn5"] {
        replicas.extend(cluster.replicas(datanode)?);
    }
    let replica = replicas.into_iter().next().context("no datanode has a replica")?;
    let replica_file = File::options().read(true).write(true).open(&replica)?;
    let offset = replica_file.metadata()?.len() - 100;
    let mut byte = [0];
    replica_file.read_exact_at(&mut byte, offset)?;
    replica_file.write_all_at(&[byte[0] ^ 1], offset)?;
    let scrub = json(&cluster, &["admin", "scrub", "--json"])?;
    ensure!(scrub["bad"] == 1, "{scrub}");
    until("every block is fully replicated", async || {
        let fsck = cluster.ashlar_raw(&["admin", "fsck", "/"]);
        Ok(fsck.status.success() && cluster.is_redundant()? && !replica.exists())
    })
    .await?;
    ensure!(is_intact(&cluster)?);

    // The job list shows the completed operations.
    until("all jobs have ended", async || {
        let job_kinds = completed_jobs(&cluster)?;
        Ok(["balance", "decommission", "scrub"].iter().all(|kind| job_kinds.iter().any(|job_kind| job_kind == kind)))
    })
    .await
    .with_context(|| format!("{:?}", cluster.ashlar(&["admin", "job", "ls"])))?;
    // The web page shows them too, and includes the namenode that was added.
    let browser = Browser::sign_in(cluster.web_address("nn1")?, &key(&cluster, "0")?).await?;
    let jobs = browser.get("/jobs").await?.text();
    ensure!(["balance", "decommission", "scrub"].iter().all(|kind| jobs.contains(kind)), "{jobs}");
    let audit = browser.get("/audit").await?.text();
    ensure!(audit.contains("/file"), "{audit}");
    let namenodes = browser.get("/namenodes").await?.text();
    ensure!(namenodes.contains(&listen) && !namenodes.contains(&host_address(12)), "{namenodes}");
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn interrupted_join_with_the_cluster_key_is_resumed() -> Result<()> {
    let mut cluster = TestCluster::start(ClusterOptions {
        namenodes: 1,
        datanodes: 1,
        init: vec!["--keys"],
        ..ClusterOptions::default()
    })
    .await?;
    let seed = cluster.address("nn1")?;
    let node_dir = cluster.root().join("dn2");
    let listen = format!("{}:9866", host_address(26));
    let join = ["init", path_str(&node_dir)?, "--join", &seed, "--datanode", "dn2", "--listen", &listen];
    cluster.ashlar(&join)?;
    // The configuration is written last.
    std::fs::remove_file(node_dir.join("node-dn2.toml"))?;
    cluster.ashlar(&join)?;
    cluster.spawn("dn2")?;
    until("the new datanode is alive", async || {
        let report = json(&cluster, &["admin", "report", "--json"])?;
        let datanodes = report["datanodes"].as_array().context("expected an array")?;
        Ok(datanodes.iter().any(|node| node["host"] == "dn2" && node["state"] == "alive"))
    })
    .await?;
    cluster.finish(&[]).await
}
