//! Rack awareness with a rack map: the loss of a whole rack, and changes of the map.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use anyhow::{Context, Result, ensure};
use client::CreateOptions;
use integration_tests::{ClusterOptions, Pattern, TestCluster, check_content, until};
use serde_json::Value;
use types::{ByteSize, Path};

const CHUNK_SIZE: usize = 1 << 20;
const FILES: u64 = 8;
/// The number of blocks per file, each `CHUNK_SIZE` bytes long.
const BLOCKS: usize = 4;

fn path(name: &str) -> Path {
    Path::parse(name.as_bytes()).expect("a valid path")
}

fn options() -> CreateOptions {
    CreateOptions { block_size: Some(ByteSize::mib(1)), ..CreateOptions::default() }
}

/// Returns the rack of each datanode from `admin report`.
fn racks(cluster: &TestCluster) -> Result<BTreeMap<String, String>> {
    let report: Value = serde_json::from_str(&cluster.ashlar(&["admin", "report", "--json"])?)?;
    let text = |datanode: &Value, key: &str| datanode[key].as_str().map(str::to_owned).context("expected a string");
    let datanodes = report["datanodes"].as_array().context("expected an array")?;
    datanodes.iter().map(|datanode| Ok((text(datanode, "host")?, text(datanode, "rack")?))).collect()
}

/// Returns the datanodes that store each block, by the block's file name.
fn blocks(cluster: &TestCluster) -> Result<BTreeMap<String, BTreeSet<String>>> {
    let mut blocks: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for datanode in cluster.names().into_iter().filter(|name| name.starts_with("dn")) {
        for replica in cluster.replicas(&datanode)? {
            let name = replica.file_name().and_then(|name| name.to_str()).context("path is not UTF-8")?;
            // Strip the generation.
            let block = name.rsplit_once('-').map_or(name, |(block, _)| block);
            blocks.entry(block.to_owned()).or_default().insert(datanode.clone());
        }
    }
    Ok(blocks)
}

fn is_spread(cluster: &TestCluster, map: &BTreeMap<&str, &str>) -> Result<bool> {
    let racks = |holders: &BTreeSet<String>| {
        holders.iter().map(|datanode| map[datanode.as_str()]).collect::<BTreeSet<_>>().len()
    };
    Ok(blocks(cluster)?.values().all(|holders| racks(holders) > 1))
}

fn write_map(path: &std::path::Path, map: &BTreeMap<&str, &str>) -> Result<()> {
    let lines: Vec<String> = map.iter().map(|(host, rack)| format!("{host} {rack}\n")).collect();
    // Replace the file atomically, because a namenode may be reading it.
    let temp_path = path.with_extension("new");
    fs::write(&temp_path, lines.concat())?;
    Ok(fs::rename(temp_path, path)?)
}

#[tokio::test(flavor = "multi_thread")]
async fn rack_loss_and_map_change_keep_replicas_spread() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let rack_map = directory.path().join("racks");
    let mut map = BTreeMap::from([("dn1", "/a"), ("dn2", "/a"), ("dn3", "/b"), ("dn4", "/b"), ("dn5", "/c")]);
    write_map(&rack_map, &map)?;
    let settings = ClusterOptions { datanodes: 5, ..ClusterOptions::default() }
        .fast_repair()
        .with("ASHLAR_NAMENODE__RACK_MAP", rack_map.to_str().context("path is not UTF-8")?)
        .with("ASHLAR_NAMENODE__RACK_INTERVAL", "200ms");
    let mut cluster = TestCluster::start(settings).await?;
    let expected = || map.iter().map(|(host, rack)| ((*host).to_owned(), (*rack).to_owned())).collect();
    assert_eq!(racks(&cluster)?, expected());

    let client = cluster.client().await?;
    for file in 0..FILES {
        let content = Pattern(file).bytes(0, BLOCKS * CHUNK_SIZE);
        client.put(&path(&format!("/f{file}")), content, options()).await?;
    }
    ensure!(is_spread(&cluster, &map)?, "a block is in one rack: {:?}", blocks(&cluster)?);

    // A rack is lost in the middle of a write.
    let mut writer = client.create(&path("/written"), options()).await?;
    let pattern = Pattern(FILES);
    for chunk_index in 0..2 * BLOCKS {
        if chunk_index == BLOCKS {
            cluster.kill("dn3")?;
            cluster.kill("dn4")?;
        }
        writer.write(pattern.bytes((chunk_index * CHUNK_SIZE) as u64, CHUNK_SIZE)).await?;
    }
    writer.close().await?;
    check_content(&mut client.open(&path("/written")).await?, pattern, (2 * BLOCKS * CHUNK_SIZE) as u64).await?;
    for file in 0..FILES {
        let mut reader = client.open(&path(&format!("/f{file}"))).await?;
        check_content(&mut reader, Pattern(file), (BLOCKS * CHUNK_SIZE) as u64).await?;
    }
    until("the blocks of the lost rack are repaired", async || cluster.is_redundant()).await?;

    // The rack returns, and dn5 moves to another rack. Blocks that are then in a single rack are spread again.
    cluster.spawn("dn3")?;
    cluster.spawn("dn4")?;
    map.insert("dn5", "/a");
    write_map(&rack_map, &map)?;
    until("the new map is applied", async || Ok(racks(&cluster)?.get("dn5").is_some_and(|rack| rack == "/a"))).await?;
    until("every block is in two racks", async || is_spread(&cluster, &map)).await?;
    until("all blocks are fully replicated", async || cluster.is_redundant()).await?;
    cluster.finish(&[]).await
}
