//! A read of the Raft log fails while a namenode starts.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use client::CreateOptions;
use integration_tests::{ClusterOptions, Pattern, SyscallFault, TestCluster, check_content, no_strace_here, skipped};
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
