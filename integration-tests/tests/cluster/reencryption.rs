//! `fs encrypt`, the compaction of encrypted files, and the findings of `fsck` about encryption.

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use client::objects::{PutOptions, Versioning};
use client::{Client, ContentOptions, CreateOptions, MkdirOptions, XattrMode};
use futures::future::try_join_all;
use integration_tests::{ClusterOptions, Pattern, TestCluster, check_content, until};
use serde_json::Value;
use types::{InodeId, Name, Path};

use crate::erasure_coding::{self, NumberedFiles, until_coded, write_coded};
use crate::snapshots::check_refused;

const WRITE: ContentOptions = ContentOptions { mtime: None, clear_suid: false, durability: None };
/// A length beyond the limit of inline files.
const LONG: usize = 100_003;

fn path(text: &str) -> Path {
    Path::parse(text.as_bytes()).expect("a valid path")
}

fn small_cluster() -> ClusterOptions {
    ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }
        .with("ASHLAR_NAMENODE__BLOCK_SIZE", "1MiB")
        .with("ASHLAR_NAMENODE__DELETE_HOLDOFF", "1s")
        .with("ASHLAR_NAMENODE__DELETE_GRACE", "1s")
}

/// Starts a cluster with the keys `one` and `two`, and the plaintext directory `/d`.
async fn start(options: ClusterOptions) -> Result<(TestCluster, Client)> {
    let cluster = TestCluster::start(ClusterOptions { master_key: true, superuser: true, ..options }).await?;
    cluster.create_encryption_key("one")?;
    cluster.create_encryption_key("two")?;
    cluster.ashlar(&["fs", "mkdir", "/d"])?;
    let client = cluster.client().await?;
    Ok((cluster, client))
}

async fn put(client: &Client, name: &str, seed: u64, length: usize) -> Result<()> {
    Ok(client.put(&path(name), Pattern(seed).bytes(0, length), CreateOptions::default()).await.map(drop)?)
}

async fn check_file(client: &Client, name: &str, seed: u64, length: usize) -> Result<()> {
    check_content(&mut client.open(&path(name)).await?, Pattern(seed), length as u64).await
}

/// Runs a command, and checks its exit code and parts of its output. Returns the output.
fn expect(cluster: &TestCluster, line: &str, code: i32, parts: &[&str]) -> Result<String> {
    let output = cluster.ashlar_raw(&line.split(' ').collect::<Vec<_>>());
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    let is_expected = output.status.code() == Some(code) && parts.iter().all(|part| text.contains(part));
    ensure!(is_expected, "{line}: expected code {code} and {parts:?}, got {}:\n{text}", output.status);
    Ok(text)
}

fn plaintext_files(cluster: &TestCluster, top: &str) -> Result<u64> {
    let lines: Vec<Value> = serde_json::from_slice(&cluster.ashlar_raw(&["admin", "fsck", "--json", top]).stdout)?;
    let named = lines.iter().filter(|line| line["encryption"]["problem"] == "plaintext").count() as u64;
    ensure!(lines.last().context("no summary")?["summary"]["plaintext_files"] == named, "{lines:?}");
    Ok(named)
}

#[tokio::test(flavor = "multi_thread")]
async fn tree_is_encrypted_without_visible_changes() -> Result<()> {
    let (cluster, client) = start(small_cluster()).await?;
    put(&client, "/d/large", 1, 3 << 20).await?;
    put(&client, "/d/sparse", 2, LONG).await?;
    client.write_at(&path("/d/sparse"), 5_000_001, Pattern(3).bytes(0, LONG), WRITE).await?;
    cluster.shell("ashlar fs mkdir /d/many && ashlar fs ln /d/large /d/link && ashlar fs ln -s large /d/symlink")?;
    // More files than one page of the walk and one group have. The first is empty.
    let names: Vec<String> = (0..260).map(|number| format!("/d/many/{number}")).collect();
    try_join_all(names.iter().enumerate().map(|(length, name)| put(&client, name, 4, length))).await?;
    let observe = async || {
        let attributes = ["/d/large", "/d/sparse", "/d/many/99"].map(async |name| client.stat(&path(name)).await);
        let content = cluster.shell("ashlar fs cat /d/large /d/sparse /d/many/99 | cksum")?;
        anyhow::Ok((try_join_all(attributes).await?, content, client.extents(&path("/d/sparse"), 0).await?.count))
    };
    let before = observe().await?;
    let reader = client.open(&path("/d/large")).await?;
    let marker = Pattern(1).bytes(2 << 20, 32);
    ensure!(!cluster.files_containing(&marker)?.is_empty());
    ensure!(plaintext_files(&cluster, "/")? == 0);

    cluster.create_encrypted_directory("/d", "one")?;
    expect(&cluster, "admin fsck", 0, &["/d/sparse: PLAINTEXT below key one", "262 files: PLAINTEXT", "fs encrypt"])?;
    let output =
        expect(&cluster, "fs encrypt -R /d", 0, &["encrypted 262 files, 3.19MiB", "3.19MiB remains for delete_grace"])?;
    ensure!(!output.contains("up to date"), "a file was visited twice: {output}");
    ensure!(plaintext_files(&cluster, "/")? == 0 && observe().await? == before);
    until("the plaintext is deleted", async || Ok(cluster.files_containing(&marker)?.is_empty())).await?;
    let mut bytes = [0; 32];
    ensure!(reader.read_at(2 << 20, &mut bytes).await? == 32 && bytes[..] == marker, "the open reader got wrong bytes");
    expect(&cluster, "fs encrypt -R /d", 0, &["encrypted 0 files, 0B", "262 files were up to date"])?;

    cluster.shell("ashlar admin encryption rotate one")?;
    expect(&cluster, "fs encrypt /d/symlink /d/many/99", 0, &["encrypted 2 files, 3.00MiB"])?;
    expect(&cluster, "fs encrypt -R --key two /d", 0, &["encrypted 262 files"])?;
    cluster.shell("ashlar admin encryption disable one")?;
    ensure!(observe().await? == before);
    cluster.shell("ashlar admin fsck --verify")?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn locked_and_noncurrent_versions_are_rewritten() -> Result<()> {
    let (cluster, client) = start(small_cluster()).await?;
    let objects = client.objects();
    objects.create_bucket("data", &path("/data"), 0o755).await?;
    for versioning in [Versioning::Enabled, Versioning::Locking { default: None }] {
        objects.set_versioning("data", versioning).await?;
    }
    for (key, length) in [("dir/a", LONG), ("dir/a", 10), ("dir/a", 2 * LONG), ("dir/ab", 5), ("dir2", 6), ("dir2", 7)]
    {
        objects.put("data", key.as_bytes(), Pattern(1).bytes(0, length), PutOptions::default()).await?;
        objects.set_legal_hold(("data", key.as_bytes()), None, true).await?;
    }
    cluster.shell("ashlar object rm data/dir/ab")?;
    let observe = || {
        let listing: Vec<Value> = serde_json::from_str(&cluster.shell("ashlar object ls -r --versions --json data")?)?;
        let ids = listing.iter().filter(|line| line["key"] == "dir/a").filter_map(|line| line["version_id"].as_str());
        let contents =
            ids.map(|id| cluster.ashlar_raw(&["object", "get", "--version-id", id, "data/dir/a", "-"]).stdout);
        ensure!(contents.eq([2 * LONG, 10, LONG].map(|length| Pattern(1).bytes(0, length).to_vec())), "{listing:?}");
        Ok(listing)
    };
    cluster.create_encrypted_directory("/data/dir", "one")?;
    let before = observe()?;
    expect(&cluster, "admin fsck", 0, &["/data/dir/ab (noncurrent version", "4 files: PLAINTEXT"])?;
    expect(&cluster, "fs encrypt /data/dir/a", 0, &["encrypted 3 files"])?;
    expect(&cluster, "fs encrypt -R /data/dir", 0, &["encrypted 1 file,", "3 files were up to date"])?;
    expect(&cluster, "fs encrypt -R /", 0, &["2 files stay in plaintext"])?;
    ensure!(observe()? == before);

    cluster.shell("ashlar admin encryption disable one")?;
    check_refused(&cluster, "ashlar admin encryption destroy --yes one", "lock")?;
    cluster.shell("ashlar admin encryption enable one")?;
    cluster.create_encrypted_directory("/data/dir", "two")?;
    expect(&cluster, "fs encrypt -R /data", 0, &["encrypted 4 files"])?;
    cluster.shell("ashlar admin encryption disable one && ashlar admin encryption destroy --yes one")?;
    ensure!(observe()? == before && cluster.passes_fsck());
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn skipped_files_and_old_copies_are_reported() -> Result<()> {
    let (cluster, client) = start(small_cluster()).await?;
    put(&client, "/d/preserved", 1, 1 << 20).await?;
    cluster.shell("ashlar fs snapshot allow /d && ashlar fs snapshot create /d kept")?;
    put(&client, "/d/cloned", 2, 2 << 20).await?;
    put(&client, "/d/saved", 3, 3 << 20).await?;
    cluster.shell("ashlar fs cp /d/cloned /clone && ashlar admin backup - >/dev/null")?;
    // The mark of a customer key must not hinder the leader.
    client.verbatim().set_xattr(&path("/d/saved"), b"user.s3.sse-c", b"1", XattrMode::default()).await?;
    let mut writer = client.create(&path("/d/open"), CreateOptions::default()).await?;
    writer.write(Pattern(4).bytes(0, LONG)).await?;
    writer.flush().await?;
    cluster.create_encrypted_directory("/d", "one")?;
    let report = [
        "/d/open: skipped: it is open for writing",
        "encrypted 3 files",
        "1.00MiB remains in snapshots",
        "2.00MiB remains in blocks that other files share",
        "3.00MiB remains for a backup",
        "1 snapshot is not rewritten",
    ];
    expect(&cluster, "fs encrypt -R /d", 1, &report)?;
    writer.close().await?;
    expect(&cluster, "fs encrypt -R /d", 0, &["encrypted 1 file,"])?;
    check_file(&client, "/d/open", 4, LONG).await?;
    check_file(&client, "/d/.snapshot/kept/preserved", 1, 1 << 20).await?;

    for (arguments, message) in [
        ("/d", "is a directory"),
        ("/clone", "no key applies"),
        ("--key three /clone", "is not an encryption key"),
        ("--key= /clone", "is not an encryption key"),
        (&format!("--key {} /clone", "ä".repeat(5000)), "is not an encryption key"),
        ("/d/.snapshot/kept/preserved", "snapshots cannot be rewritten"),
    ] {
        expect(&cluster, &format!("fs encrypt {arguments}"), 1, &[message])?;
    }
    check_refused(&cluster, "ashlar admin job pause compaction && ashlar fs encrypt -R /d", "job resume compaction")?;
    cluster.shell("ashlar admin job resume compaction && ashlar fs snapshot create /d later")?;

    cluster.shell("ashlar admin encryption disable one")?;
    expect(&cluster, "fs encrypt --key two /d/open", 1, &["/d/open: skipped", "admin encryption enable one"])?;
    expect(&cluster, "admin fsck", 3, &["4 files: UNREADABLE key one is disabled", "admin encryption enable one"])?;
    cluster.shell("ashlar admin encryption destroy --yes one")?;
    expect(
        &cluster,
        "admin fsck /d/.snapshot/later",
        3,
        &["/d/.snapshot/later/open: UNREADABLE key one is destroyed"],
    )?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn coded_files_are_encrypted_and_coded_again() -> Result<()> {
    let (mut cluster, _) = start(erasure_coding::options(4)).await?;
    let files = write_coded(&cluster, 8, "any:2+2").await?;
    expect(&cluster, "fs encrypt -R --key one /", 0, &["encrypted 8 files"])?;
    until("the plaintext is deleted", async || Ok(cluster.files_containing(Pattern(0).bytes(0, 32))?.is_empty()))
        .await?;
    until_coded(&cluster, &files).await?;
    cluster.kill("dn1")?;
    cluster.kill("dn2")?;
    files.check(&cluster).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_command_continues_after_loss_of_leader() -> Result<()> {
    let (mut cluster, client) = start(ClusterOptions { namenodes: 3, ..small_cluster() }).await?;
    let files = NumberedFiles::write(&cluster, 3, 1 << 20).await?;
    expect(&cluster, "fs encrypt --key one /f0", 0, &[])?;
    cluster.pause("dn1")?;
    let mut work = client.admin().reencrypt(&path("/"), Some("one")).await?;
    until("the files have the key, but old blocks", async || {
        work.next().await?;
        Ok(plaintext_files(&cluster, "/")? == 2)
    })
    .await?;
    cluster.kill(&cluster.leader().await?)?;
    cluster.resume("dn1")?;
    while let Ok(progress) = work.next().await {
        ensure!(progress.is_some_and(|progress| progress.changed_files == 0), "unfinished work was reported as done");
    }
    files.check(&cluster).await?;
    until("the datanode has reached the new leader", async || Ok(cluster.passes_fsck())).await?;
    expect(&cluster, "fs encrypt -R /", 0, &["encrypted 2 files, 2.00MiB", "1 file was up to date"])?;
    files.check(&cluster).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn delegation_is_recalled() -> Result<()> {
    let (cluster, client) = start(small_cluster()).await?;
    client.defer_changes();
    let directory = client.mkdir((InodeId::ROOT, Name::new(b"own")?), MkdirOptions::default()).await?.inode;
    let file = client.put((directory, Name::new(b"f")?), Bytes::from("old"), CreateOptions::default()).await?.inode;
    client.sync_changes(directory).await?;
    // The command line would recall the delegation when it looks up the path.
    let mut work = client.admin().reencrypt(file, Some("one")).await?;
    while let Some(progress) = work.next().await? {
        ensure!(progress.skipped.is_empty(), "{progress:?}");
    }
    client.write_at(file, 3, Bytes::from("new"), WRITE).await?;
    ensure!(cluster.shell("ashlar fs cat /own/f")? == "oldnew");
    expect(&cluster, "fs encrypt /own/f", 0, &["1 file was up to date"])?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn compaction_keeps_files_encrypted_and_skips_disabled_keys() -> Result<()> {
    const PIECE: usize = 8200;
    const PIECES: usize = 40;
    let options =
        ClusterOptions { datanodes: 3, ..small_cluster() }.with("ASHLAR_NAMENODE__COMPACTION_INTERVAL", "200ms");
    let (cluster, client) = start(options).await?;
    cluster.shell("ashlar admin job pause compaction")?;
    let mut inodes = Vec::new();
    for key in ["one", "two"] {
        let name = format!("/{key}/file");
        cluster.create_encrypted_directory(&format!("/{key}"), key)?;
        put(&client, &name, 1, LONG).await?;
        for offset in (0..PIECES).map(|piece| (piece * PIECE) as u64) {
            client.write_at(&path(&name), offset, Pattern(2).bytes(offset, PIECE), WRITE).await?;
        }
        inodes.push(client.stat(&path(&name)).await?.inode);
    }
    cluster.shell("ashlar admin encryption disable one && ashlar admin encryption rotate two")?;
    cluster.shell("ashlar admin job resume compaction")?;
    let is_compacted = async |inode: InodeId| anyhow::Ok(client.extents(inode, 0).await?.count == 1);
    until("the file with the enabled key is compacted", async || is_compacted(inodes[1]).await).await?;
    ensure!(cluster.log_of("nn1").matches("compacting extents").count() == 1, "the disabled key was used");
    expect(&cluster, "fs encrypt /two/file", 0, &["1 file was up to date"])?;
    cluster.shell("ashlar admin encryption enable one")?;
    until("the other file is compacted", async || is_compacted(inodes[0]).await).await?;
    for name in ["/one/file", "/two/file"] {
        check_file(&client, name, 2, PIECES * PIECE).await?;
    }
    ensure!(cluster.files_containing(Pattern(2).bytes(0, 32))?.is_empty());
    cluster.finish(&[]).await
}
