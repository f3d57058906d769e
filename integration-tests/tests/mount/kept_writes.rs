//! Writes that the cluster refuses: accepted ones are kept, and others fail in write(2).

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};

use anyhow::{Context as _, Result, ensure};
use client::{AppendOptions, Code, Path};
use integration_tests::{ClusterOptions, TestCluster, TestMount, binary, until};
use libc::{EACCES, EBUSY, EDQUOT, ENOSPC};
use types::InodeId;

const MIB: usize = 1 << 20;

async fn start() -> Result<TestCluster> {
    TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await
}

fn errno<T>(result: io::Result<T>) -> Option<i32> {
    result.err().and_then(|error| error.raw_os_error())
}

/// Restarts the datanode with `size` of its disk reserved.
async fn reserve(cluster: &mut TestCluster, size: &str) -> Result<()> {
    cluster.stop("dn1").await?;
    cluster.spawn_with("dn1", binary(), &[("ASHLAR_DATANODE__RESERVE", size.to_owned())])
}

#[tokio::test(flavor = "multi_thread")]
async fn write_beyond_a_quota_fails_and_leaves_nothing() -> Result<()> {
    if crate::skipped("write_beyond_a_quota_fails_and_leaves_nothing") {
        return Ok(());
    }
    let cluster = start().await?;
    cluster.shell("ashlar fs mkdir /small && ashlar fs quota --space 512KiB /small")?;
    let mount = TestMount::start(&cluster, &[])?;
    let mut file = File::options().create(true).append(true).open(mount.path().join("small/file"))?;
    ensure!(errno(file.write_all(&vec![1; MIB])) == Some(EDQUOT));
    file.sync_all()?;
    cluster.ashlar(&["fs", "quota", "--space", "1GiB", "/small"])?;
    file.write_all(b"fits")?;
    drop(file);
    mount.finish().await?;
    ensure!(cluster.ashlar(&["fs", "cat", "/small/file"])? == "fits");
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn accepted_writes_outlast_a_full_cluster() -> Result<()> {
    if crate::skipped("accepted_writes_outlast_a_full_cluster") {
        return Ok(());
    }
    let options = ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() };
    let mut cluster = TestCluster::start(options.with("ASHLAR_NAMENODE__SUSPECT_AFTER", "3s")).await?;
    let client = cluster.client().await?;
    let mount = TestMount::start(&cluster, &["-o", "write_memory=8MiB"])?;
    let path = |name| mount.path().join(name);
    let is_full = async || anyhow::Ok(client.admin().writable(None).await?.refusal.map(|refusal| refusal.is_full));
    reserve(&mut cluster, "1PiB").await?;
    until("the cluster is full", async || Ok(is_full().await? == Some(true))).await?;
    // Without a datanode the mount accepts writes and cannot store them.
    cluster.pause("dn1")?;
    until("the datanode is suspect", async || Ok(is_full().await? == Some(false))).await?;
    let content = vec![b'k'; MIB];
    let mut files = Vec::new();
    for (name, is_append) in [("written", false), ("appended", true), ("emptied", true), ("removed", false)] {
        let mut file = File::options().create(true).write(true).append(is_append).open(path(name))?;
        file.write_all(&content)?;
        files.push(file);
    }
    cluster.resume("dn1")?;
    for file in &files {
        ensure!(errno(file.sync_all()) == Some(ENOSPC));
        ensure!(errno(file.write_at(b"refused", 0)) == Some(ENOSPC));
    }
    let removed = InodeId::new(files[3].metadata()?.ino());
    fs::remove_file(path("removed"))?;
    drop(files);
    ensure!(fs::read(path("written"))? == content && fs::read(path("appended"))? == content);
    File::open(mount.path())?.sync_all()?;
    File::create(path("emptied"))?.sync_all()?;
    until("the removed file is released", async || {
        Ok(client.lstat(removed).await.is_err_and(|error| error.code() == Code::NotFound))
    })
    .await?;

    reserve(&mut cluster, "1MiB").await?;
    for name in ["/written", "/appended"] {
        until("the kept data is stored", async || Ok(cluster.ashlar(&["fs", "cat", name])?.as_bytes() == content))
            .await?;
    }
    ensure!(cluster.ashlar(&["fs", "cat", "/emptied"])?.is_empty());
    mount.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn accepted_writes_survive_foreign_lease() -> Result<()> {
    if crate::skipped("accepted_writes_survive_foreign_lease") {
        return Ok(());
    }
    let cluster = start().await?;
    let mount = TestMount::start(&cluster, &["-o", "write_memory=8MiB,timeout=10s"])?;
    let client = cluster.client().await?;
    let [early, late, other] = ["early", "late", "other"].map(|name| mount.path().join(name));
    fs::write(&late, "")?;
    let file = File::create(&early)?;
    let mut writers = Vec::new();
    for name in ["/early", "/late"] {
        writers.push(client.append(Path::parse(name.as_bytes())?, AppendOptions::default()).await?);
    }
    ensure!(errno(File::options().append(true).open(&late)?.write_all(b"refused")) == Some(EBUSY));

    // The mount learns of a lease on an already open file only when it refreshes the attributes.
    let content = vec![b'k'; MIB];
    let accepted = (0..8).take_while(|index| file.write_all_at(&content, index * MIB as u64).is_ok()).count();
    ensure!(accepted > 0 && errno(file.sync_all()) == Some(EBUSY));
    fs::write(&other, vec![1; 16 * MIB])?;
    File::open(&other)?.sync_all()?;
    let doctor = || String::from_utf8_lossy(&cluster.ashlar_raw(&["admin", "doctor"]).stdout).into_owned();
    let finding = format!("{} keeps {accepted}.00MiB written to 1 file in memory", mount.path().display());
    until("the doctor reports the kept data", async || Ok(doctor().contains(&finding))).await.with_context(doctor)?;

    for writer in writers {
        writer.close().await?;
    }
    until("the kept data is stored", async || Ok(file.sync_all().is_ok())).await?;
    ensure!(cluster.ashlar(&["fs", "cat", "/early"])?.as_bytes() == content.repeat(accepted));
    ensure!(cluster.ashlar(&["fs", "cat", "/late"])?.is_empty());
    until("the finding is cleared", async || Ok(!doctor().contains("keeps"))).await?;
    drop(file);
    mount.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn final_refusal_fails_the_file_and_the_mount() -> Result<()> {
    if crate::skipped("final_refusal_fails_the_file_and_the_mount") {
        return Ok(());
    }
    let cluster = start().await?;
    cluster.shell("echo old | ashlar fs put - /file && ashlar fs chmod 666 /file")?;
    let config = cluster.root().join("stranger.toml");
    let common = fs::read_to_string(cluster.root().join("client.toml"))?;
    fs::write(&config, format!("{common}\n[client.user]\nuid = 4242\ngid = 4242\n"))?;
    let mut mount = TestMount::start(&cluster, &[&format!("--config={}", config.display())])?;
    let file = File::options().write(true).open(mount.path().join("file"))?;
    cluster.ashlar(&["fs", "chmod", "644", "/file"])?;
    file.write_all_at(b"lost", 0)?;
    ensure!(errno(file.sync_all()) == Some(EACCES));
    cluster.ashlar(&["fs", "chmod", "666", "/file"])?;
    ensure!(errno(file.sync_all()) == Some(EACCES) && errno(file.write_at(b"x", 0)) == Some(EACCES));
    drop(file);
    until("the next writer succeeds", async || Ok(fs::write(mount.path().join("file"), "new").is_ok())).await?;
    ensure!(mount.stop().await?.code() == Some(1), "the exit code must report the loss");
    cluster.finish(&[]).await
}
