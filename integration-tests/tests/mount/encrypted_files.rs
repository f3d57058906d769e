//! Files below encryption keys.

use std::fs::{self, File};
use std::io::{self, Write as _};

use anyhow::{Result, ensure};
use integration_tests::{ClusterOptions, TestCluster, TestMount, random_marker, until};
use libc::{ENOKEY, EXDEV};

/// Starts a cluster with the directories `/a` and `/b`, each under the key of that name.
async fn start() -> Result<TestCluster> {
    let options =
        ClusterOptions { namenodes: 1, datanodes: 1, master_key: true, superuser: true, ..Default::default() };
    let cluster = TestCluster::start(options).await?;
    for key in ["a", "b"] {
        cluster.create_encryption_key(key)?;
        cluster.create_encrypted_directory(&format!("/{key}"), key)?;
    }
    cluster.ashlar(&["fs", "chmod", "777", "/", "/a", "/b"])?;
    Ok(cluster)
}

fn errno<T>(result: io::Result<T>) -> Option<i32> {
    result.err().and_then(|error| error.raw_os_error())
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_and_copies_leave_no_plaintext() -> Result<()> {
    if crate::skipped("writes_and_copies_leave_no_plaintext") {
        return Ok(());
    }
    let cluster = start().await?;
    let marker = random_marker();
    for (mode, arguments) in [("strict", &[][..]), ("deferred", &["-o", "durability=fsync"])] {
        let mount = TestMount::start(&cluster, arguments)?;
        for is_append in [false, true] {
            let name = format!("{mode}-{is_append}");
            let source = mount.path().join("a").join(&name);
            let target = mount.path().join("b").join(&name);
            let mut file = File::options().create(true).write(true).append(is_append).open(&source)?;
            // The file exceeds the inline segments, then the inline length, and is then synced often enough for a journal.
            let counts = [&[1; 35][..], &[2000, 2000], &[1; 20]].concat();
            for count in &counts {
                file.write_all(marker.repeat(*count).as_bytes())?;
                file.sync_data()?;
            }
            drop(file);
            let content = marker.repeat(counts.iter().sum());
            ensure!(errno(fs::rename(&source, &target)) == Some(EXDEV));
            ensure!(errno(fs::hard_link(&source, &target)) == Some(EXDEV));
            let copied =
                rustix::fs::copy_file_range(File::open(&source)?, None, File::create(&target)?, None, 1 << 30)?;
            ensure!(copied == content.len() && fs::read_to_string(&target)? == content);
            ensure!(cluster.ashlar(&["fs", "cat", &format!("/a/{name}"), &format!("/b/{name}")])? == content.repeat(2));
        }
        mount.finish().await?;
    }
    let files = cluster.files_containing(&marker)?;
    ensure!(files.is_empty(), "plaintext in {files:?}");
    cluster.ashlar(&["fs", "cp", "/a/strict-true", "/control"])?;
    ensure!(!cluster.files_containing(&marker)?.is_empty());
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn accepted_writes_outlast_a_disabled_key() -> Result<()> {
    if crate::skipped("accepted_writes_outlast_a_disabled_key") {
        return Ok(());
    }
    let cluster = start().await?;
    let mount = TestMount::start(&cluster, &[])?;
    let mut files = Vec::new();
    for (name, length, is_append) in [("a/inline", 100, false), ("a/block", 90_000, false), ("a/log", 900, true)] {
        let file = File::options().create(true).write(true).append(is_append).open(mount.path().join(name))?;
        files.push((format!("/{name}"), file, "k".repeat(length)));
    }
    cluster.ashlar(&["admin", "encryption", "disable", "a"])?;
    for (_, file, content) in &mut files {
        file.write_all(content.as_bytes())?;
        ensure!(errno(file.sync_all()) == Some(ENOKEY));
        ensure!(errno(file.write_all(b"refused")) == Some(ENOKEY));
    }
    ensure!(errno(File::create(mount.path().join("a/new"))) == Some(ENOKEY));
    cluster.ashlar(&["admin", "encryption", "enable", "a"])?;
    for (name, _file, content) in files {
        until("the kept data is stored", async || Ok(cluster.ashlar(&["fs", "cat", &name])? == content)).await?;
    }
    mount.finish().await?;
    cluster.finish(&[]).await
}
