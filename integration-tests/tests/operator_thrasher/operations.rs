//! Episodes in which an operator gives up redundancy or moves replicas.

use std::fs;

use anyhow::{Context, Result};
use client::objects::{ObjectLock, PutOptions, Versioning};
use integration_tests::Pattern;
use types::Path;

use crate::checks::{apply_remedy, check_health_reports, check_jobs, first_finding, settled};
use crate::coding;
use crate::world::{OperatorState, SECOND_VOLUME};

const USABILITY_CHECK: &str = "check 6: a command without --yes keeps files readable and writes possible";

pub(crate) async fn check_usable(world: &OperatorState) -> Result<()> {
    settled(USABILITY_CHECK, async || world.try_write().and_then(|()| world.try_read_all())).await
}

/// Puts datanodes into maintenance until the command refuses, and stops them.
pub(crate) async fn maintenance(world: &mut OperatorState) -> Result<()> {
    for datanode in world.shuffled_datanodes() {
        if world.cluster.ashlar(&["admin", "maintenance", datanode, "--for", "1h"]).is_ok() {
            world.offline.insert(datanode);
        }
    }
    anyhow::ensure!(!world.offline.is_empty(), "a healthy cluster refused all maintenance");
    let offline = world.offline.clone();
    for datanode in &offline {
        world.cluster.stop(datanode).await?;
    }
    check_usable(world).await?;
    check_health_reports(world).await?;
    world.offline.clear();
    for datanode in offline {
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
    world.offline.extend(&victims);
    settled("check 2: doctor has a finding while status is not healthy", async || {
        let status = world.admin(&["status"])?;
        let findings = world.admin(&["doctor"])?;
        anyhow::ensure!(status["health"] != "healthy" && !findings[0].is_null(), "{}, {findings}", status["health"]);
        Ok(())
    })
    .await?;
    check_health_reports(world).await?;
    let commands = first_finding(world, "too-few-datanodes", &format!("({})", victims[0])).await?;
    world.offline.clear();
    apply_remedy(world, "too-few-datanodes", &commands).await
}

/// Decommissions datanodes until the command refuses, and recommissions them.
pub(crate) async fn decommission(world: &mut OperatorState) -> Result<()> {
    let mut leaving = world.shuffled_datanodes();
    leaving.retain(|datanode| world.cluster.ashlar(&["admin", "decommission", datanode, "--no-wait"]).is_ok());
    check_usable(world).await?;
    check_jobs(world, &["no-host", "no-room", "allocated"]).await?;
    check_health_reports(world).await?;
    leaving.iter().try_for_each(|datanode| world.cluster.ashlar(&["admin", "recommission", datanode]).map(drop))
}

/// Lowers the replication of a file to one while some replicas have undetected corruption.
pub(crate) async fn lower_replication(world: &mut OperatorState) -> Result<()> {
    coding::pause(world).await?;
    let (path, _) = world.put_damaged()?;
    world.cluster.ashlar(&["fs", "setrep", "1", &path])?;
    settled("the surplus is removed", async || {
        let lines = world.admin(&["fsck", "--blocks", &path])?;
        let has_surplus =
            |line: &serde_json::Value| line["block"]["replicas"].as_array().is_some_and(|replicas| replicas.len() > 1);
        anyhow::ensure!(!lines.as_array().context("expected an array")?.iter().any(has_surplus), "{lines}");
        Ok(())
    })
    .await?;
    check_usable(world).await?;
    world.remove(&path)?;
    world.cluster.ashlar_raw(&["admin", "acknowledge"]);
    coding::resume(world)
}

/// A balance runs while other files take most of a disk.
pub(crate) async fn balance(world: &mut OperatorState) -> Result<()> {
    let datanode = world.any_datanode();
    world.cluster.disk(datanode)?.fill(9 << 20)?;
    world.cluster.ashlar(&["admin", "balance", "--threshold", "1%", "--no-wait"])?;
    check_jobs(world, &[]).await?;
    world.cluster.until_healthy().await.context("check 6: a balance fills no disk")?;
    check_usable(world).await?;
    world.cluster.disk(datanode)?.empty()
}

pub(crate) async fn drain_volume(world: &mut OperatorState) -> Result<()> {
    let volume = world.cluster.root().join(if world.rng.roll(2) == 0 { "dn1" } else { SECOND_VOLUME });
    world.cluster.shell(&format!("ashlar admin decommission dn1 --volume {} --no-wait", volume.display()))?;
    check_usable(world).await?;
    let commands = first_finding(world, "drained-volume", "(dn1) is drained").await?;
    check_health_reports(world).await?;
    apply_remedy(world, "drained-volume", &commands).await
}

/// Sets a replication policy that exceeds the number of hosts.
pub(crate) async fn excessive_policy(world: &mut OperatorState) -> Result<()> {
    let replication = world.datanodes.len() + 1;
    world.cluster.shell(&format!("ashlar admin policy set replication {replication}"))?;
    check_usable(world).await?;
    first_finding(world, "too-few-datanodes", &format!("{replication} replicas")).await?;
    check_health_reports(world).await?;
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
    check_usable(world).await?;
    world.cluster.spawn(datanode)?;
    world.cluster.until_healthy().await?;
    world.cluster.ashlar(&["fs", "snapshot", "restore", &directory, "before", "--yes"])?;
    world.cluster.shell(&format!("ashlar mirror {directory} --to {}:{mirror} --verify", config.display()))?;
    world.stored.extend([(file, content.clone()), (format!("{mirror}/file"), content)]);
    check_usable(world).await?;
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
    check_usable(world).await?;
    world.cluster.spawn(datanode)?;
    world.stored.remove(&file);
    objects.set_legal_hold(object, Some(held), false).await?;
    objects.delete_version(object, held, None, false).await?;
    objects.delete_bucket(&bucket).await?;
    Ok(client.close().await?)
}
