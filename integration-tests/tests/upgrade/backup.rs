//! The backup in the archive of a release is restored by this version, after all namenodes are lost.

use std::fs;

use anyhow::{Result, ensure};
use integration_tests::{Release, TestCluster, binary, until};

use crate::archive::{Archive, NAMENODES};
use crate::inventory::ClusterObserver;
use crate::level_3::stripes::read_coded_files;
use crate::manifest::{Manifest, compare, ensure_same, ensure_unchanged, released};
use crate::{level_2, level_3, level_4};

/// The kinds of manifest entries that no restore may change.
const RESTORED: [&str; 6] = ["path", "trash", "removed", "user", "access key", "paused task"];
/// Additional such kinds in the archives from 0.3.0 on.
const RESTORED_OF_0_3: [&str; 3] = ["bucket", "object", "upload"];
/// Directories of those archives with files that were not fully committed when the backup was taken.
const UNCOMMITTED: [&str; 2] = ["/hdfs", "/journal"];

async fn restore(archive: &Archive) -> Result<TestCluster> {
    let mut cluster = archive.unpack_with_peers(binary()).await?;
    let root = cluster.root();
    for name in NAMENODES {
        fs::remove_dir_all(root.join(name))?;
    }
    let mut restore = cluster.command();
    let restored = restore.args(["restore", "-c", "node-nn1.toml", "metadata.backup"]).current_dir(&root).output()?;
    ensure!(restored.status.success(), "{restored:?}");
    for name in ["nn1"].iter().chain(archive.datanodes) {
        cluster.spawn(name)?;
    }
    archive.until_settled(&cluster).await?;
    Ok(cluster)
}

fn inventory(observer: &ClusterObserver<'_>) -> Result<Manifest> {
    let mut actual = observer.files("/")?;
    actual.extend(observer.admin_state()?);
    actual.extend(observer.level_and_tasks()?);
    Ok(actual)
}

async fn write_and_finish(cluster: TestCluster) -> Result<()> {
    let observer = ClusterObserver::new(&cluster, binary());
    observer.run(&["admin", "safemode", "leave"])?;
    observer.store_and_read("/new")?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backup_of_0_2_is_restored() -> Result<()> {
    let cluster = restore(&Archive::new(Release::V0_2, 106)).await?;
    let observer = ClusterObserver::new(&cluster, binary());
    let mut actual = inventory(&observer)?;
    actual.extend(level_2::client_files(&observer)?);
    ensure_unchanged(Release::V0_2, &[&RESTORED[..], &["client file"]].concat(), actual)?;
    write_and_finish(cluster).await
}

/// Compares a restored cluster of 0.3.0 or later with its manifest. `task` was resumed and paused again after the backup.
async fn check_content(archive: &Archive, observer: &ClusterObserver<'_>, task: &str) -> Result<()> {
    let s3 = archive.s3_client()?;
    let mut actual = inventory(observer)?;
    actual.extend(s3.objects(observer).await?);
    actual.extend(level_3::inventory(observer, &s3).await?);

    // The usage of the root includes the uncommitted files.
    let has_changed = |kind: &str, name: &str| {
        name == "/" || UNCOMMITTED.iter().any(|top| name.starts_with(top)) || (kind, name) == ("paused task", task)
    };
    let kinds = [&RESTORED[..], &RESTORED_OF_0_3, &level_3::CONTENT].concat();
    let mut expected = released(archive.release)?;
    for manifest in [&mut expected, &mut actual] {
        manifest.retain(|(kind, name), _| kinds.contains(&kind.as_str()) && !has_changed(kind, name));
    }
    ensure_same(&compare(expected, &actual))?;
    observer.run(&["fs", "cat", "/journal/file"]).map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backup_of_0_3_is_restored() -> Result<()> {
    let archive = Archive::new(Release::V0_3, 111);
    let mut cluster = restore(&archive).await?;
    cluster.spawn("s3")?;
    check_content(&archive, &ClusterObserver::new(&cluster, binary()), "compaction").await?;
    write_and_finish(cluster).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backup_of_0_4_is_restored() -> Result<()> {
    let archive = Archive::new(Release::V0_4, 133);
    let mut cluster = restore(&archive).await?;
    cluster.spawn("s3")?;
    let observer = ClusterObserver::new(&cluster, binary());
    // The backup lacks the stripes of `/coded/late`. The margin is unknown until their descriptions have been read.
    until("the stripes are adopted", async || Ok(observer.json(&["admin", "status"])?["margin"].is_object())).await?;
    check_content(&archive, &observer, "coding").await?;
    ensure_unchanged(Release::V0_4, &level_4::CONTENT, level_4::content(&observer, &archive.s3_client()?).await?)?;

    observer.run(&["admin", "safemode", "leave"])?;
    observer.store_and_read("/secret/new")?;
    level_4::sign_on::renew_login(&observer)?;
    let events = level_4::feeds::read_from_saved_cursor(&observer);
    ensure!(events.as_ref().is_err_and(|error| error.to_string().contains("expired")), "{events:?}");

    for name in ["dn1", "dn2"] {
        cluster.stop(name).await?;
    }
    read_coded_files(Release::V0_4, &ClusterObserver::new(&cluster, binary()))?;
    cluster.finish(&[]).await
}
