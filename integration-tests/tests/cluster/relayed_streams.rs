//! Streams of HDFS gateways, whose flushes are acknowledged ahead of their commit.

use anyhow::{Result, ensure};
use bytes::Bytes;
use client::{Client, CreateOptions, FileWriter, InodeId, Quota};
use integration_tests::{ClusterOptions, Pattern, TestCluster, no_disks_here, skipped, until};
use types::Path;

const PIECE: usize = 100_001;
const NODES: [&str; 4] = ["nn1", "dn1", "dn2", "dn3"];

struct RelayedFile {
    client: Client,
    inode: InodeId,
    stream: FileWriter,
}

impl RelayedFile {
    /// Creates /file with one piece. That first flush is committed.
    async fn create(cluster: &TestCluster) -> Result<Self> {
        let client = cluster.client().await?;
        let writer = client.relay().await?.writer("job");
        let inode = writer.create(Path::parse(b"/file")?, &CreateOptions::default()).await?.inode;
        let mut file = Self { client, inode, stream: writer.stream(inode).await? };
        file.flush_piece(false).await?;
        Ok(file)
    }

    async fn write_piece(&mut self) -> Result<()> {
        let start = self.stream.position() as usize;
        Ok(self.stream.write(content(start / PIECE + 1).slice(start..)).await?)
    }

    async fn flush_piece(&mut self, sync: bool) -> Result<()> {
        self.write_piece().await?;
        Ok(self.stream.flush_replicas(sync).await?)
    }
}

fn content(pieces: usize) -> Bytes {
    Pattern(1).bytes(0, pieces * PIECE)
}

fn options() -> ClusterOptions {
    ClusterOptions { namenodes: 1, superuser: true, ..ClusterOptions::default() }
        .with("ASHLAR_NAMENODE__RECOVERY_PATIENCE", "3s")
}

/// Recovers the file's lease, and returns its content.
async fn recover(cluster: &TestCluster) -> Result<Vec<u8>> {
    until("the file is recovered", async || Ok(cluster.ashlar(&["fs", "recover", "-f", "/file"]).is_ok())).await?;
    Ok(cluster.ashlar_raw(&["fs", "cat", "/file"]).stdout)
}

#[tokio::test(flavor = "multi_thread")]
async fn flush_is_readable_at_once_and_committed_later() -> Result<()> {
    let mut cluster = TestCluster::start(options()).await?;
    let mut file = RelayedFile::create(&cluster).await?;
    let gateway = cluster.client().await?.relay().await?;
    for pieces in 2..=4 {
        if pieces == 4 {
            cluster.kill("dn2")?;
        }
        file.flush_piece(false).await?;
        let length = gateway.flushed_length(&gateway.client().stat(file.inode).await?).await?;
        let mut bytes = vec![0; pieces * PIECE];
        gateway.open_flushed(file.inode, length).await?.read_at(0, &mut bytes).await?;
        ensure!(length == bytes.len() as u64 && bytes == content(pieces), "after {pieces} pieces: {length} bytes");
    }
    until("the length is committed", async || {
        Ok(file.client.stat(file.inode).await?.length.get() == file.stream.position())
    })
    .await?;
    file.stream.close().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn overlapping_flushes_survive_block_ends_and_a_lost_datanode() -> Result<()> {
    let mut cluster = TestCluster::start(options().with("ASHLAR_NAMENODE__BLOCK_SIZE", "1MiB")).await?;
    let mut file = RelayedFile::create(&cluster).await?;
    let mut flushes = Vec::new();
    for pieces in 2..=25 {
        if pieces == 15 {
            cluster.kill("dn2")?;
        }
        file.write_piece().await?;
        flushes.push(file.stream.start_flush(false).await?);
    }
    // More than the writer keeps in progress.
    for _ in 0..70 {
        flushes.push(file.stream.start_flush(false).await?);
    }
    for flush in flushes {
        flush.await?;
    }
    ensure!(recover(&cluster).await? == content(25));
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn started_flush_is_not_confirmed_below_min_replicas() -> Result<()> {
    let mut cluster = TestCluster::start(options()).await?;
    let mut file = RelayedFile::create(&cluster).await?;
    cluster.pause("dn2")?;
    cluster.pause("dn3")?;
    file.write_piece().await?;
    let flush = tokio::spawn(file.stream.start_flush(false).await?);
    // The writer queues two commands, so after these the first flush is in the pipeline.
    let _queued = [file.stream.start_flush(false).await?, file.stream.start_flush(false).await?];
    cluster.kill("dn2")?;
    cluster.kill("dn3")?;
    until("the block has ended", async || {
        Ok(file.client.stat(file.inode).await?.length.get() > PIECE as u64 || flush.is_finished())
    })
    .await?;
    ensure!(!flush.is_finished(), "the flush has ended with one replica");
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn recovery_keeps_flushes_beyond_a_quota() -> Result<()> {
    let cluster = TestCluster::start(options()).await?;
    let mut file = RelayedFile::create(&cluster).await?;
    file.client.set_quota(Path::parse(b"/")?, Quota { raw_bytes: Some(1), inodes: None }).await?;
    file.flush_piece(true).await?;
    ensure!(file.stream.close().await.is_err(), "the close must exceed the quota");
    ensure!(recover(&cluster).await? == content(2));
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn power_cut_keeps_syncs_and_does_not_block_recovery() -> Result<()> {
    if skipped("power_cut_keeps_syncs_and_does_not_block_recovery", &[no_disks_here()]) {
        return Ok(());
    }
    for syncs in [false, true] {
        let options = options().with("ASHLAR_DATANODE__RESERVE", "4MiB").with("ASHLAR_NAMENODE__BLOCK_SIZE", "1MiB");
        let mut cluster =
            TestCluster::start(NODES.into_iter().fold(options, |options, name| options.on_disk(name, 192))).await?;
        let mut file = RelayedFile::create(&cluster).await?;
        let writer = file.client.relay().await?.writer("job");
        let short = writer.create(Path::parse(b"/short")?, &CreateOptions::default()).await?;
        writer.write_first_block(short.inode, vec![content(1)], short.copies()).await?;
        file.flush_piece(syncs).await?;
        file.flush_piece(false).await?;
        cluster.cut_power_and_restart(&NODES)?;
        cluster.until_healthy().await?;
        ensure!(cluster.ashlar_raw(&["fs", "cat", "/short"]).stdout == content(1), "a first block is lost");
        let recovered = recover(&cluster).await?;
        let min_length = if syncs { 2 * PIECE } else { PIECE };
        ensure!(
            recovered.len() >= min_length && content(3).starts_with(&recovered),
            "{} bytes are left",
            recovered.len()
        );
        cluster.finish(&[]).await?;
    }
    Ok(())
}
