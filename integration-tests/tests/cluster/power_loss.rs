//! Power is lost right after an acknowledgement, which discards all unsynced data on the datanodes and the namenode.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write as _;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use client::{AppendOptions, Client, ContentOptions, CreateOptions, Durability, FileWriter};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use integration_tests::{
    ClusterOptions, Pattern, TestCluster, TestMount, check_content, containers, no_disks_here, no_mounts_here, skipped,
    until,
};
use serde_json::Value;
use types::{ByteSize, Path};

const NODES: [&str; 4] = ["nn1", "dn1", "dn2", "dn3"];
const LENGTH: u64 = 700_000;
/// The number of unsynced bytes that a recovered file may have in addition.
const MAX_UNSYNCED: u64 = 300_000;
/// The commands of the runbook that copy a file up to its first lost byte.
const SALVAGE: &str = r#": > readable
for size in 1M 4K 1; do dd if="$FILE" iflag=direct,skip_bytes bs=$size skip="$(stat -c %s readable)" >> readable; done"#;

/// The last operation before the power loss.
#[derive(Debug, Clone, Copy)]
enum LastOperation {
    /// Closes a file with this durability level.
    Close(Durability),
    /// Syncs a file with this durability level.
    Sync(Durability),
    /// Flushes a file with this durability level.
    Flush(Durability),
}

fn options() -> ClusterOptions {
    let add_disk = |options: ClusterOptions, name| options.on_disk(name, if name == "nn1" { 192 } else { 96 });
    let options = ClusterOptions { namenodes: 1, ..ClusterOptions::default() }
        .fast_repair()
        .with("ASHLAR_DATANODE__RESERVE", "4MiB")
        .with("ASHLAR_NAMENODE__BLOCK_SIZE", "1MiB")
        .with("ASHLAR_NAMENODE__SESSION_TIMEOUT", "5s")
        .with("ASHLAR_NAMENODE__RECOVERY_PATIENCE", "3s");
    NODES.into_iter().fold(options, add_disk)
}

fn path(name: &str) -> Path {
    Path::parse(format!("/{name}").as_bytes()).expect("a valid path")
}

async fn create_and_write(client: &Client, name: &str, pattern: Pattern, level: Durability) -> Result<FileWriter> {
    let options =
        CreateOptions { block_size: Some(ByteSize::kib(512)), durability: Some(level), ..CreateOptions::default() };
    let mut writer = client.create(&path(name), options).await?;
    writer.write(pattern.bytes(0, LENGTH as usize)).await?;
    Ok(writer)
}

async fn lose_power(cluster: &mut TestCluster) -> Result<()> {
    cluster.cut_power_and_restart(&NODES)?;
    // Do not wait for health, because blocks with the level `memory` may be lost permanently.
    until("all datanodes are alive", async || {
        let report = cluster.ashlar_raw(&["admin", "report", "--json"]);
        let Ok(report) = serde_json::from_slice::<Value>(&report.stdout) else { return Ok(false) };
        let datanodes = report["datanodes"].as_array().context("expected an array")?;
        Ok(datanodes.iter().filter(|datanode| datanode["state"] == "alive").count() == 3)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_data_survives_power_loss() -> Result<()> {
    if skipped("acknowledged_data_survives_power_loss", &[no_disks_here()]) {
        return Ok(());
    }
    let mut cluster = TestCluster::start(options()).await?;
    // The expected pattern and length of each durable file.
    let mut durable_files: BTreeMap<&str, (Pattern, u64)> = BTreeMap::new();
    let rounds = [
        ("closed", LastOperation::Close(Durability::Close)),
        ("synced", LastOperation::Sync(Durability::Close)),
        ("synced-memory", LastOperation::Sync(Durability::Memory)),
        ("always", LastOperation::Close(Durability::Always)),
        ("flushed", LastOperation::Flush(Durability::Always)),
        ("visible", LastOperation::Flush(Durability::Close)),
        ("memory", LastOperation::Close(Durability::Memory)),
    ];
    for (seed, (name, last_operation)) in (1..).zip(rounds) {
        let client = cluster.client().await?;
        let pattern = Pattern(seed);
        let unsynced_name = format!("{name}-loose");
        // A concurrent writer has unsynced data without any guarantee.
        let _unfinished = create_and_write(&client, &unsynced_name, Pattern(100 + seed), Durability::Close).await?;
        let open_writer = match last_operation {
            LastOperation::Close(level) => {
                create_and_write(&client, name, pattern, level).await?.close().await?;
                None
            }
            LastOperation::Sync(level) => {
                let mut writer = create_and_write(&client, name, pattern, level).await?;
                writer.sync().await?;
                Some(writer)
            }
            LastOperation::Flush(level) => {
                let mut writer = create_and_write(&client, name, pattern, level).await?;
                writer.flush().await?;
                Some(writer)
            }
        };
        lose_power(&mut cluster).await?;

        let client = cluster.client().await?;
        match last_operation {
            LastOperation::Close(Durability::Memory) => check_no_wrong_data(&client, name, pattern).await?,
            LastOperation::Close(Durability::Close | Durability::Always) => {
                durable_files.insert(name, (pattern, LENGTH));
            }
            LastOperation::Sync(_) | LastOperation::Flush(_) => {
                client.recover_lease(&path(name), true).await.context("recovering the lease")?;
                let length = client.stat(&path(name)).await?.length.get();
                ensure!((LENGTH..=LENGTH + MAX_UNSYNCED).contains(&length), "{name} has {length} bytes");
                durable_files.insert(name, (pattern, length));
            }
        }
        drop(open_writer);
        for (name, (pattern, length)) in &durable_files {
            let mut reader = client.open(&path(name)).await?;
            check_content(&mut reader, *pattern, *length)
                .await
                .with_context(|| format!("{name} after {last_operation:?}"))?;
        }
        client
            .put(&path("fresh"), pattern.bytes(0, 100_000), CreateOptions { overwrite: true, ..Default::default() })
            .await?;
        client.close().await?;
    }
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn default_level_memory_risks_only_new_unsynced_bytes() -> Result<()> {
    const INLINE: u64 = 1000;
    if skipped("default_level_memory_risks_only_new_unsynced_bytes", &[no_disks_here(), no_mounts_here()]) {
        return Ok(());
    }
    let mut cluster = TestCluster::start(options().with("ASHLAR_NAMENODE__DURABILITY", "memory")).await?;
    let (client, pattern) = (cluster.client().await?, Pattern(1));
    let bytes = |start: u64, end: u64| pattern.bytes(start, (end - start) as usize);

    let mount = TestMount::start(&cluster, &[])?;
    let mut file = File::create(mount.path().join("mounted"))?;
    file.write_all(&bytes(0, LENGTH))?;
    file.sync_all()?;
    drop(file);
    mount.finish().await?;

    for name in ["edited", "grown"] {
        client.put(path(name), bytes(0, INLINE), CreateOptions::default()).await?;
    }
    let in_memory = ContentOptions { durability: Some(Durability::Memory), ..ContentOptions::default() };
    client.write_at(path("edited"), INLINE, bytes(INLINE, LENGTH), in_memory).await?;
    let mut writer = client.append(path("grown"), AppendOptions::default()).await?;
    writer.write(bytes(INLINE, LENGTH)).await?;
    writer.close().await?;

    client.put(path("continued"), bytes(0, LENGTH), CreateOptions::default()).await?;
    let mut writer = client.append(path("continued"), AppendOptions::default()).await?;
    writer.write(bytes(LENGTH, 2 * LENGTH)).await?;
    writer.sync().await?;
    writer.close().await?;
    lose_power(&mut cluster).await?;

    let client = cluster.client().await?;
    let durable =
        [("mounted", 0, LENGTH), ("edited", 0, INLINE), ("grown", 0, INLINE), ("continued", LENGTH, 2 * LENGTH)];
    let mut lost = Vec::new();
    for (name, start, end) in durable {
        let content = client.open(path(name)).await?.bytes_at(start, (end - start) as usize).await;
        if !content.is_ok_and(|content| content == bytes(start, end)) {
            lost.push(name);
        }
    }
    ensure!(lost.is_empty(), "durable bytes are lost in {lost:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn runbook_keeps_synced_bytes_before_a_lost_flush() -> Result<()> {
    if skipped("runbook_keeps_synced_bytes_before_a_lost_flush", &[no_disks_here(), no_mounts_here()]) {
        return Ok(());
    }
    let mut cluster = TestCluster::start(options()).await?;
    let (client, pattern) = (cluster.client().await?, Pattern(1));
    let mut writer = create_and_write(&client, "log", pattern, Durability::Memory).await?;
    writer.sync().await?;
    writer.write(pattern.bytes(LENGTH, MAX_UNSYNCED as usize)).await?;
    writer.flush().await?;
    lose_power(&mut cluster).await?;
    client.start_lease_recovery(&path("log")).await?;
    until("doctor reports the file", async || {
        Ok(String::from_utf8(cluster.ashlar_raw(&["admin", "doctor"]).stdout)?.contains("a power cut has lost"))
    })
    .await?;

    let (mount, directory) = (TestMount::start(&cluster, &[])?, tempfile::tempdir()?);
    let mut shell = Command::new("bash");
    let output = shell.args(["-c", SALVAGE]).env("FILE", mount.path().join("log")).current_dir(&directory).output()?;
    drop(mount);
    let readable = directory.path().join("readable");
    let length = readable.metadata()?.len();
    ensure!(length >= LENGTH, "only {length} bytes are readable: {}", String::from_utf8_lossy(&output.stderr));
    cluster.ashlar(&["fs", "rm", "--skip-trash", "/log"])?;
    cluster.ashlar(&["fs", "put", &readable.to_string_lossy(), "/log"])?;
    check_content(&mut client.open(&path("log")).await?, pattern, length).await?;
    until("the cluster is healthy", async || Ok(cluster.passes_fsck())).await?;
    drop(writer);
    cluster.finish(&[]).await
}

/// Checks that reading a file with the level `memory`, which may have lost data, returns correct bytes or an error.
async fn check_no_wrong_data(client: &Client, name: &str, pattern: Pattern) -> Result<()> {
    let mut reader = client.open(&path(name)).await?;
    ensure!(reader.attributes().length.get() == LENGTH, "the length differs from the acknowledged one");
    let mut offset = 0;
    while let Ok(Some(chunk)) = reader.next_chunk().await {
        let expected = pattern.bytes(0, LENGTH as usize);
        ensure!(chunk == expected[offset..offset + chunk.len()], "{name} has wrong data after offset {offset}");
        offset += chunk.len();
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn small_files_survive_power_loss_and_full_disk() -> Result<()> {
    const SMALL: u64 = 40_000;
    if skipped("small_files_survive_power_loss_and_full_disk", &[no_disks_here()]) {
        return Ok(());
    }
    let mut cluster = TestCluster::start(options().with("ASHLAR_DATANODE__RESERVE", "0B")).await?;
    let mut durable_ids = Vec::new();
    // Lose power after the first record of a container, after a later one, and with a full disk.
    for (first_id, count) in [(0, 1), (1000, 60), (2000, 150)] {
        let client = cluster.client().await?;
        let options = CreateOptions { block_size: Some(ByteSize::kib(64)), ..CreateOptions::default() };
        let put = async |id: u64| {
            let content = Pattern(id).bytes(0, SMALL as usize);
            client.put(&path(&id.to_string()), content, options.clone()).await.map(|_| id)
        };
        if first_id == 2000 {
            cluster.disk("dn1")?.fill(1 << 20)?;
        }
        let mut writes = stream::iter(first_id..).map(&put).buffer_unordered(8);
        durable_ids.extend(writes.by_ref().take(count).try_collect::<Vec<_>>().await?);
        lose_power(&mut cluster).await?;
        drop(writes);
        let reader = cluster.client().await?;
        for id in &durable_ids {
            check_content(&mut reader.open(&path(&id.to_string())).await?, Pattern(*id), SMALL).await?;
        }
    }
    let records = cluster.replicas("dn2")?.into_iter().filter(|replica| containers::locate(replica).1.is_some());
    ensure!(records.count() >= 150, "too few replicas are in containers");
    cluster.disk("dn1")?.empty()?;
    until("the replicas of dn1 are repaired", async || Ok(cluster.passes_fsck())).await?;
    cluster.ashlar(&["admin", "fsck", "--verify"]).map(drop)
}
