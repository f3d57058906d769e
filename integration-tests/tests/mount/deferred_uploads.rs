//! With `-o durability=fsync`, `close` of a small new file does not wait for the datanodes.

use std::fs::{self, File};

use anyhow::{Context as _, Result, ensure};
use client::{Client, Code, ContentOptions, CreateOptions, InodeId, MkdirOptions, Name, User};
use futures::FutureExt as _;
use integration_tests::{ClusterOptions, FrozenDisk, TestCluster, TestMount, no_disks_here, skipped, until};
use serde_json::Value;

const LENGTH: usize = 50_000;
const MIB: usize = 1 << 20;

fn options(datanodes: usize) -> ClusterOptions {
    ClusterOptions { namenodes: 1, datanodes, superuser: true, ..ClusterOptions::default() }
}

/// Writes `/tree/file` with the letter `a` durably, kills the only datanode, and replaces the file with one of `b`.
async fn replace_without_datanode() -> Result<(TestCluster, TestMount)> {
    let mut cluster = TestCluster::start(options(1)).await?;
    let mount = TestMount::start(&cluster, &["-o", "durability=fsync"])?;
    let root = mount.path().join("tree");
    fs::create_dir(&root)?;
    // The second write leaves a preallocated block.
    for name in ["other", "file"] {
        fs::write(root.join(name), "a".repeat(LENGTH))?;
    }
    File::open(&root)?.sync_all()?;
    cluster.kill("dn1")?;
    fs::write(root.join("new"), "b".repeat(LENGTH))?;
    fs::rename(root.join("new"), root.join("file"))?;
    Ok((cluster, mount))
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_upload_is_kept_and_outlasts_a_recall() -> Result<()> {
    if crate::skipped("failed_upload_is_kept_and_outlasts_a_recall") {
        return Ok(());
    }
    let (mut cluster, mount) = replace_without_datanode().await?;
    let mut cat = cluster.command();
    let reader = tokio::task::spawn_blocking(move || cat.args(["fs", "cat", "/tree/file"]).output());
    let doctor = || String::from_utf8_lossy(&cluster.ashlar_raw(&["admin", "doctor"]).stdout).into_owned();
    let finding = "written to 1 file in memory: the datanodes have not stored it yet";
    until("the doctor reports the kept data", async || Ok(doctor().contains(finding))).await.with_context(doctor)?;
    ensure!(!reader.is_finished());
    cluster.spawn("dn1")?;
    ensure!(reader.await??.stdout == [b'b'; LENGTH]);
    mount.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn rename_is_not_committed_before_the_upload() -> Result<()> {
    if crate::skipped("rename_is_not_committed_before_the_upload") {
        return Ok(());
    }
    let (mut cluster, mut mount) = replace_without_datanode().await?;
    // The check of the whole namespace does not recall delegations.
    until("the new file is committed", async || {
        let report: Value = serde_json::from_slice(&cluster.ashlar_raw(&["admin", "fsck", "/", "--json"]).stdout)?;
        let last = report.as_array().and_then(|entries| entries.last()).context("a summary")?;
        Ok(last["summary"]["files"] == 3)
    })
    .await?;
    mount.kill()?;
    cluster.spawn("dn1")?;
    cluster.until_healthy().await?;
    ensure!(cluster.ashlar(&["fs", "cat", "/tree/file"])? == "a".repeat(LENGTH));
    cluster.finish(&[]).await
}

/// An ordinary user with empty files in a delegated directory.
struct EmptyFiles {
    holder: Client,
    files: Vec<client::Attributes>,
}

impl EmptyFiles {
    async fn create(cluster: &TestCluster, name: &str, count: usize) -> Result<Self> {
        cluster.ashlar(&["fs", "chmod", "777", "/"])?;
        let holder = cluster.client().await?.as_user(User { uid: 2000, gid: 2000, groups: Vec::new() });
        let directory =
            holder.mkdir((InodeId::ROOT, Name::new(name.as_bytes())?), MkdirOptions::default()).await?.inode;
        let mut files = Vec::new();
        for number in 0..count {
            let place = (directory, Name::new(number.to_string().as_bytes())?);
            files.push(holder.put(place, "".into(), CreateOptions::default()).await?);
        }
        holder.defer_changes();
        holder.mkdir((directory, Name::new(b"delegated")?), MkdirOptions::default()).await?;
        Ok(Self { holder, files })
    }

    /// Returns whether the write was deferred.
    async fn write(&self, number: usize, length: usize) -> Result<bool, client::Error> {
        let file = &self.files[number];
        let pieces = vec![vec![number as u8; length].into()];
        Ok(self.holder.defer_write(file.inode, pieces, file.copies(), ContentOptions::default()).await?.is_some())
    }

    async fn check(&self, reader: &Client, number: usize, length: usize) -> Result<()> {
        let content = reader.open(self.files[number].inode).await?.bytes_at(0, length + 1).await?;
        ensure!(content == vec![number as u8; length], "file {number}");
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn uploads_are_limited_and_finish_in_safe_mode() -> Result<()> {
    let cluster = TestCluster::start(options(1)).await?;
    let reader = cluster.client().await?;
    for (limit, length) in [(32, LENGTH), (8, MIB)] {
        let files = EmptyFiles::create(&cluster, &limit.to_string(), limit + 1).await?;
        ensure!(!files.write(0, MIB + 1).await?);
        cluster.pause("dn1")?;
        let deferred = futures::future::try_join_all((0..limit).map(|number| files.write(number, length))).await?;
        ensure!(!deferred.contains(&false));
        ensure!(files.write(limit, length).now_or_never().is_none(), "one more write must wait");
        cluster.ashlar(&["admin", "safemode", "enter"])?;
        cluster.resume("dn1")?;
        for number in 0..limit {
            files.check(&reader, number, length).await?;
        }
        files.holder.sync_changes(InodeId::ROOT).await?;
        cluster.ashlar(&["admin", "safemode", "leave"])?;
        cluster.until_healthy().await?;
    }
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn end_of_session_ends_the_upload_and_reports_the_loss() -> Result<()> {
    let mut cluster = TestCluster::start(options(1)).await?;
    let files = EmptyFiles::create(&cluster, "tree", 1).await?;
    cluster.pause("dn1")?;
    ensure!(files.write(0, LENGTH).await?);
    cluster.kill("dn1")?;
    let sessions: Value = serde_json::from_str(&cluster.ashlar(&["admin", "session", "ls", "--json"])?)?;
    let session = sessions.as_array().and_then(|sessions| sessions.last()).context("a session")?["session"].to_string();
    cluster.ashlar(&["admin", "session", "end", &session, "--yes"])?;
    let error = files.holder.sync_changes(InodeId::ROOT).await.err().context("the loss must be reported")?;
    ensure!(error.code() == Code::LeaseLost, error);
    files.check(&files.holder, 0, 0).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn hung_disk_does_not_cost_a_recalled_delegation() -> Result<()> {
    if skipped("hung_disk_does_not_cost_a_recalled_delegation", &[no_disks_here()]) {
        return Ok(());
    }
    let cluster = TestCluster::start(options(3).on_disk("dn1", 512).with("ASHLAR_DATANODE__RESERVE", "4MiB")).await?;
    let files = EmptyFiles::create(&cluster, "tree", 1).await?;
    let frozen = FrozenDisk::freeze(&cluster, "dn1")?;
    ensure!(files.write(0, LENGTH).await?);
    files.check(&cluster.client().await?, 0, LENGTH).await?;
    files.holder.sync_changes(InodeId::ROOT).await?;
    drop(frozen);
    cluster.finish(&[]).await
}
