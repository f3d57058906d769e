//! Checks of what cluster level 2 adds to the archive of 0.2.0: keys, containers, delegations and paused tasks.

use std::fs;

use anyhow::{Context, Result, ensure};
use integration_tests::{Release, TestCluster, TestMount, no_mounts_here, skipped, until};
use serde_json::Map;

use crate::archive::Archive;
use crate::inventory::{ClusterObserver, insert};
use crate::manifest::{Manifest, ensure_unchanged};

/// Client files in the archive, and the user for which each acts, if not for its own.
const CLIENT_FILES: [(&str, Option<&str>); 5] = [
    ("alice.toml", None),
    ("disabled.toml", None),
    ("revoked.toml", None),
    ("host.toml", Some("20001")),
    ("host.toml", Some("20005")),
];
/// Files in `/keys`, named by who may read them.
const PROTECTED_FILES: [&str; 3] = ["everybody", "alice", "root"];

/// Returns the files that each client key may read.
pub(crate) fn client_files(observer: &ClusterObserver<'_>) -> Result<Manifest> {
    let mut manifest = Manifest::new();
    for (file, uid) in CLIENT_FILES {
        let mut readable = Map::new();
        for name in PROTECTED_FILES {
            let mut command = observer.cluster.command_of(observer.program);
            command.env("ASHLAR_CONFIG", observer.cluster.root().join(file));
            if let Some(uid) = uid {
                command.env("ASHLAR_CLIENT__USER__UID", uid).env("ASHLAR_CLIENT__USER__GID", uid);
            }
            let output = command.args(["fs", "cat", &format!("/keys/{name}")]).output()?;
            readable.insert(name.to_owned(), output.status.success().into());
        }
        insert(&mut manifest, "client file", &format!("{file} as {}", uid.unwrap_or("its user")).into(), readable);
    }
    Ok(manifest)
}

/// Mounts as alice with deferred changes, and writes in the directory that her killed mount had delegated.
pub(crate) async fn write_through_delegation(observer: &ClusterObserver<'_>) -> Result<()> {
    if skipped("deferring changes in the released data", &[no_mounts_here()]) {
        return Ok(());
    }
    let key = observer.cluster.root().join("alice.toml");
    let arguments = ["--config", key.to_str().context("path is not UTF-8")?, "-o", "durability=fsync"];
    let mount = TestMount::start_with(observer.cluster, observer.program, &arguments)?;
    let directory = mount.path().join("delegated");
    fs::copy(directory.join("below/record"), directory.join("copy"))?;
    let read = |path| observer.run(&["fs", "cat", path]);
    ensure!(read("/delegated/copy")? == read("/delegated/below/record")?, "the copy differs");
    fs::remove_file(directory.join("copy"))?;
    mount.finish().await
}

/// Resumes the paused repair, which then copies a replica that the release stored.
pub(crate) async fn resume_repair(cluster: &TestCluster) -> Result<()> {
    cluster.ashlar(&["admin", "job", "resume", "repair"])?;
    until("every block has all its replicas", async || Ok(cluster.passes_fsck())).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn finalized_cluster_with_keys_serves_old_clients_beside_release() -> Result<()> {
    let archive = Archive::new(Release::V0_2, 107);
    let old = Release::under_test()?.at_least(Release::V0_2).binary()?;
    let mut cluster = archive.open_finalized().await?;
    cluster.stop("s3").await?;
    cluster.spawn_with("s3", &old, &[])?;

    let observer = ClusterObserver::new(&cluster, &old);
    let mut manifest = observer.files("/")?;
    manifest.extend(archive.s3_client()?.objects(&observer).await?);
    manifest.extend(observer.level_and_tasks()?);
    manifest.extend(client_files(&observer)?);
    let level = manifest.remove(&("setting".to_owned(), "level".to_owned())).context("the inventory has no level")?;
    ensure!(level["level"] == types::ClusterLevel::HIGHEST.get(), "{level}");
    ensure_unchanged(Release::V0_2, &["path", "bucket", "object", "client file", "paused task"], manifest)?;
    write_through_delegation(&observer).await?;
    observer.store_and_read("/new")?;
    archive.s3_client()?.put("/golden/new.txt", b"stored through the old gateway").await?;
    cluster.finish(&[]).await
}
