//! Multi-step operations never mix two versions of their source.

use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Result, ensure};
use bytes::Bytes;
use client::{Client, Code, ContentOptions, CreateOptions, Edit, FileReader};
use integration_tests::{ClusterOptions, TestCluster};
use types::Path;

/// The number of extents, which exceeds both one clone batch and one page of a block map.
const EXTENTS: u64 = 5000;
const LAST_OFFSET: u64 = 2 * (EXTENTS - 1);

async fn start() -> Result<(TestCluster, Client)> {
    let options = ClusterOptions { namenodes: 1, datanodes: 1, superuser: true, ..ClusterOptions::default() };
    let cluster = TestCluster::start(options).await?;
    let client = cluster.client().await?;
    Ok((cluster, client))
}

fn path(text: &str) -> Path {
    Path::parse(text.as_bytes()).expect("a path")
}

fn overwrite_options() -> CreateOptions {
    CreateOptions { overwrite: true, ..CreateOptions::default() }
}

async fn read_all(reader: FileReader) -> Result<Bytes, client::Error> {
    reader.bytes_at(0, usize::MAX).await
}

/// Creates a file in which each even offset is an extent of one zero byte.
async fn create_fragmented(client: &Client, destination: &Path) -> Result<()> {
    let file = client.put(destination, Bytes::new(), CreateOptions::default()).await?;
    for first in (0..EXTENTS).step_by(1000) {
        let block = client.store_block(vec![0; 1000].into(), file.copies(), None).await?;
        let edit = |index| Edit::Block { offset: 2 * (first + index), length: 1, block: 0, block_offset: index };
        let edits: Vec<_> = (0..1000).map(edit).collect();
        client.commit(destination, vec![block], &edits, false, ContentOptions::default()).await?;
    }
    Ok(())
}

/// Runs `work` while `interfere` is repeated with the numbers 1, 2 and so on.
async fn with_interference(
    interfere: impl AsyncFn(u64) -> Result<()>,
    work: impl Future<Output = Result<()>>,
) -> Result<()> {
    let is_done = AtomicBool::new(false);
    let interference = async {
        for round in (1..).take_while(|_| !is_done.load(Ordering::Relaxed)) {
            interfere(round).await?;
        }
        Ok(())
    };
    let work = async { work.await.inspect(|()| is_done.store(true, Ordering::Relaxed)) };
    tokio::try_join!(interference, work).map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_is_consistent_during_replacement() -> Result<()> {
    let (cluster, client) = start().await?;
    let versions = [Bytes::from(vec![1; 100_000]), Bytes::from(vec![2; 200_000])];
    client.put(path("/0"), versions[0].clone(), overwrite_options()).await?;
    client.put(path("/1"), versions[1].clone(), overwrite_options()).await?;
    client.copy(path("/0"), path("/source"), overwrite_options()).await?;
    let replace = async |round: u64| {
        Ok(client.copy(path(&format!("/{}", round % 2)), path("/source"), overwrite_options()).await.map(drop)?)
    };
    let copy = async {
        let mut copies = 0;
        while copies < 30 {
            match client.copy(path("/source"), path("/copy"), overwrite_options()).await {
                Err(error) if error.code() == Code::SourceChanged => continue,
                copied => copies += copied.map(|_| 1)?,
            }
            let content = read_all(client.open(path("/copy")).await?).await?;
            ensure!(versions.contains(&content), "a copy has {} bytes of value {}", content.len(), content[0]);
        }
        Ok(())
    };
    with_interference(replace, copy).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn fragmented_clone_is_consistent_during_writes() -> Result<()> {
    let (cluster, client) = start().await?;
    let disk = &path("/disk");
    let clone = &path("/clone");
    let options = ContentOptions::default();
    create_fragmented(&client, disk).await?;
    client
        .put(path("/counters"), (0..1_u32 << 16).flat_map(u32::to_be_bytes).collect::<Bytes>(), overwrite_options())
        .await?;
    // Cloning four bytes is the fastest write. The counter at the end never exceeds the one at the start.
    let count = async |round: u64| {
        for offset in [0, LAST_OFFSET] {
            client.clone_range(path("/counters"), (4 * round, 4), disk, offset, options).await?;
        }
        Ok(())
    };
    let check = async {
        for round in 0..6 {
            match round % 2 {
                0 => client.copy(disk, clone, overwrite_options()).await?,
                _ => client.clone_range(disk, (0, u64::MAX), clone, 0, options).await?,
            };
            let reader = client.open(clone).await?;
            let first = reader.bytes_at(0, 4).await?;
            let last = reader.bytes_at(LAST_OFFSET, 4).await?;
            ensure!(last <= first, "the clone has {last:?} at its end and {first:?} at its start");
        }
        Ok(())
    };
    with_interference(count, check).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn fragmented_file_can_be_cloned_onto_its_own_end() -> Result<()> {
    let (cluster, client) = start().await?;
    let file = &path("/file");
    create_fragmented(&client, file).await?;
    let doubled = client.clone_range(file, (0, u64::MAX), file, LAST_OFFSET + 1, ContentOptions::default()).await?;
    ensure!(doubled.length.get() == 2 * (LAST_OFFSET + 1), "{doubled:?}");
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn pinned_reader_accepts_appends_and_refuses_overwrites() -> Result<()> {
    let (cluster, client) = start().await?;
    let file = &path("/file");
    let options = ContentOptions::default();
    create_fragmented(&client, file).await?;
    let first = client.open_pinned(file).await?;
    let second = client.open_pinned(file).await?;
    client.append_whole(file, "appended".into(), options).await?;
    ensure!(read_all(first).await? == vec![0; LAST_OFFSET as usize + 1]);
    client.write_at(file, LAST_OFFSET, "x".into(), options).await?;
    ensure!(read_all(second).await.err().map(|error| error.code()) == Some(Code::SourceChanged));
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_of_an_open_file_has_its_flushed_bytes() -> Result<()> {
    let (cluster, client) = start().await?;
    let content = Bytes::from(vec![7; 100_000]);
    let mut writer = client.create(path("/log"), CreateOptions { atomic: false, ..overwrite_options() }).await?;
    writer.write(content.clone()).await?;
    writer.flush().await?;
    client.copy(path("/log"), path("/copy"), overwrite_options()).await?;
    ensure!(read_all(client.open(path("/copy")).await?).await? == content);
    writer.close().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_content_handle_is_refused() -> Result<()> {
    let (cluster, client) = start().await?;
    let opened = client.relay().await?.open_content(&[0xff; 9]).await;
    ensure!(opened.err().map(|error| error.code()) == Some(Code::InvalidArgument));
    cluster.finish(&[]).await
}
