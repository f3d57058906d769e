//! The number of namenode requests that a mount sends. Cached information must cause none.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;

use anyhow::{Context, Result, ensure};
use client::{Client, CreateOptions, MkdirOptions, Path};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use integration_tests::http::get;
use integration_tests::{ClusterOptions, TestCluster, TestMount, until};

/// The number of requests to a namenode by operation, regardless of their result.
type Requests = BTreeMap<String, u64>;

pub(crate) async fn requests(cluster: &TestCluster) -> Result<Requests> {
    let metrics = get(cluster.web_address("nn1")?, "/metrics", &[]).await?.text();
    let mut requests = Requests::new();
    for line in metrics.lines() {
        let Some(line) = line.strip_prefix("ashlar_namenode_operations_total{operation=\"") else { continue };
        let (operation, rest) = line.split_once('"').context("unterminated label")?;
        let (_, count) = rest.rsplit_once(' ').context("malformed metric line")?;
        *requests.entry(operation.to_owned()).or_default() += count.parse::<u64>()?;
    }
    Ok(requests)
}

/// Returns the number of requests of one operation so far.
pub(crate) async fn total_requests(cluster: &TestCluster, operation: &str) -> Result<u64> {
    Ok(requests(cluster).await?.get(operation).copied().unwrap_or(0))
}

/// Runs `work`, and returns the number of requests that it caused for each of `operations`, along with its result.
pub(crate) async fn count_requests<T: Send + 'static>(
    cluster: &TestCluster,
    operations: &[&str],
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<(Vec<u64>, T)> {
    let before = requests(cluster).await?;
    let result = tokio::task::spawn_blocking(work).await??;
    let after = requests(cluster).await?;
    let count = |requests: &Requests, operation: &&str| requests.get(*operation).copied().unwrap_or(0);
    let counts = operations.iter().map(|operation| count(&after, operation) - count(&before, operation));
    Ok((counts.collect(), result))
}

pub(crate) async fn make_files(client: &Client, directory: &str, count: u64) -> Result<()> {
    client.mkdir(Path::parse(directory.as_bytes())?, MkdirOptions::default()).await?;
    let create = |index: u64| async move {
        let path = Path::parse(format!("{directory}/{index}").as_bytes())?;
        let content = vec![b'x'; usize::try_from(index % 7)?];
        client.put(path, content.into(), CreateOptions::default()).await?;
        anyhow::Ok(())
    };
    stream::iter(0..count).map(create).buffer_unordered(256).try_collect().await
}

/// Returns the length of each file. Like `find`, `du` and `rsync`, it lists all names before it calls stat.
fn lengths(directory: &std::path::Path) -> Result<BTreeMap<u64, u64>> {
    let names: Vec<_> = fs::read_dir(directory)?.collect::<std::io::Result<_>>()?;
    let length = |entry: &fs::DirEntry| {
        let index = entry.file_name().to_string_lossy().parse()?;
        Ok((index, fs::symlink_metadata(entry.path())?.size()))
    };
    names.iter().map(length).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn directory_scan_takes_one_request_per_thousand_files() -> Result<()> {
    if crate::skipped("directory_scan_takes_one_request_per_thousand_files") {
        return Ok(());
    }
    const FILES: u64 = 5500;
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    make_files(&cluster.client().await?, "/large", FILES).await?;
    let mount = TestMount::start(&cluster, &["-o", "attr_timeout=1h"])?;
    let expected: BTreeMap<u64, u64> = (0..FILES).map(|index| (index, index % 7)).collect();
    let directory = mount.path().join("large");
    fs::metadata(&directory)?;
    for expected_pages in [6, 0] {
        let directory = directory.clone();
        let (counts, actual) = count_requests(&cluster, &["List", "Stat"], move || lengths(&directory)).await?;
        ensure!(actual == expected);
        // The kernel may look up the parent directories again.
        ensure!(counts[0] == expected_pages && counts[1] < 10, "{expected_pages} pages: {counts:?}");
    }
    // A listing in progress must not resurrect a file that was removed.
    make_files(&cluster.client().await?, "/read", 900).await?;
    let directory = mount.path().join("read");
    tokio::task::spawn_blocking(move || {
        let mut entries = fs::read_dir(&directory)?;
        ensure!(entries.next().is_some());
        fs::remove_file(directory.join("899"))?;
        ensure!(entries.count() >= 898 && !directory.join("899").exists());
        Ok(())
    })
    .await??;
    mount.finish().await?;
    cluster.finish(&[]).await
}

/// Runs `work`, and returns the requests that it caused, along with its result. Background requests are excluded, as
/// are opens and closes, which the mount reports asynchronously and may delay.
async fn record_requests<T: Send + 'static>(
    cluster: &TestCluster,
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<(Requests, T)> {
    let before = requests(cluster).await?;
    let result = tokio::task::spawn_blocking(work).await??;
    let mut request_counts = requests(cluster).await?;
    for (operation, count) in before {
        request_counts.entry(operation).and_modify(|after| *after -= count);
    }
    request_counts.retain(|operation, count| {
        *count > 0 && !["KeepAlive", "NoteReads", "OpenHandle", "CloseHandles"].contains(&operation.as_str())
    });
    Ok((request_counts, result))
}

#[tokio::test(flavor = "multi_thread")]
async fn created_file_is_reopened_without_requests_after_its_writer_has_ended() -> Result<()> {
    if crate::skipped("created_file_is_reopened_without_requests_after_its_writer_has_ended") {
        return Ok(());
    }
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let mount = TestMount::start(&cluster, &["-o", "attr_timeout=1h"])?;
    fs::create_dir(mount.path().join("d"))?;
    let mut number = 0;
    // The first files are created before their directory is watched.
    until("a new file is opened from the cache", async || {
        number += 1;
        let path = mount.path().join(format!("d/{number}"));
        let reports = total_requests(&cluster, "CloseHandles").await?;
        drop(File::create_new(&path)?);
        until("the writer has ended", async || Ok(total_requests(&cluster, "CloseHandles").await? > reports)).await?;
        let (counts, _) = count_requests(&cluster, &["Open"], move || Ok(File::open(path)?)).await?;
        Ok(counts == [0])
    })
    .await?;
    mount.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn cached_file_is_reopened_without_requests() -> Result<()> {
    if crate::skipped("cached_file_is_reopened_without_requests") {
        return Ok(());
    }
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let mount_options = ["-o", "attr_timeout=1h"];
    let mount = TestMount::start(&cluster, &mount_options)?;
    let writer_mount = TestMount::start(&cluster, &mount_options)?;
    fs::create_dir(writer_mount.path().join("d"))?;
    let reader_path = mount.path().join("d/file");
    let writer_path = writer_mount.path().join("d/file");
    for content in ["short".to_owned(), "long".repeat(100_000)] {
        fs::write(&writer_path, &content)?;
        // The directory is watched, and the other mount has closed the file.
        until("the file is served from the cache", async || {
            let path = reader_path.clone();
            let (request_counts, read) =
                record_requests(&cluster, move || Ok(fs::read(path).unwrap_or_default())).await?;
            Ok(request_counts.is_empty() && read == content.as_bytes())
        })
        .await?;
        let path = reader_path.clone();
        let read = move || (0..100).map(|_| Ok(fs::read(&path)?.len())).collect::<Result<Vec<_>>>();
        let (request_counts, lengths) = record_requests(&cluster, read).await?;
        ensure!(request_counts.is_empty() && lengths == [content.len(); 100], "{request_counts:?}");
    }
    // A file that was opened without a request stays readable after its removal.
    let path = reader_path.clone();
    let (request_counts, mut open_file) = record_requests(&cluster, move || Ok(File::open(path)?)).await?;
    ensure!(request_counts.is_empty(), "{request_counts:?}");
    fs::remove_file(&writer_path)?;
    until("the removal is visible", async || Ok(!reader_path.exists() && open_file.metadata()?.nlink() == 0)).await?;
    let mut content = String::new();
    open_file.read_to_string(&mut content)?;
    ensure!(content == "long".repeat(100_000));
    drop(open_file);
    for mount in [mount, writer_mount] {
        mount.finish().await?;
    }
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn files_opened_in_a_scan_stay_readable_after_removal() -> Result<()> {
    if crate::skipped("files_opened_in_a_scan_stay_readable_after_removal") {
        return Ok(());
    }
    const FILES: u64 = 200;
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let client = cluster.client().await?;
    let mount = TestMount::start(&cluster, &[])?;
    for (name, is_local) in [("here", true), ("there", false)] {
        make_files(&client, &format!("/{name}"), FILES).await?;
        let directory = mount.path().join(name);
        let files = (0..FILES).map(|index| File::open(directory.join(index.to_string())));
        let files = files.collect::<std::io::Result<Vec<_>>>()?;
        if is_local {
            fs::remove_dir_all(&directory)?;
        } else {
            client.delete(Path::parse(b"/there")?, true).await?;
        }
        for (index, mut file) in (0..FILES).zip(files) {
            let mut content = Vec::new();
            file.read_to_end(&mut content).with_context(|| format!("{name}/{index}"))?;
            ensure!(content.len() as u64 == index % 7 && file.metadata()?.len() == index % 7, "{name}/{index}");
        }
    }
    mount.finish().await?;
    cluster.finish(&[]).await
}
