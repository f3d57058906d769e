//! Writes at arbitrary offsets, and concurrent appends by several clients.

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use client::{Client, ContentOptions, CreateOptions, Place};
use integration_tests::{ClusterOptions, TestCluster};
use types::Path;

const DEFAULT_OPTIONS: ContentOptions = ContentOptions { mtime: None, clear_suid: false, durability: None };

fn path(text: &str) -> Path {
    Path::parse(text.as_bytes()).expect("a valid path")
}

async fn read(client: &Client, name: &str) -> Result<Vec<u8>> {
    let mut reader = client.open(&path(name)).await?;
    let mut content = Vec::new();
    while let Some(chunk) = reader.next_chunk().await? {
        content.extend_from_slice(&chunk);
    }
    ensure!(content.len() as u64 == reader.attributes().length.get());
    Ok(content)
}

/// Returns nonzero bytes that depend on the seed and the offset.
fn test_data(seed: usize, length: usize) -> Bytes {
    (0..length).map(|index| (seed * 31 + index * 7 + index / 251) as u8 | 1).collect()
}

/// Applies each change to both a file and an in-memory model, and compares them.
struct ModeledFile {
    client: Client,
    expected: Vec<u8>,
}

impl ModeledFile {
    const PATH: &str = "/file";

    async fn write(&mut self, offset: usize, data: Bytes) -> Result<()> {
        let end = offset + data.len();
        self.expected.resize(self.expected.len().max(end), 0);
        self.expected[offset..end].copy_from_slice(&data);
        self.client.write_at(&path(Self::PATH), offset as u64, data, DEFAULT_OPTIONS).await?;
        self.check().await
    }

    async fn truncate(&mut self, length: usize) -> Result<()> {
        self.expected.resize(length, 0);
        self.client.truncate(&path(Self::PATH), length as u64, DEFAULT_OPTIONS).await?;
        self.check().await
    }

    async fn punch(&mut self, offset: usize, length: usize) -> Result<()> {
        let end = (offset + length).min(self.expected.len());
        self.expected[offset..end].fill(0);
        self.client.punch(&path(Self::PATH), offset as u64, length as u64, DEFAULT_OPTIONS).await?;
        self.check().await
    }

    async fn check(&self) -> Result<()> {
        let content = read(&self.client, Self::PATH).await?;
        let first_difference = content.iter().zip(&self.expected).position(|(actual, expected)| actual != expected);
        ensure!(
            first_difference.is_none() && content.len() == self.expected.len(),
            "{} bytes, {first_difference:?}",
            content.len()
        );
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn random_writes_match_model_across_restart() -> Result<()> {
    let mut cluster = TestCluster::start(ClusterOptions { namenodes: 1, ..ClusterOptions::default() }).await?;
    let client = cluster.client().await?;
    client.put(&path(ModeledFile::PATH), Bytes::from_static(b"short"), CreateOptions::default()).await?;
    let mut file = ModeledFile { client: client.clone(), expected: b"short".to_vec() };
    file.write(9, test_data(1, 20)).await?;
    ensure!(client.extents(&path(ModeledFile::PATH), 0).await?.count == 0, "the file must still be inline");
    // The file exceeds the inline limit, gets holes, and is overwritten across block boundaries.
    file.truncate(300_000).await?;
    file.write(100_001, test_data(2, 100_000)).await?;
    file.write(99_000, test_data(3, 5_000)).await?;
    file.write(150_000, test_data(4, 1)).await?;
    file.punch(120_000, 40_000).await?;
    file.write(400_000, test_data(5, 3_000_000)).await?;
    file.truncate(3_000_001).await?;
    let map = client.extents(&path(ModeledFile::PATH), 0).await?;
    let stored_bytes: u64 = map.data.iter().map(|(_, length)| length).sum();
    ensure!(stored_bytes < file.expected.len() as u64 - 200_000 && map.count == 5, "{map:?}");
    // A copy shares the existing blocks, and is unaffected by later changes of the source.
    let replicas = cluster.replicas("dn1")?.len();
    cluster.ashlar(&["fs", "cp", "/file", "/copy"])?;
    let copy_content = file.expected.clone();
    client.clone_range(&path("/file"), (99_500, 1_000_000), &path("/file"), 5_000_000, DEFAULT_OPTIONS).await?;
    file.expected.resize(6_000_000, 0);
    file.expected.copy_within(99_500..1_099_500, 5_000_000);
    file.check().await?;
    ensure!(cluster.replicas("dn1")?.len() == replicas, "a clone must not create replicas");
    file.write(500_000, test_data(6, 70_000)).await?;
    ensure!(read(&client, "/copy").await? == copy_content, "the copy changed");
    client.concat(&path("/file"), &[Place::from(path("/copy"))], DEFAULT_OPTIONS).await?;
    file.expected.extend_from_slice(&copy_content);
    file.check().await?;
    ensure!(client.stat(&path("/copy")).await.is_err(), "concat must remove its source");
    let names = cluster.names();
    cluster.kill_all()?;
    for name in names {
        cluster.spawn(&name)?;
    }
    file.check().await?;
    cluster.ashlar(&["fs", "truncate", "-s", "5", "/file"])?;
    ensure!(cluster.ashlar(&["fs", "cat", "/file"])? == "short");
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_appends_lose_no_line() -> Result<()> {
    const CLIENTS: usize = 3;
    const LINES: usize = 25;
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    // The lines are long enough for the file to exceed the inline limit during the test.
    let line = |client: usize, number: usize| format!("{client} {number} {}\n", "x".repeat(400));
    let reader = cluster.client().await?;
    reader.put(&path("/log"), Bytes::new(), CreateOptions::default()).await?;
    let mut writers = Vec::new();
    for client_id in 0..CLIENTS {
        let client = cluster.client().await?;
        writers.push(tokio::spawn(async move {
            for index in 0..LINES {
                client.append_whole(&path("/log"), Bytes::from(line(client_id, index)), DEFAULT_OPTIONS).await?;
            }
            client.close().await
        }));
    }
    for writer in writers {
        writer.await??;
    }
    let content = String::from_utf8(read(&reader, "/log").await?).context("the content is not UTF-8")?;
    for client_id in 0..CLIENTS {
        let prefix = format!("{client_id} ");
        let lines: Vec<&str> = content.split_inclusive('\n').filter(|line| line.starts_with(&prefix)).collect();
        let expected: Vec<String> = (0..LINES).map(|index| line(client_id, index)).collect();
        ensure!(lines == expected, "the lines of client {client_id} differ");
    }
    ensure!(content.lines().count() == CLIENTS * LINES);
    ensure!(reader.extents(&path("/log"), 0).await?.count > 0, "the file is still inline");
    cluster.finish(&[]).await
}

async fn status(client: &Client) -> Result<client::MemberStatus> {
    let (_, status) = client.admin().status().await.pop().context("no namenode status")?;
    Ok(status?)
}

#[tokio::test(flavor = "multi_thread")]
async fn preallocated_blocks_of_a_dropped_handle_expire() -> Result<()> {
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let client = cluster.client().await?;
    for index in 0..4_usize {
        // Gateways derive a handle for each request.
        let handle = client.as_user(client.acting_user().clone());
        handle.put(&path(&format!("/f{index}")), test_data(index, 20_000), CreateOptions::default()).await?;
    }
    ensure!(status(&client).await?.blocks > 4, "no block is preallocated");
    integration_tests::until("the unused blocks are released", async || Ok(status(&client).await?.blocks == 4)).await?;
    cluster.finish(&[]).await
}

/// Preallocated blocks are freed when the client closes, and a failed put leaves no file.
#[tokio::test(flavor = "multi_thread")]
async fn small_file_takes_one_command_and_leaks_no_block() -> Result<()> {
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let client = cluster.client().await?;
    let observer = cluster.client().await?;
    let initial_commands = status(&observer).await?.log.commands;
    for index in 0..100_usize {
        let file = path(&format!("/f{index}"));
        client.put(&file, test_data(index, 20_000), CreateOptions::default()).await?;
    }
    let commands = status(&observer).await?.log.commands - initial_commands;
    ensure!((100..140).contains(&commands), "{commands} commands for 100 files");
    ensure!(read(&client, "/f7").await? == test_data(7, 20_000));
    let result = client.put(&path("/f7"), test_data(1, 20_000), CreateOptions::default()).await;
    ensure!(result.is_err_and(|error| error.code() == types::Code::Exists));
    client.close().await?;
    ensure!(status(&observer).await?.blocks == 100, "preallocated blocks must be freed");
    cluster.finish(&[]).await
}
