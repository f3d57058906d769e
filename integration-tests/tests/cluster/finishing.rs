//! A datanode crashes while it finalizes a replica: before the data is synced, before the rename, or before the rename
//! is synced.

use anyhow::{Context, Result};
use client::CreateOptions;
use integration_tests::{
    ClusterOptions, Pattern, SyscallFault, TestCluster, check_content, no_strace_here, skipped, until,
};
use types::Path;

const LENGTH: usize = 300_000;
/// The system calls of a finalization at which the datanode is killed, in order. The first syncs the replica's data.
const STEPS: [(&str, &str); 3] =
    [("fdatasync", "before the sync"), ("rename", "before the name"), ("fsync", "before the name is synced")];

fn has_open_replica(cluster: &TestCluster, name: &str) -> Result<bool> {
    Ok(std::fs::read_dir(cluster.root().join(name).join("writing"))?.next().is_some())
}

#[tokio::test(flavor = "multi_thread")]
async fn write_survives_datanode_crash_during_finalize() -> Result<()> {
    if skipped("write_survives_datanode_crash_during_finalize", &[no_strace_here()]) {
        return Ok(());
    }
    let options = ClusterOptions { namenodes: 1, ..ClusterOptions::default() }
        .fast_repair()
        .with("ASHLAR_NAMENODE__DIGEST_INTERVAL", "2s")
        .with("ASHLAR_DATANODE__INVENTORY_INTERVAL", "2s");
    let mut cluster = TestCluster::start(options).await?;
    let client = cluster.client().await?;
    // With three datanodes, each is at some position of every pipeline.
    for (index, victim) in ["dn1", "dn2", "dn3"].into_iter().enumerate() {
        let (call, crash_point) = STEPS[index];
        let calls = if call == "rename" { "rename,renameat,renameat2" } else { call };
        let path = Path::parse(format!("/{call}").as_bytes())?;
        let mut writer = client.create(&path, CreateOptions::default()).await?;
        writer.write(Pattern(index as u64).bytes(0, LENGTH)).await?;
        writer.flush().await?;
        let injection = SyscallFault::inject(cluster.pid(victim)?, calls, "signal=KILL", None).await?;
        writer.close().await.with_context(|| format!("{victim} dies {crash_point}"))?;
        cluster.wait_for_crash(victim).await?;
        drop(injection);
        check_content(&mut client.open(&path).await?, Pattern(index as u64), LENGTH as u64).await?;
        cluster.spawn(victim)?;
        until("all blocks are fully replicated and finalized", async || {
            let is_clean = cluster.replicas(victim)?.len() == index + 1 && !has_open_replica(&cluster, victim)?;
            Ok(is_clean && cluster.passes_fsck())
        })
        .await
        .with_context(|| format!("{victim} died {crash_point}: {:?}", cluster.replicas(victim)))?;
    }
    // A single datanode can serve all files.
    cluster.kill("dn1")?;
    cluster.kill("dn2")?;
    for (index, (call, _)) in STEPS.into_iter().enumerate() {
        let path = Path::parse(format!("/{call}").as_bytes())?;
        check_content(&mut client.open(&path).await?, Pattern(index as u64), LENGTH as u64).await?;
    }
    client.close().await?;
    cluster.finish(&[]).await
}
