//! Raft messages between members: one stream in each direction, made anew when it breaks.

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

use super::{CONNECTION_WINDOW, STREAM_WINDOW, Service};
use crate::member::roster::{PeerHello, Program, Refused};
use crate::rpc::hello::hello;
use crate::state::raft::{Opened, Queue};

/// Messages in one batch, and their bytes: past either, the next batch begins.
const BATCH_MESSAGES: usize = 64;
const BATCH_BYTES: usize = 2 << 20;
/// Between two attempts to connect. An election takes longer, so this adds little to a failover.
const RECONNECT: Duration = Duration::from_millis(100);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// While the raft thread has no room.
const BACK_OFF: Duration = Duration::from_millis(1);

/// Connects to each member that there is a message for.
pub(super) async fn connect(service: Arc<Service>, mut opened: Opened) {
    let stop = service.lifetime.stop.clone();
    loop {
        let (node, queue) = tokio::select! {
            () = stop.cancelled() => return,
            opened = opened.recv() => match opened {
                Some(opened) => opened,
                None => return,
            },
        };
        service.lifetime.tasks.spawn(Peer { service: service.clone(), node, queue, attempts: 0 }.run());
    }
}

/// The way to one member.
struct Peer {
    service: Arc<Service>,
    node: u64,
    queue: Queue,
    /// In vain, since the last connection.
    attempts: usize,
}

/// Why there is no connection (any more).
#[derive(Debug, thiserror::Error)]
enum Broken {
    #[error("its address is unknown")]
    Nowhere,
    #[error("{}", crate::rpc::chain(.0))]
    Transport(#[from] tonic::transport::Error),
    #[error("{}", .0.message())]
    Status(Box<Status>),
    #[error("the stream broke")]
    Stream,
}

impl Peer {
    async fn run(mut self) {
        let stop = self.service.lifetime.stop.clone();
        let mut connected = true;
        while self.service.member.roster.knows(self.node) {
            let candidates = self.service.member.roster.addresses(self.node);
            let address = candidates.get(self.attempts % candidates.len().max(1));
            let result = tokio::select! {
                () = stop.cancelled() => return,
                result = self.connection(address) => result,
            };
            if self.service.lifetime.failures.is_stopping() {
                return;
            }
            let address = address.map(ToString::to_string);
            match &result {
                Err(Broken::Status(status)) if status.code() == Code::FailedPrecondition => {
                    self.service.member.quarantine.enter(status.message());
                    return;
                }
                Err(error) if connected => info!(node = self.node, address, %error, "member unreachable"),
                Err(error) => debug!(node = self.node, address, %error, "member unreachable"),
                Ok(()) => info!(node = self.node, "stream to a member closed"),
            }
            connected = result.is_ok();
            self.attempts = if connected { 0 } else { self.attempts.wrapping_add(1) };
            // What waited is too old to be of use; the protocol sends it anew.
            self.queue.clear();
            self.service.state.raft.unreachable(self.node);
            tokio::select! {
                () = stop.cancelled() => return,
                () = tokio::time::sleep(RECONNECT) => {}
            }
        }
        debug!(node = self.node, "node is no longer a member");
    }

    /// Carries messages until the connection breaks.
    async fn connection(&mut self, address: Option<&NodeAddress>) -> Result<(), Broken> {
        let address = address.ok_or(Broken::Nowhere)?;
        let endpoint = Endpoint::from_shared(format!("http://{address}"))?
            .tcp_nodelay(true)
            .connect_timeout(CONNECT_TIMEOUT)
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .http2_keep_alive_interval(Duration::from_secs(5))
            .keep_alive_timeout(Duration::from_secs(5));
        let channel = self.service.member.connect(&endpoint).await?;
        let (batches, stream) = mpsc::channel(4);
        let mut client = RaftClient::new(channel).max_encoding_message_size(proto::MAX_MESSAGE);
        let call = client.send(ReceiverStream::new(stream));
        tokio::pin!(call);
        let refused = |status: Status| Broken::Status(Box::new(status));
        let mut messages = Vec::new();
        let mut first = true;
        let _announcer = self.service.lifetime.failures.announcer();
        let service = self.service.clone();
        let node = self.node;
        let stops = service.lifetime.failures.stop_reason();
        tokio::pin!(stops);
        loop {
            tokio::select! {
                // The other side ends the call only when it stops or refuses.
                result = &mut call => return result.map(drop).map_err(refused),
                reason = &mut stops => {
                    let last = v1::RaftBatch { stop_reason: reason, ..batch(&service, node, std::mem::take(&mut first)) };
                    batches.send(last).await.map_err(|_| Broken::Stream)?;
                    drop(batches);
                    // The other side answers when it has all.
                    return call.await.map(drop).map_err(refused);
                }
                count = self.queue.take(&mut messages, BATCH_MESSAGES) => {
                    if count == 0 {
                        return Ok(());
                    }
                }
            }
            for batch in self.pack(&mut messages, &mut first) {
                tokio::select! {
                    result = &mut call => return result.map(drop).map_err(refused),
                    sent = batches.send(batch) => sent.map_err(|_| Broken::Stream)?,
                }
            }
        }
    }

    fn pack(&self, messages: &mut Vec<Vec<u8>>, first: &mut bool) -> Vec<v1::RaftBatch> {
        let mut batches: Vec<v1::RaftBatch> = Vec::new();
        let mut bytes = 0;
        for message in messages.drain(..) {
            if batches.is_empty() || bytes + message.len() > BATCH_BYTES {
                batches.push(batch(&self.service, self.node, std::mem::take(first)));
                bytes = 0;
            }
            bytes += message.len();
            batches.last_mut().expect("just made").messages.push(message);
        }
        batches
    }
}

/// An empty batch for `node`. The first one of a stream says who sends.
fn batch(service: &Service, node: u64, is_first: bool) -> v1::RaftBatch {
    v1::RaftBatch {
        cluster: if is_first { service.member.config.cluster.as_bytes().to_vec() } else { Vec::new() },
        from: service.member.config.settings.member.node,
        messages: Vec::new(),
        persisted: service.state.progress.persisted.get(),
        truncatable: service.state.progress.truncatable.get(),
        hello: is_first.then(|| hello(service, node)),
        stop_reason: String::new(),
    }
}

/// The receiving side.
pub(super) struct Raft(pub(super) Arc<Service>);

#[tonic::async_trait]
impl raft_server::Raft for Raft {
    type ReadSnapshotStream = ReceiverStream<Result<v1::SnapshotChunk, Status>>;

    async fn read_snapshot(
        &self,
        request: Request<v1::SnapshotRead>,
    ) -> Result<Response<Self::ReadSnapshotStream>, Status> {
        let mut request = request.into_inner();
        let hello = request.hello.take();
        let persisted = self.0.member.roster.persisted(request.from);
        let greeting = self.greeting(&request.cluster, request.from, hello, persisted)?;
        self.admit(&greeting)?;
        super::snapshots::read(&self.0, request).map(Response::new)
    }

    async fn send(&self, request: Request<Streaming<v1::RaftBatch>>) -> Result<Response<v1::RaftClosed>, Status> {
        let mut batches = request.into_inner();
        let mut member = None;
        let result = self.receive(&mut batches, &mut member).await;
        if let Some(PeerHello { from, instance, .. }) = member {
            self.0.member.roster.left(from, instance);
        }
        result
    }
}

impl Raft {
    /// What a caller says of itself.
    fn greeting(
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
        let program = Program { level: ClusterLevel::reported(hello.level), version };
        Ok(PeerHello { cluster, from, to, disk, instance, address, persisted, program })
    }

    fn admit(&self, greeting: &PeerHello) -> Result<(), Status> {
        let now = Instant::now();
        self.0.member.roster.admit(greeting, now).map_err(|refused| {
            if refused.is_final() {
                // It cannot say so itself any more.
                self.0.member.roster.stops(greeting.from, &refused.to_string(), now);
            }
            refuse(greeting, refused)
        })
    }

    /// Until the stream ends. `member`: who sends, from its first batch on.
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
                None => member.insert(self.greeting(&batch.cluster, batch.from, batch.hello, batch.persisted)?),
                Some(greeting) if greeting.from == batch.from => greeting,
                Some(_) => return Err(Status::invalid_argument("the sender changed within a stream")),
            };
            from.persisted = batch.persisted;
            // With every batch: it may have been removed meanwhile.
            self.admit(from)?;
            if !batch.stop_reason.is_empty() {
                info!(node = from.from, reason = batch.stop_reason, "member is stopping");
                self.0.member.roster.stops(from.from, &batch.stop_reason, Instant::now());
            }
            self.0.state.progress.truncatable.raise(batch.truncatable);
            let mut messages = batch.messages;
            while let Err(refused) = self.0.state.raft.messages(messages) {
                messages = refused;
                tokio::time::sleep(BACK_OFF).await;
            }
        }
        Ok(Response::new(v1::RaftClosed {}))
    }
}

fn refuse(greeting: &PeerHello, refused: Refused) -> Status {
    if matches!(refused, Refused::Misdirected(_)) {
        debug!(from = greeting.from, to = greeting.to, "received a connection intended for another member");
    } else {
        warn!(from = greeting.from, %refused, "member refused");
    }
    if refused.is_final() {
        Status::failed_precondition(refused.to_string())
    } else {
        Status::permission_denied(refused.to_string())
    }
}
