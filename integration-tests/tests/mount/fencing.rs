//! Descriptors whose locks are lost with the session of their mount.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use integration_tests::{ClusterOptions, TestCluster, TestMount, until};
use rustix::fs::{FallocateFlags, FlockOperation, copy_file_range, fallocate, flock};

/// Longer than an inline file, so that `copy_file_range` shares blocks instead of writing.
const SOURCE_LENGTH: usize = 1 << 20;

async fn start(first: &[&str]) -> Result<(TestCluster, TestMount, TestMount)> {
    let options = ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() };
    let cluster = TestCluster::start(options.with("ASHLAR_NAMENODE__SESSION_TIMEOUT", "6s")).await?;
    let (first, second) = (TestMount::start(&cluster, first)?, TestMount::start(&cluster, &[])?);
    Ok((cluster, first, second))
}

fn open(path: &Path) -> io::Result<File> {
    File::options().read(true).write(true).open(path)
}

fn create_locked(path: &Path) -> Result<File> {
    fs::write(path, "old")?;
    let file = open(path)?;
    flock(&file, FlockOperation::LockExclusive)?;
    Ok(file)
}

/// Waits until the session of the holder has expired, and returns the file with its lock.
async fn take_lock(path: &Path) -> Result<File> {
    let file = open(path)?;
    until("the lock is free", async || Ok(flock(&file, FlockOperation::NonBlockingLockExclusive).is_ok())).await?;
    Ok(file)
}

fn is_eio<T>(result: Result<T, impl Into<io::Error>>) -> bool {
    result.is_err_and(|error| error.into().raw_os_error() == Some(libc::EIO))
}

#[tokio::test(flavor = "multi_thread")]
async fn fenced_descriptor_changes_nothing() -> Result<()> {
    if crate::skipped("fenced_descriptor_changes_nothing") {
        return Ok(());
    }
    let (cluster, first, second) = start(&[]).await?;
    fs::write(first.path().join("source"), vec![7; SOURCE_LENGTH])?;
    let fenced = create_locked(&first.path().join("file"))?;
    first.pause()?;
    let holder = take_lock(&second.path().join("file")).await?;
    holder.write_all_at(b"of the new holder", 0)?;
    holder.sync_all()?;
    first.resume()?;

    for length in [0, 100] {
        ensure!(is_eio(fenced.set_len(length)), "ftruncate to {length}");
    }
    let punch = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    for mode in [FallocateFlags::empty(), FallocateFlags::ZERO_RANGE, punch] {
        ensure!(is_eio(fallocate(&fenced, mode, 0, 100)), "fallocate with {mode:?}");
    }
    let source = open(&first.path().join("source"))?;
    ensure!(is_eio(copy_file_range(&source, None, &fenced, None, SOURCE_LENGTH)), "copy_file_range");
    drop((source, fenced, holder));
    assert_eq!(cluster.ashlar(&["fs", "cat", "/file"])?, "of the new holder");

    first.finish().await?;
    second.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_lock_file_can_fence_all_open_files() -> Result<()> {
    if crate::skipped("lost_lock_file_can_fence_all_open_files") {
        return Ok(());
    }
    let (cluster, first, second) = start(&["-o", "lost_locks=mount"]).await?;
    let table = File::create(first.path().join("table"))?;
    let lock = create_locked(&first.path().join("LOCK"))?;
    table.write_all_at(b"old", 0)?;
    table.sync_all()?;
    first.pause()?;
    drop(take_lock(&second.path().join("LOCK")).await?);
    first.resume()?;

    ensure!(is_eio(table.write_at(b"new", 0)) && is_eio(table.set_len(0)));
    drop(lock);
    ensure!(is_eio(table.write_at(b"new", 0)), "the fence must outlast the lock");
    open(&first.path().join("table"))?.write_all_at(b"er", 3)?;
    drop(table);
    assert_eq!(cluster.ashlar(&["fs", "cat", "/table"])?, "older");
    first.finish().await?;
    second.finish().await?;
    cluster.finish(&[]).await
}

/// Closes a copy of a descriptor, and returns whether that failed with `EIO`. `File` ignores the result.
fn close_fails(file: &File) -> Result<bool> {
    let output = Command::new("python3").args(["-c", "import os; os.close(0)"]).stdin(file.try_clone()?).output()?;
    Ok(String::from_utf8(output.stderr)?.contains("[Errno 5]"))
}

#[tokio::test(flavor = "multi_thread")]
async fn discarded_data_fails_its_descriptor_after_the_unlock() -> Result<()> {
    if crate::skipped("discarded_data_fails_its_descriptor_after_the_unlock") {
        return Ok(());
    }
    let (cluster, first, mut second) = start(&[]).await?;
    let bystander = File::create(second.path().join("file"))?;
    let writer = create_locked(&second.path().join("file"))?;
    writer.write_all_at(b"new", 0)?;
    // The data waits in memory for a second. Only a machine that stalls for that long stores it before the pause.
    second.pause()?;
    drop(take_lock(&first.path().join("file")).await?);
    second.resume()?;

    flock(&writer, FlockOperation::Unlock)?;
    let is_stored = cluster.ashlar(&["fs", "cat", "/file"])? == "new";
    ensure!(is_stored || close_fails(&writer)?, "close");
    ensure!(!close_fails(&bystander)?, "close of a descriptor that did not write");
    let write_failed = is_eio(writer.write_at(b"new", 0));
    ensure!(is_stored || write_failed, "write");
    // The loss is reported, so the descriptor works again.
    writer.write_all_at(b"end", 0)?;
    writer.sync_all()?;
    assert_eq!(cluster.ashlar(&["fs", "cat", "/file"])?, "end");

    drop((writer, bystander));
    ensure!(second.stop().await?.success() != write_failed, "the exit code shows whether data was lost");
    first.finish().await?;
    cluster.finish(&[]).await
}
