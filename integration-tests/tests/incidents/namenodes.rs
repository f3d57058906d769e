//! Incidents of namenodes and their Raft group.

use std::fs;
use std::io::Write as _;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use integration_tests::{ClusterOptions, ReservedPort, TestCluster, binary, manual, no_disks_here, skipped, until};
use serde_json::Value;

use crate::datanodes::clock_library;
use crate::doctor::{first_finding, until_finding, until_no_findings};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn namenodes() -> Result<()> {
    let has_disks = !skipped("a full disk of a namenode", &[no_disks_here()]);
    let options = ClusterOptions { datanodes: 1, ..ClusterOptions::default() }.fast_repair();
    let options = if has_disks { options.on_disk("nn3", 400) } else { options };
    let mut cluster = TestCluster::start(options).await?;
    until_no_findings(&cluster).await?;
    wrong_port(&cluster).await.context("wrong port")?;
    leader_killed(&mut cluster).await.context("leader killed")?;
    majority_killed(&mut cluster).await.context("majority killed")?;
    if has_disks {
        full_disk(&mut cluster).await.context("full disk")?;
    }
    wrong_clock(&mut cluster).await.context("wrong clock")?;
    lost_directory(&mut cluster).await.context("lost directory")?;
    removed_address(&cluster).await.context("removed namenode in client.toml")?;
    majority_lost(&mut cluster).await.context("majority lost")?;
    let expected_errors = [
        "stable storage failed",
        "panicked at",
        "has to stop",
        "the namenode failed",
        "audit log",
        "excluded from the cluster",
    ];
    cluster.finish(&expected_errors).await
}

/// Every command reports a wrong port immediately.
async fn wrong_port(cluster: &TestCluster) -> Result<()> {
    let datanode: Value = serde_json::from_str(&cluster.ashlar(&["admin", "report", "--json"])?)?;
    let datanode = datanode["datanodes"][0]["address"].as_str().context("the datanode has no address")?.to_owned();
    let web = cluster.web_address("nn1")?.to_string();
    let started = Instant::now();
    for (address, kind) in [(&datanode, "the port of a datanode"), (&web, "the HTTP port of a node")] {
        let output = cluster.ashlar_raw(&["fs", "ls", "/", "--cluster", address]);
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.code() == Some(1) && stderr.contains(kind), "{stderr}");
        let finding =
            first_finding(&cluster.ashlar_raw(&["admin", "doctor", "--json", "--cluster", address]), "no-answer")?;
        let summary = finding.context("the first finding is not no-answer")?.summary;
        ensure!(summary.contains(address) && summary.contains(kind), "{summary}");
    }
    ensure!(started.elapsed() < Duration::from_secs(30), "the errors must be immediate: {:?}", started.elapsed());

    let port = ReservedPort::new()?;
    let unused_address = port.address;
    let file = cluster.root().join("wrong.toml");
    fs::write(&file, format!("namenodes = [\"{unused_address}\"]\n[client]\nop_timeout = \"4s\"\n"))?;
    let file = file.to_str().context("path is not UTF-8")?;
    let output = cluster.ashlar_raw(&["fs", "ls", "/", "--config", file]);
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(
        stderr.starts_with("ashlar: no namenode answers:")
            && stderr.contains(&format!("are the addresses in {file} right?"))
    );
    let finding = first_finding(&cluster.ashlar_raw(&["admin", "doctor", "--json", "--config", file]), "no-answer")?;
    let remedy = finding.context("the first finding is not no-answer")?.remedy;
    ensure!(remedy.starts_with(&format!("compare the addresses in {file} with")), "{remedy}");
    Ok(())
}

async fn leader_killed(cluster: &mut TestCluster) -> Result<()> {
    let leader = cluster.leader().await?;
    let address = cluster.address(&leader)?;
    cluster.kill(&leader)?;
    let finding = until_finding(cluster, "lost-namenode").await?;
    ensure!(finding.summary.contains(&address) && finding.summary.contains("does not answer"), "{}", finding.summary);
    ensure!(finding.remedy.starts_with("start it again"), "{}", finding.remedy);
    cluster.spawn(&leader)?;
    until_no_findings(cluster).await
}

async fn majority_killed(cluster: &mut TestCluster) -> Result<()> {
    cluster.lead("nn3").await?;
    cluster.kill("nn1")?;
    cluster.kill("nn2")?;
    // Until the surviving leader steps down, doctor also suspects the client's connections to the others.
    until("doctor advises starting the others", async || {
        Ok(until_finding(cluster, "no-majority").await?.remedy.starts_with("start the others"))
    })
    .await?;
    let status = cluster.ashlar_raw(&["admin", "raft", "status"]);
    let status = String::from_utf8_lossy(&status.stdout);
    ensure!(status.starts_with("no namenode leads") && !status.contains("learner"), "{status}");
    cluster.spawn("nn1")?;
    cluster.spawn("nn2")?;
    until_no_findings(cluster).await
}

/// A namenode stops on a full disk, and the other members report the reason.
async fn full_disk(cluster: &mut TestCluster) -> Result<()> {
    cluster.disk("nn3")?.fill(8 << 20)?;
    let finding = until_finding(cluster, "full-namenode").await?;
    ensure!(finding.remedy.starts_with("remove other files from it"), "{}", finding.remedy);
    let filler = cluster.root().join("nn3/rest");
    let mut file = fs::File::create(&filler)?;
    let mut attempt = 0;
    until("nn3 runs out of space", async || {
        while file.write_all(&[7; 4096]).is_ok() {}
        attempt += 1;
        cluster.ashlar(&["fs", "mkdir", "-p", &format!("/full/{attempt}")])?;
        // Each member writes its state.
        let output = cluster.ashlar_raw(&["admin", "raft", "snapshot"]);
        Ok(!output.status.success())
    })
    .await?;
    cluster.wait_for_crash("nn3").await?;
    let finding = until_finding(cluster, "lost-namenode").await?;
    ensure!(finding.summary.contains("it stopped") && finding.summary.contains("No space left"), "{}", finding.summary);
    let status = cluster.ashlar_raw(&["admin", "status"]);
    let status = String::from_utf8_lossy(&status.stdout);
    ensure!(status.contains("No space left"), "{status}");
    fs::remove_file(&filler)?;
    cluster.disk("nn3")?.empty()?;
    cluster.spawn("nn3")?;
    until_no_findings(cluster).await
}

async fn wrong_clock(cluster: &mut TestCluster) -> Result<()> {
    cluster.stop("nn2").await?;
    let library = clock_library(&cluster.root())?;
    cluster.spawn_with("nn2", binary(), &[("LD_PRELOAD", library)])?;
    let finding = until_finding(cluster, "clock-skew").await?;
    ensure!(finding.summary.contains("ahead of the others"), "{}", finding.summary);
    until("the namenode may not lead", async || {
        let refusal = cluster.shell("ashlar admin raft transfer 2").err();
        Ok(refusal.is_some_and(|error| error.to_string().contains("namenode 2 must not lead: its clock differs")))
    })
    .await?;
    cluster.stop("nn2").await?;
    cluster.spawn("nn2")?;
    until_no_findings(cluster).await
}

/// A namenode loses its directory. Its replacement has the same settings, web page and audit history as the original
/// members.
async fn lost_directory(cluster: &mut TestCluster) -> Result<()> {
    cluster.shell("ashlar admin raft transfer 1")?;
    cluster.ashlar(&["fs", "mkdir", "/before"])?;
    // The process is still running, but must not acknowledge further writes.
    fs::rename(cluster.root().join("nn2"), cluster.root().join("lost"))?;
    cluster.ashlar(&["fs", "mkdir", "/meanwhile"])?;
    cluster.wait_for_crash("nn2").await?;
    let finding = until_finding(cluster, "lost-namenode").await?;
    ensure!(finding.summary.contains("was deleted, moved or unmounted while it was in use"), "{}", finding.summary);
    let node_dir = cluster.root().join("nn4");
    let node_dir = node_dir.to_str().context("path is not UTF-8")?;
    let seed = finding.commands[0].rsplit(' ').next().context("the command has no address")?.to_owned();
    let values = [("NEWDIR", node_dir), ("ADDRESS", &seed), ("NODE", "2")];
    let commands = finding.runbook_commands("Lost namenode", &values)?;
    let [init, remove] = &commands[..] else { anyhow::bail!("{commands:?}") };
    let key = cluster.root().join("secrets.key");
    let output = cluster.shell(&format!("{init} --secrets-key {}", key.display()))?;
    ensure!(output.contains("web page, metrics and health: http://"), "{output}");
    cluster.spawn("nn4")?;
    let add = output.lines().find(|line| line.contains("raft add")).context("the output has no raft add command")?;
    let add_output = cluster.shell(add.trim())?;
    ensure!(add_output.contains("namenode 4 votes"), "{add_output}");
    cluster.shell(remove)?;

    cluster.shell("ashlar admin raft transfer 4")?;
    cluster.ashlar(&["fs", "mkdir", "/after"])?;
    cluster.kill("nn1")?;
    cluster.spawn("nn1")?;
    cluster.until_healthy().await?;
    // nn1 is not configured with the address of nn4.
    let config = client::Config { namenodes: vec![cluster.address("nn1")?], ..client::Config::default() };
    let entries = client::Admin::unconnected(&config).recent_audit(1000).await?;
    let has_mkdir =
        |path: &str| entries.iter().any(|entry| entry.operation == "Mkdir" && entry.path == path.as_bytes());
    ensure!(has_mkdir("/after"), "missing entry of the new member: {entries:?}");
    ensure!(has_mkdir("/before"), "missing entry from before the restart: {entries:?}");
    Ok(())
}

/// `client.toml` still lists a removed namenode.
async fn removed_address(cluster: &TestCluster) -> Result<()> {
    let finding = until_finding(cluster, "wrong-address").await?;
    let setting = finding.remedy.strip_prefix("replace it with: ").context(finding.remedy.clone())?;
    let file = cluster.root().join("client.toml");
    let text = fs::read_to_string(&file)?;
    let lines = text.lines().map(|line| if line.starts_with("namenodes = ") { setting } else { line });
    fs::write(&file, lines.collect::<Vec<_>>().join("\n"))?;
    until_no_findings(cluster).await
}

/// Two of three namenodes are lost permanently. The third has the metadata, but cannot lead alone.
async fn majority_lost(cluster: &mut TestCluster) -> Result<()> {
    cluster.ashlar(&["fs", "mkdir", "/kept"])?;
    // The other two can commit without nn3, whose backup has only the entries that it has applied.
    let admin = client::Admin::unconnected(&cluster.client_config()?);
    until("all namenodes have applied the same entries", async || {
        let statuses = admin.status().await;
        let applied: Vec<u64> = statuses.into_iter().filter_map(|(_, status)| Some(status.ok()?.applied)).collect();
        Ok(applied.len() == 3 && applied.iter().all(|index| *index == applied[0]))
    })
    .await?;
    for name in ["nn1", "nn4"] {
        cluster.kill(name)?;
        fs::remove_dir_all(cluster.root().join(name))?;
    }
    let finding = until_finding(cluster, "no-majority").await?;
    let backup = cluster.root().join("backup");
    let config = cluster.root().join("node-nn1.toml");
    let [backup, config] = [&backup, &config].map(|path| path.to_str().expect("path is UTF-8"));
    let mut output = String::new();
    for command in finding.runbook_commands("No majority", &[("BACKUP", backup), ("FILE", config)])? {
        output = cluster.shell(&command)?;
    }
    cluster.spawn("nn1")?;
    // nn3 exits because it belongs to the old cluster.
    cluster.wait_for_crash("nn3").await?;
    until("the datanode is back", async || Ok(cluster.shell("ashlar admin report")?.contains("alive"))).await?;
    for command in output.lines().filter(|line| line.starts_with("  ashlar admin")) {
        cluster.shell(command)?;
    }
    removed_address(cluster).await?;
    ensure!(cluster.shell("ashlar fs ls /")?.contains("kept/"));
    add_and_remove_namenode(cluster).await
}

/// Adds and removes a namenode as `namenodes.md` describes.
async fn add_and_remove_namenode(cluster: &mut TestCluster) -> Result<()> {
    let node_dir = cluster.root().join("nn5");
    let key = cluster.root().join("secrets.key");
    let [node_dir, key] = [&node_dir, &key].map(|path| path.to_str().expect("path is UTF-8"));
    let seed = cluster.address("nn1")?;
    let port = ReservedPort::new()?;
    let address = port.address.to_string();
    let values = [
        ("/srv/ashlar", node_dir),
        ("127.0.0.1:8020", &seed),
        ("127.0.0.1:8025", &address),
        ("secrets.key", key),
        ("nn4", "nn5"),
    ];
    for command in manual::commands("namenodes.md", "Add a namenode", &values)? {
        match command.starts_with("ashlar namenode ") {
            true => cluster.spawn("nn5")?,
            false => drop(cluster.shell(&command)?),
        }
    }
    cluster.until_healthy().await?;
    for command in manual::commands("namenodes.md", "Remove a namenode", &[("2", "5")])? {
        cluster.shell(&command)?;
    }
    cluster.wait_for_crash("nn5").await?;
    until_no_findings(cluster).await
}
