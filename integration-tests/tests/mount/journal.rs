//! Write journals: the cost of a sync, its visibility to other clients, and its durability under faults.

use std::fs::{self, File};
use std::io::Write as _;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use integration_tests::{
    ClusterOptions, Release, SyncedFile, TestCluster, TestMount, journal_counts, no_disks_here, no_mounts_here,
    skipped, until, until_some,
};

use crate::requests::count_requests;

const DEFERRING: &[&str] = &["-o", "durability=fsync"];
const DATANODES: [&str; 3] = ["dn1", "dn2", "dn3"];

fn options() -> ClusterOptions {
    ClusterOptions { namenodes: 1, superuser: true, ..ClusterOptions::default() }
        .with("ASHLAR_NAMENODE__RECOVERY_PATIENCE", "3s")
}

/// Creates /d/NAME and writes into its journal.
async fn create_journaled(cluster: &TestCluster, mount: &TestMount, name: &str) -> Result<SyncedFile> {
    fs::create_dir_all(mount.path().join("d"))?;
    let mut file = SyncedFile::create(&mount.path().join("d").join(name))?;
    file.write_into_journal(cluster).await?;
    Ok(file)
}

fn cat(cluster: &TestCluster, path: &str) -> Result<Vec<u8>> {
    let output = cluster.ashlar_raw(&["fs", "cat", path]);
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(output.stdout)
}

async fn until_no_journals(cluster: &TestCluster) -> Result<()> {
    until("no journal is left", async || Ok(journal_counts(cluster).await? == (0, 0))).await
}

#[tokio::test(flavor = "multi_thread")]
async fn synced_writes_need_few_commits() -> Result<()> {
    if crate::skipped("synced_writes_need_few_commits") {
        return Ok(());
    }
    let cluster = TestCluster::start(options()).await?;
    let mount = TestMount::start(&cluster, DEFERRING)?;
    let mut file = create_journaled(&cluster, &mount, "log").await?;
    let work = move || Ok(file.write_synced(2000).map(|()| file)?);
    let (commits, file) =
        count_requests(&cluster, &["WriteExtents", "CommitDeferred", "CheckpointJournal"], work).await?;
    // A slow machine makes one more checkpoint for each second.
    ensure!(commits.iter().sum::<u64>() <= 200 && commits[2] >= 2, "{commits:?} commits for 2000 syncs");
    file.check(&fs::read(mount.path().join("d/log"))?)?;
    let content = file.content.clone();
    drop(file);
    until_no_journals(&cluster).await?;
    ensure!(cat(&cluster, "/d/log")? == content);
    mount.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn every_client_sees_synced_writes() -> Result<()> {
    if crate::skipped("every_client_sees_synced_writes") {
        return Ok(());
    }
    let cluster = TestCluster::start(options()).await?;
    let mount = TestMount::start(&cluster, DEFERRING)?;
    let other = TestMount::start(&cluster, &[])?;
    let mut file = create_journaled(&cluster, &mount, "mount").await?;
    file.check(&fs::read(other.path().join("d/mount"))?)?;
    // Two mounts append in turn.
    file.write_into_journal(&cluster).await?;
    File::options().append(true).open(other.path().join("d/mount"))?.write_all(b"other")?;
    file.content.extend_from_slice(b"other");
    file.append(b"own")?;
    file.file.sync_data()?;
    file.check(&cat(&cluster, "/d/mount")?)?;
    drop(file);

    let directory = client::Path::parse(b"/d")?;
    cluster.client().await?.objects().create_bucket("bucket", &directory, 0o755).await?;
    let file = create_journaled(&cluster, &mount, "object").await?;
    file.check(&cluster.ashlar_raw(&["object", "get", "bucket/object", "-"]).stdout)?;
    drop(file);

    cluster.ashlar(&["fs", "snapshot", "allow", "/d"])?;
    let mut file = create_journaled(&cluster, &mount, "snapshot").await?;
    cluster.ashlar(&["fs", "snapshot", "create", "/d", "s"])?;
    let content = file.content.clone();
    file.write_synced(4)?;
    ensure!(cat(&cluster, "/d/.snapshot/s/snapshot")? == content);
    drop(file);
    tokio::try_join!(mount.finish(), other.finish())?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn synced_writes_are_visible_beside_release() -> Result<()> {
    if crate::skipped("synced_writes_are_visible_beside_release") {
        return Ok(());
    }
    let cluster = TestCluster::start(options()).await?;
    let mount = TestMount::start(&cluster, DEFERRING)?;
    let mut released = Command::new(Release::under_test()?.binary()?);
    let file = create_journaled(&cluster, &mount, "released").await?;
    released.env("ASHLAR_CLUSTER", cluster.client_config()?.namenodes.join(","));
    file.check(&released.args(["fs", "cat", "/d/released"]).output()?.stdout)?;
    drop(file);
    mount.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn synced_writes_survive_a_killed_mount_datanode_and_leader() -> Result<()> {
    if crate::skipped("synced_writes_survive_a_killed_mount_datanode_and_leader") {
        return Ok(());
    }
    let mut cluster = TestCluster::start(ClusterOptions { namenodes: 3, ..options() }.fast_repair()).await?;
    let mut mount = TestMount::start(&cluster, DEFERRING)?;
    let mut file = create_journaled(&cluster, &mount, "log").await?;
    for victim in ["dn1".to_owned(), cluster.leader().await?] {
        cluster.kill(&victim)?;
        file.write_synced(20)?;
        cluster.spawn(&victim)?;
        file.write_into_journal(&cluster).await?;
    }
    // The records before a truncation must not come back.
    file.file.set_len(30_000)?;
    file.content.truncate(30_000);
    file.write_synced(10)?;
    mount.kill()?;
    cluster.kill("dn2")?;
    file.check(&cat(&cluster, "/d/log")?)?;
    cluster.spawn("dn2")?;
    until_no_journals(&cluster).await?;
    until("all blocks are repaired", async || Ok(cluster.ashlar_raw(&["admin", "fsck", "/"]).status.success())).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn synced_writes_survive_a_power_cut_of_all_machines() -> Result<()> {
    if skipped("synced_writes_survive_a_power_cut_of_all_machines", &[no_mounts_here(), no_disks_here()]) {
        return Ok(());
    }
    let nodes = ["nn1", "dn1", "dn2", "dn3"];
    let options = options().with("ASHLAR_DATANODE__RESERVE", "4MiB").with("ASHLAR_NAMENODE__BLOCK_SIZE", "1MiB");
    let mut cluster =
        TestCluster::start(nodes.into_iter().fold(options, |options, name| options.on_disk(name, 192))).await?;
    let mut mount = TestMount::start(&cluster, DEFERRING)?;
    // The last count fills a journal of 1 MiB.
    for extra_writes in [0, 520, 1100] {
        let mut file = create_journaled(&cluster, &mount, &extra_writes.to_string()).await?;
        file.write_synced(extra_writes)?;
        mount.kill()?;
        cluster.cut_power_and_restart(&nodes)?;
        let content = file.content.clone();
        drop(file);
        cluster.until_healthy().await?;
        mount.restart(&cluster, DEFERRING)?;
        ensure!(cat(&cluster, &format!("/d/{extra_writes}"))? == content, "after {extra_writes} more writes");
    }
    mount.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn suspended_writer_preserves_other_clients_writes() -> Result<()> {
    if crate::skipped("suspended_writer_preserves_other_clients_writes") {
        return Ok(());
    }
    let cluster = TestCluster::start(options()).await?;
    let mount = TestMount::start(&cluster, DEFERRING)?;
    let client = cluster.client().await?;
    let mut file = create_journaled(&cluster, &mount, "log").await?;
    let synced = file.content.len();
    let path = client::Path::parse(b"/d/log")?;
    file.append(b"unsynced")?;
    mount.pause()?;
    client.write_at(&path, 0, vec![7; synced].into(), Default::default()).await?;
    client.append_whole(&path, "other".into(), Default::default()).await?;
    mount.resume()?;
    file.file.sync_data()?;
    let actual = cat(&cluster, "/d/log")?;
    ensure!(actual[..synced].iter().all(|byte| *byte == 7), "synced writes were stored twice");
    // The background task may have stored the append before the pause.
    ensure!(matches!(&actual[synced..], b"otherunsynced" | b"unsyncedother"), "{:?}", &actual[synced..]);
    drop(file);
    mount.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn synced_writes_survive_a_full_quota_and_safe_mode() -> Result<()> {
    if crate::skipped("synced_writes_survive_a_full_quota_and_safe_mode") {
        return Ok(());
    }
    let cluster = TestCluster::start(options()).await?;
    let obstacles = [
        ("safe", "ashlar admin safemode enter", "ashlar admin safemode leave"),
        ("quota", "ashlar fs quota --space 1KiB /d", "ashlar fs quota --space 1TiB /d"),
    ];
    for (name, begin, end) in obstacles {
        let mount = TestMount::start(&cluster, DEFERRING)?;
        let file = create_journaled(&cluster, &mount, name).await?;
        cluster.shell(begin)?;
        file.check(&cat(&cluster, &format!("/d/{name}"))?).context(name)?;
        file.file.sync_data().context("syncing the journaled file")?;
        cluster.shell(end)?;
        drop(file);
        mount.finish().await?;
    }
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_journal_blocks_its_file_until_the_loss_is_accepted() -> Result<()> {
    if crate::skipped("lost_journal_blocks_its_file_until_the_loss_is_accepted") {
        return Ok(());
    }
    let mut cluster = TestCluster::start(options().fast_repair()).await?;
    let mut mount = TestMount::start(&cluster, &[])?;
    let file = create_journaled(&cluster, &mount, "log").await?;
    mount.kill()?;
    drop(file);
    DATANODES.into_iter().try_for_each(|name| cluster.kill(name))?;
    // The new mount ends the session of the killed one.
    mount.restart(&cluster, &[])?;
    let command = until_some("doctor reports the journal", async || {
        let report = String::from_utf8(cluster.ashlar_raw(&["admin", "doctor", "--json"]).stdout)?;
        Ok(report.split('`').find(|part| part.starts_with("ashlar fs recover")).map(str::to_owned))
    })
    .await?;
    ensure!(journal_counts(&cluster).await? == (0, 1));
    cluster.shell(&command)?;
    ensure!(journal_counts(&cluster).await? == (0, 0));
    DATANODES.into_iter().try_for_each(|name| cluster.spawn(name))?;
    cluster.until_healthy().await?;
    ensure!(cat(&cluster, "/d/log")?.len() >= 64 << 10, "committed content was lost");
    mount.finish().await?;
    cluster.finish(&[]).await
}
