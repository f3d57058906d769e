//! Writers are killed or suspended, and other clients take over their leases.

use std::io::Write;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use client::{AppendOptions, Client, CreateOptions};
use integration_tests::{ClusterOptions, Pattern, TestCluster, check_content, until};
use types::{Code, Path};

const PATTERN: Pattern = Pattern(11);
const INITIAL_LENGTH: u64 = 100_000;
/// The number of bytes sent to the lost writer, which reads them in chunks of 1 MiB.
const APPENDED_LENGTH: u64 = 8 << 20;

fn options() -> ClusterOptions {
    ClusterOptions::default()
        .fast_repair()
        .with("ASHLAR_NAMENODE__LEASE_SOFT_LIMIT", "1s")
        .with("ASHLAR_NAMENODE__RECOVERY_PATIENCE", "3s")
}

fn path() -> Result<Path> {
    Ok(Path::parse(b"/log")?)
}

/// Starts a process that appends to a file, and waits until it is in the middle of a block.
async fn spawn_writer(cluster: &TestCluster, client: &Client) -> Result<(Child, ChildStdin)> {
    client.put(&path()?, PATTERN.bytes(0, INITIAL_LENGTH as usize), CreateOptions::default()).await?;
    let mut writer =
        cluster.command().args(["fs", "append", "-", "/log"]).stdin(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    let mut stdin = writer.stdin.take().context("stdin is not piped")?;
    for offset in (0..APPENDED_LENGTH).step_by(1 << 20) {
        stdin.write_all(&PATTERN.bytes(INITIAL_LENGTH + offset, 1 << 20))?;
    }
    until("the writer's block reaches dn1", async || has_open_replica(&cluster.root().join("dn1"))).await?;
    Ok((writer, stdin))
}

/// Returns whether a replica of more than 1 MiB is being written below a directory.
fn has_open_replica(directory: &std::path::Path) -> Result<bool> {
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        let is_large = metadata.len() > 1 << 20 && entry.path().to_string_lossy().contains("/writing/");
        if is_large || (metadata.is_dir() && has_open_replica(&entry.path())?) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Takes over the file once its lease has passed the soft limit, appends `extra_len` bytes, and returns the new length.
async fn take_over(client: &Client, extra_len: u64) -> Result<u64> {
    let mut new_writer = None;
    until("the file is taken over", async || match client.append(&path()?, AppendOptions::default()).await {
        Ok(writer) => {
            new_writer = Some(writer);
            Ok(true)
        }
        Err(error) if error.code() == Code::LeaseHeld => Ok(false),
        Err(error) => Err(error.into()),
    })
    .await?;
    let mut writer = new_writer.context("the file was not opened")?;
    let recovered_len = writer.position();
    ensure!(
        (INITIAL_LENGTH..=INITIAL_LENGTH + APPENDED_LENGTH).contains(&recovered_len),
        "unexpected recovered length {recovered_len}"
    );
    let start = recovered_len / 8 * 8;
    writer
        .write(
            PATTERN
                .bytes(start, (recovered_len - start + extra_len) as usize)
                .slice((recovered_len - start) as usize..),
        )
        .await?;
    let attributes = writer.close().await?;
    ensure!(attributes.length.get() == recovered_len + extra_len, "{} after {recovered_len}", attributes.length);
    Ok(recovered_len + extra_len)
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_writer_is_taken_over_mid_block() -> Result<()> {
    let cluster = TestCluster::start(options()).await?;
    let client = cluster.client().await?;
    let (mut writer, stdin) = spawn_writer(&cluster, &client).await?;
    writer.kill()?;
    writer.wait()?;
    drop(stdin);
    let length = take_over(&client, 300_000).await?;
    check_content(&mut client.open(&path()?).await?, PATTERN, length).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn suspended_writer_is_fenced_after_takeover() -> Result<()> {
    let mut cluster = TestCluster::start(options()).await?;
    let client = cluster.client().await?;
    let (zombie, mut stdin) = spawn_writer(&cluster, &client).await?;
    let signal = |name: &str| -> Result<()> {
        ensure!(Command::new("kill").args([name, &zombie.id().to_string()]).status()?.success(), "kill {name}");
        Ok(())
    };
    signal("-STOP")?;
    // One datanode misses the recovery.
    cluster.kill("dn3")?;
    let length = take_over(&client, 300_000).await?;
    cluster.spawn("dn3")?;
    signal("-CONT")?;
    // The write fails if the process has already been fenced and has exited.
    stdin.write_all(&Pattern(12).bytes(0, 2 << 20)).ok();
    drop(stdin);
    let exit = tokio::task::spawn_blocking(move || zombie.wait_with_output());
    let output = tokio::time::timeout(Duration::from_secs(120), exit).await???;
    ensure!(!output.status.success(), "a fenced writer must fail");
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    ensure!(stderr.contains("/log"), "{stderr}");
    check_content(&mut client.open(&path()?).await?, PATTERN, length).await?;
    ensure!(!client.stat(&path()?).await?.writing, "the lease must be released");
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn write_survives_two_datanode_crashes_in_one_block() -> Result<()> {
    let mut cluster = TestCluster::start(options()).await?;
    let client = cluster.client().await?;
    let mut writer = client.create(&path()?, CreateOptions::default()).await?;
    const CHUNK_SIZE: usize = 1 << 20;
    for chunk_index in 0..48_u64 {
        match chunk_index {
            10 => cluster.kill("dn2")?,
            // The write must complete with two live datanodes.
            20 => {
                cluster.kill("dn3")?;
                cluster.spawn("dn2")?;
            }
            _ => {}
        }
        writer.write(PATTERN.bytes(chunk_index * CHUNK_SIZE as u64, CHUNK_SIZE)).await?;
    }
    // The close waits for a repair. If that stalls, only the server logs show why.
    let log = |name: &String| format!("{name}:\n{}", cluster.log_of(name));
    writer.close().await.with_context(|| cluster.names().iter().map(log).collect::<String>())?;
    check_content(&mut client.open(&path()?).await?, PATTERN, 48 * CHUNK_SIZE as u64).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn lease_is_released_when_finalize_fails() -> Result<()> {
    let cluster = TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..options() }).await?;
    let client = cluster.client().await?;
    let mut writer = client.create(&path()?, CreateOptions::default()).await?;
    writer.write(PATTERN.bytes(0, 3 << 20)).await?;
    until("the block is on the datanode", async || has_open_replica(&cluster.root().join("dn1"))).await?;
    cluster.pause("dn1")?;
    ensure!(writer.close().await.is_err(), "the block was finished without its datanode");
    until("the file is released", async || Ok(!client.stat(&path()?).await?.writing)).await?;
    cluster.resume("dn1")?;
    cluster.finish(&[]).await
}
