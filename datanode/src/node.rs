//! The state that all parts of a datanode share.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::net::SocketAddr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use nonpoison::{Mutex, MutexGuard};
use proto::v1;
use tokio::sync::{Semaphore, watch};
use transfer::Buffers;
use types::inventory::Bucket;
use types::storage_class::Medium;
use types::{BlockId, ClusterId, GenStamp, NodeId, StorageId, Term};

use crate::budget::ConnectionBudget;
use crate::connection::PeerPool;
use crate::foreground::LatencyCounters;
use crate::log_position::KnownLogPosition;
use crate::memory::MemoryMonitor;
use crate::metrics::DatanodeMetrics;
use crate::namenodes::KnownNamenodes;
use crate::pace::ByteRateLimiter;
use crate::settings::DatanodeSettings;
use crate::store::{Volume, VolumeReport};
use crate::stripe::{DecodeSlots, StripeLocator};
use crate::suspects::Suspects;
use crate::throttle::{LongestWait, Throttle};
use crate::tokens::TokenVerifier;
use crate::volumes::{UnavailableVolume, Volumes};

/// The maximum number of writers that have their own thread. Further ones use the threads of their disk.
const MAX_SYNC_THREADS: usize = 64;

/// The volumes, pools, limits and leader state of a running datanode.
#[derive(Debug)]
pub(crate) struct NodeContext {
    pub(crate) cluster: ClusterId,
    pub(crate) settings: DatanodeSettings,
    /// A random number that identifies this process.
    pub(crate) instance: u64,
    /// The advertised address of the transfer server.
    address: Mutex<SocketAddr>,
    /// The socket for local readers, if there is one.
    pub(crate) local: Option<v1::LocalSocket>,
    pub(crate) volumes: BTreeMap<StorageId, Arc<Volume>>,
    /// The configured volumes that could not be opened.
    pub(crate) unavailable: Vec<UnavailableVolume>,
    pub(crate) buffers: Buffers,
    pub(crate) memory: Arc<MemoryMonitor>,
    pub(crate) peers: PeerPool,
    pub(crate) budget: ConnectionBudget,
    /// Limits the threads of writers that sync often.
    pub(crate) sync_threads: Arc<Semaphore>,
    /// Limits the copies whose order specifies a rate.
    pub(crate) pace: ByteRateLimiter,
    pub(crate) tokens: TokenVerifier,
    pub(crate) log_position: Arc<KnownLogPosition>,
    pub(crate) stripes: StripeLocator,
    pub(crate) decode_slots: DecodeSlots,
    /// The decoded reads that stream their columns.
    pub(crate) stream_slots: DecodeSlots,
    /// Replicas that decoded reads found missing or damaged, until a leader has received them.
    pub(crate) suspects: Arc<Suspects>,
    /// Changes when a heartbeat should be sent before it is due.
    pub(crate) heartbeat_trigger: watch::Sender<u64>,
    pub(crate) metrics: DatanodeMetrics,
    /// The longest time that client packets took to reach a disk.
    pub(crate) longest_store_wait: LongestWait,
    /// The latencies of client reads and writes, which are reported to the leader.
    pub(crate) client_reads: LatencyCounters,
    pub(crate) client_writes: LatencyCounters,
    started: Instant,
    throttle: Mutex<Throttle>,
    /// Limits all copies to the rate of `throttle`.
    copy_limiter: ByteRateLimiter,
    contact: Mutex<LeaderContact>,
}

/// The state of the exchange with the leader.
#[derive(Debug)]
struct LeaderContact {
    id: Option<NodeId>,
    /// The time of the last reply from a leader, or of the start if there was none.
    last_leader_reply: Instant,
    /// The reason why the leader refuses this datanode.
    refusal: Option<String>,
    /// The error of the last failed call to a namenode, if no leader has replied since.
    call_error: Option<String>,
    /// Whether this process has registered its settings with a leader.
    is_registered: bool,
    term: Term,
    reports: Vec<VolumeReport>,
    results: ReportQueue<v1::TaskResult>,
    pages: ReportQueue<v1::BucketPage>,
    /// The inventory pages that are being read.
    pages_in_progress: BTreeSet<PageKey>,
}

/// Identifies an inventory page by its storage, its bucket and the block after which it starts.
pub(crate) type PageKey = (StorageId, Bucket, Option<BlockId>);

/// Numbered items that are sent until a leader acknowledges them, oldest first.
#[derive(Debug)]
struct ReportQueue<T> {
    items: VecDeque<(u64, T)>,
    next: u64,
}

impl<T> Default for ReportQueue<T> {
    fn default() -> Self {
        Self { items: VecDeque::new(), next: 0 }
    }
}

/// The maximum number of task results in one heartbeat.
const RESULTS_PER_HEARTBEAT: usize = 512;
/// The maximum number of inventory pages in one heartbeat. Pages are larger than results.
const PAGES_PER_HEARTBEAT: usize = 16;
/// The capacity of a report queue.
const REPORT_QUEUE_CAPACITY: usize = 32 * RESULTS_PER_HEARTBEAT;

impl<T: Clone> ReportQueue<T> {
    /// Appends an item. If the queue is full, drops the oldest and returns `true`; a later scan finds whatever that
    /// item reported.
    fn push(&mut self, item: T) -> bool {
        let is_full = self.items.len() >= REPORT_QUEUE_CAPACITY;
        if is_full {
            self.items.pop_front();
        }
        self.items.push_back((self.next, item));
        self.next += 1;
        is_full
    }

    /// Returns up to `limit` of the oldest items, and the sequence number with which to acknowledge them.
    fn oldest(&self, limit: usize) -> (Vec<T>, u64) {
        let batch = self.items.iter().take(limit);
        let end_sequence = batch.clone().last().map_or(0, |(sequence, _)| sequence + 1);
        (batch.map(|(_, item)| item.clone()).collect(), end_sequence)
    }

    fn acknowledge(&mut self, end_sequence: u64) {
        while self.items.front().is_some_and(|(sequence, _)| *sequence < end_sequence) {
            self.items.pop_front();
        }
    }
}

/// The queued items in one heartbeat, with the positions up to which a leader's reply acknowledges them.
#[derive(Debug)]
pub(crate) struct HeartbeatContent {
    pub(crate) results: Vec<v1::TaskResult>,
    pub(crate) pages: Vec<v1::BucketPage>,
    pub(crate) suspects: Vec<v1::SuspectReplica>,
    until: (u64, u64),
}

impl NodeContext {
    pub(crate) fn new(
        cluster: ClusterId,
        settings: DatanodeSettings,
        address: SocketAddr,
        local: Option<v1::LocalSocket>,
        volumes: Volumes,
        namenodes: Arc<KnownNamenodes>,
        metrics: DatanodeMetrics,
    ) -> Self {
        // Enough buffers for the packets that the pipelines of a busy node have in flight.
        let buffers = Buffers::new(crate::connection::BUFFER_SIZE, 64);
        let peers = PeerPool::new(cluster, buffers.clone());
        let Volumes { opened, unavailable, node: id } = volumes;
        let contact = Mutex::new(LeaderContact {
            id,
            last_leader_reply: Instant::now(),
            refusal: None,
            call_error: None,
            is_registered: false,
            term: Term::default(),
            reports: Vec::new(),
            results: ReportQueue::default(),
            pages: ReportQueue::default(),
            pages_in_progress: BTreeSet::new(),
        });
        let instance = RandomState::new().hash_one(std::process::id());
        let throttle = Mutex::new(Throttle::new(settings.copy_rate.get(), settings.copy_patience));
        Self {
            cluster,
            stripes: StripeLocator::new(cluster, namenodes),
            decode_slots: DecodeSlots::new(settings.max_decodes),
            stream_slots: DecodeSlots::new(settings.max_decodes.div_ceil(2)),
            suspects: Arc::default(),
            budget: ConnectionBudget::new(settings.max_connections),
            settings,
            instance,
            address: Mutex::new(address),
            local,
            log_position: Arc::new(KnownLogPosition::load(opened.values().cloned().collect())),
            volumes: opened,
            unavailable,
            buffers,
            memory: Arc::new(MemoryMonitor::for_this_process()),
            peers,
            sync_threads: Arc::new(Semaphore::new(MAX_SYNC_THREADS)),
            pace: ByteRateLimiter::new(),
            tokens: TokenVerifier::new(cluster),
            heartbeat_trigger: watch::Sender::new(0),
            metrics,
            longest_store_wait: LongestWait::default(),
            client_reads: LatencyCounters::default(),
            client_writes: LatencyCounters::default(),
            started: Instant::now(),
            throttle,
            copy_limiter: ByteRateLimiter::new(),
            contact,
        }
    }

    pub(crate) fn address(&self) -> SocketAddr {
        *self.address.lock()
    }

    pub(crate) fn set_address(&self, address: SocketAddr) {
        *self.address.lock() = address;
    }

    /// Waits until the adaptive copy rate allows `bytes` more bytes.
    pub(crate) async fn throttle(&self, bytes: u64) {
        let longest_wait = || {
            let disks = self.volumes.values().map(|volume| volume.disk.longest_wait.take());
            disks.max().unwrap_or_default().max(self.longest_store_wait.take())
        };
        let rate = {
            let mut throttle = self.throttle.lock();
            throttle.rate(self.started.elapsed(), longest_wait)
        };
        self.copy_limiter.wait(bytes, rate).await;
    }

    pub(crate) fn id(&self) -> Option<NodeId> {
        self.contact().id
    }

    /// Returns whether the node has its id and its token keys, which it needs to serve requests.
    pub(crate) fn is_ready(&self) -> bool {
        self.id().is_some() && self.tokens.has_keys()
    }

    pub(crate) fn set_id(&self, id: NodeId) {
        self.contact().id = Some(id);
        self.trigger_heartbeat();
    }

    /// Returns the last reports of the volumes, with the replicas that were stored or deleted since.
    pub(crate) fn reports(&self) -> Vec<VolumeReport> {
        let mut reports = self.contact().reports.clone();
        for report in &mut reports {
            let Some(usage) = self.volumes.get(&report.storage).map(|volume| volume.usage()) else { continue };
            report.free = report.free.saturating_sub(usage.bytes.saturating_sub(report.used));
            (report.used, report.replicas) = (usage.bytes, usage.replicas);
        }
        reports
    }

    pub(crate) fn set_reports(&self, reports: Vec<VolumeReport>) {
        self.contact().reports = reports;
    }

    /// Returns the details of all configured volumes for operators, including the unavailable ones.
    pub(crate) fn volume_details(&self) -> Vec<v1::VolumeDetails> {
        let path = |path: &Path| path.as_os_str().as_bytes().to_vec();
        let reports = self.reports();
        let open_volumes = self.volumes.values().map(|volume| {
            let report = reports.iter().find(|report| report.storage == volume.storage);
            v1::VolumeDetails {
                storage: volume.storage.as_bytes().to_vec(),
                path: path(&volume.root),
                failure: volume.failure().unwrap_or_default().to_owned(),
                disk: volume.disk_id,
                obstacle: report.and_then(|report| report.obstacle.clone()).unwrap_or_default(),
                stalled: report.is_some_and(|report| report.stalled),
                work_reserve: report.map_or(0, |report| report.work_reserve),
                drain: None,
                medium: self.medium(&volume.root).into(),
            }
        });
        let unavailable = self.unavailable.iter().map(|volume| v1::VolumeDetails {
            path: path(&volume.path),
            failure: volume.reason.clone(),
            medium: self.medium(&volume.path).into(),
            ..Default::default()
        });
        open_volumes.chain(unavailable).collect()
    }

    fn medium(&self, path: &Path) -> v1::Medium {
        let setting = self.settings.volumes.iter().find(|volume| volume.path == path);
        match setting.map(|volume| volume.medium).unwrap_or_default() {
            Medium::Ssd => v1::Medium::Ssd,
            Medium::Hdd => v1::Medium::Hdd,
            Medium::Archive => v1::Medium::Archive,
        }
    }

    /// Returns whether every volume has failed.
    pub(crate) fn has_failed(&self) -> bool {
        self.volumes.values().all(|volume| volume.has_failed())
    }

    /// Records `term` and returns whether it is the highest term seen.
    pub(crate) fn is_current(&self, term: Term) -> bool {
        let mut contact = self.contact();
        contact.term = contact.term.max(term);
        contact.term == term
    }

    /// Records a reply from a leader, which clears the last refusal and call error.
    pub(crate) fn record_leader_reply(&self) {
        let mut contact = self.contact();
        (contact.last_leader_reply, contact.refusal, contact.call_error) = (Instant::now(), None, None);
    }

    /// Records why a leader has refused this datanode.
    pub(crate) fn record_refusal(&self, reason: &str) {
        self.contact().refusal = Some(reason.to_owned());
    }

    pub(crate) fn refusal(&self) -> Option<String> {
        self.contact().refusal.clone()
    }

    pub(crate) fn record_call_error(&self, reason: String) {
        self.contact().call_error = Some(reason);
    }

    pub(crate) fn call_error(&self) -> Option<String> {
        self.contact().call_error.clone()
    }

    pub(crate) fn is_registered(&self) -> bool {
        self.contact().is_registered
    }

    pub(crate) fn mark_registered(&self) {
        self.contact().is_registered = true;
    }

    pub(crate) fn time_since_leader_reply(&self) -> Duration {
        self.contact().last_leader_reply.elapsed()
    }

    /// Returns the number of task results that no leader has acknowledged.
    pub(crate) fn waiting_results(&self) -> usize {
        self.contact().results.items.len()
    }

    pub(crate) fn writers(&self) -> u32 {
        self.volumes.values().map(|volume| volume.writers()).sum()
    }

    pub(crate) fn add_result(&self, result: v1::TaskResult) {
        self.metrics.count_task(&result);
        if self.contact().results.push(result) {
            self.metrics.dropped_results.inc();
        }
        self.trigger_heartbeat();
    }

    /// Reports a damaged replica to the leader.
    pub(crate) fn report_damaged_replica(&self, storage: StorageId, block: BlockId, generation: GenStamp) {
        if let Some(volume) = self.volumes.get(&storage) {
            volume.report_bad(block, generation);
            self.trigger_heartbeat();
        }
    }

    /// Marks a page as being read. Returns `false` if it is marked already, or if too many pages are.
    pub(crate) fn begin_page(&self, page: PageKey) -> bool {
        let mut contact = self.contact();
        contact.pages_in_progress.len() < PAGES_PER_HEARTBEAT && contact.pages_in_progress.insert(page)
    }

    /// Ends the read of a page and queues it for a heartbeat. `page` is `None` if the read failed.
    pub(crate) fn end_page(&self, key: &PageKey, page: Option<v1::BucketPage>) {
        let mut contact = self.contact();
        contact.pages_in_progress.remove(key);
        let has_page = page.is_some();
        if let Some(page) = page {
            contact.pages.push(page);
        }
        drop(contact);
        if has_page {
            self.trigger_heartbeat();
        }
    }

    pub(crate) fn heartbeat_content(&self) -> HeartbeatContent {
        let contact = self.contact();
        let (results, results_until) = contact.results.oldest(RESULTS_PER_HEARTBEAT);
        let (pages, pages_until) = contact.pages.oldest(PAGES_PER_HEARTBEAT);
        HeartbeatContent { results, pages, suspects: self.suspects.list(), until: (results_until, pages_until) }
    }

    /// Drops the items of a heartbeat that a leader has received.
    pub(crate) fn acknowledge(&self, content: &HeartbeatContent) {
        self.suspects.remove(&content.suspects);
        let mut contact = self.contact();
        contact.results.acknowledge(content.until.0);
        contact.pages.acknowledge(content.until.1);
    }

    /// Triggers an early heartbeat to all namenodes.
    pub(crate) fn trigger_heartbeat(&self) {
        self.heartbeat_trigger.send_modify(|count| *count += 1);
    }

    fn contact(&self) -> MutexGuard<'_, LeaderContact> {
        self.contact.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_acknowledged_items_are_dropped() {
        let mut queue = ReportQueue::default();
        for item in 0..RESULTS_PER_HEARTBEAT + 1 {
            queue.push(item);
        }
        let (batch, end_sequence) = queue.oldest(RESULTS_PER_HEARTBEAT);
        assert_eq!(batch.len(), RESULTS_PER_HEARTBEAT);
        queue.push(7777);
        queue.acknowledge(end_sequence);
        assert_eq!(queue.oldest(RESULTS_PER_HEARTBEAT).0, [RESULTS_PER_HEARTBEAT, 7777]);
    }
}
