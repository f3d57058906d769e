//! Snapshots and restores under interruptions, quotas, full disks and the loss of nodes.

use std::pin::pin;
use std::task::Poll;

use anyhow::{Context, Result, ensure};
use client::{Client, CreateOptions, MkdirOptions, TransferProgress};
use integration_tests::{ClusterOptions, SmallDisks, TestCluster, skipped, until};
use types::Path;

use crate::snapshots::{check_refused, has_content, put, snapshot_bytes, snapshot_names, start};

const LENGTH: usize = 300_000;

pub(crate) fn skipped_without_root(test: &str) -> bool {
    skipped(test, &[(!rustix::process::geteuid().is_root()).then_some("only root can mount a small file system")])
}

fn path(text: &str) -> Result<Path> {
    Ok(Path::parse(text.as_bytes())?)
}

/// Creates a file, takes the snapshot `kept` and removes the file, so that only the snapshot references its blocks.
async fn create_snapshot_only_file(cluster: &TestCluster, length: usize) -> Result<()> {
    put(cluster, "/data/file", 1, length)?;
    cluster.shell("ashlar fs snapshot create /data kept && ashlar fs rm --skip-trash /data/file")?;
    cluster.shell("ashlar admin reclaim --yes")?;
    until("only the snapshot holds the blocks", async || Ok(snapshot_bytes(cluster)? >= Some(length as u64))).await
}

/// Abandons a restore as soon as it has changed some entries, without any cleanup, as a killed process does.
async fn interrupt_restore(client: Client, entries: u64) -> Result<()> {
    let snapshot = client.snapshot(&path("/data")?, "kept").await?;
    let progress = TransferProgress::default();
    {
        let mut restore = pin!(client.restore_snapshot(&snapshot, &progress));
        let finished = std::future::poll_fn(|context| match restore.as_mut().poll(context) {
            Poll::Pending if progress.entries() >= entries => Poll::Ready(None),
            polled => polled.map(Some),
        });
        let finished = finished.await;
        ensure!(finished.is_none(), "the restore ended before entry {entries}: {finished:?}");
    }
    Ok(client.close().await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_restore_resumes() -> Result<()> {
    const DIRECTORIES: usize = 6;
    let cluster = start().await?;
    let client = cluster.client().await?;
    client.allow_snapshots(&path("/data")?, 16).await?;
    let write = async |name: String, content: &'static str| -> Result<()> {
        let options = CreateOptions { overwrite: true, ..CreateOptions::default() };
        Ok(client.put(&path(&name)?, content.into(), options).await.map(drop)?)
    };
    for number in 0..DIRECTORIES {
        client.mkdir(&path(&format!("/data/{number}"))?, MkdirOptions::default()).await?;
        for name in ["unchanged", "replaced", "removed"] {
            write(format!("/data/{number}/{name}"), name).await?;
        }
    }
    client.create_snapshot(&path("/data")?, "kept").await?;
    for number in 0..DIRECTORIES {
        write(format!("/data/{number}/replaced"), "new content").await?;
        write(format!("/data/{number}/added"), "added").await?;
        client.remove_file(&path(&format!("/data/{number}/removed"))?).await?;
        client.rename(&path(&format!("/data/{number}"))?, &path(&format!("/data/moved-{number}"))?, false).await?;
    }
    client.create_snapshot(&path("/data")?, "changed").await?;
    client.close().await?;

    for entries in [1, 10, 4] {
        interrupt_restore(cluster.client().await?, entries).await?;
    }
    ensure!(cluster.ashlar(&["fs", "ls", "/data"])?.contains(".ashlar-staging-"));
    let finding = crate::operator::until_finding(&cluster, "interrupted-restore").await?;
    let documented = integration_tests::manual::commands(
        "runbook.md",
        "Interrupted restore",
        &[("DIR", "/data"), ("NAME", "kept")],
    )?;
    ensure!(finding["commands"] == serde_json::json!(documented), "{finding}");
    let first_undo = snapshot_names(&cluster, "/data")?[2].clone();
    for (name, expected) in [("kept", "kept"), (first_undo.as_str(), "changed")] {
        let printed = cluster.shell(&format!("ashlar fs snapshot restore --yes /data {name} 2>&1"))?;
        ensure!(
            name != "kept" || printed.ends_with(&format!("{first_undo}\n")),
            "the undo snapshot must be that of the first attempt: {printed}"
        );
        let local = tempfile::tempdir()?;
        let get = format!("ashlar fs get -r /data present && ashlar fs get -r /data/.snapshot/{expected} expected");
        cluster.shell(&format!("cd {} && {get} && diff -r expected present >&2", local.path().display()))?;
        crate::operator::until_no_finding(&cluster, "interrupted-restore").await?;
    }
    cluster.finish(&[]).await
}

/// An interrupted mirror round leaves a directory with the id of a snapshot of the source, which the target can assign too.
#[tokio::test(flavor = "multi_thread")]
async fn restore_removes_colliding_staging_directory() -> Result<()> {
    let cluster = start().await?;
    let client = cluster.client().await?;
    client.allow_snapshots(&path("/data")?, 16).await?;
    let kept = client.create_snapshot(&path("/data")?, "kept").await?;
    // Snapshot ids share a counter with inode ids, and the two directories consume one each.
    let next_id = kept.id.get() + 3;
    for name in [format!("{next_id}"), format!("{next_id}-{:x}", kept.created.nanos())] {
        client.mkdir(&path(&format!("/data/.ashlar-staging-{name}"))?, MkdirOptions::default()).await?;
    }
    let undo = client
        .restore_snapshot(&kept, &TransferProgress::default())
        .await?
        .context("the restore created no undo snapshot")?;
    ensure!(undo.id.get() == next_id, "the ids must collide");
    ensure!(cluster.ashlar(&["fs", "ls", "/data"])? == "sub/\n");
    client.close().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_is_undone_after_an_exceeded_quota() -> Result<()> {
    const RESTORE: &str = "ashlar fs snapshot restore --yes /data kept";
    let cluster = start().await?;
    create_snapshot_only_file(&cluster, LENGTH).await?;
    cluster.shell("ashlar fs touch /data/added && ashlar fs quota --space 100KiB /data")?;
    check_refused(&cluster, RESTORE, "quota exceeded")?;
    ensure!(
        cluster.ashlar(&["fs", "ls", "/data"])? == "added\nsub/\n" && snapshot_names(&cluster, "/data")? == ["kept"]
    );
    cluster.shell(&format!("ashlar fs quota --space 400KiB /data && {RESTORE}"))?;
    ensure!(
        has_content(&cluster, "/data/file", 1, LENGTH) && cluster.ashlar(&["fs", "ls", "/data"])? == "file\nsub/\n"
    );
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn full_disk_reports_snapshots_and_allows_restore() -> Result<()> {
    const LARGE: usize = 12 << 20;
    if skipped_without_root("snapshots on a full disk") {
        return Ok(());
    }
    let options = ClusterOptions { namenodes: 1, datanodes: 1, superuser: true, ..ClusterOptions::default() }
        .with("ASHLAR_NAMENODE__REPLICATION", "1")
        .with("ASHLAR_NAMENODE__BLOCK_SIZE", "4MiB")
        .with("ASHLAR_NAMENODE__DELETE_HOLDOFF", "1s")
        .with("ASHLAR_DATANODE__RESERVE", "4MiB");
    let mut cluster = TestCluster::start(options).await?;
    let _disks = SmallDisks::mount_for(&mut cluster, &["dn1"], "32m").await?;
    cluster.shell("ashlar fs mkdir /data && ashlar fs snapshot allow /data")?;
    create_snapshot_only_file(&cluster, LARGE).await?;
    std::fs::write(cluster.root().join("dn1").canonicalize()?.with_file_name("filler"), vec![1; 17 << 20])?;
    until("the doctor reports the snapshots", async || {
        let findings = cluster.ashlar_raw(&["admin", "doctor"]).stdout;
        Ok(String::from_utf8_lossy(&findings).contains("snapshots hold 12.0MiB"))
    })
    .await?;
    ensure!(put(&cluster, "/other", 2, LARGE).is_err(), "a put succeeded on a full disk");
    cluster.shell("ashlar fs snapshot restore --yes /data kept")?;
    ensure!(has_content(&cluster, "/data/file", 1, LARGE));
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn metadata_backup_restores_snapshots() -> Result<()> {
    let mut cluster = start().await?;
    create_snapshot_only_file(&cluster, LENGTH).await?;
    let backup = cluster.root().join("metadata.backup");
    let config = cluster.config("nn1");
    cluster.shell(&format!("ashlar admin backup {} && ashlar fs snapshot create /data lost", backup.display()))?;
    cluster.kill("nn1")?;
    std::fs::remove_dir_all(cluster.root().join("nn1"))?;
    cluster.shell(&format!("ashlar restore -c {} {}", config.display(), backup.display()))?;
    cluster.spawn("nn1")?;
    until("the namenode is leader", async || Ok(cluster.ashlar(&["admin", "safemode", "leave"]).is_ok())).await?;
    cluster.until_healthy().await?;
    ensure!(
        snapshot_names(&cluster, "/data")? == ["kept"] && has_content(&cluster, "/data/.snapshot/kept/file", 1, LENGTH)
    );

    put(&cluster, "/data/file", 2, LENGTH)?;
    cluster.shell("ashlar fs snapshot create /data new && ashlar fs snapshot restore --yes /data kept")?;
    ensure!(
        has_content(&cluster, "/data/file", 1, LENGTH) && has_content(&cluster, "/data/.snapshot/new/file", 2, LENGTH)
    );
    cluster.ashlar(&["admin", "fsck"])?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn decommission_moves_blocks_that_only_a_snapshot_holds() -> Result<()> {
    let options = ClusterOptions { namenodes: 1, datanodes: 2, superuser: true, ..ClusterOptions::default() };
    let options = options
        .with("ASHLAR_NAMENODE__REPLICATION", "1")
        .with("ASHLAR_NAMENODE__SCAN_INTERVAL", "500ms")
        .with("ASHLAR_NAMENODE__DELETE_HOLDOFF", "1s");
    let mut cluster = TestCluster::start(options).await?;
    cluster.shell("ashlar fs mkdir /data && ashlar fs snapshot allow /data")?;
    create_snapshot_only_file(&cluster, LENGTH).await?;
    let has_replicas = |name: &&str| cluster.replicas(name).is_ok_and(|replicas| !replicas.is_empty());
    let holder = ["dn1", "dn2"].into_iter().find(has_replicas).context("no datanode has the block")?;
    cluster.ashlar(&["admin", "decommission", "--yes", holder])?;
    cluster.stop(holder).await?;
    std::fs::remove_dir_all(cluster.root().join(holder))?;
    ensure!(has_content(&cluster, "/data/.snapshot/kept/file", 1, LENGTH));
    cluster.finish(&[]).await
}
