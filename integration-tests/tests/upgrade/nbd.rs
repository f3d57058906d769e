//! A disk passes between the NBD servers of two versions with its flushed writes, and never has two writers.

use anyhow::{Context, Result, ensure};
use integration_tests::{ClusterOptions, DEADLINE, Pattern, Release, TestCluster, binary, journal_counts, until};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::time::timeout;

use crate::inventory::ClusterObserver;
use crate::server::ServerProcess;

const PATH: &str = "/disk";
const SIZE: usize = 4 << 20;
const SECTOR: usize = 4096;

/// The client's flags (fixed newstyle, no padding), and the option `EXPORT_NAME` for the default export.
const NEGOTIATION: &[u8] = b"\0\0\0\x03IHAVEOPT\0\0\0\x01\0\0\0\0";
const REQUEST_MAGIC: u32 = 0x2560_9513;
const REPLY_MAGIC: u32 = 0x6744_6698;
const READ: u32 = 0;
const WRITE: u32 = 1;
const FLUSH: u32 = 3;
const WRITE_ZEROES: u32 = 6;

/// A running server, and a connection to its export.
struct NbdTestDisk {
    stream: UnixStream,
    /// The transmission flags: the commands that a client may use.
    features: u16,
    _server: ServerProcess,
}

impl NbdTestDisk {
    async fn serve(observer: &ClusterObserver<'_>, name: &str) -> Result<Self> {
        let socket = observer.cluster.root().join(name).display().to_string();
        let server = ServerProcess::start(observer, &["nbd", PATH, "--listen", &socket]).await?;
        let mut stream = UnixStream::connect(socket).await?;
        let mut greeting = [0; 18];
        stream.read_exact(&mut greeting).await?;
        ensure!(greeting.starts_with(b"NBDMAGICIHAVEOPT"), "{greeting:?}");
        stream.write_all(NEGOTIATION).await?;
        ensure!(stream.read_u64().await? == SIZE as u64, "unexpected export size");
        Ok(Self { features: stream.read_u16().await?, stream, _server: server })
    }

    async fn request(&mut self, command: u32, offset: usize, length: usize, payload: &[u8]) -> Result<()> {
        let cookie = 0_u64;
        let header = [
            &REQUEST_MAGIC.to_be_bytes()[..],
            &command.to_be_bytes(),
            &cookie.to_be_bytes(),
            &(offset as u64).to_be_bytes(),
            &u32::try_from(length)?.to_be_bytes(),
        ];
        self.stream.write_all(&[&header.concat(), payload].concat()).await?;
        ensure!(timeout(DEADLINE, self.stream.read_u32()).await?? == REPLY_MAGIC);
        let error = self.stream.read_u32().await?;
        ensure!(error == 0 && self.stream.read_u64().await? == cookie, "command {command} failed with error {error}");
        Ok(())
    }

    async fn content(&mut self) -> Result<Vec<u8>> {
        let mut content = vec![0; SIZE];
        self.request(READ, 0, SIZE, &[]).await?;
        self.stream.read_exact(&mut content).await?;
        Ok(content)
    }

    /// Changes the disk and `model` alike, and flushes until the server uses a write journal.
    async fn change(&mut self, cluster: &TestCluster, model: &mut [u8], pattern: Pattern) -> Result<()> {
        let large = pattern.bytes(0, SIZE / 2);
        self.request(WRITE, SECTOR, large.len(), &large).await?;
        model[SECTOR..][..large.len()].copy_from_slice(&large);
        self.request(WRITE_ZEROES, 2 * SECTOR, SECTOR, &[]).await?;
        model[2 * SECTOR..][..SECTOR].fill(0);
        let mut offset = SIZE / 4;
        until("the flushes go to a write journal", async || {
            for _ in 0..8 {
                offset = (offset + 3 * SECTOR) % SIZE;
                let small = pattern.bytes(offset as u64, SECTOR);
                self.request(WRITE, offset, SECTOR, &small).await?;
                self.request(FLUSH, 0, 0, &[]).await?;
                model[offset..][..SECTOR].copy_from_slice(&small);
            }
            Ok(journal_counts(cluster).await?.0 > 0)
        })
        .await
    }
}

/// Releases the lock of a killed server, as an operator would.
fn end_locking_session(observer: &ClusterObserver<'_>) -> Result<()> {
    let sessions = observer.list(&["admin", "session", "ls"])?;
    let holder = sessions.iter().find(|session| session["locked"][0] == PATH).context("no session locks the disk")?;
    observer.run(&["admin", "session", "end", "--yes", &holder["session"].to_string()]).map(drop)
}

async fn exchange_disk(release: Release) -> Result<()> {
    let released = release.binary()?;
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, superuser: true, ..ClusterOptions::default() }).await?;
    cluster.ashlar(&["fs", "truncate", "--size", &SIZE.to_string(), PATH])?;
    let old = ClusterObserver::new(&cluster, &released);
    let new = ClusterObserver::new(&cluster, binary());
    let mut model = vec![0; SIZE];

    let mut disk = NbdTestDisk::serve(&old, "first.sock").await?;
    let released_features = disk.features;
    for (successor, round) in [new, old].iter().zip(0..) {
        ensure!(disk.features & released_features == released_features, "features are gone: {:#x}", disk.features);
        let socket = format!("{round}.sock");
        let refusal = NbdTestDisk::serve(successor, &socket).await.err().context("two servers write one disk")?;
        ensure!(refusal.root_cause().to_string().contains("lock"), "{refusal:?}");

        disk.change(&cluster, &mut model, Pattern(round)).await?;
        drop(disk);
        end_locking_session(&new)?;
        disk = NbdTestDisk::serve(successor, &socket).await?;
        ensure!(disk.content().await? == model, "flushed writes are lost in round {round}");
    }
    drop(disk);
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disk_of_a_killed_server_passes_between_versions_beside_release() -> Result<()> {
    exchange_disk(Release::under_test()?.at_least(Release::V0_3)).await
}

/// A server of 0.3.0 predates lock delegations and the handles of writers.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disk_of_a_killed_server_passes_between_versions_beside_0_3() -> Result<()> {
    exchange_disk(Release::V0_3).await
}
