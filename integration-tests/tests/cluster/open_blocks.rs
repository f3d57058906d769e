//! The synced bytes of streams and journals that stay open, under restarts and losses of datanodes.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use client::{Client, Config, CreateOptions, FileJournal, FileWriter};
use integration_tests::{ClusterOptions, Pattern, TestCluster, until, until_ok};
use types::{Path, Timestamp};

/// Longer than an inline file, and not a multiple of the chunk size.
const PIECE: usize = 100_001;

async fn start(datanodes: usize) -> Result<(TestCluster, Client)> {
    let options = ClusterOptions { namenodes: 1, datanodes, superuser: true, ..ClusterOptions::default() };
    let cluster = TestCluster::start(options.fast_repair().with("ASHLAR_NAMENODE__RECOVERY_PATIENCE", "3s")).await?;
    let client = cluster.client().await?;
    Ok((cluster, client))
}

fn content(pieces: usize) -> Bytes {
    Pattern(1).bytes(0, pieces * PIECE)
}

/// Creates /log as an HDFS gateway does, and syncs one piece.
async fn synced_stream(client: &Client) -> Result<FileWriter> {
    let writer = client.relay().await?.writer("job");
    let inode = writer.create(Path::parse(b"/log")?, &CreateOptions::default()).await?.inode;
    let mut stream = writer.stream(inode).await?;
    sync_piece(&mut stream).await?;
    Ok(stream)
}

async fn sync_piece(stream: &mut FileWriter) -> Result<()> {
    let start = stream.position() as usize;
    stream.write(content(start / PIECE + 1).slice(start..)).await?;
    Ok(stream.flush_replicas(true).await?)
}

/// Creates /log with one piece, and syncs a second one into its journal.
async fn synced_journal(client: &Client) -> Result<FileJournal> {
    let file = client.put(Path::parse(b"/log")?, content(1), CreateOptions::default()).await?;
    let journal = client.open_journal(file.inode).await?;
    let end = journal.append(&[(PIECE as u64, content(2).slice(PIECE..))], Timestamp::EPOCH).context("no room")?;
    ensure!(journal.wait_until_durable(end).await);
    Ok(journal)
}

fn admin(cluster: &TestCluster, arguments: &[&str]) -> String {
    String::from_utf8_lossy(&cluster.ashlar_raw(&[&["admin"], arguments].concat()).stdout).into_owned()
}

/// Waits until all blocks are committed and have their copies.
async fn until_repaired(cluster: &TestCluster) -> Result<()> {
    until_ok("the blocks are repaired", async || {
        let blocks = cluster.ashlar(&["admin", "fsck", "--blocks"])?;
        ensure!(!blocks.contains("being written"), "{blocks}");
        Ok(())
    })
    .await
}

async fn until_readable(cluster: &TestCluster, pieces: usize) -> Result<()> {
    until(
        "the synced bytes are read",
        async || Ok(cluster.ashlar_raw(&["fs", "cat", "/log"]).stdout == content(pieces)),
    )
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_stream_keeps_its_copies_through_a_rolling_restart() -> Result<()> {
    let (mut cluster, client) = start(3).await?;
    let mut stream = synced_stream(&client).await?;
    for name in ["dn1", "dn2", "dn3"] {
        until_ok("the datanode may stop", async || cluster.ashlar(&["admin", "ok-to-stop", name])).await?;
        cluster.stop(name).await?;
        // These bytes go to two datanodes, and only a recall gives them a third copy.
        sync_piece(&mut stream).await?;
        cluster.spawn(name)?;
        until_repaired(&cluster).await?;
        sync_piece(&mut stream).await?;
    }
    cluster.stop("dn1").await?;
    cluster.spawn("dn1")?;
    until_repaired(&cluster).await?;
    cluster.kill("dn2")?;
    cluster.kill("dn3")?;
    until_readable(&cluster, 7).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_stream_outlasts_the_loss_of_all_targets() -> Result<()> {
    let (mut cluster, client) = start(3).await?;
    let mut stream = synced_stream(&client).await?;
    for name in ["dn2", "dn3"] {
        cluster.pause(name)?;
    }
    until("the open block counts as short", async || {
        Ok(cluster.is_under_replicated()? && admin(&cluster, &["fsck"]).contains("1 of 3 copies"))
    })
    .await?;
    for name in ["dn2", "dn3"] {
        cluster.kill(name)?;
    }
    until("the writer has finished its block", async || Ok(!cluster.replicas("dn1")?.is_empty())).await?;
    for name in ["dn2", "dn3"] {
        cluster.spawn(name)?;
    }
    until_repaired(&cluster).await?;
    sync_piece(&mut stream).await?;
    stream.close().await?;
    until_readable(&cluster, 2).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_that_a_recovery_left_out_replace_a_lost_survivor() -> Result<()> {
    let (mut cluster, client) = start(3).await?;
    let journal = synced_journal(&client).await?;
    cluster.kill("dn2")?;
    cluster.kill("dn3")?;
    journal.hand_over().await?;
    until_readable(&cluster, 2).await?;
    cluster.kill("dn1")?;
    cluster.ashlar(&["admin", "job", "pause", "repair"])?;
    cluster.spawn("dn2")?;
    cluster.spawn("dn3")?;
    until_readable(&cluster, 2).await?;
    until("the block counts as missing", async || {
        let is_missing = |line: &str| line.contains("MISSING") && line.contains("dead: ") && !line.contains("good: ");
        Ok(admin(&cluster, &["fsck"]).lines().any(is_missing))
    })
    .await?;
    cluster.ashlar(&["admin", "job", "resume", "repair"])?;
    until("both blocks have two copies", async || Ok(admin(&cluster, &["fsck"]).matches("SHORT 2 of 3").count() == 2))
        .await?;
    until_readable(&cluster, 2).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_stream_is_recovered_from_a_former_replica() -> Result<()> {
    let (mut cluster, _) = start(3).await?;
    // The writer waits this long for its last datanode.
    let client = Client::connect(Config { op_timeout: Duration::from_secs(10), ..cluster.client_config()? }).await?;
    let mut stream = synced_stream(&client).await?;
    let names = ["dn1", "dn2", "dn3"];
    names.iter().try_for_each(|name| cluster.pause(name))?;
    names.iter().try_for_each(|name| cluster.kill(name))?;
    ensure!(sync_piece(&mut stream).await.is_err());
    let listed = admin(&cluster, &["fsck", "--blocks"]);
    cluster.spawn(names.iter().find(|name| !listed.contains(*name)).context("no replica was left out")?)?;
    until("the block is recovered", async || Ok(admin(&cluster, &["fsck"]).contains("SHORT 1 of 3"))).await?;
    until_readable(&cluster, 1).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn writer_that_ignores_a_recall_is_named_with_a_remedy() -> Result<()> {
    let (mut cluster, client) = start(3).await?;
    cluster.stop("dn3").await?;
    let journal = synced_journal(&client).await?;
    cluster.spawn("dn3")?;
    tokio::time::timeout(integration_tests::DEADLINE, journal.interrupted()).await?;
    let remedy = format!("ashlar admin session end {}", journal.session().get());
    for command in [&["ok-to-stop", "dn1"][..], &["wait", "--timeout", "1s"], &["doctor"]] {
        until_ok("the file is named", async || {
            let output = admin(&cluster, command);
            ensure!(output.contains("/log is open") && output.contains(&remedy), "{command:?}: {output}");
            Ok(())
        })
        .await?;
    }
    cluster.shell(&format!("{remedy} --yes"))?;
    until_repaired(&cluster).await?;
    cluster.until_healthy().await?;
    until_readable(&cluster, 2).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn former_replica_is_deleted_once_it_is_replaced() -> Result<()> {
    let (mut cluster, client) = start(4).await?;
    let stream = synced_stream(&client).await?;
    let listed = admin(&cluster, &["fsck", "--blocks"]);
    let holder = ["dn1", "dn2"].into_iter().find(|name| listed.contains(name)).context("too few replicas")?;
    cluster.kill(holder)?;
    until_repaired(&cluster).await?;
    let marker = content(1).slice(..64);
    ensure!(cluster.files_containing(&marker)?.len() == 4);
    cluster.spawn(holder)?;
    until("three copies are left", async || Ok(cluster.files_containing(&marker)?.len() == 3)).await?;
    stream.close().await?;
    cluster.finish(&[]).await
}

/// Changes one byte in the open replica of a datanode.
fn damage_open_replica(cluster: &TestCluster, datanode: &str, offset: usize) -> Result<()> {
    let marker = content(1).slice(offset..offset + 64);
    let mut files = cluster.files_containing(&marker)?.into_iter();
    let path = files.find(|path| path.starts_with(cluster.root().join(datanode))).context("it has no replica")?;
    let position = memchr::memmem::find(&std::fs::read(&path)?, &marker).context("the replica has changed")?;
    Ok(File::options().write(true).open(path)?.write_all_at(&[!marker[0]], position as u64)?)
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_replica_of_an_idle_stream_is_replaced() -> Result<()> {
    for command in [&["fsck", "--verify"][..], &["scrub"]] {
        let (mut cluster, client) = start(3).await?;
        let _stream = synced_stream(&client).await?;
        damage_open_replica(&cluster, "dn1", 0)?;
        admin(&cluster, command);
        until("dn1 has an intact replica", async || Ok(cluster.files_containing(content(1))?.len() == 3)).await?;
        until_ok("the copy is listed", async || cluster.ashlar(&["admin", "fsck", "--verify"])).await?;
        cluster.kill("dn2")?;
        cluster.kill("dn3")?;
        until_readable(&cluster, 1).await?;
        cluster.finish(&[]).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn report_of_a_reader_starts_the_repair_of_an_open_block() -> Result<()> {
    let (cluster, client) = start(3).await?;
    let _stream = synced_stream(&client).await?;
    // The reader meets damage whichever replica it chooses.
    for (datanode, offset) in [("dn1", 0), ("dn2", 10_000), ("dn3", 20_000)] {
        damage_open_replica(&cluster, datanode, offset)?;
    }
    ensure!(cluster.ashlar_raw(&["fs", "cat", "/log"]).stdout == content(1));
    until("repair has combined the intact chunks", async || Ok(!cluster.files_containing(content(1))?.is_empty()))
        .await?;
    cluster.finish(&[]).await
}
