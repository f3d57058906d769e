//! Episodes in which an operator gives up redundancy or moves replicas.

use std::fs;

use anyhow::{Context, Result};
use client::objects::{ObjectLock, PutOptions, Versioning};
use integration_tests::Pattern;
use types::Path;

use crate::checks::{cure, first_finding, jobs_end_or_explain, settled, statements_hold};
use crate::coding;
use crate::world::{OperatorState, SECOND_VOLUME};

const HARMLESS: &str = "check 6: a command without --yes keeps files readable and writes possible";

pub(crate) async fn is_usable(world: &OperatorState) -> Result<()> {
    settled(HARMLESS, async || world.try_write().and_then(|()| world.try_read_all())).await
}

/// Datanodes are put into maintenance, and stopped, for as long as the command does not object.
pub(crate) async fn maintenance(world: &mut OperatorState) -> Result<()> {
    for datanode in world.shuffled_datanodes() {
        if world.cluster.ashlar(&["admin", "maintenance", datanode, "--for", "1h"]).is_ok() {
            world.out.insert(datanode);
        }
    }
    anyhow::ensure!(!world.out.is_empty(), "a healthy cluster can spare one datanode");
    let out = world.out.clone();
    for datanode in &out {
        world.cluster.stop(datanode).await?;
    }
    is_usable(world).await?;
    statements_hold(world).await?;
    world.out.clear();
    for datanode in out {
        world.cluster.spawn(datanode)?;
        world.cluster.ashlar(&["admin", "recommission", datanode])?;
    }
    Ok(())
}

/// All datanodes but one are put into maintenance, which stops writes.
pub(crate) async fn forced_maintenance(world: &mut OperatorState) -> Result<()> {
    let victims = world.shuffled_datanodes().split_off(1);
    for datanode in &victims {
        world.cluster.ashlar(&["admin", "maintenance", datanode, "--for", "1h", "--yes"])?;
    }
    world.out.extend(&victims);
    settled("check 2: doctor has a finding while status is not healthy", async || {
        let status = world.admin(&["status"])?;
        let findings = world.admin(&["doctor"])?;
        anyhow::ensure!(status["health"] != "healthy" && !findings[0].is_null(), "{}, {findings}", status["health"]);
        Ok(())
    })
    .await?;
    statements_hold(world).await?;
    let commands = first_finding(world, "too-few-datanodes", &format!("({})", victims[0])).await?;
    world.out.clear();
    cure(world, "too-few-datanodes", &commands).await
}

/// Datanodes leave for as long as the command does not object, and return.
pub(crate) async fn decommission(world: &mut OperatorState) -> Result<()> {
    let mut leaving = world.shuffled_datanodes();
    leaving.retain(|datanode| world.cluster.ashlar(&["admin", "decommission", datanode, "--no-wait"]).is_ok());
    is_usable(world).await?;
    jobs_end_or_explain(world, &["no-host", "no-room", "allocated"]).await?;
    statements_hold(world).await?;
    leaving.iter().try_for_each(|datanode| world.cluster.ashlar(&["admin", "recommission", datanode]).map(drop))
}

/// A file keeps one replica, while some have damage that no one has read yet.
pub(crate) async fn lower_replication(world: &mut OperatorState) -> Result<()> {
    coding::pause(world).await?;
    let (path, _) = world.put_damaged()?;
    world.cluster.ashlar(&["fs", "setrep", "1", &path])?;
    settled("the surplus is removed", async || {
        let lines = world.admin(&["fsck", "--blocks", &path])?;
        let has_surplus =
            |line: &serde_json::Value| line["block"]["replicas"].as_array().is_some_and(|replicas| replicas.len() > 1);
        anyhow::ensure!(!lines.as_array().context("an array")?.iter().any(has_surplus), "{lines}");
        Ok(())
    })
    .await?;
    is_usable(world).await?;
    world.remove(&path)?;
    world.cluster.ashlar_raw(&["admin", "acknowledge"]);
    coding::resume(world)
}

/// A balance runs while other files take most of a disk.
pub(crate) async fn balance(world: &mut OperatorState) -> Result<()> {
    let datanode = world.any_datanode();
    world.cluster.disk(datanode)?.fill(9 << 20)?;
    world.cluster.ashlar(&["admin", "balance", "--threshold", "1%", "--no-wait"])?;
    jobs_end_or_explain(world, &[]).await?;
    world.cluster.until_healthy().await.context("check 6: a balance fills no disk")?;
    is_usable(world).await?;
    world.cluster.disk(datanode)?.empty()
}

pub(crate) async fn drain_volume(world: &mut OperatorState) -> Result<()> {
    let volume = world.cluster.root().join(if world.rng.roll(2) == 0 { "dn1" } else { SECOND_VOLUME });
    world.cluster.shell(&format!("ashlar admin decommission dn1 --volume {} --no-wait", volume.display()))?;
    is_usable(world).await?;
    let commands = first_finding(world, "drained-volume", "(dn1) is drained").await?;
    statements_hold(world).await?;
    cure(world, "drained-volume", &commands).await
}

/// New files want more replicas than there are hosts.
pub(crate) async fn excessive_policy(world: &mut OperatorState) -> Result<()> {
    let replication = world.datanodes.len() + 1;
    world.cluster.shell(&format!("ashlar admin policy set replication {replication}"))?;
    is_usable(world).await?;
    first_finding(world, "too-few-datanodes", &format!("{replication} replicas")).await?;
    statements_hold(world).await?;
    world.cluster.shell(&format!("ashlar admin policy set replication {}", world.replication))?;
    // This replaces the file that has too few replicas.
    world.try_write()
}

/// A file that only a snapshot holds survives a reclaim and a stopped datanode, and is restored and mirrored.
pub(crate) async fn restore_snapshot(world: &mut OperatorState) -> Result<()> {
    let directory = world.new_path();
    let mirror = world.new_path();
    let content = Pattern(world.rng.next()).bytes(0, 1_500_000).to_vec();
    let file = format!("{directory}/file");
    let config = world.cluster.root().join("client.toml");
    world.cluster.shell(&format!("ashlar fs mkdir {directory} && ashlar fs snapshot allow {directory}"))?;
    world.put(&file, &content)?;
    world.cluster.ashlar(&["fs", "snapshot", "create", &directory, "before"])?;
    world.remove(&file)?;
    world.cluster.ashlar(&["admin", "reclaim", "--yes"])?;
    let difference = world.cluster.ashlar(&["fs", "snapshot", "diff", &directory, "before"])?;
    anyhow::ensure!(difference.lines().any(|line| line == "- file"), "{difference}");
    world.stored.insert(format!("{directory}/.snapshot/before/file"), content.clone());
    let datanode = world.any_datanode();
    world.cluster.stop(datanode).await?;
    is_usable(world).await?;
    world.cluster.spawn(datanode)?;
    world.cluster.until_healthy().await?;
    world.cluster.ashlar(&["fs", "snapshot", "restore", &directory, "before", "--yes"])?;
    world.cluster.shell(&format!("ashlar mirror {directory} --to {}:{mirror} --verify", config.display()))?;
    world.stored.extend([(file, content.clone()), (format!("{mirror}/file"), content)]);
    is_usable(world).await?;
    for path in [directory, mirror] {
        for name in world
            .cluster
            .ashlar(&["fs", "snapshot", "ls", &path])?
            .lines()
            .filter_map(|line| line.split(' ').next_back())
        {
            world.cluster.ashlar(&["fs", "snapshot", "rm", &path, name, "--yes"])?;
        }
        world.cluster.ashlar(&["fs", "snapshot", "allow", &path, "--off"])?;
        world.remove(&path)?;
    }
    Ok(())
}

/// A replaced version with a legal hold outlives all attempts to remove it, and the reclaiming of space.
pub(crate) async fn hold_version(world: &mut OperatorState) -> Result<()> {
    let directory = world.new_path();
    let content = Pattern(world.rng.next()).bytes(0, 1_500_000);
    let client = world.cluster.client().await?;
    let bucket = format!("bucket-{}", &directory[1..]);
    let objects = client.objects();
    let object = (bucket.as_str(), b"key".as_slice());
    objects.create_bucket(&bucket, &Path::parse(directory.as_bytes())?, 0o755).await?;
    objects.set_versioning(&bucket, Versioning::Enabled).await?;
    objects.set_versioning(&bucket, Versioning::Locking { default: None }).await?;
    let mut writer = objects.writer(&bucket, object.1, None).await?;
    writer.write(content.clone()).await?;
    let lock = ObjectLock { retention: None, legal_hold: Some(true) };
    let held = writer.finish_version(PutOptions::default(), lock).await?.version.context("a version")?.id;
    let marker = objects.delete_current(&bucket, object.1, None).await?.context("a delete marker")?.id;
    anyhow::ensure!(world.remove(&directory).is_err(), "a directory with a held version was removed");
    anyhow::ensure!(objects.delete_version(object, held, None, true).await.is_err(), "a held version was deleted");
    world.cluster.ashlar(&["admin", "reclaim", "--yes"])?;
    objects.delete_version(object, marker, None, false).await?;
    let file = format!("{directory}/key");
    world.stored.insert(file.clone(), content.to_vec());
    anyhow::ensure!(fs::remove_file(world.on_mount(1, &file)).is_err(), "a mount removed a held version");
    let datanode = world.any_datanode();
    world.cluster.stop(datanode).await?;
    is_usable(world).await?;
    world.cluster.spawn(datanode)?;
    world.stored.remove(&file);
    objects.set_legal_hold(object, Some(held), false).await?;
    objects.delete_version(object, held, None, false).await?;
    objects.delete_bucket(&bucket).await?;
    Ok(client.close().await?)
}
