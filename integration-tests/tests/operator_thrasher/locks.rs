//! Episodes in which a mount has the lock delegation of a file that another mount wants to lock.

use std::fs::File;
use std::io::Read as _;

use anyhow::{Context, Result, ensure};
use client::{LockFamily, LockKind, LockRequest, Path};
use integration_tests::thrasher::TrackedFeature;
use integration_tests::{SyncedFile, TestMount, until};
use rustix::fs::FlockOperation::{NonBlockingLockExclusive, Unlock};
use rustix::fs::flock;
use rustix::io::Errno;

use crate::checks::{apply_remedy, first_finding, settled};
use crate::world::OperatorState;

const FLOCK: LockRequest =
    LockRequest { owner: 1, family: LockFamily::Whole, first: 0, last: u64::MAX, kind: Some(LockKind::Write), pid: 1 };

/// Leaves a file locked under a delegation, with synced writes in its journal.
async fn lock_and_write(world: &mut OperatorState, holder: &mut SyncedFile) -> Result<()> {
    holder.write_into_journal(&world.cluster).await?;
    let before = world.coverage.count(TrackedFeature::LockDelegation);
    until("the locks are delegated", async || {
        world.coverage.sample().await;
        for _ in 0..3 {
            flock(&holder.file, Unlock)?;
            flock(&holder.file, NonBlockingLockExclusive)?;
        }
        Ok(world.coverage.count(TrackedFeature::LockDelegation) > before)
    })
    .await?;
    Ok(holder.write_synced(2)?)
}

/// Opens a file whose name the mount may not know yet.
async fn open(world: &OperatorState, mount: usize, path: &str) -> Result<File> {
    let local = world.on_mount(mount, path);
    settled("the file is visible", async || Ok(File::options().read(true).write(true).open(&local)?)).await
}

fn check_excluded(file: &File) -> Result<()> {
    let attempt = flock(file, NonBlockingLockExclusive);
    ensure!(
        attempt == Err(Errno::AGAIN),
        "check 10: locking a file that another mount has locked returned {attempt:?}"
    );
    Ok(())
}

/// Takes the lock, and checks that the file has the data of its previous holder.
async fn take_over(mut file: &File, previous: &SyncedFile) -> Result<()> {
    settled("check 10: a released lock is available", async || Ok(flock(file, NonBlockingLockExclusive)?)).await?;
    let mut content = Vec::new();
    file.read_to_end(&mut content)?;
    previous.check(&content).context("check 10: the next holder reads the written data")
}

/// A delegated lock outlasts the leader or a datanode, and passes to another mount.
pub(crate) async fn contend_locks(world: &mut OperatorState) -> Result<()> {
    let path = world.new_path();
    let mount = world.rng.roll(2) as usize;
    let mut holder = SyncedFile::create(&world.on_mount(mount, &path))?;
    let contender = open(world, 1 - mount, &path).await?;
    lock_and_write(world, &mut holder).await?;
    let victim = world.kill_leader_or_datanode().await?;
    check_excluded(&contender)?;
    holder.append(b"not synced")?;
    flock(&holder.file, Unlock)?;
    take_over(&contender, &holder).await?;
    check_excluded(&holder.file)?;
    drop((holder, contender));
    world.cluster.spawn(&victim)?;
    world.remove(&path)
}

/// A mount dies with a lock delegation and a journal.
pub(crate) async fn lose_lock_holder(world: &mut OperatorState) -> Result<()> {
    let path = world.new_path();
    let client = world.cluster.client().await?;
    let mut mount = TestMount::start(&world.cluster, &[])?;
    let mut holder = SyncedFile::create(&mount.path().join(path.trim_start_matches('/')))?;
    let inode = client.stat(Path::parse(path.as_bytes())?).await?.inode;
    let contender = open(world, 0, &path).await?;
    lock_and_write(world, &mut holder).await?;
    mount.kill()?;
    check_excluded(&contender)?;
    let held = client.test_lock(inode, FLOCK).await?.context("check 10: a killed mount keeps its locks")?;
    // A delegation has no process. On a slow machine the mount may have returned it as idle.
    if held.pid == 0 {
        let commands = first_finding(world, "stuck-locks", &path).await?;
        let confirmed: Vec<_> = commands.iter().map(|command| format!("{command} --yes")).collect();
        apply_remedy(world, "stuck-locks", &confirmed).await?;
    } else {
        client.admin().end_session(held.session).await?;
    }
    take_over(&contender, &holder).await?;
    drop((holder, contender));
    client.close().await?;
    world.remove(&path)
}
