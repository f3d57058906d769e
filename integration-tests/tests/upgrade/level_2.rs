//! Checks of what cluster level 2 adds to the archive of 0.2.0: keys, containers, delegations, paused tasks and a backup.

use std::fs;

use anyhow::{Context, Result, ensure};
use integration_tests::{Cluster, Mounted, Release, binary, no_mounts_here, skipped, until};
use serde_json::{Map, Value};

use crate::archive::{Archive, DATANODES, NAMENODES, until_settled};
use crate::inventory::{Observer, insert};
use crate::manifest::{Manifest, compare, ensure_same, released};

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
/// The kinds of manifest entries that a restore must not change.
const RESTORED: [&str; 7] = ["path", "trash", "removed", "user", "access key", "client file", "paused task"];

/// Returns the cluster level, the paused tasks, and the files that each client key may read.
pub(crate) fn inventory(observer: &Observer<'_>) -> Result<Manifest> {
    let mut found = Manifest::new();
    let level = observer.json(&["admin", "upgrade", "status"])?["level"].take();
    insert(&mut found, "setting", &"level".into(), Map::from_iter([("level".to_owned(), level)]));
    for task in observer.json(&["admin", "job", "tasks"])?.as_array().context("a list")? {
        if let Value::Object(pause) = &task["pause"] {
            insert(&mut found, "paused task", &task["name"], pause.clone());
        }
    }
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
        insert(&mut found, "client file", &format!("{file} as {}", uid.unwrap_or("its user")).into(), readable);
    }
    Ok(found)
}

/// Reads every replica, because a reader hides a bad record of a container by taking another one.
pub(crate) fn verify_replicas(observer: &Observer<'_>) -> Result<()> {
    let report = String::from_utf8(observer.run(&["admin", "fsck", "--verify"])?)?;
    let damaged: Vec<&str> = report.lines().filter(|line| line.starts_with('/')).collect();
    ensure!(matches!(damaged[..], [only] if only.starts_with("/blocks/waits-for-repair:")), "{report}");
    Ok(())
}

/// Mounts as alice with deferred changes, and writes in the directory that her killed mount had delegated.
pub(crate) async fn write_through_delegation(observer: &Observer<'_>) -> Result<()> {
    if skipped("deferring changes in the released data", &[no_mounts_here()]) {
        return Ok(());
    }
    let key = observer.cluster.root().join("alice.toml");
    let arguments = ["--config", key.to_str().context("a plain name")?, "-o", "durability=fsync"];
    let mount = Mounted::start_with(observer.cluster, observer.program, &arguments)?;
    let directory = mount.path().join("delegated");
    fs::copy(directory.join("below/record"), directory.join("copy"))?;
    let read = |path| observer.run(&["fs", "cat", path]);
    ensure!(read("/delegated/copy")? == read("/delegated/below/record")?, "the copy differs");
    fs::remove_file(directory.join("copy"))?;
    mount.finish().await
}

/// Resumes the paused repair, which then copies a replica that the release stored.
pub(crate) async fn resume_repair(cluster: &Cluster) -> Result<()> {
    cluster.ashlar(&["admin", "job", "resume", "repair"])?;
    until("every block has all its replicas", async || Ok(cluster.is_whole())).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backup_of_0_2_is_restored() -> Result<()> {
    let mut cluster = Archive::new(Release::V0_2, 106).unpack(binary())?;
    let root = cluster.root();
    for name in NAMENODES {
        fs::remove_dir_all(root.join(name))?;
    }
    let mut restore = cluster.command();
    let restored = restore.args(["restore", "-c", "node-nn1.toml", "metadata.backup"]).current_dir(&root).output()?;
    ensure!(restored.status.success(), "{restored:?}");
    for name in ["nn1"].into_iter().chain(DATANODES) {
        cluster.spawn(name)?;
    }
    until_settled(&cluster).await?;

    let observer = Observer { cluster: &cluster, program: binary(), member: None };
    let mut found = observer.files()?;
    found.extend(observer.administration()?);
    found.extend(inventory(&observer)?);
    let mut wanted = released(Release::V0_2)?;
    for manifest in [&mut wanted, &mut found] {
        manifest.retain(|(what, _), _| RESTORED.contains(&what.as_str()));
    }
    ensure_same(&compare(wanted, &found))?;
    cluster.ashlar(&["admin", "safemode", "leave"])?;
    observer.store_and_read("/new")?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn finalized_cluster_with_keys_serves_clients_of_0_2() -> Result<()> {
    let (archive, old) = (Archive::new(Release::V0_2, 107), Release::V0_2.binary()?);
    let mut cluster = archive.open(binary(), binary()).await?;
    // The leader refuses until it has heard from every node.
    until("the upgrade is finalized", async || Ok(cluster.ashlar(&["admin", "upgrade", "finalize"]).is_ok())).await?;
    cluster.stop("s3").await?;
    cluster.spawn_with("s3", &old, &[])?;

    let observer = Observer { cluster: &cluster, program: &old, member: None };
    let mut found = observer.files()?;
    found.extend(archive.s3_client()?.objects(&observer).await?);
    found.extend(inventory(&observer)?);
    let level = found.remove(&("setting".to_owned(), "level".to_owned())).context("the inventory has the level")?;
    ensure!(level["level"] == types::ClusterLevel::HIGHEST.get(), "{level}");
    let mut wanted = released(Release::V0_2)?;
    wanted.retain(|(what, _), _| ["path", "bucket", "object", "client file", "paused task"].contains(&what.as_str()));
    ensure_same(&compare(wanted, &found))?;
    write_through_delegation(&observer).await?;
    observer.store_and_read("/new")?;
    archive.s3_client()?.put("/golden/new.txt", b"stored through the old gateway").await?;
    cluster.finish(&[]).await
}
