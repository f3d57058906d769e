//! A mount that is cut off from the namenode while another one changes the same files.

use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::FileExt as _;

use anyhow::{Result, ensure};
use integration_tests::{ClusterOptions, LinkState, NamenodeLink, TestCluster, TestMount, journal_counts, until};

const LINE: &str = "sold one\n";

/// Returns a cluster, a link, a mount behind that link, and another mount.
async fn start(options: &str) -> Result<(TestCluster, NamenodeLink, TestMount, TestMount)> {
    let cluster = ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() };
    let cluster = TestCluster::start(cluster.with("ASHLAR_NAMENODE__SESSION_TIMEOUT", "6s")).await?;
    let link = NamenodeLink::start(&cluster).await?;
    let remote = TestMount::start(&cluster, &["-o", &format!("cluster={},{options}", link.address)])?;
    let local = TestMount::start(&cluster, &[])?;
    Ok((cluster, link, remote, local))
}

fn append_synced(mut log: &File) -> std::io::Result<()> {
    log.write_all(LINE.as_bytes())?;
    log.sync_all()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_equal_append_appears_once() -> Result<()> {
    if crate::skipped("each_equal_append_appears_once") {
        return Ok(());
    }
    let (cluster, link, remote, local) = start("timeout=90s").await?;
    let admin = cluster.client().await?.admin();
    for (state, has_journal) in
        [LinkState::Down, LinkState::RequestsOnly].into_iter().flat_map(|state| [(state, false), (state, true)])
    {
        let name = format!("{state:?}-{has_journal}");
        let mut lines = 4000;
        fs::write(remote.path().join(&name), LINE.repeat(lines))?;
        let open = |mount: &TestMount| File::options().append(true).open(mount.path().join(&name));
        let mut log = open(&remote)?;
        until("the log is in its state", async || {
            // A first append also leaves a preallocated block, so that the next request is the commit.
            let count = if has_journal { 20 } else { 2 };
            (0..count).try_for_each(|_| append_synced(&log))?;
            lines += count;
            Ok(!has_journal || journal_counts(&cluster).await?.0 > 0)
        })
        .await?;
        let sessions = admin.sessions().await?;
        link.set(state);
        let writer = tokio::task::spawn_blocking(move || log.write_all(LINE.as_bytes()).map(|()| log));
        until("the session of the mount has expired", async || {
            let remaining = admin.sessions().await?;
            Ok(sessions.iter().any(|old| remaining.iter().all(|session| session.id != old.id)))
        })
        .await?;
        append_synced(&open(&local)?)?;
        link.set(LinkState::Up);
        writer.await??.sync_all()?;
        let stored = cluster.ashlar(&["fs", "cat", &format!("/{name}")])?;
        ensure!(stored == LINE.repeat(lines + 2), "{name}: {} of {} lines", stored.lines().count(), lines + 2);
    }
    remote.finish().await?;
    local.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_write_replaces_no_later_content() -> Result<()> {
    if crate::skipped("failed_write_replaces_no_later_content") {
        return Ok(());
    }
    let (cluster, link, mut remote, local) = start("timeout=5s").await?;
    // The commit of an inline file is already queued when the error is reported. The last file is converted to blocks.
    let mut files = Vec::new();
    for (name, length) in [("inline", 10), ("blocks", 100_000), ("touched", 100_000)] {
        let file = File::create(remote.path().join(name))?;
        file.write_all_at(b"old", 0)?;
        file.sync_all()?;
        files.push((file, length));
    }
    link.set(LinkState::Down);
    files.iter().try_for_each(|(file, length)| file.write_all_at(&vec![b'1'; *length], 1))?;
    ensure!(files.iter().all(|(file, _)| file.sync_all().is_err()));
    drop(files);
    for name in ["inline", "blocks"] {
        fs::write(local.path().join(name), "second run")?;
    }
    File::open(local.path().join("touched"))?.set_modified(std::time::UNIX_EPOCH)?;
    link.set(LinkState::Up);
    until("the kept data is stored", async || Ok(cluster.ashlar(&["fs", "cat", "/touched"])?.len() == 100_001)).await?;
    ensure!(remote.stop().await?.code() == Some(1), "the exit code must report the loss");
    for name in ["/inline", "/blocks"] {
        ensure!(cluster.ashlar(&["fs", "cat", name])? == "second run", "{name} was overwritten");
    }
    local.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn kept_data_does_not_make_an_open_file_complete() -> Result<()> {
    if crate::skipped("kept_data_does_not_make_an_open_file_complete") {
        return Ok(());
    }
    let (cluster, link, remote, local) = start("timeout=5s").await?;
    let admin = cluster.client().await?.admin();
    cluster.ashlar(&["fs", "feed", "enable", "/"])?;
    let mut files = Vec::new();
    for (name, is_append) in [("written", false), ("appended", true)] {
        let file = File::options().create(true).write(true).append(is_append).open(remote.path().join(name))?;
        append_synced(&file)?;
        files.push(file);
    }
    // Reading commits the deferred changes.
    ensure!(cluster.ashlar(&["fs", "cat", "/written", "/appended"])? == LINE.repeat(2));
    let sessions = admin.sessions().await?;
    link.set(LinkState::Down);
    until("the session of the mount has expired", async || {
        let remaining = admin.sessions().await?;
        Ok(sessions.iter().any(|old| remaining.iter().all(|session| session.id != old.id)))
    })
    .await?;
    // Once the syncs have timed out, the commits wait for a connection, and are the first requests of the next session.
    files.iter().try_for_each(|mut file| file.write_all(LINE.as_bytes()))?;
    ensure!(files.iter().all(|file| file.sync_all().is_err()));
    link.set(LinkState::Up);
    until("the kept data is stored", async || Ok(files.iter().all(|file| file.sync_all().is_ok()))).await?;
    ensure!(cluster.ashlar(&["fs", "cat", "/written", "/appended"])? == LINE.repeat(4));
    let complete = || {
        let events = cluster.ashlar(&["fs", "watch", "--json", "--once", "--from-oldest", "/"])?;
        let events = events.lines().map(serde_json::from_str).collect::<Result<Vec<serde_json::Value>, _>>()?;
        let is_complete = |event: &&serde_json::Value| event["writing"] == false && event["cause"] == "request";
        anyhow::Ok(events.iter().filter(is_complete).filter(|event| event["event"] == "written").count())
    };
    ensure!(complete()? == 0, "an open file was reported as complete");
    drop(files);
    until("both files are complete", async || Ok(complete()? == 2)).await?;
    remote.finish().await?;
    local.finish().await?;
    cluster.finish(&[]).await
}
