//! The task that owns the stream: it waits for one event, applies it, and sends what can be sent.

use std::ops::RangeInclusive;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt as _;
use futures::future::BoxFuture;
use proto::v1;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, Sleep};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info};
use types::{ClusterId, ClusterLevel, SessionId};

use super::MetadataRequest;
use super::dial::{DialError, NamenodeSearch, NamenodeStream, dial};
use super::file_keys::FileKeyCache;
use super::operations::{LatestIndex, MemberFreshness, OperationTracker};
use super::user_shares::UserShares;
use crate::metadata::credentials::NamenodeConnector;
use crate::metadata::watching::ClientWatches;
use crate::model::attributes::Defaults;
use crate::model::config::Config;
use crate::model::error::Fault;
use crate::model::wire;

/// The maximum number of operations that the task holds. Further callers wait.
const MAX_OPERATIONS: usize = 4096;
/// The initial and the maximum time without a reply after which a stream is dropped. Each consecutive timeout doubles
/// it.
const REPLY_TIMEOUT: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(8));
/// The interval at which deadlines and retry delays are checked while operations are pending.
const SWEEP_INTERVAL: Duration = Duration::from_millis(20);
/// The maximum number of characters of the host name in a session's description.
const MAX_HOST_CHARS: usize = 48;

/// The properties of the cluster from the first handshake with a leader.
pub(super) struct ClusterHandshake {
    pub(super) cluster: ClusterId,
    pub(super) defaults: Defaults,
    pub(super) acts_for: Arc<[RangeInclusive<u32>]>,
    pub(super) level: u32,
}

enum NamenodeLink {
    Pause { until: Instant },
    Dialing { attempt: BoxFuture<'static, (String, Result<Box<NamenodeStream>, DialError>)> },
    Live(Box<NamenodeStream>),
}

#[expect(clippy::large_enum_variant, reason = "an event is never stored, and a box would cost each request")]
enum ConnectionEvent {
    Stop,
    Request(MetadataRequest),
    HandlesDropped,
    Redial,
    Dialed(String, Result<Box<NamenodeStream>, DialError>),
    Replies(Result<Option<v1::ReplyBatch>, tonic::Status>),
    Writable,
    Sweep,
    KeepAlive,
}

/// The channels that only the connection to the leader updates.
pub(super) struct LeaderChannels {
    pub(super) leader_sender: watch::Sender<Option<String>>,
    pub(super) session_sender: watch::Sender<Option<SessionId>>,
    pub(super) handshake_sender: Option<oneshot::Sender<Result<ClusterHandshake, Fault>>>,
    pub(super) watching: Arc<ClientWatches>,
    pub(super) shares: Arc<UserShares>,
    pub(super) file_keys: Arc<FileKeyCache>,
}

/// The task that keeps a stream to a namenode and sends operations on it.
pub(super) struct NamenodeConnection {
    config: Config,
    connector: NamenodeConnector,
    requests: mpsc::Receiver<MetadataRequest>,
    /// The channels of a connection to the leader; `None` for a connection that sends only queries, to any member.
    leader_channels: Option<LeaderChannels>,
    stop: CancellationToken,
    started_at: Instant,
    operations: OperationTracker,

    link: NamenodeLink,
    search: NamenodeSearch,
    cluster: Vec<u8>,
    reply_timeout: Duration,
    /// The time since which a reply has been outstanding.
    awaiting_since: Option<Instant>,
    /// Stays registered between operations, because each new earliest timer costs the runtime a system call.
    sweep_timer: Pin<Box<Sleep>>,
    session_timeout: Duration,
    next_keep_alive_at: Option<Instant>,
}

impl NamenodeConnection {
    pub(super) fn new(
        (config, connector): (Config, NamenodeConnector),
        requests: mpsc::Receiver<MetadataRequest>,
        leader_channels: Option<LeaderChannels>,
        stop: CancellationToken,
        latest_index: Arc<LatestIndex>,
    ) -> Self {
        let now = Instant::now();
        let addresses = config.namenodes.clone();
        addresses.iter().for_each(|address| tls::resolver::prefetch(address));
        let operations = OperationTracker::new(latest_index);
        let operations = if leader_channels.is_some() { operations } else { operations.without_key_timeout() };
        Self {
            search: if leader_channels.is_some() {
                NamenodeSearch::new(addresses)
            } else {
                NamenodeSearch::with_random_start(addresses)
            },
            config,
            connector,
            requests,
            leader_channels,
            stop,
            started_at: now,
            operations,
            link: NamenodeLink::Pause { until: now },
            cluster: Vec::new(),
            reply_timeout: REPLY_TIMEOUT.0,
            awaiting_since: None,
            sweep_timer: Box::pin(tokio::time::sleep_until(now)),
            session_timeout: Duration::from_secs(60),
            next_keep_alive_at: None,
        }
    }

    /// Restricts the connection to members of `cluster`.
    pub(super) fn with_cluster(mut self, cluster: ClusterId) -> Self {
        self.cluster = cluster.as_bytes().to_vec();
        self
    }

    fn is_connecting(&self) -> bool {
        self.leader_channels.as_ref().is_some_and(|leader_channels| leader_channels.handshake_sender.is_some())
    }

    pub(super) async fn run(mut self) {
        loop {
            match self.next_event().await {
                ConnectionEvent::Stop => return self.operations.fail_all(),
                // The last handle was dropped, so no caller is waiting.
                ConnectionEvent::HandlesDropped => return,
                ConnectionEvent::Request(request) => self.take(request),
                ConnectionEvent::Redial => self.redial(),
                ConnectionEvent::Dialed(address, Ok(stream)) => self.handle_connected(address, stream),
                ConnectionEvent::Dialed(address, Err(error)) => self.handle_dial_error(&address, error),
                ConnectionEvent::Replies(Ok(Some(batch))) => self.handle_replies(batch),
                ConnectionEvent::Replies(Ok(None)) => self.handle_stream_failure("closed the stream".to_owned()),
                ConnectionEvent::Replies(Err(status)) => {
                    self.handle_stream_failure(format!("aborted the stream: {}", status.message()))
                }
                ConnectionEvent::Writable => {}
                ConnectionEvent::Sweep => self.sweep(),
                ConnectionEvent::KeepAlive => self.keep_alive(),
            }
            self.send();
            if let Some(leader_channels) = &self.leader_channels {
                let session = self.operations.session();
                leader_channels
                    .session_sender
                    .send_if_modified(|current| std::mem::replace(current, session) != session);
            }
        }
    }

    async fn next_event(&mut self) -> ConnectionEvent {
        let needs_sweep = self.operations.len() > 0 || self.awaiting_since.is_some() || self.is_connecting();
        let has_capacity = self.operations.len() < MAX_OPERATIONS;
        let has_sendable = self.operations.has_sendable();
        let next_keep_alive_at = self.next_keep_alive_at;
        let sender = match &self.link {
            NamenodeLink::Live(stream) if has_sendable => Some(stream.to.clone()),
            NamenodeLink::Live(_) | NamenodeLink::Pause { .. } | NamenodeLink::Dialing { .. } => None,
        };
        let link = async {
            match &mut self.link {
                NamenodeLink::Pause { until } => {
                    tokio::time::sleep_until(*until).await;
                    ConnectionEvent::Redial
                }
                NamenodeLink::Dialing { attempt } => {
                    let (address, outcome) = attempt.await;
                    ConnectionEvent::Dialed(address, outcome)
                }
                NamenodeLink::Live(stream) => ConnectionEvent::Replies(stream.from.try_next().await),
            }
        };
        tokio::select! {
            () = self.stop.cancelled() => ConnectionEvent::Stop,
            event = link => event,
            request = self.requests.recv(), if has_capacity => request.map_or(ConnectionEvent::HandlesDropped, ConnectionEvent::Request),
            // After `send`, something sendable is left only if the channel to the socket was full.
            _ = async { sender.as_ref().expect("checked by the guard").reserve().await.map(drop) },
                if sender.is_some() => ConnectionEvent::Writable,
            () = async { tokio::time::sleep_until(next_keep_alive_at.expect("checked by the guard")).await },
                if next_keep_alive_at.is_some() => ConnectionEvent::KeepAlive,
            () = &mut self.sweep_timer, if needs_sweep => ConnectionEvent::Sweep,
        }
    }

    /// Queues `request` and all further requests that are ready, up to the limit.
    fn take(&mut self, request: MetadataRequest) {
        let now = Instant::now();
        self.operations.queue(request, now);
        while self.operations.len() < MAX_OPERATIONS {
            match self.requests.try_recv() {
                Ok(request) => self.operations.queue(request, now),
                Err(_) => break,
            }
        }
    }

    fn redial(&mut self) {
        let address = self.search.address(Instant::now());
        let session = self.operations.session().map_or(0, SessionId::get);
        let principal = Some(wire::principal(&self.config.user));
        let cluster = self.cluster.clone();
        let reads_only = self.leader_channels.is_none();
        let level = ClusterLevel::HIGHEST.get();
        let hello = v1::Hello { protocol: proto::PROTOCOL, cluster, session, principal, reads_only, level };
        debug!(%address, reads_only, "looking for a namenode");
        let dial_timeout = self.search.dial_timeout(&address, self.config.connect_timeout);
        let attempt = Box::pin(dial(self.connector.clone(), address, hello, dial_timeout));
        self.link = NamenodeLink::Dialing { attempt };
    }

    fn handle_dial_error(&mut self, address: &str, error: DialError) {
        let now = Instant::now();
        match error {
            DialError::NotLeader { .. } if self.leader_channels.is_none() => {
                self.search.failed(address, "reports no leader".to_owned(), now);
            }
            DialError::NotLeader { leader } => self.search.not_leader(address, &leader, now),
            DialError::WrongServer(reason) => {
                self.search.record_rejection(address, reason, now);
                self.fail_if_rejected();
            }
            DialError::KeyMismatch(reason) => {
                self.search.key_mismatch(address, reason, now);
                self.fail_if_rejected();
            }
            DialError::Revoked(reason) => {
                self.search.revoked(address, reason, now);
                self.fail_if_rejected();
            }
            DialError::Failed(reason) => {
                debug!(%address, %reason, "cannot use namenode");
                self.search.failed(address, reason, now);
            }
        }
        self.link = NamenodeLink::Pause { until: now + self.search.pause() };
    }

    /// Fails all waiting callers if every namenode has rejected this client permanently.
    fn fail_if_rejected(&mut self) {
        if !self.search.is_rejected_by_all() {
            return;
        }
        let reason = self.search.summary();
        match self.leader_channels.as_mut().and_then(|leader_channels| leader_channels.handshake_sender.take()) {
            Some(handshake_sender) => drop(handshake_sender.send(Err(Fault::Configuration(reason)))),
            None => self.operations.refuse_all(&reason),
        }
    }

    fn handle_connected(&mut self, address: String, stream: Box<NamenodeStream>) {
        let welcome = match decode_welcome(&address, &stream.welcome) {
            Ok(handshake) => handshake,
            Err(fault) => return self.handle_dial_error(&address, DialError::Failed(fault.to_string())),
        };
        if !self.cluster.is_empty() && stream.welcome.cluster != self.cluster {
            return self.handle_dial_error(&address, DialError::Failed("belongs to another cluster".to_owned()));
        }
        self.cluster.clone_from(&stream.welcome.cluster);
        self.session_timeout = welcome.defaults.session_timeout;
        if let Some(leader_channels) = &mut self.leader_channels {
            info!(%address, term = stream.welcome.term, "connected to the leader");
            leader_channels.file_keys.record_welcome(&stream.welcome);
            if let Some(handshake_sender) = leader_channels.handshake_sender.take() {
                handshake_sender.send(Ok(welcome)).ok();
            }
            leader_channels.leader_sender.send_replace(Some(address));
            leader_channels.watching.stream_began();
        } else {
            info!(%address, "connected to a namenode, for reads");
        }
        self.link = NamenodeLink::Live(stream);
        self.awaiting_since = None;
        // Renew the session at the new leader immediately.
        self.next_keep_alive_at = self.operations.session().map(|_| Instant::now());
    }

    /// Drops a failed stream and schedules the next connection attempt.
    fn handle_stream_failure(&mut self, reason: String) {
        let now = Instant::now();
        if let NamenodeLink::Live(stream) = &self.link {
            let address = stream.address.clone();
            info!(%address, %reason, reads_only = self.leader_channels.is_none(), "lost the connection to a namenode");
            self.search.failed(&address, reason, now);
        }
        self.drop_stream(now);
    }

    /// Drops the stream to a member that is no longer the leader. `leader` is the address of its successor, or empty.
    fn redirect(&mut self, leader: &str) {
        let now = Instant::now();
        if let NamenodeLink::Live(stream) = &self.link {
            let address = stream.address.clone();
            info!(%address, %leader, "the namenode is no longer the leader");
            self.search.not_leader(&address, leader, now);
        }
        self.drop_stream(now);
    }

    fn drop_stream(&mut self, now: Instant) {
        self.awaiting_since = None;
        self.operations.stream_lost();
        if let Some(leader_channels) = &self.leader_channels {
            leader_channels.leader_sender.send_replace(None);
            leader_channels.watching.invalidate_all();
        }
        self.link = NamenodeLink::Pause { until: now + self.search.pause() };
    }

    fn send(&mut self) {
        while self.operations.has_sendable() {
            let NamenodeLink::Live(stream) = &self.link else { return };
            // A closed channel is handled when the reply stream ends.
            let Ok(permit) = stream.to.try_reserve() else { return };
            let host = &self.config.host;
            let describe =
                || format!("{} pid {}", host.chars().take(MAX_HOST_CHARS).collect::<String>(), std::process::id());
            let ops = self.operations.batch(describe);
            if ops.is_empty() {
                continue;
            }
            if self.operations.awaits_reply() {
                self.awaiting_since.get_or_insert_with(Instant::now);
            }
            permit.send(v1::OpBatch { hello: None, ops });
        }
    }

    fn keep_alive(&mut self) {
        self.next_keep_alive_at = Some(Instant::now() + self.session_timeout / 4);
        let NamenodeLink::Live(stream) = &self.link else { return };
        // If the channel is full, the queued operations keep the session alive.
        let Ok(permit) = stream.to.try_reserve() else { return };
        let Some(op) = self.operations.keep_alive() else {
            self.next_keep_alive_at = None;
            return;
        };
        self.awaiting_since.get_or_insert_with(Instant::now);
        permit.send(v1::OpBatch { hello: None, ops: vec![op] });
    }

    fn handle_replies(&mut self, batch: v1::ReplyBatch) {
        let now = Instant::now();
        let mut is_behind = false;
        if let Some(leader_channels) = &self.leader_channels {
            leader_channels.watching.set_probe_interval(batch.probe_interval_ms);
            leader_channels.shares.set_command_window(batch.command_window);
            batch.changes.into_iter().for_each(|changes| leader_channels.watching.handle_changes(changes));
        }
        for reply in batch.replies {
            match self.operations.reply(reply, now) {
                MemberFreshness::Current => {
                    self.search.succeeded();
                    self.reply_timeout = REPLY_TIMEOUT.0;
                }
                MemberFreshness::Behind => is_behind = true,
            }
        }
        if self.operations.session().is_some() {
            self.next_keep_alive_at.get_or_insert(now + self.session_timeout / 4);
        }
        match batch.not_leader {
            Some(_) if self.leader_channels.is_none() => self.handle_stream_failure("stops".to_owned()),
            None if is_behind && self.leader_channels.is_none() => {
                self.handle_stream_failure("cannot answer reads now".to_owned())
            }
            Some(not_leader) => self.redirect(&not_leader.leader),
            None if is_behind => self.redirect(""),
            None => self.awaiting_since = self.operations.awaits_reply().then_some(now),
        }
    }

    fn sweep(&mut self) {
        let now = Instant::now();
        self.sweep_timer.as_mut().reset(now + SWEEP_INTERVAL);
        let search = &self.search;
        self.operations.sweep(now, || search.summary());
        if now.duration_since(self.started_at) >= self.config.op_timeout
            && let Some(handshake_sender) =
                self.leader_channels.as_mut().and_then(|leader_channels| leader_channels.handshake_sender.take())
        {
            let reason = self.search.summary();
            handshake_sender.send(Err(Fault::NoAnswer { after: self.config.op_timeout, reason })).ok();
        }
        if self.awaiting_since.is_some_and(|since| now.duration_since(since) > self.reply_timeout) {
            self.reply_timeout = (self.reply_timeout * 2).min(REPLY_TIMEOUT.1);
            self.handle_stream_failure("does not respond".to_owned());
        }
    }
}

fn decode_welcome(address: &str, welcome: &v1::Welcome) -> Result<ClusterHandshake, Fault> {
    let cluster = proto::cluster_id(&welcome.cluster, "Welcome.cluster")?;
    let defaults = welcome.defaults.clone().ok_or_else(|| Fault::Protocol {
        peer: address.to_owned(),
        problem: "its handshake reply has no defaults".to_owned(),
    })?;
    let acts_for = welcome.acts_for.iter().map(|range| range.first..=range.last).collect();
    Ok(ClusterHandshake { cluster, defaults: wire::defaults(defaults)?, acts_for, level: welcome.level })
}
