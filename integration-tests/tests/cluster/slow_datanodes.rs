//! A datanode is slow, or is suspended for so long that its blocks are repaired.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use client::{AppendOptions, Client, CreateOptions};
use integration_tests::{
    ClusterOptions, Pattern, SyscallFault, TestCluster, check_content, no_strace_here, skipped, until,
};
use types::{ByteSize, Path};

const CHUNK_SIZE: usize = 1 << 20;
/// The injected delay of each disk operation, with which the whole file would take minutes.
const DELAY: &str = "delay_enter=3s";
const TIME_LIMIT: Duration = Duration::from_secs(60);

/// Reads fail over to other replicas, and writes finish in time without the slow disk.
#[tokio::test(flavor = "multi_thread")]
async fn slow_disk_does_not_stall_clients() -> Result<()> {
    if skipped("slow_disk_does_not_stall_clients", &[no_strace_here()]) {
        return Ok(());
    }
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 4, ..ClusterOptions::default() }.fast_repair())
            .await?;
    let client = cluster.client().await?;
    let path = Path::parse(b"/slow")?;
    let options = || CreateOptions { block_size: Some(ByteSize::mib(2)), overwrite: true, ..CreateOptions::default() };
    client.put(&path, Pattern(1).bytes(0, 8 * CHUNK_SIZE), options()).await?;

    let calls = "pwrite64,pwritev,fdatasync,sendfile,pread64";
    let injection = SyscallFault::inject(cluster.pid("dn2")?, calls, DELAY, None).await?;
    let started = Instant::now();
    check_content(&mut client.open(&path).await?, Pattern(1), 8 * CHUNK_SIZE as u64).await?;
    ensure!(started.elapsed() < TIME_LIMIT, "reading took {:?}", started.elapsed());

    let started = Instant::now();
    let mut writer = client.create(&path, options()).await?;
    for chunk_index in 0..8 {
        writer.write(Pattern(2).bytes(chunk_index * CHUNK_SIZE as u64, CHUNK_SIZE)).await?;
    }
    writer.close().await?;
    ensure!(started.elapsed() < TIME_LIMIT, "writing took {:?}", started.elapsed());
    drop(injection);
    check_content(&mut client.open(&path).await?, Pattern(2), 8 * CHUNK_SIZE as u64).await?;
    until("every block is fully replicated", async || Ok(cluster.passes_fsck())).await?;
    client.close().await?;
    cluster.finish(&[]).await
}

fn path(file: u64) -> Path {
    Path::parse(format!("/f{file}").as_bytes()).expect("a valid path")
}

/// Returns the number of replicas on the given datanodes, by file name.
fn replicas(cluster: &TestCluster, datanodes: &[&str]) -> Result<BTreeMap<String, usize>> {
    let mut counts = BTreeMap::new();
    for name in datanodes {
        for replica in cluster.replicas(name)? {
            let name = replica.file_name().unwrap_or_default().to_string_lossy().into_owned();
            *counts.entry(name).or_default() += 1;
        }
    }
    Ok(counts)
}

async fn modify_files(client: &Client) -> Result<()> {
    // Append to one file, replace one and delete one while the datanode is suspended.
    let mut writer = client.append(&path(0), AppendOptions::default()).await?;
    writer.write(Pattern(0).bytes(CHUNK_SIZE as u64, CHUNK_SIZE)).await?;
    writer.close().await?;
    let options = CreateOptions { overwrite: true, ..CreateOptions::default() };
    client.put(&path(1), Pattern(11).bytes(0, CHUNK_SIZE), options).await?;
    Ok(client.delete(&path(2), false).await?)
}

async fn check_files(client: &Client) -> Result<()> {
    check_content(&mut client.open(&path(0)).await?, Pattern(0), 2 * CHUNK_SIZE as u64).await?;
    check_content(&mut client.open(&path(1)).await?, Pattern(11), CHUNK_SIZE as u64).await?;
    check_content(&mut client.open(&path(3)).await?, Pattern(3), CHUNK_SIZE as u64).await
}

/// With the default settings, this corresponds to an outage of ten minutes.
#[tokio::test(flavor = "multi_thread")]
async fn resumed_datanode_drops_stale_and_surplus_replicas() -> Result<()> {
    let options = ClusterOptions { namenodes: 1, datanodes: 4, ..ClusterOptions::default() }
        .fast_repair()
        .with("ASHLAR_NAMENODE__DIGEST_INTERVAL", "2s")
        .with("ASHLAR_DATANODE__INVENTORY_INTERVAL", "2s");
    let mut cluster = TestCluster::start(options).await?;
    let client = cluster.client().await?;
    for file in 0..4 {
        let options = CreateOptions { block_size: Some(ByteSize::kib(256)), ..CreateOptions::default() };
        client.put(&path(file), Pattern(file).bytes(0, CHUNK_SIZE), options).await?;
    }
    // One file is open in the middle of a block when the datanode is suspended.
    let mut writer = client.create(&path(4), CreateOptions::default()).await?;
    writer.write(Pattern(4).bytes(0, CHUNK_SIZE)).await?;
    writer.flush().await?;
    cluster.pause("dn2")?;
    modify_files(&client).await?;
    writer.write(Pattern(4).bytes(CHUNK_SIZE as u64, CHUNK_SIZE)).await?;
    writer.close().await?;
    until("the blocks of dn2 are repaired", async || {
        Ok(replicas(&cluster, &["dn1", "dn3", "dn4"])?.values().all(|copies| *copies == 3) && cluster.passes_fsck())
    })
    .await?;
    cluster.resume("dn2")?;
    check_files(&client).await?;
    until("every block has exactly three replicas", async || {
        let counts = replicas(&cluster, &["dn1", "dn2", "dn3", "dn4"])?;
        Ok(counts.values().all(|copies| *copies == 3) && cluster.passes_fsck())
    })
    .await?;
    // The remaining replicas of the resumed datanode are current.
    cluster.kill("dn1")?;
    cluster.kill("dn3")?;
    check_files(&client).await?;
    check_content(&mut client.open(&path(4)).await?, Pattern(4), 2 * CHUNK_SIZE as u64).await?;
    client.close().await?;
    cluster.finish(&[]).await
}
