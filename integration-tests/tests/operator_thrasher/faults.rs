//! Episodes in which a process or a disk fails.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};

use crate::checks::{cure, first_finding, statements_hold};
use crate::world::World;

/// A datanode is killed, stopped in order, or frozen.
pub(crate) async fn lose_datanode(world: &mut World) -> Result<()> {
    let (datanode, way) = (world.any_datanode(), world.rng.roll(3));
    match way {
        0 => world.cluster.kill(datanode)?,
        1 => world.cluster.stop(datanode).await?,
        _ => world.cluster.pause(datanode)?,
    }
    world.out.insert(datanode);
    first_finding(world, "lost-datanode", &format!("({datanode})")).await?;
    statements_hold(world).await?;
    world.out.clear();
    if way == 2 { world.cluster.resume(datanode) } else { world.cluster.spawn(datanode) }
}

pub(crate) async fn lose_namenode(world: &mut World) -> Result<()> {
    let namenode = ["nn1", "nn2", "nn3"][world.rng.roll(3) as usize];
    let address = world.cluster.address(namenode)?;
    world.cluster.kill(namenode)?;
    world.out.insert(namenode);
    first_finding(world, "lost-namenode", &address).await?;
    statements_hold(world).await?;
    world.out.clear();
    world.cluster.spawn(namenode)
}

/// Other files take the space of a disk.
pub(crate) async fn fill_disk(world: &mut World) -> Result<()> {
    let datanode = world.any_datanode();
    // Replicas that are deleted meanwhile make room again.
    crate::checks::settled("the disk is full", async || {
        world.cluster.disk(datanode)?.fill(1 << 20)?;
        ensure!(world.admin(&["status"])?["health"] != "healthy", "check 1: a disk is full");
        Ok(())
    })
    .await?;
    first_finding(world, "full-volume", &format!("({datanode})")).await?;
    statements_hold(world).await?;
    world.cluster.disk(datanode)?.empty()
}

/// Other files take the inodes of all disks but one.
pub(crate) async fn exhaust_inodes(world: &mut World) -> Result<()> {
    let victims = world.shuffled_datanodes().split_off(1);
    let directories: Vec<PathBuf> = victims.iter().map(|name| world.cluster.root().join(name).join("others")).collect();
    for directory in &directories {
        fs::create_dir(directory)?;
        (0..).map_while(|number: u32| File::create(directory.join(number.to_string())).ok()).for_each(drop);
    }
    statements_hold(world).await?;
    first_finding(world, "stuck-disk", "no free inodes").await?;
    Ok(directories.iter().try_for_each(fs::remove_dir_all)?)
}

/// A file system on which all writes hang, until this is dropped.
struct FrozenDisk(PathBuf);

impl Drop for FrozenDisk {
    fn drop(&mut self) {
        let _ = Command::new("fsfreeze").arg("--unfreeze").arg(&self.0).status();
    }
}

pub(crate) async fn freeze_disk(world: &mut World) -> Result<()> {
    let datanode = world.any_datanode();
    let frozen = FrozenDisk(world.cluster.root().join(datanode));
    ensure!(Command::new("fsfreeze").arg("--freeze").arg(&frozen.0).status()?.success(), "fsfreeze failed");
    first_finding(world, "stuck-disk", &format!("({datanode})")).await?;
    statements_hold(world).await
}

pub(crate) async fn damage_replica(world: &mut World) -> Result<()> {
    let (path, datanode) = world.put_damaged()?;
    world.cluster.ashlar(&["admin", "scrub"])?;
    let commands = first_finding(world, "damaged-replicas", &format!("({datanode})")).await?;
    crate::checks::settled("the replicas are replaced", async || {
        world.cluster.ashlar(&["admin", "fsck", "--verify", &path])
    })
    .await?;
    cure(world, "damaged-replicas", &commands).await?;
    statements_hold(world).await?;
    world.remove(&path)
}
