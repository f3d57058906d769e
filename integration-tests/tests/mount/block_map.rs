//! The block map of a file that a mount both reads and overwrites.

use std::fs::{File, OpenOptions};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::sync::Arc;

use anyhow::{Result, ensure};
use client::{ContentOptions, CreateOptions, Path};
use integration_tests::{ClusterOptions, TestCluster, TestMount, until};
use rustix::fs::OFlags;

use crate::requests::count_requests;

const MIB: u64 = 1 << 20;
const PAGE: usize = 4096;

/// Returns a cluster with `/file`, which has 8 MiB of ones.
async fn start() -> Result<(TestCluster, TestMount)> {
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let content = vec![1; 8 * MIB as usize].into();
    cluster.client().await?.put(Path::parse(b"/file")?, content, CreateOptions::default()).await?;
    let mount = TestMount::start(&cluster, &["-o", "attr_timeout=1h"])?;
    Ok((cluster, mount))
}

/// Opens the file so that each read reaches the mount.
fn open(mount: &TestMount) -> Result<File> {
    let direct = OFlags::DIRECT.bits().cast_signed();
    Ok(OpenOptions::new().read(true).write(true).custom_flags(direct).open(mount.path().join("file"))?)
}

fn check(file: &File, offset: u64, expected: u8) -> Result<()> {
    let mut page = [0; PAGE];
    file.read_exact_at(&mut page, offset)?;
    ensure!(page == [expected; PAGE], "found {} at {offset}, expected {expected}", page[0]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn read_after_own_overwrite_fetches_one_mib_of_the_block_map() -> Result<()> {
    if crate::skipped("read_after_own_overwrite_fetches_one_mib_of_the_block_map") {
        return Ok(());
    }
    let (cluster, mount) = start().await?;
    let file = Arc::new(open(&mount)?);
    let mut value = 1;
    // A map that was fetched before the directory was watched expires, and is then fetched whole.
    until("the mount keeps the block map", async || {
        value = value % 200 + 2;
        check(&file, 7 * MIB, 1)?;
        [0, MIB].into_iter().try_for_each(|offset| file.write_all_at(&[value; PAGE], offset))?;
        file.sync_all()?;
        let mut opens = Vec::new();
        for (offset, expected) in [(0, value), (7 * MIB, 1), (MIB, value)] {
            let file = Arc::clone(&file);
            opens.extend(count_requests(&cluster, &["Open"], move || check(&file, offset, expected)).await?.0);
        }
        Ok(opens == [1, 0, 1])
    })
    .await?;
    drop(file);
    mount.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn own_commit_does_not_hide_a_write_of_another_client() -> Result<()> {
    if crate::skipped("own_commit_does_not_hide_a_write_of_another_client") {
        return Ok(());
    }
    let (cluster, mount) = start().await?;
    let file = open(&mount)?;
    let other = cluster.client().await?;
    for value in 2..20 {
        check(&file, 7 * MIB, value - 1)?;
        other.write_at(Path::parse(b"/file")?, 7 * MIB, vec![value; PAGE].into(), ContentOptions::default()).await?;
        file.write_all_at(&[value; PAGE], 0)?;
        file.sync_all()?;
        check(&file, 0, value)?;
    }
    drop(file);
    mount.finish().await?;
    cluster.finish(&[]).await
}
