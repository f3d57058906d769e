//! A starting namenode reads its Raft log from a disk that fails.

use std::fs;
use std::os::unix::fs::FileExt as _;

use anyhow::{Context as _, Result, ensure};
use client::CreateOptions;
use integration_tests::{
    ClusterOptions, Pattern, SyscallFault, TestCluster, check_content, no_disks_here, no_strace_here, skipped,
};
use types::Path;

/// The files are inline, and their entries take several reads of the recovery.
const FILES: u64 = 8;
const LENGTH: usize = 16_000;
/// The header of the log, and the first batches.
const READS: usize = 6;

#[tokio::test(flavor = "multi_thread")]
async fn failed_read_at_the_start_discards_no_entry() -> Result<()> {
    if skipped("failed_read_at_the_start_discards_no_entry", &[no_strace_here()]) {
        return Ok(());
    }
    let mut cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let path = |index: u64| Path::parse(format!("/file{index}").as_bytes());
    let client = cluster.client().await?;
    for index in 0..FILES {
        client.put(&path(index)?, Pattern(index).bytes(0, LENGTH), CreateOptions::default()).await?;
    }
    client.close().await?;
    cluster.kill("nn1")?;
    let log = cluster.root().join("nn1/log/entries/0000000000000001.raftlog");
    let length = fs::metadata(&log).context("the log has one file")?.len();
    for read in 1..=READS {
        let fault = format!("error=EIO:when={read}");
        let program = SyscallFault::wrap_binary(&cluster.root(), "pread64", &fault, Some(&log))?;
        ensure!(
            cluster.spawn_with("nn1", &program, &[]).is_err(),
            "the namenode has started although read {read} failed"
        );
        cluster.kill("nn1")?;
        ensure!(fs::metadata(&log)?.len() == length, "the failure of read {read} has truncated the log");
    }
    ensure!(cluster.log_of("nn1").contains("a read failed"), "{}", cluster.log_of("nn1"));
    cluster.spawn("nn1")?;
    let client = cluster.client().await?;
    for index in 0..FILES {
        check_content(&mut client.open(&path(index)?).await?, Pattern(index), LENGTH as u64).await?;
    }
    client.close().await?;
    cluster.finish(&["a read failed", "pread"]).await
}

/// A failed sync leaves such a difference, because Linux marks the unwritten pages as clean.
#[tokio::test(flavor = "multi_thread")]
async fn entry_that_is_only_in_the_page_cache_is_not_applied() -> Result<()> {
    if skipped("entry_that_is_only_in_the_page_cache_is_not_applied", &[no_disks_here()]) {
        return Ok(());
    }
    let options = ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }.on_disk("nn1", 64);
    let mut cluster = TestCluster::start(options.with("ASHLAR_NAMENODE__FLUSH_INTERVAL", "1h")).await?;
    let content = Pattern(1).bytes(0, LENGTH);
    let client = cluster.client().await?;
    client.put(&Path::parse(b"/file")?, content.clone(), CreateOptions::default()).await?;
    cluster.kill("nn1")?;

    let image = cluster.root().join("nn1.disk");
    let stored = fs::read(&image)?;
    // One of these ranges may span two blocks of the file system.
    let offset = content.chunks(64).take(2).find_map(|range| memchr::memmem::find(&stored, range));
    let offset = offset.context("the entry is not on the disk")?;
    fs::File::options().write(true).open(&image)?.write_all_at(&[0; 64], offset as u64)?;
    let has_started = cluster.spawn("nn1").is_ok();
    ensure!(!has_started || cluster.ashlar(&["fs", "ls", "/"])?.is_empty(), "the page cache was believed");
    Ok(())
}
