//! Episodes in which a process or a disk fails.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use integration_tests::{FrozenDisk, Release, binary};

use crate::checks::{any_finding, apply_remedy, check_health_reports, first_finding};
use crate::world::OperatorState;
use crate::{coding, margin};

/// Kills, gracefully stops or suspends a datanode.
pub(crate) async fn lose_datanode(world: &mut OperatorState) -> Result<()> {
    let datanode = world.any_datanode();
    let fault = world.rng.roll(3);
    match fault {
        0 => world.cluster.kill(datanode)?,
        1 => world.cluster.stop(datanode).await?,
        _ => world.cluster.pause(datanode)?,
    }
    world.offline.insert(datanode);
    first_finding(world, "lost-datanode", &format!("({datanode})")).await?;
    check_health_reports(world).await?;
    world.offline.clear();
    if fault == 2 { world.cluster.resume(datanode) } else { world.cluster.spawn(datanode) }
}

pub(crate) async fn lose_namenode(world: &mut OperatorState) -> Result<()> {
    let namenode = ["nn1", "nn2", "nn3"][world.rng.roll(3) as usize];
    let address = world.cluster.address(namenode)?;
    world.cluster.kill(namenode)?;
    world.offline.insert(namenode);
    first_finding(world, "lost-namenode", &address).await?;
    check_health_reports(world).await?;
    world.offline.clear();
    world.cluster.spawn(namenode)
}

/// Fills a disk with unrelated files.
pub(crate) async fn fill_disk(world: &mut OperatorState) -> Result<()> {
    let datanode = world.any_datanode();
    // Replicas that are deleted meanwhile make room again.
    crate::checks::settled("the disk is full", async || {
        world.cluster.disk(datanode)?.fill(1 << 20)?;
        ensure!(world.admin(&["status"])?["health"] != "healthy", "check 1: status is healthy with a full disk");
        Ok(())
    })
    .await?;
    first_finding(world, "full-volume", &format!("({datanode})")).await?;
    check_health_reports(world).await?;
    world.cluster.disk(datanode)?.empty()
}

/// Exhausts the inodes of all disks but one.
pub(crate) async fn exhaust_inodes(world: &mut OperatorState) -> Result<()> {
    let victims = world.shuffled_datanodes().split_off(1);
    let directories: Vec<PathBuf> = victims.iter().map(|name| world.cluster.root().join(name).join("others")).collect();
    for directory in &directories {
        fs::create_dir(directory)?;
        (0..).map_while(|number: u32| File::create(directory.join(number.to_string())).ok()).for_each(drop);
    }
    check_health_reports(world).await?;
    first_finding(world, "stuck-disk", "no free inodes").await?;
    Ok(directories.iter().try_for_each(fs::remove_dir_all)?)
}

pub(crate) async fn freeze_disk(world: &mut OperatorState) -> Result<()> {
    let datanode = world.any_datanode();
    let _frozen = FrozenDisk::freeze(&world.cluster, datanode)?;
    first_finding(world, "stuck-disk", &format!("({datanode})")).await?;
    check_health_reports(world).await
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    LostDatanode,
    FrozenDisk,
    Maintenance,
    LostNamenode,
}

/// Two faults overlap. `doctor` must name both, and the margin that is left must be true.
pub(crate) async fn two_faults(world: &mut OperatorState) -> Result<()> {
    let mut datanodes = world.shuffled_datanodes();
    // The last fault costs no margin, so two replicas allow it as the second.
    let kinds = [Fault::LostDatanode, Fault::FrozenDisk, Fault::Maintenance, Fault::LostNamenode];
    let first = kinds[world.rng.roll(3) as usize];
    let second = if world.replication > 2 { kinds[world.rng.roll(4) as usize] } else { Fault::LostNamenode };
    let namenode = ["nn1", "nn2", "nn3"][world.rng.roll(3) as usize];
    let mut faults: Vec<(Fault, &'static str)> = [first, second]
        .into_iter()
        .map(|fault| (fault, if fault == Fault::LostNamenode { namenode } else { datanodes.remove(0) }))
        .collect();
    // A command that is sent to a degraded cluster would be refused.
    faults.sort_by_key(|(fault, _)| *fault != Fault::Maintenance);
    let context = format!("with {faults:?}");
    let mut frozen = Vec::new();
    let mut findings = Vec::new();
    for (fault, node) in faults.iter().copied() {
        match fault {
            Fault::LostDatanode => findings.push(("lost-datanode", format!("({node})"))),
            Fault::LostNamenode => findings.push(("lost-namenode", world.cluster.address(node)?)),
            Fault::FrozenDisk => {
                frozen.push(FrozenDisk::freeze(&world.cluster, node)?);
                findings.push(("stuck-disk", format!("({node})")));
                continue;
            }
            Fault::Maintenance => {
                drop(world.cluster.ashlar(&["admin", "maintenance", node, "--for", "1h", "--yes"])?)
            }
        }
        world.cluster.kill(node)?;
        world.offline.insert(node);
    }
    for (cause, subject) in findings {
        any_finding(world, cause, &subject).await.context(context.clone())?;
    }
    let faulty: Vec<_> = faults.iter().map(|(_, node)| *node).filter(|node| *node != namenode).collect();
    margin::verify(world, world.replication - 1 - faulty.len() as u64, &faulty).await.context(context)?;
    for node in std::mem::take(&mut world.offline) {
        world.cluster.spawn(node)?;
    }
    let mut in_maintenance = faults.iter().filter(|(fault, _)| *fault == Fault::Maintenance);
    in_maintenance.try_for_each(|(_, node)| world.cluster.ashlar(&["admin", "recommission", node]).map(drop))
}

pub(crate) async fn damage_replica(world: &mut OperatorState) -> Result<()> {
    // Coding could remove the damaged replicas before the scrub finds them.
    coding::pause(world).await?;
    let (path, datanode) = world.put_damaged()?;
    world.cluster.ashlar(&["admin", "scrub"])?;
    let commands = first_finding(world, "damaged-replicas", &format!("({datanode})")).await?;
    crate::checks::settled("the replicas are replaced", async || {
        world.cluster.ashlar(&["admin", "fsck", "--verify", &path])
    })
    .await?;
    apply_remedy(world, "damaged-replicas", &commands).await?;
    check_health_reports(world).await?;
    coding::resume(world)?;
    world.remove(&path)
}

/// A firewall that drops all packets to one port, until this is dropped.
struct BlockedPort;

impl Drop for BlockedPort {
    fn drop(&mut self) {
        let _ = Command::new("nft").arg("delete table inet thrasher").status();
    }
}

/// A datanode sends heartbeats, but accepts no connections.
pub(crate) async fn block_port(world: &mut OperatorState) -> Result<()> {
    // Change the firewall only in a private network namespace.
    if std::env::var_os("ASHLAR_ISOLATED").is_none() {
        return Ok(());
    }
    let datanode = world.any_datanode();
    let report = world.admin(&["report"])?;
    let entry = report["datanodes"].as_array().into_iter().flatten().find(|entry| entry["host"] == datanode);
    let (_, port) =
        entry.and_then(|entry| entry["address"].as_str()?.rsplit_once(':')).context("the datanode has no address")?;
    let rules = format!(
        "add table inet thrasher; add chain inet thrasher input {{ type filter hook input priority 0; }}; add rule inet thrasher input tcp dport {port} drop"
    );
    let _blocked = BlockedPort;
    ensure!(Command::new("nft").arg(rules).status()?.success(), "nft failed");
    world.offline.insert(datanode);
    first_finding(world, "blocked-connection", &format!("({datanode})")).await?;
    check_health_reports(world).await?;
    world.offline.clear();
    Ok(())
}

/// A datanode is started with a program that does not support the level of the cluster.
pub(crate) async fn old_program(world: &mut OperatorState) -> Result<()> {
    let datanode = world.any_datanode();
    let program = Release::NEWEST.binary()?;
    world.cluster.stop(datanode).await?;
    world.cluster.spawn_with(datanode, &program, &[])?;
    world.offline.insert(datanode);
    first_finding(world, "refused-datanode", &format!("({datanode})")).await?;
    check_health_reports(world).await?;
    world.offline.clear();
    world.cluster.kill(datanode)?;
    world.cluster.spawn(datanode)
}

/// A gateway is started with the `secrets.key` of another cluster.
pub(crate) async fn wrong_secrets_key(world: &mut OperatorState) -> Result<()> {
    let wrong = world.cluster.root().join("wrong.key").display().to_string();
    world.cluster.shell(&format!("umask 77; printf %064d 7 >{wrong}"))?;
    world.cluster.spawn_with("s3", binary(), &[("ASHLAR_S3__SECRETS_KEY", wrong)])?;
    first_finding(world, "broken-gateway", "secrets_key").await?;
    check_health_reports(world).await?;
    world.cluster.stop("s3").await?;
    world.cluster.spawn("s3")?;
    apply_remedy(world, "broken-gateway", &[]).await?;
    world.cluster.stop("s3").await
}
