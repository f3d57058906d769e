//! The datanodes run out of space.

use anyhow::{Context, Result, ensure};
use integration_tests::{ClusterOptions, Pattern, SmallDisks, TestCluster, until, until_some};

#[tokio::test(flavor = "multi_thread")]
#[expect(clippy::print_stdout, reason = "a skipped test is reported")]
async fn full_disk_fails_put_without_leftovers() -> Result<()> {
    if !rustix::process::geteuid().is_root() {
        println!("SKIPPED: clusters with full disks: only root can mount small file systems");
        return Ok(());
    }
    // The grace period keeps its long default: a file that never got a name must free its space regardless.
    let options = ClusterOptions::default()
        .with("ASHLAR_DATANODE__RESERVE", "4MiB")
        .with("ASHLAR_NAMENODE__BLOCK_SIZE", "16MiB")
        .with("ASHLAR_NAMENODE__DELETE_HOLDOFF", "1s");
    let mut cluster = TestCluster::start(options).await?;

    let disks = SmallDisks::mount_for(&mut cluster, &["dn1", "dn2", "dn3"], "96m").await?;

    let local_dir = tempfile::tempdir()?;
    let large_file = local_dir.path().join("large");
    let small_file = local_dir.path().join("small");
    std::fs::write(&large_file, Pattern(1).bytes(0, 200 << 20))?;
    std::fs::write(&small_file, Pattern(2).bytes(0, 1 << 20))?;
    let put = cluster.ashlar_raw(&["fs", "put", large_file.to_str().expect("path is UTF-8"), "/large"]);
    let stderr = String::from_utf8_lossy(&put.stderr).into_owned();
    assert_eq!(put.status.code(), Some(1), "{stderr}");
    assert!(stderr.contains("/large") && stderr.contains("space"), "{stderr}");
    assert_eq!(cluster.ashlar_raw(&["fs", "stat", "/large"]).status.code(), Some(1));

    until("the space of the failed put is free again", async || {
        Ok(cluster.ashlar_raw(&["fs", "put", small_file.to_str().expect("path is UTF-8"), "/small"]).status.success())
    })
    .await?;
    let output = cluster.ashlar_raw(&["fs", "cat", "/small"]);
    assert!(output.stdout == std::fs::read(&small_file)?, "the bytes differ");
    let result = cluster.finish(&[]).await;
    drop(disks);
    result
}

#[tokio::test(flavor = "multi_thread")]
#[expect(clippy::print_stdout, reason = "a skipped test is reported")]
async fn doctor_command_reclaims_space_of_removed_files() -> Result<()> {
    if !rustix::process::geteuid().is_root() {
        println!("SKIPPED: clusters with full disks: only root can mount small file systems");
        return Ok(());
    }
    let options = ClusterOptions { namenodes: 1, ..ClusterOptions::default() }
        .with("ASHLAR_DATANODE__RESERVE", "4MiB")
        .with("ASHLAR_NAMENODE__BLOCK_SIZE", "16MiB")
        .with("ASHLAR_NAMENODE__DELETE_HOLDOFF", "1s");
    let mut cluster = TestCluster::start(options).await?;
    let disks = SmallDisks::mount_for(&mut cluster, &["dn1", "dn2", "dn3"], "96m").await?;
    let local_dir = tempfile::tempdir()?;
    let large_file = local_dir.path().join("large");
    std::fs::write(&large_file, Pattern(1).bytes(0, 64 << 20))?;
    let large_file = large_file.to_str().context("path is not UTF-8")?;

    cluster.ashlar(&["fs", "put", large_file, "/first"])?;
    cluster.ashlar(&["fs", "rm", "/first"])?;
    let output = cluster.ashlar_raw(&["fs", "put", large_file, "/second"]);
    ensure!(!output.status.success(), "the put must fail while the trash holds the space");
    let report = until_some("the doctor reports the trash", async || {
        let report = String::from_utf8(cluster.ashlar_raw(&["admin", "doctor"]).stdout)?;
        Ok(Some(report).filter(|report| report.contains("192MiB in the trash")))
    })
    .await?;
    let (_, finding) = report.split_once("192MiB in the trash").context("the report has no trash finding")?;
    let (_, command) = finding.split_once("ashlar ").context("the finding suggests no command")?;
    let command: Vec<&str> = command.lines().next().context("the suggested command is empty")?.split(' ').collect();
    let output = cluster.ashlar_raw(&command);
    ensure!(String::from_utf8_lossy(&output.stderr).contains("add --yes to do it"), "{output:?}");
    let output = cluster.ashlar(&[&command[..], &["--yes"]].concat())?;
    ensure!(output.ends_with("MiB are free again\n"), "{output}");
    until("the datanodes have free space again", async || {
        Ok(cluster.ashlar_raw(&["fs", "put", large_file, "/second"]).status.success())
    })
    .await?;

    // Permanently deleted data stays on disk for the grace period, unless that is shortened.
    cluster.ashlar(&["fs", "rm", "--skip-trash", "/second"])?;
    // The write may have left out a datanode whose heartbeat had not reported the free space yet.
    let replica_count =
        || ["dn1", "dn2", "dn3"].into_iter().map(|node| Ok(cluster.replicas(node)?.len())).sum::<Result<usize>>();
    ensure!(replica_count()? > 0);
    cluster.ashlar(&["admin", "policy", "set", "delete_grace", "0s"])?;
    until("a shorter grace period applies to earlier deletions", async || Ok(replica_count()? == 0)).await?;
    let result = cluster.finish(&[]).await;
    drop(disks);
    result
}
