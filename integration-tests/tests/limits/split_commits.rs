//! Writes of a mount that take several commits (decision 0101).

use std::fs::File;
use std::os::unix::fs::FileExt as _;

use anyhow::{Context, Result, ensure};
use client::{ByteSize, Client, CreateOptions};
use integration_tests::{ClusterOptions, DEADLINE, Pattern, Release, TestCluster, TestMount, no_mounts_here, skipped};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::support::{create_fragmented, options, path, read, start};

const PAGE: usize = 4096;
/// With blocks of one page, a commit has at most 32 pages.
const OLD_LENGTH: usize = 64 * PAGE;
const NEW_LENGTH: usize = 200 * PAGE;
/// The write starts inside a page, so that a split by length alone would end inside one.
const WRITE_OFFSET: usize = 104;

/// A relay to the namenode that stops forwarding requests once a page of a file has its new content.
///
/// It checks the page before it forwards anything. A commit is sent after the reply to the previous one, and is therefore held back.
#[derive(Clone)]
struct CommitRelay {
    namenode: String,
    client: Client,
    file: String,
    page: usize,
    content: Vec<u8>,
    stopped: mpsc::Sender<()>,
}

impl CommitRelay {
    async fn serve(self, listener: TcpListener) {
        let mut connections = JoinSet::new();
        while let Ok((mount, _)) = listener.accept().await {
            connections.spawn(self.clone().forward(mount));
        }
    }

    async fn forward(self, mut mount: TcpStream) -> Result<()> {
        let mut namenode = TcpStream::connect(&self.namenode).await?;
        let (mut from_mount, mut to_mount) = mount.split();
        let (mut from_namenode, mut to_namenode) = namenode.split();
        let requests = async {
            let mut buffer = vec![0; 64 << 10];
            while let length @ 1.. = from_mount.read(&mut buffer).await? {
                let reader = self.client.open(path(&self.file)).await?;
                if reader.bytes_at((self.page * PAGE) as u64, PAGE).await? == self.content {
                    self.stopped.send(()).await?;
                    std::future::pending::<()>().await;
                }
                to_namenode.write_all(&buffer[..length]).await?;
            }
            Ok(())
        };
        tokio::select! {
            result = requests => result,
            result = tokio::io::copy(&mut from_namenode, &mut to_mount) => Ok(result.map(drop)?),
        }
    }
}

/// Kills a mount right after the commit that contains `page`, and checks the resulting file.
async fn kill_after_commit(cluster: &TestCluster, client: &Client, page: usize) -> Result<()> {
    let file = format!("/{page}");
    let old = Pattern(1).bytes(0, OLD_LENGTH);
    let new = [&old[..WRITE_OFFSET], &Pattern(2).bytes(0, NEW_LENGTH - WRITE_OFFSET)].concat();
    let layout = CreateOptions { block_size: Some(ByteSize::new(PAGE as u64)), ..CreateOptions::default() };
    client.put(path(&file), old.clone(), layout).await?;

    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let through_relay = format!("cluster={}", listener.local_addr()?);
    let (stopped, mut has_stopped) = mpsc::channel(1);
    let namenode = cluster.address("nn1")?;
    let content = new[page * PAGE..][..PAGE].to_vec();
    let relay = CommitRelay { namenode, client: client.clone(), file: file.clone(), page, content, stopped };
    let relay = tokio::spawn(relay.serve(listener));
    let mut mount = TestMount::start(cluster, &["-o", &through_relay])?;
    let target = File::options().write(true).open(mount.path().join(&file[1..]))?;
    let data = new[WRITE_OFFSET..].to_vec();
    let writer = tokio::task::spawn_blocking(move || {
        target.write_all_at(&data, WRITE_OFFSET as u64)?;
        target.sync_all()
    });
    tokio::time::timeout(DEADLINE, has_stopped.recv()).await.context("the page was not committed through the relay")?;
    mount.kill()?;
    relay.abort();
    ensure!(writer.await?.is_err(), "the write was acknowledged");

    let actual = read(client, &file).await?;
    ensure!((OLD_LENGTH..NEW_LENGTH).contains(&actual.len()) && actual.len() % PAGE == 0, "length {}", actual.len());
    for (number, content) in actual.chunks(PAGE).enumerate() {
        let range = number * PAGE..(number + 1) * PAGE;
        let is_new = content == &new[range.clone()];
        let is_old = old.get(range) == Some(content);
        ensure!(is_new || (is_old && number > page), "page {number} is torn, lost, or a hole");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_mount_leaves_whole_pages() -> Result<()> {
    if skipped("killed_mount_leaves_whole_pages", &[no_mounts_here()]) {
        return Ok(());
    }
    let (cluster, client) = start(options()).await?;
    // One page is inside the old content, and one is beyond it.
    for page in [2, 100] {
        kill_after_commit(&cluster, &client, page).await.with_context(|| format!("killed after page {page}"))?;
    }
    cluster.finish(&[]).await
}

async fn write_to_released_namenode(release: Release) -> Result<()> {
    if skipped("split commits with a released namenode", &[no_mounts_here()]) {
        return Ok(());
    }
    let (cluster, client) = start(ClusterOptions { program: Some(release.binary()?), ..options() }).await?;
    let length = create_fragmented(&client, "/file", 10_100).await?.len();
    let mount = TestMount::start(&cluster, &[])?;
    let file = File::options().write(true).open(mount.path().join("file"))?;
    // This write replaces more extents than one commit allows.
    let mut content = Pattern(1).bytes(0, length).to_vec();
    file.write_all_at(&content, 0)?;
    file.sync_all()?;
    ensure!(read(&client, "/file").await? == content, "the large write differs");

    // These writes exceed the limit of edits per commit.
    for offset in (0..length).step_by(8) {
        content[offset] = 7;
        file.write_all_at(&[7], offset as u64)?;
    }
    file.sync_all()?;
    ensure!(read(&client, "/file").await? == content, "the small writes differ");
    drop(file);
    mount.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn old_namenode_accepts_them_beside_release() -> Result<()> {
    write_to_released_namenode(Release::under_test()?).await
}

/// A namenode of 0.3.0 predates split commits, and its errors have no parts.
#[tokio::test(flavor = "multi_thread")]
async fn old_namenode_accepts_them_beside_0_3() -> Result<()> {
    write_to_released_namenode(Release::V0_3).await
}
