//! Storage classes on the command line and in the client library.

use anyhow::{Context, Result, ensure};
use integration_tests::{ClusterOptions, Pattern, TestCluster};
use serde_json::{Value, json};

/// The length of the test files, which exceeds the inline limit.
pub(crate) const LENGTH: usize = 200_000;

/// Returns the options of a cluster with one datanode, whose medium is `hdd`.
pub(crate) fn options() -> ClusterOptions {
    ClusterOptions { namenodes: 1, datanodes: 1, superuser: true, ..ClusterOptions::default() }
        .with("ASHLAR_NAMENODE__REPLICATION", "1")
}

/// Runs a command whose arguments contain no spaces.
pub(crate) fn run(cluster: &TestCluster, line: &str) -> Result<String> {
    cluster.ashlar(&line.split(' ').collect::<Vec<_>>())
}

/// Returns the exit code and the standard error of a command.
fn outcome(cluster: &TestCluster, line: &str) -> (Option<i32>, String) {
    let output = cluster.ashlar_raw(&line.split(' ').collect::<Vec<_>>());
    (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
}

pub(crate) fn put(cluster: &TestCluster, arguments: &str) -> Result<()> {
    let local = cluster.root().join("local");
    std::fs::write(&local, Pattern(1).bytes(0, LENGTH))?;
    run(cluster, &format!("fs put {} {arguments}", local.display())).map(drop)
}

/// Returns the storage class of each path, or `-` if it has none.
pub(crate) fn classes(cluster: &TestCluster, paths: &str) -> Result<String> {
    let stat: Vec<Value> = serde_json::from_str(&run(cluster, &format!("fs stat --json {paths}"))?)?;
    Ok(stat.iter().map(|stat| stat["class"].as_str().unwrap_or("-")).collect::<Vec<_>>().join(" "))
}

fn class_entry(cluster: &TestCluster, name: &str) -> Result<Value> {
    let all: Vec<Value> = serde_json::from_str(&run(cluster, "admin class ls --json")?)?;
    all.into_iter().find(|class| class["name"] == name).context("the class is not listed")
}

#[tokio::test(flavor = "multi_thread")]
async fn files_get_their_class_from_creator_directory_or_cluster() -> Result<()> {
    let cluster = TestCluster::start(options()).await?;
    ensure!(run(&cluster, "admin class set warm hdd 90d=archive:10+4")? == "class WARM is hdd 90d=archive:10+4\n");
    run(&cluster, "fs mkdir -p /d/below")?;
    run(&cluster, "admin policy set class warm --path /d")?;
    ["/plain", "/d/below/inherited", "/d/named --class standard_ia"].iter().try_for_each(|to| put(&cluster, to))?;
    run(&cluster, "fs cp -p /d/named /kept")?;
    run(&cluster, "fs cp /d/named /copied")?;
    let paths = "/d /plain /d/below/inherited /d/named /kept /copied";
    ensure!(classes(&cluster, paths)? == "WARM - WARM STANDARD_IA STANDARD_IA -", "{}", classes(&cluster, paths)?);
    let policies: Value = serde_json::from_str(&run(&cluster, "admin policy show --path /d/below --json")?)?;
    ensure!(policies[2] == json!({"name": "class", "value": "WARM", "from": "/d"}), "{policies}");
    ensure!(class_entry(&cluster, "WARM")?["stages"][0]["bytes"] == LENGTH);

    run(&cluster, "admin policy set class WARM")?;
    let warm = class_entry(&cluster, "WARM")?;
    ensure!(warm["default"] == true && warm["stages"][0]["bytes"] == 2 * LENGTH, "{warm}");
    ensure!(run(&cluster, "fs stat /plain")?.contains("WARM (the cluster's default)"));
    run(&cluster, "admin policy unset class")?;
    run(&cluster, "admin policy unset class --path /d")?;
    ensure!(class_entry(&cluster, "STANDARD")?["default"] == true);

    run(&cluster, "fs setclass -R -w warm /d")?;
    run(&cluster, "fs setclass - /kept")?;
    ensure!(classes(&cluster, paths)? == "- - WARM WARM - -", "{}", classes(&cluster, paths)?);
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn restored_file_keeps_its_class() -> Result<()> {
    let cluster = TestCluster::start(options()).await?;
    run(&cluster, "fs mkdir /d")?;
    put(&cluster, "/d/f --class STANDARD_IA")?;
    for line in ["snapshot allow /d", "snapshot create /d s", "rm --skip-trash /d/f", "snapshot restore --yes /d s"] {
        run(&cluster, &format!("fs {line}"))?;
    }
    ensure!(classes(&cluster, "/d/f /d/.snapshot/s/f")? == "STANDARD_IA STANDARD_IA");
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn wait_for_an_impossible_class_ends_with_advice() -> Result<()> {
    let cluster = TestCluster::start(options()).await?;
    put(&cluster, "/f")?;
    run(&cluster, "admin class set CODED any:6+3")?;
    let (code, message) = outcome(&cluster, "fs setclass -w --timeout 1s CODED /f");
    ensure!(code == Some(3) && message.contains("195KiB waiting") && message.contains("admin doctor"), "{message}");
    let stat: Value = serde_json::from_str(&run(&cluster, "fs stat --json /f")?)?;
    ensure!(stat[0]["class_progress"] == json!({"bytes": LENGTH, "coded_bytes": 0, "waiting_bytes": LENGTH}), "{stat}");
    ensure!(class_entry(&cluster, "CODED")?["stages"][0]["uncoded_bytes"] == LENGTH);
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_classes_are_refused_with_the_reason() -> Result<()> {
    let cluster = TestCluster::start(options()).await?;
    put(&cluster, "/f")?;
    for (line, expected, reason) in [
        ("admin class set A tape", 2, "not a medium"),
        ("admin class set A hdd:2+3", 2, "not an erasure code"),
        ("admin class set A 2d=hdd 1d=ssd", 2, "must increase"),
        ("admin class set A ssd 1d=hdd 2d=hdd 3d=hdd", 2, "1 to 3 stages"),
        ("admin class set a/b ssd", 2, "not a class name"),
        ("admin policy set class NONE", 1, "use one of STANDARD, STANDARD_IA"),
        ("admin policy set class NONE --path /", 1, "use one of STANDARD, STANDARD_IA"),
        ("fs setclass NONE /f", 1, "use one of STANDARD, STANDARD_IA"),
        ("fs put --class NONE /dev/null /g", 1, "use one of STANDARD, STANDARD_IA"),
        ("fs setclass STANDARD /", 1, "is a directory"),
    ] {
        let (code, message) = outcome(&cluster, line);
        ensure!(code == Some(expected) && message.contains(reason), "{line}: {code:?} {message}");
    }
    let client = cluster.client().await?;
    let path = types::Path::parse(b"/g")?;
    let stored = client.with_storage_class("NONE").await?.put(&path, "x".into(), Default::default()).await;
    ensure!(stored.is_err_and(|error| error.is_unknown_class()));
    client.close().await?;
    cluster.finish(&[]).await
}
