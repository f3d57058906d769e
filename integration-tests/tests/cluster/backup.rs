//! Restoring a cluster from a metadata backup after all its namenodes are lost.

use std::fs;

use anyhow::{Context, Result, ensure};
use client::CreateOptions;
use integration_tests::{ClusterOptions, Pattern, TestCluster, check_content, manual, until};
use types::{ByteSize, Path};

const LENGTH: usize = 700_000;

fn path(name: &str) -> Path {
    Path::parse(format!("/{name}").as_bytes()).expect("a valid path")
}

async fn put(cluster: &TestCluster, name: &str, pattern: u64) -> Result<()> {
    let client = cluster.client().await?;
    let options = CreateOptions { block_size: Some(ByteSize::kib(256)), overwrite: true, ..CreateOptions::default() };
    client.put(&path(name), Pattern(pattern).bytes(0, LENGTH), options).await?;
    Ok(client.close().await?)
}

async fn check_file(cluster: &TestCluster, name: &str, pattern: u64) -> Result<()> {
    let client = cluster.client().await?;
    check_content(&mut client.open(&path(name)).await?, Pattern(pattern), LENGTH as u64).await?;
    Ok(client.close().await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn documented_restore_recovers_lost_namenodes() -> Result<()> {
    let mut cluster =
        TestCluster::start(ClusterOptions { datanodes: 2, ..ClusterOptions::default() }.fast_repair()).await?;
    put(&cluster, "old", 1).await?;
    // Follow the manual, which writes the backup to a file and then uploads it.
    let backups = format!("{}/backup-", cluster.root().display());
    let backup = cluster.root().join("metadata.backup");
    let backup = backup.to_str().context("path is not UTF-8")?;
    let upload = format!("sh -c 'cp $3 {backup}' sh");
    for command in
        manual::commands("namenodes.md", "Back up the metadata", &[("/backups/", &backups), ("aws", &upload)])?
    {
        cluster.shell(&command)?;
    }
    ensure!(fs::metadata(backup)?.len() > 0);
    cluster.shell(&format!("ashlar admin backup - | cat >{backup}"))?;
    put(&cluster, "newer", 2).await?;

    for namenode in ["nn1", "nn2", "nn3"] {
        cluster.kill(namenode)?;
    }
    let config = cluster.root().join("node-nn1.toml");
    let config = config.to_str().context("path is not UTF-8")?;
    let failed_restore = cluster.ashlar_raw(&["restore", "-c", config, backup]);
    ensure!(String::from_utf8_lossy(&failed_restore.stderr).contains("move it away first"), "{failed_restore:?}");
    fs::remove_dir_all(cluster.root().join("nn1"))?;
    let values = [("/srv/ashlar/node-nn1.toml", config), ("/backups/ashlar-2026-12-01", backup)];
    let section = "Restore a cluster that has lost all namenodes";
    let [restore, start, leave] = &manual::commands("namenodes.md", section, &values)?[..] else {
        anyhow::bail!("expected three commands");
    };
    let output = cluster.shell(restore)?;
    ensure!(*start == format!("ashlar namenode -c {config}") && output.contains(leave), "{output}");
    let mut commands = output.lines().filter_map(|line| line.strip_prefix("  ashlar "));
    ensure!(commands.next() == Some(&format!("namenode -c {config}")), "{output}");
    cluster.spawn("nn1")?;
    // A former member that returns is excluded from the restored cluster.
    cluster.spawn("nn2")?;
    cluster.wait_for_crash("nn2").await?;
    until("the datanodes are back", async || {
        Ok(cluster.ashlar(&["admin", "status"]).is_ok()
            || cluster.ashlar(&["admin", "report"])?.matches("alive").count() == 2)
    })
    .await?;
    for command in commands {
        let arguments: Vec<&str> = command.split(' ').collect();
        cluster.ashlar(&arguments).with_context(|| command.to_owned())?;
    }

    check_file(&cluster, "old", 1).await?;
    ensure!(cluster.ashlar(&["fs", "ls", "/"])? == "old\n");
    // Reuse the names and ids of the lost files with different content.
    put(&cluster, "newer", 3).await?;
    put(&cluster, "old", 4).await?;
    cluster.until_healthy().await?;
    check_file(&cluster, "newer", 3).await?;
    check_file(&cluster, "old", 4).await?;
    cluster.finish(&["quarantined", "the namenode failed", "excluded from the cluster"]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_backup_is_rejected_without_side_effects() -> Result<()> {
    let mut cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let backup = cluster.root().join("metadata.backup");
    let name = backup.to_str().context("path is not UTF-8")?;
    cluster.ashlar(&["admin", "backup", name])?;
    cluster.kill("nn1")?;
    fs::remove_dir_all(cluster.root().join("nn1"))?;
    let config = cluster.root().join("node-nn1.toml");
    let config = config.to_str().context("path is not UTF-8")?;
    let valid_backup = fs::read(&backup)?;
    let middle = valid_backup.len() / 2;
    let mut corrupt_backup = valid_backup.clone();
    corrupt_backup[middle] ^= 1;
    let newer_version = [&valid_backup[..8], &2_u32.to_be_bytes(), &valid_backup[12..]].concat();
    for (invalid_backup, reason) in [
        (&b"PK\x03\x04 a file of another program"[..], "not a backup"),
        (b"", "not a backup"),
        (&valid_backup[..middle], "is truncated"),
        (&corrupt_backup, "does not match the manifest"),
        (&newer_version, "run a later version"),
    ] {
        fs::write(&backup, invalid_backup)?;
        let output = cluster.ashlar_raw(&["restore", "-c", config, name]);
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.code() == Some(1) && stderr.contains(reason), "{reason}: {stderr}");
        ensure!(!cluster.root().join("nn1/identity.toml").exists(), "{reason}");
    }
    fs::write(&backup, &valid_backup)?;
    cluster.ashlar(&["restore", "-c", config, name])?;
    cluster.spawn("nn1")?;
    until("the namenode is leader", async || Ok(cluster.ashlar(&["admin", "safemode", "leave"]).is_ok())).await?;
    cluster.until_healthy().await?;
    cluster.finish(&[]).await
}
