//! fallocate(2) on a file that another mount appends to.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::thread;

use anyhow::Result;
use integration_tests::{ClusterOptions, TestCluster, TestMount};
use rustix::fs::{FallocateFlags, fallocate};

#[tokio::test(flavor = "multi_thread")]
async fn allocation_without_growth_keeps_concurrent_appends() -> Result<()> {
    if crate::skipped("allocation_without_growth_keeps_concurrent_appends") {
        return Ok(());
    }
    append_during_allocations(false).await
}

#[tokio::test(flavor = "multi_thread")]
async fn allocation_with_growth_keeps_concurrent_appends() -> Result<()> {
    if crate::skipped("allocation_with_growth_keeps_concurrent_appends") {
        return Ok(());
    }
    append_during_allocations(true).await
}

async fn append_during_allocations(grows: bool) -> Result<()> {
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let (first, second) = (TestMount::start(&cluster, &[])?, TestMount::start(&cluster, &[])?);
    // The file outgrows its inode after a part of the lines.
    let lines: Vec<String> = (0..200).map(|number| format!("{number:0199}\n")).collect();
    fs::write(first.path().join("log"), &lines[0])?;
    let mut log = File::options().append(true).open(first.path().join("log"))?;
    let allocator = File::options().write(true).open(second.path().join("log"))?;
    thread::scope(|scope| {
        let appender = scope.spawn(|| {
            lines[1..].iter().try_for_each(|line| log.write_all(line.as_bytes()).and_then(|()| log.sync_all()))
        });
        while !appender.is_finished() {
            fallocate(&allocator, FallocateFlags::KEEP_SIZE, 0, 1 << 20)?;
            fallocate(
                &allocator,
                FallocateFlags::empty(),
                0,
                if grows { allocator.metadata()?.len() + 1 } else { 10 },
            )?;
        }
        let appended: io::Result<()> = appender.join().expect("the thread does not panic");
        appended
    })?;
    drop((log, allocator));
    let mut stored = cluster.ashlar(&["fs", "cat", "/log"])?;
    stored.retain(|character| !grows || character != '\0');
    assert!(stored == lines.concat(), "the file has {} of {} lines", stored.lines().count(), lines.len());
    first.finish().await?;
    second.finish().await?;
    cluster.finish(&[]).await
}
