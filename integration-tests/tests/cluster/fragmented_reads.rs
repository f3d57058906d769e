//! Reads of files that consist of many extents.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use client::{Attributes, Client, ContentOptions, CreateOptions, Edit, FileReader, Path};
use integration_tests::http::get;
use integration_tests::{ClusterOptions, TestCluster, until};

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;

/// A file, and the content that it must have.
struct ModelFile {
    client: Client,
    path: Path,
    content: Vec<u8>,
}

impl ModelFile {
    async fn create(client: Client, length: usize) -> Result<Self> {
        let path = Path::parse(b"/file")?;
        let content = pattern(0, length);
        client.put(&path, content.clone().into(), CreateOptions::default()).await?;
        Ok(Self { client, path, content })
    }

    /// Overwrites `length` bytes at each offset, with one block and one commit.
    async fn overwrite(&mut self, offsets: &[usize], length: usize) -> Result<Attributes> {
        let data = pattern(offsets[0] + 1, offsets.len() * length);
        let mut edits = Vec::new();
        for (index, (&offset, part)) in offsets.iter().zip(data.chunks(length)).enumerate() {
            self.content[offset..offset + length].copy_from_slice(part);
            let block_offset = (index * length) as u64;
            edits.push(Edit::Block { offset: offset as u64, length: length as u64, block: 0, block_offset });
        }
        let copies = self.client.stat(&self.path).await?.copies();
        let block = self.client.store_block(Bytes::from(data), copies, None).await?;
        Ok(self.client.commit(&self.path, vec![block], &edits, false, ContentOptions::default()).await?.attributes)
    }

    /// Overwrites 8 KiB at each offset, and returns the successor of `reader`.
    async fn overwrite_for(&mut self, reader: &FileReader, offsets: &[usize]) -> Result<FileReader> {
        let attributes = self.overwrite(offsets, 8 * KIB).await?;
        let written = offsets.iter().map(|offset| *offset as u64..(offset + 8 * KIB) as u64);
        reader.after_commit(&attributes, written).context("after_commit rejected the reader")
    }

    async fn check(&self, reader: &FileReader, offset: usize, length: usize) -> Result<()> {
        let mut buffer = vec![0xff; length];
        let filled = reader.read_at(offset as u64, &mut buffer).await?;
        let expected = &self.content[offset..self.content.len().min(offset + length)];
        ensure!(buffer[..filled] == *expected, "{length} bytes at {offset} differ");
        Ok(())
    }
}

/// Returns pseudorandom bytes without repeated sequences.
fn pattern(seed: usize, length: usize) -> Vec<u8> {
    let mix = |value: u64| (value ^ (value >> 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (seed..seed + length).map(|index| (mix(mix(mix(index as u64))) >> 56) as u8).collect()
}

async fn start() -> Result<TestCluster> {
    TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await
}

/// Returns the sum of the samples whose lines begin with `prefix`.
async fn metric(cluster: &TestCluster, process: &str, prefix: &str) -> Result<u64> {
    let metrics = get(cluster.web_address(process)?, "/metrics", &[]).await?.text();
    let value = |line: &str| Ok(line.rsplit_once(' ').context("malformed metric line")?.1.parse::<u64>()?);
    metrics.lines().filter(|line| line.starts_with(prefix)).map(value).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn nearby_extents_of_a_block_are_read_together() -> Result<()> {
    let cluster = start().await?;
    cluster.ashlar(&["admin", "job", "pause", "compaction"])?;
    let mut config = cluster.client_config()?;
    config.local_reads = false;
    let mut file = ModelFile::create(Client::connect(config).await?, 2 * MIB).await?;
    let offsets: Vec<usize> = (0..64).map(|index| 5000 + index * 16 * KIB).collect();
    file.overwrite(&offsets, 4 * KIB).await?;
    file.overwrite(&[MIB + 200 * KIB], 64 * KIB).await?;
    let reader = file.client.open(&file.path).await?;
    file.check(&reader, 0, 2 * MIB).await?;
    // The 131 extents need one read for each overwrite, and two for the first block: the second overwrite leaves a wide gap in it.
    let reads = async || metric(&cluster, "dn1", "ashlar_datanode_reads_total").await;
    until("the datanode has counted the reads", async || Ok(reads().await? >= 4)).await?;
    ensure!(reads().await? == 4, "{} reads", reads().await?);
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn overwrites_holes_and_clones_are_read_back() -> Result<()> {
    let cluster = start().await?;
    let mut file = ModelFile::create(cluster.client().await?, MIB).await?;
    // More blocks than are read concurrently.
    for index in 0..40 {
        file.overwrite(&[index * 20_011 + 7], 3001).await?;
    }
    file.client.punch(&file.path, 100_000, 70_000, ContentOptions::default()).await?;
    file.content[100_000..170_000].fill(0);
    // Parts of blocks appear twice, and out of order.
    file.client.clone_range(&file.path, (400_000, 90_000), &file.path, 10_000, ContentOptions::default()).await?;
    file.content.copy_within(400_000..490_000, 10_000);
    for local_reads in [false, true] {
        let mut config = cluster.client_config()?;
        config.local_reads = local_reads;
        let reader = Client::connect(config).await?.open(&file.path).await?;
        for (offset, length) in [(0, 2 * MIB), (1, 450_000), (99_999, 70_002), (20_017, 2), (MIB - 1, 9), (MIB, 9)] {
            file.check(&reader, offset, length).await?;
        }
    }
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_between_merged_extents_does_not_fail_the_read() -> Result<()> {
    let cluster = start().await?;
    cluster.ashlar(&["admin", "job", "pause", "compaction"])?;
    let mut file = ModelFile::create(cluster.client().await?, 2 * MIB).await?;
    let [replica] = &cluster.replicas("dn1")?[..] else { anyhow::bail!("expected one replica") };
    let overwritten = file.content[MIB + 8 * KIB..MIB + 9 * KIB].to_vec();
    file.overwrite(&[MIB], 32 * KIB).await?;
    let position =
        memchr::memmem::find(&std::fs::read(replica)?, &overwritten).context("bytes not found in the replica")?;
    let replica = std::fs::OpenOptions::new().write(true).open(replica)?;
    std::os::unix::fs::FileExt::write_all_at(&replica, &[!overwritten[0]], position as u64)?;
    file.check(&file.client.open(&file.path).await?, MIB - 8 * KIB, 48 * KIB).await
}

#[tokio::test(flavor = "multi_thread")]
async fn read_after_own_commit_fetches_one_mib_of_the_block_map() -> Result<()> {
    let cluster = start().await?;
    cluster.ashlar(&["admin", "job", "pause", "compaction"])?;
    let mut file = ModelFile::create(cluster.client().await?, 8 * MIB).await?;
    let reader = file.client.open(&file.path).await?;
    let reader = file.overwrite_for(&reader, &[0, MIB - 8 * KIB, MIB]).await?;
    let opens = async || metric(&cluster, "nn1", "ashlar_namenode_operations_total{operation=\"Open\"").await;
    // The first page ends before the third overwrite, and the rest of the map is kept.
    for (offset, requests) in [(0, 1), (MIB - 8 * KIB, 0), (MIB + 8 * KIB, 0), (7 * MIB, 0), (MIB, 1)] {
        let before = opens().await?;
        file.check(&reader, offset, 8 * KIB).await?;
        let actual = opens().await? - before;
        ensure!(actual == requests, "{actual} requests at {offset}");
    }
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn reader_after_commit_sees_other_clients_write() -> Result<()> {
    let cluster = start().await?;
    let mut file = ModelFile::create(cluster.client().await?, 4 * MIB).await?;
    let reader = file.client.open(&file.path).await?;
    let other = cluster.client().await?;
    other.write_at(&file.path, 3 * MIB as u64, Bytes::from_static(b"other"), ContentOptions::default()).await?;
    file.content[3 * MIB..][..5].copy_from_slice(b"other");
    let reader = file.overwrite_for(&reader, &[0]).await?;
    file.check(&reader, 0, 8 * KIB).await?;
    file.check(&reader, 3 * MIB, 8 * KIB).await?;
    cluster.finish(&[]).await
}
