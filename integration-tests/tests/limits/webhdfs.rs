//! The limits of the hdfs gateway on one reply.

use std::net::SocketAddr;

use anyhow::{Result, ensure};
use client::{ByteSize, Client, ContentOptions, CreateOptions};
use integration_tests::{TestCluster, host_address, http};
use serde_json::Value;

use crate::listings::{COUNT, create_long_links};
use crate::support::{create_directory, options, path, start};

const MAX_BLOCKS: u64 = 100_000;
const BLOCK: u64 = 4096;

pub(crate) async fn start_with_gateway(host: usize) -> Result<(TestCluster, Client, SocketAddr)> {
    let gateway: SocketAddr = format!("{}:9820", host_address(host)).parse()?;
    let (mut cluster, client) = start(options().set("hdfs", format!("hdfs.listen={gateway}"))).await?;
    cluster.spawn("hdfs")?;
    Ok((cluster, client, gateway))
}

pub(crate) async fn get(gateway: SocketAddr, target: &str) -> Result<Value> {
    Ok(serde_json::from_slice(&http::get(gateway, &format!("/webhdfs/v1{target}"), &[]).await?.body)?)
}

#[tokio::test(flavor = "multi_thread")]
async fn blocks_and_entries_of_a_reply() -> Result<()> {
    let (cluster, client, gateway) = start_with_gateway(140).await?;
    let layout = CreateOptions { block_size: Some(ByteSize::new(BLOCK)), ..CreateOptions::default() };
    client.put(path("/sparse"), Vec::new().into(), layout).await?;
    client.truncate(path("/sparse"), (MAX_BLOCKS + 1) * BLOCK, ContentOptions::default()).await?;
    let refusal = get(gateway, "/sparse?op=GETFILEBLOCKLOCATIONS").await?;
    ensure!(refusal["RemoteException"].to_string().contains("more than 100000 blocks in this range"), "{refusal}");
    let last = get(gateway, &format!("/sparse?op=GETFILEBLOCKLOCATIONS&offset={}", MAX_BLOCKS * BLOCK)).await?;
    ensure!(last["BlockLocations"]["BlockLocation"][0]["offset"] == MAX_BLOCKS * BLOCK, "{last}");

    create_directory(&client, "/links").await?;
    create_long_links(&client, "/links").await?;
    let listing = get(gateway, "/links?op=LISTSTATUS").await?;
    ensure!(listing["RemoteException"].is_null(), "{listing}");
    ensure!(listing["FileStatuses"]["FileStatus"].as_array().map(Vec::len) == Some(COUNT));
    cluster.finish(&[]).await
}
