//! Listings that use a new descriptor for each batch of names, as NFS servers do.

use std::fs::{self, File};
use std::io::{Seek as _, SeekFrom};
use std::mem::MaybeUninit;
use std::path::Path;

use anyhow::{Result, ensure};
use integration_tests::{ClusterOptions, TestCluster, TestMount};
use rustix::fs::RawDir;

use crate::requests::{make_files, total_requests};

/// The number of names that one descriptor reads.
const BATCH: usize = 50;
/// The number of names in one reply of a namenode.
const PAGE: u64 = 1000;

/// Reads a batch with a new descriptor, and advances the offset.
fn read_batch(directory: &Path, offset: &mut u64) -> Result<Vec<String>> {
    let mut file = File::open(directory)?;
    file.seek(SeekFrom::Start(*offset))?;
    let mut buffer = [MaybeUninit::uninit(); 2048];
    let mut entries = RawDir::new(&file, &mut buffer);
    let mut names = Vec::new();
    while names.len() < BATCH
        && let Some(entry) = entries.next().transpose()?
    {
        *offset = entry.next_entry_cookie();
        names.extend(Some(entry.file_name().to_str()?.to_owned()).filter(|name| !name.starts_with('.')));
    }
    Ok(names)
}

/// Lists from an offset to the end, and calls `visit` for the names of each batch before it reads the next.
fn list(directory: &Path, mut offset: u64, visit: impl Fn(&Path) -> std::io::Result<()>) -> Result<Vec<String>> {
    let mut names = Vec::new();
    loop {
        let batch = read_batch(directory, &mut offset)?;
        if batch.is_empty() {
            return Ok(names);
        }
        batch.iter().try_for_each(|name| visit(&directory.join(name)))?;
        names.extend(batch);
    }
}

/// Starts a cluster with files in `/names`, and returns their sorted names.
async fn start(count: u64) -> Result<(TestCluster, Vec<String>)> {
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    make_files(&cluster.client().await?, "/names", count).await?;
    let mut names: Vec<_> = (0..count).map(|number| number.to_string()).collect();
    names.sort_unstable();
    Ok((cluster, names))
}

#[tokio::test(flavor = "multi_thread")]
async fn reopened_listing_is_linear_and_survives_removals() -> Result<()> {
    if crate::skipped("reopened_listing_is_linear_and_survives_removals") {
        return Ok(());
    }
    let count = std::env::var("ASHLAR_LISTED_NAMES").map_or(Ok(3001), |count| count.parse())?;
    let (cluster, names) = start(count).await?;
    let mount = TestMount::start(&cluster, &[])?;
    let directory = mount.path().join("names");
    let pages = count.div_ceil(PAGE);
    ensure!(list(&directory, 0, |_| Ok(()))? == names);
    let reading = total_requests(&cluster, "List").await?;
    // A descriptor can be read before the release of the previous one arrives, and then fetches its page again.
    ensure!(reading <= 5 * pages, "{reading} requests for {pages} pages");
    ensure!(list(&directory, 0, |path| fs::remove_file(path))? == names);
    let removing = total_requests(&cluster, "List").await? - reading;
    ensure!(removing <= count / BATCH as u64 + 5 * pages, "{removing} requests for {count} names");
    fs::remove_dir(directory)?;
    mount.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn listing_continues_in_another_mount() -> Result<()> {
    if crate::skipped("listing_continues_in_another_mount") {
        return Ok(());
    }
    let (cluster, mut names) = start(PAGE + 200).await?;
    let first = TestMount::start(&cluster, &["--subdir", "/names"])?;
    let mut offset = 0;
    let mut position = 0;
    while position as u64 <= PAGE {
        position += read_batch(first.path(), &mut offset)?.len();
    }
    let second = TestMount::start(&cluster, &["--subdir", "/names"])?;
    ensure!(list(second.path(), offset, |_| Ok(()))? == names[position..]);
    ensure!(list(second.path(), 12_345, |_| Ok(()))?.is_empty(), "an invalid offset is the end");

    // A process that never saw the name of an offset repeats names rather than omit any.
    fs::remove_file(first.path().join(names.remove(position - 1)))?;
    let third = TestMount::start(&cluster, &["--subdir", "/names"])?;
    ensure!(list(third.path(), offset, |_| Ok(()))? == names);
    tokio::try_join!(first.finish(), second.finish(), third.finish())?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn offset_of_a_removed_name_survives_a_cached_listing() -> Result<()> {
    if crate::skipped("offset_of_a_removed_name_survives_a_cached_listing") {
        return Ok(());
    }
    // After the second removal, the listing fills exactly 4 KiB in the kernel.
    let (cluster, mut names) = start(128).await?;
    let mount = TestMount::start(&cluster, &["--subdir", "/names"])?;
    for _ in 0..3 {
        let mut offset = 0;
        read_batch(mount.path(), &mut offset)?;
        fs::remove_file(mount.path().join(names.remove(BATCH - 1)))?;
        assert_eq!(fs::read_dir(mount.path())?.count(), names.len());
        assert_eq!(list(mount.path(), offset, |_| Ok(()))?, names[BATCH - 1..]);
    }
    mount.finish().await?;
    cluster.finish(&[]).await
}

#[cfg(target_arch = "x86_64")]
#[tokio::test(flavor = "multi_thread")]
async fn program_of_32_bits_gets_short_offsets() -> Result<()> {
    if crate::skipped("program_of_32_bits_gets_short_offsets") {
        return Ok(());
    }
    let (cluster, names) = start(PAGE + 1).await?;
    let mount = TestMount::start(&cluster, &["--subdir", "/names"])?;
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/mount/probes/list_32_bit.c");
    let program = cluster.root().join("list").display().to_string();
    cluster.shell(&format!("cc -m32 -nostdlib -static -o {program} {source}"))?;
    // Neither kind of program may get the offsets of the other from the cache of the kernel.
    for _ in 0..2 {
        let output = cluster.shell(&format!("cd {} && {program}", mount.path().display()))?;
        ensure!(output.lines().skip(2).collect::<Vec<_>>() == names);
        ensure!(list(mount.path(), 0, |_| Ok(()))? == names);
        assert_eq!(fs::read_dir(mount.path())?.count(), names.len());
    }
    mount.finish().await?;
    cluster.finish(&[]).await
}

/// An emulator is a 64-bit program, whose 32-bit guest gets `EOVERFLOW` for a larger offset.
#[tokio::test(flavor = "multi_thread")]
async fn short_offsets_fit_31_bits_for_every_program() -> Result<()> {
    if crate::skipped("short_offsets_fit_31_bits_for_every_program") {
        return Ok(());
    }
    let (cluster, names) = start(PAGE + 1).await?;
    let mount = TestMount::start(&cluster, &["--subdir", "/names", "-o", "offsets=short"])?;
    let mut directory = rustix::fs::Dir::new(File::open(mount.path())?)?;
    let offsets = directory.by_ref().map(|entry| Ok(entry?.offset())).collect::<Result<Vec<_>>>()?;
    ensure!(offsets.len() == names.len() + 2 && offsets.iter().all(|offset| i32::try_from(*offset).is_ok()));
    drop(directory);
    mount.finish().await?;
    cluster.finish(&[]).await
}
