//! Episodes with erasure-coded files, and the pause of coding that other episodes need.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;

use anyhow::{Context, Result, ensure};
use integration_tests::Pattern;
use integration_tests::thrasher::{Stripes, stripes_in};
use serde_json::Value;

use crate::checks::{check_health_reports, first_finding, settled};
use crate::world::OperatorState;

/// A file length with enough blocks for a stripe, regardless of their placement.
const LENGTH: usize = 4 << 20;

/// Pauses coding, and waits until stripes neither free nor take space.
pub(crate) async fn pause(world: &OperatorState) -> Result<()> {
    world.cluster.ashlar(&["admin", "job", "pause", "coding"])?;
    world.cluster.ashlar(&["admin", "reclaim", "--keep-trash", "--yes"])?;
    settled("the stripes are stable", async || {
        let summary = &world.admin(&["status"])?["erasure_coding"];
        ensure!(["dead_bytes", "surplus_bytes", "retiring"].iter().all(|key| summary[key] == 0), "{summary}");
        Ok(())
    })
    .await
}

pub(crate) fn resume(world: &OperatorState) -> Result<()> {
    world.cluster.ashlar(&["admin", "job", "resume", "coding"]).map(drop)
}

fn stripes_of(world: &OperatorState, path: &str) -> Result<Stripes> {
    stripes_in(world.admin(&["fsck", "--blocks", path])?.as_array().context("expected an array")?)
}

/// Stores a file, and pauses coding when a block of it has one replica. Returns the path, and the host and name of that replica.
async fn put_coded(world: &mut OperatorState) -> Result<(String, &'static str, String)> {
    // The stripe must not have dead blocks, or it would be retired during the episode.
    pause(world).await?;
    resume(world)?;
    let path = world.new_path();
    let content = Pattern(world.rng.next()).bytes(0, LENGTH).to_vec();
    world.put(&path, &content)?;
    world.stored.insert(path.clone(), content);
    let (block, node) = settled("a block of a new file is coded", async || {
        let members = stripes_of(world, &path)?.into_values().flat_map(|stripe| stripe.members);
        let mut trimmed = members.filter(|(_, nodes)| nodes.len() == 1);
        trimmed.find_map(|(block, nodes)| Some((block, *nodes.first()?))).context("no block is coded")
    })
    .await?;
    pause(world).await?;
    let report = world.admin(&["report"])?;
    let datanode = report["datanodes"].as_array().into_iter().flatten().find(|datanode| datanode["node"] == node);
    let host = datanode.map_or(&Value::Null, |datanode| &datanode["host"]);
    let (host, _) = world.datanodes.iter().find(|(name, _)| host == name).context("unknown datanode")?;
    Ok((path, host, block))
}

/// The default class loses its code and gets it back, so all stripes are replaced.
pub(crate) async fn recode(world: &mut OperatorState) -> Result<()> {
    if !world.is_coded {
        return Ok(());
    }
    world.cluster.ashlar(&["admin", "class", "set", "THRASHED", "any"])?;
    settled("all stripes are retired", async || {
        let summary = &world.admin(&["status"])?["erasure_coding"];
        ensure!(summary["parity_bytes"].as_u64().unwrap_or(0) == 0, "{summary}");
        Ok(())
    })
    .await?;
    world.request_code()
}

/// The only replica of a coded block is damaged.
pub(crate) async fn damage_column(world: &mut OperatorState) -> Result<()> {
    if !world.is_coded {
        return Ok(());
    }
    let (path, datanode, block) = put_coded(world).await?;
    let replicas = world.cluster.replicas(datanode)?;
    let replica = replicas
        .iter()
        .find(|replica| replica.to_string_lossy().contains(&block))
        .context("the replica is not on disk")?;
    let last = fs::metadata(replica)?.len() - 1;
    let file = File::options().read(true).write(true).open(replica)?;
    let mut byte = [0];
    file.read_exact_at(&mut byte, last)?;
    file.write_all_at(&[!byte[0]], last)?;
    world.try_read_all().context("check 5: a damaged block is decoded")?;
    settled("the block is rebuilt", async || world.cluster.ashlar(&["admin", "fsck", "--verify", &path])).await?;
    world.cluster.ashlar_raw(&["admin", "acknowledge"]);
    resume(world)?;
    world.remove(&path)
}

/// Checks that `fsck` finds nothing. If the running hosts are in too few racks for a stripe, only the margin in hosts must be back.
fn check_repaired(world: &OperatorState) -> Result<()> {
    let parity = world.replication - 1;
    let mut hosts: BTreeMap<u8, u64> = BTreeMap::new();
    for (datanode, rack) in &world.racks {
        *hosts.entry(*rack).or_default() += u64::from(!world.offline.contains(datanode));
    }
    let columns: u64 = hosts.values().map(|running| parity.min(*running)).sum();
    if hosts.len() == 1 || columns >= 2 + parity {
        return world.cluster.ashlar(&["admin", "fsck"]).map(drop);
    }
    let status = world.admin(&["status"])?;
    ensure!(status["margin"]["hosts"] == parity, "{status}");
    Ok(())
}

/// The host of a data column is lost while repair is paused.
pub(crate) async fn lose_column(world: &mut OperatorState) -> Result<()> {
    if !world.is_coded {
        return Ok(());
    }
    let (path, datanode, _) = put_coded(world).await?;
    world.cluster.ashlar(&["admin", "job", "pause", "repair"])?;
    world.cluster.kill(datanode)?;
    world.offline.insert(datanode);
    first_finding(world, "lost-datanode", &format!("({datanode})")).await?;
    settled("check 1: status and fsck report degraded stripes, and no missing block", async || {
        let status = world.admin(&["status"])?;
        let lines = world.admin(&["fsck", &path])?;
        let summary = &lines.as_array().and_then(|lines| lines.last()).context("a summary")?["summary"];
        ensure!(summary["missing"] == 0 && summary["degraded"].as_u64() > Some(0), "{summary}");
        ensure!(status["redundancy"]["missing"] == 0 && status["reasons"].to_string().contains("stripe"), "{status}");
        Ok(())
    })
    .await?;
    world.try_read_all().context("check 5: a lost column is decoded")?;
    check_health_reports(world).await?;
    world.cluster.ashlar(&["admin", "job", "resume", "repair"])?;
    settled("check 3: repair restores the redundancy", async || check_repaired(world)).await?;
    world.offline.clear();
    world.cluster.spawn(datanode)?;
    resume(world)?;
    world.remove(&path)
}
