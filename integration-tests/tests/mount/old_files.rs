//! With `-o durability=fsync`, changes of files that existed before the mount share their commits.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use integration_tests::http::get;
use integration_tests::{ClusterOptions, Pattern, TestCluster, TestMount, snapshot, until};

use crate::requests::count_requests;

const DEFERRING: &[&str] = &["-o", "durability=fsync"];
const FILES: u64 = 400;
/// The mount commits its queue at this interval, however short the queue is.
const GATHER_MILLIS: u64 = 50;

/// The namenode requests that a workload causes, excluding periodic ones.
#[derive(Debug)]
struct WorkloadCost {
    commits: u64,
    lookups: u64,
}

/// A cluster with a directory that an earlier mount has filled, and a new mount.
struct OldTree {
    cluster: TestCluster,
    mount: TestMount,
}

impl OldTree {
    async fn new(fill: impl FnOnce(&Path) -> Result<()>) -> Result<Self> {
        let cluster =
            TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
        let earlier = TestMount::start(&cluster, DEFERRING)?;
        fs::create_dir(earlier.path().join("tree"))?;
        fill(&earlier.path().join("tree"))?;
        earlier.finish().await?;
        Ok(Self { mount: TestMount::start(&cluster, DEFERRING)?, cluster })
    }

    fn root(&self) -> PathBuf {
        self.mount.path().join("tree")
    }

    async fn commands(&self) -> Result<u64> {
        let metrics = get(self.cluster.web_address("nn1")?, "/metrics", &[]).await?.text();
        let line = metrics.lines().find_map(|line| line.strip_prefix("ashlar_namenode_commands_total "));
        Ok(line.context("metric not found")?.parse()?)
    }

    async fn cost(&self, work: impl FnOnce(&Path) -> Result<()> + Send + 'static) -> Result<WorkloadCost> {
        let root = self.root();
        let before = self.commands().await?;
        let start = Instant::now();
        let synced = move || work(&root).and_then(|()| Ok(File::open(root)?.sync_all()?));
        let operations = ["CommitDeferred", "CloseHandles", "NoteReads", "Stat"];
        let (counts, ()) = count_requests(&self.cluster, &operations, synced).await?;
        let commands = self.commands().await? - before;
        // Timers also report closed files and access times, each time behind a commit of the queue.
        let batches = counts[0];
        let reports = counts[1] + counts[2];
        let periodic = reports + batches.min(reports + u64::try_from(start.elapsed().as_millis())? / GATHER_MILLIS);
        Ok(WorkloadCost { commits: commands.saturating_sub(periodic), lookups: counts[3] })
    }

    /// Unmounts, and passes the tree to `check` as another mount sees it.
    async fn finish(self, check: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
        self.mount.finish().await?;
        let other = TestMount::start(&self.cluster, &[])?;
        check(&other.path().join("tree"))?;
        other.finish().await?;
        self.cluster.ashlar(&["admin", "fsck", "/"])?;
        self.cluster.finish(&[]).await
    }
}

/// Writes [`FILES`] files into four directories. Every fourth file is too long to be stored inline.
fn write_files(root: &Path, seed: u64) -> Result<()> {
    for number in 0..FILES {
        let directory = root.join((number / 100).to_string());
        if !directory.exists() {
            fs::create_dir(&directory)?;
        }
        let length = if number % 4 == 0 { 20_000 } else { 100 } + usize::try_from(seed)?;
        fs::write(directory.join(number.to_string()), Pattern(seed + number).bytes(0, length))?;
    }
    Ok(())
}

fn check_files(root: &Path, seed: u64) -> Result<()> {
    let expected = tempfile::tempdir()?;
    write_files(expected.path(), seed)?;
    ensure!(snapshot(root)? == snapshot(expected.path())?, "the content differs");
    Ok(())
}

fn shell(root: &Path, script: &str) -> Result<()> {
    let output = Command::new("sh").args(["-ec", script]).current_dir(root).output()?;
    ensure!(output.status.success(), "{script}: {output:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn recursive_chmod_and_chown_are_deferred() -> Result<()> {
    if crate::skipped("recursive_chmod_and_chown_are_deferred") {
        return Ok(());
    }
    let tree = OldTree::new(|root| write_files(root, 1)).await?;
    let cost = tree.cost(|root| shell(root, "chmod -R 770 . && chown -R 5:6 .")).await?;
    ensure!(cost.commits < FILES / 4, "{cost:?}");
    tree.finish(|root| {
        for path in snapshot(root)?.keys() {
            let actual = fs::metadata(root.join(path))?;
            ensure!((actual.mode() & 0o7777, actual.uid(), actual.gid()) == (0o770, 5, 6), "{path:?}: {actual:?}");
        }
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn rewriting_is_deferred() -> Result<()> {
    if crate::skipped("rewriting_is_deferred") {
        return Ok(());
    }
    let tree = OldTree::new(|root| write_files(root, 1)).await?;
    let cost = tree.cost(|root| write_files(root, 2)).await?;
    ensure!(cost.commits < FILES / 4, "{cost:?}");
    tree.finish(|root| check_files(root, 2)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn replacing_files_that_are_read_first_is_deferred() -> Result<()> {
    if crate::skipped("replacing_files_that_are_read_first_is_deferred") {
        return Ok(());
    }
    let tree = OldTree::new(|root| write_files(root, 1)).await?;
    // These are the steps of rsync.
    let update = |root: &Path| {
        let source = tempfile::tempdir()?;
        write_files(source.path(), 2)?;
        for (path, content) in snapshot(source.path())? {
            let (Some(content), path) = (content, root.join(path)) else { continue };
            ensure!(fs::read(&path)? != content);
            fs::write(path.with_extension("new"), content)?;
            fs::rename(path.with_extension("new"), path)?;
        }
        Ok(())
    };
    let cost = tree.cost(update).await?;
    ensure!(cost.commits < FILES / 4, "{cost:?}");
    tree.finish(|root| check_files(root, 2)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn renames_in_a_large_directory_need_few_lookups() -> Result<()> {
    if crate::skipped("renames_in_a_large_directory_need_few_lookups") {
        return Ok(());
    }
    const ENTRIES: u64 = 1500;
    let names = |root: &Path, number: u64| (root.join(format!("old-{number}")), root.join(format!("new-{number}")));
    let fill = |root: &Path| (0..ENTRIES).try_for_each(|number| Ok(fs::write(names(root, number).0, "")?));
    let tree = OldTree::new(fill).await?;
    let rename = move |root: &Path| {
        (0..ENTRIES).map(|number| names(root, number)).try_for_each(|(old, new)| Ok(fs::rename(old, new)?))
    };
    let cost = tree.cost(rename).await?;
    ensure!(cost.commits < ENTRIES / 10 && cost.lookups < ENTRIES / 10, "{cost:?}");
    tree.finish(|root| {
        ensure!(fs::read_dir(root)?.count() as u64 == ENTRIES);
        ensure!((0..ENTRIES).all(|number| names(root, number).1.exists()));
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn hard_links_and_open_files_keep_their_semantics() -> Result<()> {
    if crate::skipped("hard_links_and_open_files_keep_their_semantics") {
        return Ok(());
    }
    let fill = "mkdir a b; for name in linked open plain; do seq 9000 >a/$name; done; ln a/linked b/linked";
    let tree = OldTree::new(|root| shell(root, fill)).await?;
    let work = "ls -l a b; exec 3<a/open; chmod 600 a/*; echo short >a/linked; echo short >a/plain; seq 8000 >a/open
        rm a/open; test $(wc -l <&3) = 8000";
    shell(&tree.root(), work)?;
    let client = tree.cluster.client().await?;
    for path in ["/tree/b/linked", "/tree/a/plain"] {
        let actual = client.stat(client::Path::parse(path.as_bytes())?).await?;
        ensure!((actual.mode, actual.length.get()) == (0o600, 6), "{path}: {actual:?}");
    }
    // The mount notices what another client does to a file that it has changed.
    tree.cluster.ashlar(&["fs", "chmod", "640", "/tree/a/plain"])?;
    let plain = tree.root().join("a/plain");
    until("the mount shows the mode", async || Ok(fs::metadata(&plain)?.mode() & 0o777 == 0o640)).await?;
    tree.finish(|root| shell(root, "test $(cat a/plain)$(cat b/linked) = shortshort; test ! -e a/open")).await
}
