//! A cluster of 0.3.0 that runs this version keeps its abilities before its upgrade is finalized.

use anyhow::{Result, ensure};
use client::{Code, Path};
use integration_tests::{Release, binary};

use crate::archive::Archive;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn handles_are_located_below_level_4() -> Result<()> {
    let cluster = Archive::new(Release::V0_3, 151).open(binary(), binary()).await?;
    let client = cluster.client().await?;
    let inode = async |path: &str| anyhow::Ok(client.stat(&Path::parse(path.as_bytes())?).await?.inode);
    let (top, source, elsewhere) = (inode("/mirror").await?, inode("/mirror/source").await?, inode("/journal").await?);
    ensure!(client.ancestors(source, top).await?.parent == top);
    ensure!(client.ancestors(elsewhere, top).await.is_err_and(|error| error.code() == Code::NotFound));
    client.close().await?;
    cluster.finish(&[]).await
}
