//! A client disappears with lock delegations.

use anyhow::{Context, Result, ensure};
use client::{Bytes, Client, Config, CreateOptions, LockFamily, LockKind, LockRequest, Path};
use integration_tests::{ClusterOptions, TestCluster, http, until};
use types::{Code, InodeId};

use crate::doctor::{until_finding, until_no_findings};

const LOCK: LockRequest =
    LockRequest { owner: 1, family: LockFamily::Ranges, first: 0, last: 0, kind: Some(LockKind::Write), pid: 1 };
/// A lock that conflicts with a delegation, but not with [`LOCK`].
const OTHER_BYTE: LockRequest = LockRequest { first: 1, last: 1, ..LOCK };

/// Obtains the delegations of files with a client whose tasks then end.
fn abandon_delegations(config: Config, inodes: [InodeId; 2]) -> Result<()> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let client = Client::connect(config).await?;
        for inode in inodes.repeat(10) {
            client.locker(inode).lock(LOCK).await?;
        }
        Ok(())
    })
}

async fn until_stuck_files(cluster: &TestCluster, count: usize) -> Result<()> {
    let series = format!("ashlar_namenode_files_with_stuck_locks {count}\n");
    let address = cluster.web_address("nn1")?;
    until(&series, async || Ok(http::get(address, "/metrics", &[]).await?.text().contains(&series))).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unanswered_recalls_are_reported_until_the_session_ends() -> Result<()> {
    let options = ClusterOptions { namenodes: 1, datanodes: 1, superuser: true, ..ClusterOptions::default() }
        .with("ASHLAR_NAMENODE__REPLICATION", "1")
        .with("ASHLAR_NAMENODE__SESSION_TIMEOUT", "10min");
    let cluster = TestCluster::start(options).await?;
    let client = cluster.client().await?;
    let awaited = client.put(Path::parse(b"/file-awaited")?, Bytes::new(), CreateOptions::default()).await?.inode;
    let tried = client.put(Path::parse(b"/file-tried")?, Bytes::new(), CreateOptions::default()).await?.inode;
    let config = cluster.client_config()?;
    tokio::task::spawn_blocking(move || abandon_delegations(config, [awaited, tried])).await??;

    let wait = async { anyhow::Ok(client.lock_wait(awaited, OTHER_BYTE, std::future::pending()).await?) };
    let remedy = async {
        let refusal = client.lock(tried, OTHER_BYTE).await.err().context("the locks were not delegated")?;
        ensure!(refusal.code() == Code::LockConflict, "{refusal}");
        until_stuck_files(&cluster, 2).await?;
        let holder = client.test_lock(tried, OTHER_BYTE).await?.context("no lock is reported")?.session;
        let finding = until_finding(&cluster, "stuck-locks").await?;
        ensure!(finding.summary.starts_with("the locks of /file-"), "{}", finding.summary);
        for command in finding.runbook_commands("Stuck locks", &[("SESSION", &holder.get().to_string())])? {
            cluster.shell(&format!("{command} --yes"))?;
        }
        Ok(())
    };
    tokio::try_join!(wait, remedy)?;
    client.lock(tried, OTHER_BYTE).await?;
    until_stuck_files(&cluster, 0).await?;
    until_no_findings(&cluster).await?;
    client.close().await?;
    cluster.finish(&[]).await
}
