//! The leader is killed under load.

use anyhow::Result;
use client::CreateOptions;
use integration_tests::{ClusterOptions, Pattern, TestCluster, check_content, until};
use types::{ByteSize, Path};

const CHUNK_SIZE: usize = 1 << 20;
const CHUNK_COUNT: u64 = 48;

#[tokio::test(flavor = "multi_thread")]
async fn reads_and_writes_survive_leader_crashes() -> Result<()> {
    let mut cluster = TestCluster::start(ClusterOptions::default()).await?;
    let client = cluster.client().await?;
    let path = Path::parse(b"/written")?;
    let pattern = Pattern(1);

    // Small blocks: the writer needs the leader for each of them.
    let options = CreateOptions { block_size: Some(ByteSize::mib(4)), ..CreateOptions::default() };
    let mut writer = client.create(&path, options).await?;
    let first_leader = cluster.leader().await?;
    for chunk_index in 0..CHUNK_COUNT {
        if chunk_index == CHUNK_COUNT / 3 {
            cluster.kill(&first_leader)?;
        }
        writer.write(pattern.bytes(chunk_index * CHUNK_SIZE as u64, CHUNK_SIZE)).await?;
    }
    let attributes = writer.close().await?;
    assert_eq!(attributes.length, ByteSize::new(CHUNK_COUNT * CHUNK_SIZE as u64));

    cluster.spawn(&first_leader)?;
    let second_leader = cluster.leader().await?;
    let mut reader = client.open(&path).await?;
    let mut content = Vec::with_capacity(CHUNK_COUNT as usize * CHUNK_SIZE);
    while let Some(chunk) = reader.next_chunk().await? {
        let previous_len = content.len();
        content.extend_from_slice(&chunk);
        let middle = content.capacity() / 2;
        if previous_len < middle && content.len() >= middle {
            cluster.kill(&second_leader)?;
        }
    }
    assert!(content == pattern.bytes(0, CHUNK_COUNT as usize * CHUNK_SIZE), "the bytes differ");

    cluster.spawn(&second_leader)?;
    check_content(&mut client.open(&path).await?, pattern, CHUNK_COUNT * CHUNK_SIZE as u64).await?;
    client.close().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_files_survive_leader_crash() -> Result<()> {
    let mut cluster = TestCluster::start(ClusterOptions::default()).await?;
    let client = cluster.client().await?;
    let leader = cluster.leader().await?;

    // Use many concurrent writers, so that requests are in flight when the leader dies.
    let mut writers = Vec::new();
    for worker in 0..16_u64 {
        let client = client.clone();
        writers.push(tokio::spawn(async move {
            for index in 0..25 {
                let path = Path::parse(format!("/w{worker}/f{index}").as_bytes())?;
                let options = CreateOptions { parents: true, ..CreateOptions::default() };
                client.put(&path, Pattern(worker).bytes(0, 100), options).await?;
            }
            anyhow::Ok(())
        }));
    }
    until("some files exist", async || Ok(cluster.ashlar(&["fs", "ls", "/"])?.lines().count() > 4)).await?;
    cluster.kill(&leader)?;
    for writer in writers {
        writer.await??;
    }
    cluster.spawn(&leader)?;

    let usage = client.stat(&Path::root()).await?.usage.expect("a directory has usage counters");
    assert_eq!((usage.files, usage.directories, usage.bytes), (16 * 25, 16, 16 * 25 * 100));
    client.close().await?;
    cluster.finish(&[]).await
}
