//! What a namenode knows of the datanodes: their rows in the state, and what their heartbeats say.
//!
//! Every member hears every datanode, so that a new leader can choose targets at once.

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

use namespace::balance::foreground::{self, Foreground};
use namespace::class::ClassTable;
use namespace::placement::Policy;
use namespace::query::KeyedNode;
use namespace::repair::Liveness;
use namespace::repair::stability::{Held, Stability};
use namespace::row::{NodeRow, Service};
use nonpoison::{Mutex, MutexGuard, RwLock};
use prometheus_client::metrics::counter::Counter;
use proto::v1;
use tls::PublicKey;
use tracing::warn;
use types::{ClusterId, NodeId, StorageId};

use crate::clock::{RunningClock, wall_clock};
use crate::diagnostics::HeartbeatDiagnostics;
use crate::settings::Settings;
use crate::tokens::Tokens;
use load::Load;
use racks::Racks;
pub(crate) use targets::{NotEnoughDatanodes, PlacementRequest};
pub(crate) use topology::Topology;
use topology::TopologyCache;

/// A storage as its datanode describes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct StorageReport {
    pub(crate) storage: StorageId,
    pub(crate) capacity: u64,
    pub(crate) used: u64,
    pub(crate) free: u64,
    pub(crate) replicas: u64,
    pub(crate) failed: bool,
    /// Since the byte was checked that has waited longest.
    pub(crate) oldest_unverified_ms: u64,
    /// The last pass of the scrubber that was asked for.
    pub(crate) scrub: Option<ScrubPass>,
}

/// How far a pass of the scrubber over a storage is.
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

/// What a heartbeat says of its node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Heartbeat {
    pub(crate) node: NodeId,
    /// Where it serves blocks; empty when it does not say.
    pub(crate) transfer: String,
    /// The key that it has proven to have, which its transfer server has as well.
    pub(crate) key: Option<PublicKey>,
    pub(crate) storages: Vec<StorageReport>,
    pub(crate) writers: u32,
    /// Where readers on its machine get the files of replicas.
    pub(crate) local: Option<v1::LocalSocket>,
    /// Drawn by its process; 0 when it does not say.
    pub(crate) instance: u64,
    /// As operators know them.
    pub(crate) volumes: Vec<v1::VolumeDetails>,
    /// What clients read and wrote there, in sums.
    pub(crate) reads: v1::Served,
    pub(crate) writes: v1::Served,
    /// The process stops in order.
    pub(crate) stopping: bool,
}

#[derive(Debug)]
struct DatanodeEntry {
    at: Instant,
    key: Option<PublicKey>,
    instance: u64,
    stability: Stability,
    load: Load,
    storages: Vec<StorageReport>,
    writers: u32,
    local: Option<v1::LocalSocket>,
    volumes: Vec<v1::VolumeDetails>,
    /// The last volumes that it had reported and has stopped reporting.
    former_volumes: Vec<v1::VolumeDetails>,
    /// This process has announced its stop.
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

    fn former_volumes(&self, present: &[v1::VolumeDetails]) -> Vec<v1::VolumeDetails> {
        let is_gone = |volume: &&v1::VolumeDetails| present.iter().all(|other| other.storage != volume.storage);
        self.volumes.iter().chain(&self.former_volumes).filter(is_gone).take(MAX_FORMER_VOLUMES).cloned().collect()
    }
}

#[derive(Debug, Default)]
struct DatanodeTable {
    rows: BTreeMap<NodeId, NodeRow>,
    /// Derived from the rows.
    owners: BTreeMap<StorageId, NodeId>,
    hosts: BTreeSet<(String, NodeId)>,
    /// The keys with which they registered.
    keys: BTreeMap<NodeId, PublicKey>,
    draining_volumes: BTreeSet<StorageId>,
    heard: BTreeMap<NodeId, DatanodeEntry>,
    /// When each row was first loaded.
    listed: BTreeMap<NodeId, Instant>,
    /// When any datanode was heard last, and when that was last after a long time of hearing none.
    heard_any: Option<Instant>,
    silence_ended: Option<Instant>,
    /// Addresses that asked for the id of a datanode that is heard from elsewhere, and when they did last.
    duplicates: BTreeMap<NodeId, BTreeMap<String, Instant>>,
}

impl DatanodeTable {
    /// Returns whether rows were only added.
    fn replace_rows(&mut self, rows: BTreeMap<NodeId, NodeRow>) -> bool {
        let mut only_adds = true;
        for old in self.rows.values().filter(|old| rows.get(&old.id) != Some(old)) {
            only_adds = false;
            self.hosts.remove(&(old.host.clone(), old.id));
            for storage in &old.storages {
                self.owners.remove(storage);
            }
        }
        for new in rows.values().filter(|new| self.rows.get(&new.id) != Some(new)) {
            self.hosts.insert((new.host.clone(), new.id));
            self.owners.extend(new.storages.iter().map(|storage| (*storage, new.id)));
        }
        self.rows = rows;
        only_adds
    }

    fn row_of_host(&self, host: &str) -> Option<&NodeRow> {
        let (_, node) = self.hosts.range((host.to_owned(), NodeId::new(0))..).next()?;
        self.rows.get(node).filter(|row| row.host == host)
    }
}

#[derive(Debug)]
pub(crate) struct Datanodes {
    topology: TopologyCache,
    /// Placements that have ranked all volumes.
    pub(crate) searches: Counter,
    known: Mutex<DatanodeTable>,
    classes: RwLock<Arc<ClassTable>>,
    /// The source of all instants in this struct.
    clock: Arc<RunningClock>,
    /// The silence of a node that has not been heard yet counts from then.
    started: Instant,
    suspect_after: Duration,
    dead_after: Duration,
    repair_after: Duration,
    rebuild_delay: Duration,
    pub(crate) tokens: Tokens,
    hold_down: Duration,
    policy: Policy,
    pub(crate) racks: Arc<Racks>,
    pub(crate) signs: HeartbeatDiagnostics,
    /// Makes each choice of targets another one.
    seed: AtomicU64,
}

/// How far a pass of the scrubbers is, over the nodes that are asked.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct ScrubStatus {
    /// Nodes that live and have not begun it.
    pub(crate) waiting: Vec<NodeId>,
    /// Nodes that live.
    pub(crate) nodes: usize,
    pub(crate) dead: Vec<NodeId>,
    pub(crate) checked: u64,
    pub(crate) bytes: u64,
    pub(crate) bad: u64,
    /// All that live have ended it.
    pub(crate) ended: bool,
}

/// The time that a datanode may need to connect to a namenode that has just started.
const RECONNECT: Duration = Duration::from_secs(5);
/// A duplicate that has not asked for so long is gone.
const DUPLICATE: Duration = Duration::from_secs(10);
/// Duplicates that are remembered of a datanode.
const MAX_DUPLICATES: usize = 8;
const MAX_FORMER_VOLUMES: usize = 16;
/// With up to this many volumes, each heartbeat renews the topology. That is cheap, and few volumes fill up quickly.
const SMALL_CLUSTER: usize = 64;

impl Datanodes {
    /// Fails with the reason if there is a rack map that cannot be read.
    pub(crate) fn open(cluster: ClusterId, settings: &Settings, clock: Arc<RunningClock>) -> Result<Self, String> {
        Ok(Self {
            topology: TopologyCache::default(),
            searches: Counter::default(),
            known: Mutex::default(),
            classes: RwLock::default(),
            started: clock.now(),
            clock,
            suspect_after: settings.datanodes.suspect_after,
            dead_after: settings.datanodes.dead_after,
            repair_after: settings.repair.repair_after,
            rebuild_delay: settings.coding.rebuild_delay.max(settings.repair.repair_after),
            tokens: Tokens::new(cluster, settings),
            hold_down: settings.datanodes.hold_down,
            policy: settings.datanodes.placement.policy(),
            racks: Arc::new(Racks::open(settings)?),
            signs: HeartbeatDiagnostics::new(settings.datanodes.suspect_after),
            // Two leaders in a row should not make the same choices.
            seed: AtomicU64::new(wall_clock().nanos()),
        })
    }

    pub(crate) fn next_seed(&self) -> u64 {
        self.seed.fetch_add(1, Ordering::Relaxed)
    }

    fn known(&self) -> MutexGuard<'_, DatanodeTable> {
        self.known.lock()
    }

    /// Takes the rows of the state.
    pub(crate) fn load(&self, rows: Vec<NodeRow>) {
        let mut known = self.known();
        let now = self.clock.now();
        known.listed = rows.iter().map(|row| (row.id, known.listed.get(&row.id).copied().unwrap_or(now))).collect();
        let is_large = known.owners.len() > SMALL_CLUSTER;
        if known.replace_rows(rows.into_iter().map(|row| (row.id, row)).collect()) && is_large {
            self.topology.note_arrival();
        } else {
            self.topology.invalidate();
        }
    }

    /// Takes the public keys of the state.
    pub(crate) fn load_keys(&self, nodes: Vec<KeyedNode>) {
        let key = |node: KeyedNode| Some((node.datanode?, PublicKey::from_bytes(*node.key.as_bytes())));
        self.known().keys = nodes.into_iter().filter_map(key).collect();
    }

    /// Takes the drained volumes of the state.
    pub(crate) fn load_drains(&self, volumes: BTreeSet<StorageId>) {
        let mut known = self.known();
        if known.draining_volumes != volumes {
            known.draining_volumes = volumes;
            self.topology.invalidate();
        }
    }

    /// Takes the storage classes of the state.
    pub(crate) fn load_classes(&self, classes: ClassTable) {
        *self.classes.write() = Arc::new(classes);
        self.topology.invalidate();
    }

    pub(crate) fn classes(&self) -> Arc<ClassTable> {
        self.classes.read().clone()
    }

    /// Returns the number and the host of a datanode, for messages.
    pub(crate) fn describe(&self, node: NodeId) -> String {
        let host = self.known().rows.get(&node).map(|row| format!(" ({})", row.host));
        format!("datanode {}{}", node.get(), host.unwrap_or_default())
    }

    /// Returns the datanode with this host or number if it has no key and is not in service.
    pub(crate) fn expelled(&self, name: &str) -> Option<NodeId> {
        let known = self.known();
        let mut named = known.rows.values().filter(|row| row.host == name || name.parse() == Ok(row.id.get()));
        let is_leaving = |row: &NodeRow| matches!(row.service(), Service::Decommissioning | Service::Decommissioned);
        named.find(|row| is_leaving(row) && !known.keys.contains_key(&row.id)).map(|row| row.id)
    }

    pub(crate) fn has_volume(&self, storage: StorageId) -> bool {
        self.known().owners.contains_key(&storage)
    }

    /// Returns the key with which a datanode registered, if it has one.
    pub(crate) fn key_of(&self, node: NodeId) -> Option<PublicKey> {
        self.known().keys.get(&node).copied()
    }

    /// Whether a datanode is registered with this address. A process with a copy of its disk has another one.
    pub(crate) fn is_at(&self, node: NodeId, transfer: &str) -> bool {
        self.known().rows.get(&node).is_some_and(|row| transfer.is_empty() || transfer == row.transfer)
    }

    /// Whether it was heard lately.
    pub(crate) fn is_alive(&self, node: NodeId) -> bool {
        self.known().heard.get(&node).is_some_and(|heard| self.is_running(heard))
    }

    /// Returns the transfer address of the next running datanode by ID, cyclically, so that each one is checked by another.
    pub(crate) fn neighbor(&self, node: NodeId) -> Option<String> {
        let known = self.known();
        let mut others = known.rows.range(node..).chain(known.rows.range(..node)).filter(|(id, _)| **id != node);
        let (_, row) = others.find(|(id, row)| {
            row.service() != Service::Decommissioned && known.heard.get(id).is_some_and(|heard| self.is_running(heard))
        })?;
        Some(row.transfer.clone())
    }

    fn is_running(&self, heard: &DatanodeEntry) -> bool {
        !heard.stopped && self.clock.since(heard.at) < self.suspect_after
    }

    /// Takes in a heartbeat. False: the node is not known as it is now, and is to register again. One that came back at
    /// another address, or with another disk, is not kept, so that nobody is sent to where it was; one that stands in
    /// another rack than its row says is. A process that was started again may have another name or rack than before.
    pub(crate) fn hear(&self, heartbeat: Heartbeat) -> bool {
        let mut known = self.known();
        let Heartbeat { node, transfer, key, storages, writers, local, instance, volumes, reads, writes, stopping } =
            heartbeat;
        let DatanodeTable { rows, owners, heard, heard_any, silence_ended, .. } = &mut *known;
        let Some(row) = rows.get(&node) else { return false };
        let moved = !transfer.is_empty() && transfer != row.transfer;
        if moved || storages.iter().any(|report| !row.storages.contains(&report.storage)) {
            return false;
        }
        let at = self.clock.now();
        if heard_any.replace(at).is_some_and(|before| at - before > self.suspect_after) {
            *silence_ended = Some(at);
        }
        let before = heard.remove(&node);
        let is_back = before.as_ref().is_some_and(|before| {
            // Who was not heard while this namenode heard nobody may have spoken all the time.
            let was_silent =
                at - before.at > self.suspect_after && silence_ended.is_none_or(|ended| ended <= before.at);
            // An orderly restart is no sign of instability.
            !before.stopped && (before.instance != instance || was_silent)
        });
        let same = before.as_ref().is_some_and(|before| before.instance == instance);
        let was_restarted = before.is_some() && !same;
        // An earlier heartbeat may arrive after the notice.
        let stopped = stopping || same && before.as_ref().is_some_and(|before| before.stopped);
        let has_other_volumes = before.as_ref().is_some_and(|before| !before.has_volumes(&storages, &volumes));
        if stopped || has_other_volumes || owners.len() <= SMALL_CLUSTER {
            self.topology.invalidate();
        } else if !same || !before.as_ref().is_some_and(|before| self.is_running(before)) {
            self.topology.note_arrival();
        }
        let former_volumes = before.as_ref().map(|before| before.former_volumes(&volumes)).unwrap_or_default();
        let (mut stability, load) = before.map(|before| (before.stability, before.load)).unwrap_or_default();
        // Another process counts anew.
        let mut load = if same { load } else { Load::default() };
        load.hear(at, reads, writes);
        if is_back {
            stability.returned(at - self.started, self.hold_down);
            if let Some(Held { left, returns }) = stability.held(at - self.started) {
                warn!(%node, returns, ?left, "datanode is flapping; temporarily excluded from placement");
            }
        }
        heard.insert(
            node,
            DatanodeEntry {
                at,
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
        !was_restarted && self.racks.agree(&row.host, racks::ip_of(&row.transfer), &row.rack)
    }

    /// Datanodes on which clients suffer, or did lately: what a balance may do there.
    pub(crate) fn yielding(&self) -> BTreeMap<NodeId, Foreground> {
        let known = self.known();
        let heard = known.heard.iter().map(|(node, heard)| (*node, heard.load.foreground.clone()));
        heard.filter(|(_, foreground)| foreground.share() < foreground::WHOLE).collect()
    }

    fn held(&self, heard: &DatanodeEntry) -> Option<Held> {
        heard.stability.held(self.clock.since(self.started))
    }

    /// What is to be thought of a node, if it is lost after `dead_after`.
    fn liveness(&self, heard: Option<&DatanodeEntry>, dead_after: Duration) -> Liveness {
        match self.silence(heard) {
            silence if silence > dead_after => Liveness::Dead,
            _ if !heard.is_some_and(|heard| self.is_running(heard)) => Liveness::Suspect,
            _ if heard.is_some_and(|heard| self.held(heard).is_some()) => Liveness::Held,
            _ => Liveness::Alive,
        }
    }

    /// Returns the datanodes that were heard just now, and those that are silent. One that stops is neither for a while, so that
    /// members differ only if a connection is blocked.
    pub(crate) fn heard_and_silent(&self) -> [Vec<NodeId>; 2] {
        let known = self.known();
        let heard = known.heard.iter().filter(|(_, heard)| self.clock.since(heard.at) < self.suspect_after / 2);
        let last_sign =
            |(node, listed): (&NodeId, &Instant)| (*node, known.heard.get(node).map_or(*listed, |heard| heard.at));
        let silent =
            known.listed.iter().map(last_sign).filter(|(_, at)| self.clock.since(*at) > self.suspect_after + RECONNECT);
        [heard.map(|(node, _)| *node).collect(), silent.map(|(node, _)| node).collect()]
    }

    /// Where the datanode that a registration is for speaks from, if that is elsewhere: two processes would be one node.
    /// A process that was started again has the address of the old one, or finds it silent.
    pub(crate) fn speaks_elsewhere(&self, registration: &NodeRow) -> Option<(NodeId, String)> {
        let mut known = self.known();
        let owners = registration.storages.iter().filter_map(|storage| known.owners.get(storage));
        let same = owners.chain([&registration.id]).filter_map(|node| known.rows.get(node));
        let speaks = |row: &&NodeRow| known.heard.get(&row.id).is_some_and(|heard| self.is_running(heard));
        let elsewhere = same.filter(speaks).find(|row| row.transfer != registration.transfer);
        let (node, address) = elsewhere.map(|row| (row.id, row.transfer.clone()))?;
        let duplicates = known.duplicates.entry(node).or_default();
        duplicates.retain(|_, asked| self.clock.since(*asked) < DUPLICATE);
        if duplicates.len() < MAX_DUPLICATES {
            let before = duplicates.insert(registration.transfer.clone(), self.clock.now());
            // It asks several times a second.
            if before.is_none() {
                warn!(%node, address, transfer = registration.transfer, "duplicate datanode identity");
            }
        }
        Some((node, address))
    }

    fn silence(&self, heard: Option<&DatanodeEntry>) -> Duration {
        self.clock.since(heard.map_or(self.started, |heard| heard.at))
    }

    /// The nodes that are to leave, and those whose maintenance has ended, with what they were set to.
    pub(crate) fn services(&self) -> (BTreeSet<NodeId>, Vec<(NodeId, Service)>) {
        let known = self.known();
        let now = wall_clock();
        let services = || known.rows.values().map(|row| (row.id, row.service()));
        let leaving = services().filter(|(_, service)| *service == Service::Decommissioning).map(|(node, _)| node);
        let is_over = |service: &Service| matches!(service, Service::Maintenance { until } if *until <= now);
        (leaving.collect(), services().filter(|(_, service)| is_over(service)).collect())
    }

    /// Returns the rack of each datanode in service, and its silence if that is suspect.
    pub(crate) fn silences(&self) -> Vec<(NodeId, String, Option<Duration>)> {
        let known = self.known();
        let silence = |node| Some(self.silence(known.heard.get(node))).filter(|silence| *silence > self.suspect_after);
        let serving = known.rows.values().filter(|row| row.service() == Service::InService);
        serving.map(|row| (row.id, row.rack.clone(), silence(&row.id))).collect()
    }

    /// Takes a datanode for dead at once: nothing is read from it any more.
    pub(crate) fn give_up(&self, node: NodeId) {
        self.known().heard.remove(&node);
        self.topology.invalidate();
    }

    /// Every datanode that ever registered.
    pub(crate) fn registered(&self) -> Vec<NodeId> {
        self.known().rows.keys().copied().collect()
    }

    /// The passes of scrubbers that are under way.
    pub(crate) fn scrubbing(&self) -> Vec<(NodeId, u64)> {
        let known = self.known();
        let passes =
            known.heard.iter().flat_map(|(node, heard)| heard.storages.iter().map(move |storage| (*node, storage)));
        let under_way = |(node, storage): (NodeId, &StorageReport)| {
            storage.scrub.filter(|scrub| !scrub.ended && !storage.failed).map(|scrub| (node, scrub.pass))
        };
        passes.filter_map(under_way).collect()
    }

    /// How far a pass of the scrubber of `node` is, or of all.
    pub(crate) fn scrubbed(&self, node: Option<NodeId>, pass: u64) -> ScrubStatus {
        let known = self.known();
        let mut scrubbed = ScrubStatus { ended: true, ..ScrubStatus::default() };
        for id in known.rows.keys().filter(|id| node.is_none_or(|node| node == **id)) {
            let heard = known.heard.get(id);
            if self.liveness(heard, self.dead_after) == Liveness::Dead {
                scrubbed.dead.push(*id);
                continue;
            }
            scrubbed.nodes += 1;
            let volumes = || heard.into_iter().flat_map(|heard| &heard.storages).filter(|storage| !storage.failed);
            let passes: Vec<ScrubPass> =
                volumes().filter_map(|storage| storage.scrub.filter(|scrub| scrub.pass == pass)).collect();
            if heard.is_none() || passes.len() < volumes().count() {
                scrubbed.waiting.push(*id);
            }
            scrubbed.ended &= passes.iter().all(|scrub| scrub.ended);
            for ScrubPass { checked, bytes, bad, .. } in passes {
                scrubbed.checked += checked;
                scrubbed.bytes += bytes;
                scrubbed.bad += bad;
            }
        }
        scrubbed.ended &= scrubbed.waiting.is_empty();
        scrubbed
    }
}

#[cfg(test)]
mod tests;
