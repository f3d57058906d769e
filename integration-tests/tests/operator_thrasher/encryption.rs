//! Episodes in which an operator manages encryption keys, and the key under which all other episodes write.

use std::path::PathBuf;
use std::slice;

use anyhow::{Context, Result, ensure};
use integration_tests::{Pattern, TestCluster};

use crate::checks::{any_finding, apply_remedy, check_health_reports, first_finding, items, settled};
use crate::master_keys;
use crate::world::OperatorState;

const ROOT_KEYS: [&str; 2] = ["first", "second"];
const NAMENODES: [&str; 3] = ["nn1", "nn2", "nn3"];

pub(crate) fn create_keys(cluster: &TestCluster) -> Result<()> {
    ROOT_KEYS.into_iter().try_for_each(|key| cluster.create_encryption_key(key))
}

/// Gives the root a new version of one of two keys, or on every third turn no key.
pub(crate) fn switch_root_key(cluster: &TestCluster, turn: u64) -> Result<()> {
    let Some(key) = ROOT_KEYS.get(turn as usize % 3) else {
        return cluster.ashlar(&["admin", "policy", "unset", "key", "--path", "/"]).map(drop);
    };
    cluster.ashlar(&["admin", "encryption", "rotate", key])?;
    cluster.create_encrypted_directory("/", key)
}

/// Stores an inline file and one with blocks in a new directory, and then gives it a new key. Returns both names.
fn create_directory(world: &mut OperatorState) -> Result<(String, String)> {
    let directory = world.new_path();
    let key = format!("key-{}", &directory[1..]);
    world.cluster.ashlar(&["fs", "mkdir", &directory])?;
    for length in [1000, 1_500_000] {
        let path = format!("{directory}/{length}");
        let content = Pattern(world.rng.next()).bytes(0, length).to_vec();
        world.put(&path, &content)?;
        world.stored.insert(path, content);
    }
    world.cluster.create_encryption_key(&key)?;
    world.cluster.create_encrypted_directory(&directory, &key)?;
    Ok((directory, key))
}

/// Existing files are rewritten under a new key while a node is lost. The key is then disabled and enabled.
pub(crate) async fn encrypt_and_disable(world: &mut OperatorState) -> Result<()> {
    let (directory, key) = create_directory(world)?;
    let victim = world.kill_leader_or_datanode().await?;
    settled("check 7: a rewrite ends", async || world.cluster.ashlar(&["fs", "encrypt", "-R", &directory])).await?;
    world.cluster.spawn(&victim)?;
    world.cluster.until_healthy().await?;
    world.try_read_all().context("check 5: a rewrite keeps the content")?;

    let uses = world.admin(&["encryption", "uses", &key])?;
    world.cluster.ashlar(&["admin", "encryption", "disable", &key])?;
    for path in world.stored.keys().filter(|path| path.starts_with(&format!("{directory}/"))) {
        ensure!(items(&uses).iter().any(|usage| usage["path"] == **path), "check 12: {path} is not in {uses}");
        let output = world.cluster.ashlar_raw(&["fs", "cat", path]);
        let is_refused = output.stdout.is_empty() && String::from_utf8_lossy(&output.stderr).contains(&key);
        ensure!(is_refused, "check 12: {path} is refused under the disabled key {key}: {}", output.status);
    }
    any_finding(world, "disabled-key", &key).await?;
    apply_remedy(world, "disabled-key", &[format!("ashlar admin encryption enable {key}")]).await?;
    world.try_read_all().context("check 5: an enabled key decrypts again")?;
    world.remove(&directory)
}

/// The first version of a key is retired while a node is lost, the namenodes are purged, and the key is destroyed.
pub(crate) async fn retire_and_destroy(world: &mut OperatorState) -> Result<()> {
    let (directory, key) = create_directory(world)?;
    world.cluster.ashlar(&["fs", "encrypt", "-R", &directory])?;
    world.cluster.ashlar(&["admin", "encryption", "rotate", &key])?;
    let retire = ["admin", "encryption", "retire", &key, "--below", "2"];
    ensure!(world.cluster.ashlar(&retire).is_err(), "check 6: a version that files need is not retired");
    let victim = world.kill_leader_or_datanode().await?;
    let rewrite = ["fs", "encrypt", "-R", "--keep-keys", &directory];
    settled("check 7: a rewrite ends", async || world.cluster.ashlar(&rewrite)).await?;
    settled("check 12: an unused version is retired", async || world.cluster.ashlar(&retire)).await?;
    world.cluster.spawn(&victim)?;
    world.cluster.until_healthy().await?;
    world.cluster.ashlar(&["admin", "purge-state"])?;
    world.try_read_all().context("check 5: a retirement and a purge keep the content")?;

    world.cluster.ashlar(&["admin", "encryption", "disable", &key])?;
    world.cluster.ashlar(&["admin", "encryption", "destroy", &key, "--yes"])?;
    for path in world.stored.keys().filter(|path| path.starts_with(&format!("{directory}/"))) {
        let output = world.cluster.ashlar_raw(&["fs", "cat", path]);
        ensure!(!output.status.success() && output.stdout.is_empty(), "check 12: {path} is erased with its key");
    }
    world.remove(&directory)
}

async fn restart_with(world: &mut OperatorState, namenode: &str, keys: &[PathBuf]) -> Result<()> {
    master_keys::configure(&world.cluster.config(namenode), keys)?;
    world.cluster.stop(namenode).await?;
    world.cluster.spawn(namenode)
}

/// All named keys are rewrapped with a new master key, and a namenode without the old one leads.
pub(crate) async fn replace_master_key(world: &mut OperatorState) -> Result<()> {
    let new_key = world.master_keys.create()?;
    let keys = [world.master_keys.current.clone(), new_key.clone()];
    if world.rng.roll(2) == 0 {
        NAMENODES.iter().try_for_each(|namenode| master_keys::configure(&world.cluster.config(namenode), &keys))?;
        world.cluster.ashlar(&["admin", "encryption", "rewrap", "--reload"])?;
    } else {
        for namenode in NAMENODES {
            restart_with(world, namenode, &keys).await?;
            world.cluster.until_healthy().await?;
        }
        world.cluster.ashlar(&["admin", "encryption", "rewrap"])?;
    }
    let namenode = NAMENODES[world.rng.roll(3) as usize];
    restart_with(world, namenode, slice::from_ref(&new_key)).await?;
    world.master_keys.current = new_key;
    world.cluster.lead(namenode).await?;
    world.try_read_all().context("check 12: the new master key suffices after a rewrap")
}

/// A namenode is started with another master key than the others, and the leader is lost.
pub(crate) async fn wrong_master_key(world: &mut OperatorState) -> Result<()> {
    let namenode = NAMENODES[world.rng.roll(3) as usize];
    let wrong_key = world.master_keys.create()?;
    restart_with(world, namenode, &[wrong_key]).await?;
    first_finding(world, "unavailable-key", ROOT_KEYS[0]).await?;
    let leader = settled("check 12: a namenode with the keys leads", async || {
        let leader = world.cluster.leader().await?;
        ensure!(leader != namenode, "{namenode} leads");
        Ok(leader)
    })
    .await?;
    check_health_reports(world).await?;
    world.coverage.sample().await;
    world.cluster.kill(&leader)?;
    settled("check 12: files are readable while a namenode has their keys", async || world.try_read_all()).await?;
    world.cluster.spawn(&leader)?;
    let right_key = world.master_keys.current.clone();
    restart_with(world, namenode, &[right_key]).await?;
    apply_remedy(world, "unavailable-key", &[]).await
}
