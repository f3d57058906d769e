//! What the parts of a datanode share.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::net::SocketAddr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use nonpoison::{Mutex, MutexGuard};
use proto::v1;
use tokio::sync::watch;
use transfer::Buffers;
use types::inventory::Bucket;
use types::storage_class::Medium;
use types::{BlockId, ClusterId, GenStamp, NodeId, StorageId, Term};

use crate::connection::Peers;
use crate::foreground::Served;
use crate::metrics::Metrics;
use crate::namenodes::Namenodes;
use crate::pace::Pace;
use crate::settings::Settings;
use crate::store::{Report, Volume};
use crate::stripe::{DecodeSlots, StripeLocator};
use crate::suspects::Suspects;
use crate::throttle::{LongestWait, Throttle};
use crate::tokens::Tokens;
use crate::volumes::{UnavailableVolume, Volumes};

#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) cluster: ClusterId,
    pub(crate) settings: Settings,
    /// Drawn for this process.
    pub(crate) instance: u64,
    /// Where others reach it.
    address: Mutex<SocketAddr>,
    /// Where readers on this machine get files.
    pub(crate) local: Option<v1::LocalSocket>,
    pub(crate) volumes: BTreeMap<StorageId, Arc<Volume>>,
    /// Those of the configuration that could not be opened.
    pub(crate) unavailable: Vec<UnavailableVolume>,
    pub(crate) buffers: Buffers,
    pub(crate) peers: Peers,
    /// Of copies that have a rate to keep.
    pub(crate) pace: Pace,
    pub(crate) tokens: Tokens,
    pub(crate) stripes: StripeLocator,
    pub(crate) decode_slots: DecodeSlots,
    /// The decoded reads that stream their columns.
    pub(crate) stream_slots: DecodeSlots,
    /// Replicas that decoded reads found missing or damaged, until a leader has received them.
    pub(crate) suspects: Arc<Suspects>,
    /// Changes when the namenodes should hear from this node before the next heartbeat is due.
    pub(crate) news: watch::Sender<u64>,
    pub(crate) metrics: Metrics,
    /// How long what clients write takes to get to the disk.
    pub(crate) stores: LongestWait,
    /// What clients read and write, for the leader.
    pub(crate) client_reads: Served,
    pub(crate) client_writes: Served,
    started: Instant,
    throttle: Mutex<Throttle>,
    /// Of all copies.
    copies: Pace,
    said: Mutex<LeaderContact>,
}

#[derive(Debug)]
struct LeaderContact {
    id: Option<NodeId>,
    /// When a leader last answered; at first, the start.
    leader_heard: Instant,
    /// Why a leader does not accept this datanode.
    refusal: Option<String>,
    /// Why the last call of a namenode failed, if no leader has answered since.
    call_error: Option<String>,
    /// Whether a leader has the settings of this process.
    is_registered: bool,
    term: Term,
    reports: Vec<Report>,
    results: Queue<v1::TaskResult>,
    pages: Queue<v1::BucketPage>,
    /// Pages that are being read.
    reading: BTreeSet<PageKey>,
}

/// A page that a leader asked for: the bucket of a storage, behind a block.
pub(crate) type PageKey = (StorageId, Bucket, Option<BlockId>);

/// What waits for a leader to hear it, each under a number, oldest first.
#[derive(Debug)]
struct Queue<T> {
    waiting: VecDeque<(u64, T)>,
    next: u64,
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self { waiting: VecDeque::new(), next: 0 }
    }
}

/// Of each queue, one heartbeat carries this much, and the queue holds this many times more.
const PER_HEARTBEAT: usize = 512;
/// Pages are longer than results.
const PAGES_PER_HEARTBEAT: usize = 16;
const MAX_WAITING: usize = 32 * PER_HEARTBEAT;

impl<T: Clone> Queue<T> {
    /// When nobody has listened for very long, the oldest goes, which is said: whatever it was about is found again by a scan.
    fn push(&mut self, item: T) -> bool {
        let full = self.waiting.len() >= MAX_WAITING;
        if full {
            self.waiting.pop_front();
        }
        self.waiting.push_back((self.next, item));
        self.next += 1;
        full
    }

    fn first(&self, most: usize) -> (Vec<T>, u64) {
        let first = self.waiting.iter().take(most);
        let until = first.clone().last().map_or(0, |(number, _)| number + 1);
        (first.map(|(_, item)| item.clone()).collect(), until)
    }

    fn heard(&mut self, until: u64) {
        while self.waiting.front().is_some_and(|(number, _)| *number < until) {
            self.waiting.pop_front();
        }
    }
}

/// What a heartbeat carries, and what to forget once a leader has it.
#[derive(Debug)]
pub(crate) struct HeartbeatContent {
    pub(crate) results: Vec<v1::TaskResult>,
    pub(crate) pages: Vec<v1::BucketPage>,
    pub(crate) suspects: Vec<v1::SuspectReplica>,
    until: (u64, u64),
}

impl Node {
    pub(crate) fn new(
        cluster: ClusterId,
        settings: Settings,
        address: SocketAddr,
        local: Option<v1::LocalSocket>,
        volumes: Volumes,
        namenodes: Arc<Namenodes>,
        metrics: Metrics,
    ) -> Self {
        // As many as the chains of a busy node have on their way.
        let buffers = Buffers::new(crate::connection::BUFFER_SIZE, 64);
        let peers = Peers::new(cluster, buffers.clone());
        let Volumes { opened, unavailable, node: id } = volumes;
        let said = Mutex::new(LeaderContact {
            id,
            leader_heard: Instant::now(),
            refusal: None,
            call_error: None,
            is_registered: false,
            term: Term::default(),
            reports: Vec::new(),
            results: Queue::default(),
            pages: Queue::default(),
            reading: BTreeSet::new(),
        });
        let instance = RandomState::new().hash_one(std::process::id());
        let throttle = Mutex::new(Throttle::new(settings.copy_rate.get(), settings.copy_patience));
        Self {
            cluster,
            stripes: StripeLocator::new(cluster, namenodes),
            decode_slots: DecodeSlots::new(settings.max_decodes),
            stream_slots: DecodeSlots::new(settings.max_decodes.div_ceil(2)),
            suspects: Arc::default(),
            settings,
            instance,
            address: Mutex::new(address),
            local,
            volumes: opened,
            unavailable,
            buffers,
            peers,
            pace: Pace::new(),
            tokens: Tokens::new(cluster),
            news: watch::Sender::new(0),
            metrics,
            stores: LongestWait::default(),
            client_reads: Served::default(),
            client_writes: Served::default(),
            started: Instant::now(),
            throttle,
            copies: Pace::new(),
            said,
        }
    }

    pub(crate) fn address(&self) -> SocketAddr {
        *self.address.lock()
    }

    pub(crate) fn set_address(&self, address: SocketAddr) {
        *self.address.lock() = address;
    }

    /// Waits until so many bytes may be copied.
    pub(crate) async fn throttle(&self, bytes: u64) {
        let longest_wait = || {
            let disks = self.volumes.values().map(|volume| volume.disk.longest_wait.take());
            disks.max().unwrap_or_default().max(self.stores.take())
        };
        let rate = {
            let mut throttle = self.throttle.lock();
            throttle.rate(self.started.elapsed(), longest_wait)
        };
        self.copies.wait(bytes, rate).await;
    }

    pub(crate) fn id(&self) -> Option<NodeId> {
        self.said().id
    }

    /// Whether a leader has told it all that it needs to serve.
    pub(crate) fn is_useful(&self) -> bool {
        self.id().is_some() && self.tokens.are_known()
    }

    pub(crate) fn set_id(&self, id: NodeId) {
        self.said().id = Some(id);
        self.wake();
    }

    /// Returns the last reports of the volumes, with the replicas that were stored or deleted since.
    pub(crate) fn reports(&self) -> Vec<Report> {
        let mut reports = self.said().reports.clone();
        for report in &mut reports {
            let Some(usage) = self.volumes.get(&report.storage).map(|volume| volume.usage()) else { continue };
            report.free = report.free.saturating_sub(usage.bytes.saturating_sub(report.used));
            (report.used, report.replicas) = (usage.bytes, usage.replicas);
        }
        reports
    }

    pub(crate) fn set_reports(&self, reports: Vec<Report>) {
        self.said().reports = reports;
    }

    /// The volumes as operators know them.
    pub(crate) fn volume_details(&self) -> Vec<v1::VolumeDetails> {
        let path = |path: &Path| path.as_os_str().as_bytes().to_vec();
        let reports = self.reports();
        let opened = self.volumes.values().map(|volume| {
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
        opened.chain(unavailable).collect()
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

    /// Remembers the highest term; says whether this one is not below it.
    pub(crate) fn is_current(&self, term: Term) -> bool {
        let mut said = self.said();
        said.term = said.term.max(term);
        said.term == term
    }

    /// A leader has answered.
    pub(crate) fn hear_leader(&self) {
        let mut said = self.said();
        (said.leader_heard, said.refusal, said.call_error) = (Instant::now(), None, None);
    }

    /// A leader has refused this datanode.
    pub(crate) fn note_refusal(&self, reason: &str) {
        self.said().refusal = Some(reason.to_owned());
    }

    pub(crate) fn refusal(&self) -> Option<String> {
        self.said().refusal.clone()
    }

    pub(crate) fn note_call_error(&self, reason: String) {
        self.said().call_error = Some(reason);
    }

    pub(crate) fn call_error(&self) -> Option<String> {
        self.said().call_error.clone()
    }

    pub(crate) fn is_registered(&self) -> bool {
        self.said().is_registered
    }

    pub(crate) fn note_registered(&self) {
        self.said().is_registered = true;
    }

    pub(crate) fn leader_silence(&self) -> Duration {
        self.said().leader_heard.elapsed()
    }

    /// Results that no leader has heard yet.
    pub(crate) fn waiting_results(&self) -> usize {
        self.said().results.waiting.len()
    }

    pub(crate) fn writers(&self) -> u32 {
        self.volumes.values().map(|volume| volume.writers()).sum()
    }

    pub(crate) fn add_result(&self, result: v1::TaskResult) {
        self.metrics.did(&result);
        if self.said().results.push(result) {
            self.metrics.dropped_results.inc();
        }
        self.wake();
    }

    /// A replica that does not hold what it should.
    pub(crate) fn add_bad(&self, storage: StorageId, block: BlockId, generation: GenStamp) {
        if let Some(volume) = self.volumes.get(&storage) {
            volume.note_bad(block, generation);
            self.wake();
        }
    }

    /// Whether a page is to be read: it is not being read already.
    pub(crate) fn begin_page(&self, page: PageKey) -> bool {
        let mut said = self.said();
        said.reading.len() < PAGES_PER_HEARTBEAT && said.reading.insert(page)
    }

    /// A page that was begun has been read, or cannot be.
    pub(crate) fn end_page(&self, key: &PageKey, page: Option<v1::BucketPage>) {
        let mut said = self.said();
        said.reading.remove(key);
        let read = page.is_some();
        if let Some(page) = page {
            said.pages.push(page);
        }
        drop(said);
        if read {
            self.wake();
        }
    }

    pub(crate) fn news(&self) -> HeartbeatContent {
        let said = self.said();
        let (results, results_until) = said.results.first(PER_HEARTBEAT);
        let (pages, pages_until) = said.pages.first(PAGES_PER_HEARTBEAT);
        HeartbeatContent { results, pages, suspects: self.suspects.list(), until: (results_until, pages_until) }
    }

    /// A leader has heard them.
    pub(crate) fn heard(&self, news: &HeartbeatContent) {
        self.suspects.remove(&news.suspects);
        let mut said = self.said();
        said.results.heard(news.until.0);
        said.pages.heard(news.until.1);
    }

    /// Has the namenodes hear from this node soon.
    pub(crate) fn wake(&self) {
        self.news.send_modify(|count| *count += 1);
    }

    fn said(&self) -> MutexGuard<'_, LeaderContact> {
        self.said.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_leader_heard_is_forgotten_and_the_rest_is_not() {
        let mut queue = Queue::default();
        for item in 0..PER_HEARTBEAT + 1 {
            queue.push(item);
        }
        let (first, until) = queue.first(PER_HEARTBEAT);
        assert_eq!(first.len(), PER_HEARTBEAT);
        queue.push(7777);
        queue.heard(until);
        assert_eq!(queue.first(PER_HEARTBEAT).0, [PER_HEARTBEAT, 7777]);
    }
}
