//! The encrypted leases and the lock delegation of killed clients. Their write journal is replayed when the archive opens.

use std::fs::{self, File};

use anyhow::{Context, Result, ensure};
use integration_tests::{TestMount, no_mounts_here, skipped, until};
use rustix::fs::{FlockOperation, fcntl_lock};
use rustix::io::Errno;
use serde_json::Value;

use crate::archive::{Archive, archived_content};
use crate::hdfs;
use crate::hdfs_client::{HdfsClient, NumberReply};
use crate::inventory::{ClusterObserver, insert, select};
use crate::manifest::Manifest;

pub(super) fn locking_sessions(observer: &ClusterObserver<'_>) -> Result<Manifest> {
    let mut manifest = Manifest::new();
    for session in observer.list(&["admin", "session", "ls"])?.into_iter().map(Value::Object) {
        if session["locks"] != 0 {
            let entry = select(&session, &["client", "opened", "open_files", "locks", "locked"]);
            insert(&mut manifest, "locking session", &session["session"], entry);
        }
    }
    Ok(manifest)
}

/// One writer adds a block under its old lease, and the file of the other is recovered.
pub(super) async fn resume_writers(archive: &Archive, observer: &ClusterObserver<'_>) -> Result<()> {
    let client = HdfsClient(archive.hdfs_gateway()?);
    let _gateway = hdfs::start_gateway(observer, client.0).await?;
    let path = "/hdfs/between-blocks";
    let addition = b"written after the upgrade";
    let request = client.write_second_block(path, "golden-writer", addition)?;
    until("the file is closed", async || Ok(client.call::<NumberReply>("complete", &request)?.value == 1)).await?;
    observer.ensure_content(path, &[&archived_content("between", 30_000)[..], addition].concat())?;
    hdfs::recover_lease(client, observer, 70_000).await
}

/// Checks that the delegation, which contains no lock, excludes another mount until its session ends.
pub(super) async fn end_lock_delegation(observer: &ClusterObserver<'_>) -> Result<()> {
    if skipped("the lock delegation in the released data", &[no_mounts_here()]) {
        return Ok(());
    }
    let (_, session) = locking_sessions(observer)?.into_keys().next().context("no session has a lock")?;
    let config = observer.cluster.root().join("host.toml").display().to_string();
    let mount = TestMount::start_with(observer.cluster, observer.program, &["--config", &config])?;
    let content = fs::read(mount.path().join("secret/blocks"))?;
    ensure!(content == archived_content("/secret/blocks", 300_000), "/secret/blocks differs on a mount");

    let file = File::options().write(true).open(mount.path().join("blocks/locked"))?;
    let lock = || fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive);
    let refused = lock();
    ensure!(refused == Err(Errno::AGAIN), "locking a delegated file: {refused:?}");
    observer.run(&["admin", "session", "end", "--yes", &session])?;
    until("the lock is granted", async || Ok(lock().is_ok())).await?;
    drop(file);
    mount.finish().await
}
