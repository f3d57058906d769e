//! The mirrors, restores and incidents of 0.3.0 continue with this version.

use std::fs;

use anyhow::{Result, ensure};
use client::objects::CUSTOMER_KEY_MARK;
use client::{CreateOptions, Path, XattrMode};
use integration_tests::{ClusterOptions, Release, TestCluster, binary, random_marker, until};

use super::stored_causes;
use crate::archive::Archive;
use crate::inventory::ClusterObserver;

/// Starts the second cluster of the archive. It stays at its level.
pub(crate) async fn start_standby(
    first: &TestCluster,
    program: &std::path::Path,
    datanodes: &[&str],
) -> Result<TestCluster> {
    let directory = first.root().join("standby");
    let options = ClusterOptions { program: Some(program.to_owned()), ..ClusterOptions::default() };
    let mut standby = TestCluster::prepared(options, |root| Ok(fs::rename(directory, root)?))?;
    standby.spawn("nn9")?;
    datanodes.iter().try_for_each(|name| standby.spawn(name))?;
    let observer = ClusterObserver::new(&standby, binary());
    until("the datanodes are alive", async || {
        Ok(observer.json(&["admin", "status"])?["datanodes"]["alive"] == datanodes.len())
    })
    .await?;
    Ok(standby)
}

/// Without `--force`, a mirror runs only if it recognizes the snapshots of its last run.
pub(crate) fn continue_mirror(
    from: &ClusterObserver<'_>,
    source: &str,
    to: &ClusterObserver<'_>,
    target: &str,
    options: &[&str],
) -> Result<()> {
    let destination = format!("{}:{target}", to.cluster.root().join("client.toml").display());
    from.run(&[&["mirror", source, "--to", &destination, "--verify"], options].concat())?;
    let original = from.run(&["fs", "cat", &format!("{source}/not-copied-yet")])?;
    let copy = to.run(&["fs", "cat", &format!("{target}/not-copied-yet")])?;
    ensure!(copy == original, "the copy in {target} differs");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mirrors_restores_and_incidents_of_0_3_continue() -> Result<()> {
    let cluster = Archive::new(Release::V0_3, 113).open_finalized().await?;
    let standby = start_standby(&cluster, binary(), &["dn9"]).await?;
    let first = ClusterObserver::new(&cluster, binary());
    let second = ClusterObserver::new(&standby, binary());
    ensure!(stored_causes(&second)? == ["restored"], "{:?}", stored_causes(&second)?);

    continue_mirror(&first, "/mirror/source", &second, "/target", &[])?;
    continue_mirror(&second, "/source", &first, "/mirror/target", &[])?;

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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn encrypted_files_are_mirrored_only_on_request_beside_0_3() -> Result<()> {
    let options = ClusterOptions { namenodes: 1, datanodes: 1, superuser: true, ..ClusterOptions::default() }
        .with("ASHLAR_NAMENODE__REPLICATION", "1");
    let source = TestCluster::start(ClusterOptions { master_key: true, ..options.clone() }).await?;
    let target = TestCluster::start(ClusterOptions { program: Some(Release::V0_3.binary()?), ..options }).await?;
    let round = format!("ashlar mirror /data --to {}:/data --verify", target.root().join("client.toml").display());
    let fails_with = |line: &str, message| source.shell(line).is_err_and(|error| error.to_string().contains(message));
    let marker = random_marker();
    source.create_encryption_key("sales")?;
    source.create_encrypted_directory("/data/sub", "sales")?;
    source.shell(&format!("echo {marker} | ashlar fs put - /data/sub/file"))?;

    ensure!(fails_with(&round, "no encryption key sales") && target.files_containing(&marker)?.is_empty());
    let round = format!("{round} --allow-plaintext");
    source.shell(&round)?;
    ensure!(!target.files_containing(&marker)?.is_empty());

    let client = source.client().await?.verbatim();
    let object = client.put(Path::parse(b"/data/object")?, "ciphertext".into(), CreateOptions::default()).await?;
    client.set_xattr(object.inode, CUSTOMER_KEY_MARK, b"salts", XattrMode::Any).await?;
    ensure!(fails_with(&round, "it has a customer key") && target.ashlar(&["fs", "stat", "/data/object"]).is_err());
    target.finish(&[]).await?;
    source.finish(&[]).await
}
