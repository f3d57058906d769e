//! Quotas on a mount: the error comes from a call that programs check, and no other data is lost.

use std::fs::{self, File};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use integration_tests::{ClusterOptions, TestCluster, TestMount, until};
use rustix::fs::{FallocateFlags, fallocate};

const EDQUOT: Option<i32> = Some(122);
const MIB: usize = 1 << 20;

#[tokio::test(flavor = "multi_thread")]
async fn full_quota_rejects_writes_and_moves() -> Result<()> {
    if crate::skipped("full_quota_rejects_writes_and_moves") {
        return Ok(());
    }
    for option in ["durability=close", "durability=fsync"] {
        check_full_quota(option).await.context(option)?;
    }
    Ok(())
}

async fn check_full_quota(option: &str) -> Result<()> {
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let mount = TestMount::start(&cluster, &["-o", option])?;
    let root = mount.path().to_owned();
    let quota_dir = root.join("small");
    fs::create_dir_all(quota_dir.join("below"))?;
    fs::write(quota_dir.join("full"), vec![1; MIB])?;
    File::open(quota_dir.join("full"))?.sync_all()?;
    // The mount receives a quota asynchronously, with the attributes of the directory. The mode shows when it has them.
    cluster.shell("ashlar fs quota --space 1MiB /small && ashlar fs chmod 751 /small")?;
    until("the mount knows the quota", async || Ok(fs::metadata(&quota_dir)?.mode() & 0o777 == 0o751)).await?;
    // A shell checks the result of write(2), but not of close(2).
    let append = Command::new("bash").args(["-c", "echo more >>full"]).current_dir(&quota_dir).output()?;
    ensure!(!append.status.success(), "{append:?}");
    ensure!(String::from_utf8_lossy(&append.stderr).contains("Disk quota exceeded"), "{append:?}");
    let create = Command::new("bash").args(["-c", "echo more >new"]).current_dir(quota_dir.join("below")).output()?;
    ensure!(!create.status.success(), "{create:?}");
    ensure!(fs::metadata(quota_dir.join("full"))?.len() == MIB as u64);
    // Unflushed data counts against the quota of a rename's destination.
    let file = File::create(root.join("file"))?;
    file.write_all_at(&[2; 3 * MIB], 0)?;
    let error = fs::rename(root.join("file"), quota_dir.join("file")).expect_err("the rename exceeds the quota");
    ensure!(error.raw_os_error() == EDQUOT, "{error}");
    fs::create_dir(root.join("tree"))?;
    let nested_file = File::create(root.join("tree/file"))?;
    nested_file.write_all_at(&[3; 10], 0)?;
    let error = fs::rename(root.join("tree"), quota_dir.join("tree")).expect_err("the rename exceeds the quota");
    ensure!(error.raw_os_error() == EDQUOT, "{error}");
    file.sync_all()?;
    drop((file, nested_file));
    ensure!(fs::read(root.join("file"))? == vec![2; 3 * MIB] && fs::read(root.join("tree/file"))? == [3; 10]);
    // Allocating more than the capacity fails without effect. A local file system would fill up before it fails.
    let capacity = rustix::fs::statvfs(&root)?;
    let file = File::create(root.join("huge"))?;
    let result = fallocate(&file, FallocateFlags::empty(), 0, (capacity.f_blocks + 1) * capacity.f_frsize);
    ensure!(result == Err(rustix::io::Errno::NOSPC) && file.metadata()?.len() == 0, "{result:?}");
    fallocate(&file, FallocateFlags::KEEP_SIZE, 0, 1 << 20)?;
    drop(file);
    let stats = rustix::fs::statvfs(&quota_dir)?;
    ensure!(
        stats.f_blocks * stats.f_frsize == MIB as u64 && stats.f_bavail == 0,
        "{} of {} blocks are free",
        stats.f_bavail,
        stats.f_blocks
    );
    // Each refusal reached its writer, so nothing was lost.
    mount.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn statfs_keeps_last_values_during_outage() -> Result<()> {
    if crate::skipped("statfs_keeps_last_values_during_outage") {
        return Ok(());
    }
    let mut cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let mount = TestMount::start(&cluster, &[])?;
    let root = mount.path().to_owned();
    let quota_dir = mount.path().join("small");
    fs::create_dir(&quota_dir)?;
    cluster.ashlar(&["fs", "quota", "--space", "1MiB", "/small"])?;
    let directories = [File::open(&root)?, File::open(&quota_dir)?];
    let blocks = || -> Result<Vec<u64>> {
        directories.iter().map(|directory| Ok(rustix::fs::fstatvfs(directory)?.f_blocks)).collect()
    };
    // After a slow query, the mount reports the figures of the parent.
    until("the quota is reported", async || Ok(blocks()?[1] == MIB as u64 / 4096)).await?;
    let initial_blocks = blocks()?;
    ensure!(initial_blocks[1] == MIB as u64 / 4096 && initial_blocks[0] > initial_blocks[1], "{initial_blocks:?}");
    cluster.kill_all()?;
    // Poll for longer than the mount caches these values.
    let started = Instant::now();
    while started.elapsed() < Duration::from_secs(7) {
        ensure!(blocks()? == initial_blocks, "after {:?}", started.elapsed());
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    for name in cluster.names() {
        cluster.spawn(&name)?;
    }
    mount.finish().await?;
    cluster.finish(&[]).await
}
