//! Incidents of the state of namenodes: damage, a rollback, and a log that commits nothing.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;

use anyhow::{Context, Result, ensure};
use client::CreateOptions;
use integration_tests::{
    ClusterOptions, Pattern, SyscallFault, TestCluster, no_strace_here, skipped, until, until_alert, until_ok,
};
use types::Path;

use crate::doctor::until_finding;

/// Changes one bit in the middle of the largest table file of a namenode.
fn rot(cluster: &TestCluster, name: &str) -> Result<()> {
    let files = fs::read_dir(cluster.root().join(name).join("state"))?.collect::<Result<Vec<_>, _>>()?;
    let tables = files.iter().filter(|file| file.path().extension().is_some_and(|extension| extension == "sst"));
    let largest =
        tables.max_by_key(|file| file.metadata().map_or(0, |metadata| metadata.len())).context("no table file")?;
    let table = File::options().read(true).write(true).open(largest.path())?;
    let (offset, mut byte) = (table.metadata()?.len() / 2, [0]);
    table.read_exact_at(&mut byte, offset)?;
    Ok(table.write_all_at(&[byte[0] ^ 1], offset)?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damaged_state() -> Result<()> {
    let options = ClusterOptions { datanodes: 1, ..ClusterOptions::default() };
    let options = options.with("ASHLAR_NAMENODE__REPLICATION", "1").with("ASHLAR_NAMENODE__FLUSH_INTERVAL", "1h");
    let mut cluster = TestCluster::start(options).await?;
    cluster.lead("nn1").await?;
    // A compaction that reads the damage would stop the namenode. RocksDB rewrites its oldest table at once, and the others from
    // the fourth on. Each backup adds one, so the second of three is safe.
    let backup = format!("ashlar admin backup {}", cluster.root().join("backup").display());
    cluster.shell(&backup)?;
    // The files are inline, so they fill the tables, and no background task needs their rows.
    let client = cluster.client().await?;
    for index in 0..100 {
        client
            .put(
                &Path::parse(format!("/f{index}").as_bytes())?,
                Pattern(index).bytes(0, 8000),
                CreateOptions::default(),
            )
            .await?;
    }
    client.close().await?;
    cluster.shell(&backup)?;
    rot(&cluster, "nn1")?;
    let error = cluster.shell(&backup).expect_err("the state is damaged").to_string();
    ensure!(error.contains("is damaged"), "{error}\n{}", cluster.log_of("nn1"));

    until("another member leads", async || Ok(cluster.leader().await? != "nn1")).await?;
    until_ok("the new leader makes a backup", async || cluster.shell(&backup)).await?;
    let error = cluster.shell("ashlar admin raft transfer 1").expect_err("it is damaged").to_string();
    ensure!(error.contains("namenode 1 must not lead: its state is damaged"), "{error}");
    let finding = until_finding(&cluster, "damaged-state").await?;
    ensure!(finding.summary.contains("checksum mismatch"), "{}", finding.summary);
    finding.runbook_commands("Damaged state", &[("ADDRESS", &cluster.address("nn2")?), ("NODE", "1")])?;
    until_alert(&cluster, "nn1", "AshlarStateDamaged").await?;
    // A shutdown would add the fourth table.
    cluster.kill("nn1")?;
    cluster.finish(&["the state of this namenode is damaged"]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rolled_back() -> Result<()> {
    let options = ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }.fast_repair();
    let mut cluster = TestCluster::start(options.with("ASHLAR_NAMENODE__REPLICATION", "1")).await?;
    let [dir, copy, position] = ["nn1", "copy", "dn1/log-position.toml"].map(|name| cluster.root().join(name));
    cluster.shell("ashlar fs mkdir /kept")?;
    cluster.stop("nn1").await?;
    cluster.shell(&format!("cp -a {} {}", dir.display(), copy.display()))?;
    cluster.spawn("nn1")?;
    cluster.shell("ashlar fs mkdir /lost")?;
    // The namenode reaches the same term again, so only the index differs.
    let index_of = |text: &str| text.lines().find_map(|line| line.strip_prefix("index = ")?.parse::<u64>().ok());
    let admin = client::Admin::unconnected(&cluster.client_config()?);
    let first = admin.status().await.remove(0).1?.applied;
    until("the datanode has stored a far later position", async || {
        cluster.shell("for n in $(seq 10); do ashlar fs chmod 755 /lost; done")?;
        cluster.stop("dn1").await?;
        cluster.spawn("dn1")?;
        cluster.until_healthy().await?;
        Ok(index_of(&fs::read_to_string(&position).unwrap_or_default()) > Some(first + 20))
    })
    .await?;
    cluster.stop("dn1").await?;
    cluster.stop("nn1").await?;
    fs::remove_dir_all(&dir)?;
    fs::rename(&copy, &dir)?;
    cluster.spawn("nn1")?;
    cluster.spawn("dn1")?;

    until("the leader enters safe mode", async || Ok(cluster.log_of("nn1").contains("rolled back"))).await?;
    let finding = until_finding(&cluster, "rolled-back").await?;
    ensure!(cluster.shell("ashlar fs mkdir /refused").is_err());
    let [backup, config] =
        [cluster.root().join("backup"), cluster.config("nn1")].map(|path| path.display().to_string());
    let commands = finding.runbook_commands("Rolled back", &[("BACKUP", &backup), ("FILE", &config)])?;
    cluster.shell(&commands[0])?;
    cluster.stop("nn1").await?;
    fs::rename(&dir, &copy)?;
    let output = cluster.shell(&commands[1])?;
    cluster.spawn("nn1")?;
    until("the datanode is back", async || Ok(cluster.shell("ashlar admin report")?.contains("alive"))).await?;
    for command in output.lines().filter(|line| line.starts_with("  ashlar admin")) {
        cluster.shell(command)?;
    }
    cluster.shell("head -c 1M /dev/urandom | ashlar fs put - /kept/file")?;
    cluster.until_healthy().await?;
    ensure!(cluster.log_of("nn1").matches("rolled back").count() == 1, "a restore is not a rollback");
    cluster.finish(&["rolled back"]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_that_commits_nothing_is_reported() -> Result<()> {
    if skipped("a stalled log", &[no_strace_here()]) {
        return Ok(());
    }
    let options = ClusterOptions { datanodes: 1, superuser: true, ..ClusterOptions::default() };
    // By default, the followers would exit just as the stall is reported.
    let options = options.with("ASHLAR_NAMENODE__STALL_ABORT", "5m").with("ASHLAR_NAMENODE__REPLICATION", "1");
    let cluster = TestCluster::start(options).await?;
    cluster.lead("nn1").await?;
    let client = cluster.client().await?;
    let mut slow_disks = Vec::new();
    for follower in ["nn2", "nn3"] {
        slow_disks.push(SyscallFault::inject(cluster.pid(follower)?, "fdatasync", "delay_enter=40s", None).await?);
    }
    let change = tokio::spawn({
        let client = client.clone();
        async move { anyhow::Ok(client.mkdir(&Path::parse(b"/late")?, Default::default()).await?) }
    });
    until_alert(&cluster, "nn1", "AshlarLogStalled").await?;
    let report = String::from_utf8(cluster.ashlar_raw(&["admin", "doctor"]).stdout)?;
    ensure!(report.contains("the leader has committed nothing for"), "{report}");
    drop(slow_disks);
    change.await??;
    client.close().await?;
    cluster.until_healthy().await?;
    cluster.finish(&[]).await
}
