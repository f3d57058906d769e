//! Two mounts of one cluster, as on two machines.

use std::fs::{self, File, OpenOptions};
use std::io::{Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use integration_tests::{ClusterOptions, TestCluster, TestMount, until};
use rustix::fs::{FlockOperation, flock};

/// The number of lines that each of the two writers appends.
const LINES: usize = 200;

#[tokio::test(flavor = "multi_thread")]
async fn two_mounts_are_one_file_system() -> Result<()> {
    if crate::skipped("two_mounts_are_one_file_system") {
        return Ok(());
    }
    let cluster = TestCluster::start(ClusterOptions { namenodes: 1, ..ClusterOptions::default() }).await?;
    // Disable caching, so that each mount sees the other's changes immediately.
    let mounts = [
        TestMount::start(&cluster, &["-o", "attr_timeout=0s"])?,
        TestMount::start(&cluster, &["-o", "attr_timeout=0s"])?,
    ];
    let [first, second] = [mounts[0].path().to_owned(), mounts[1].path().to_owned()];
    tokio::task::spawn_blocking(move || {
        appends_lose_no_line(&first, &second).context("appends")?;
        long_append_is_atomic(&first, &second).context("long appends")?;
        closed_file_is_visible(&first, &second).context("close to open")?;
        unlinked_file_stays_usable(&first, &second).context("removed while open")?;
        locks_hold_across_mounts(&first, &second).context("locks")
    })
    .await??;
    for mount in mounts {
        mount.finish().await?;
    }
    cluster.finish(&[]).await
}

fn appends_lose_no_line(first: &Path, second: &Path) -> Result<()> {
    let append = |root: &Path, label: &'static str| {
        let path = root.join("log");
        std::thread::spawn(move || -> Result<()> {
            let mut file = OpenOptions::new().create(true).append(true).open(path)?;
            for line in 0..LINES {
                file.write_all(format!("{label} {line}\n").as_bytes())?;
            }
            Ok(())
        })
    };
    let writers = [append(first, "one"), append(second, "other")];
    for writer in writers {
        writer.join().expect("a writer thread panicked")?;
    }
    let text = fs::read_to_string(first.join("log"))?;
    ensure!(text == fs::read_to_string(second.join("log"))?, "the mounts read different content");
    for label in ["one", "other"] {
        let lines = text.lines().filter_map(|line| line.strip_prefix(label)?.trim().parse::<usize>().ok());
        ensure!(lines.eq(0..LINES), "the lines of {label} are missing or reordered: {text}");
    }
    Ok(())
}

/// Checks that an append stays contiguous even if the kernel splits it into several requests.
fn long_append_is_atomic(first: &Path, second: &Path) -> Result<()> {
    const LONG: usize = (5 << 20) + 7;
    let append = |root: &Path, byte: u8| {
        let path = root.join("long");
        std::thread::spawn(move || -> Result<()> {
            let mut file = OpenOptions::new().create(true).append(true).open(path)?;
            for _ in 0..4 {
                file.write_all(&vec![byte; LONG])?;
            }
            Ok(())
        })
    };
    for writer in [append(first, b'1'), append(second, b'2')] {
        writer.join().expect("a writer thread panicked")?;
    }
    let content = fs::read(first.join("long"))?;
    ensure!(content.len() == 8 * LONG);
    for (index, chunk) in content.chunks(LONG).enumerate() {
        ensure!(chunk.iter().all(|byte| *byte == chunk[0]), "chunk {index} is torn");
    }
    Ok(())
}

fn closed_file_is_visible(first: &Path, second: &Path) -> Result<()> {
    let bytes: Vec<u8> = (0..300_000_u32).map(|index| (index % 249) as u8).collect();
    fs::write(first.join("file"), &bytes)?;
    ensure!(fs::read(second.join("file"))? == bytes);
    // Overwrite, truncate and rename through the second mount, and check through the first.
    let mut file = OpenOptions::new().write(true).open(second.join("file"))?;
    file.seek(SeekFrom::Start(100_000))?;
    file.write_all(b"changed")?;
    file.set_len(200_000)?;
    drop(file);
    let mut expected = bytes[..200_000].to_vec();
    expected[100_000..100_007].copy_from_slice(b"changed");
    ensure!(fs::read(first.join("file"))? == expected);
    fs::rename(second.join("file"), second.join("renamed"))?;
    ensure!(!first.join("file").exists() && fs::metadata(first.join("renamed"))?.size() == 200_000);
    Ok(())
}

fn unlinked_file_stays_usable(first: &Path, second: &Path) -> Result<()> {
    fs::write(first.join("gone"), b"still here")?;
    let mut file = File::options().read(true).write(true).open(first.join("gone"))?;
    fs::remove_file(second.join("gone"))?;
    ensure!(!first.join("gone").exists(), "the removed name is still visible");
    let mut text = String::new();
    file.read_to_string(&mut text)?;
    ensure!(text == "still here" && file.metadata()?.nlink() == 0);
    file.write_all(b", and longer")?;
    file.sync_all()?;
    file.seek(SeekFrom::Start(0))?;
    text.clear();
    file.read_to_string(&mut text)?;
    ensure!(text == "still here, and longer", "{text}");
    Ok(())
}

fn locks_hold_across_mounts(first: &Path, second: &Path) -> Result<()> {
    let open = |root: &Path| File::options().create(true).truncate(false).write(true).open(root.join("lock"));
    let holder = open(first)?;
    let waiter = open(second)?;
    flock(&holder, FlockOperation::LockExclusive)?;
    let result = flock(&waiter, FlockOperation::NonBlockingLockExclusive);
    ensure!(result == Err(rustix::io::Errno::WOULDBLOCK), "{result:?}");
    let waiter_thread = std::thread::spawn(move || flock(&waiter, FlockOperation::LockExclusive).map(|()| waiter));
    // Closing the file releases the lock.
    drop(holder);
    let waiter = waiter_thread.join().expect("the waiting thread panicked")?;
    let contender = open(first)?;
    ensure!(flock(&contender, FlockOperation::NonBlockingLockShared) == Err(rustix::io::Errno::WOULDBLOCK));
    drop(waiter);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn new_daemon_replaces_killed_one() -> Result<()> {
    if crate::skipped("new_daemon_replaces_killed_one") {
        return Ok(());
    }
    let cluster = TestCluster::start(ClusterOptions { namenodes: 1, ..ClusterOptions::default() }).await?;
    let mut mount = TestMount::start(&cluster, &[])?;
    let path = mount.path().join("file");
    let mut file = File::create(&path)?;
    file.write_all(&[7; 100_000])?;
    file.sync_all()?;
    mount.kill()?;
    let result = fs::read(&path);
    ensure!(result.is_err(), "a read succeeded on a disconnected mount");
    mount.restart(&cluster, &[])?;
    ensure!(fs::read(&path)? == [7; 100_000], "synced data was lost");
    until("the file can be written again", async || Ok(fs::write(&path, b"again").is_ok())).await?;
    ensure!(fs::read(&path)? == b"again");
    mount.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn file_that_another_mount_replaces_is_always_readable() -> Result<()> {
    if crate::skipped("file_that_another_mount_replaces_is_always_readable") {
        return Ok(());
    }
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let writer = TestMount::start(&cluster, &[])?;
    let reader = TestMount::start(&cluster, &[])?;
    let temp_path = writer.path().join("new");
    let target_path = writer.path().join("state");
    let replace = move || fs::write(&temp_path, [b'x'; 100]).and_then(|()| fs::rename(&temp_path, &target_path));
    replace()?;
    let writer_thread = std::thread::spawn(move || (0..1500).try_for_each(|_| replace()));
    while !writer_thread.is_finished() {
        let mut content = Vec::new();
        File::open(reader.path().join("state")).context("open")?.read_to_end(&mut content).context("read")?;
        ensure!(content == [b'x'; 100], "{content:?}");
    }
    writer_thread.join().expect("the writer thread panicked")?;
    writer.finish().await?;
    reader.finish().await?;
    cluster.finish(&[]).await
}
