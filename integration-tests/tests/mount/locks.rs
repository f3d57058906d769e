//! File locks of a mount whose session expires, and of programs outside the daemon's pid namespace.

use std::fs::{self, File};
use std::os::unix::fs::{FileExt as _, PermissionsExt as _};
use std::path::Path;

use anyhow::{Result, ensure};
use integration_tests::{ClusterOptions, TestCluster, TestMount, binary, until};
use rustix::fs::{FlockOperation, fcntl_lock, flock};

const EIO: Option<i32> = Some(5);

type LockCall = fn(&File, FlockOperation) -> rustix::io::Result<()>;
const LOCK_CALLS: [(&str, LockCall); 2] =
    [("flock", |file, operation| flock(file, operation)), ("fcntl", |file, operation| fcntl_lock(file, operation))];

fn open(path: &Path) -> std::io::Result<File> {
    File::options().create(true).truncate(false).read(true).write(true).open(path)
}

#[tokio::test(flavor = "multi_thread")]
async fn holder_of_expired_lock_is_fenced() -> Result<()> {
    if crate::skipped("holder_of_expired_lock_is_fenced") {
        return Ok(());
    }
    let options = ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() };
    let cluster = TestCluster::start(options.with("ASHLAR_NAMENODE__SESSION_TIMEOUT", "6s")).await?;
    let mounts = [TestMount::start(&cluster, &[])?, TestMount::start(&cluster, &[])?];
    let [first_root, second_root] = [mounts[0].path().to_owned(), mounts[1].path().to_owned()];
    fs::write(first_root.join("file"), b"0000000000")?;
    let locked_file = open(&first_root.join("file"))?;
    let unlocked_file = open(&first_root.join("free"))?;
    flock(&locked_file, FlockOperation::LockExclusive)?;
    locked_file.write_all_at(b"1", 0)?;
    // Data written under a lock is visible to the next holder.
    flock(&locked_file, FlockOperation::Unlock)?;
    ensure!(fs::read(second_root.join("file"))? == b"1000000000");
    flock(&locked_file, FlockOperation::LockExclusive)?;
    locked_file.write_all_at(b"22", 0)?;
    unlocked_file.write_all_at(b"goes on", 0)?;
    // Simulate a suspended machine.
    mounts[0].pause()?;
    let new_holder = open(&second_root.join("file"))?;
    until("another machine has the lock", async || {
        Ok(flock(&new_holder, FlockOperation::NonBlockingLockExclusive).is_ok())
    })
    .await?;
    new_holder.write_all_at(b"333", 0)?;
    new_holder.sync_all()?;
    mounts[0].resume()?;
    let error = locked_file.write_at(b"4444", 0).expect_err("the lock is lost");
    ensure!(error.raw_os_error() == EIO, "{error}");
    ensure!(locked_file.sync_all().is_err_and(|error| error.raw_os_error() == EIO));
    ensure!(locked_file.read_at(&mut [0; 1], 5).is_err_and(|error| error.raw_os_error() == EIO));
    unlocked_file.write_all_at(b"!", 7)?;
    unlocked_file.sync_all()?;
    ensure!(fs::read(second_root.join("free"))? == b"goes on!");
    ensure!(fs::read(second_root.join("file"))? == b"3330000000", "a write of the fenced holder was applied");
    // After unlocking, the program can use the file again.
    flock(&locked_file, FlockOperation::Unlock)?;
    drop(new_holder);
    flock(&locked_file, FlockOperation::LockExclusive)?;
    locked_file.write_all_at(b"55", 0)?;
    drop(locked_file);
    // Without the lock, the other mount may serve its cache until it is notified of the change.
    let next_holder = open(&second_root.join("file"))?;
    flock(&next_holder, FlockOperation::LockExclusive)?;
    ensure!(std::io::read_to_string(next_holder)? == "5530000000");
    drop(unlocked_file);
    for mut mount in mounts {
        mount.stop().await?;
    }
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn downgraded_lock_shows_its_writes_to_readers() -> Result<()> {
    if crate::skipped("downgraded_lock_shows_its_writes_to_readers") {
        return Ok(());
    }
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let (first, second) = (TestMount::start(&cluster, &[])?, TestMount::start(&cluster, &[])?);
    for (name, lock) in LOCK_CALLS {
        let (writer, reader) = (open(&first.path().join(name))?, open(&second.path().join(name))?);
        for version in 1..=5 {
            lock(&writer, FlockOperation::LockExclusive)?;
            writer.write_all_at(&[version], 0)?;
            lock(&writer, FlockOperation::LockShared)?;
            lock(&reader, FlockOperation::LockShared)?;
            let mut read = [0];
            let length = reader.read_at(&mut read, 0)?;
            ensure!(read[..length] == [version], "{name}: read {read:?} after version {version}");
            lock(&reader, FlockOperation::Unlock)?;
            lock(&writer, FlockOperation::Unlock)?;
        }
    }
    first.finish().await?;
    second.finish().await?;
    cluster.finish(&[]).await
}

/// A daemon in another pid namespace cannot inspect its caller.
#[tokio::test(flavor = "multi_thread")]
async fn locks_work_across_pid_namespaces() -> Result<()> {
    if crate::skipped("locks_work_across_pid_namespaces") {
        return Ok(());
    }
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let directory = tempfile::tempdir()?;
    let wrapper = directory.path().join("contained");
    fs::write(
        &wrapper,
        format!("#!/bin/sh\nexec unshare --pid --fork --kill-child '{}' \"$@\"\n", binary().display()),
    )?;
    fs::set_permissions(&wrapper, fs::Permissions::from_mode(0o700))?;
    let isolated_mount = TestMount::start_with(&cluster, &wrapper, &[])?;
    let host_mount = TestMount::start(&cluster, &[])?;
    fs::write(host_mount.path().join("file"), b"")?;
    for (name, lock) in LOCK_CALLS {
        for (holder, contender) in [(&isolated_mount, &host_mount), (&host_mount, &isolated_mount)] {
            let holder = open(&holder.path().join("file"))?;
            let contender = open(&contender.path().join("file"))?;
            lock(&holder, FlockOperation::NonBlockingLockExclusive)?;
            let result = lock(&contender, FlockOperation::NonBlockingLockExclusive);
            ensure!(result == Err(rustix::io::Errno::AGAIN), "{name}: {result:?}");
            lock(&holder, FlockOperation::Unlock)?;
            // A refused or released lock leaves no state behind.
            lock(&contender, FlockOperation::NonBlockingLockExclusive)?;
            lock(&contender, FlockOperation::Unlock)?;
            lock(&holder, FlockOperation::NonBlockingLockShared)?;
            lock(&contender, FlockOperation::NonBlockingLockShared)?;
            // Closing the files would release them a moment later.
            lock(&holder, FlockOperation::Unlock)?;
            lock(&contender, FlockOperation::Unlock)?;
        }
    }
    // The two kinds of lock are independent.
    let file = open(&isolated_mount.path().join("file"))?;
    for operation in [FlockOperation::NonBlockingLockExclusive, FlockOperation::Unlock] {
        LOCK_CALLS.iter().try_for_each(|(_, lock)| lock(&file, operation))?;
    }
    drop(file);
    // Signals do not reach this daemon, so stop it by unmounting.
    rustix::mount::unmount(isolated_mount.path(), rustix::mount::UnmountFlags::empty())?;
    isolated_mount.finish().await?;
    host_mount.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn new_mount_releases_the_locks_of_its_dead_predecessor_only() -> Result<()> {
    if crate::skipped("new_mount_releases_the_locks_of_its_dead_predecessor_only") {
        return Ok(());
    }
    let options = ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() };
    let cluster = TestCluster::start(options.with("ASHLAR_NAMENODE__SESSION_TIMEOUT", "10min")).await?;
    let mut killed_mount = TestMount::start(&cluster, &[])?;
    let mut detached_mount = TestMount::start(&cluster, &[])?;
    let locked_files =
        [open(&killed_mount.path().join("of-killed"))?, open(&detached_mount.path().join("of-detached"))?];
    locked_files.iter().try_for_each(|file| flock(file, FlockOperation::LockExclusive))?;
    until("the mount has recorded its session", async || {
        let mut records = fs::read_dir("/run/ashlar-mounts")?.flatten();
        Ok(records.any(|record| {
            fs::read_to_string(record.path()).is_ok_and(|mount_point| killed_mount.path() == Path::new(&mount_point))
        }))
    })
    .await?;

    killed_mount.kill()?;
    killed_mount.restart(&cluster, &[])?;
    // The previous daemon still serves the open file.
    let mut old_daemon = detached_mount.replace(&cluster)?;
    let is_free = |name| {
        anyhow::Ok(flock(open(&killed_mount.path().join(name))?, FlockOperation::NonBlockingLockExclusive).is_ok())
    };
    ensure!(is_free("of-killed")?);
    ensure!(!is_free("of-detached")?);

    drop(locked_files);
    old_daemon.wait()?;
    killed_mount.finish().await?;
    detached_mount.finish().await?;
    cluster.finish(&[]).await
}
