//! A datanode's disk fails, becomes read-only or disappears. The volume is taken out of service and its replicas are
//! repaired, without errors for readers or writers.

use anyhow::{Context, Result, ensure};
use client::{Client, CreateOptions};
use integration_tests::{
    ClusterOptions, Pattern, SyscallFault, TestCluster, check_content, no_disks_here, no_strace_here, skipped, until,
    until_some,
};
use serde_json::Value;
use types::{ByteSize, Path};

const FILES: u64 = 6;
const LENGTH: usize = 600_000;
const FAULTY_NODE: &str = "dn2";
/// The errors that a datanode logs when it loses its last volume and exits.
const EXPECTED_ERRORS: [&str; 2] = ["the volume has failed", "the datanode failed"];

fn options() -> ClusterOptions {
    ClusterOptions { namenodes: 1, datanodes: 4, ..ClusterOptions::default() }
        .fast_repair()
        .with("ASHLAR_DATANODE__RESERVE", "4MiB")
}

/// Puts all datanodes on disks of equal size, so that they get equal shares of the blocks.
fn on_small_disks(options: ClusterOptions) -> ClusterOptions {
    let options = options.with("ASHLAR_NAMENODE__BLOCK_SIZE", "1MiB");
    ["dn1", "dn2", "dn3", "dn4"][..options.datanodes].iter().fold(options, |options, name| options.on_disk(name, 64))
}

fn path(file: u64) -> Path {
    Path::parse(format!("/f{file}").as_bytes()).expect("a valid path")
}

async fn put_files(client: &Client, files: std::ops::Range<u64>) -> Result<()> {
    for file in files {
        let options = CreateOptions { block_size: Some(ByteSize::kib(256)), ..CreateOptions::default() };
        client.put(&path(file), Pattern(file).bytes(0, LENGTH), options).await?;
    }
    Ok(())
}

async fn check_files(client: &Client, files: std::ops::Range<u64>) -> Result<()> {
    for file in files {
        let result = check_content(&mut client.open(&path(file)).await?, Pattern(file), LENGTH as u64).await;
        result.with_context(|| format!("file {file}"))?;
    }
    Ok(())
}

/// Stores files, injects a disk fault into one of four datanodes, and checks that IO continues and all blocks are
/// repaired.
async fn check_survives(
    mut cluster: TestCluster,
    inject_fault: impl AsyncFnOnce(&mut TestCluster) -> Result<()>,
) -> Result<()> {
    let client = cluster.client().await?;
    put_files(&client, 0..FILES).await?;
    ensure!(!cluster.replicas(FAULTY_NODE)?.is_empty(), "the faulty disk has no replicas");
    inject_fault(&mut cluster).await?;
    // Reads and writes succeed both before and after the fault is detected.
    check_files(&client, 0..FILES).await?;
    put_files(&client, FILES..2 * FILES).await?;
    cluster.wait_for_crash(FAULTY_NODE).await.context("a datanode without volumes must exit")?;
    until("the faulty datanode is dead", async || Ok(cluster.ashlar(&["admin", "report"])?.contains("dead"))).await?;
    until("every block is fully replicated elsewhere", async || Ok(cluster.passes_fsck())).await?;
    check_files(&client, 0..2 * FILES).await?;
    client.close().await?;
    cluster.finish(&EXPECTED_ERRORS).await
}

#[tokio::test(flavor = "multi_thread")]
async fn blocks_of_failed_disk_are_repaired() -> Result<()> {
    if skipped("blocks_of_failed_disk_are_repaired", &[no_disks_here()]) {
        return Ok(());
    }
    // All writes, syncs and renames on the disk suddenly fail.
    let cluster = TestCluster::start(on_small_disks(options())).await?;
    check_survives(cluster, async |cluster| cluster.disk(FAULTY_NODE)?.cut_power()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn blocks_of_read_only_disk_are_repaired() -> Result<()> {
    if skipped("blocks_of_read_only_disk_are_repaired", &[no_disks_here()]) {
        return Ok(());
    }
    let cluster = TestCluster::start(on_small_disks(options())).await?;
    check_survives(cluster, async |cluster| {
        // The remount fails while the last replica is still being finalized.
        until("no file is open for writing", async || Ok(cluster.disk(FAULTY_NODE)?.make_read_only().is_ok())).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn mount_point_of_detached_disk_is_not_written() -> Result<()> {
    if skipped("mount_point_of_detached_disk_is_not_written", &[no_disks_here()]) {
        return Ok(());
    }
    let cluster = TestCluster::start(on_small_disks(options())).await?;
    let mount_point = cluster.root().join(FAULTY_NODE);
    check_survives(cluster, async |cluster| {
        cluster.disk(FAULTY_NODE)?.detach()?;
        cluster.wait_for_crash(FAULTY_NODE).await?;
        let entries: Vec<_> = std::fs::read_dir(&mount_point)?.collect();
        ensure!(entries.is_empty(), "{entries:?}");
        // The datanode must also refuse to start on the empty mount point.
        ensure!(cluster.spawn(FAULTY_NODE).is_err(), "the datanode started on an empty mount point");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_sync_fails_volume_without_retry() -> Result<()> {
    if skipped("failed_sync_fails_volume_without_retry", &[no_strace_here()]) {
        return Ok(());
    }
    let cluster = TestCluster::start(options()).await?;
    check_survives(cluster, async |cluster| {
        let pid = cluster.pid(FAULTY_NODE)?;
        let injection = SyscallFault::inject(pid, "fdatasync,fsync", "error=EIO:when=1", None).await?;
        let client = cluster.client().await?;
        // Write until the datanode gets a replica. One failed sync must fail the volume, although a retry would
        // succeed.
        for round in 0.. {
            put_files(&client, 100 + round..101 + round).await?;
            if cluster.log_of(FAULTY_NODE).contains("the volume has failed") {
                break;
            }
            ensure!(round < 50, "no sync of {FAULTY_NODE} failed");
        }
        drop(injection);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn unreadable_replica_fails_over() -> Result<()> {
    if skipped("unreadable_replica_fails_over", &[no_strace_here()]) {
        return Ok(());
    }
    let cluster = TestCluster::start(options()).await?;
    let client = cluster.client().await?;
    put_files(&client, 0..FILES).await?;
    let mut injection = Vec::new();
    for name in ["dn1", "dn2"] {
        // Sockets are read by other calls.
        injection.push(SyscallFault::inject(cluster.pid(name)?, "pread64,preadv,sendfile", "error=EIO", None).await?);
    }
    check_files(&client, 0..FILES).await?;
    drop(injection);
    client.close().await?;
    cluster.finish(&EXPECTED_ERRORS).await
}

#[tokio::test(flavor = "multi_thread")]
async fn full_disk_is_skipped_until_space_is_freed() -> Result<()> {
    if skipped("full_disk_is_skipped_until_space_is_freed", &[no_disks_here()]) {
        return Ok(());
    }
    // With three datanodes, no other can replace the full one.
    let options = on_small_disks(ClusterOptions { datanodes: 3, ..options() });
    let cluster = TestCluster::start(options).await?;
    let client = cluster.client().await?;
    put_files(&client, 0..2).await?;
    cluster.disk(FAULTY_NODE)?.fill(1 << 20)?;
    // The free space is below the reserve of 4 MiB. Blocks go to the other two datanodes, which suffices to close a
    // file.
    put_files(&client, 2..FILES).await?;
    check_files(&client, 0..FILES).await?;
    cluster.disk(FAULTY_NODE)?.empty()?;
    until("all blocks are fully replicated", async || Ok(cluster.passes_fsck())).await?;
    check_files(&client, 0..FILES).await?;
    client.close().await?;
    cluster.finish(&[]).await
}

/// Returns the arguments of the `ashlar` command that the doctor suggests for a dead disk, if it reports one.
fn suggested_command(cluster: &TestCluster) -> Result<Option<Vec<String>>> {
    let output = cluster.ashlar_raw(&["admin", "doctor", "--json"]);
    let findings: Value = serde_json::from_slice(&output.stdout)?;
    let finding =
        findings.as_array().context("expected an array")?.iter().find(|finding| finding["cause"] == "dead-disk");
    let command = finding.and_then(|finding| finding["commands"][0].as_str()?.strip_prefix("ashlar "));
    Ok(command.map(|arguments| arguments.split(' ').map(str::to_owned).collect()))
}

#[tokio::test(flavor = "multi_thread")]
async fn unformatted_disk_is_skipped_until_formatted() -> Result<()> {
    let mut cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 2, ..ClusterOptions::default() }.fast_repair())
            .await?;
    cluster.stop("dn2").await?;
    let config = cluster.root().join("node-dn2.toml");
    let disk = cluster.root().join("disk2");
    std::fs::create_dir(&disk)?;
    let text = std::fs::read_to_string(&config)?;
    let new_text = text.replace("volumes = [", &format!("volumes = [\"{}\", ", disk.display()));
    ensure!(text != new_text, "{text}");
    std::fs::write(&config, new_text)?;
    cluster.spawn("dn2")?;

    let arguments = until_some("the doctor reports the disk", async || suggested_command(&cluster)).await?;
    ensure!(std::fs::read_dir(&disk)?.count() == 0, "the unformatted directory was written to");
    let config = config.to_str().context("path is not UTF-8")?;
    let arguments: Vec<&str> =
        arguments.iter().map(|argument| if argument == "FILE" { config } else { argument }).collect();
    let output = cluster.ashlar(&arguments)?;
    ensure!(output.ends_with("restart the datanode to use it\n"), "{output}");
    cluster.stop("dn2").await?;
    cluster.spawn("dn2")?;
    cluster.until_healthy().await?;
    let report: Value = serde_json::from_str(&cluster.ashlar(&["admin", "report", "--json"])?)?;
    let datanodes = report["datanodes"].as_array().context("the report has no datanode list")?;
    let dn2 = datanodes.iter().find(|datanode| datanode["host"] == "dn2").context("dn2 is not listed")?;
    let volumes = dn2["volumes"].as_array().context("the datanode has no volume list")?;
    ensure!(volumes.len() == 2 && volumes.iter().all(|volume| volume["failed"] == false), "{report}");
    cluster.finish(&["starts without this volume"]).await
}
