//! Versions on the command line and on the web page, and in the restore of a snapshot.

use anyhow::{Context, Result, ensure};
use client::Path;
use client::objects::Versioning;
use integration_tests::TestCluster;
use serde_json::Value;

use crate::snapshots::{check_refused, start};
use crate::web::Browser;

/// Starts a cluster in which `data/dir/report` was written twice. Returns the ids, newest first. The older one is under legal hold.
async fn with_versions() -> Result<(TestCluster, Vec<String>)> {
    let cluster = start().await?;
    let objects = cluster.client().await?.objects();
    objects.create_bucket("data", &Path::parse(b"/data")?, 0o755).await?;
    for versioning in [Versioning::Enabled, Versioning::Locking { default: None }] {
        objects.set_versioning("data", versioning).await?;
    }
    cluster.shell("printf first | ashlar object put - data/dir/report")?;
    objects.set_legal_hold(("data", b"dir/report"), None, true).await?;
    cluster.shell("printf second | ashlar object put - data/dir/report")?;
    let ids = listing(&cluster)?.iter().filter_map(|line| line["version_id"].as_str().map(str::to_owned)).collect();
    Ok((cluster, ids))
}

fn listing(cluster: &TestCluster) -> Result<Vec<Value>> {
    Ok(serde_json::from_str(&cluster.ashlar(&["object", "ls", "--versions", "--json", "data/dir/"])?)?)
}

fn current(cluster: &TestCluster) -> Result<String> {
    cluster.ashlar(&["object", "get", "data/dir/report", "-"])
}

#[tokio::test(flavor = "multi_thread")]
async fn command_lists_reads_and_restores_versions() -> Result<()> {
    let (cluster, ids) = with_versions().await?;
    let first = &ids[1];
    ensure!(cluster.shell(&format!("ashlar object get --version-id {first} data/dir/report -"))? == "first");
    ensure!(cluster.shell(&format!("ashlar object stat --version-id {first} data/dir/report"))?.contains("legal hold"));
    cluster.shell("ashlar object rm data/dir/report")?;
    let lines = listing(&cluster)?;
    ensure!(
        lines[0]["delete_marker"] == true && lines[0]["latest"] == true && lines[2]["legal_hold"] == true,
        "{lines:?}"
    );
    ensure!(cluster.ashlar(&["object", "ls", "-r", "--versions", "data"])?.contains("[legal hold]  dir/report"));
    let marker = lines[0]["version_id"].as_str().context("an id")?;
    check_refused(&cluster, &format!("ashlar object restore --version-id {marker} data/dir/report"), "delete marker")?;
    check_refused(&cluster, "ashlar object restore data/dir/rep", "no earlier version")?;
    check_refused(&cluster, "ashlar object get --version-id 17 data/dir/report -", "expected an id")?;

    cluster.shell("ashlar object restore data/dir/report")?;
    ensure!(current(&cluster)? == "second");
    cluster.shell(&format!("ashlar object restore --version-id {first} data/dir/report"))?;
    ensure!(current(&cluster)? == "first" && listing(&cluster)?.len() == 5);
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn web_page_lists_reads_and_restores_versions() -> Result<()> {
    let (cluster, ids) = with_versions().await?;
    cluster.shell("printf x | ashlar object put - 'data/<b>' && ashlar object rm data/dir/report")?;
    let key: Value = serde_json::from_str(&cluster.ashlar(&["admin", "key", "create", "--user", "0", "--json"])?)?;
    let browser = Browser::sign_in(cluster.web_address("nn1")?, &key).await?;
    ensure!(browser.get("/files/data").await?.text().contains("href=\"/versions/data\""));
    let page = browser.get("/versions/data").await?.text();
    ensure!(page.contains("legal hold") && page.contains("delete marker") && !page.contains("<b>"), "{page}");
    let version = format!("key=dir%2Freport&version={}", ids[1]);
    ensure!(browser.get(&format!("/download-version/data?{version}")).await?.text() == "first");
    for (path, status) in [
        ("/download-version/data?key=dir%2Freport&version=x", 400),
        ("/download-version/data?key=x&version=null", 404),
        ("/versions/elsewhere", 404),
    ] {
        ensure!(browser.get(path).await?.status == status, "{path}");
    }
    ensure!(browser.submit("/versions/data", &format!("form_token=0&{version}")).await?.status == 403);
    ensure!(
        browser.submit("/versions/data", &format!("form_token={}&{version}", browser.token().await?)).await?.status
            == 303
    );
    ensure!(current(&cluster)? == "first");
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_of_a_snapshot_adds_versions_and_markers() -> Result<()> {
    let (cluster, ids) = with_versions().await?;
    cluster.shell("ashlar fs snapshot create /data kept && printf third | ashlar object put - data/dir/report")?;
    cluster
        .shell("printf new | ashlar object put - data/dir/more/added && ashlar fs snapshot restore --yes /data kept")?;
    let lines: Vec<Value> =
        serde_json::from_str(&cluster.ashlar(&["object", "ls", "-r", "--versions", "--json", "data/dir/"])?)?;
    let shape: Vec<_> = lines
        .iter()
        .map(|line| (line["key"].as_str().unwrap_or_default(), line["length"].as_u64().unwrap_or(9)))
        .collect();
    let report = |length| ("dir/report", length);
    ensure!(
        shape == [("dir/more/added", 0), ("dir/more/added", 3), report(6), report(5), report(6), report(5)],
        "{lines:#?}"
    );
    ensure!(current(&cluster)? == "second" && lines[4]["version_id"] == ids[0] && lines[2]["version_id"] != "null");

    cluster.shell("ashlar fs snapshot restore --yes /data --latest before-restore")?;
    ensure!(current(&cluster)? == "third" && cluster.ashlar(&["object", "get", "data/dir/more/added", "-"])? == "new");
    cluster.ashlar(&["admin", "fsck"])?;
    cluster.finish(&[]).await
}
