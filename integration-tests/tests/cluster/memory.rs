//! The memory of the servers is bounded.

use std::fs;

use anyhow::{Context, Result, ensure};
use client::CreateOptions;
use integration_tests::{
    ClusterOptions, Pattern, SyscallFault, TestCluster, check_content, no_strace_here, skipped, until,
};
use types::Path;

/// The number of writers. Together they send more than the datanode may buffer.
const WRITERS: u64 = 40;
const LENGTH: usize = 12 << 20;
/// The memory limit of the datanode in bytes: 256 MiB of write windows, plus the process itself.
const MEMORY_LIMIT: u64 = 352 << 20;
/// The memory at which the windows are nearly full.
const WINDOWS_FULL: u64 = 200 << 20;

/// Returns the peak resident memory of a process in bytes, without the pages of its program.
fn peak_memory(pid: u32) -> Result<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let kibibytes = |field: &str| -> Result<u64> {
        let value = status.lines().find_map(|line| line.strip_prefix(field)?.strip_suffix("kB"));
        Ok(value.with_context(|| format!("the status has no {field}"))?.trim().parse()?)
    };
    Ok(kibibytes("VmHWM:")?.saturating_sub(kibibytes("RssFile:")?) << 10)
}

/// The disk is stalled, so that all accepted data stays in memory.
#[tokio::test(flavor = "multi_thread")]
async fn datanode_memory_is_bounded_with_many_writers() -> Result<()> {
    if skipped("datanode_memory_is_bounded_with_many_writers", &[no_strace_here()]) {
        return Ok(());
    }
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let pid = cluster.pid("dn1")?;
    let client = cluster.client().await?;
    let path = |writer: u64| Path::parse(format!("/w{writer}").as_bytes());
    let injection = SyscallFault::inject(pid, "pwrite64", "delay_enter=2s", None).await?;
    let mut writers = Vec::new();
    for writer in 0..WRITERS {
        // Each writer has its own client, because a client limits the data in flight of all its writers.
        let client = cluster.client().await?;
        let path = path(writer)?;
        writers.push(tokio::spawn(async move {
            let mut file = client.create(&path, CreateOptions::default()).await?;
            for offset in (0..LENGTH).step_by(1 << 20) {
                file.write(Pattern(writer).bytes(offset as u64, 1 << 20)).await?;
            }
            file.close().await?;
            client.close().await
        }));
    }
    until("the windows are full", async || Ok(peak_memory(pid)? >= WINDOWS_FULL)).await?;
    drop(injection);
    for writer in writers {
        writer.await??;
    }
    let peak = peak_memory(pid)?;
    ensure!(peak <= MEMORY_LIMIT, "the datanode used {peak} bytes");
    for writer in 0..WRITERS {
        check_content(&mut client.open(&path(writer)?).await?, Pattern(writer), LENGTH as u64).await?;
    }
    client.close().await?;
    cluster.finish(&[]).await
}

/// With an arena of glibc for each thread, RocksDB's memory grows beyond its cache and write buffers.
#[tokio::test(flavor = "multi_thread")]
async fn namenode_has_no_glibc_arenas() -> Result<()> {
    const ARENA: u64 = 64 << 20;
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let maps = fs::read_to_string(format!("/proc/{}/maps", cluster.pid("nn1")?))?;
    // An arena reserves an aligned range, whose unused end is inaccessible.
    let is_arena = |line: &&str| {
        let Some((range, "---p 00000000 00:00 0")) = line.trim_end().split_once(' ') else { return false };
        let bounds: Vec<u64> = range.split('-').filter_map(|bound| u64::from_str_radix(bound, 16).ok()).collect();
        matches!(bounds[..], [start, end] if end % ARENA == 0 && (ARENA / 2..ARENA).contains(&(end - start)))
    };
    let arenas: Vec<&str> = maps.lines().filter(is_arena).collect();
    ensure!(arenas.is_empty(), "{arenas:#?}");
    Ok(())
}
