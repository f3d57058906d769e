//! The owner of a removed file can restore it until it expires.

use anyhow::{Context, Result, ensure};
use integration_tests::{ClusterOptions, TestCluster, until};
use serde_json::Value;

fn trash(cluster: &TestCluster) -> Result<Vec<Value>> {
    let items: Value = serde_json::from_str(&cluster.ashlar(&["fs", "trash", "ls", "--json"])?)?;
    Ok(items.as_array().context("expected an array")?.clone())
}

fn check_refused(cluster: &TestCluster, arguments: &[&str], reason: &str) -> Result<()> {
    let output = cluster.ashlar_raw(arguments);
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.code() == Some(1) && stderr.contains(reason), "{arguments:?} printed {stderr:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_preserves_content_and_attributes() -> Result<()> {
    let mut cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, superuser: true, ..ClusterOptions::default() })
            .await?;
    let file = cluster.root().join("local");
    let content: Vec<u8> = (0..3_u32 << 20).map(|index| (index % 251) as u8).collect();
    std::fs::write(&file, &content)?;
    let local_path = file.to_str().expect("path is UTF-8");
    cluster.ashlar(&["fs", "mkdir", "-p", "/a/b"])?;
    cluster.ashlar(&["fs", "put", local_path, "/a/b/f"])?;
    let before = cluster.ashlar(&["fs", "stat", "--json", "/a/b/f"])?;
    cluster.ashlar(&["fs", "rm", "-r", "/a"])?;
    ensure!(cluster.ashlar(&["fs", "ls", "/"])? == "");
    let items = trash(&cluster)?;
    ensure!(items.len() == 1 && items[0]["path"] == "/a" && items[0]["bytes"] == content.len(), "{items:?}");

    // The trash survives a restart of the namenode.
    cluster.kill("nn1")?;
    cluster.spawn("nn1")?;
    cluster.until_healthy().await?;
    cluster.ashlar(&["fs", "mkdir", "/a"])?;
    check_refused(&cluster, &["fs", "trash", "restore", "/a"], "/a already exists")?;
    check_refused(&cluster, &["fs", "trash", "restore", "/b"], "the trash has no item from this path")?;
    check_refused(&cluster, &["fs", "trash", "restore", "999999"], "there is no trash_999999")?;
    check_refused(&cluster, &["fs", "trash", "restore", "--to", "/x/y", "/a"], "/x: no such file")?;
    cluster.ashlar(&["fs", "rm", "-r", "--skip-trash", "/a"])?;
    cluster.ashlar(&["fs", "trash", "restore", "/a"])?;
    ensure!(trash(&cluster)?.is_empty());
    ensure!(cluster.ashlar(&["fs", "stat", "--json", "/a/b"])?.contains("\"files\":1"));
    let download_path = cluster.root().join("fetched");
    cluster.ashlar(&["fs", "get", "/a/b/f", download_path.to_str().expect("path is UTF-8")])?;
    ensure!(std::fs::read(download_path)? == content, "the bytes differ");
    let after = cluster.ashlar(&["fs", "stat", "--json", "/a/b/f"])?;
    ensure!(after == before, "the attributes differ: {before} and {after}");

    cluster.ashlar(&["fs", "rm", "/a/b/f"])?;
    let item = trash(&cluster)?[0]["item"].to_string();
    cluster.ashlar(&["fs", "trash", "restore", "--to", "/new/place", "-p", &item])?;
    cluster.ashlar(&["fs", "rm", "-r", "/a", "/new"])?;
    ensure!(trash(&cluster)?.len() == 2);
    cluster.ashlar(&["fs", "trash", "empty", "/new"])?;
    ensure!(trash(&cluster)?.len() == 1);
    cluster.ashlar(&["fs", "trash", "empty"])?;
    ensure!(trash(&cluster)?.is_empty());

    // The superuser can undo a soft delete for a limited time.
    cluster.ashlar(&["fs", "put", local_path, "/gone"])?;
    // Ignore the ctime, which a restore changes like a rename.
    let stat = |cluster: &TestCluster| -> Result<Value> {
        let mut attributes: Value = serde_json::from_str(&cluster.ashlar(&["fs", "stat", "--json", "/gone"])?)?;
        attributes[0]["ctime"].take();
        Ok(attributes)
    };
    let before = stat(&cluster)?;
    cluster.ashlar(&["fs", "rm", "--skip-trash", "/gone"])?;
    ensure!(trash(&cluster)?.is_empty(), "a soft-deleted file must not be in the trash");
    let soft_deleted: Vec<Value> = serde_json::from_str(&cluster.ashlar(&["admin", "undelete", "ls", "--json"])?)?;
    ensure!(soft_deleted.iter().any(|item| item["path"] == "/gone"), "{soft_deleted:?}");
    let user = ["ASHLAR_CLIENT__USER__UID", "ASHLAR_CLIENT__USER__GID"].map(|name| (name, "1000"));
    let output = cluster.command().envs(user).args(["admin", "undelete", "ls"]).output()?;
    ensure!(!output.status.success(), "{output:?}");
    cluster.ashlar(&["admin", "undelete", "restore", "/gone"])?;
    let after = stat(&cluster)?;
    ensure!(after == before, "the attributes differ: {before} and {after}");
    let undeleted_path = cluster.root().join("again");
    cluster.ashlar(&["fs", "get", "/gone", undeleted_path.to_str().expect("path is UTF-8")])?;
    ensure!(std::fs::read(undeleted_path)? == content, "the bytes differ");
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_trash_frees_its_blocks() -> Result<()> {
    let options = ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }.fast_repair();
    let cluster = TestCluster::start(options.with("ASHLAR_NAMENODE__TRASH_EXPIRY", "1s")).await?;
    let file = cluster.root().join("local");
    std::fs::write(&file, vec![7; 1 << 20])?;
    cluster.ashlar(&["fs", "put", file.to_str().expect("path is UTF-8"), "/f"])?;
    cluster.ashlar(&["fs", "rm", "/f"])?;
    until("the trash is empty, and the blocks are gone", async || {
        let status: Value = serde_json::from_str(&cluster.ashlar(&["admin", "status", "--json"])?)?;
        Ok(trash(&cluster)?.is_empty() && status["blocks"] == 0)
    })
    .await?;
    check_refused(&cluster, &["fs", "trash", "restore", "/f"], "the trash has no item from this path")?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn reclaim_counts_recently_removed_files() -> Result<()> {
    let options = ClusterOptions { namenodes: 1, datanodes: 1, superuser: true, ..ClusterOptions::default() };
    let cluster = TestCluster::start(options.with("ASHLAR_NAMENODE__DELETE_HOLDOFF", "0s")).await?;
    let file = cluster.root().join("local");
    std::fs::write(&file, vec![7; 3 << 20])?;
    let local_path = file.to_str().expect("path is UTF-8");
    cluster.ashlar(&["fs", "put", local_path, "/emptied"])?;
    cluster.ashlar(&["fs", "rm", "/emptied"])?;
    // This caches the space usage for a moment, which `reclaim` must not reuse.
    cluster.ashlar(&["admin", "status"])?;
    cluster.ashlar(&["fs", "trash", "empty", "--yes"])?;
    let output = cluster.ashlar(&["admin", "reclaim", "--yes"])?;
    // The replica includes its header and its checksums.
    ensure!(output == "3.01MiB are free again\n", "{output}");
    cluster.ashlar(&["fs", "put", local_path, "/trashed"])?;
    cluster.ashlar(&["fs", "rm", "/trashed"])?;
    let output = cluster.ashlar(&["admin", "reclaim", "--yes"])?;
    ensure!(output == "3.01MiB are free again\n", "{output}");
    cluster.finish(&[]).await
}
