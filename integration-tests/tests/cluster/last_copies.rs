//! Faults beyond the redundancy: every chunk that some disk still has must become readable, and repair must finish.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context as _, Result, ensure};
use integration_tests::{
    Pattern, SearchEnd, SyscallFault, TestCluster, check_content, no_strace_here, skipped, test_seed, until, until_ok,
};
use types::checksum::CHUNK;

use crate::erasure_coding::{BLOCK, NumberedFiles, options, path, until_metrics};
use crate::operator::{StripeReplica, admin, items};

const HOSTS: [&str; 5] = ["dn1", "dn2", "dn3", "dn4", "dn5"];
const FILES: u64 = 40;

/// A replica of a file with one block, as it is on its disk.
struct ReplicaOnDisk {
    file: u64,
    damaged_chunks: BTreeSet<usize>,
}

/// Reads the replicas on some hosts. The first chunk of each identifies its file, and is never damaged.
fn read_disks(cluster: &TestCluster, hosts: &[&str]) -> Result<Vec<ReplicaOnDisk>> {
    let mut replicas = Vec::new();
    for host in hosts {
        // A running datanode may delete or replace a replica at any time.
        for bytes in cluster.replicas(host)?.iter().filter_map(|path| fs::read(path).ok()) {
            let data = &bytes[bytes.len() - BLOCK..];
            let file =
                (0..FILES).find(|file| data.starts_with(&Pattern(*file).bytes(0, CHUNK))).context("unknown replica")?;
            let expected = Pattern(file).bytes(0, BLOCK);
            let chunks = data.chunks(CHUNK).zip(expected.chunks(CHUNK)).enumerate();
            let damaged_chunks =
                chunks.filter(|(_, (found, expected))| found != expected).map(|(index, _)| index).collect();
            replicas.push(ReplicaOnDisk { file, damaged_chunks });
        }
    }
    Ok(replicas)
}

/// Damages a chunk, which is counted from the end, in those replicas of a host for which `choose` returns one.
fn damage(cluster: &TestCluster, host: &str, mut choose: impl FnMut() -> Option<u64>) -> Result<()> {
    let mut files = cluster.replicas(host)?;
    files.sort();
    for file in files {
        choose().into_iter().try_for_each(|chunk| {
            StripeReplica { host: host.to_owned(), file: file.clone(), path: None }.damage(chunk)
        })?;
    }
    Ok(())
}

/// Waits until each of these files can be read, and has an intact replica on three of the hosts, or on all.
async fn until_repaired(cluster: &TestCluster, hosts: &[&str], files: &[u64]) -> Result<()> {
    let client = cluster.client().await?;
    until_ok("repair has finished", async || {
        let replicas = read_disks(cluster, hosts)?;
        for &file in files {
            let intact =
                replicas.iter().filter(|replica| replica.file == file && replica.damaged_chunks.is_empty()).count();
            ensure!(intact >= hosts.len().min(3), "file {file} has {intact} intact replicas");
        }
        for &file in files {
            check_content(&mut client.open(&path(file)).await?, Pattern(file), BLOCK as u64).await?;
        }
        Ok(())
    })
    .await?;
    Ok(client.close().await?)
}

/// One host is lost and replaced. Then all lose power, disks rot, and only the first host and some others return.
async fn lose_and_return(seed: u64) -> Result<()> {
    let mut random = Pattern(seed).bytes(0, 4096).into_iter().map(usize::from);
    let mut draw = |count: usize| random.next().expect("a round needs fewer numbers") % count;
    let mut cluster = TestCluster::start(options(HOSTS.len())).await?;
    NumberedFiles::write(&cluster, FILES, BLOCK).await?;
    let mut hosts = HOSTS;
    hosts.rotate_left(draw(HOSTS.len()));
    cluster.kill(hosts[0])?;
    until("the replicas of the lost host are replaced", async || {
        let blocks = admin(&cluster, &["fsck", "--blocks"])?;
        let lists_host = items(&blocks).iter().any(|line| line["block"].to_string().contains(hosts[0]));
        Ok(items(&blocks).len() as u64 >= FILES && !lists_host && cluster.is_redundant()?)
    })
    .await?;
    cluster.kill_all()?;

    let survivors = &hosts[..2 + draw(2)];
    for host in survivors {
        // With so few places, some files lose a chunk on all disks.
        damage(&cluster, host, || Some(draw(6) as u64).filter(|chunk| (1..=3).contains(chunk)))?;
    }
    let replicas = read_disks(&cluster, survivors)?;
    let is_recoverable = |file: &u64| {
        let damage =
            replicas.iter().filter(|replica| replica.file == *file).map(|replica| replica.damaged_chunks.clone());
        damage.reduce(|common, other| &common & &other).is_some_and(|common| common.is_empty())
    };
    let recoverable: Vec<u64> = (0..FILES).filter(is_recoverable).collect();
    ensure!(!recoverable.is_empty());
    for name in ["nn1"].iter().chain(survivors) {
        cluster.spawn(name)?;
    }
    until_metrics(&cluster, "the datanodes have returned", |metrics| {
        metrics.get("datanodes{state=\"alive\"}") == survivors.len() as u64
    })
    .await?;
    // The damage on the other hosts is still unknown when repair acts on these reports.
    cluster.ashlar_raw(&["admin", "scrub", survivors[1]]);
    cluster.ashlar_raw(&["admin", "scrub"]);
    until_repaired(&cluster, survivors, &recoverable).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn every_chunk_on_a_returning_disk_is_recovered() -> Result<()> {
    let end = SearchEnd::from_env("ASHLAR_LAST_COPIES_SECONDS", 1)?;
    let first_seed = test_seed();
    for round in (0..).take_while(|round| !end.is_reached(*round)) {
        let seed = first_seed + round;
        lose_and_return(seed).await.with_context(|| format!("ASHLAR_TEST_SEED={seed}"))?;
    }
    Ok(())
}

/// No host is free for a copy. In the last two cases, the replicas that count as good are damaged too.
#[tokio::test(flavor = "multi_thread")]
async fn three_hosts_repair_damage_in_one_two_or_all_replicas() -> Result<()> {
    let hosts = &HOSTS[..3];
    let mut cluster = TestCluster::start(options(hosts.len())).await?;
    NumberedFiles::write(&cluster, 1, BLOCK).await?;
    for count in 1..=hosts.len() {
        // A leader trusts the replicas that it has just seen verified.
        cluster.stop("nn1").await?;
        for (host, chunk) in hosts[..count].iter().zip(1..) {
            damage(&cluster, host, || Some(chunk))?;
        }
        cluster.spawn("nn1")?;
        cluster.until_healthy().await?;
        cluster.ashlar_raw(&["admin", "scrub", hosts[0]]);
        until("the first replica is repaired", async || {
            Ok(read_disks(&cluster, &hosts[..1])?.iter().any(|replica| replica.damaged_chunks.is_empty()))
        })
        .await
        .with_context(|| format!("{count} damaged replicas"))?;
        cluster.ashlar_raw(&["admin", "scrub"]);
        until_repaired(&cluster, hosts, &[0]).await?;
        until_ok("all replicas count", async || cluster.ashlar(&["admin", "fsck", "--verify"])).await?;
    }
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn replica_with_a_bad_inode_is_replaced() -> Result<()> {
    if skipped("replica_with_a_bad_inode_is_replaced", &[no_strace_here()]) {
        return Ok(());
    }
    let cluster = TestCluster::start(options(4)).await?;
    NumberedFiles::write(&cluster, 1, BLOCK).await?;
    let host = cluster.fullest_datanode()?;
    let replica = cluster.replicas(&host)?.remove(0);
    // This is the error of ext4 for an inode with a wrong checksum.
    let fault = SyscallFault::inject(cluster.pid(&host)?, "openat", "error=EBADMSG", Some(replica.clone())).await?;
    cluster.ashlar_raw(&["admin", "scrub", &host]);
    let others: Vec<&str> = HOSTS[..4].iter().copied().filter(|other| *other != host).collect();
    until_repaired(&cluster, &others, &[0]).await?;
    until("the unreadable replica is deleted", async || Ok(!replica.exists())).await?;
    drop(fault);
    cluster.finish(&[]).await
}
