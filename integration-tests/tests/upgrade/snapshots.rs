//! Released mounts and gateways cannot damage snapshots or versions, even if they do not know them.

use std::fs;
use std::os::unix::fs::FileExt as _;

use anyhow::{Result, ensure};
use integration_tests::{
    ClusterOptions, Pattern, Release, TestCluster, TestMount, binary, no_mounts_here, skipped, until,
};

use crate::archive::Archive;

const VERSIONING: &[u8] = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_mounts_preserve_snapshots_beside_release() -> Result<()> {
    if skipped("released mounts beside snapshots", &[no_mounts_here()]) {
        return Ok(());
    }
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    cluster.ashlar(&["fs", "mkdir", "-p", "/data/sub"])?;
    cluster.shell("ASHLAR_CLIENT__USER__UID=0 ASHLAR_CLIENT__USER__GID=0 ashlar fs snapshot allow /data")?;
    let mount = TestMount::start_with(&cluster, &Release::under_test()?.binary()?, &[])?;
    let data = mount.path().join("data");
    let content = Pattern(1).bytes(0, 3 << 20);
    fs::write(data.join("sub/large"), &content)?;
    fs::write(data.join("small"), "text")?;
    cluster.ashlar(&["fs", "snapshot", "create", "/data", "one"])?;

    fs::File::options().write(true).open(data.join("sub/large"))?.write_all_at(b"changed", 4096)?;
    fs::rename(data.join("sub"), data.join("moved"))?;
    fs::remove_file(data.join("small"))?;
    ensure!(&fs::read(data.join("moved/large"))?[4096..4103] == b"changed" && fs::read_dir(&data)?.count() == 1);
    mount.finish().await?;
    ensure!(cluster.ashlar_raw(&["fs", "cat", "/data/.snapshot/one/sub/large"]).stdout == content);
    ensure!(cluster.ashlar(&["fs", "cat", "/data/.snapshot/one/small"])? == "text");
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_gateways_preserve_snapshots_and_versions_beside_release() -> Result<()> {
    let archive = Archive::new(Release::under_test()?, 120);
    let mut cluster = archive.open_finalized().await?;
    let s3 = archive.s3_client()?;
    for (query, body) in [(&[][..], &b""[..]), (&[("versioning", "")], VERSIONING)] {
        let response = s3.send("PUT", "/history", query, body).await?;
        ensure!(response.status == 200, "{query:?}: {}", response.text());
    }
    s3.put("/history/key", b"first").await?;
    cluster.shell(
        "export ASHLAR_CLIENT__USER__UID=0 ASHLAR_CLIENT__USER__GID=0; \
             ashlar fs snapshot allow /s3/history && ashlar fs snapshot create /s3/history one",
    )?;

    cluster.stop("s3").await?;
    cluster.spawn_with("s3", &archive.release.binary()?, &[])?;
    s3.put("/history/key", b"second").await?;

    cluster.stop("s3").await?;
    cluster.spawn("s3")?;
    ensure!(s3.get("/history/.snapshot/one/key", &[]).await?.text() == "first");
    let versions = s3.get("/history", &[("versions", "")]).await?.text();
    ensure!(versions.matches("<Version>").count() == 2, "{versions}");
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn versioning_and_snapshots_are_refused_below_level_3() -> Result<()> {
    const LOCK: &[u8] =
        b"<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>";
    const LIFECYCLE: &[u8] = b"<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/>\
        <Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>";
    let archive = Archive::new(Release::V0_2, 125);
    let cluster = archive.open(binary(), binary()).await?;
    let s3 = archive.s3_client()?;
    ensure!(s3.send("PUT", "/plain", &[], b"").await?.status == 200);
    for (setting, document) in [("versioning", VERSIONING), ("object-lock", LOCK), ("lifecycle", LIFECYCLE)] {
        let response = s3.send("PUT", "/plain", &[(setting, "")], document).await?;
        ensure!(response.status == 501 && response.text().contains("finalized"), "{setting}: {}", response.text());
    }
    s3.put("/plain/key", b"first").await?;
    s3.put("/plain/key", b"second").await?;
    let state = s3.get("/plain", &[("versioning", "")]).await?;
    let versions = s3.get("/plain", &[("versions", "")]).await?;
    ensure!(state.status == 200 && !state.text().contains("<Status>"), "{}", state.text());
    ensure!(versions.text().matches("<VersionId>null<").count() == 1, "{}", versions.text());
    ensure!(s3.get("/plain/key", &[("versionId", "null")]).await?.text() == "second");
    ensure!(s3.get("/plain/key", &[("versionId", "ver_7")]).await?.status == 404);
    let allowed =
        cluster.shell("ASHLAR_CLIENT__USER__UID=0 ASHLAR_CLIENT__USER__GID=0 ashlar fs snapshot allow /s3/plain");
    ensure!(allowed.as_ref().is_err_and(|error| error.to_string().contains("finalized")), "{allowed:?}");
    cluster.finish(&[]).await
}

async fn inspect_released_namenode(release: Release) -> Result<()> {
    let options =
        ClusterOptions { namenodes: 1, datanodes: 1, program: Some(release.binary()?), ..ClusterOptions::default() };
    let cluster = TestCluster::start(options.with("ASHLAR_NAMENODE__REPLICATION", "1")).await?;
    let has_no_snapshot_bytes = |space: String| space.split_whitespace().nth(2) == Some("0");
    until("df shows no snapshots", async || {
        Ok(cluster.ashlar(&["fs", "df", "--bytes"]).is_ok_and(has_no_snapshot_bytes))
    })
    .await?;
    until("the doctor finds nothing", async || Ok(cluster.ashlar(&["admin", "doctor"]).is_ok())).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_namenodes_count_as_having_no_snapshots_beside_release() -> Result<()> {
    inspect_released_namenode(Release::under_test()?).await
}

/// A namenode of 0.3.0 does not answer the queries of level 4 that `doctor` sends.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_namenodes_count_as_having_no_snapshots_beside_0_3() -> Result<()> {
    inspect_released_namenode(Release::V0_3).await
}
