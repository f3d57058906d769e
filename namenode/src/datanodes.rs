//! A namenode's view of the datanodes: their rows in the replicated state, and their latest heartbeats.
//!
//! Every member receives the heartbeats of every datanode, so that a new leader can place blocks immediately.

mod facts;
mod load;
mod locations;
mod media;
pub(crate) mod racks;
mod report;
mod targets;
mod topology;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use master_keys::MasterKeys;
use namespace::balance::foreground::{self, BalanceThrottle};
use namespace::class::ClassTable;
use namespace::placement::Policy;
use namespace::query::KeyedNode;
use namespace::repair::Liveness;
use namespace::repair::stability::{HoldDown, Stability};
use namespace::row::{NodeRow, ServiceState};
use nonpoison::{Mutex, MutexGuard, RwLock};
use prometheus_client::metrics::counter::Counter;
use proto::v1;
use tls::PublicKey;
use tracing::warn;
use types::{ClusterId, NodeId, StorageId};

use crate::clock::{RunningClock, WallClock, system_time};
use crate::diagnostics::HeartbeatDiagnostics;
use crate::keyring::Keyring;
use crate::settings::NamenodeSettings;
use crate::tokens::TokenSigner;
use load::LoadSampler;
use racks::RackResolver;
pub(crate) use targets::{NotEnoughDatanodes, PlacementRequest};
pub(crate) use topology::Topology;
use topology::TopologyCache;

/// The state of one volume in a heartbeat. Sizes are in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct StorageReport {
    pub(crate) storage: StorageId,
    pub(crate) capacity: u64,
    pub(crate) used: u64,
    pub(crate) free: u64,
    pub(crate) replicas: u64,
    pub(crate) failed: bool,
    /// The time since the least recently verified data was last checked, in milliseconds.
    pub(crate) oldest_unverified_ms: u64,
    /// The progress of the most recently requested scrub.
    pub(crate) scrub: Option<ScrubPass>,
}

/// The progress of one scrub pass over a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ScrubPass {
    pub(crate) pass: u64,
    pub(crate) checked: u64,
    pub(crate) bytes: u64,
    pub(crate) bad: u64,
    pub(crate) ended: bool,
}

impl From<v1::ScrubPass> for ScrubPass {
    fn from(v1::ScrubPass { pass, checked, bytes, bad, ended }: v1::ScrubPass) -> Self {
        Self { pass, checked, bytes, bad, ended }
    }
}

impl From<ScrubPass> for v1::ScrubPass {
    fn from(ScrubPass { pass, checked, bytes, bad, ended }: ScrubPass) -> Self {
        Self { pass, checked, bytes, bad, ended }
    }
}

/// The state of a datanode, as reported in one heartbeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Heartbeat {
    pub(crate) node: NodeId,
    /// The address of its transfer server; empty if not reported.
    pub(crate) transfer: String,
    /// The key with which the datanode authenticated. Its transfer server uses the same key.
    pub(crate) key: Option<PublicKey>,
    pub(crate) storages: Vec<StorageReport>,
    pub(crate) writers: u32,
    /// The socket on which readers on the same machine receive the file descriptors of replicas.
    pub(crate) local: Option<v1::LocalSocket>,
    /// The random id of the datanode's process; 0 if not reported.
    pub(crate) instance: u64,
    /// The details of the volumes that operators see, such as their paths.
    pub(crate) volumes: Vec<v1::VolumeDetails>,
    /// The cumulative counters of client reads and writes.
    pub(crate) reads: v1::Served,
    pub(crate) writes: v1::Served,
    /// Whether the process is shutting down gracefully.
    pub(crate) stopping: bool,
}

/// The latest heartbeat of a datanode, and the history derived from earlier ones.
#[derive(Debug)]
struct DatanodeEntry {
    received_at: Instant,
    key: Option<PublicKey>,
    instance: u64,
    stability: Stability,
    load: LoadSampler,
    storages: Vec<StorageReport>,
    writers: u32,
    local: Option<v1::LocalSocket>,
    volumes: Vec<v1::VolumeDetails>,
    /// The volumes that most recently disappeared from its heartbeats.
    former_volumes: Vec<v1::VolumeDetails>,
    /// Whether the process has announced its shutdown.
    stopped: bool,
}

impl DatanodeEntry {
    fn volume(&self, storage: StorageId) -> Option<&v1::VolumeDetails> {
        self.volumes.iter().find(|volume| volume.storage == storage.as_bytes())
    }

    /// Returns whether a heartbeat reports the same volumes in the same condition.
    fn has_volumes(&self, storages: &[StorageReport], volumes: &[v1::VolumeDetails]) -> bool {
        let report = |report: &StorageReport| (report.storage, report.failed);
        let details = |volume: &v1::VolumeDetails| (volume.stalled, volume.medium);
        self.storages.iter().map(report).eq(storages.iter().map(report))
            && self.volumes.iter().map(details).eq(volumes.iter().map(details))
    }

    fn former_volumes(&self, current: &[v1::VolumeDetails]) -> Vec<v1::VolumeDetails> {
        let is_gone = |volume: &&v1::VolumeDetails| current.iter().all(|other| other.storage != volume.storage);
        self.volumes.iter().chain(&self.former_volumes).filter(is_gone).take(MAX_FORMER_VOLUMES).cloned().collect()
    }
}

#[derive(Debug, Default)]
struct DatanodeTable {
    rows: BTreeMap<NodeId, NodeRow>,
    /// The datanode of each volume. Like `hosts`, it is an index of `rows`.
    owners: BTreeMap<StorageId, NodeId>,
    hosts: BTreeSet<(String, NodeId)>,
    /// The key with which each datanode registered.
    keys: BTreeMap<NodeId, PublicKey>,
    draining_volumes: BTreeSet<StorageId>,
    heartbeats: BTreeMap<NodeId, DatanodeEntry>,
    /// When each row was first loaded.
    loaded_at: BTreeMap<NodeId, Instant>,
    /// When the latest heartbeat of any datanode arrived.
    last_heartbeat: Option<Instant>,
    /// When heartbeats last resumed after none had arrived for `suspect_after`.
    heartbeats_resumed_at: Option<Instant>,
    /// The addresses that tried to register as a datanode that is running elsewhere, with the time of their last
    /// attempt.
    duplicates: BTreeMap<NodeId, BTreeMap<String, Instant>>,
}

impl DatanodeTable {
    /// Replaces the rows and updates their indexes. Returns whether rows were only added.
    fn replace_rows(&mut self, rows: BTreeMap<NodeId, NodeRow>) -> bool {
        let mut only_adds = true;
        for old_row in self.rows.values().filter(|old_row| rows.get(&old_row.id) != Some(old_row)) {
            only_adds = false;
            self.hosts.remove(&(old_row.host.clone(), old_row.id));
            for storage in &old_row.storages {
                self.owners.remove(storage);
            }
        }
        for new_row in rows.values().filter(|new_row| self.rows.get(&new_row.id) != Some(new_row)) {
            self.hosts.insert((new_row.host.clone(), new_row.id));
            self.owners.extend(new_row.storages.iter().map(|storage| (*storage, new_row.id)));
        }
        self.rows = rows;
        only_adds
    }

    fn row_of_host(&self, host: &str) -> Option<&NodeRow> {
        let (_, node) = self.hosts.range((host.to_owned(), NodeId::new(0))..).next()?;
        self.rows.get(node).filter(|row| row.host == host)
    }
}

/// Tracks the liveness, volumes and racks of all datanodes, and places blocks on them.
#[derive(Debug)]
pub(crate) struct DatanodeRegistry {
    topology: TopologyCache,
    /// The number of placements that had to rank all volumes.
    pub(crate) searches: Counter,
    table: Mutex<DatanodeTable>,
    classes: RwLock<Arc<ClassTable>>,
    /// The source of all instants in this struct.
    clock: Arc<RunningClock>,
    pub(crate) wall_clock: Arc<WallClock>,
    /// The start of this process. A datanode that has sent no heartbeat yet counts as silent since then.
    started: Instant,
    suspect_after: Duration,
    dead_after: Duration,
    repair_after: Duration,
    rebuild_delay: Duration,
    pub(crate) tokens: TokenSigner,
    /// The encryption keys. The location of a block carries its key, as it does its token.
    pub(crate) keyring: Arc<Keyring>,
    hold_down: Duration,
    policy: Policy,
    pub(crate) racks: Arc<RackResolver>,
    pub(crate) diagnostics: HeartbeatDiagnostics,
    /// The seed of the next placement, so that successive placements differ.
    seed: AtomicU64,
}

/// The progress of a scrub pass, summed over the selected datanodes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct ScrubStatus {
    /// The live datanodes that have not started the pass.
    pub(crate) waiting: Vec<NodeId>,
    /// The number of live datanodes.
    pub(crate) nodes: usize,
    pub(crate) dead: Vec<NodeId>,
    pub(crate) checked: u64,
    pub(crate) bytes: u64,
    pub(crate) bad: u64,
    /// Whether all live datanodes have finished the pass.
    pub(crate) ended: bool,
}

/// The time that a datanode may need to connect to a namenode that has just started.
const RECONNECT_TIME: Duration = Duration::from_secs(5);
/// A duplicate is forgotten if it has not tried to register for this long.
const DUPLICATE_TTL: Duration = Duration::from_secs(10);
/// The maximum number of duplicates recorded per datanode.
const MAX_DUPLICATES: usize = 8;
const MAX_FORMER_VOLUMES: usize = 16;
/// With up to this many volumes, each heartbeat renews the topology. That is cheap, and few volumes fill up quickly.
const SMALL_CLUSTER: usize = 64;

impl DatanodeRegistry {
    /// Creates an empty registry. Fails if a master key file is unusable, or if the rack map is invalid and no earlier valid copy exists.
    pub(crate) fn open(
        cluster: ClusterId,
        settings: &NamenodeSettings,
        clock: Arc<RunningClock>,
        wall_clock: Arc<WallClock>,
    ) -> Result<Self, String> {
        let master_keys = settings.keys.encryption.as_ref().map(MasterKeys::open).transpose()?;
        Ok(Self {
            topology: TopologyCache::default(),
            searches: Counter::default(),
            table: Mutex::default(),
            classes: RwLock::default(),
            started: clock.now(),
            clock,
            wall_clock,
            suspect_after: settings.datanodes.suspect_after,
            dead_after: settings.datanodes.dead_after,
            repair_after: settings.repair.repair_after,
            rebuild_delay: settings.coding.rebuild_delay.max(settings.repair.repair_after),
            tokens: TokenSigner::new(cluster, settings),
            keyring: Arc::new(Keyring::new(cluster, master_keys.unwrap_or_default())),
            hold_down: settings.datanodes.hold_down,
            policy: settings.datanodes.placement.policy(),
            racks: Arc::new(RackResolver::open(settings)?),
            diagnostics: HeartbeatDiagnostics::new(settings.datanodes.suspect_after),
            // Two leaders in a row should not make the same choices.
            seed: AtomicU64::new(system_time().nanos()),
        })
    }

    pub(crate) fn next_seed(&self) -> u64 {
        self.seed.fetch_add(1, Ordering::Relaxed)
    }

    fn table(&self) -> MutexGuard<'_, DatanodeTable> {
        self.table.lock()
    }

    /// Reloads the datanode rows from the replicated state.
    pub(crate) fn load(&self, rows: Vec<NodeRow>) {
        let mut table = self.table();
        let now = self.clock.now();
        table.loaded_at =
            rows.iter().map(|row| (row.id, table.loaded_at.get(&row.id).copied().unwrap_or(now))).collect();
        let is_large = table.owners.len() > SMALL_CLUSTER;
        if table.replace_rows(rows.into_iter().map(|row| (row.id, row)).collect()) && is_large {
            self.topology.note_arrival();
        } else {
            self.topology.invalidate();
        }
    }

    /// Reloads the datanodes' public keys from the replicated state.
    pub(crate) fn load_keys(&self, nodes: Vec<KeyedNode>) {
        let key = |node: KeyedNode| Some((node.datanode?, PublicKey::from_bytes(*node.key.as_bytes())));
        self.table().keys = nodes.into_iter().filter_map(key).collect();
    }

    /// Reloads the set of draining volumes from the replicated state.
    pub(crate) fn load_drains(&self, volumes: BTreeSet<StorageId>) {
        let mut table = self.table();
        if table.draining_volumes != volumes {
            table.draining_volumes = volumes;
            self.topology.invalidate();
        }
    }

    /// Reloads the storage classes from the replicated state.
    pub(crate) fn load_classes(&self, classes: ClassTable) {
        *self.classes.write() = Arc::new(classes);
        self.topology.invalidate();
    }

    pub(crate) fn classes(&self) -> Arc<ClassTable> {
        self.classes.read().clone()
    }

    /// Returns the id and the host of a datanode, for messages.
    pub(crate) fn describe(&self, node: NodeId) -> String {
        let host = self.table().rows.get(&node).map(|row| format!(" ({})", row.host));
        format!("datanode {}{}", node.get(), host.unwrap_or_default())
    }

    /// Returns the datanode with this host or id if it has no key and is being or has been decommissioned.
    pub(crate) fn expelled(&self, name: &str) -> Option<NodeId> {
        let table = self.table();
        let mut matching_rows = table.rows.values().filter(|row| row.host == name || name.parse() == Ok(row.id.get()));
        let is_leaving =
            |row: &NodeRow| matches!(row.service(), ServiceState::Decommissioning | ServiceState::Decommissioned);
        matching_rows.find(|row| is_leaving(row) && !table.keys.contains_key(&row.id)).map(|row| row.id)
    }

    pub(crate) fn has_volume(&self, storage: StorageId) -> bool {
        self.table().owners.contains_key(&storage)
    }

    /// Returns the key with which a datanode registered, if it has one.
    pub(crate) fn key_of(&self, node: NodeId) -> Option<PublicKey> {
        self.table().keys.get(&node).copied()
    }

    /// Returns whether a datanode is registered at this address. A process that runs on a copy of its disk has a
    /// different address.
    pub(crate) fn is_registered_at(&self, node: NodeId, transfer: &str) -> bool {
        self.table().rows.get(&node).is_some_and(|row| transfer.is_empty() || transfer == row.transfer)
    }

    /// Returns whether a datanode has sent a heartbeat within `suspect_after` and has not announced its shutdown.
    pub(crate) fn is_alive(&self, node: NodeId) -> bool {
        self.table().heartbeats.get(&node).is_some_and(|entry| self.is_running(entry))
    }

    /// Returns the transfer address of the next running datanode by ID, cyclically, so that each one is checked by another.
    pub(crate) fn neighbor(&self, node: NodeId) -> Option<String> {
        let table = self.table();
        let mut others = table.rows.range(node..).chain(table.rows.range(..node)).filter(|(id, _)| **id != node);
        let (_, row) = others.find(|(id, row)| {
            row.service() != ServiceState::Decommissioned
                && table.heartbeats.get(id).is_some_and(|entry| self.is_running(entry))
        })?;
        Some(row.transfer.clone())
    }

    fn is_running(&self, entry: &DatanodeEntry) -> bool {
        !entry.stopped && self.clock.since(entry.received_at) < self.suspect_after
    }

    /// Records a heartbeat. Returns `false` if the datanode must register again.
    ///
    /// A heartbeat from a new address or with a new volume is discarded, so that no client is sent to the old location.
    /// It is recorded, and `false` is returned, if the rack differs from the row, or if the process has restarted and
    /// may thus have a new name or rack.
    pub(crate) fn handle_heartbeat(&self, heartbeat: Heartbeat) -> bool {
        let mut table = self.table();
        let Heartbeat { node, transfer, key, storages, writers, local, instance, volumes, reads, writes, stopping } =
            heartbeat;
        let DatanodeTable { rows, owners, heartbeats, last_heartbeat, heartbeats_resumed_at, .. } = &mut *table;
        let Some(row) = rows.get(&node) else { return false };
        let has_moved = !transfer.is_empty() && transfer != row.transfer;
        if has_moved || storages.iter().any(|report| !row.storages.contains(&report.storage)) {
            return false;
        }
        let received_at = self.clock.now();
        if last_heartbeat.replace(received_at).is_some_and(|previous| received_at - previous > self.suspect_after) {
            *heartbeats_resumed_at = Some(received_at);
        }
        let previous = heartbeats.remove(&node);
        let has_returned = previous.as_ref().is_some_and(|previous| {
            // If no heartbeat arrived at all, this namenode was cut off, so the gap is not the datanode's fault.
            let was_silent = received_at - previous.received_at > self.suspect_after
                && heartbeats_resumed_at.is_none_or(|resumed_at| resumed_at <= previous.received_at);
            // A graceful restart does not count as flapping.
            !previous.stopped && (previous.instance != instance || was_silent)
        });
        let is_same_process = previous.as_ref().is_some_and(|previous| previous.instance == instance);
        let was_restarted = previous.is_some() && !is_same_process;
        // An earlier heartbeat may arrive after the shutdown notice.
        let stopped = stopping || is_same_process && previous.as_ref().is_some_and(|previous| previous.stopped);
        let volumes_changed = previous.as_ref().is_some_and(|previous| !previous.has_volumes(&storages, &volumes));
        if stopped || volumes_changed || owners.len() <= SMALL_CLUSTER {
            self.topology.invalidate();
        } else if !is_same_process || !previous.as_ref().is_some_and(|previous| self.is_running(previous)) {
            self.topology.note_arrival();
        }
        let former_volumes = previous.as_ref().map(|previous| previous.former_volumes(&volumes)).unwrap_or_default();
        let (mut stability, load) = previous.map(|previous| (previous.stability, previous.load)).unwrap_or_default();
        // The counters of a new process start at zero.
        let mut load = if is_same_process { load } else { LoadSampler::default() };
        load.record(received_at, reads, writes);
        if has_returned {
            stability.returned(received_at - self.started, self.hold_down);
            if let Some(HoldDown { left, returns }) = stability.held(received_at - self.started) {
                warn!(%node, returns, ?left, "datanode is flapping; temporarily excluded from placement");
            }
        }
        heartbeats.insert(
            node,
            DatanodeEntry {
                received_at,
                key,
                instance,
                stability,
                load,
                storages,
                writers,
                local,
                volumes,
                former_volumes,
                stopped,
            },
        );
        !was_restarted && self.racks.is_current(&row.host, racks::ip_of(&row.transfer), &row.rack)
    }

    /// Returns the datanodes on which a balance is throttled because client latency is, or recently was, high.
    pub(crate) fn throttled(&self) -> BTreeMap<NodeId, BalanceThrottle> {
        let table = self.table();
        let loads = table.heartbeats.iter().map(|(node, entry)| (*node, entry.load.foreground.clone()));
        loads.filter(|(_, foreground)| foreground.share() < foreground::FULL_SHARE).collect()
    }

    /// Returns the hold-down of a flapping datanode, if one is in effect.
    fn active_hold_down(&self, entry: &DatanodeEntry) -> Option<HoldDown> {
        entry.stability.held(self.clock.since(self.started))
    }

    /// Returns the liveness of a datanode, which counts as dead after `dead_after` without a heartbeat.
    fn liveness(&self, entry: Option<&DatanodeEntry>, dead_after: Duration) -> Liveness {
        match self.heartbeat_age(entry) {
            heartbeat_age if heartbeat_age > dead_after => Liveness::Dead,
            _ if !entry.is_some_and(|entry| self.is_running(entry)) => Liveness::Suspect,
            _ if entry.is_some_and(|entry| self.active_hold_down(entry).is_some()) => Liveness::Held,
            _ => Liveness::Alive,
        }
    }

    /// Returns the datanodes with a recent heartbeat, and the silent ones. A datanode that stops is in neither list for
    /// a while, so members disagree only if a connection is blocked.
    pub(crate) fn reachable_and_silent(&self) -> [Vec<NodeId>; 2] {
        let table = self.table();
        let reachable_nodes =
            table.heartbeats.iter().filter(|(_, entry)| self.clock.since(entry.received_at) < self.suspect_after / 2);
        let last_seen = |(node, loaded_at): (&NodeId, &Instant)| {
            (*node, table.heartbeats.get(node).map_or(*loaded_at, |entry| entry.received_at))
        };
        let silent_nodes = table
            .loaded_at
            .iter()
            .map(last_seen)
            .filter(|(_, received_at)| self.clock.since(*received_at) > self.suspect_after + RECONNECT_TIME);
        [reachable_nodes.map(|(node, _)| *node).collect(), silent_nodes.map(|(node, _)| node).collect()]
    }

    /// Returns the id and address of a running datanode that has the identity of `registration` but another address,
    /// and records the duplicate. A restarted process does not conflict: it has the old address, or the old process is
    /// silent.
    pub(crate) fn detect_duplicate(&self, registration: &NodeRow) -> Option<(NodeId, String)> {
        let mut table = self.table();
        let owners = registration.storages.iter().filter_map(|storage| table.owners.get(storage));
        let same_identity = owners.chain([&registration.id]).filter_map(|node| table.rows.get(node));
        let is_running = |row: &&NodeRow| table.heartbeats.get(&row.id).is_some_and(|entry| self.is_running(entry));
        let conflicting_row = same_identity.filter(is_running).find(|row| row.transfer != registration.transfer);
        let (node, address) = conflicting_row.map(|row| (row.id, row.transfer.clone()))?;
        let duplicates = table.duplicates.entry(node).or_default();
        duplicates.retain(|_, last_attempt| self.clock.since(*last_attempt) < DUPLICATE_TTL);
        if duplicates.len() < MAX_DUPLICATES {
            let previous = duplicates.insert(registration.transfer.clone(), self.clock.now());
            // A duplicate retries several times a second, so only its first attempt is logged.
            if previous.is_none() {
                warn!(%node, address, transfer = registration.transfer, "duplicate datanode identity");
            }
        }
        Some((node, address))
    }

    fn heartbeat_age(&self, entry: Option<&DatanodeEntry>) -> Duration {
        self.clock.since(entry.map_or(self.started, |entry| entry.received_at))
    }

    /// Returns the datanodes that are being decommissioned, and those whose maintenance has expired, with their service
    /// state.
    pub(crate) fn services(&self) -> (BTreeSet<NodeId>, Vec<(NodeId, ServiceState)>) {
        let table = self.table();
        let now = self.wall_clock.now();
        let services = || table.rows.values().map(|row| (row.id, row.service()));
        let leaving_nodes =
            services().filter(|(_, service)| *service == ServiceState::Decommissioning).map(|(node, _)| node);
        let has_expired =
            |service: &ServiceState| matches!(service, ServiceState::Maintenance { until } if *until <= now);
        (leaving_nodes.collect(), services().filter(|(_, service)| has_expired(service)).collect())
    }

    /// Returns the rack of each datanode in service, and the age of its last heartbeat if that exceeds `suspect_after`.
    pub(crate) fn heartbeat_ages(&self) -> Vec<(NodeId, String, Option<Duration>)> {
        let table = self.table();
        let heartbeat_age = |node| {
            Some(self.heartbeat_age(table.heartbeats.get(node)))
                .filter(|heartbeat_age| *heartbeat_age > self.suspect_after)
        };
        let rows_in_service = table.rows.values().filter(|row| row.service() == ServiceState::InService);
        rows_in_service.map(|row| (row.id, row.rack.clone(), heartbeat_age(&row.id))).collect()
    }

    /// Discards the last heartbeat of a datanode, so that it counts as silent since this process started and is no
    /// longer read from.
    pub(crate) fn mark_dead(&self, node: NodeId) {
        self.table().heartbeats.remove(&node);
        self.topology.invalidate();
    }

    /// Returns the ids of all registered datanodes.
    pub(crate) fn registered(&self) -> Vec<NodeId> {
        self.table().rows.keys().copied().collect()
    }

    /// Returns the datanode and the pass number of each volume that is being scrubbed.
    pub(crate) fn running_scrubs(&self) -> Vec<(NodeId, u64)> {
        let table = self.table();
        let passes = table
            .heartbeats
            .iter()
            .flat_map(|(node, entry)| entry.storages.iter().map(move |storage| (*node, storage)));
        let in_progress = |(node, storage): (NodeId, &StorageReport)| {
            storage.scrub.filter(|scrub| !scrub.ended && !storage.failed).map(|scrub| (node, scrub.pass))
        };
        passes.filter_map(in_progress).collect()
    }

    /// Returns the progress of a scrub pass on `node`, or on all datanodes if it is `None`.
    pub(crate) fn scrub_status(&self, node: Option<NodeId>, pass: u64) -> ScrubStatus {
        let table = self.table();
        let mut status = ScrubStatus { ended: true, ..ScrubStatus::default() };
        for id in table.rows.keys().filter(|id| node.is_none_or(|node| node == **id)) {
            let entry = table.heartbeats.get(id);
            if self.liveness(entry, self.dead_after) == Liveness::Dead {
                status.dead.push(*id);
                continue;
            }
            status.nodes += 1;
            let volumes = || entry.into_iter().flat_map(|entry| &entry.storages).filter(|storage| !storage.failed);
            let passes: Vec<ScrubPass> =
                volumes().filter_map(|storage| storage.scrub.filter(|scrub| scrub.pass == pass)).collect();
            if entry.is_none() || passes.len() < volumes().count() {
                status.waiting.push(*id);
            }
            status.ended &= passes.iter().all(|scrub| scrub.ended);
            for ScrubPass { checked, bytes, bad, .. } in passes {
                status.checked += checked;
                status.bytes += bytes;
                status.bad += bad;
            }
        }
        status.ended &= status.waiting.is_empty();
        status
    }
}

#[cfg(test)]
mod tests;
