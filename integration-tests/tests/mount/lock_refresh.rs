//! A lock that is granted, after which the query for the attributes of its file fails.

use std::fs::File;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};

use anyhow::{Result, ensure};
use integration_tests::{ClusterOptions, TestCluster, TestMount, until};
use prost::Message as _;
use proto::v1;
use rustix::fs::FlockOperation::NonBlockingLockExclusive;
use rustix::fs::flock;
use rustix::io::Errno;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use crate::requests::total_requests;

/// The bytes at which the proxy stalls a connection, for as long as they are set.
type StallPattern = watch::Receiver<Option<Vec<u8>>>;

async fn run_proxy(listener: TcpListener, target: String, pattern: StallPattern) -> Result<()> {
    loop {
        let (client, _) = listener.accept().await?;
        tokio::spawn(forward(client, TcpStream::connect(&target).await?, pattern.clone()));
    }
}

async fn forward(client: TcpStream, server: TcpStream, mut pattern: StallPattern) -> Result<()> {
    let (mut client_in, mut client_out) = client.into_split();
    let (mut server_in, mut server_out) = server.into_split();
    tokio::spawn(async move { tokio::io::copy(&mut server_in, &mut client_out).await });
    let mut buffer = vec![0; 64 << 10];
    while let length @ 1.. = client_in.read(&mut buffer).await? {
        let bytes = &buffer[..length];
        let is_absent = |pattern: &[u8]| memchr::memmem::find(bytes, pattern).is_none();
        pattern.wait_for(|pattern| pattern.as_deref().is_none_or(is_absent)).await?;
        server_out.write_all(bytes).await?;
    }
    Ok(())
}

fn encoded_stat(inode: u64) -> Vec<u8> {
    let stat = v1::Stat { place: Some(v1::Where { base: inode, path: Vec::new() }), ..Default::default() };
    v1::Op { kind: Some(v1::op::Kind::Stat(stat)), ..Default::default() }.encode_to_vec()
}

#[tokio::test(flavor = "multi_thread")]
async fn lock_is_released_and_can_be_retried_after_a_failed_refresh() -> Result<()> {
    if crate::skipped("lock_is_released_and_can_be_retried_after_a_failed_refresh") {
        return Ok(());
    }
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let options = format!("timeout=5s,cluster={}", listener.local_addr()?);
    let (stall, pattern) = watch::channel(None);
    tokio::spawn(run_proxy(listener, cluster.client_config()?.namenodes[0].clone(), pattern));
    let mount = TestMount::start(&cluster, &["-o", &options])?;
    let other = TestMount::start(&cluster, &[])?;
    let file = File::create(mount.path().join("file"))?;
    let contender = File::create(other.path().join("file"))?;

    stall.send(Some(encoded_stat(file.metadata()?.ino())))?;
    let attempt = flock(&file, NonBlockingLockExclusive);
    let grants = total_requests(&cluster, "SetLock").await;
    stall.send(None)?;
    ensure!(attempt == Err(Errno::IO) && grants? > 0, "the refresh must fail after the grant: {attempt:?}");

    until("the lock is released", async || Ok(flock(&contender, NonBlockingLockExclusive).is_ok())).await?;
    drop(contender);
    until("the same descriptor gets the lock", async || Ok(flock(&file, NonBlockingLockExclusive).is_ok())).await?;
    file.write_all_at(b"data", 0)?;
    file.sync_all()?;
    drop(file);
    tokio::try_join!(mount.finish(), other.finish())?;
    cluster.finish(&[]).await
}
