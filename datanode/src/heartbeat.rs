//! What this node tells the namenodes, and what it is told to do.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use proto::v1;
use proto::v1::datanodes_client::DatanodesClient;
use tls::NodeAddress;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;
use tonic::transport::{Channel, Endpoint};
use tracing::{debug, error, info, warn};
use types::{ClusterLevel, Code, ErrorKind, NodeId, StorageId, Term};

use crate::identity;
use crate::inventory;
use crate::namenodes::{self, Namenodes};
use crate::node::{HeartbeatContent, Node};
use crate::store::{Pass, Report, Volume};
use crate::tasks::Tasks;
use crate::volume_monitor::VolumeMonitor;

const CONTAINERS_SINCE: ClusterLevel = ClusterLevel::new(2);
const ZEROS_AHEAD_SINCE: ClusterLevel = ClusterLevel::new(3);
const CONNECT_DEADLINE: Duration = Duration::from_secs(2);
const CALL_DEADLINE: Duration = Duration::from_secs(5);
const NEIGHBOR_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// A node without an id, or without keys, asks this often at least: nothing works before it has both.
const REGISTER_EVERY: Duration = Duration::from_millis(250);
/// News come in swarms, such as a thousand deletions: they share heartbeats.
const NEWS_PAUSE: Duration = Duration::from_millis(20);
/// After so many heartbeats without a leader, what followers say of the members counts as well.
const LEADER_SILENCE: u32 = 3;
/// How long a process that stops waits for each namenode to receive that notice.
const NOTICE_DEADLINE: Duration = Duration::from_secs(1);

/// Looks at the volumes until `stop`, once every heartbeat.
pub(crate) async fn probe(node: Arc<Node>, mut monitor: VolumeMonitor, stop: CancellationToken) {
    loop {
        let begun = Instant::now();
        let reports = monitor.reports(&node).await;
        node.set_reports(reports);
        tokio::select! {
            () = stop.cancelled() => return,
            () = sleep_until(next_beat(begun, node.settings.heartbeat)) => {}
        }
    }
}

/// The first moment after `begun` at which this process looks at its volumes and reports to all namenodes: one wake for all of it
/// takes less CPU than one for each.
fn next_beat(begun: Instant, every: Duration) -> Instant {
    static FIRST: OnceLock<Instant> = OnceLock::new();
    let since = begun.saturating_duration_since(*FIRST.get_or_init(|| begun));
    let passed = since.as_nanos() % every.as_nanos().max(1);
    begun + every.saturating_sub(Duration::from_nanos(u64::try_from(passed).unwrap_or_default()))
}

/// Reports to all namenodes that are configured or members, until `stop`.
pub(crate) async fn report_to_all(node: Arc<Node>, namenodes: Arc<Namenodes>, tasks: Tasks, stop: CancellationToken) {
    let mut members = namenodes.members();
    let mut reporters = JoinSet::new();
    let mut reported: BTreeMap<NodeAddress, CancellationToken> = BTreeMap::new();
    loop {
        let known = members.borrow_and_update().clone();
        let contacts = namenodes.contacts(&known);
        reported.retain(|address, reporter| {
            let stays = contacts.contains(address);
            if !stays {
                info!(namenode = %address, "namenode is no longer a member");
                reporter.cancel();
            }
            stays
        });
        for address in contacts {
            reported.entry(address.clone()).or_insert_with(|| {
                let own = stop.child_token();
                let stops = (own.clone(), stop.clone());
                reporters.spawn(report(Arc::clone(&node), address, tasks.clone(), Arc::clone(&namenodes), stops));
                own
            });
        }
        tokio::select! {
            () = stop.cancelled() => break,
            changed = members.changed() => changed.expect("the sender is held by `namenodes`"),
        }
        let known = members.borrow().clone();
        namenodes::record(node.volumes.values(), &known).await;
    }
    while reporters.join_next().await.is_some() {}
}

/// Tells one namenode how this node is doing, until `stop`. `node_stop` is cancelled when the whole node stops.
async fn report(
    node: Arc<Node>,
    namenode: NodeAddress,
    tasks: Tasks,
    namenodes: Arc<Namenodes>,
    (stop, node_stop): (CancellationToken, CancellationToken),
) {
    let endpoint = Endpoint::from_shared(format!("http://{namenode}")).expect("an address makes a URL");
    let endpoint = endpoint.connect_timeout(CONNECT_DEADLINE).timeout(CALL_DEADLINE).tcp_nodelay(true);
    let channel = namenodes.channel(&endpoint);
    let mut reporter = Reporter {
        client: DatanodesClient::new(channel).max_decoding_message_size(proto::MAX_MESSAGE),
        node,
        namenode,
        tasks,
        namenodes,
        reachable: true,
        refused: None,
        leads: false,
        digests: Vec::new(),
        neighbor_checked: Instant::now(),
    };
    let mut news = reporter.node.news.subscribe();
    loop {
        news.mark_unchanged();
        let begun = Instant::now();
        let every = reporter.node.settings.heartbeat;
        let node = Arc::clone(&reporter.node);
        let interrupted = async {
            stop.cancelled().await;
            // The namenode could handle an abandoned heartbeat after the last one, and take the volumes for healthy again.
            if node.has_failed() {
                std::future::pending().await
            }
        };
        let every = tokio::select! {
            () = interrupted => break,
            () = reporter.beat() => if reporter.node.is_useful() { every } else { every.min(REGISTER_EVERY) },
        };
        tokio::select! {
            () = stop.cancelled() => break,
            () = sleep_until(next_beat(begun, every)) => {}
            changed = news.changed() => {
                changed.expect("the node holds the sender");
                sleep_until(begun + NEWS_PAUSE).await;
            }
        }
    }
    reporter.announce_stop(node_stop.is_cancelled()).await;
}

struct Reporter {
    client: DatanodesClient<Channel>,
    node: Arc<Node>,
    namenode: NodeAddress,
    tasks: Tasks,
    namenodes: Arc<Namenodes>,
    /// Whether the last call arrived: a change is logged, every failure is not.
    reachable: bool,
    /// Why this node was last refused: told once, too.
    refused: Option<String>,
    /// Whether it led when it last answered: what changed on the disks is told to the leader only.
    leads: bool,
    /// The storages whose digests it asked for.
    digests: Vec<StorageId>,
    neighbor_checked: Instant,
}

impl Reporter {
    /// Without this, a blocked port would go unnoticed for as long as no pipeline or copy uses it.
    fn check_neighbor(&mut self, address: &str) {
        if self.neighbor_checked.elapsed() >= NEIGHBOR_CHECK_INTERVAL
            && let Ok(address) = address.parse()
        {
            self.neighbor_checked = Instant::now();
            self.node.peers.check_reachability(address);
        }
    }

    /// Reports why this process ends. Without that it would count as alive for a while, and then as lost.
    async fn announce_stop(&mut self, node_stops: bool) {
        if self.node.has_failed() {
            self.node.set_reports(self.node.volumes.values().map(|volume| volume.report_failed()).collect());
            self.beat().await;
        } else if let Some(id) = self.node.id().filter(|_| node_stops && self.reachable) {
            let notice = v1::HeartbeatRequest { stopping: true, ..self.request(id, &self.node.news()) };
            // A namenode that misses it finds the node silent.
            let _ = timeout(NOTICE_DEADLINE, self.client.heartbeat(notice)).await;
        }
    }

    fn request(&mut self, id: NodeId, news: &HeartbeatContent) -> v1::HeartbeatRequest {
        let storages = self.node.reports().into_iter().map(storage_report).collect();
        v1::HeartbeatRequest {
            cluster: self.node.cluster.as_bytes().to_vec(),
            node: id.get(),
            storages,
            writers: self.node.writers(),
            results: news.results.clone(),
            bad: Vec::new(),
            transfer: self.node.address().to_string(),
            instance: self.node.instance,
            deltas: if self.leads { inventory::deltas(&self.node) } else { Vec::new() },
            digests: inventory::digests(&self.node, &std::mem::take(&mut self.digests)),
            pages: if self.leads { news.pages.clone() } else { Vec::new() },
            local: self.node.local.clone(),
            clock: wall_clock(),
            version: crate::VERSION.to_owned(),
            level: ClusterLevel::HIGHEST.get(),
            volumes: self.node.volume_details(),
            unreachable: unreachable(&self.node),
            reads: Some(self.node.client_reads.wire()),
            writes: Some(self.node.client_writes.wire()),
            stopping: false,
            suspects: news.suspects.clone(),
            interval_ms: u64::try_from(self.node.settings.heartbeat.as_millis()).unwrap_or(u64::MAX),
        }
    }

    async fn beat(&mut self) {
        let Some(id) = self.node.id() else {
            return self.register().await;
        };
        let news = self.node.news();
        let request = self.request(id, &news);
        let answered = self.client.heartbeat(request).await;
        let told = self.leads;
        self.leads = false;
        let Some(reply) = self.arrived(answered) else { return };
        if let Some(error) = &reply.error {
            self.node.metrics.heartbeat(Some(error.typed_code()));
            warn!(namenode = %self.namenode, code = %error.typed_code(), reason = error.message, "heartbeat refused");
            self.node.note_refusal(&error.message);
            return;
        }
        self.node.metrics.heartbeat(None);
        let term = Term::new(reply.term);
        if !reply.leader {
            return self.hear_follower(&reply.namenodes);
        }
        if !self.node.is_current(term) {
            return;
        }
        if reply.unknown {
            return self.register().await;
        }
        self.namenodes.learn_from_leader(&reply.namenodes);
        self.leads = true;
        self.node.hear_leader();
        self.node.metrics.cluster_level.set(i64::from(ClusterLevel::reported(reply.level).get()));
        if self.node.settings.containers && ClusterLevel::reported(reply.level) >= CONTAINERS_SINCE {
            self.node.volumes.values().for_each(|volume| volume.allow_containers());
        }
        if ClusterLevel::reported(reply.level) >= ZEROS_AHEAD_SINCE {
            self.node.volumes.values().for_each(|volume| volume.allow_zeros_ahead());
        }
        self.node.tokens.hear(id, &reply);
        self.check_neighbor(&reply.neighbor);
        if told {
            self.node.heard(&news);
        }
        inventory::heard(&self.node, &reply.heard);
        self.digests = inventory::wanted_digests(&reply.want_digests);
        inventory::read_pages(&self.node, &reply.want_pages);
        for task in reply.tasks {
            match task.kind {
                Some(v1::task::Kind::Scrub(scrub)) => self.scrub(scrub),
                kind => {
                    if !self.tasks.add(term, v1::Task { kind }) {
                        self.node.metrics.dropped_tasks.inc();
                    }
                }
            }
        }
        // A leader that has started later than this process cannot know that its rack or name has changed.
        if !self.node.is_registered() {
            self.register().await;
        }
    }

    /// A follower may be behind, or removed: it counts only while no leader answers.
    fn hear_follower(&self, namenodes: &[String]) {
        if self.node.leader_silence() > self.node.settings.heartbeat * LEADER_SILENCE {
            self.namenodes.learn_from_follower(namenodes);
        }
    }

    /// Nothing to wait for: the pass goes on by itself, and how far it is comes with every heartbeat.
    fn scrub(&self, scrub: v1::Scrub) {
        if scrub.cancel {
            return self.node.volumes.values().for_each(|volume| volume.cancel_scrub(scrub.pass));
        }
        info!(pass = scrub.pass, "full scrub requested");
        self.node.volumes.values().for_each(|volume| volume.scrub_now(scrub.pass));
        let task = Some(v1::Task { kind: Some(v1::task::Kind::Scrub(scrub)) });
        self.node.add_result(v1::TaskResult { task, ..v1::TaskResult::default() });
    }

    async fn register(&mut self) {
        let node = &self.node;
        let request = v1::RegisterRequest {
            cluster: node.cluster.as_bytes().to_vec(),
            node: node.id().map_or(0, NodeId::get),
            host: node.settings.host_name(),
            transfer: node.address().to_string(),
            rack: node.settings.rack.trim().to_owned(),
            storages: node.volumes.keys().map(|storage| storage.as_bytes().to_vec()).collect(),
        };
        let answered = self.client.register(request).await;
        let Some(reply) = self.arrived(answered) else { return };
        match reply.result {
            Some(v1::register_reply::Result::Node(id)) if id > 0 => {
                self.namenodes.learn_from_leader(&reply.namenodes);
                self.node.metrics.heartbeat(None);
                self.node.hear_leader();
                self.node.note_registered();
                self.refused = None;
                self.registered(NodeId::new(id)).await;
            }
            Some(v1::register_reply::Result::Error(refused)) if may_pass(refused.typed_code()) => {
                self.hear_follower(&reply.namenodes);
                // While another process has this identity, it is refused as long as that one runs.
                if refused.typed_code() == Code::Busy && self.refused.as_ref() != Some(&refused.message) {
                    warn!(namenode = %self.namenode, reason = refused.message, "registration not accepted yet");
                    self.node.note_refusal(&refused.message);
                    self.refused = Some(refused.message);
                } else {
                    debug!(namenode = %self.namenode, reason = refused.message, "not registered yet");
                }
            }
            Some(v1::register_reply::Result::Error(refused)) if self.refused.as_ref() != Some(&refused.message) => {
                error!(
                    namenode = %self.namenode, code = %refused.typed_code(), reason = refused.message,
                    "registration refused"
                );
                self.node.note_refusal(&refused.message);
                self.refused = Some(refused.message);
            }
            Some(v1::register_reply::Result::Error(_)) => {}
            Some(v1::register_reply::Result::Node(_)) | None => {
                warn!(namenode = %self.namenode, "invalid registration reply");
            }
        }
    }

    async fn registered(&self, id: NodeId) {
        if self.node.id() == Some(id) {
            return;
        }
        info!(node = %id, "registered");
        for volume in self.node.volumes.values() {
            let on = Arc::clone(volume);
            let noted = volume.disk.run(move || note_node(&on, id)).await;
            if let Ok(Err(error)) = noted {
                volume.fail(&format!("recording the node id: {error}"));
            }
        }
        self.node.set_id(id);
    }

    fn arrived<T>(&mut self, answered: Result<tonic::Response<T>, tonic::Status>) -> Option<T> {
        let now = answered.is_ok();
        if let Err(status) = &answered {
            self.node.note_call_error(format!("{}: {}", self.namenode, status.message()));
            self.node.metrics.heartbeat(Some(Code::Io));
        }
        match (&answered, self.reachable) {
            (Err(status), true) => info!(namenode = %self.namenode, reason = %status, "namenode unreachable"),
            (Err(status), false) => debug!(namenode = %self.namenode, reason = %status, "namenode still unreachable"),
            (Ok(_), false) => info!(namenode = %self.namenode, "namenode reachable again"),
            (Ok(_), true) => {}
        }
        self.reachable = now;
        answered.ok().map(tonic::Response::into_inner)
    }
}

fn unreachable(node: &Node) -> Vec<v1::UnreachablePeer> {
    let peer = |(address, reason): (SocketAddr, String)| v1::UnreachablePeer { address: address.to_string(), reason };
    node.peers.unreachable().into_iter().map(peer).collect()
}

/// Nanoseconds since 1970.
fn wall_clock() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
}

/// Refusals that are over once there is a leader with time.
fn may_pass(code: Code) -> bool {
    code.kind() == ErrorKind::Retry
}

fn note_node(volume: &Volume, id: NodeId) -> std::io::Result<()> {
    if volume.has_failed() { Ok(()) } else { identity::record_node(&volume.root, id) }
}

fn storage_report(report: Report) -> v1::StorageReport {
    let Report { storage, capacity, used, free, replicas, failed, scrub, .. } = report;
    let storage = storage.as_bytes().to_vec();
    // Zero says that there is nothing to check.
    let age = u64::try_from(scrub.oldest_unverified.as_millis()).unwrap_or(u64::MAX);
    let oldest_unverified_ms = if scrub.oldest_unverified.is_zero() { 0 } else { age.max(1) };
    let scrub =
        scrub.asked.map(|Pass { pass, checked, bytes, bad, ended }| v1::ScrubPass { pass, checked, bytes, bad, ended });
    v1::StorageReport { storage, capacity, used, free, replicas, failed, oldest_unverified_ms, scrub }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_beats_of_a_process_fall_on_the_same_moments() {
        let begun = Instant::now();
        let every = Duration::from_secs(1);
        let next = next_beat(begun, every);
        assert!(next > begun && next <= begun + every);
        for millis in [1, 400, 999] {
            assert_eq!(next_beat(next + Duration::from_millis(millis), every), next + every);
        }
        assert_eq!(next_beat(next, every), next + every);
    }
}
