//! The replication policy of a directory applies to all files created below it, through any interface, and to no
//! others.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use client::objects::PutOptions;
use client::{CreateOptions, DirectorySetting, Spread};
use integration_tests::{ClusterOptions, Pattern, TestCluster, manual, until};
use serde_json::Value;
use types::{ByteSize, Path};

const CHUNK_SIZE: usize = 1 << 20;
const RACKS: &str = "dn1 /a\ndn2 /a\ndn3 /b\ndn4 /b\ndn5 /c\ndn6 /c\n";

fn path(name: &str) -> Path {
    Path::parse(name.as_bytes()).expect("a valid path")
}

/// Returns the number of replicas and of distinct racks for each block below a directory.
fn replica_counts(cluster: &TestCluster, subtree: &str) -> Result<Vec<(usize, usize)>> {
    let report: Value = serde_json::from_str(&cluster.ashlar(&["admin", "report", "--json"])?)?;
    let datanodes = report["datanodes"].as_array().context("expected an array")?;
    let racks: BTreeMap<u64, &str> = datanodes
        .iter()
        .map(|datanode| {
            Ok((
                datanode["node"].as_u64().context("expected a number")?,
                datanode["rack"].as_str().context("the datanode has no rack")?,
            ))
        })
        .collect::<Result<_>>()?;
    let output = cluster.ashlar_raw(&["admin", "fsck", "--blocks", "--json", subtree]);
    let findings: Vec<Value> = serde_json::from_slice(&output.stdout)?;
    let blocks = findings.iter().filter_map(|finding| finding["block"]["replicas"].as_array());
    let count = |replicas: &Vec<Value>| {
        let nodes: BTreeSet<u64> = replicas.iter().filter_map(Value::as_u64).collect();
        (nodes.len(), nodes.iter().filter_map(|node| racks.get(node)).collect::<BTreeSet<_>>().len())
    };
    Ok(blocks.map(count).collect())
}

/// Returns whether a directory has blocks, and all have the expected numbers of replicas and racks.
fn has_placement(cluster: &TestCluster, subtree: &str, expected: (usize, usize)) -> Result<bool> {
    let counts = replica_counts(cluster, subtree)?;
    Ok(!counts.is_empty() && counts.iter().all(|count| *count == expected))
}

#[tokio::test(flavor = "multi_thread")]
async fn files_inherit_policy_of_nearest_directory() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let rack_map = directory.path().join("racks");
    fs::write(&rack_map, RACKS)?;
    let cluster_options = ClusterOptions { namenodes: 1, datanodes: 6, superuser: true, ..ClusterOptions::default() }
        .fast_repair()
        .with("ASHLAR_NAMENODE__RACK_MAP", rack_map.to_str().context("path is not UTF-8")?);
    let mut cluster = TestCluster::start(cluster_options).await?;
    let client = cluster.client().await?;
    client.objects().create_bucket("lake", &path("/lake"), 0o755).await?;
    cluster.ashlar(&["fs", "mkdir", "-p", "/wide/in", "/archive", "/plain"])?;
    cluster.ashlar(&["admin", "policy", "set", "spread", "spread", "--path", "/wide"])?;
    cluster.ashlar(&["admin", "policy", "set", "replication", "2", "--path", "/archive"])?;
    client.set_directory_policy(&path("/lake"), DirectorySetting::Replication(Some(4))).await?;
    client.set_directory_policy(&path("/lake"), DirectorySetting::Spread(Some(Spread::Wide))).await?;

    // Create files in every way: with several blocks, with one block, streamed, by the command line, and as an object.
    let options = || CreateOptions { block_size: Some(ByteSize::mib(1)), parents: true, ..CreateOptions::default() };
    let local_file = cluster.root().join("local");
    fs::write(&local_file, Pattern(9).bytes(0, 3 * CHUNK_SIZE))?;
    for subtree in ["/wide/in", "/archive", "/plain"] {
        let child = |name: &str| path(&format!("{subtree}/{name}"));
        client.put(&child("long"), Pattern(1).bytes(0, 3 * CHUNK_SIZE), options()).await?;
        for name in ["block", "another", "third"] {
            client.put(&child(name), Pattern(2).bytes(0, CHUNK_SIZE), options()).await?;
        }
        let mut writer = client.create(&child("made/streamed"), options()).await?;
        writer.write(Pattern(3).bytes(0, 2 * CHUNK_SIZE)).await?;
        writer.close().await?;
        cluster.ashlar(&["fs", "put", local_file.to_str().context("path is not UTF-8")?, &child("put").to_string()])?;
    }
    let object: Bytes = Pattern(4).bytes(0, 2 * CHUNK_SIZE);
    client.objects().put("lake", b"a/b/object", object, PutOptions::default()).await?;
    let expected = [("/wide", (3, 3)), ("/archive", (2, 2)), ("/plain", (3, 2)), ("/lake", (4, 3))];
    for (subtree, copies_in_racks) in expected {
        let is_placed = async || has_placement(&cluster, subtree, copies_in_racks);
        let result = until("the blocks have the replicas that the policy requires", is_placed).await;
        result.with_context(|| format!("{subtree}: {:?}", replica_counts(&cluster, subtree)))?;
    }
    // An explicit option overrides the policy, while other settings are still inherited.
    let explicit_options = CreateOptions { replication: Some(2), ..options() };
    let attributes = client.put(&path("/wide/two"), Pattern(5).bytes(0, 2 * CHUNK_SIZE), explicit_options).await?;
    ensure!((attributes.replication, attributes.spread) == (2, Some(Spread::Wide)), "{attributes:?}");
    client.delete(&path("/wide/two"), false).await?;

    // When a lost rack returns, only the blocks that require three racks are spread again.
    cluster.kill("dn5")?;
    cluster.kill("dn6")?;
    until("the replicas of the lost rack are repaired", async || {
        Ok(cluster.is_redundant()? && has_placement(&cluster, "/wide", (3, 2))?)
    })
    .await?;
    cluster.spawn("dn5")?;
    cluster.spawn("dn6")?;
    until("the replicas span three racks again", async || has_placement(&cluster, "/wide", (3, 3))).await?;
    until("archived blocks have two replicas", async || has_placement(&cluster, "/archive", (2, 2))).await?;

    // An existing file keeps its replication when it is moved, and when its directory's policy changes.
    cluster.ashlar(&["fs", "mv", "/archive/long", "/plain/moved"])?;
    cluster.ashlar(&["admin", "policy", "set", "replication", "5", "--path", "/plain"])?;
    let stat: Value =
        serde_json::from_str(&cluster.ashlar(&["fs", "stat", "--json", "/plain/moved", "/plain/long"])?)?;
    ensure!(stat[0]["replication"] == 2 && stat[1]["replication"] == 3, "{stat}");
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn policy_show_reports_values_and_their_origin() -> Result<()> {
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, superuser: true, ..ClusterOptions::default() }).await?;
    cluster.ashlar(&["fs", "mkdir", "-p", "/d/in/deep", "/scratch", "/precious/2026"])?;
    for example in manual::console_examples("placement.md", "Policies")? {
        let output = cluster.shell(&example.command)?;
        ensure!(
            example.expected_output.is_empty() || output == example.expected_output,
            "{}: {output}",
            example.command
        );
    }
    let show_policy = |directory: &str| -> Result<Value> {
        Ok(serde_json::from_str(&cluster.ashlar(&["admin", "policy", "show", "--path", directory, "--json"])?)?)
    };
    let expected = |replication: (&str, Option<&str>), spread: (&str, Option<&str>)| {
        let row = |name, (value, from)| serde_json::json!({"name": name, "value": value, "from": from});
        serde_json::json!([row("replication", replication), row("spread", spread), row("class", ("STANDARD", None))])
    };
    ensure!(show_policy("/d/in")? == expected(("3", None), ("two-racks", None)), "{}", show_policy("/d/in")?);
    cluster.ashlar(&["admin", "policy", "set", "replication", "2", "--path", "/d"])?;
    cluster.ashlar(&["admin", "policy", "set", "spread", "spread", "--path", "/d/in"])?;
    let inherited_policy = expected(("2", Some("/d")), ("spread", Some("/d/in")));
    ensure!(
        show_policy("/d/in/deep")? == inherited_policy && show_policy("/d/in")? == inherited_policy,
        "{}",
        show_policy("/d/in")?
    );
    let stat = cluster.ashlar(&["fs", "stat", "/d/in"])?;
    ensure!(stat.contains("for new files below") && stat.contains("spread spread"), "{stat}");
    let log = cluster.root().join(cluster.leader().await?).join("audit.log");
    until("the change is in the audit log", async || Ok(fs::read_to_string(&log)?.contains("SetDirectoryPolicy")))
        .await?;
    cluster.ashlar(&["admin", "policy", "unset", "replication", "--path", "/d"])?;
    ensure!(show_policy("/d/in")? == expected(("3", None), ("spread", Some("/d/in"))), "{}", show_policy("/d/in")?);
    let invalid_commands = [
        (&["set", "replication", "0", "--path", "/d"][..], 2),
        (&["set", "replication", "33", "--path", "/d"], 1),
        (&["set", "spread", "wide", "--path", "/d"], 2),
        (&["set", "block_size", "1MiB", "--path", "/d"], 2),
        (&["set", "spread", "spread"], 2),
        (&["unset", "spread"], 2),
        (&["set", "replication", "2", "--path", "/none"], 1),
        (&["show", "--path", "/none"], 1),
    ];
    for (arguments, code) in invalid_commands {
        let output = cluster.ashlar_raw(&[&["admin", "policy"], arguments].concat());
        ensure!(output.status.code() == Some(code), "{arguments:?}: {output:?}");
    }
    cluster.finish(&[]).await
}
