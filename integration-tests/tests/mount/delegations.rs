//! `-o durability=fsync`: the visibility of deferred changes to other clients, and their fate after a fault.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use client::{Client, Config, InodeId, MkdirOptions, Name, ReadFrom};
use integration_tests::{
    ClusterOptions, Pattern, Release, Snapshot, TestCluster, TestMount, no_disks_here, no_mounts_here, skipped,
    snapshot, until,
};
use rustix::fs::{Mode, OFlags};

use crate::requests::count_requests;

const DEFERRING: &[&str] = &["-o", "durability=fsync"];

/// A workload in a new directory. Each step is one change.
const STEPS: [fn(&Path) -> io::Result<()>; 11] = [
    |root| fs::create_dir(root.join("a")),
    |root| File::create(root.join("a/new")).map(drop),
    |root| write_pattern(&root.join("a/new"), 700),
    |root| fs::rename(root.join("a/new"), root.join("file")),
    |root| File::create(root.join("a/long")).map(drop),
    |root| write_pattern(&root.join("a/long"), 50_000),
    |root| fs::hard_link(root.join("file"), root.join("a/old")),
    |root| fs::rename(root.join("a/long"), root.join("file")),
    |root| fs::rename(root.join("a"), root.join("b")),
    |root| fs::remove_file(root.join("b/old")),
    |root| fs::remove_dir(root.join("b")),
];

fn write_pattern(path: &Path, length: usize) -> io::Result<()> {
    File::options().write(true).open(path)?.write_all(&Pattern(1).bytes(0, length))
}

/// Runs the first `steps` steps in a new directory that is named after that number, and returns its path.
fn run_steps(parent: &Path, steps: usize) -> Result<PathBuf> {
    let root = parent.join(steps.to_string());
    fs::create_dir(&root)?;
    STEPS[..steps].iter().try_for_each(|step| step(&root))?;
    Ok(root)
}

fn expected_tree(steps: usize) -> Result<Snapshot> {
    snapshot(&run_steps(tempfile::tempdir()?.path(), steps)?)
}

fn mounted_tree(mount: &TestMount, steps: usize) -> Result<Snapshot> {
    snapshot(&mount.path().join(steps.to_string()))
}

async fn small_cluster() -> Result<TestCluster> {
    TestCluster::start(
        ClusterOptions { namenodes: 1, ..ClusterOptions::default() }.with("ASHLAR_NAMENODE__TTL_INTERVAL", "200ms"),
    )
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn second_mount_sees_every_deferred_change() -> Result<()> {
    if crate::skipped("second_mount_sees_every_deferred_change") {
        return Ok(());
    }
    let cluster = small_cluster().await?;
    let reader = TestMount::start(&cluster, &[])?;
    for step_count in 1..=STEPS.len() {
        // Use a new mount, because a session whose delegation was just recalled would not get another.
        let writer = TestMount::start(&cluster, DEFERRING)?;
        let writer_root = writer.path().to_owned();
        let reader_dir = reader.path().join(step_count.to_string());
        let work = move || Ok((run_steps(&writer_root, step_count)?, snapshot(&reader_dir)?));
        let (commits, (root, actual)) = count_requests(&cluster, &["CommitDeferred"], work).await?;
        ensure!(
            commits[0] > 0 && actual == expected_tree(step_count)?,
            "after {step_count} steps: {:?}",
            actual.keys()
        );
        // The writer watches the inodes that it created.
        STEPS[step_count..].iter().try_for_each(|step| step(&reader.path().join(step_count.to_string())))?;
        let final_tree = expected_tree(STEPS.len())?;
        until("the first mount sees the rest", async || Ok(snapshot(&root).is_ok_and(|actual| actual == final_tree)))
            .await?;
        writer.finish().await?;
    }
    reader.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_mount_leaves_prefix_with_all_synced_changes() -> Result<()> {
    if crate::skipped("killed_mount_leaves_prefix_with_all_synced_changes") {
        return Ok(());
    }
    let cluster = small_cluster().await?;
    for synced_steps in 0..=STEPS.len() {
        let mut mount = TestMount::start(&cluster, DEFERRING)?;
        let root = run_steps(mount.path(), synced_steps)?;
        File::open(&root)?.sync_all()?;
        STEPS[synced_steps..].iter().take(3).try_for_each(|step| step(&root))?;
        mount.kill()?;
    }
    // This command blocks until all delegations are revoked.
    cluster.ashlar(&["fs", "ls", "/"])?;
    let mount = TestMount::start(&cluster, &[])?;
    for synced_steps in 0..=STEPS.len() {
        let prefixes = (synced_steps..=STEPS.len()).take(4).map(expected_tree).collect::<Result<Vec<_>>>()?;
        ensure!(prefixes.contains(&mounted_tree(&mount, synced_steps)?), "with {synced_steps} synced steps");
    }
    cluster.ashlar(&["admin", "fsck", "/"])?;
    mount.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn synchronous_write_survives_mount_crash() -> Result<()> {
    if crate::skipped("synchronous_write_survives_mount_crash") {
        return Ok(());
    }
    let cluster = small_cluster().await?;
    // The last two bypass the page cache.
    for (steps, flags) in [OFlags::empty(), OFlags::APPEND, OFlags::DIRECT].into_iter().enumerate() {
        let mut mount = TestMount::start(&cluster, DEFERRING)?;
        let flags = flags | OFlags::CREATE | OFlags::WRONLY | OFlags::DSYNC | OFlags::CLOEXEC;
        let mut file = File::from(rustix::fs::open(run_steps(mount.path(), steps)?.join("log"), flags, Mode::RWXU)?);
        file.write_all(b"record")?;
        mount.kill()?;
        ensure!(cluster.ashlar(&["fs", "cat", &format!("/{steps}/log")])? == "record", "{flags:?}");
    }
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_mount_yields_directory_and_drops_its_cache() -> Result<()> {
    if crate::skipped("idle_mount_yields_directory_and_drops_its_cache") {
        return Ok(());
    }
    let cluster = small_cluster().await?;
    // The cache timeout of this mount exceeds the duration of the test.
    let idle_mount = TestMount::start(&cluster, &["-o", "attr_timeout=1h"])?;
    ensure!(snapshot(&run_steps(idle_mount.path(), 4)?)? == expected_tree(4)?);
    let busy_mount = TestMount::start(&cluster, DEFERRING)?;
    let root = busy_mount.path().join("4");
    until("changes are deferred", async || {
        let root = root.clone();
        let churn = move || {
            fs::create_dir(root.join("probe"))?;
            fs::remove_dir(root.join("probe"))?;
            Ok(File::open(root)?.sync_all()?)
        };
        Ok(count_requests(&cluster, &["CommitDeferred"], churn).await?.0[0] > 0)
    })
    .await?;
    fs::rename(root.join("file"), root.join("renamed"))?;
    ensure!(
        !idle_mount.path().join("4/file").try_exists()?
            && mounted_tree(&idle_mount, 4)? == mounted_tree(&busy_mount, 4)?
    );
    tokio::try_join!(idle_mount.finish(), busy_mount.finish())?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_crash_loses_no_deferred_change() -> Result<()> {
    if crate::skipped("leader_crash_loses_no_deferred_change") {
        return Ok(());
    }
    let mut cluster = TestCluster::start(ClusterOptions::default()).await?;
    let mount = TestMount::start(&cluster, DEFERRING)?;
    for step_count in 1..=STEPS.len() {
        let leader = cluster.leader().await?;
        let root = run_steps(mount.path(), step_count)?;
        cluster.kill(&leader)?;
        cluster.spawn(&leader)?;
        STEPS[step_count..].iter().try_for_each(|step| step(&root))?;
        File::open(&root)?.sync_all()?;
    }
    let second_mount = TestMount::start(&cluster, &[])?;
    for step_count in 1..=STEPS.len() {
        ensure!(
            mounted_tree(&second_mount, step_count)? == expected_tree(STEPS.len())?,
            "killed after {step_count} steps"
        );
    }
    tokio::try_join!(mount.finish(), second_mount.finish())?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn synced_changes_survive_power_cut() -> Result<()> {
    if skipped("synced_changes_survive_power_cut", &[no_mounts_here(), no_disks_here()]) {
        return Ok(());
    }
    let mut cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, ..ClusterOptions::default() }.on_disk("nn1", 192)).await?;
    let mut mount = TestMount::start(&cluster, DEFERRING)?;
    File::open(run_steps(mount.path(), 9)?.join("file"))?.sync_data()?;
    mount.kill()?;
    cluster.pause("nn1")?;
    cluster.disk("nn1")?.cut_power()?;
    cluster.kill("nn1")?;
    cluster.disk("nn1")?.remount()?;
    cluster.spawn("nn1")?;
    mount.restart(&cluster, &[])?;
    ensure!(mounted_tree(&mount, 9)? == expected_tree(9)?);
    mount.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn revoked_mount_overwrites_nothing_and_reports_loss() -> Result<()> {
    if crate::skipped("revoked_mount_overwrites_nothing_and_reports_loss") {
        return Ok(());
    }
    let mut cluster = small_cluster().await?;
    let mut mount = TestMount::start(&cluster, DEFERRING)?;
    fs::write(mount.path().join("other"), "")?;
    let root = run_steps(mount.path(), 1)?.join("a");
    // Open the directory now, because resolving its path may need the namenode.
    let directory = File::open(&root)?;
    directory.sync_all()?;
    // Suspend the namenode, so that the change cannot be committed before the mount is suspended.
    cluster.pause("nn1")?;
    rustix::fs::symlinkat("late", &directory, "name")?;
    mount.pause()?;
    cluster.kill("nn1")?;
    cluster.spawn("nn1")?;
    cluster.ashlar(&["fs", "mkdir", "/1/a/name"])?;
    mount.resume()?;
    let other_file = File::open(mount.path().join("other"))?;
    ensure!(other_file.sync_all().is_err(), "the first sync of any file must report the loss");
    other_file.sync_all()?;
    drop(other_file);
    ensure!(File::open(mount.path())?.sync_all().is_err(), "another file's sync must not hide the loss from a barrier");
    let error = directory.sync_all().err().context("fsync must report the loss")?;
    drop(directory);
    ensure!(error.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error()), "{error}");
    until("the mount converges to the cluster's state", async || Ok(root.join("name").is_dir())).await?;
    File::open(run_steps(mount.path(), STEPS.len())?)?.sync_all()?;
    ensure!(mount.stop().await?.code() == Some(1), "the exit code must report the loss");
    cluster.finish(&[]).await
}

/// Creates `/NAME/new` by a deferred change of a new client.
async fn defer_in(cluster: &TestCluster, name: &str) -> Result<Client> {
    let holder = cluster.client().await?;
    holder.defer_changes();
    let options = MkdirOptions { parents: true, ..MkdirOptions::default() };
    let directory = holder.mkdir((InodeId::ROOT, Name::new(name.as_bytes())?), options).await?.inode;
    holder.mkdir((directory, Name::new(b"new")?), MkdirOptions::default()).await?;
    Ok(holder)
}

#[tokio::test(flavor = "multi_thread")]
async fn deferred_changes_are_visible_to_all_readers() -> Result<()> {
    let cluster = TestCluster::start(ClusterOptions::default()).await?;
    let mut holders = Vec::new();
    for member in ["nn1", "nn2", "nn3"] {
        let namenodes = vec![cluster.address(member)?];
        let reader =
            Client::connect(Config { namenodes, read_from: ReadFrom::Any, ..cluster.client_config()? }).await?;
        holders.push(defer_in(&cluster, member).await?);
        reader.stat(client::Path::parse(format!("/{member}/new").as_bytes())?).await?;
    }
    let objects = cluster.client().await?.objects();
    objects.create_bucket("bucket", &client::Path::parse(b"/bucket")?, 0o755).await?;
    holders.push(defer_in(&cluster, "bucket").await?);
    objects.head("bucket", b"new/").await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn deferred_changes_are_visible_beside_release() -> Result<()> {
    let released = Release::under_test()?.binary()?;
    let cluster = TestCluster::start(ClusterOptions::default()).await?;
    let mut holders = Vec::new();
    for directory in ["a", "b", "c"] {
        let mut stat = Command::new(&released);
        stat.env("ASHLAR_CLUSTER", cluster.client_config()?.namenodes.join(",")).env("ASHLAR_READ_FROM", "any");
        holders.push(defer_in(&cluster, directory).await?);
        let output = stat.args(["fs", "stat", &format!("/{directory}/new")]).output()?;
        ensure!(output.status.success(), "{output:?}");
    }
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn ttl_and_safe_mode_apply_to_busy_mount() -> Result<()> {
    if crate::skipped("ttl_and_safe_mode_apply_to_busy_mount") {
        return Ok(());
    }
    let cluster = small_cluster().await?;
    let mount = TestMount::start(&cluster, DEFERRING)?;
    let churn = |root: &Path| fs::write(root.join("busy"), "x").and_then(|()| fs::remove_file(root.join("busy")));
    let root = run_steps(mount.path(), 0)?;
    cluster.client().await?.set_ttl(client::Path::parse(b"/0")?, Some(Duration::from_secs(2))).await?;
    fs::write(root.join("old"), "x")?;
    until("the file expires", async || Ok(churn(&root).is_ok() && !root.join("old").exists())).await?;
    mount.finish().await?;

    let mount = TestMount::start(&cluster, DEFERRING)?;
    let root = run_steps(mount.path(), 4)?;
    cluster.ashlar(&["admin", "safemode", "enter"])?;
    let flip = || fs::rename(root.join("a"), root.join("b")).and_then(|()| fs::rename(root.join("b"), root.join("a")));
    until("changes are refused", async || Ok(flip().is_err())).await?;
    // A clean exit shows that no acknowledged change was lost.
    mount.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_exclusive_creates_have_one_winner() -> Result<()> {
    if crate::skipped("concurrent_exclusive_creates_have_one_winner") {
        return Ok(());
    }
    let cluster = small_cluster().await?;
    let mounts = [TestMount::start(&cluster, DEFERRING)?, TestMount::start(&cluster, DEFERRING)?];
    // Each mount alternates between the two directories, so that they recall each other's delegations.
    let race = |index: usize| {
        let root = mounts[index].path().to_owned();
        tokio::task::spawn_blocking(move || {
            let mut win_count = 0;
            for attempt in 0..200 {
                let directory = root.join(((index + attempt / 25) % 2).to_string());
                match File::create_new(directory.join(format!("{}-{}", attempt / 50, attempt % 25))) {
                    Ok(_) => win_count += 1,
                    Err(error) => ensure!(error.kind() == io::ErrorKind::AlreadyExists, error),
                }
            }
            Ok(win_count)
        })
    };
    cluster.ashlar(&["fs", "mkdir", "/0", "/1"])?;
    let (first, second) = tokio::try_join!(race(0), race(1))?;
    ensure!(first? + second? == 200);
    futures::future::try_join_all(mounts.map(TestMount::finish)).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn tree_is_created_and_removed_in_few_commits() -> Result<()> {
    if crate::skipped("tree_is_created_and_removed_in_few_commits") {
        return Ok(());
    }
    let cluster = small_cluster().await?;
    let mount = TestMount::start(&cluster, DEFERRING)?;
    let root = run_steps(mount.path(), 1)?;
    let write = move || {
        (0..1500).try_for_each(|number| fs::write(root.join(format!("a/{number}")), "content"))?;
        Ok(File::open(root)?.sync_all()?)
    };
    let (counts, ()) = count_requests(&cluster, &["WriteExtents", "CommitDeferred", "Stat"], write).await?;
    ensure!(matches!(counts[..], [1500, 1..750, 0..150]), "{counts:?}");
    run_steps(&mount.path().join("1"), 7)?;
    mount.finish().await?;

    // A new session did not create the tree, so its directories are delegated one by one.
    let mount = TestMount::start(&cluster, DEFERRING)?;
    let root = mount.path().join("1");
    let (counts, ()) =
        count_requests(&cluster, &["Delete", "CommitDeferred", "Stat"], || Ok(fs::remove_dir_all(root)?)).await?;
    ensure!(matches!(counts[..], [1507, 1..750, 0..750]), "{counts:?}");
    ensure!(cluster.ashlar(&["fs", "ls", "/"])?.is_empty());
    mount.finish().await?;
    cluster.finish(&[]).await
}
