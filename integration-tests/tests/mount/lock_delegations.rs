//! Locks that a mount decides itself, as other clients see them.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;

use anyhow::{Context as _, Result, ensure};
use client::{Client, LockFamily, LockKind, LockRequest, Path};
use integration_tests::{ClusterOptions, TestCluster, TestMount, until};
use rustix::fs::FlockOperation::{LockExclusive, NonBlockingLockExclusive, Unlock};
use rustix::fs::flock;
use rustix::io::Errno;
use types::InodeId;
use types::lock_delegation::MAX_DELEGATED_LOCKS;

use crate::requests::count_requests;

const FLOCK: LockRequest =
    LockRequest { owner: 1, family: LockFamily::Whole, first: 0, last: u64::MAX, kind: Some(LockKind::Write), pid: 1 };

fn options() -> ClusterOptions {
    ClusterOptions { namenodes: 1, datanodes: 1, superuser: true, ..ClusterOptions::default() }
}

fn open(mount: &TestMount, name: &str) -> std::io::Result<File> {
    File::options().create(true).truncate(false).read(true).write(true).open(mount.path().join(name))
}

async fn inode_of(client: &Client, path: &str) -> Result<InodeId> {
    Ok(client.stat(&Path::parse(path.as_bytes())?).await?.inode)
}

/// Opens a file, and locks it until that takes no request.
async fn lock_delegated(cluster: &TestCluster, mount: &TestMount, name: &str) -> Result<File> {
    let file = open(mount, name)?;
    until("the locks are delegated", async || {
        let file = file.try_clone()?;
        Ok(count_requests(cluster, &["SetLock"], move || Ok(flock(file, LockExclusive)?)).await?.0 == [0])
    })
    .await?;
    Ok(file)
}

#[tokio::test(flavor = "multi_thread")]
async fn delegated_locks_exclude_local_and_remote_owners() -> Result<()> {
    if crate::skipped("delegated_locks_exclude_local_and_remote_owners") {
        return Ok(());
    }
    let cluster = TestCluster::start(options()).await?;
    let mount = TestMount::start(&cluster, &["-o", "durability=fsync"])?;
    let other = TestMount::start(&cluster, &[])?;
    for (name, contending_mount) in [("local", &mount), ("remote", &other)] {
        let contender = open(contending_mount, name)?;
        let holder = lock_delegated(&cluster, &mount, name).await?;
        holder.write_all_at(b"data", 0)?;
        ensure!(flock(&contender, NonBlockingLockExclusive) == Err(Errno::AGAIN), "{name}");
        let waiter = std::thread::spawn(move || flock(&contender, LockExclusive).map(|()| contender));
        flock(&holder, Unlock)?;
        let contender = waiter.join().expect("the waiter panicked")?;
        ensure!(std::io::read_to_string(&contender)? == "data", "{name}");
        ensure!(flock(&holder, NonBlockingLockExclusive) == Err(Errno::AGAIN), "{name}");
    }

    let client = cluster.client().await?;
    let tested = lock_delegated(&cluster, &mount, "tested").await?;
    let held = client.test_lock(inode_of(&client, "/tested").await?, FLOCK).await?;
    ensure!(held.is_some_and(|held| held.pid == std::process::id()), "{held:?}");
    drop(tested);

    // One range more than a delegation holds moves all of them to the cluster.
    let inode = inode_of(&client, "/local").await?;
    let byte = |index: u64| LockRequest { family: LockFamily::Ranges, first: 2 * index, last: 2 * index, ..FLOCK };
    let locker = client.locker(inode);
    locker.lock_wait(FLOCK, std::future::pending()).await?;
    for index in 0..MAX_DELEGATED_LOCKS as u64 {
        locker.lock(byte(index)).await?;
    }
    for index in 0..MAX_DELEGATED_LOCKS as u64 {
        ensure!(client.test_lock(inode, LockRequest { owner: 2, ..byte(index) }).await?.is_some(), "{index}");
    }
    client.close().await?;
    mount.finish().await?;
    other.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn silent_holder_locks_the_whole_file_until_its_session_ends() -> Result<()> {
    if crate::skipped("silent_holder_locks_the_whole_file_until_its_session_ends") {
        return Ok(());
    }
    let cluster = TestCluster::start(options().with("ASHLAR_NAMENODE__SESSION_TIMEOUT", "10min")).await?;
    let mount = TestMount::start(&cluster, &[])?;
    let other = TestMount::start(&cluster, &[])?;
    let client = cluster.client().await?;
    let contender = open(&other, "file")?;
    let holder = lock_delegated(&cluster, &mount, "file").await?;
    flock(&holder, Unlock)?;
    mount.pause()?;
    let attempt = flock(&contender, NonBlockingLockExclusive);
    let takeover = async {
        let held = client.test_lock(inode_of(&client, "/file").await?, FLOCK).await?.context("no lock is reported")?;
        client.close_abandoned_session(held.session).await?;
        flock(&contender, LockExclusive)?;
        anyhow::Ok(held)
    }
    .await;
    // Before any failure, because closing a file waits for its mount.
    mount.resume()?;
    let held = takeover?;
    ensure!(attempt == Err(Errno::AGAIN), "{attempt:?}");
    ensure!((held.first, held.last, held.kind, held.pid) == (0, u64::MAX, LockKind::Write, 0), "{held:?}");
    let attempt = flock(&holder, NonBlockingLockExclusive);
    ensure!(attempt == Err(Errno::AGAIN), "the former holder got {attempt:?}");
    drop((holder, contender));
    client.close().await?;
    mount.finish().await?;
    other.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_delegation_is_returned() -> Result<()> {
    if crate::skipped("idle_delegation_is_returned") {
        return Ok(());
    }
    let cluster = TestCluster::start(options()).await?;
    let mount = TestMount::start(&cluster, &[])?;
    drop(lock_delegated(&cluster, &mount, "idle-file").await?);
    until("the mount has no locks", async || {
        Ok(!cluster.ashlar(&["admin", "session", "ls", "--json"])?.contains("idle-file"))
    })
    .await?;
    mount.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn lock_refreshes_a_file_that_is_not_watched() -> Result<()> {
    if crate::skipped("lock_refreshes_a_file_that_is_not_watched") {
        return Ok(());
    }
    let cluster = TestCluster::start(options()).await?;
    let mounts = [TestMount::start(&cluster, &[])?, TestMount::start(&cluster, &[])?];
    let path = mounts[0].path().join("counter");
    fs::write(&path, [0])?;
    for index in 0..types::WATCHED_NAMES {
        fs::hard_link(&path, path.with_extension(index.to_string()))?;
    }
    let files = [open(&mounts[0], "counter")?, open(&mounts[1], "counter")?];
    for (expected, file) in (0..20).zip(files.iter().cycle()) {
        let mut counter = [0];
        flock(file, LockExclusive)?;
        file.read_exact_at(&mut counter, 0)?;
        ensure!(counter == [expected], "read {counter:?} instead of {expected}");
        file.write_all_at(&[expected + 1], 0)?;
        flock(file, Unlock)?;
        // This fills the caches.
        file.read_exact_at(&mut counter, 0)?;
    }
    drop(files);
    for mount in mounts {
        mount.finish().await?;
    }
    cluster.finish(&[]).await
}
