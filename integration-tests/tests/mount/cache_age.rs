//! The caches of a mount stay current when notifications are missing or blocked, and after the grant of a lock.

use std::fs::{self, File, Permissions};
use std::io::{self, BufRead as _, BufReader, Seek as _, SeekFrom};
use std::os::unix::fs::{FileExt as _, PermissionsExt as _};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread;

use anyhow::{Context as _, Result, ensure};
use integration_tests::{ClusterOptions, SyncedFile, TestCluster, TestMount, journal_counts, until};
use serde_json::Value;

use crate::coherence::until_cached;
use crate::shared::ANN;

/// A lifetime that no test outlasts, so that only an invalidation can end a wait.
const LONG_LIFETIME: &[&str] = &["-o", "attr_timeout=1h"];
/// The longest lifetime with which a mount watches no directory.
const NO_WATCHES: &[&str] = &["-o", "attr_timeout=1s"];
const DEFERRED_CHANGES: &[&str] = &["-o", "attr_timeout=1h,durability=fsync"];

async fn small_cluster() -> Result<TestCluster> {
    TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await
}

/// Replaces a file and keeps the old one. A cached name of a deleted file would be corrected by `ESTALE`.
fn replace(path: &Path, content: &str) -> Result<()> {
    fs::rename(path, path.with_extension(format!("before-{content}")))?;
    Ok(fs::write(path, content)?)
}

#[tokio::test(flavor = "multi_thread")]
async fn cached_name_is_invalidated_when_the_leader_hangs() -> Result<()> {
    if crate::skipped("cached_name_is_invalidated_when_the_leader_hangs") {
        return Ok(());
    }
    let cluster = TestCluster::start(ClusterOptions { datanodes: 1, ..ClusterOptions::default() }).await?;
    cluster.ashlar(&["fs", "mkdir", "-p", "/job/running"])?;
    // It has no session, and so sends no keep-alives.
    let mount = TestMount::start(&cluster, LONG_LIFETIME)?;
    let marker = mount.path().join("job/running");
    until_cached(&mount, &marker)?;
    let leader = cluster.leader().await?;
    cluster.pause(&leader)?;
    cluster.ashlar(&["fs", "mv", "/job/running", "/job/done"])?;
    until("the mount sees the change of the new leader", async || Ok(!marker.try_exists()?)).await?;
    cluster.resume(&leader)?;
    mount.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn blocked_lookup_delays_locks_but_no_other_directory() -> Result<()> {
    if crate::skipped("blocked_lookup_delays_locks_but_no_other_directory") {
        return Ok(());
    }
    let mut cluster = small_cluster().await?;
    let mut writer = TestMount::start(&cluster, &[])?;
    let mount = TestMount::start(&cluster, &["-o", "attr_timeout=1h,timeout=1h"])?;
    for directory in ["db/old", "job/running"] {
        fs::create_dir_all(writer.path().join(directory))?;
        until_cached(&mount, &mount.path().join(directory))?;
    }
    File::create(mount.path().join("lock"))?;
    let mut log = SyncedFile::create(&writer.path().join("db/log"))?;
    log.write_into_journal(&cluster).await?;
    // Without its writer and its only datanode, the journal cannot be recovered. The lookup waits for that, and holds the
    // kernel's lock of its directory.
    writer.kill()?;
    cluster.kill("dn1")?;
    let mut lookup = Command::new("stat").arg(mount.path().join("db/log")).stdout(Stdio::null()).spawn()?;
    until("the lookup has started the recovery", async || Ok(journal_counts(&cluster).await?.1 > 0)).await?;
    cluster.ashlar(&["fs", "mv", "/db/old", "/db/new"])?;
    cluster.ashlar(&["fs", "mv", "/job/running", "/job/done"])?;
    let marker = mount.path().join("job/running");
    until("the change in the other directory is visible", async || Ok(!marker.try_exists()?)).await?;
    let mut holder = Command::new("flock").arg(mount.path().join("lock")).arg("true").spawn()?;
    until("the cluster has granted the lock", async || {
        let sessions: Vec<Value> = serde_json::from_str(&cluster.ashlar(&["admin", "session", "ls", "--json"])?)?;
        Ok(sessions.iter().any(|session| session["locks"] != 0))
    })
    .await?;
    ensure!(lookup.try_wait()?.is_none() && holder.try_wait()?.is_none(), "the lookup and the lock must be waiting");
    cluster.spawn("dn1")?;
    ensure!(lookup.wait()?.success());
    ensure!(holder.wait()?.success());
    ensure!(!mount.path().join("db/old").try_exists()?, "the blocked invalidation must precede the lock");
    mount.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn lock_file_guards_other_files() -> Result<()> {
    if crate::skipped("lock_file_guards_other_files") {
        return Ok(());
    }
    let cluster = small_cluster().await?;
    for (name, options) in [("watched", LONG_LIFETIME), ("unwatched", NO_WATCHES), ("deferred", DEFERRED_CHANGES)] {
        let mounts = [TestMount::start(&cluster, options)?, TestMount::start(&cluster, options)?];
        fs::create_dir(mounts[0].path().join(name))?;
        fs::write(mounts[0].path().join(name).join("counter"), "0")?;
        for (count, mount) in mounts.iter().cycle().take(100).enumerate() {
            let lock = File::create(mount.path().join("lock"))?;
            lock.lock()?;
            let counter = mount.path().join(name).join("counter");
            let value = fs::read_to_string(&counter)?;
            ensure!(value == count.to_string(), "the {name} counter is {value:?} after {count} increments");
            replace(&counter, &(count + 1).to_string())?;
        }
        for mount in mounts {
            mount.finish().await?;
        }
    }
    cluster.finish(&[]).await
}

/// Lets two descriptors take turns at setting the length to that of their round, under a lock.
fn pass_lengths(files: &[File; 2], length_in_round: fn(u64) -> u64) -> Result<()> {
    let mut expected = length_in_round(0);
    for (round, mut file) in (1..=400).zip(files.iter().cycle()) {
        file.lock()?;
        let end = file.seek(SeekFrom::End(0))?;
        ensure!(end == expected, "the end is at {end} instead of {expected} in round {round}");
        expected = length_in_round(round);
        file.set_len(expected)?;
        file.unlock()?;
    }
    Ok(())
}

/// Runs [`pass_lengths`] on two mounts, while a third one calls `disturb` without the lock.
async fn pass_lengths_beside(length_in_round: fn(u64) -> u64, disturb: fn(&File) -> io::Result<()>) -> Result<()> {
    let cluster = small_cluster().await?;
    let mounts = [TestMount::start(&cluster, LONG_LIFETIME)?, TestMount::start(&cluster, LONG_LIFETIME)?];
    let paths = mounts.each_ref().map(|mount| mount.path().join("file"));
    File::create(&paths[0])?.set_len(length_in_round(0))?;
    for (mount, path) in mounts.iter().zip(&paths) {
        until_cached(mount, path)?;
    }
    let other_mount = TestMount::start(&cluster, &[])?;
    let open = |path: &Path| File::options().write(true).open(path);
    let files = [open(&paths[0])?, open(&paths[1])?];
    thread::scope(|scope| {
        let file = open(&other_mount.path().join("file"))?;
        let rounds = scope.spawn(move || pass_lengths(&files, length_in_round));
        while !rounds.is_finished() {
            disturb(&file)?;
        }
        rounds.join().expect("the rounds do not panic")
    })?;
    for mount in mounts.into_iter().chain([other_mount]) {
        mount.finish().await?;
    }
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn length_is_current_after_a_lock_while_the_mode_changes() -> Result<()> {
    if crate::skipped("length_is_current_after_a_lock_while_the_mode_changes") {
        return Ok(());
    }
    let change_mode = |file: &File| {
        [0o600, 0o644].into_iter().try_for_each(|mode| file.set_permissions(Permissions::from_mode(mode)))
    };
    // The file grows and shrinks.
    pass_lengths_beside(|round| round * 37 % 101, change_mode).await
}

#[tokio::test(flavor = "multi_thread")]
async fn growth_is_visible_after_a_lock_while_the_content_changes() -> Result<()> {
    if crate::skipped("growth_is_visible_after_a_lock_while_the_content_changes") {
        return Ok(());
    }
    pass_lengths_beside(|round| round + 1, |file| file.write_all_at(b"x", 0).and_then(|()| file.sync_all())).await
}

#[tokio::test(flavor = "multi_thread")]
async fn mapping_in_an_unwatched_directory_shows_changes() -> Result<()> {
    if crate::skipped("mapping_in_an_unwatched_directory_shows_changes") {
        return Ok(());
    }
    let script = "import mmap, os, sys, time
view = mmap.mmap(os.open(sys.argv[1], os.O_RDONLY), 1, prot=mmap.PROT_READ)
for version in [b'0', b'1', b'2']:
    deadline = time.monotonic() + int(sys.argv[2])
    while view[:1] != version:
        assert time.monotonic() < deadline, f'the mapping shows {view[:1]} instead of {version}'
        time.sleep(0.01)
    print(flush=True)";
    let cluster = small_cluster().await?;
    let mounts =
        [TestMount::start(&cluster, &[])?, TestMount::start(&cluster, &["-o", "attr_timeout=1s,allow_other"])?];
    let file = File::create(mounts[0].path().join("file"))?;
    let write = |version: &[u8]| file.write_all_at(version, 0).and_then(|()| file.sync_all());
    write(b"0")?;
    let mut python = Command::new("python3");
    python.args(["-c", script, "file"]).current_dir(mounts[1].path()).uid(ANN).gid(ANN);
    let mut reader = python.arg(integration_tests::DEADLINE.as_secs().to_string()).stdout(Stdio::piped()).spawn()?;
    let mut seen_versions = BufReader::new(reader.stdout.take().context("stdout is piped")?).lines();
    // The first change precedes the watch of the file, and the second follows it.
    for version in [b"1", b"2"] {
        seen_versions.next().context("the mapping is stale")??;
        write(version)?;
    }
    ensure!(reader.wait()?.success(), "the mapping is stale");
    drop(file);
    for mount in mounts {
        mount.finish().await?;
    }
    cluster.finish(&[]).await
}
