//! Files and directories are fetched ahead of a scan, and the scan still sees every change.

use std::fs::{self, File};
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use integration_tests::{ClusterOptions, Pattern, TestCluster, TestMount, until};

use crate::requests::{count_requests, requests, total_requests};
use crate::shared::{ANN, BOB, run_as};

/// Changes of the file `$1`, which has neighbours in its directory.
const CHANGES: [&str; 14] = [
    "echo new >$1",
    "seq 9000 >$1",
    "echo more >>$1",
    "echo same length 1<>$1",
    "truncate -s 3 $1",
    "fallocate -l 30000 $1",
    "chmod 600 $1",
    "chmod 700 ${1%/*}",
    "rm $1",
    "ln $1 $1-link",
    "echo other >$1-new; mv $1-new $1",
    "mv $1 $1-moved",
    "mkdir $1-directory",
    "echo added >$1-added",
];
/// The number of entries that a test visits to start a scan.
const LEAD: usize = 8;
const ENTRIES: usize = LEAD + CHANGES.len();

fn name(number: usize) -> String {
    format!("{number:03}")
}

/// Every third file is too long to be stored inline.
fn content(number: usize) -> Vec<u8> {
    Pattern(number as u64).bytes(0, if number.is_multiple_of(3) { 20_000 } else { 100 }).to_vec()
}

fn write_files(directory: &Path, count: usize) -> Result<()> {
    fs::create_dir_all(directory)?;
    (0..count).try_for_each(|number| Ok(fs::write(directory.join(name(number)), content(number))?))
}

fn write_trees(root: &Path) -> Result<()> {
    write_files(&root.join("files"), ENTRIES)?;
    (0..ENTRIES).try_for_each(|number| write_files(&root.join("directories").join(name(number)), 2))
}

fn sorted_entries(directory: &Path) -> Result<Vec<PathBuf>> {
    let mut paths = fs::read_dir(directory)?.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>>>()?;
    paths.sort();
    Ok(paths)
}

/// Returns the names, attributes and content at and below a path.
fn describe(path: &Path) -> Result<String> {
    if !path.try_exists()? {
        return Ok("missing".to_owned());
    }
    let content = match path.is_dir() {
        true => sorted_entries(path)?.iter().map(|entry| describe(entry)).collect::<Result<_>>()?,
        false => format!("{} {}", fs::metadata(path)?.len(), fs::read(path)?.escape_ascii()),
    };
    let attributes = fs::metadata(path)?;
    Ok(format!("{:?} {:o} {} [{content}]", path.file_name(), attributes.mode(), attributes.nlink()))
}

fn apply(change: &str, path: &Path) -> Result<()> {
    let output = Command::new("sh").args(["-ec", change, "sh"]).arg(path).output()?;
    ensure!(output.status.success(), "{change}: {output:?}");
    Ok(())
}

/// Starts a cluster whose files no running mount has seen.
async fn old_tree(fill: impl FnOnce(&Path) -> Result<()>) -> Result<TestCluster> {
    old_tree_with(ClusterOptions::default(), fill).await
}

async fn old_tree_with(options: ClusterOptions, fill: impl FnOnce(&Path) -> Result<()>) -> Result<TestCluster> {
    let cluster = TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..options }).await?;
    let earlier = TestMount::start(&cluster, &["-o", "durability=fsync"])?;
    fill(earlier.path())?;
    earlier.finish().await?;
    Ok(cluster)
}

/// Visits the first entries of a directory, and waits until the mount has sent `operation` for as many others.
async fn start_scan(cluster: &TestCluster, directory: &Path, operation: &str) -> Result<()> {
    let entries = sorted_entries(directory)?;
    let count = async || total_requests(cluster, operation).await;
    let before = count().await?;
    entries[..LEAD].iter().try_for_each(|entry| describe(entry).map(drop))?;
    until("the mount fetches ahead", async || Ok(count().await? - before >= 2 * LEAD as u64)).await
}

/// Changes each entry after it was prefetched, and compares it with a local file system.
async fn check_changes(options: &[&str], is_remote: bool) -> Result<()> {
    let cluster = old_tree(write_trees).await?;
    let model = tempfile::tempdir()?;
    write_trees(model.path())?;
    let mount = TestMount::start(&cluster, options)?;
    let other = TestMount::start(&cluster, &[])?;
    let writer = if is_remote { &other } else { &mount };
    for (tree, operation, suffix) in [("files", "Open", ""), ("directories", "List", "/000")] {
        start_scan(&cluster, &mount.path().join(tree), operation).await?;
        for (number, change) in (LEAD..).zip(CHANGES) {
            let entry = format!("{tree}/{}", name(number));
            for root in [writer.path(), model.path()] {
                apply(change, &root.join(format!("{entry}{suffix}")))?;
            }
            if is_remote {
                wait_for_notifications(&mount, &other, &format!("{tree}-{number}")).await?;
            }
            let actual = describe(&mount.path().join(&entry)).context(change)?;
            ensure!(actual == describe(&model.path().join(&entry))?, "{entry} is outdated after `{change}`");
        }
    }
    mount.finish().await?;
    other.finish().await?;
    cluster.finish(&[]).await
}

/// Waits until `mount` has handled the notifications of all earlier changes. They are handled in the order of their
/// directories' inodes, so the last one is for a new directory.
async fn wait_for_notifications(mount: &TestMount, other: &TestMount, directory: &str) -> Result<()> {
    fs::create_dir(other.path().join(directory))?;
    let marker = Path::new(directory).join("marker");
    fs::write(other.path().join(&marker), "")?;
    // The listing makes the kernel cache the name until it is invalidated.
    sorted_entries(&mount.path().join(directory))?;
    fs::remove_file(other.path().join(&marker))?;
    until("the marker is gone", async || Ok(!mount.path().join(&marker).exists())).await
}

#[tokio::test(flavor = "multi_thread")]
async fn scan_sees_local_changes() -> Result<()> {
    if crate::skipped("scan_sees_local_changes") {
        return Ok(());
    }
    check_changes(&[], false).await?;
    check_changes(&["-o", "durability=fsync"], false).await
}

#[tokio::test(flavor = "multi_thread")]
async fn scan_sees_changes_of_another_mount() -> Result<()> {
    if crate::skipped("scan_sees_changes_of_another_mount") {
        return Ok(());
    }
    check_changes(&[], true).await
}

#[tokio::test(flavor = "multi_thread")]
async fn scan_registers_only_files_that_stay_open() -> Result<()> {
    if crate::skipped("scan_registers_only_files_that_stay_open") {
        return Ok(());
    }
    const FILES: usize = 200;
    let cluster = old_tree(|root| write_files(&root.join("files"), FILES)).await?;
    let mount = TestMount::start(&cluster, &[])?;
    let directory = mount.path().join("files");
    let scan = move || {
        let paths = sorted_entries(&directory)?;
        for (number, path) in paths.iter().enumerate().take(FILES - 2) {
            ensure!(fs::read(path)? == content(number), "{path:?}");
        }
        Ok(paths)
    };
    let (counts, paths) = count_requests(&cluster, &["Open", "OpenHandle"], scan).await?;
    ensure!(counts[0] < 3 * FILES as u64 / 2 && counts[1] < FILES as u64 / 2, "{counts:?}");

    let registrations = async || anyhow::Ok(requests(&cluster).await?["OpenHandle"]);
    let before = registrations().await?;
    let kept_open = File::open(&paths[FILES - 1])?;
    until("the open file is registered", async || Ok(registrations().await? > before)).await?;

    // A file in blocks stays readable if another client removes it before its registration.
    let mut removed = File::open(&paths[FILES - 2])?;
    let path = client::Path::parse(format!("/files/{}", name(FILES - 2)).as_bytes())?;
    cluster.client().await?.delete(path, false).await?;
    until("the removal is visible", async || Ok(!paths[FILES - 2].exists())).await?;
    let mut actual = Vec::new();
    removed.read_to_end(&mut actual)?;
    ensure!(actual == content(FILES - 2));
    drop((kept_open, removed));
    mount.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn opens_out_of_order_fetch_nothing_ahead() -> Result<()> {
    if crate::skipped("opens_out_of_order_fetch_nothing_ahead") {
        return Ok(());
    }
    let cluster = old_tree(|root| write_files(&root.join("files"), 50)).await?;
    let mount = TestMount::start(&cluster, &[])?;
    let paths = sorted_entries(&mount.path().join("files"))?;
    let sample = move || paths.iter().step_by(5).try_for_each(|path| Ok(fs::read(path).map(drop)?));
    let (counts, ()) = count_requests(&cluster, &["Open"], sample).await?;
    ensure!(counts == [10], "{counts:?}");
    mount.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn prefetched_files_serve_only_the_scanning_user() -> Result<()> {
    if crate::skipped("prefetched_files_serve_only_the_scanning_user") {
        return Ok(());
    }
    let cluster = old_tree(|root| write_sized_files(root, &[100; 10])).await?;
    let mount = TestMount::start(&cluster, &["-o", "allow_other"])?;
    let before = total_requests(&cluster, "Open").await?;
    ensure!(run_as(ANN, &mount, "cat files/00[0-5] | wc -c")? == "600\n");
    until("all files are fetched", async || Ok(total_requests(&cluster, "Open").await? - before >= 10)).await?;
    for (uid, number, expected) in [(ANN, 7, 0), (BOB, 9, 1)] {
        let before = total_requests(&cluster, "Open").await?;
        ensure!(run_as(uid, &mount, &format!("cat files/{} | wc -c", name(number)))? == "100\n");
        let opens = total_requests(&cluster, "Open").await? - before;
        ensure!(opens == expected, "{opens} requests for user {uid}");
    }
    mount.finish().await?;
    cluster.finish(&[]).await
}

/// Writes a file of each length into `root`/files.
fn write_sized_files(root: &Path, lengths: &[usize]) -> Result<()> {
    let directory = root.join("files");
    fs::create_dir(&directory)?;
    for (number, length) in lengths.iter().enumerate() {
        fs::write(directory.join(name(number)), Pattern(0).bytes(0, *length))?;
    }
    Ok(())
}

fn open_all(paths: &[PathBuf]) -> Result<Vec<File>> {
    paths.iter().map(|path| Ok(File::open(path)?)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn content_is_prefetched_up_to_256_kib() -> Result<()> {
    const LIMIT: usize = 256 << 10;
    if crate::skipped("content_is_prefetched_up_to_256_kib") {
        return Ok(());
    }
    let mut cluster = old_tree(|root| write_sized_files(root, &[1, 1, 1, 1, LIMIT, LIMIT + 1])).await?;
    let mount = TestMount::start(&cluster, &["-o", "timeout=5s"])?;
    let files = open_all(&sorted_entries(&mount.path().join("files"))?)?;
    cluster.kill("dn1")?;
    let mut actual = vec![0; LIMIT];
    (&files[4]).read_exact(&mut actual)?;
    ensure!(actual == Pattern(0).bytes(0, LIMIT));
    ensure!((&files[5]).read_exact(&mut [0]).is_err(), "the longer file was read without its datanode");
    drop(files);
    cluster.spawn("dn1")?;
    cluster.until_healthy().await?;
    mount.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn open_files_keep_at_most_read_memory_of_prefetched_content() -> Result<()> {
    /// The number of files that fill `read_memory`, and the two that precede the scan.
    const FITTING: usize = 128 + 2;
    if crate::skipped("open_files_keep_at_most_read_memory_of_prefetched_content") {
        return Ok(());
    }
    let options = ClusterOptions::default().with("ASHLAR_CLIENT__READ_MEMORY", "2MiB");
    let cluster = old_tree_with(options, |root| write_sized_files(root, &[16 << 10; FITTING + 10])).await?;
    let mount = TestMount::start(&cluster, &[])?;
    let paths = sorted_entries(&mount.path().join("files"))?;
    let before = total_requests(&cluster, "Open").await?;
    let opens = async || anyhow::Ok(total_requests(&cluster, "Open").await? - before);
    let fitting = open_all(&paths[..FITTING])?;
    until("all files are fetched", async || Ok(opens().await? >= paths.len() as u64)).await?;

    let prefetches = opens().await?;
    let excess = open_all(&paths[FITTING..FITTING + 5])?;
    ensure!(opens().await? == prefetches + 5, "files beyond the limit must not use their prefetch");

    drop((fitting, excess));
    drop(open_all(&paths[FITTING + 5..])?);
    ensure!(opens().await? == prefetches + 5, "closed files must return their memory");
    mount.finish().await?;
    cluster.finish(&[]).await
}
