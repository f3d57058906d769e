//! A simulated datanode: one task, with a connection to each namenode.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use nonpoison::Mutex;
use proto::v1;
use proto::v1::datanodes_client::DatanodesClient;
use proto::v1::task::Kind;
use tonic::transport::{Channel, Endpoint};
use types::{BlockId, ClusterLevel};

use crate::orders::{self, block_id};
use crate::table::{BLOCK_LENGTH, REPLICAS, ReplicaTable, storage_of, volume_of};

/// A datanode with results sends its next heartbeat after this time.
const RESULT_PAUSE: Duration = Duration::from_millis(20);
const MAX_RESULTS: usize = 4096;
const MAX_DELTAS: usize = 512;
/// The simulated speeds, in bytes per second.
const DISK_SPEED: f64 = 200e6;
const LINK_SPEED: f64 = 1250e6;

/// The properties that all datanodes share.
#[derive(Debug, Clone)]
pub(crate) struct DatanodeModel {
    pub(crate) cluster: Vec<u8>,
    pub(crate) version: String,
    /// A port on which nothing listens.
    pub(crate) port: u16,
    pub(crate) capacity: u64,
    pub(crate) heartbeat: Duration,
    pub(crate) speedup: u32,
}

pub(crate) struct SimulatedDatanode {
    index: usize,
    model: DatanodeModel,
    table: Arc<Mutex<ReplicaTable>>,
    namenodes: Vec<DatanodesClient<Channel>>,
    leader: usize,
    id: u64,
    instance: u64,
    work: PendingWork,
}

/// The state that a datanode loses when it stops.
#[derive(Default)]
struct PendingWork {
    /// The copies in progress, by the time at which they finish.
    copies: BTreeMap<(Instant, BlockId), Kind>,
    copying: BTreeSet<BlockId>,
    /// The times until which each volume, and under `None` the link, is occupied.
    busy_until: BTreeMap<Option<usize>, Instant>,
    results: Vec<v1::TaskResult>,
    digests: Vec<v1::StorageDigests>,
    pages: Vec<v1::BucketPage>,
}

impl SimulatedDatanode {
    pub(crate) fn new(
        index: usize,
        model: DatanodeModel,
        table: Arc<Mutex<ReplicaTable>>,
        namenodes: &[Endpoint],
    ) -> Self {
        let namenodes = namenodes.iter().map(|endpoint| DatanodesClient::new(endpoint.connect_lazy())).collect();
        Self { index, model, table, namenodes, leader: 0, id: 0, instance: 1, work: PendingWork::default() }
    }

    pub(crate) async fn run(mut self) -> Result<()> {
        // The golden ratio spreads the heartbeats evenly.
        let mut regular = Instant::now() + self.model.heartbeat.mul_f64((self.index as f64 * 0.618_034).fract());
        let mut wake = regular;
        loop {
            tokio::time::sleep_until(wake.into()).await;
            let is_regular = Instant::now() >= regular;
            while regular <= Instant::now() {
                regular += self.model.heartbeat;
            }
            wake = regular;
            if self.table.lock().nodes[self.index].is_down {
                self.work = PendingWork::default();
                self.instance += 1;
                continue;
            }
            self.finish_copies()?;
            let mut has_leader = false;
            for member in 0..self.namenodes.len() {
                if is_regular || member == self.leader {
                    has_leader |= self.send_heartbeat(member).await?;
                }
            }
            if let Some(report_time) = self.next_report_time().filter(|_| has_leader) {
                wake = wake.min(report_time.max(Instant::now() + RESULT_PAUSE));
            }
        }
    }

    /// Returns the time at which there is something to report.
    fn next_report_time(&self) -> Option<Instant> {
        let PendingWork { copies, results, digests, pages, .. } = &self.work;
        match results.len() + digests.len() + pages.len() {
            0 => copies.keys().next().map(|(end, _)| *end).filter(|_| !self.table.lock().copies_paused),
            _ => Some(Instant::now()),
        }
    }

    fn address(&self) -> String {
        format!("127.1.{}.{}:{}", self.index / 250, self.index % 250 + 1, self.model.port)
    }

    /// Returns whether the member is the leader and has accepted the heartbeat.
    async fn send_heartbeat(&mut self, member: usize) -> Result<bool> {
        if self.id == 0 && !self.register(member).await {
            return Ok(false);
        }
        let request = self.heartbeat(member == self.leader);
        let results = request.results.len();
        let sent = Instant::now();
        let Ok(reply) = self.namenodes[member].heartbeat(request).await.map(tonic::Response::into_inner) else {
            return Ok(false);
        };
        if let Some(error) = reply.error {
            bail!("a heartbeat of datanode {} was refused: {}", self.id, error.message);
        }
        if reply.unknown {
            self.register(member).await;
        }
        if reply.unknown || !reply.leader {
            return Ok(false);
        }
        self.leader = member;
        self.work.results.drain(..results);
        self.accept(reply, sent.elapsed()).map(|()| true)
    }

    async fn register(&mut self, member: usize) -> bool {
        let request = {
            let table = self.table.lock();
            v1::RegisterRequest {
                cluster: self.model.cluster.clone(),
                node: self.id,
                host: format!("host{:04}.fleet.invalid", self.index),
                transfer: self.address(),
                rack: format!("/rack{}", self.index / table.nodes_per_rack),
                storages: table.volumes_of(self.index..self.index + 1).map(storage_of).collect(),
            }
        };
        let result = self.namenodes[member].register(request).await.map(|reply| reply.into_inner().result);
        let Ok(Some(v1::register_reply::Result::Node(id))) = result else { return false };
        self.id = id;
        true
    }

    fn heartbeat(&mut self, with_reports: bool) -> v1::HeartbeatRequest {
        let mut request = v1::HeartbeatRequest {
            cluster: self.model.cluster.clone(),
            node: self.id,
            transfer: self.address(),
            instance: self.instance,
            version: self.model.version.clone(),
            level: ClusterLevel::HIGHEST.get(),
            interval_ms: self.model.heartbeat.as_millis() as u64,
            ..Default::default()
        };
        let table = self.table.lock();
        for number in table.volumes_of(self.index..self.index + 1) {
            let volume = &table.volumes[number];
            let storage = storage_of(number);
            let replicas = volume.replicas.len() as u64;
            request.storages.push(v1::StorageReport {
                storage: storage.clone(),
                capacity: self.model.capacity,
                used: replicas * BLOCK_LENGTH,
                free: self.model.capacity.saturating_sub(replicas * BLOCK_LENGTH),
                replicas,
                failed: volume.is_failed,
                ..Default::default()
            });
            if with_reports && !volume.is_failed {
                let deltas = volume.deltas.iter().take(MAX_DELTAS).copied().collect();
                request.deltas.push(v1::StorageDeltas { storage: storage.clone(), first: volume.first_delta, deltas });
            }
            let path = format!("/srv/disk{}/ashlar", number % table.volumes_per_node).into_bytes();
            request.volumes.push(v1::VolumeDetails { storage, path, disk: number as u64 + 1, ..Default::default() });
        }
        if with_reports {
            request.results = self.work.results.iter().take(MAX_RESULTS).cloned().collect();
            request.digests = std::mem::take(&mut self.work.digests);
            request.pages = std::mem::take(&mut self.work.pages);
        }
        request
    }

    fn accept(&mut self, reply: v1::HeartbeatReply, latency: Duration) -> Result<()> {
        let table = &mut *self.table.lock();
        if table.nodes[self.index].is_down {
            return Ok(());
        }
        table.nodes[self.index].id = self.id;
        table.activity.heartbeats.push(latency);
        for receipt in reply.heard {
            let volume = &mut table.volumes[volume_of(&receipt.storage)];
            volume.deltas.drain(..(receipt.next - volume.first_delta) as usize);
            volume.first_delta = receipt.next;
        }
        self.work.digests = reply.want_digests.into_iter().map(|storage| orders::digests(table, storage)).collect();
        self.work.pages =
            reply.want_pages.into_iter().map(|request| orders::page(table, request)).collect::<Result<_>>()?;
        for order in reply.tasks.into_iter().filter_map(|task| task.kind) {
            let (block, volume) = match &order {
                Kind::Copy(v1::CopyReplica { block, storage, .. })
                | Kind::EncodeStripe(v1::EncodeStripe { block, storage, .. }) => {
                    (block_id(*block)?, volume_of(storage))
                }
                _ => {
                    self.work.results.push(orders::execute(table, order)?);
                    continue;
                }
            };
            // The leader repeats an order until it has recorded the result.
            if self.work.copying.insert(block) {
                let is_last = table.target_replicas(block) == REPLICAS && table.live_volumes(block).count() == 1;
                let is_new = !table.holds(volume, block);
                table.activity.copies.extend(is_new.then(|| (Instant::now(), is_last)));
                let end = self.work.occupy(volume, self.model.speedup);
                self.work.copies.insert((end, block), order);
            }
        }
        Ok(())
    }

    fn finish_copies(&mut self) -> Result<()> {
        let table = &mut *self.table.lock();
        while let Some(copy) =
            self.work.copies.first_entry().filter(|copy| !table.copies_paused && copy.key().0 <= Instant::now())
        {
            self.work.copying.remove(&copy.key().1);
            self.work.results.push(orders::execute(table, copy.remove())?);
        }
        Ok(())
    }
}

impl PendingWork {
    /// Queues a block on a volume and on the link, and returns the time at which it has passed both.
    fn occupy(&mut self, volume: usize, speedup: u32) -> Instant {
        let now = Instant::now();
        let [disk, link] = [(Some(volume), DISK_SPEED), (None, LINK_SPEED)].map(|(device, speed)| {
            let until = self.busy_until.entry(device).or_insert(now);
            *until = now.max(*until) + Duration::from_secs_f64(BLOCK_LENGTH as f64 / speed) / speedup.max(1);
            *until
        });
        disk.max(link)
    }
}
