//! Backups during a round, and their restores at its end.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};
use integration_tests::manual;

use crate::checks::{any_finding, apply_remedy, first_finding, items, settled};
use crate::operations::check_usable;
use crate::world::OperatorState;
use crate::{logins, margin, master_keys};

pub(crate) struct Backup {
    file: PathBuf,
    master_key: PathBuf,
    /// The paths of the files that existed at the time of the backup. Paths are never reused.
    paths: BTreeSet<String>,
}

pub(crate) fn take(world: &mut OperatorState) -> Result<()> {
    let file = world.cluster.root().join(format!("backup-{}", world.backups.len()));
    world.cluster.shell(&format!("ashlar admin backup {}", file.display()))?;
    let master_key = world.master_keys.current.clone();
    world.backups.push(Backup { file, master_key, paths: world.stored.keys().cloned().collect() });
    Ok(())
}

/// Replaces a permanent file, and takes a backup before the new one is coded. The first file is never replaced, so it
/// is in all backups.
pub(crate) async fn back_up(world: &mut OperatorState) -> Result<()> {
    let paths: Vec<String> = world.stored.keys().skip(1).cloned().collect();
    let old = world.rng.pick(&paths).context("no file to replace")?.clone();
    world.remove(&old)?;
    world.cluster.ashlar(&["admin", "job", "pause", "coding"])?;
    world.put_permanent()?;
    world.cluster.ashlar(&["admin", "job", "resume", "coding"])?;
    take(world)
}

/// Kills all namenodes and restores one: in half of the rounds from a new backup first, and always from an older one.
pub(crate) async fn restore(world: &mut OperatorState) -> Result<()> {
    world.feed.check_replay(&world.cluster).await?;
    let older = world.rng.roll(world.backups.len() as u64) as usize;
    let is_fresh = world.rng.roll(2) == 0;
    if is_fresh {
        take(world)?;
    }
    ["nn2", "nn3"].into_iter().try_for_each(|namenode| world.cluster.kill(namenode))?;
    if is_fresh {
        restore_from(world, world.backups.len() - 1).await.context("from a new backup")?;
    }
    restore_from(world, older).await.with_context(|| format!("from backup {older}"))
}

async fn restore_from(world: &mut OperatorState, index: usize) -> Result<()> {
    let Backup { file, master_key, paths } = &world.backups[index];
    world.stored.retain(|path, _| paths.contains(path));
    world.cluster.kill("nn1")?;
    master_keys::configure(&world.cluster.config("nn1"), std::slice::from_ref(master_key))?;
    fs::remove_dir_all(world.cluster.root().join("nn1"))?;
    world.cluster.shell(&format!("ashlar restore -c {} {}", world.cluster.config("nn1").display(), file.display()))?;
    world.cluster.spawn("nn1")?;
    let commands = first_finding(world, "safe-mode", "ashlar restore").await?;
    settled("check 5: the unchanged files of the backup are readable in safe mode", async || world.try_read_all())
        .await?;
    world.feed.check_expired(&world.cluster).await?;
    logins::check_sign_in(world).await?;
    margin::verify(world, world.replication - 1, &[]).await?;
    apply_remedy(world, "safe-mode", &commands).await?;

    // Files that were removed after the backup are back, without their blocks.
    let lines = world.admin(&["fsck", "--blocks"])?;
    let listed = items(&lines).iter().filter_map(|line| line["path"].as_str());
    let removed: BTreeSet<&str> =
        listed.filter(|path| path.starts_with('/') && !world.stored.contains_key(*path)).collect();
    removed.into_iter().try_for_each(|path| world.remove(path))?;
    world.cluster.ashlar(&["admin", "reclaim", "--yes"])?;
    any_finding(world, "restored", "from a backup of").await?;
    apply_remedy(world, "restored", &manual::commands("runbook.md", "Restored", &[])?).await?;
    check_usable(world).await?;
    logins::check_mount(world).await?;
    world.feed.check_replay(&world.cluster).await?;
    world.cluster.until_healthy().await.context("check 3: a restored cluster becomes healthy")
}
