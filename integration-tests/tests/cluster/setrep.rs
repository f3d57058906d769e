//! Changing the replication of existing files.

use anyhow::{Result, ensure};
use client::CreateOptions;
use integration_tests::{ClusterOptions, Pattern, TestCluster, check_content, until};
use types::{ByteSize, Path};

const CHUNK_SIZE: usize = 1 << 20;
const BLOCKS: usize = 3;

/// Returns the number of replicas on all disks.
fn replicas(cluster: &TestCluster) -> Result<usize> {
    let datanodes = cluster.names().into_iter().filter(|name| name.starts_with("dn"));
    datanodes.map(|name| Ok(cluster.replicas(&name)?.len())).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn setrep_adds_and_removes_replicas() -> Result<()> {
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 4, ..ClusterOptions::default() }.fast_repair())
            .await?;
    let client = cluster.client().await?;
    let path = Path::parse(b"/d/f")?;
    let options = CreateOptions { block_size: Some(ByteSize::mib(1)), parents: true, ..CreateOptions::default() };
    client.put(&path, Pattern(7).bytes(0, BLOCKS * CHUNK_SIZE), options).await?;
    ensure!(replicas(&cluster)? == 3 * BLOCKS);
    ensure!(!cluster.ashlar_raw(&["fs", "setrep", "2", "/d"]).status.success(), "a directory requires -R");
    for (replication, path) in [("4", "/d/f"), ("2", "/d"), ("1", "/d/f"), ("3", "/d")] {
        cluster.ashlar(&["fs", "setrep", "-R", "-w", replication, path])?;
        let expected = replication.parse::<usize>()? * BLOCKS;
        until("the replica count matches", async || Ok(replicas(&cluster)? == expected)).await?;
    }
    check_content(&mut client.open(&path).await?, Pattern(7), (BLOCKS * CHUNK_SIZE) as u64).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn repair_adds_the_replicas_that_exceed_a_pipeline() -> Result<()> {
    const REPLICATION: u8 = 17;
    let options = ClusterOptions { namenodes: 1, datanodes: REPLICATION.into(), ..ClusterOptions::default() };
    let cluster = TestCluster::start(options.fast_repair()).await?;
    let client = cluster.client().await?;
    let path = Path::parse(b"/f")?;
    let options = CreateOptions { replication: Some(REPLICATION), ..CreateOptions::default() };
    client.put(&path, Pattern(7).bytes(0, CHUNK_SIZE), options).await?;
    until("each datanode has a replica", async || Ok(replicas(&cluster)? == usize::from(REPLICATION))).await?;
    check_content(&mut client.open(&path).await?, Pattern(7), CHUNK_SIZE as u64).await?;
    cluster.finish(&[]).await
}
