//! Tests of the comparison between the datanodes' inventories and the state.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::v1;
use proto::v1::op::Kind;
use proto::v1::task::Kind as TaskKind;
use types::inventory::{BUCKETS, Bucket, Digest, Stored};
use types::{BlockId, ByteSize, GenStamp};

use super::client::{self, FakeDatanodeClient, StreamTestClient};
use super::cluster::{NamenodeCluster, eventually};
use super::leader::{fast_settings, write};
use crate::NamenodeSettings;

/// A fake datanode with an in-memory volume. It serves inventory requests and records its orders.
struct FakeInventoryNode {
    node: FakeDatanodeClient,
    instance: u64,
    stored: BTreeMap<BlockId, Stored>,
    deltas: Vec<v1::ReplicaDelta>,
    tasks: Vec<TaskKind>,
}

impl FakeInventoryNode {
    async fn start(cluster: &NamenodeCluster, host: u8) -> Self {
        let node = FakeDatanodeClient::register(cluster, host).await;
        node.heartbeat(cluster, vec![]).await;
        Self { node, instance: 1, stored: BTreeMap::new(), deltas: Vec::new(), tasks: Vec::new() }
    }

    fn storage(&self) -> Vec<u8> {
        vec![self.node.host; 16]
    }

    fn store(&mut self, block: BlockId, generation: u64, length: u64) {
        let stored = Stored { block, generation: GenStamp::new(generation), length: ByteSize::new(length) };
        self.stored.insert(block, stored);
    }

    fn digests(&self) -> v1::StorageDigests {
        let mut digests = vec![Digest::default(); BUCKETS];
        self.stored.values().for_each(|stored| digests[Bucket::of(stored.block).index()].add(stored));
        let digests = digests.iter().flat_map(|digest| digest.get().to_le_bytes()).collect();
        v1::StorageDigests { storage: self.storage(), digests }
    }

    /// Returns the requested page, with at most two replicas.
    fn page(&self, request: &v1::PageRequest) -> v1::BucketPage {
        let after = request.after.map(|block| proto::block_id(Some(block), "after").expect("a block"));
        let is_after = |stored: &&Stored| after.is_none_or(|after| stored.block > after);
        let in_bucket = |stored: &&Stored| Bucket::of(stored.block).number() == request.bucket;
        let replicas: Vec<&Stored> = self.stored.values().filter(is_after).filter(in_bucket).collect();
        let wire = |stored: &&Stored| v1::StoredReplica {
            block: Some(stored.block.into()),
            generation: stored.generation.get(),
            length: stored.length.get(),
        };
        v1::BucketPage {
            storage: request.storage.clone(),
            bucket: request.bucket,
            after: request.after,
            replicas: replicas.iter().take(2).map(wire).collect(),
            until: if replicas.len() > 2 { Some(replicas[1].block.into()) } else { None },
        }
    }

    /// Sends heartbeats until the leader has no more requests or orders.
    async fn exchange_heartbeats(&mut self, cluster: &NamenodeCluster) {
        let mut heartbeat = v1::HeartbeatRequest::default();
        loop {
            heartbeat.instance = self.instance;
            let deltas = std::mem::take(&mut self.deltas);
            heartbeat.deltas = vec![v1::StorageDeltas { storage: self.storage(), first: 0, deltas }];
            let reply = self.node.heartbeat_with(cluster, 1, heartbeat).await;
            assert_eq!(reply.error, None);
            heartbeat = v1::HeartbeatRequest::default();
            heartbeat.pages = reply.want_pages.iter().map(|request| self.page(request)).collect();
            heartbeat.digests = reply.want_digests.iter().map(|_| self.digests()).collect();
            heartbeat.results = reply.tasks.iter().map(|task| self.execute(task)).collect();
            if heartbeat == v1::HeartbeatRequest::default() {
                return;
            }
        }
    }

    fn execute(&mut self, task: &v1::Task) -> v1::TaskResult {
        let kind = task.kind.clone().expect("a task");
        let mut error = None;
        match &kind {
            TaskKind::Check(check) => {
                let block = proto::block_id(check.block, "block").expect("a block");
                let is_intact = self.stored.get(&block).is_some_and(|stored| {
                    (stored.generation.get(), stored.length.get()) == (check.generation, check.length)
                });
                error = (!is_intact).then(|| proto::error(types::Code::NoSuchBlock, "replica not found"));
            }
            TaskKind::Delete(delete) => {
                self.stored.remove(&proto::block_id(delete.block, "block").expect("a block"));
            }
            TaskKind::Copy(copy) => {
                let block = proto::block_id(copy.block, "block").expect("a block");
                self.store(block, copy.generation, copy.length);
            }
            TaskKind::Offer(_)
            | TaskKind::End(_)
            | TaskKind::Scrub(_)
            | TaskKind::Gather(_)
            | TaskKind::DescribeStripe(_)
            | TaskKind::ListDescriptions(_)
            | TaskKind::EncodeStripe(_)
            | TaskKind::CheckStripe(_) => {
                panic!("unexpected kind of order")
            }
        }
        self.tasks.push(kind);
        v1::TaskResult {
            task: Some(task.clone()),
            error,
            bad_sources: vec![],
            offered: None,
            gathered: None,
            records: None,
            stripe: None,
            descriptions: None,
        }
    }
}

fn settings() -> NamenodeSettings {
    fast_settings().but(|settings| {
        settings.repair.digest_interval = Duration::from_millis(300);
        settings.datanodes.suspect_after = Duration::from_secs(3600);
        settings.datanodes.dead_after = Duration::from_secs(3600);
        settings.repair.repair_after = Duration::from_secs(3600);
        settings.repair.copy_timeout = Duration::from_secs(1);
    })
}

/// Starts a cluster with three datanodes that all hold the only block of a file.
async fn replicated_file(
    settings: NamenodeSettings,
) -> (NamenodeCluster, Vec<FakeInventoryNode>, StreamTestClient, BlockId) {
    let cluster = NamenodeCluster::with(1, settings).await;
    let mut disks = Vec::new();
    for host in 1..=3 {
        disks.push(FakeInventoryNode::start(&cluster, host).await);
    }
    let mut client = StreamTestClient::connect(&cluster, 0).await;
    client.open_session().await;
    let v1::NewBlock { block, generation, .. } = write(&mut client, "/file").await;
    let block = proto::block_id(block, "block").expect("a block");
    disks.iter_mut().for_each(|disk| disk.store(block, generation, 1000));
    (cluster, disks, client, block)
}

async fn run_until(
    description: &str,
    cluster: &NamenodeCluster,
    disks: &mut [FakeInventoryNode],
    condition: impl Fn(&[FakeInventoryNode], &v1::StatusReply) -> bool,
) {
    let disks = tokio::sync::Mutex::new(disks);
    let disks = &disks;
    let condition = &condition;
    eventually(description, || async move {
        let mut disks = disks.lock().await;
        for disk in disks.iter_mut() {
            disk.exchange_heartbeats(cluster).await;
        }
        condition(&disks, &cluster.status(1).await)
    })
    .await;
}

fn is_healthy(status: &v1::StatusReply) -> bool {
    let healthy = |redundancy: &v1::Redundancy| {
        (redundancy.under_replicated, redundancy.corrupt_replicas, redundancy.pending_copies) == (0, 0, 0)
    };
    status.redundancy.as_ref().is_some_and(|redundancy| redundancy.scanned_blocks == 1 && healthy(redundancy))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn vanished_replica_is_verified_and_recreated() {
    let (cluster, mut disks, _client, block) = replicated_file(settings()).await;
    disks.push(FakeInventoryNode::start(&cluster, 4).await);
    disks[1].stored.clear();
    run_until("a copy is on the fourth disk", &cluster, &mut disks, |disks, status| {
        disks[3].stored.contains_key(&block) && is_healthy(status)
    })
    .await;
    let checks = disks[1].tasks.iter().filter(|task| matches!(task, TaskKind::Check(_))).count();
    assert!(checks >= 1, "a verification comes first: {:?}", disks[1].tasks);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn orphans_are_deleted_and_listed_replicas_stay() {
    let (cluster, mut disks, mut client, block) = replicated_file(settings()).await;
    assert_eq!(client::code(&client.update(3, client::put("/other", b"x")).await), None);
    let orphans: Vec<BlockId> = (1..=5).map(|number| BlockId::new(block.inode(), number)).collect();
    orphans.iter().for_each(|orphan| disks[0].store(*orphan, 1, 77));
    let unallocated_block = BlockId::new(types::InodeId::new(1 << 40), 0);
    disks[0].store(unallocated_block, 1, 5);
    disks.push(FakeInventoryNode::start(&cluster, 4).await);
    // This replica is surplus, and the block does not list it.
    let generation = disks[0].stored[&block].generation.get();
    disks[3].store(block, generation, 1000);
    run_until("the orphans are gone", &cluster, &mut disks, |disks, status| {
        let remaining_blocks: Vec<&BlockId> = disks[0].stored.keys().collect();
        remaining_blocks == [&block, &unallocated_block] && disks[3].stored.is_empty() && is_healthy(status)
    })
    .await;
    assert!(disks[1].stored.contains_key(&block) && disks[2].stored.contains_key(&block));
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn orphan_of_under_replicated_block_is_adopted() {
    let (cluster, mut disks, _client, block) = replicated_file(settings()).await;
    let mut fourth = FakeInventoryNode::start(&cluster, 4).await;
    let generation = disks[0].stored[&block].generation.get();
    fourth.store(block, generation, 1000);
    disks.push(fourth);
    disks[2].deltas = vec![v1::ReplicaDelta {
        kind: v1::replica_delta::Kind::Bad as i32,
        block: Some(block.into()),
        generation,
        ..Default::default()
    }];
    disks[2].stored.clear();
    disks[2].exchange_heartbeats(&cluster).await;
    run_until("the block is fully replicated", &cluster, &mut disks, |_, status| is_healthy(status)).await;
    assert!(disks[3].stored.contains_key(&block));
    assert!(!disks[3].tasks.iter().any(|task| matches!(task, TaskKind::Delete(_))), "{:?}", disks[3].tasks);
    cluster.stop_all().await;
}

/// Checks invariant 3 of the background tasks.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_leader_deletes_no_orphan() {
    let settings = settings().but(|settings| settings.removal.delete_holdoff = Duration::from_secs(3600));
    let (cluster, mut disks, _client, block) = replicated_file(settings).await;
    disks[0].store(BlockId::new(block.inode(), 1), 1, 77);
    // A vanished replica is found in the same comparison: once that is marked, the orphan has been seen, too.
    disks[0].stored.remove(&block);
    run_until("the vanished replica is marked", &cluster, &mut disks, |_, status| {
        status.redundancy.as_ref().is_some_and(|redundancy| redundancy.corrupt_replicas == 1)
    })
    .await;
    for disk in &mut disks {
        disk.exchange_heartbeats(&cluster).await;
        assert!(!disk.tasks.iter().any(|task| matches!(task, TaskKind::Delete(_))), "{:?}", disk.tasks);
    }
    cluster.stop_all().await;
}

/// Checks invariant 5 of the background tasks.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn suspect_replica_is_damaged_only_if_datanode_confirms() {
    let (cluster, mut disks, mut client, block) = replicated_file(settings()).await;
    let generation = disks[0].stored[&block].generation.get();
    let report = |disk: &FakeInventoryNode| {
        let storage = disk.storage();
        let block = Some(block.into());
        Kind::ReportBadReplica(v1::ReportBadReplica { block, generation, storage })
    };
    // The data was corrupted in transit: all three replicas are intact.
    for disk in &disks {
        assert_eq!(client::code(&client.read(report(disk)).await), None);
    }
    run_until("each datanode has verified its replica", &cluster, &mut disks, |disks, _| {
        disks.iter().all(|disk| disk.tasks.iter().any(|task| matches!(task, TaskKind::Check(_))))
    })
    .await;
    run_until("the block stays healthy", &cluster, &mut disks, |_, status| is_healthy(status)).await;
    assert!(disks.iter().all(|disk| disk.stored.contains_key(&block)));

    disks[1].stored.clear();
    assert_eq!(client::code(&client.read(report(&disks[1])).await), None);
    run_until("the replica is recreated", &cluster, &mut disks, |disks, status| {
        disks[1].stored.contains_key(&block) && is_healthy(status)
    })
    .await;
    assert!(disks[1].tasks.iter().any(|task| matches!(task, TaskKind::Copy(_))), "{:?}", disks[1].tasks);
    cluster.stop_all().await;
}
