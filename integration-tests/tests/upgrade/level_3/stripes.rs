//! The stripes of 0.3.0 are verified, decoded and retired, and its deleted snapshot is freed.

use anyhow::{Context, Result, ensure};
use integration_tests::{Release, TestCluster, binary, until};

use super::snapshots;
use crate::archive::Archive;
use crate::inventory::{ClusterObserver, hash};
use crate::manifest::{ensure_unchanged, released};

/// Each datanode is stopped once. Without two of them, both parity columns are needed.
const OUTAGES: [&[&str]; 3] = [&["dn5"], &["dn1", "dn2"], &["dn3", "dn4"]];
/// A coded file that only snapshots hold.
const IN_A_SNAPSHOT: &str = "/snap/.snapshot/first/coded";

pub(crate) fn read_coded_files(release: Release, observer: &ClusterObserver<'_>) -> Result<()> {
    let mut count = 0;
    for ((_, path), entry) in released(release)? {
        if entry["kind"] == "file" && (path.starts_with("/coded/") || path == IN_A_SNAPSHOT) {
            ensure!(entry["sha256"] == hash(&observer.run(&["fs", "cat", &path])?), "{path} differs");
            count += 1;
        }
    }
    ensure!(count > 20, "only {count} files were read");
    Ok(())
}

/// Reads the coded files without each group of datanodes. After each outage, `healthy_tree` must pass `fsck` again.
pub(crate) async fn decode_in_each_outage(
    release: Release,
    cluster: &mut TestCluster,
    healthy_tree: &str,
) -> Result<()> {
    for stopped in OUTAGES {
        for name in stopped {
            cluster.stop(name).await?;
        }
        read_coded_files(release, &ClusterObserver::new(cluster, binary()))
            .with_context(|| format!("without {stopped:?}"))?;
        stopped.iter().try_for_each(|name| cluster.spawn(name))?;
        until("all replicas are back", async || Ok(cluster.ashlar(&["admin", "fsck", healthy_tree]).is_ok())).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stripes_of_0_3_are_decoded_and_retired() -> Result<()> {
    let archive = Archive::new(Release::V0_3, 112);
    let mut cluster = archive.open_finalized().await?;
    let report = ClusterObserver::new(&cluster, binary()).run(&["admin", "scrub", "--stripes"])?;
    let report = String::from_utf8(report)?;
    ensure!(report.contains("7 stripes with correct parity, 0 with wrong parity"), "{report}");

    decode_in_each_outage(Release::V0_3, &mut cluster, "/").await?;

    let observer = ClusterObserver::new(&cluster, binary());
    for path in ["/snap/kept", "/snap/inner/file", "/journal/file"] {
        observer.store_and_read(path)?;
    }
    for task in ["garbage", "coding", "compaction"] {
        observer.run(&["admin", "job", "resume", task])?;
    }
    observer.run(&["admin", "reclaim", "--yes"])?;
    until("the deleted snapshot is freed", async || {
        let tasks = observer.list(&["admin", "job", "tasks"])?;
        let garbage = tasks.iter().find(|task| task["name"] == "garbage").context("the garbage task is not listed")?;
        Ok(garbage["left"].as_u64().unwrap_or(0) == 0)
    })
    .await?;
    let dead_bytes = || anyhow::Ok(observer.json(&["admin", "status"])?["erasure_coding"]["dead_bytes"].take());
    until("the stripes with dead members are retired", async || Ok(dead_bytes()? == 0)).await?;
    read_coded_files(Release::V0_3, &observer).context("after the retirement")?;
    ensure_unchanged(Release::V0_3, &["snapshot path"], snapshots(&observer)?)?;
    cluster.finish(&[]).await
}
