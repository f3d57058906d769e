//! The final checks, which run when all nodes are up and the cluster is idle.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use client::{Client, CreateOptions};
use integration_tests::thrasher::{
    DATANODES, DiskReplica, Stripes, check_space, name_on_disk, parity_names, stripes_in,
};
use integration_tests::{DEADLINE, Pattern, TestCluster, until_ok};
use serde_json::Value;
use types::Path;

use crate::disks::{self, DiskListing};
use crate::keys::key_of_worker;
use crate::worker::{path, read_whole};
use crate::world::ThrasherState;

/// The content of a plaintext file that is written at the end. No worker uses its seed.
const FRESH: Pattern = Pattern(u64::MAX);

/// Waits until the cluster has healed (I7), and compares everything with the ledger (I1).
pub(crate) async fn check_healed(cluster: &TestCluster, run_state: &ThrasherState, is_coded: bool) -> Result<()> {
    cluster.until_healthy().await?;
    // The scrub finds damage that no read has hit. The next step waits for its repair.
    cluster.ashlar(&["admin", "scrub"])?;
    until_consistent(cluster, &cluster.client().await?).await?;
    let second_scrub: Value = serde_json::from_str(&cluster.ashlar(&["admin", "scrub", "--json"])?)?;
    ensure!(second_scrub["bad"] == 0, "damage was left: {second_scrub}");
    let status: Value = serde_json::from_slice(&cluster.ashlar_raw(&["admin", "status", "--json"]).stdout)?;
    let summary = &status["erasure_coding"];
    ensure!(summary["mismatches"] == 0 && (summary["live_bytes"] != 0) == is_coded, "{summary}");

    until_ok("the space is bounded", async || check_space(cluster, 3)).await?;

    let client = cluster.client().await?;
    let mut files = BTreeMap::new();
    for name in list_root(&client).await? {
        let bytes = read_whole(&client, &name).await.with_context(|| format!("reading {name} at the end"))?;
        files.insert(name, bytes.context("a listed file does not exist")?);
    }
    let mismatches = run_state.ledger().check_all(&files);
    ensure!(mismatches.is_empty(), "{}", mismatches.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"));

    client.put(&path("/fresh"), FRESH.bytes(0, 1 << 20), CreateOptions::default()).await?;
    let new_content = read_whole(&client, "/fresh").await?;
    ensure!(new_content.as_deref() == Some(&FRESH.bytes(0, 1 << 20)[..]), "a fresh file has the wrong content");
    check_encrypted(cluster, &client, &files).await?;
    Ok(client.close().await?)
}

/// Checks that each file has the key of its worker, and that a sample of each encrypting worker is on no disk.
async fn check_encrypted(cluster: &TestCluster, client: &Client, files: &BTreeMap<String, Vec<u8>>) -> Result<()> {
    let mut samples = BTreeMap::new();
    for (name, content) in files {
        let worker: u64 = name.trim_start_matches("/w").split('-').next().unwrap_or_default().parse()?;
        let key = client.status(path(name)).await?.encryption_key;
        ensure!(key.as_deref() == key_of_worker(worker), "{name} has the key {key:?}");
        let sample = content.as_rchunks::<32>().1.iter().rfind(|sample| !sample.contains(&0));
        samples.extend(key.and(sample).map(|sample| (worker, (name, sample))));
    }
    for (name, sample) in samples.into_values() {
        let leaks = cluster.files_containing(sample)?;
        ensure!(leaks.is_empty(), "plaintext of {name} is in {leaks:?}");
    }
    ensure!(!cluster.files_containing(FRESH.bytes(0, 32))?.is_empty(), "the search misses a plaintext file");
    Ok(())
}

async fn list_root(client: &Client) -> Result<Vec<String>> {
    let mut listing = client.list(&Path::parse(b"/")?).await?;
    let mut names = Vec::new();
    while let Some(entries) = listing.next_page().await? {
        names.extend(entries.iter().map(|entry| format!("/{}", entry.name)));
    }
    Ok(names)
}

/// Waits until the disks hold exactly the replicas that the namespace lists, and no file is being written.
async fn until_consistent(cluster: &TestCluster, client: &Client) -> Result<()> {
    let started = Instant::now();
    loop {
        let problems = differences(cluster, client).await?;
        if problems.is_empty() {
            return Ok(());
        }
        let sample = problems.iter().take(20).cloned().collect::<Vec<_>>().join("\n");
        ensure!(
            started.elapsed() < DEADLINE,
            "after {DEADLINE:?} there are still {} differences:\n{sample}",
            problems.len()
        );
        tokio::time::sleep(std::time::Duration::from_millis(500)).await;
    }
}

async fn differences(cluster: &TestCluster, client: &Client) -> Result<Vec<String>> {
    let DiskListing { complete, unfinished } = disks::scan(&cluster.root())?;
    let mut problems: Vec<String> = unfinished.iter().map(|path| format!("unfinished: {}", path.display())).collect();
    for name in list_root(client).await? {
        match client.stat(&path(&name)).await {
            Ok(attributes) if attributes.writing => problems.push(format!("{name} is still being written")),
            Ok(_) => {}
            Err(error) => problems.push(error.to_string()),
        }
    }
    let (mut expected, stripes) = match listed_replicas(cluster)? {
        Ok(listing) => listing,
        Err(problem) => {
            problems.push(problem);
            return Ok(problems);
        }
    };
    let disk_replicas: BTreeSet<DiskReplica> = complete.into_keys().collect();
    problems.extend(add_parity(&stripes, &disk_replicas, &mut expected));
    let name = |replica: &DiskReplica| {
        let DiskReplica { block, generation, datanode } = replica;
        format!("{block} of generation {generation} on {}", disks::name(*datanode))
    };
    problems.extend(expected.difference(&disk_replicas).map(|replica| format!("not on the disk: {}", name(replica))));
    problems
        .extend(disk_replicas.difference(&expected).map(|replica| format!("not in the namespace: {}", name(replica))));
    Ok(problems)
}

/// Adds one replica of each parity block to `expected`, and describes the stripes that lack a host for each column.
fn add_parity(
    stripes: &Stripes,
    disk_replicas: &BTreeSet<DiskReplica>,
    expected: &mut BTreeSet<DiskReplica>,
) -> Vec<String> {
    let mut problems = Vec::new();
    for (id, stripe) in stripes {
        let on_disk = |block: String| disk_replicas.iter().find(|replica| replica.block == block).cloned();
        let parity: Vec<DiskReplica> = parity_names(*id, stripe).filter_map(on_disk).collect();
        let members = expected.iter().filter(|replica| stripe.members.contains_key(&replica.block));
        let hosts: BTreeSet<usize> = members.chain(&parity).map(|replica| replica.datanode).collect();
        if parity.len() != stripe.parity || hosts.len() != stripe.data + stripe.parity {
            problems.push(format!("stripe {id} has {} parity blocks and is on the datanodes {hosts:?}", parity.len()));
        }
        expected.extend(parity);
    }
    problems
}

/// Returns the replicas and stripes that the namespace lists, or a problem if a block has too few or too many replicas.
fn listed_replicas(cluster: &TestCluster) -> Result<Result<(BTreeSet<DiskReplica>, Stripes), String>> {
    let report: Value = serde_json::from_str(&cluster.ashlar(&["admin", "report", "--json"])?)?;
    let mut datanodes = BTreeMap::new();
    for datanode in report["datanodes"].as_array().context("expected an array")? {
        let host = datanode["host"].as_str().context("the datanode has no host name")?;
        let index = (0..DATANODES).find(|index| disks::name(*index) == host).context("unknown datanode")?;
        datanodes.insert(datanode["node"].as_u64().context("expected a number")?, index);
    }
    let fsck = cluster.ashlar_raw(&["admin", "fsck", "--blocks", "--json"]);
    if !fsck.status.success() {
        return Ok(Err(format!("fsck: {}", String::from_utf8_lossy(&fsck.stdout).trim())));
    }
    let findings: Vec<Value> = serde_json::from_slice(&fsck.stdout)?;
    let mut expected = BTreeSet::new();
    for block in findings.iter().map(|finding| &finding["block"]).filter(|block| !block.is_null()) {
        let replication = block["wanted"].as_u64();
        let replicas = block["replicas"].as_array().context("expected an array")?;
        if block["writing"] == true || replication != Some(replicas.len() as u64) {
            return Ok(Err(format!("{block}")));
        }
        for node in replicas {
            let datanode = *node.as_u64().and_then(|node| datanodes.get(&node)).context("unknown datanode")?;
            let generation = block["generation"].as_u64().context("the block has no generation")?;
            expected.insert(DiskReplica { block: name_on_disk(block)?, generation, datanode });
        }
    }
    Ok(Ok((expected, stripes_in(&findings)?)))
}
