//! Temporary and permanent loss of datanodes.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use client::{Client, Config, CreateOptions};
use integration_tests::{ClusterOptions, Pattern, TestCluster, check_content, until};
use types::{ByteSize, Path};

const CHUNK_SIZE: usize = 1 << 20;
const CHUNK_COUNT: u64 = 64;

#[tokio::test(flavor = "multi_thread")]
async fn write_survives_datanode_crash_and_is_repaired() -> Result<()> {
    let mut cluster = TestCluster::start(ClusterOptions::default().fast_repair()).await?;
    let client = cluster.client().await?;
    let path = Path::parse(b"/written")?;
    let pattern = Pattern(2);

    let options = CreateOptions { block_size: Some(ByteSize::mib(16)), ..CreateOptions::default() };
    let mut writer = client.create(&path, options).await?;
    for chunk_index in 0..CHUNK_COUNT {
        if chunk_index == CHUNK_COUNT / 4 + 5 {
            cluster.kill("dn2")?;
        }
        writer.write(pattern.bytes(chunk_index * CHUNK_SIZE as u64, CHUNK_SIZE)).await?;
    }
    writer.close().await?;
    check_content(&mut client.open(&path).await?, pattern, CHUNK_COUNT * CHUNK_SIZE as u64).await?;

    cluster.spawn("dn2")?;
    // The last scan can be older than the blocks that lack a replica.
    until("all blocks are fully replicated", async || Ok(cluster.passes_fsck())).await?;

    // The repaired replicas alone are enough.
    cluster.kill("dn1")?;
    cluster.kill("dn3")?;
    check_content(&mut client.open(&path).await?, pattern, CHUNK_COUNT * CHUNK_SIZE as u64).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn read_survives_datanode_crash() -> Result<()> {
    let mut cluster = TestCluster::start(ClusterOptions::default()).await?;
    let client = cluster.client().await?;
    let path = Path::parse(b"/read")?;
    let pattern = Pattern(3);
    client.put(&path, pattern.bytes(0, CHUNK_COUNT as usize * CHUNK_SIZE), CreateOptions::default()).await?;

    // Kill two of the three datanodes one after the other, to interrupt the one that serves the read.
    let mut reader = client.open(&path).await?;
    let mut content = Vec::with_capacity(CHUNK_COUNT as usize * CHUNK_SIZE);
    let mut victims = ["dn1", "dn3"].into_iter();
    while let Some(chunk) = reader.next_chunk().await? {
        content.extend_from_slice(&chunk);
        if content.len() > content.capacity() / 4 * (3 - victims.len())
            && let Some(victim) = victims.next()
        {
            cluster.kill(victim)?;
        }
    }
    assert!(content == pattern.bytes(0, CHUNK_COUNT as usize * CHUNK_SIZE), "the bytes differ");
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn blocks_of_dead_datanode_are_repaired() -> Result<()> {
    let mut cluster =
        TestCluster::start(ClusterOptions { datanodes: 4, ..ClusterOptions::default() }.fast_repair()).await?;
    let client = cluster.client().await?;
    let options = || CreateOptions { block_size: Some(ByteSize::mib(1)), ..CreateOptions::default() };
    let paths: Vec<_> = (0..8).map(|index| Path::parse(format!("/f{index}").as_bytes())).collect::<Result<_, _>>()?;
    for (index, path) in paths.iter().enumerate() {
        client.put(path, Pattern(index as u64).bytes(0, 4 * CHUNK_SIZE), options()).await?;
    }
    cluster.kill("dn1")?;
    // The blocks count as under-replicated only for a moment, which a poll can miss.
    for name in ["dn2", "dn3", "dn4"] {
        until("each remaining datanode has all blocks", async || Ok(cluster.replicas(name)?.len() == 4 * paths.len()))
            .await?;
    }
    until("the copies are recorded", async || Ok(cluster.passes_fsck())).await?;
    until("all blocks are fully replicated", async || cluster.is_redundant()).await?;

    // Each of the other three datanodes now has every block, so one of them suffices.
    cluster.kill("dn2")?;
    cluster.kill("dn3")?;
    for (index, path) in paths.iter().enumerate() {
        check_content(&mut client.open(path).await?, Pattern(index as u64), 4 * CHUNK_SIZE as u64).await?;
    }
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_and_writes_survive_rack_loss() -> Result<()> {
    const RACKS: [(&str, [&str; 2]); 2] = [("/a", ["dn1", "dn2"]), ("/b", ["dn3", "dn4"])];
    let mut options = ClusterOptions { namenodes: 1, datanodes: 4, ..ClusterOptions::default() }.fast_repair();
    for (rack, names) in RACKS {
        for name in names {
            options = options.set(name, format!("datanode.rack={rack}"));
        }
    }
    let mut cluster = TestCluster::start(options).await?;
    let client = cluster.client().await?;
    let options = || CreateOptions { block_size: Some(ByteSize::kib(256)), ..CreateOptions::default() };
    let path = |index: u64| Path::parse(format!("/f{index}").as_bytes());
    let mut files = 0;
    for (rack, names) in RACKS {
        for _ in 0..4 {
            client.put(&path(files)?, Pattern(files).bytes(0, CHUNK_SIZE), options()).await?;
            files += 1;
        }
        for name in names {
            cluster.kill(name)?;
        }
        // These reads succeed only if every block has a replica in the other rack.
        for file in 0..files {
            let result = check_content(&mut client.open(&path(file)?).await?, Pattern(file), CHUNK_SIZE as u64).await;
            result.with_context(|| format!("file {file} without {rack}"))?;
        }
        client.put(&path(files)?, Pattern(files).bytes(0, CHUNK_SIZE), options()).await?;
        files += 1;
        for name in names {
            cluster.spawn(name)?;
        }
        until("every block is fully replicated", async || Ok(cluster.passes_fsck())).await?;
    }
    client.close().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn write_waits_for_the_last_datanode_of_its_pipeline() -> Result<()> {
    let options = ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() };
    let mut cluster = TestCluster::start(options.with("ASHLAR_NAMENODE__REPLICATION", "1")).await?;
    let client = cluster.client().await?;
    let path = Path::parse(b"/written")?;
    let pattern = Pattern(4);
    let mut writer = client.create(&path, CreateOptions::default()).await?;
    writer.write(pattern.bytes(0, CHUNK_SIZE + 8)).await?;
    writer.flush().await?;

    cluster.kill("dn1")?;
    writer.write(pattern.bytes(CHUNK_SIZE as u64 + 8, CHUNK_SIZE)).await?;
    let restart = async {
        // The writer raises the generation for each attempt.
        until("the writer has tried twice", async || {
            let blocks = cluster.ashlar_raw(&["admin", "fsck", "--blocks", "--json", "/written"]).stdout;
            let lines: Vec<serde_json::Value> = serde_json::from_slice(&blocks)?;
            Ok(lines.iter().any(|line| line["block"]["generation"].as_u64() > Some(2)))
        })
        .await?;
        cluster.spawn("dn1")
    };
    let (close_result, restart_result) = tokio::join!(writer.close(), restart);
    restart_result?;
    close_result?;
    check_content(&mut client.open(&path).await?, pattern, 2 * CHUNK_SIZE as u64 + 8).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn write_times_out_after_losing_whole_pipeline() -> Result<()> {
    const OP_TIMEOUT: Duration = Duration::from_secs(3);
    let options = ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() };
    let mut cluster = TestCluster::start(options.with("ASHLAR_NAMENODE__REPLICATION", "1")).await?;
    let client = Client::connect(Config { op_timeout: OP_TIMEOUT, ..cluster.client_config()? }).await?;
    let mut writer = client.create(&Path::parse(b"/written")?, CreateOptions::default()).await?;
    writer.write(Pattern(5).bytes(0, CHUNK_SIZE + 8)).await?;
    writer.flush().await?;

    let killed_at = std::time::Instant::now();
    cluster.kill("dn1")?;
    let write = async {
        writer.write(Pattern(5).bytes(0, CHUNK_SIZE)).await?;
        writer.flush().await
    };
    let result = tokio::time::timeout(20 * OP_TIMEOUT, write).await.context("the write did not time out")?;
    let error = result.err().context("the write succeeded without a datanode")?;
    ensure!(killed_at.elapsed() >= OP_TIMEOUT && error.to_string().contains("is down to 0 of"), "{error}");
    cluster.spawn("dn1")?;
    cluster.finish(&[]).await
}
