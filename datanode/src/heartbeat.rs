//! Sends heartbeats to the namenodes and dispatches the orders in the leader's replies.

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
use crate::namenodes::{self, KnownNamenodes};
use crate::node::{HeartbeatContent, NodeContext};
use crate::store::{ScrubPassProgress, Volume, VolumeReport};
use crate::tasks::TaskSenders;
use crate::volume_monitor::VolumeMonitor;

const CONTAINERS_SINCE: ClusterLevel = ClusterLevel::new(2);
const ZEROS_AHEAD_SINCE: ClusterLevel = ClusterLevel::new(3);
const CONNECT_DEADLINE: Duration = Duration::from_secs(2);
const CALL_DEADLINE: Duration = Duration::from_secs(5);
const NEIGHBOR_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The longest heartbeat interval while the node lacks its id or its token keys. It cannot serve without both.
const REGISTER_INTERVAL: Duration = Duration::from_millis(250);
/// The shortest interval between two heartbeats, so that a burst of events, such as a thousand deletions, is batched.
const MIN_INTERVAL: Duration = Duration::from_millis(20);
/// The number of heartbeat intervals without a leader after which the member lists of followers are accepted.
const LEADER_TIMEOUT_INTERVALS: u32 = 3;
/// The time that a stopping process waits for each namenode to receive its stop notice.
const NOTICE_DEADLINE: Duration = Duration::from_secs(1);

/// Probes the volumes once per heartbeat interval, until `stop` is cancelled.
pub(crate) async fn probe(node: Arc<NodeContext>, mut monitor: VolumeMonitor, stop: CancellationToken) {
    loop {
        let started = Instant::now();
        let reports = monitor.reports(&node).await;
        node.set_reports(reports);
        tokio::select! {
            () = stop.cancelled() => return,
            () = sleep_until(next_tick(started, node.settings.heartbeat)) => {}
        }
    }
}

/// Returns the first tick after `started`. All probes and heartbeats of the process share these ticks, because one
/// wakeup costs less CPU than one for each.
fn next_tick(started: Instant, interval: Duration) -> Instant {
    static FIRST: OnceLock<Instant> = OnceLock::new();
    let elapsed = started.saturating_duration_since(*FIRST.get_or_init(|| started));
    let phase_nanos = elapsed.as_nanos() % interval.as_nanos().max(1);
    started + interval.saturating_sub(Duration::from_nanos(u64::try_from(phase_nanos).unwrap_or_default()))
}

/// Reports to all namenodes that are configured or members, until `stop`.
pub(crate) async fn report_to_all(
    node: Arc<NodeContext>,
    namenodes: Arc<KnownNamenodes>,
    tasks: TaskSenders,
    stop: CancellationToken,
) {
    let mut members = namenodes.members();
    let mut reporters = JoinSet::new();
    let mut stop_tokens: BTreeMap<NodeAddress, CancellationToken> = BTreeMap::new();
    loop {
        let current_members = members.borrow_and_update().clone();
        let contacts = namenodes.contacts(&current_members);
        stop_tokens.retain(|address, reporter| {
            let is_contact = contacts.contains(address);
            if !is_contact {
                info!(namenode = %address, "namenode is no longer a member");
                reporter.cancel();
            }
            is_contact
        });
        for address in contacts {
            stop_tokens.entry(address.clone()).or_insert_with(|| {
                let reporter_stop = stop.child_token();
                let stops = (reporter_stop.clone(), stop.clone());
                reporters.spawn(run_heartbeats(
                    Arc::clone(&node),
                    address,
                    tasks.clone(),
                    Arc::clone(&namenodes),
                    stops,
                ));
                reporter_stop
            });
        }
        tokio::select! {
            () = stop.cancelled() => break,
            result = members.changed() => result.expect("the sender is held by `namenodes`"),
        }
        let current_members = members.borrow().clone();
        namenodes::record(node.volumes.values(), &current_members).await;
    }
    while reporters.join_next().await.is_some() {}
}

/// Sends heartbeats to one namenode until `stop` is cancelled. `node_stop` is cancelled when the whole node stops.
async fn run_heartbeats(
    node: Arc<NodeContext>,
    namenode: NodeAddress,
    tasks: TaskSenders,
    namenodes: Arc<KnownNamenodes>,
    (stop, node_stop): (CancellationToken, CancellationToken),
) {
    let endpoint = Endpoint::from_shared(format!("http://{namenode}")).expect("the address is a valid URI authority");
    let endpoint = endpoint.connect_timeout(CONNECT_DEADLINE).timeout(CALL_DEADLINE).tcp_nodelay(true);
    let channel = namenodes.channel(&endpoint);
    let mut reporter = HeartbeatSender {
        client: DatanodesClient::new(channel).max_decoding_message_size(proto::MAX_MESSAGE),
        node,
        namenode,
        tasks,
        namenodes,
        reachable: true,
        last_refusal: None,
        is_leader: false,
        digests: Vec::new(),
        last_neighbor_check: Instant::now(),
    };
    let mut wakeups = reporter.node.heartbeat_trigger.subscribe();
    loop {
        wakeups.mark_unchanged();
        let started = Instant::now();
        let interval = reporter.node.settings.heartbeat;
        let node = Arc::clone(&reporter.node);
        let interruption = async {
            stop.cancelled().await;
            // Let the call finish: the namenode could handle an abandoned heartbeat after the final one, and consider
            // the volumes healthy again.
            if node.has_failed() {
                std::future::pending().await
            }
        };
        let interval = tokio::select! {
            () = interruption => break,
            () = reporter.send_heartbeat() => if reporter.node.is_ready() { interval } else { interval.min(REGISTER_INTERVAL) },
        };
        tokio::select! {
            () = stop.cancelled() => break,
            () = sleep_until(next_tick(started, interval)) => {}
            result = wakeups.changed() => {
                result.expect("the node holds the sender");
                sleep_until(started + MIN_INTERVAL).await;
            }
        }
    }
    reporter.announce_stop(node_stop.is_cancelled()).await;
}

/// The state of the heartbeats to one namenode.
struct HeartbeatSender {
    client: DatanodesClient<Channel>,
    node: Arc<NodeContext>,
    namenode: NodeAddress,
    tasks: TaskSenders,
    namenodes: Arc<KnownNamenodes>,
    /// Whether the last call got a response. Only changes are logged above debug level.
    reachable: bool,
    /// The reason for the last refused registration, so that it is logged only once.
    last_refusal: Option<String>,
    /// Whether the namenode was the leader at its last reply. Only the leader is sent inventory changes.
    is_leader: bool,
    /// The storages whose digests the namenode has requested.
    digests: Vec<StorageId>,
    last_neighbor_check: Instant,
}

impl HeartbeatSender {
    /// Checks periodically that the neighbor is reachable. Otherwise a blocked port would go unnoticed until a pipeline
    /// or a copy uses it.
    fn check_neighbor(&mut self, address: &str) {
        if self.last_neighbor_check.elapsed() >= NEIGHBOR_CHECK_INTERVAL
            && let Ok(address) = address.parse()
        {
            self.last_neighbor_check = Instant::now();
            self.node.peers.check_reachability(address);
        }
    }

    /// Notifies the namenode that this process is stopping. Otherwise the node would count as alive until its
    /// heartbeats time out.
    async fn announce_stop(&mut self, node_stops: bool) {
        if self.node.has_failed() {
            self.node.set_reports(self.node.volumes.values().map(|volume| volume.report_failed()).collect());
            self.send_heartbeat().await;
        } else if let Some(id) = self.node.id().filter(|_| node_stops && self.reachable) {
            let notice =
                v1::HeartbeatRequest { stopping: true, ..self.build_request(id, &self.node.heartbeat_content()) };
            // A namenode that misses the notice detects the missing heartbeats later.
            let _ = timeout(NOTICE_DEADLINE, self.client.heartbeat(notice)).await;
        }
    }

    fn build_request(&mut self, id: NodeId, content: &HeartbeatContent) -> v1::HeartbeatRequest {
        let storages = self.node.reports().into_iter().map(storage_report).collect();
        v1::HeartbeatRequest {
            cluster: self.node.cluster.as_bytes().to_vec(),
            node: id.get(),
            storages,
            writers: self.node.writers(),
            results: content.results.clone(),
            bad: Vec::new(),
            transfer: self.node.address().to_string(),
            instance: self.node.instance,
            deltas: if self.is_leader { inventory::deltas(&self.node) } else { Vec::new() },
            digests: inventory::digests(&self.node, &std::mem::take(&mut self.digests)),
            pages: if self.is_leader { content.pages.clone() } else { Vec::new() },
            local: self.node.local.clone(),
            clock: wall_clock(),
            version: crate::VERSION.to_owned(),
            level: ClusterLevel::HIGHEST.get(),
            volumes: self.node.volume_details(),
            unreachable: unreachable_peers(&self.node),
            reads: Some(self.node.client_reads.to_wire(self.node.metrics.sent.get())),
            writes: Some(self.node.client_writes.to_wire(self.node.metrics.received.get())),
            stopping: false,
            busy_ms: self.node.budget.refusals.millis(std::time::Instant::now()),
            log_position: self.node.log_position.to_wire(),
            suspects: content.suspects.clone(),
            interval_ms: u64::try_from(self.node.settings.heartbeat.as_millis()).unwrap_or(u64::MAX),
        }
    }

    async fn send_heartbeat(&mut self) {
        let Some(id) = self.node.id() else {
            return self.register().await;
        };
        let content = self.node.heartbeat_content();
        let request = self.build_request(id, &content);
        let response = self.client.heartbeat(request).await;
        let sent_to_leader = self.is_leader;
        self.is_leader = false;
        let Some(reply) = self.handle_response(response) else { return };
        if let Some(error) = &reply.error {
            self.node.metrics.count_heartbeat(Some(error.typed_code()));
            warn!(namenode = %self.namenode, code = %error.typed_code(), reason = error.message, "heartbeat refused");
            self.node.record_refusal(&error.message);
            return;
        }
        self.node.metrics.count_heartbeat(None);
        let term = Term::new(reply.term);
        if !reply.leader {
            return self.handle_follower_members(&reply.namenodes);
        }
        if !self.node.is_current(term) {
            return;
        }
        if let Some(position) = reply.log_position {
            self.node.log_position.set(position);
        }
        if reply.unknown {
            return self.register().await;
        }
        self.namenodes.learn_from_leader(&reply.namenodes);
        self.is_leader = true;
        self.node.record_leader_reply();
        self.node.metrics.cluster_level.set(i64::from(ClusterLevel::reported(reply.level).get()));
        if self.node.settings.containers && ClusterLevel::reported(reply.level) >= CONTAINERS_SINCE {
            self.node.volumes.values().for_each(|volume| volume.allow_containers());
        }
        self.node.volumes.values().for_each(|volume| volume.set_cluster_level(ClusterLevel::reported(reply.level)));
        if ClusterLevel::reported(reply.level) >= ZEROS_AHEAD_SINCE {
            self.node.volumes.values().for_each(|volume| volume.allow_zeros_ahead());
        }
        self.node.tokens.update_keys(id, &reply);
        self.check_neighbor(&reply.neighbor);
        // Pages are sent only to a known leader, so nothing may be dropped after its first reply.
        if sent_to_leader {
            self.node.acknowledge(&content);
        }
        inventory::acknowledge(&self.node, &reply.heard);
        self.digests = inventory::requested_digests(&reply.want_digests);
        inventory::read_pages(&self.node, &reply.want_pages);
        for task in reply.tasks {
            match task.kind {
                Some(v1::task::Kind::Scrub(scrub)) => self.handle_scrub(scrub),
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

    /// Accepts a follower's member list only while no leader replies, because the follower may be lagging or removed.
    fn handle_follower_members(&self, namenodes: &[String]) {
        if self.node.time_since_leader_reply() > self.node.settings.heartbeat * LEADER_TIMEOUT_INTERVALS {
            self.namenodes.learn_from_follower(namenodes);
        }
    }

    /// Starts or cancels a scrub pass. A start succeeds at once: the pass runs in the background, and heartbeats report
    /// its progress.
    fn handle_scrub(&self, scrub: v1::Scrub) {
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
        let response = self.client.register(request).await;
        let Some(reply) = self.handle_response(response) else { return };
        match reply.result {
            Some(v1::register_reply::Result::Node(id)) if id > 0 => {
                self.namenodes.learn_from_leader(&reply.namenodes);
                self.node.metrics.count_heartbeat(None);
                self.node.record_leader_reply();
                self.node.mark_registered();
                self.last_refusal = None;
                self.store_node_id(NodeId::new(id)).await;
            }
            Some(v1::register_reply::Result::Error(refusal)) if is_transient(refusal.typed_code()) => {
                self.handle_follower_members(&reply.namenodes);
                // Registration is refused for as long as another process runs with this identity.
                if refusal.typed_code() == Code::Busy && self.last_refusal.as_ref() != Some(&refusal.message) {
                    warn!(namenode = %self.namenode, reason = refusal.message, "registration not accepted yet");
                    self.node.record_refusal(&refusal.message);
                    self.last_refusal = Some(refusal.message);
                } else {
                    debug!(namenode = %self.namenode, reason = refusal.message, "not registered yet");
                }
            }
            Some(v1::register_reply::Result::Error(refusal))
                if self.last_refusal.as_ref() != Some(&refusal.message) =>
            {
                error!(
                    namenode = %self.namenode, code = %refusal.typed_code(), reason = refusal.message,
                    "registration refused"
                );
                self.node.record_refusal(&refusal.message);
                self.last_refusal = Some(refusal.message);
            }
            Some(v1::register_reply::Result::Error(_)) => {}
            Some(v1::register_reply::Result::Node(_)) | None => {
                warn!(namenode = %self.namenode, "invalid registration reply");
            }
        }
    }

    async fn store_node_id(&self, id: NodeId) {
        if self.node.id() == Some(id) {
            return;
        }
        info!(node = %id, "registered");
        for volume in self.node.volumes.values() {
            let job_volume = Arc::clone(volume);
            let result = volume.disk.run(move || record_node_id(&job_volume, id)).await;
            if let Ok(Err(error)) = result {
                volume.fail(&format!("recording the node id: {error}"));
            }
        }
        self.node.set_id(id);
    }

    fn handle_response<T>(&mut self, response: Result<tonic::Response<T>, tonic::Status>) -> Option<T> {
        let is_reachable = response.is_ok();
        if let Err(status) = &response {
            self.node.record_call_error(format!("{}: {}", self.namenode, status.message()));
            self.node.metrics.count_heartbeat(Some(Code::Io));
        }
        match (&response, self.reachable) {
            (Err(status), true) => info!(namenode = %self.namenode, reason = %status, "namenode unreachable"),
            (Err(status), false) => debug!(namenode = %self.namenode, reason = %status, "namenode still unreachable"),
            (Ok(_), false) => info!(namenode = %self.namenode, "namenode reachable again"),
            (Ok(_), true) => {}
        }
        self.reachable = is_reachable;
        response.ok().map(tonic::Response::into_inner)
    }
}

fn unreachable_peers(node: &NodeContext) -> Vec<v1::UnreachablePeer> {
    let peer = |(address, reason): (SocketAddr, String)| v1::UnreachablePeer { address: address.to_string(), reason };
    node.peers.unreachable().into_iter().map(peer).collect()
}

/// Returns the system time in nanoseconds since the Unix epoch.
fn wall_clock() -> u64 {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since_epoch.as_nanos()).unwrap_or(u64::MAX)
}

/// Returns whether a refusal is temporary, as when the leader is missing or overloaded.
fn is_transient(code: Code) -> bool {
    code.kind() == ErrorKind::Retry
}

fn record_node_id(volume: &Volume, id: NodeId) -> std::io::Result<()> {
    if volume.has_failed() { Ok(()) } else { identity::record_node(&volume.root, id) }
}

fn storage_report(report: VolumeReport) -> v1::StorageReport {
    let VolumeReport { storage, capacity, used, free, replicas, failed, scrub, .. } = report;
    let storage = storage.as_bytes().to_vec();
    // Zero means that there is nothing to verify.
    let age = u64::try_from(scrub.oldest_unverified.as_millis()).unwrap_or(u64::MAX);
    let oldest_unverified_ms = if scrub.oldest_unverified.is_zero() { 0 } else { age.max(1) };
    let scrub = scrub.requested.map(|ScrubPassProgress { pass, checked, bytes, bad, ended }| v1::ScrubPass {
        pass,
        checked,
        bytes,
        bad,
        ended,
    });
    v1::StorageReport { storage, capacity, used, free, replicas, failed, oldest_unverified_ms, scrub }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heartbeats_are_aligned_to_common_ticks() {
        let started = Instant::now();
        let interval = Duration::from_secs(1);
        let next = next_tick(started, interval);
        assert!(next > started && next <= started + interval);
        for millis in [1, 400, 999] {
            assert_eq!(next_tick(next + Duration::from_millis(millis), interval), next + interval);
        }
        assert_eq!(next_tick(next, interval), next + interval);
    }
}
