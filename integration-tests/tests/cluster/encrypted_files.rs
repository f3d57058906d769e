//! Encrypted files through the client library and the file commands.

use anyhow::{Context as _, Result, ensure};
use client::{
    AppendOptions, Bytes, Client, Config, ContentOptions, CreateOptions, Edit, HandleOptions, Name, NewHandleFile,
    Path, Reason, Timestamp,
};
use integration_tests::{ClusterOptions, TestCluster, random_marker};

use crate::storage_classes::{options, run};

const MIB: usize = 1 << 20;
const DEFAULT_OPTIONS: ContentOptions = ContentOptions { mtime: None, clear_suid: false, durability: None };

/// A cluster with the directories `/a` and `/b`, each under the key of that name, and `/plain`.
struct KeyedCluster {
    cluster: TestCluster,
    client: Client,
    marker: String,
}

impl KeyedCluster {
    async fn start(options: ClusterOptions) -> Result<Self> {
        let cluster = TestCluster::start(ClusterOptions { master_key: true, ..options }).await?;
        for key in ["a", "b"] {
            cluster.create_encryption_key(key)?;
            cluster.create_encrypted_directory(&format!("/{key}"), key)?;
        }
        run(&cluster, "fs mkdir /plain")?;
        Ok(Self { client: cluster.client().await?, cluster, marker: random_marker() })
    }

    /// Returns content that must not reach a disk in plaintext.
    fn secret(&self, length: usize) -> Bytes {
        let line = format!("{}\n", self.marker);
        Bytes::from(line.repeat(length.div_ceil(line.len()))).slice(..length)
    }

    async fn put(&self, name: &str, content: Bytes) -> Result<client::Attributes> {
        Ok(self.client.put(path(name), content, CreateOptions::default()).await?)
    }

    async fn check(&self, name: &str, key: Option<&str>, content: &[u8]) -> Result<()> {
        ensure!(self.client.status(path(name)).await?.encryption_key.as_deref() == key, "{name} has another key");
        check_reads(&self.client, name, content).await
    }

    /// Checks that no secret is on a disk, and that the search would find one.
    async fn finish(self) -> Result<()> {
        let files = self.cluster.files_containing(&self.marker)?;
        ensure!(files.is_empty(), "plaintext in {files:?}");
        self.put("/control", self.secret(50_000)).await?;
        ensure!(!self.cluster.files_containing(&self.marker)?.is_empty());
        self.client.close().await?;
        self.cluster.finish(&[]).await
    }
}

fn path(text: &str) -> Path {
    Path::parse(text.as_bytes()).expect("a path")
}

fn reason<T>(result: Result<T, client::Error>) -> Option<Reason> {
    result.err()?.reason()
}

/// Reads a file with read-ahead, on demand, and at unaligned offsets.
async fn check_reads(client: &Client, name: &str, content: &[u8]) -> Result<()> {
    let file = client.open(path(name)).await?;
    for mut reader in [file.duplicate(), file.duplicate().with_local_reads_on_demand()] {
        let mut read = Vec::new();
        while let Some(chunk) = reader.next_chunk().await? {
            read.extend_from_slice(&chunk);
        }
        ensure!(read == content, "{name} differs");
    }
    for range in [7..content.len() - 3, content.len() / 3..content.len() / 3 + 21] {
        ensure!(file.bytes_at(range.start as u64, range.len()).await? == content[range], "a range of {name} differs");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn every_write_path_encrypts_and_every_read_path_decrypts() -> Result<()> {
    let options = ClusterOptions { namenodes: 1, datanodes: 2, superuser: true, ..ClusterOptions::default() };
    let keyed = KeyedCluster::start(options.with("ASHLAR_NAMENODE__BLOCK_SIZE", "2MiB")).await?;
    let client = &keyed.client;
    let remote = Client::connect(Config { local_reads: false, ..keyed.cluster.client_config()? }).await?;
    let check = async |name: &str, content: &[u8]| {
        keyed.check(name, Some("a"), content).await?;
        check_reads(&remote, name, content).await
    };
    for length in [100, 100_001, MIB + 5, 2 * MIB + 77] {
        let name = format!("/a/{length}");
        keyed.put(&name, keyed.secret(length)).await?;
        check(&name, &keyed.secret(length)).await?;
    }
    run(&keyed.cluster, "fs snapshot allow /a")?;
    client.create_snapshot(path("/a"), "s").await?;

    let mut writer = client.append(path("/a/100"), AppendOptions::default()).await?;
    for end in [5001, 5004, 70_000] {
        writer.write(keyed.secret(end).slice(writer.position() as usize..)).await?;
        writer.flush().await?;
        check("/a/100", &keyed.secret(end)).await?;
    }
    writer.close().await?;

    let mut content = keyed.secret(100_001).to_vec();
    let mut edit = |offset: usize| {
        content[offset..][..333].copy_from_slice(&keyed.secret(333));
        (offset as u64, keyed.secret(333))
    };
    let (offset, data) = edit(40_003);
    let file = client.write_at(path("/a/100001"), offset, data, DEFAULT_OPTIONS).await?.attributes;
    let journal = client.open_journal(file.inode).await?;
    for writes in [[edit(1), edit(9000)], [edit(9100), edit(77_777)]] {
        ensure!(journal.append(&[writes[0].clone(), (0, Bytes::new())], Timestamp::EPOCH).is_none());
        ensure!(journal.wait_until_durable(journal.append(&writes, Timestamp::EPOCH).context("full")?).await);
    }
    journal.hand_over().await?;
    check("/a/100001", &content).await?;
    check("/a/.snapshot/s/100001", &keyed.secret(100_001)).await?;

    // The second gateway has never seen the file.
    let file = client.relay().await?.writer("job").create(path("/a/relayed"), &CreateOptions::default()).await?;
    let writer = remote.relay().await?.writer("job");
    writer.write_first_block(file.inode, vec![keyed.secret(30_001); 2], file.copies()).await?;
    writer.close(file.inode).await?;
    check("/a/relayed", &keyed.secret(30_001).repeat(2)).await?;
    let located = client.locate_content(file.inode, 0..9).await?.content;
    ensure!(located.handle(0..9, MIB) == located.handle(0..9, 0), "a handle must not have block keys");

    // These writes exceed the segments of an inline file.
    keyed.put("/a/log", Bytes::new()).await?;
    for _ in 0..35 {
        client.append_whole(path("/a/log"), keyed.secret(70), DEFAULT_OPTIONS).await?;
    }
    check("/a/log", &keyed.secret(70).repeat(35)).await?;
    remote.close().await?;
    keyed.finish().await
}

#[tokio::test(flavor = "multi_thread")]
async fn writers_follow_changed_keys() -> Result<()> {
    let keyed = KeyedCluster::start(options()).await?;
    let client = &keyed.client;
    let secret = keyed.secret(50_000);
    let other = keyed.cluster.client().await?;
    // The pool of the client then has plaintext blocks.
    for name in ["/plain/1", "/plain/2"] {
        keyed.put(name, vec![1; 50_000].into()).await?;
    }
    for key in ["a", "b"] {
        other.set_directory_key(path("/plain"), Some(key)).await?;
        keyed.put(&format!("/plain/{key}"), secret.clone()).await?;
        keyed.check(&format!("/plain/{key}"), Some(key), &secret).await?;
    }
    ensure!(client.directory_key(path("/plain")).await? == Some(("b".to_owned(), path("/plain"))));
    ensure!(client.encrypted_directories().await?.iter().map(|directory| &directory.key).eq(["a", "b", "b"]));
    client.symlink(b"/a", path("/link")).await?;
    keyed.put("/link/f", secret.clone()).await?;

    let file = other.stat(path("/plain/b")).await?;
    let edits = [Edit::Block { offset: 0, length: 50_000, block: 0, block_offset: 0 }];
    let overwrite = async || {
        let block = other.for_blocks_of(file.inode).store_block(secret.clone(), file.copies(), None).await?;
        other.commit(file.inode, vec![block], &edits, false, DEFAULT_OPTIONS).await
    };
    // Both clients have cached a key that is retired.
    other.set_directory_key(path("/plain"), Some("a")).await?;
    run(&keyed.cluster, "fs encrypt /plain/b")?;
    run(&keyed.cluster, "admin encryption disable b")?;
    overwrite().await?;
    keyed.put("/plain/c", secret.clone()).await?;
    ensure!(
        reason(client.put(path("/b/f"), secret.clone(), CreateOptions::default()).await) == Some(Reason::KeyDisabled)
    );

    run(&keyed.cluster, "admin encryption enable b")?;
    run(&keyed.cluster, "fs encrypt --key b /plain/b")?;
    ensure!(reason(overwrite().await) == Some(Reason::KeyMismatch));
    overwrite().await?;
    keyed.check("/plain/b", Some("b"), &secret).await?;
    for name in ["", &"k".repeat(65)] {
        ensure!(reason(client.with_encryption_key(name).await) == Some(Reason::UnknownKey));
    }
    other.close().await?;
    keyed.finish().await
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_between_keys_keep_holes_and_outlive_the_source_key() -> Result<()> {
    let keyed = KeyedCluster::start(options()).await?;
    let client = &keyed.client;
    let mut content = vec![0; 2 * MIB];
    let writer = client.create_sparse(path("/a/sparse"), CreateOptions::default()).await?;
    for offset in [100_001, 131_000, MIB] {
        content[offset..][..30_000].copy_from_slice(&keyed.secret(30_000));
        writer.write_at(offset as u64, keyed.secret(30_000)).await?;
    }
    writer.close(content.len() as u64).await?;
    keyed.put("/a/inline", keyed.secret(100)).await?;
    run(&keyed.cluster, "fs cp -a /a /b/copy")?;
    keyed.put("/b/clone", vec![9; 500_000].into()).await?;
    client.clone_range(path("/a/sparse"), (5, u64::MAX), path("/b/clone"), 3, DEFAULT_OPTIONS).await?;
    client.with_encryption_key("b").await?.copy(path("/a/sparse"), path("/plain/f"), CreateOptions::default()).await?;

    run(&keyed.cluster, "admin encryption disable a")?;
    keyed.check("/b/copy/sparse", Some("b"), &content).await?;
    keyed.check("/b/copy/inline", Some("b"), &keyed.secret(100)).await?;
    keyed.check("/b/clone", Some("b"), &[&[9; 3], &content[5..]].concat()).await?;
    keyed.check("/plain/f", Some("b"), &content).await?;
    ensure!(client.stat(path("/b/copy/sparse")).await?.holes.get() > 1_900_000);
    run(&keyed.cluster, "admin encryption enable a")?;

    keyed.cluster.shell(&format!("echo {} | ashlar fs put --key a - /plain/chosen", keyed.marker))?;
    ensure!(run(&keyed.cluster, "fs stat --json /plain/chosen")?.contains(r#""encryption_key":"a""#));
    ensure!(run(&keyed.cluster, "fs stat /b")?.contains("encryption key b"));
    keyed.finish().await
}

#[tokio::test(flavor = "multi_thread")]
async fn deferred_files_get_the_key_of_their_directory() -> Result<()> {
    let keyed = KeyedCluster::start(options()).await?;
    let client = keyed.cluster.client().await?;
    let directory = client.stat(path("/a")).await?.inode;
    client.defer_changes();
    let create = async |name: &str| {
        let options = HandleOptions { read: true, write: true, create: Some(NewHandleFile::default()) };
        anyhow::Ok(client.open_handle((directory, Name::new(name.as_bytes())?), options).await?.0)
    };
    let log = create("log").await?;
    for _ in 0..40 {
        client.append_whole(log.inode, keyed.secret(70), DEFAULT_OPTIONS).await?;
    }
    // A block under another key is refused at once, and not lost with its batch.
    let file = create("block").await?;
    let block = client.store_block(vec![1; 9].into(), file.copies(), None).await?;
    let edits = [Edit::Block { offset: 0, length: 9, block: 0, block_offset: 0 }];
    ensure!(
        reason(client.commit(file.inode, vec![block], &edits, false, DEFAULT_OPTIONS).await)
            == Some(Reason::KeyMismatch)
    );
    client.write_at(file.inode, 0, keyed.secret(50_000), DEFAULT_OPTIONS).await?;
    client.set_directory_key(directory, Some("b")).await?;
    client.write_at(create("later").await?.inode, 0, keyed.secret(99), DEFAULT_OPTIONS).await?;
    client.sync_changes(directory).await?;
    client.close().await?;

    keyed.check("/a/log", Some("a"), &keyed.secret(70).repeat(40)).await?;
    ensure!(keyed.client.open(log.inode).await?.is_inline(), "the writes were not sent as whole contents");
    keyed.check("/a/block", Some("a"), &keyed.secret(50_000)).await?;
    keyed.check("/a/later", Some("b"), &keyed.secret(99)).await?;
    keyed.finish().await
}
