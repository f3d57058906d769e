//! `df` and `fallocate` agree about the free space.

use std::fs::{self, File};
use std::time::Duration;

use anyhow::Result;
use integration_tests::{ClusterOptions, TestCluster, TestMount};
use rustix::fs::{FallocateFlags, fallocate, statvfs};
use rustix::io::Errno;

/// The documented maximum age of the figures of `df`.
const MAX_AGE: Duration = Duration::from_millis(100);

#[tokio::test(flavor = "multi_thread")]
async fn fallocate_accepts_exactly_the_available_space() -> Result<()> {
    if crate::skipped("fallocate_accepts_exactly_the_available_space") {
        return Ok(());
    }
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    // Other tests change the free space of the disk, but not that of a quota.
    cluster.shell("ashlar fs mkdir /limited && ashlar fs quota --space 24MiB /limited")?;
    let mount = TestMount::start(&cluster, &["--subdir", "/limited"])?;
    let check = async |file: &File| {
        tokio::time::sleep(MAX_AGE).await;
        let space = statvfs(mount.path())?;
        let available = space.f_bavail * space.f_frsize;
        assert_eq!(fallocate(file, FallocateFlags::KEEP_SIZE, 0, available), Ok(()));
        assert_eq!(fallocate(file, FallocateFlags::KEEP_SIZE, 0, available + 1), Err(Errno::NOSPC));
        anyhow::Ok(available)
    };
    let initial = check(&File::create(mount.path().join("first"))?).await?;
    fs::write(mount.path().join("data"), vec![1; 1 << 20])?;
    let second = File::create(mount.path().join("second"))?;
    assert_eq!(check(&second).await?, initial - (1 << 20));
    fs::remove_file(mount.path().join("data"))?;
    assert_eq!(check(&second).await?, initial);
    drop(second);
    mount.finish().await?;
    cluster.finish(&[]).await
}
