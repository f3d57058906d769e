//! The transport for Raft messages: one stream in each direction per pair of members, reconnected when it breaks.

use std::sync::Arc;
use std::time::{Duration, Instant};

use proto::v1;
use proto::v1::raft_client::RaftClient;
use proto::v1::raft_server;
use tls::NodeAddress;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Endpoint;
use tonic::{Code, Request, Response, Status, Streaming};
use tracing::{debug, info, warn};
use types::{ClusterLevel, DiskId};

use super::{CONNECTION_WINDOW, STREAM_WINDOW, ServiceContext};
use crate::clock::{ClockSource, system_time};
use crate::member::roster::{MemberDefects, PeerHello, PeerRefusal, ProgramVersion};
use crate::rpc::hello::hello;
use crate::state::raft::{NewPeerQueues, PeerQueue};

/// The maximum size of a batch, which a single large entry may fill. Programs below cluster level 5 could write entries of any
/// size, and nothing commits until those are replicated. Beyond this limit, no member could decode them.
pub(super) const MAX_BATCH: usize = namespace::log::MAX_ENTRY;
/// The limits on the number of messages and on the bytes that are joined in one batch.
const BATCH_MESSAGES: usize = 64;
const BATCH_BYTES: usize = 2 << 20;
/// The delay between connection attempts. It is shorter than an election, so it adds little to a failover.
const RECONNECT_DELAY: Duration = Duration::from_millis(100);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The delay between retries while the raft thread's inbox is full.
const BACK_OFF: Duration = Duration::from_millis(1);

/// Starts a sender task for each member as soon as the outbox has a message for it.
pub(super) async fn connect(service: Arc<ServiceContext>, mut new_queues: NewPeerQueues) {
    let stop = service.lifetime.stop.clone();
    loop {
        let (node, queue) = tokio::select! {
            () = stop.cancelled() => return,
            new_queue = new_queues.recv() => match new_queue {
                Some(new_queue) => new_queue,
                None => return,
            },
        };
        service.lifetime.tasks.spawn(PeerSender { service: service.clone(), node, queue, attempts: 0 }.run());
    }
}

/// The task that sends Raft messages to one member.
struct PeerSender {
    service: Arc<ServiceContext>,
    node: u64,
    queue: PeerQueue,
    /// The number of failed attempts since the last connection. It selects the address to try next.
    attempts: usize,
}

/// The reason why a connection to a member failed or ended.
#[derive(Debug, thiserror::Error)]
enum PeerLinkError {
    #[error("its address is unknown")]
    NoAddress,
    #[error("{}", crate::rpc::error_chain(.0))]
    Transport(#[from] tonic::transport::Error),
    #[error("{}", .0.message())]
    Status(Box<Status>),
    #[error("the stream broke")]
    Stream,
}

impl PeerSender {
    async fn run(mut self) {
        let stop = self.service.lifetime.stop.clone();
        let mut was_connected = true;
        while self.service.member.roster.is_known(self.node) {
            let candidates = self.service.member.roster.addresses(self.node);
            let address = candidates.get(self.attempts % candidates.len().max(1));
            let result = tokio::select! {
                () = stop.cancelled() => return,
                result = self.send_messages(address) => result,
            };
            if self.service.lifetime.failures.is_stopping() {
                return;
            }
            let address = address.map(ToString::to_string);
            match &result {
                Err(PeerLinkError::Status(status)) if status.code() == Code::FailedPrecondition => {
                    self.service.member.quarantine.enter(status.message());
                    return;
                }
                Err(error) if was_connected => info!(node = self.node, address, %error, "member unreachable"),
                Err(error) => debug!(node = self.node, address, %error, "member unreachable"),
                Ok(()) => info!(node = self.node, "stream to a member closed"),
            }
            was_connected = result.is_ok();
            self.attempts = if was_connected { 0 } else { self.attempts.wrapping_add(1) };
            // The queued messages are stale, and Raft resends what is still needed.
            self.queue.clear();
            self.service.state.raft.unreachable(self.node);
            tokio::select! {
                () = stop.cancelled() => return,
                () = tokio::time::sleep(RECONNECT_DELAY) => {}
            }
        }
        debug!(node = self.node, "node is no longer a member");
    }

    /// Connects, and sends queued messages until the connection breaks or this member stops.
    async fn send_messages(&mut self, address: Option<&NodeAddress>) -> Result<(), PeerLinkError> {
        let address = address.ok_or(PeerLinkError::NoAddress)?;
        let endpoint = Endpoint::from_shared(format!("http://{address}"))?
            .tcp_nodelay(true)
            .connect_timeout(CONNECT_TIMEOUT)
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .http2_keep_alive_interval(Duration::from_secs(5))
            .keep_alive_timeout(Duration::from_secs(5));
        let channel = self.service.member.connect(&endpoint).await?;
        let (batches, stream) = mpsc::channel(4);
        let mut client = RaftClient::new(channel).max_encoding_message_size(MAX_BATCH);
        let call = client.send(ReceiverStream::new(stream));
        tokio::pin!(call);
        let link_error = |status: Status| PeerLinkError::Status(Box::new(status));
        let mut messages = Vec::new();
        let mut is_first = true;
        let _announcer = self.service.lifetime.failures.announcer();
        let service = self.service.clone();
        let node = self.node;
        let stop_reason = service.lifetime.failures.stop_reason();
        tokio::pin!(stop_reason);
        loop {
            tokio::select! {
                // The other side ends the call only when it stops or refuses.
                result = &mut call => return result.map(drop).map_err(link_error),
                reason = &mut stop_reason => {
                    let last_batch = v1::RaftBatch { stop_reason: reason, ..empty_batch(&service, node, std::mem::take(&mut is_first)) };
                    batches.send(last_batch).await.map_err(|_| PeerLinkError::Stream)?;
                    drop(batches);
                    // The peer replies once it has received every batch.
                    return call.await.map(drop).map_err(link_error);
                }
                count = self.queue.take(&mut messages, BATCH_MESSAGES) => {
                    if count == 0 {
                        return Ok(());
                    }
                }
            }
            for batch in self.pack_batches(&mut messages, &mut is_first) {
                tokio::select! {
                    result = &mut call => return result.map(drop).map_err(link_error),
                    result = batches.send(batch) => result.map_err(|_| PeerLinkError::Stream)?,
                }
            }
        }
    }

    fn pack_batches(&self, messages: &mut Vec<Vec<u8>>, is_first: &mut bool) -> Vec<v1::RaftBatch> {
        let mut batches: Vec<v1::RaftBatch> = Vec::new();
        let mut bytes = 0;
        for message in messages.drain(..) {
            if batches.is_empty() || bytes + message.len() > BATCH_BYTES {
                batches.push(empty_batch(&self.service, self.node, std::mem::take(is_first)));
                bytes = 0;
            }
            bytes += message.len();
            batches.last_mut().expect("a batch was just pushed").messages.push(message);
        }
        batches
    }
}

/// Returns an empty batch for `node`. The first batch of a stream identifies the sender.
fn empty_batch(service: &ServiceContext, node: u64, is_first: bool) -> v1::RaftBatch {
    let MemberDefects { has_damaged_state, has_disputed_clock, missing_keys } = super::ranking::own_defects(service);
    v1::RaftBatch {
        cluster: if is_first { service.member.config.cluster.as_bytes().to_vec() } else { Vec::new() },
        from: service.member.config.settings.member.node,
        messages: Vec::new(),
        persisted: service.state.progress.persisted.get(),
        truncatable: service.state.progress.truncatable.get(),
        hello: is_first.then(|| hello(service, node)),
        stop_reason: String::new(),
        clock: system_time().nanos(),
        has_damaged_state,
        has_disputed_clock,
        missing_keys,
    }
}

/// The service that receives Raft messages and serves snapshot files.
pub(super) struct RaftService(pub(super) Arc<ServiceContext>);

#[tonic::async_trait]
impl raft_server::Raft for RaftService {
    type ReadSnapshotStream = ReceiverStream<Result<v1::SnapshotChunk, Status>>;

    async fn read_snapshot(
        &self,
        request: Request<v1::SnapshotRead>,
    ) -> Result<Response<Self::ReadSnapshotStream>, Status> {
        let mut request = request.into_inner();
        let hello = request.hello.take();
        let persisted = self.0.member.roster.persisted(request.from);
        let peer = self.parse_hello(&request.cluster, request.from, hello, persisted)?;
        self.admit(&peer)?;
        super::snapshots::read(&self.0, request).map(Response::new)
    }

    async fn prepare_keys(
        &self,
        request: Request<v1::PrepareKeysRequest>,
    ) -> Result<Response<v1::PrepareKeysReply>, Status> {
        Ok(Response::new(super::named_keys::prepare(&self.0, request.into_inner()).await))
    }

    async fn send(&self, request: Request<Streaming<v1::RaftBatch>>) -> Result<Response<v1::RaftClosed>, Status> {
        let mut batches = request.into_inner();
        let mut member = None;
        let result = self.receive(&mut batches, &mut member).await;
        if let Some(PeerHello { from, instance, .. }) = member {
            self.0.member.roster.record_disconnect(from, instance);
        }
        result
    }
}

impl RaftService {
    /// Decodes and validates the hello of a member.
    fn parse_hello(
        &self,
        cluster: &[u8],
        from: u64,
        hello: Option<v1::RaftHello>,
        persisted: u64,
    ) -> Result<PeerHello, Status> {
        let hello = hello.ok_or_else(|| Status::invalid_argument("the sender did not identify itself"))?;
        let disk = match <[u8; 16]>::try_from(hello.disk.as_slice()) {
            Ok(disk) => Some(DiskId::from_bytes(disk)),
            Err(_) if hello.disk.is_empty() => None,
            Err(_) => return Err(Status::invalid_argument("a disk id must have 16 bytes")),
        };
        let config = &self.0.member.config;
        let address = hello.address.parse().ok().filter(|address| config.check_address(address).is_ok());
        let cluster = cluster.to_vec();
        let to = hello.to;
        let instance = hello.instance;
        let version = hello.version[..hello.version.floor_char_boundary(crate::MAX_VERSION)].to_owned();
        let program = ProgramVersion { level: ClusterLevel::reported(hello.level), version };
        Ok(PeerHello { cluster, from, to, disk, instance, address, persisted, program })
    }

    fn admit(&self, peer: &PeerHello) -> Result<(), Status> {
        let now = Instant::now();
        self.0.member.roster.admit(peer, now).map_err(|refusal| {
            if refusal.is_final() {
                // Record the reason here, because the member can no longer announce it.
                self.0.member.roster.record_stop(peer.from, &refusal.to_string(), now);
            }
            refuse(peer, refusal)
        })
    }

    /// Forwards messages to the raft thread until the stream ends. Sets `member` to the sender on the first batch.
    async fn receive(
        &self,
        batches: &mut Streaming<v1::RaftBatch>,
        member: &mut Option<PeerHello>,
    ) -> Result<Response<v1::RaftClosed>, Status> {
        loop {
            let batch = tokio::select! {
                () = self.0.lifetime.stop.cancelled() => break,
                batch = batches.message() => batch?,
            };
            let Some(batch) = batch else { break };
            let from = match member {
                None => member.insert(self.parse_hello(&batch.cluster, batch.from, batch.hello, batch.persisted)?),
                Some(peer) if peer.from == batch.from => peer,
                Some(_) => return Err(Status::invalid_argument("the sender changed within a stream")),
            };
            from.persisted = batch.persisted;
            // Check every batch, because the member may have been removed since the last one.
            self.admit(from)?;
            self.0.datanodes.wall_clock.record(ClockSource::Member(from.from), batch.clock);
            let v1::RaftBatch { has_damaged_state, has_disputed_clock, missing_keys, .. } = batch;
            self.0
                .member
                .roster
                .record_defects(from.from, MemberDefects { has_damaged_state, has_disputed_clock, missing_keys });
            if !batch.stop_reason.is_empty() {
                info!(node = from.from, reason = batch.stop_reason, "member is stopping");
                self.0.member.roster.record_stop(from.from, &batch.stop_reason, Instant::now());
            }
            self.0.state.progress.truncatable.raise(batch.truncatable);
            let mut messages = batch.messages;
            while let Err(unsent_messages) = self.0.state.raft.messages(messages) {
                messages = unsent_messages;
                tokio::time::sleep(BACK_OFF).await;
            }
        }
        Ok(Response::new(v1::RaftClosed {}))
    }
}

fn refuse(peer: &PeerHello, refusal: PeerRefusal) -> Status {
    if matches!(refusal, PeerRefusal::Misdirected(_)) {
        debug!(from = peer.from, to = peer.to, "received a connection intended for another member");
    } else {
        warn!(from = peer.from, refused = %refusal, "member refused");
    }
    if refusal.is_final() {
        Status::failed_precondition(refusal.to_string())
    } else {
        Status::permission_denied(refusal.to_string())
    }
}
