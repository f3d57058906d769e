//! A small cluster, and cheap ways to build large states in it.

use std::fmt::Debug;

use anyhow::{Result, bail, ensure};
use client::{Client, Code, ContentOptions, CreateOptions, Edit, InodeId, MkdirOptions, Path};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use integration_tests::{ClusterOptions, TestCluster};

const CONCURRENT_REQUESTS: usize = 256;
const EDITS_PER_COMMIT: usize = 1024;

/// Returns the options of a cluster that does not join extents during a test.
pub(crate) fn options() -> ClusterOptions {
    let options = ClusterOptions { namenodes: 1, datanodes: 1, superuser: true, ..ClusterOptions::default() };
    options.with("ASHLAR_NAMENODE__COMPACTION_INTERVAL", "1h")
}

pub(crate) async fn start(options: ClusterOptions) -> Result<(TestCluster, Client)> {
    let cluster = TestCluster::start(options).await?;
    let client = cluster.client().await?;
    Ok((cluster, client))
}

pub(crate) fn path(text: &str) -> Path {
    Path::parse(text.as_bytes()).expect("the test uses valid paths")
}

/// Runs an operation concurrently for each number below `count`, and returns the results in that order.
pub(crate) async fn repeat<T>(count: usize, run: impl AsyncFn(usize) -> Result<T, client::Error>) -> Result<Vec<T>> {
    Ok(stream::iter(0..count).map(|number| run(number)).buffered(CONCURRENT_REQUESTS).try_collect().await?)
}

/// Checks that an operation failed with a code, and with a message that contains `text`.
pub(crate) fn check_refused<T: Debug>(result: Result<T, client::Error>, code: Code, text: &str) -> Result<()> {
    match result {
        Ok(value) => bail!("expected {code:?} with `{text}`, but got {value:?}"),
        Err(error) => ensure!(error.code() == code && error.to_string().contains(text), "{:?}: {error}", error.code()),
    }
    Ok(())
}

pub(crate) async fn create_directory(client: &Client, name: &str) -> Result<InodeId, client::Error> {
    Ok(client.mkdir(path(name), MkdirOptions { parents: true, ..MkdirOptions::default() }).await?.inode)
}

pub(crate) async fn create_empty(client: &Client, name: &str) -> Result<InodeId, client::Error> {
    Ok(client.put(path(name), Vec::new().into(), CreateOptions::default()).await?.inode)
}

pub(crate) async fn read(client: &Client, name: &str) -> Result<Vec<u8>> {
    let reader = client.open(path(name)).await?;
    let length = usize::try_from(reader.attributes().length.get())?;
    Ok(reader.bytes_at(0, length).await?.into())
}

/// Creates a file with an extent of one byte at each even offset, and returns its content.
pub(crate) async fn create_fragmented(client: &Client, name: &str, extents: usize) -> Result<Vec<u8>> {
    let inode = create_empty(client, name).await?;
    let copies = client.stat(inode).await?.copies();
    let data: Vec<u8> = (1..=251).cycle().take(extents).collect();
    for (number, chunk) in data.chunks(EDITS_PER_COMMIT).enumerate() {
        let block = client.store_block(chunk.to_vec().into(), copies, None).await?;
        let first = (number * EDITS_PER_COMMIT) as u64;
        let edit = |index| Edit::Block { offset: 2 * (first + index), length: 1, block: 0, block_offset: index };
        let edits: Vec<_> = (0..chunk.len() as u64).map(edit).collect();
        client.commit(inode, vec![block], &edits, false, ContentOptions::default()).await?;
    }
    ensure!(client.extents_up_to(inode, 0, 1).await?.count == extents as u64);
    Ok(data.iter().flat_map(|byte| [0, *byte]).skip(1).collect())
}
