//! A restore adopts the stripes that were made after its backup.

use std::fs;

use anyhow::{Result, ensure};
use integration_tests::TestCluster;

use crate::erasure_coding::{BLOCK, NumberedFiles, options, path, set_standard_class, until_coded};
use crate::operator::{admin, apply_runbook, first_stripe, until_finding, until_margin, until_no_finding};

/// Returns a cluster whose backup precedes the coding of its files.
async fn coded_after_a_backup() -> Result<(TestCluster, NumberedFiles)> {
    let cluster = TestCluster::start(options(6)).await?;
    let files = NumberedFiles::write(&cluster, 12, BLOCK).await?;
    cluster.shell(&format!("ashlar admin backup {}/backup", cluster.root().display()))?;
    // The stripes also get members that the backup does not know.
    cluster.shell("for name in 1 2 3 4; do head -c 1M /dev/urandom | ashlar fs put - /newer$name; done")?;
    set_standard_class(&cluster, "any:4+2")?;
    until_coded(&cluster, &files).await?;
    cluster.ashlar(&["admin", "reclaim", "--yes"])?;
    Ok((cluster, files))
}

fn restore(cluster: &mut TestCluster) -> Result<()> {
    cluster.kill("nn1")?;
    fs::remove_dir_all(cluster.root().join("nn1"))?;
    cluster.shell(&format!(
        "ashlar restore -c {} {}/backup",
        cluster.config("nn1").display(),
        cluster.root().display()
    ))?;
    cluster.spawn("nn1")
}

#[tokio::test(flavor = "multi_thread")]
async fn files_survive_a_restore_with_two_lost_hosts() -> Result<()> {
    let (mut cluster, files) = coded_after_a_backup().await?;
    let (columns, parity) = first_stripe(&cluster)?;
    cluster.kill(&columns[0][0].host)?;
    cluster.kill(&parity[0].host)?;
    // Invalid descriptions fill the first listing pages of the datanode that has the only valid one.
    for inode in 2..12 {
        let file = format!("{}/stripes/{inode:016x}-00000000", parity[1].host);
        fs::write(cluster.root().join(file), vec![7; 100_000])?;
    }
    restore(&mut cluster)?;
    until_margin(&cluster, 0, 0).await?;
    files.check(&cluster).await?;
    cluster.ashlar(&["admin", "safemode", "leave"])?;
    // The class of the backup has no code, so the files get their replicas back.
    until_margin(&cluster, 2, 0).await?;
    files.check(&cluster).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_blames_no_disk_and_leaves_no_description() -> Result<()> {
    let (mut cluster, files) = coded_after_a_backup().await?;
    restore(&mut cluster)?;
    until_margin(&cluster, 2, 0).await?;
    let findings = admin(&cluster, &["doctor"])?.to_string();
    ensure!(!findings.contains("damaged-replicas"), "{findings}");
    cluster.ashlar(&["admin", "safemode", "leave"])?;
    until_finding(&cluster, "from a backup of").await?;
    apply_runbook(&cluster, "Restored", &[])?;
    until_no_finding(&cluster, "cause").await?;
    let descriptions = format!("find {} -path '*/stripes/*'", cluster.root().display());
    integration_tests::until("the descriptions are deleted", async || Ok(cluster.shell(&descriptions)?.is_empty()))
        .await?;
    files.check(&cluster).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn running_datanodes_and_clients_follow_a_second_restore() -> Result<()> {
    let (mut cluster, files) = coded_after_a_backup().await?;
    restore(&mut cluster)?;
    until_margin(&cluster, 2, 0).await?;
    // Raise the term and index that the datanodes and a client have seen above the term and index of a restored
    // namenode.
    cluster.kill("nn1")?;
    cluster.spawn("nn1")?;
    until_margin(&cluster, 2, 0).await?;
    cluster.ashlar(&["admin", "safemode", "leave"])?;
    cluster.shell("ashlar fs mkdir $(seq -f /d%g 200)")?;
    let client = cluster.client().await?;
    client.stat(&path(0)).await?;
    restore(&mut cluster)?;
    until_margin(&cluster, 2, 0).await?;
    client.stat(&path(0)).await?;
    files.check(&cluster).await?;
    cluster.finish(&[]).await
}
