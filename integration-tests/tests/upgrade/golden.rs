//! The archived cluster of each release, opened by this version: alone, and with half of the nodes still running the released
//! program.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use integration_tests::{Release, TestCluster, TestMount, binary, no_mounts_here, skipped};
use serde_json::Value;

use crate::archive::{Archive, NAMENODES};
use crate::inventory::ClusterObserver;
use crate::level_4::notifications::{BACKLOG, deliver_backlogs};
use crate::manifest::{Manifest, compare, ensure_same, lines, released};
use crate::web_routes::routes;
use crate::{hdfs, level_2, level_3, level_4, rows};

async fn full_inventory(archive: &Archive, cluster: &TestCluster, program: &Path) -> Result<Manifest> {
    let observer = ClusterObserver::new(cluster, program);
    let client = archive.s3_client()?;
    let mut manifest = observer.files("/")?;
    if archive.release.level >= 2 {
        // These archives have no audit log for the routes of nn1 to show. The leader logs the requests that it denies.
        cluster.lead("nn1").await?;
        archive.until_settled(cluster).await?;
        let mut denied = cluster.command_of(program);
        denied.env("ASHLAR_CLIENT__USER__UID", "20001").env("ASHLAR_CLIENT__USER__GID", "20001");
        let denied = denied.args(["fs", "chmod", "777", "/"]).output()?;
        ensure!(!denied.status.success(), "an ordinary user has changed the root directory");
        manifest.extend(observer.level_and_tasks()?);
    }
    manifest.extend(observer.admin_state()?);
    manifest.extend(client.objects(&observer).await?);
    manifest.extend(observer.outputs(archive.release)?);
    manifest.extend(routes(archive.http_servers(cluster)?, &client.access_key, &client.secret_key).await?);
    if archive.release == Release::V0_2 {
        manifest.extend(level_2::client_files(&observer)?);
    }
    if archive.release.level >= 3 {
        manifest.extend(level_3::inventory(&observer, &client).await?);
        manifest.extend(hdfs::inventory(archive, &observer).await?);
        level_3::remove_unstable(&mut manifest);
    }
    if archive.release == Release::V0_4 {
        manifest.extend(level_4::inventory(archive, &observer).await?);
    }
    Ok(manifest)
}

/// Opens an archive with a mix of two binaries, and compares the view of each binary and of each namenode with the
/// manifest.
async fn check_archive(archive: &Archive, first: &Path, second: &Path) -> Result<()> {
    let mut cluster = archive.open(first, second).await?;
    let mut expected = released(archive.release)?;
    expected.retain(|(kind, _), _| kind != BACKLOG);
    let mut differences = Vec::new();
    let programs = if first == second { vec![first] } else { vec![first, second] };
    for program in &programs {
        let manifest = full_inventory(archive, &cluster, program).await?;
        differences
            .extend(compare(expected.clone(), &manifest).iter().map(|line| format!("{}: {line}", program.display())));
    }
    // The third namenode starts with only its log, and must reach the same state by replaying it.
    let mut names = expected;
    names.retain(|(kind, _), _| kind == "path");
    for entry in names.values_mut().filter_map(Value::as_object_mut) {
        entry.retain(|key, _| !["xattrs", "access", "sha256"].contains(&key.as_str()));
    }
    for (name, index) in NAMENODES.into_iter().zip(0..) {
        let member = archive.namenode(index);
        let manifest = ClusterObserver { cluster: &cluster, program: first, member: Some(&member) }.names("/")?;
        differences.extend(compare(names.clone(), &manifest).into_iter().map(|line| format!("{name}: {line}")));
    }
    ensure_same(&differences)?;
    for program in programs {
        let observer = ClusterObserver::new(&cluster, program);
        match archive.release {
            Release::V0_1 => resume_abandoned_files(&observer).await?,
            Release::V0_2 => {
                observer.verify_replicas(&["/blocks/waits-for-repair"])?;
                level_2::write_through_delegation(&observer).await?;
            }
            Release::V0_4 => level_4::verify_storage(&observer).await?,
            _ => observer.verify_replicas(&[])?,
        }
        observer.store_and_read("/new")?;
    }
    if archive.release == Release::V0_2 {
        level_2::resume_repair(&cluster).await?;
    }
    archive.s3_client()?.put(&format!("/{}/new.txt", archive.bucket), b"stored through the gateway").await?;
    if archive.release == Release::V0_4 {
        level_4::resume(archive, &mut cluster, first, second).await?;
    }
    rows::check_equal_on_all_namenodes(&mut cluster, &NAMENODES).await?;
    cluster.finish(&[]).await
}

/// Checks that the locks of former clients still hold, and that a file left open can be recovered.
async fn resume_abandoned_files(observer: &ClusterObserver<'_>) -> Result<()> {
    if !skipped("mounting the released data", &[no_mounts_here()]) {
        let mount = TestMount::start_with(observer.cluster, observer.program, &[])?;
        let locked = mount.path().join("posix/locked");
        let lock =
            Command::new("flock").args(["--nonblock", "--conflict-exit-code", "9"]).arg(locked).arg("true").status()?;
        ensure!(lock.code() == Some(9), "the lock on /posix/locked: {lock}");
        let content = std::fs::read(mount.path().join("posix/holes"))?;
        ensure!(content == observer.run(&["fs", "cat", "/posix/holes"])?, "/posix/holes differs on a mount");
        mount.finish().await?;
    }
    observer.run(&["fs", "recover", "-f", "/blocks/being-written"]).map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_of_0_1_is_unchanged() -> Result<()> {
    check_archive(&Archive::new(Release::V0_1, 101), binary(), binary()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_of_0_2_is_unchanged() -> Result<()> {
    check_archive(&Archive::new(Release::V0_2, 102), binary(), binary()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_of_0_3_is_unchanged() -> Result<()> {
    check_archive(&Archive::new(Release::V0_3, 103), binary(), binary()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_of_0_4_is_unchanged() -> Result<()> {
    check_archive(&Archive::new(Release::V0_4, 130), binary(), binary()).await
}

async fn check_mixed_clusters(release: Release, host: usize) -> Result<()> {
    let released = release.binary()?;
    check_archive(&Archive::new(release, host), binary(), &released).await.context("most nodes run this version")?;
    check_archive(&Archive::new(release, host), &released, binary()).await.context("most nodes run the release")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mixed_cluster_shows_the_same_data_beside_release() -> Result<()> {
    check_mixed_clusters(Release::under_test()?, 104).await
}

/// Only a namenode of level 3 diverges if this version applies a rule of level 4 too early.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mixed_cluster_shows_the_same_data_beside_0_3() -> Result<()> {
    check_mixed_clusters(Release::V0_3, 140).await
}

/// Writes `manifest.jsonl` of the newest release, with the program of that release.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "it is run when a release is added"]
async fn write_the_manifest() -> Result<()> {
    let newest = Release::NEWEST;
    let archive = Archive::new(newest, 105);
    let program = newest.binary()?;
    let cluster = archive.open(&program, &program).await?;
    let mut manifest = full_inventory(&archive, &cluster, &program).await?;
    manifest.extend(deliver_backlogs(&archive, &ClusterObserver::new(&cluster, &program)).await?);
    std::fs::write(newest.file("manifest.jsonl"), lines(&manifest)?)?;
    cluster.finish(&[]).await
}
