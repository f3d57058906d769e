//! The mirrors, restores and incidents of 0.3.0 continue with this version.

use std::fs;

use anyhow::{Result, ensure};
use integration_tests::{ClusterOptions, Release, TestCluster, binary, until};

use super::stored_causes;
use crate::archive::Archive;
use crate::inventory::ClusterObserver;

/// Starts the second cluster of the archive. It stays at its level.
async fn start_standby(first: &TestCluster) -> Result<TestCluster> {
    let directory = first.root().join("standby");
    let mut standby = TestCluster::prepared(ClusterOptions::default(), |root| Ok(fs::rename(directory, root)?))?;
    standby.spawn("nn9")?;
    standby.spawn("dn9")?;
    let observer = ClusterObserver::new(&standby, binary());
    until("the datanode is alive", async || Ok(observer.json(&["admin", "status"])?["datanodes"]["alive"] == 1))
        .await?;
    Ok(standby)
}

/// Without `--force`, a mirror runs only if it recognizes the snapshots of its last run.
fn continue_mirror(from: &ClusterObserver<'_>, source: &str, to: &ClusterObserver<'_>, target: &str) -> Result<()> {
    let destination = format!("{}:{target}", to.cluster.root().join("client.toml").display());
    from.run(&["mirror", source, "--to", &destination, "--verify"])?;
    let original = from.run(&["fs", "cat", &format!("{source}/not-copied-yet")])?;
    let copy = to.run(&["fs", "cat", &format!("{target}/not-copied-yet")])?;
    ensure!(copy == original, "the copy in {target} differs");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mirrors_restores_and_incidents_of_0_3_continue() -> Result<()> {
    let cluster = Archive::new(Release::V0_3, 113).open_finalized().await?;
    let standby = start_standby(&cluster).await?;
    let first = ClusterObserver::new(&cluster, binary());
    let second = ClusterObserver::new(&standby, binary());
    ensure!(stored_causes(&second)? == ["restored"], "{:?}", stored_causes(&second)?);

    continue_mirror(&first, "/mirror/source", &second, "/target")?;
    continue_mirror(&second, "/source", &first, "/mirror/target")?;

    let read = |path| first.run(&["fs", "cat", path]);
    let preserved = read("/snap/inner/.snapshot/nested/file")?;
    ensure!(read("/snap/inner/file")? != preserved, "there is nothing to restore");
    first.run(&["fs", "snapshot", "restore", "/snap/inner", "nested", "--yes"])?;
    ensure!(read("/snap/inner/file")? == preserved, "the snapshot was not restored");

    first.run(&["admin", "acknowledge"])?;
    until("the incidents are cleared", async || Ok(stored_causes(&first)? == ["drained-volume"])).await?;
    standby.finish(&[]).await?;
    cluster.finish(&[]).await
}
