//! An episode in which a mount reads ahead across files.

use anyhow::{Context, Result};
use integration_tests::TestMount;
use integration_tests::thrasher::OldTree;

use crate::world::OperatorState;

/// The leader or a datanode is killed in the middle of a scan.
pub(crate) async fn scan_tree(world: &mut OperatorState) -> Result<()> {
    let root = world.new_path();
    let options = ["allow_other", "allow_other,durability=fsync"][world.rng.roll(2) as usize];
    let mount = TestMount::start(&world.cluster, &["-o", options])?;
    let client = world.cluster.client().await?;
    let tree = OldTree::create(&client, &root, mount.path(), &mut world.rng).await?;
    tree.start_scan().await.context("check 5: a scan reads the stored data")?;
    let victim = world.kill_leader_or_datanode().await?;
    let result = tree.finish_scan(&client, &mut world.rng).await;
    result.with_context(|| format!("check 5: a scan reads the stored data without {victim}"))?;
    world.cluster.spawn(&victim)?;
    client.close().await?;
    mount.finish().await?;
    world.remove(&root)
}
