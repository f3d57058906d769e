//! A cluster of 0.3.0 that runs this version keeps its abilities before its upgrade is finalized.

use anyhow::{Result, ensure};
use client::{Code, Path};
use integration_tests::{Release, binary, until};
use proto::v1;
use proto::v1::admin_client::AdminClient;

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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn work_reserve_begins_with_finalize() -> Result<()> {
    let cluster = Archive::new(Release::V0_3, 152).open(binary(), binary()).await?;
    let address = format!("http://{}", cluster.address(&cluster.leader().await?)?);
    let until_reserves_are = async |are_kept: bool| {
        until(&format!("work reserves are kept: {are_kept}"), async || {
            let report = AdminClient::connect(address.clone()).await?.report(v1::ReportRequest::default()).await?;
            let volumes: Vec<_> = report.into_inner().datanodes.into_iter().flat_map(|node| node.volumes).collect();
            Ok(!volumes.is_empty() && volumes.iter().all(|volume| (volume.work_reserve > 0) == are_kept))
        })
        .await
    };
    until_reserves_are(false).await?;
    cluster.ashlar(&["admin", "upgrade", "finalize"])?;
    until_reserves_are(true).await?;
    cluster.finish(&[]).await
}
