//! A simulated client, which commits blocks without sending data.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use nonpoison::Mutex;
use proto::v1;
use proto::v1::metadata_client::MetadataClient;
use proto::v1::op::Kind;
use proto::v1::reply::Result as ReplyResult;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tonic::transport::Channel;
use types::{BlockId, ClusterLevel, InodeId};

use crate::orders::block_id;
use crate::table::{BLOCK_LENGTH, REPLICAS, ReplicaTable, volume_of};

const OPERATION_INTERVAL: Duration = Duration::from_secs(10);
/// One in this many operations is a write.
const WRITE_PERIOD: usize = 20;

pub(crate) struct SimulatedSession {
    operations: mpsc::Sender<v1::OpBatch>,
    replies: Streaming<v1::ReplyBatch>,
    sequence: u64,
    /// The time between two probes that the leader has last asked for.
    probe_interval: Duration,
}

fn place(path: &str) -> Option<v1::Where> {
    Some(v1::Where { base: 0, path: path.into() })
}

fn destination(path: &str) -> Option<v1::Destination> {
    Some(v1::Destination { place: place(path), overwrite: true, parents: true })
}

const OWNERSHIP: Option<v1::Ownership> = Some(v1::Ownership { uid: 0, gid: 0, mode: 0o644, umask: 0 });

impl SimulatedSession {
    /// Opens a session of the superuser. Fails if the namenode does not lead.
    pub(crate) async fn open(channel: Channel) -> Result<Self> {
        let principal = Some(v1::Principal::default());
        let hello = v1::Hello {
            protocol: proto::PROTOCOL,
            principal,
            level: ClusterLevel::HIGHEST.get(),
            ..Default::default()
        };
        let (operations, batches) = mpsc::channel(1);
        operations.send(v1::OpBatch { hello: Some(hello), ops: Vec::new() }).await?;
        let replies = MetadataClient::new(channel).stream(ReceiverStream::new(batches)).await?.into_inner();
        let mut session = Self { operations, replies, sequence: 0, probe_interval: Duration::ZERO };
        session.call(0, Kind::OpenSession(v1::OpenSession { client: "fleet".to_owned() })).await?;
        Ok(session)
    }

    async fn call(&mut self, sequence: u64, kind: Kind) -> Result<ReplyResult> {
        let operation = v1::Op { tag: 1, sequence, kind: Some(kind), ..Default::default() };
        self.operations.send(v1::OpBatch { hello: None, ops: vec![operation] }).await?;
        loop {
            let mut batch = self.replies.message().await?.context("the stream has ended")?;
            ensure!(batch.not_leader.is_none(), "the namenode is not the leader");
            self.probe_interval = Duration::from_millis(batch.probe_interval_ms.into());
            match batch.replies.pop().and_then(|reply| reply.result) {
                Some(ReplyResult::Error(error)) => bail!("{}", error.message),
                Some(result) => return Ok(result),
                None => {}
            }
        }
    }

    async fn update(&mut self, kind: Kind) -> Result<ReplyResult> {
        self.sequence += 1;
        self.call(self.sequence, kind).await
    }

    /// Creates a file, and returns its blocks.
    pub(crate) async fn put(&mut self, path: &str, count: usize, table: &Mutex<ReplicaTable>) -> Result<Vec<BlockId>> {
        let allocate = v1::AllocateBlocks { count: count as u32, ..Default::default() };
        let ReplyResult::Blocks(allocated) = self.update(Kind::AllocateBlocks(allocate)).await? else {
            bail!("expected allocated blocks")
        };
        let mut ids = Vec::new();
        let mut blocks = Vec::new();
        for v1::NewBlock { block, generation, targets, .. } in allocated.blocks {
            let id = block_id(block)?;
            let mut table = table.lock();
            table.generations.insert(id, types::GenStamp::new(generation));
            targets.iter().for_each(|target| table.store(volume_of(&target.storage), id, BLOCK_LENGTH));
            table.set_target_replicas(id, REPLICAS);
            let replicas = targets.into_iter().map(|target| target.storage).collect();
            blocks.push(v1::BlockDone { block, generation, length: BLOCK_LENGTH, replicas });
            ids.push(id);
        }
        self.update(Kind::PutBlocks(v1::PutBlocks {
            destination: destination(path),
            ownership: OWNERSHIP,
            blocks,
            ..Default::default()
        }))
        .await?;
        Ok(ids)
    }

    pub(crate) async fn watch_root(&mut self) -> Result<()> {
        self.call(0, Kind::Watch(v1::Watch { inode: InodeId::ROOT.get() })).await.map(drop)
    }

    /// Probes the leader, and returns the time until the next probe that it asks for.
    pub(crate) async fn probe(&mut self) -> Result<Duration> {
        self.call(0, Kind::KeepAlive(v1::KeepAlive {})).await?;
        Ok(self.probe_interval)
    }

    /// Reads and writes until the stream fails.
    async fn work(mut self, index: usize, table: &Mutex<ReplicaTable>) -> Result<()> {
        let path = format!("/sessions/{index}");
        for count in index.. {
            let put = v1::PutInline { destination: destination(&path), ownership: OWNERSHIP, ..Default::default() };
            match count % WRITE_PERIOD {
                0 => self.update(Kind::PutInline(put)).await?,
                _ => {
                    self.call(0, Kind::Open(v1::Open { place: place("/data/1/1"), length: 1, ..Default::default() }))
                        .await?
                }
            };
            table.lock().operations[0] += 1;
            tokio::time::sleep(OPERATION_INTERVAL).await;
        }
        Ok(())
    }
}

/// Returns a client's offset in a period. The golden ratio spreads any number of clients evenly.
pub(crate) fn phase(index: usize, period: Duration) -> Duration {
    period.mul_f64((index as f64 * 0.618_034 + 0.1).fract())
}

/// Keeps one session busy. After a change of the leader it opens another, and leaves the old one to expire.
pub(crate) async fn keep_busy(index: usize, namenodes: Vec<Channel>, table: Arc<Mutex<ReplicaTable>>) {
    for channel in namenodes.iter().cycle() {
        tokio::time::sleep(phase(index, OPERATION_INTERVAL)).await;
        if let Ok(session) = SimulatedSession::open(channel.clone()).await
            && session.work(index, &table).await.is_err()
        {
            table.lock().operations[1] += 1;
        }
    }
}
