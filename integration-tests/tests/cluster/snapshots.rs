//! Snapshots through the command line: their content, their space, restores and schedules.

use anyhow::{Context, Result, ensure};
use integration_tests::{ClusterOptions, Pattern, TestCluster, until, until_some};
use serde_json::Value;

pub(crate) async fn start() -> Result<TestCluster> {
    let options = ClusterOptions { namenodes: 1, datanodes: 1, superuser: true, ..ClusterOptions::default() };
    let cluster = TestCluster::start(options.fast_repair().with("ASHLAR_NAMENODE__REPLICATION", "1")).await?;
    cluster.shell("ashlar fs mkdir -p /data/sub && ashlar fs snapshot allow /data --limit 4")?;
    Ok(cluster)
}

/// Stores a file with the bytes of a pattern.
pub(crate) fn put(cluster: &TestCluster, path: &str, pattern: u64, length: usize) -> Result<()> {
    let local = cluster.root().join("upload");
    std::fs::write(&local, Pattern(pattern).bytes(0, length))?;
    cluster.ashlar(&["fs", "put", "-f", local.to_str().context("path is not UTF-8")?, path]).map(drop)
}

/// Returns whether a file has the bytes of a pattern.
pub(crate) fn has_content(cluster: &TestCluster, path: &str, pattern: u64, length: usize) -> bool {
    let output = cluster.ashlar_raw(&["fs", "cat", path]);
    output.status.success() && output.stdout == Pattern(pattern).bytes(0, length)
}

/// Checks that a command line fails with a message.
pub(crate) fn check_refused(cluster: &TestCluster, line: &str, message: &str) -> Result<()> {
    let result = cluster.shell(line);
    let stderr = result.as_ref().err().map(|error| error.to_string().replacen(line, "", 1));
    ensure!(stderr.is_some_and(|stderr| stderr.contains(message)), "{line}: expected {message:?}, got {result:?}");
    Ok(())
}

pub(crate) fn snapshot_names(cluster: &TestCluster, directory: &str) -> Result<Vec<String>> {
    let lines: Vec<Value> = serde_json::from_str(&cluster.ashlar(&["fs", "snapshot", "ls", "--json", directory])?)?;
    Ok(lines.iter().filter_map(|line| line["name"].as_str().map(str::to_owned)).collect())
}

/// Returns the space that only snapshots hold, if the leader reports it in time.
pub(crate) fn snapshot_bytes(cluster: &TestCluster) -> Result<Option<u64>> {
    let status: Value = serde_json::from_slice(&cluster.ashlar_raw(&["admin", "status", "--json"]).stdout)?;
    Ok(status["occupancy"]["snapshots"].as_u64())
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_keeps_removed_data_until_deleted() -> Result<()> {
    const LENGTH: usize = 9 << 20;
    let mut cluster = start().await?;
    put(&cluster, "/data/sub/large", 1, LENGTH)?;
    put(&cluster, "/data/small", 2, 100)?;
    ensure!(cluster.ashlar(&["fs", "snapshot", "create", "/data", "monday"])? == "/data/.snapshot/monday\n");
    cluster.shell("ashlar fs rm -r --skip-trash /data/sub && ashlar admin reclaim --yes")?;
    put(&cluster, "/data/small", 3, 200)?;
    until("status shows the space of the snapshot", async || Ok(snapshot_bytes(&cluster)? >= Some(LENGTH as u64)))
        .await?;
    let usage = cluster.ashlar(&["fs", "du", "--snapshots", "--bytes", "/"])?;
    ensure!(usage.split_whitespace().eq([&LENGTH.to_string(), "1", "/data"]), "{usage}");
    let space = until_some("df succeeds", async || Ok(cluster.ashlar(&["fs", "df", "--json"]).ok())).await?;
    let space: Value = serde_json::from_str(&space)?;
    ensure!(space["snapshots"] == LENGTH && space["capacity"].as_u64() > space["free"].as_u64(), "{space}");
    let preview = cluster.ashlar(&["fs", "snapshot", "rm", "--dry-run", "/data", "monday"])?;
    ensure!(preview.contains("would free about 9.00MiB"), "{preview}");

    cluster.kill_all()?;
    ["nn1", "dn1"].into_iter().try_for_each(|name| cluster.spawn(name))?;
    cluster.until_healthy().await?;
    ensure!(has_content(&cluster, "/data/.snapshot/monday/sub/large", 1, LENGTH));
    ensure!(
        has_content(&cluster, "/data/.snapshot/monday/small", 2, 100) && has_content(&cluster, "/data/small", 3, 200)
    );
    cluster.ashlar(&["admin", "fsck"])?;

    check_refused(&cluster, "ashlar fs snapshot rm /data monday", "add --yes")?;
    cluster.ashlar(&["fs", "snapshot", "rm", "--yes", "/data", "monday"])?;
    until("the replica is deleted", async || {
        Ok(snapshot_bytes(&cluster)? == Some(0) && cluster.replicas("dn1")?.is_empty())
    })
    .await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_undoes_changes_and_can_be_undone() -> Result<()> {
    let cluster = start().await?;
    for (pattern, path) in [(1, "/data/sub/moved"), (2, "/data/removed"), (3, "/data/changed")] {
        put(&cluster, path, pattern, 300_000)?;
    }
    cluster.shell(
        "ashlar fs snapshot create /data a && ashlar fs mv /data/sub /data/other && ashlar fs rm /data/removed",
    )?;
    cluster.shell("ashlar fs truncate -s 10 /data/changed && ashlar fs touch /data/added")?;
    let difference = cluster.ashlar(&["fs", "snapshot", "diff", "/data", "a"])?;
    let mut lines: Vec<&str> = difference.lines().collect();
    lines.sort_unstable();
    ensure!(lines == ["+ added", "- removed", "M ./", "M changed", "M other/", "R sub/ -> other/"], "{difference}");

    check_refused(&cluster, "ashlar fs snapshot restore /data a", "add --yes")?;
    cluster.shell("ashlar fs snapshot restore /data a --yes")?;
    ensure!(
        [(1, "/data/sub/moved"), (2, "/data/removed"), (3, "/data/changed")]
            .iter()
            .all(|(n, path)| has_content(&cluster, path, *n, 300_000))
    );
    ensure!(cluster.ashlar(&["fs", "ls", "/data"])?.lines().count() == 3);

    cluster.shell("ashlar fs snapshot restore /data --latest before-restore --yes")?;
    ensure!(
        has_content(&cluster, "/data/changed", 3, 10)
            && has_content(&cluster, "/data/other/moved", 1, 300_000)
            && has_content(&cluster, "/data/added", 0, 0)
    );
    cluster.ashlar(&["admin", "fsck"])?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_requests_name_their_cause() -> Result<()> {
    let cluster = start().await?;
    put(&cluster, "/data/file", 1, 10)?;
    cluster.shell("ashlar fs snapshot create /data a")?;
    for (line, message) in [
        ("ashlar fs snapshot create /data a", "already"),
        ("ashlar fs snapshot create /data a/b", "name"),
        ("ashlar fs snapshot create /data ..", "name"),
        ("ashlar fs snapshot create /data/sub b", "allow"),
        ("ashlar fs snapshot ls /data/sub", "ashlar fs snapshot allow /data/sub"),
        ("ashlar fs snapshot diff /data b", "no snapshot named"),
        ("ashlar fs snapshot allow /data --off", "snapshot"),
        ("ashlar fs rm /data/.snapshot/a/file", "read-only"),
        ("ashlar fs touch /data/.snapshot/a/new", "read-only"),
        ("ashlar fs mv /data/file /data/.snapshot/a/new", "read-only"),
        ("ashlar fs rm -r --skip-trash /data", "snapshot"),
        ("ASHLAR_CLIENT__USER__UID=4242 ASHLAR_CLIENT__USER__GID=4242 ashlar fs snapshot rm --yes /data a", "owner"),
        ("for name in b c d e; do ashlar fs snapshot create /data $name || exit; done", "limit"),
    ] {
        check_refused(&cluster, line, message)?;
    }
    ensure!(snapshot_names(&cluster, "/data")? == ["a", "b", "c", "d"] && has_content(&cluster, "/data/file", 1, 10));
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn schedule_retains_its_newest_snapshots() -> Result<()> {
    let cluster = start().await?;
    cluster.shell("ashlar fs snapshot create /data manual && ashlar fs snapshot schedule /data --every 1s --keep 2")?;
    let mut seen = std::collections::BTreeSet::new();
    until("the schedule has replaced a snapshot", async || {
        let names = snapshot_names(&cluster, "/data")?;
        ensure!(names.len() <= 3 && names[0] == "manual", "{names:?}");
        seen.extend(names);
        Ok(seen.len() > 3)
    })
    .await?;
    ensure!(cluster.ashlar(&["fs", "snapshot", "ls"])?.split_whitespace().eq(["3", "4", "2x1s", "/data"]));
    cluster.shell("ashlar fs snapshot schedule /data --every 1s --off")?;
    ensure!(cluster.ashlar(&["fs", "snapshot", "ls"])?.split_whitespace().eq(["3", "4", "-", "/data"]));
    cluster.finish(&[]).await
}
