//! Write journals under power cuts, damaged, lagging and slow replicas, a drain and a restore.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use client::{Client, ContentOptions, CreateOptions, Edit, FileJournal};
use integration_tests::{
    ClusterOptions, Pattern, SyscallFault, TestCluster, journal_counts, no_disks_here, no_strace_here, skipped, until,
};
use types::{Path, Timestamp};

const LENGTH: usize = 64 << 10;
/// The size of a record. It is not a multiple of the chunk size, so each sync rewrites the last chunk.
const RECORD: usize = 1500;
/// The number of records per round, which is enough to make the datanodes preallocate with zeros.
const RECORDS: u64 = 20;
const NODES: [&str; 4] = ["nn1", "dn1", "dn2", "dn3"];

/// The steps of a journal, in their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum JournalStep {
    Opened,
    Synced,
    BlockStored,
    Checkpointed,
    SyncedAgain,
    HandedOver,
    Closed,
}

/// A file with a journal, and the content that was acknowledged.
struct JournaledFile {
    client: Client,
    path: Path,
    journal: FileJournal,
    content: Vec<u8>,
}

impl JournaledFile {
    async fn create(client: &Client, name: &str) -> Result<Self> {
        let path = Path::parse(format!("/{name}").as_bytes())?;
        let content = Pattern(0).bytes(0, LENGTH);
        client.put(&path, content.clone(), CreateOptions::default()).await?;
        let journal = client.open_journal(client.stat(&path).await?.inode).await?;
        Ok(Self { client: client.clone(), path, journal, content: content.to_vec() })
    }

    /// Syncs records that overlap each other and the records of other rounds.
    async fn write(&mut self, round: u64) -> Result<()> {
        for number in 0..RECORDS {
            let offset = number * 1000 + round;
            let data = record(round, number);
            self.content[offset as usize..][..RECORD].copy_from_slice(&data);
            let end = self.journal.append(&[(offset, data)], Timestamp::EPOCH).context("the journal is full")?;
            ensure!(self.journal.wait_until_durable(end).await);
        }
        Ok(())
    }

    /// Stores the whole content as a block, and optionally commits it with a checkpoint.
    async fn store(&self, commits: bool) -> Result<()> {
        let copies = self.client.stat(&self.path).await?.copies();
        let block = self.client.store_block(self.content.clone().into(), copies, None).await?;
        if commits {
            let edits = [Edit::Block { offset: 0, length: LENGTH as u64, block: 0, block_offset: 0 }];
            let checkpoint = self.journal.length();
            self.journal.commit(&self.client, (vec![block], &edits), checkpoint, ContentOptions::default()).await?;
        }
        Ok(())
    }

    async fn advance_to(&mut self, last: JournalStep) -> Result<()> {
        if last >= JournalStep::Synced {
            self.write(1).await?;
        }
        if last >= JournalStep::BlockStored {
            self.store(last >= JournalStep::Checkpointed).await?;
        }
        if last >= JournalStep::SyncedAgain {
            self.write(2).await?;
        }
        if last == JournalStep::HandedOver {
            self.journal.hand_over().await?;
        }
        if last == JournalStep::Closed {
            self.store(true).await?;
            self.journal.close().await?;
        }
        Ok(())
    }

    fn check(&self, cluster: &TestCluster) -> Result<()> {
        let output = cluster.ashlar_raw(&["fs", "cat", &self.path.to_string()]);
        ensure!(output.stdout == self.content, "{}: {}", self.path, String::from_utf8_lossy(&output.stderr));
        Ok(())
    }
}

fn record(round: u64, number: u64) -> Bytes {
    Pattern(round << 32 | number).bytes(0, RECORD)
}

fn options() -> ClusterOptions {
    ClusterOptions { namenodes: 1, superuser: true, ..ClusterOptions::default() }
        .fast_repair()
        .with("ASHLAR_NAMENODE__RECOVERY_PATIENCE", "3s")
}

#[tokio::test(flavor = "multi_thread")]
async fn power_cut_after_each_step_keeps_acknowledged_records() -> Result<()> {
    if skipped("power_cut_after_each_step_keeps_acknowledged_records", &[no_disks_here()]) {
        return Ok(());
    }
    let options = options().with("ASHLAR_DATANODE__RESERVE", "4MiB").with("ASHLAR_NAMENODE__BLOCK_SIZE", "1MiB");
    let mut cluster =
        TestCluster::start(NODES.into_iter().fold(options, |options, name| options.on_disk(name, 192))).await?;
    let client = cluster.client().await?;
    let mut files = Vec::new();
    cluster.ashlar(&["admin", "job", "pause", "recovery"])?;
    let steps = [
        JournalStep::Opened,
        JournalStep::Synced,
        JournalStep::BlockStored,
        JournalStep::Checkpointed,
        JournalStep::SyncedAgain,
    ];
    for step in steps.into_iter().chain([JournalStep::HandedOver, JournalStep::Closed]) {
        let mut file = JournaledFile::create(&client, &format!("{step:?}")).await?;
        file.advance_to(step).await?;
        files.push(file);
    }
    ensure!(journal_counts(&cluster).await? == (5, 1));
    cluster.cut_power_and_restart(&NODES)?;
    until("recovery runs", async || Ok(cluster.ashlar(&["admin", "job", "resume", "recovery"]).is_ok())).await?;
    // This cut interrupts the recovery, and the next one follows it.
    for file in &files {
        file.journal.hand_over().await?;
    }
    for _ in 0..2 {
        cluster.cut_power_and_restart(&NODES)?;
        cluster.until_healthy().await?;
        files.iter().try_for_each(|file| file.check(&cluster))?;
    }
    ensure!(journal_counts(&cluster).await? == (0, 0));
    cluster.finish(&[]).await
}

/// Waits until a file of a datanode contains `text`.
async fn until_stored(cluster: &TestCluster, datanode: &str, text: &str) -> Result<()> {
    let search = format!("grep -rqF '{text}' {}", cluster.root().join(datanode).display());
    until(&format!("{datanode} has the {text}"), async || Ok(cluster.shell(&search).is_ok())).await
}

/// Suspends a datanode, and waits until the signal has taken effect.
async fn suspend(cluster: &TestCluster, datanode: &str) -> Result<()> {
    cluster.pause(datanode)?;
    let status = format!("/proc/{}/status", cluster.pid(datanode)?);
    until("the datanode is suspended", async || Ok(fs::read_to_string(&status)?.contains("(stopped)"))).await
}

#[tokio::test(flavor = "multi_thread")]
async fn any_replica_can_miss_the_last_record() -> Result<()> {
    let mut cluster = TestCluster::start(ClusterOptions { namenodes: 1, ..ClusterOptions::default() }).await?;
    let datanodes = &NODES[1..];
    for lagging in datanodes {
        let mut file = JournaledFile::create(&cluster.client().await?, lagging).await?;
        file.advance_to(JournalStep::Synced).await?;
        suspend(&cluster, lagging).await?;
        let text = format!("record that {lagging} misses");
        let end = file.journal.append(&[(0, text.clone().into())], Timestamp::EPOCH).context("the journal is full")?;
        for other in datanodes.iter().filter(|name| *name != lagging) {
            until_stored(&cluster, other, &text).await?;
        }
        cluster.kill(lagging)?;
        ensure!(!file.journal.wait_until_durable(end).await, "two of three replicas have acknowledged a record");
        cluster.spawn(lagging)?;
        file.journal.hand_over().await?;
        // The record is replayed if the restarted datanode is too late for the recovery.
        if cluster.ashlar_raw(&["fs", "cat", &file.path.to_string()]).stdout.starts_with(text.as_bytes()) {
            file.content[..text.len()].copy_from_slice(text.as_bytes());
        }
        file.check(&cluster)?;
        cluster.until_healthy().await?;
    }
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_disk_ends_a_journal() -> Result<()> {
    if skipped("slow_disk_ends_a_journal", &[no_strace_here()]) {
        return Ok(());
    }
    let cluster = TestCluster::start(ClusterOptions { namenodes: 1, ..ClusterOptions::default() }).await?;
    let mut config = cluster.client_config()?;
    config.slow_hop_after = Duration::from_secs(1);
    let mut file = JournaledFile::create(&Client::connect(config).await?, "file").await?;
    file.advance_to(JournalStep::Synced).await?;
    // The delay is shorter than the timeout for a silent datanode.
    let injection = SyscallFault::inject(cluster.pid("dn2")?, "fdatasync", "delay_enter=3s", None).await?;
    let unchanged = [(0, Bytes::copy_from_slice(&file.content[..RECORD]))];
    until("the journal ends", async || {
        let end = file.journal.append(&unchanged, Timestamp::EPOCH).context("the journal is full")?;
        Ok(!file.journal.wait_until_durable(end).await)
    })
    .await?;
    drop(injection);
    file.journal.hand_over().await?;
    file.check(&cluster)?;
    cluster.finish(&[]).await
}

/// Flips a bit of a record in the only unfinished replica of a datanode.
fn damage_record(cluster: &TestCluster, datanode: &str, record: &[u8]) -> Result<()> {
    let path = fs::read_dir(cluster.root().join(datanode).join("writing"))?.next().context("a replica")??.path();
    let offset =
        fs::read(&path)?.windows(record.len()).position(|bytes| bytes == record).context("record not found")?;
    Ok(File::options().write(true).open(path)?.write_all_at(&[record[0] ^ 1], offset as u64)?)
}

#[tokio::test(flavor = "multi_thread")]
async fn recovery_waits_for_the_only_intact_replica() -> Result<()> {
    let mut cluster = TestCluster::start(options()).await?;
    let mut file = JournaledFile::create(&cluster.client().await?, "file").await?;
    file.advance_to(JournalStep::Synced).await?;
    cluster.kill("dn3")?;
    // One datanode finds the damage while it runs, and the other at its start.
    damage_record(&cluster, "dn1", &record(1, 3))?;
    cluster.kill("dn2")?;
    damage_record(&cluster, "dn2", &record(1, 9))?;
    cluster.spawn("dn2")?;
    file.journal.hand_over().await?;
    until("doctor reports the journal", async || {
        Ok(String::from_utf8(cluster.ashlar_raw(&["admin", "doctor"]).stdout)?.contains("--accept-loss"))
    })
    .await?;
    cluster.spawn("dn3")?;
    file.check(&cluster)?;
    until("the block is repaired", async || Ok(cluster.passes_fsck())).await?;
    cluster.kill("dn3")?;
    file.check(&cluster)?;
    cluster.finish(&["damaged", "checksum"]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn lone_restarted_replica_is_replayed_once_the_loss_is_accepted() -> Result<()> {
    let mut cluster = TestCluster::start(options()).await?;
    let mut file = JournaledFile::create(&cluster.client().await?, "file").await?;
    file.advance_to(JournalStep::Synced).await?;
    NODES[1..].iter().try_for_each(|name| cluster.kill(name))?;
    cluster.spawn("dn1")?;
    file.journal.hand_over().await?;
    until("doctor reports the journal", async || {
        Ok(String::from_utf8(cluster.ashlar_raw(&["admin", "doctor"]).stdout)?.contains("--accept-loss"))
    })
    .await?;
    cluster.ashlar(&["fs", "recover", "--accept-loss", "/file"])?;
    file.check(&cluster)?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn loss_can_be_accepted_in_safe_mode() -> Result<()> {
    let mut cluster = TestCluster::start(ClusterOptions { datanodes: 1, ..options() }).await?;
    let mut file = JournaledFile::create(&cluster.client().await?, "file").await?;
    file.advance_to(JournalStep::Synced).await?;
    cluster.kill("dn1")?;
    file.journal.hand_over().await?;
    cluster.ashlar(&["admin", "safemode", "enter"])?;
    cluster.ashlar(&["fs", "recover", "--accept-loss", "/file"])?;
    ensure!(journal_counts(&cluster).await? == (0, 0));
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn drain_waits_for_a_journal_and_keeps_its_records() -> Result<()> {
    let mut cluster = TestCluster::start(options().with("ASHLAR_NAMENODE__REPLICATION", "1")).await?;
    let mut file = JournaledFile::create(&cluster.client().await?, "file").await?;
    file.advance_to(JournalStep::Synced).await?;
    let is_writing = |name: &&str| {
        fs::read_dir(cluster.root().join(name).join("writing")).is_ok_and(|mut replicas| replicas.next().is_some())
    };
    let holder = NODES.into_iter().find(is_writing).context("no datanode has the journal")?;
    cluster.ashlar(&["admin", "decommission", "--yes", "--no-wait", holder])?;
    until("the job reports the file", async || {
        let job = cluster.ashlar(&["admin", "job", "show", "1"])?;
        Ok(job.contains("/file (blk_") && job.contains("being written"))
    })
    .await?;
    file.write(2).await?;
    file.journal.hand_over().await?;
    until("the drain ends", async || Ok(cluster.ashlar(&["admin", "report"])?.contains("decommissioned"))).await?;
    cluster.kill(holder)?;
    file.check(&cluster)?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_returns_a_journaled_file_to_its_checkpoint() -> Result<()> {
    let mut cluster = TestCluster::start(options()).await?;
    let mut file = JournaledFile::create(&cluster.client().await?, "file").await?;
    file.advance_to(JournalStep::Checkpointed).await?;
    let checkpointed = file.content.clone();
    file.write(2).await?;
    cluster.shell(&format!("ashlar admin backup {}/backup", cluster.root().display()))?;
    cluster.kill("nn1")?;
    fs::remove_dir_all(cluster.root().join("nn1"))?;
    cluster.shell(&format!("ashlar restore -c {0}/node-nn1.toml {0}/backup", cluster.root().display()))?;
    cluster.spawn("nn1")?;
    file.content = checkpointed;
    until("the datanodes are back", async || Ok(file.check(&cluster).is_ok())).await?;
    ensure!(journal_counts(&cluster).await? == (0, 0));
    cluster.finish(&[]).await
}
