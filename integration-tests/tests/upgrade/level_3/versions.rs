//! After the upgrade is finalized, released clients see the same data, and the locks and versions of 0.3.0 still apply.

use std::fs;

use anyhow::{Context, Result, ensure};
use integration_tests::{Release, TestCluster};

use super::{CONTENT, inventory};
use crate::archive::Archive;
use crate::inventory::{ClusterObserver, hash};
use crate::manifest::{ensure_unchanged, released};
use crate::object_gateway::S3Client;

/// Deletes each version of the bucket with object lock, which must fail if it has a retention or a legal hold.
async fn delete_locked_versions(s3: &S3Client) -> Result<()> {
    let mut statuses = Vec::new();
    for ((kind, name), version) in released(Release::V0_3)? {
        if kind == "version" && name.starts_with("/locked/") {
            let (path, id) = name.split_once("?versionId=").context("a version has no id")?;
            let headers = &version["headers"];
            let is_locked =
                headers["x-amz-object-lock-mode"].is_string() || headers["x-amz-object-lock-legal-hold"] == "ON";
            let response = s3.send("DELETE", path, &[("versionId", id)], b"").await?;
            ensure!(
                response.status == if is_locked { 403 } else { 204 },
                "{name}: {} {}",
                response.status,
                response.text()
            );
            statuses.push(response.status);
        }
    }
    ensure!(statuses.contains(&403) && statuses.contains(&204), "{statuses:?}");
    Ok(())
}

pub(crate) async fn overwrite_keeps_the_version(s3: &S3Client, path: &str) -> Result<()> {
    let before = s3.get(path, &[]).await?;
    let id = before.header("x-amz-version-id").context("the response has no version id")?;
    s3.put(path, b"new").await?;
    let kept = s3.get(path, &[("versionId", id)]).await?;
    ensure!(hash(&kept.body) == hash(&before.body), "version {id} of {path} has changed");
    Ok(())
}

async fn use_archived_buckets(cluster: &TestCluster, s3: &S3Client) -> Result<()> {
    overwrite_keeps_the_version(s3, "/versions/older").await?;
    delete_locked_versions(s3).await?;
    let upload = fs::read_to_string(cluster.root().join("aborted-upload"))?;
    let aborted = s3.send("DELETE", "/versions/aborted", &[("uploadId", upload.trim_end())], b"").await?;
    ensure!(aborted.status == 204, "the abort cannot be repeated: {}", aborted.text());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn versions_and_locks_of_0_3_still_apply() -> Result<()> {
    let archive = Archive::new(Release::V0_3, 134);
    let cluster = archive.open_finalized().await?;
    use_archived_buckets(&cluster, &archive.s3_client()?).await?;
    cluster.finish(&[]).await
}

async fn check_released_clients(release: Release, host: usize) -> Result<()> {
    let archive = Archive::new(Release::V0_3, host);
    let old = release.binary()?;
    let s3 = archive.s3_client()?;
    let mut cluster = archive.open_finalized().await?;
    cluster.stop("s3").await?;
    cluster.spawn_with("s3", &old, &[])?;
    ensure_unchanged(Release::V0_3, &CONTENT, inventory(&ClusterObserver::new(&cluster, &old), &s3).await?)?;
    overwrite_keeps_the_version(&s3, "/versions/returned").await?;

    cluster.stop("s3").await?;
    cluster.spawn("s3")?;
    use_archived_buckets(&cluster, &s3).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn finalized_cluster_keeps_versions_and_locks_beside_release() -> Result<()> {
    check_released_clients(Release::under_test()?.at_least(Release::V0_3), 114).await
}

/// A gateway of 0.3.0 predates the version ids of level 4.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn finalized_cluster_keeps_versions_and_locks_beside_0_3() -> Result<()> {
    check_released_clients(Release::V0_3, 141).await
}
