//! Scripted mocks of a namenode and of datanodes, on real sockets.

#![allow(dead_code, reason = "each test binary uses its part")]
#![allow(unreachable_pub, reason = "shared by several test binaries")]

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use client::{Client, Config};
use nonpoison::Mutex;
use proto::v1;
use proto::v1::metadata_server::{Metadata, MetadataServer};
use proto::v1::op::Kind as Op;
use proto::v1::reply::Result as Reply;
use tls::{AcceptedStream, Acceptor, DataStream, KeyPair, PublicKey};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::{ReceiverStream, TcpListenerStream};
use tokio_util::either::Either;
use tonic::{Request, Response, Status, Streaming};
use transfer::message::HelloAck;
use transfer::{Control, Frame};
use types::{ClusterId, Code, StorageId};

pub const CLUSTER: ClusterId = ClusterId::from_bytes([7; 16]);
pub const SESSION: u64 = 41;

/// The reaction of the mock namenode to one operation.
#[expect(clippy::large_enum_variant, reason = "a script has few of them")]
pub enum MockAction {
    Reply(Reply),
    Refuse(Code),
    /// Replies with success, and then sends these change notifications.
    Notify(v1::Changes),
    /// Never replies.
    Silent,
    /// Closes the stream.
    CloseStream,
    /// Reports that the leader is now at this address.
    Redirect(String),
}

/// An operation that the mock namenode has received.
#[derive(Debug, Clone, PartialEq)]
pub struct ReceivedOp {
    /// The index of its stream, starting at 0.
    pub stream: usize,
    /// The session in the handshake of its stream.
    pub hello_session: u64,
    pub sequence: u64,
    pub op: Op,
}

type Script = dyn Fn(&ReceivedOp) -> MockAction + Send + Sync;

pub struct MockNamenode {
    pub address: String,
    received: Arc<Mutex<Vec<ReceivedOp>>>,
    server: tokio::task::JoinHandle<()>,
}

struct MockMetadataService {
    script: Arc<Script>,
    /// The leader to which the handshake redirects, if this is a follower.
    redirect_to: Option<String>,
    received: Arc<Mutex<Vec<ReceivedOp>>>,
    streams: Arc<Mutex<usize>>,
}

impl MockNamenode {
    /// Starts a leader that opens and renews the session [`SESSION`], and passes all other operations to `script`.
    pub async fn lead(script: impl Fn(&ReceivedOp) -> MockAction + Send + Sync + 'static) -> Self {
        Self::serve(None, Arc::new(script), None).await
    }

    /// Starts a leader like [`Self::lead`] that serves only clients whose keys `acceptor` admits.
    pub async fn lead_with(
        acceptor: Acceptor,
        script: impl Fn(&ReceivedOp) -> MockAction + Send + Sync + 'static,
    ) -> Self {
        Self::serve(None, Arc::new(script), Some(acceptor)).await
    }

    /// Starts a follower that redirects to `leader`.
    pub async fn follow(leader: &str) -> Self {
        Self::serve(Some(leader.to_owned()), Arc::new(|_: &ReceivedOp| MockAction::Refuse(Code::NotLeader)), None).await
    }

    async fn serve(redirect_to: Option<String>, script: Arc<Script>, acceptor: Option<Acceptor>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("bound").to_string();
        let received = Arc::new(Mutex::new(Vec::new()));
        let service =
            MockMetadataService { script, redirect_to, received: Arc::clone(&received), streams: Arc::default() };
        let server = tokio::spawn(async move {
            let server = tonic::transport::Server::builder().add_service(MetadataServer::new(service));
            let result = match acceptor {
                None => server.serve_with_incoming(TcpListenerStream::new(listener)).await,
                Some(acceptor) => {
                    let incoming = tls::incoming(listener, acceptor);
                    let connection = incoming.filter_map(|(_, connection)| {
                        connection
                            .ok()
                            .filter(|connection| connection.client_key().is_some())
                            .map(Ok::<_, std::io::Error>)
                    });
                    server.serve_with_incoming(connection).await
                }
            };
            result.expect("the server runs");
        });
        Self { address, received, server }
    }

    /// Returns the operations received so far, except those that open or renew the session.
    pub fn received(&self) -> Vec<ReceivedOp> {
        let received = self.received.lock().clone();
        received.into_iter().filter(|received| !matches!(received.op, Op::OpenSession(_) | Op::KeepAlive(_))).collect()
    }
}

impl Drop for MockNamenode {
    fn drop(&mut self) {
        self.server.abort();
    }
}

#[tonic::async_trait]
impl Metadata for MockMetadataService {
    type StreamStream = ReceiverStream<Result<v1::ReplyBatch, Status>>;

    async fn stream(&self, request: Request<Streaming<v1::OpBatch>>) -> Result<Response<Self::StreamStream>, Status> {
        let mut batches = request.into_inner();
        let stream = {
            let mut streams = self.streams.lock();
            *streams += 1;
            *streams - 1
        };
        let (replies, receiver) = mpsc::channel(64);
        let script = Arc::clone(&self.script);
        let received = Arc::clone(&self.received);
        let redirect_to = self.redirect_to.clone();
        tokio::spawn(async move {
            let mut hello_session = 0;
            while let Ok(Some(batch)) = batches.message().await {
                if let Some(hello) = batch.hello {
                    hello_session = hello.session;
                    replies.send(Ok(handshake_reply(redirect_to.as_deref()))).await.ok();
                }
                for op in batch.ops {
                    let tag = op.tag;
                    let sequence = op.sequence;
                    let op =
                        ReceivedOp { stream, hello_session, sequence, op: op.kind.expect("the operation has a kind") };
                    received.lock().push(op.clone());
                    let action = match &op.op {
                        Op::OpenSession(_) => MockAction::Reply(Reply::Session(v1::Session { session: SESSION })),
                        Op::KeepAlive(_) | Op::CloseSession(_) => MockAction::Reply(Reply::Done(v1::Done {})),
                        _ => script(&op),
                    };
                    let mut batch = v1::ReplyBatch::default();
                    match action {
                        MockAction::Reply(result) => {
                            batch.replies.push(v1::Reply { tag, applied: 1, result: Some(result) });
                        }
                        MockAction::Refuse(code) => {
                            let result = Some(Reply::Error(proto::error(code, format!("refused with {code:?}"))));
                            batch.replies.push(v1::Reply { tag, applied: 1, result });
                        }
                        MockAction::Notify(changes) => {
                            let result = Some(Reply::Done(v1::Done {}));
                            let reply = v1::Reply { tag, applied: 1, result };
                            replies.send(Ok(v1::ReplyBatch { replies: vec![reply], ..batch })).await.ok();
                            batch = v1::ReplyBatch { changes: Some(changes), ..Default::default() };
                        }
                        MockAction::Silent => continue,
                        MockAction::CloseStream => return,
                        MockAction::Redirect(leader) => batch.not_leader = Some(v1::NotLeader { term: 2, leader }),
                    }
                    replies.send(Ok(batch)).await.ok();
                }
            }
        });
        Ok(Response::new(ReceiverStream::new(receiver)))
    }
}

fn handshake_reply(redirect_to: Option<&str>) -> v1::ReplyBatch {
    if let Some(leader) = redirect_to {
        let not_leader = Some(v1::NotLeader { term: 1, leader: leader.to_owned() });
        return v1::ReplyBatch { not_leader, ..Default::default() };
    }
    let defaults = v1::Defaults {
        replication: 3,
        block_size: 4 << 20,
        inline_max: 16 << 10,
        min_replicas: 2,
        session_timeout_ms: 30_000,
        durability: "close".to_owned(),
        trash_ms: 0,
        spread: v1::Spread::Unspecified.into(),
    };
    let welcome = v1::Welcome {
        cluster: CLUSTER.as_bytes().to_vec(),
        term: 1,
        defaults: Some(defaults),
        level: 1,
        acts_for: Vec::new(),
        may_encrypt: false,
    };
    v1::ReplyBatch { welcome: Some(welcome), ..Default::default() }
}

pub fn config(namenodes: &[&str]) -> Config {
    Config {
        namenodes: namenodes.iter().map(|address| (*address).to_owned()).collect(),
        op_timeout: Duration::from_secs(10),
        read_timeout: Duration::from_secs(10),
        ..Config::default()
    }
}

pub async fn connect(namenode: &MockNamenode) -> Client {
    Client::connect(config(&[&namenode.address])).await.expect("the client connects")
}

pub fn done() -> MockAction {
    MockAction::Reply(Reply::Done(v1::Done {}))
}

pub fn file(length: u64) -> v1::Attributes {
    v1::Attributes {
        inode: 9,
        kind: v1::Kind::File.into(),
        length,
        replication: 3,
        block_size: 4 << 20,
        links: 1,
        ..Default::default()
    }
}

pub fn storage(id: u8) -> StorageId {
    StorageId::from_bytes([id; 16])
}

pub fn location(id: u8, address: SocketAddr) -> v1::Location {
    v1::Location {
        node: u64::from(id),
        storage: storage(id).as_bytes().to_vec(),
        transfer: address.to_string(),
        host: format!("host{id}"),
        silent: false,
        local: None,
        // The first datanode is nearest to the reader, so it is tried first.
        distance: if id == 1 { 0 } else { 4 },
        key: Vec::new(),
        peer_token: None,
        decodes: false,
    }
}

pub fn path(text: &str) -> types::Path {
    types::Path::parse(text.as_bytes()).expect("a valid path")
}

/// The mock datanode's end of a connection that has completed the handshake.
pub struct MockDataConnection {
    stream: DataStream,
    received: BytesMut,
}

impl MockDataConnection {
    /// Returns the next frame, or `None` once the client has closed the connection.
    pub async fn receive(&mut self) -> Option<Frame> {
        loop {
            if let Some(frame) = transfer::frame::decode(&mut self.received).expect("the client sends frames") {
                return Some(frame);
            }
            match self.stream.read_buf(&mut self.received).await {
                Ok(0) => return None,
                Ok(_) => {}
                Err(_) => {
                    // Closing a socket with unread bytes resets it, which would hide the TLS alert from the client.
                    if let Either::Left(encrypted) = &mut self.stream {
                        tokio::io::copy(encrypted.get_mut().0, &mut tokio::io::sink()).await.ok();
                    }
                    return None;
                }
            }
        }
    }

    pub async fn send_control(&mut self, control: Control) {
        self.send(&control.to_frame()).await;
    }

    pub async fn send(&mut self, bytes: &[u8]) {
        // The client may have disconnected, which the test detects elsewhere.
        self.stream.write_all(bytes).await.ok();
        self.stream.flush().await.ok();
    }
}

pub struct MockDatanode {
    pub address: SocketAddr,
    /// The public key, if connections are encrypted.
    pub key: Option<PublicKey>,
    server: tokio::task::JoinHandle<()>,
}

impl MockDatanode {
    /// Starts a datanode that completes the handshake of each connection and then passes it to `serve`.
    pub async fn start<F, W>(serve: F) -> Self
    where
        F: Fn(MockDataConnection) -> W + Send + Sync + 'static,
        W: Future<Output = ()> + Send + 'static,
    {
        Self::start_with(None, serve).await
    }

    /// Starts a datanode like [`Self::start`], with encryption if it has a key pair.
    pub async fn start_with<F, W>(key_pair: Option<KeyPair>, serve: F) -> Self
    where
        F: Fn(MockDataConnection) -> W + Send + Sync + 'static,
        W: Future<Output = ()> + Send + 'static,
    {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("bound");
        let serve = Arc::new(serve);
        let key = key_pair.as_ref().map(KeyPair::public);
        let acceptor = key_pair.as_ref().map(Acceptor::for_anyone);
        let server = tokio::spawn(async move {
            while let Ok((stream, client)) = listener.accept().await {
                stream.set_nodelay(true).expect("TCP_NODELAY is set");
                let serve = Arc::clone(&serve);
                let acceptor = acceptor.clone();
                tokio::spawn(async move {
                    let accepted = match acceptor {
                        Some(acceptor) => acceptor.accept(stream, client).await.expect("the TLS handshake succeeds"),
                        None => AcceptedStream::Plain(stream),
                    };
                    let mut peer = MockDataConnection { stream: accepted.into(), received: BytesMut::new() };
                    match peer.receive().await {
                        Some(Frame::Control(Control::Hello(hello))) => assert_eq!(hello.check(CLUSTER), Ok(())),
                        other => panic!("expected Hello, got {other:?}"),
                    }
                    peer.send_control(Control::HelloAck(HelloAck { version: transfer::message::VERSION })).await;
                    serve(peer).await;
                });
            }
        });
        Self { address, key, server }
    }
}

impl Drop for MockDatanode {
    fn drop(&mut self) {
        self.server.abort();
    }
}

/// Returns test data whose bytes depend on their offset.
pub fn content(length: usize) -> Bytes {
    (0..length).map(|offset| (offset ^ (offset >> 8) ^ (offset >> 16)) as u8).collect::<Vec<_>>().into()
}

/// Starts a proxy to `target` and returns its address. It corrupts one byte on the first connection that sends more
/// than `threshold` bytes.
pub async fn damage_once(target: SocketAddr, threshold: usize) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound");
    tokio::spawn(async move {
        let is_damaged = Arc::new(AtomicBool::new(false));
        while let Ok((client, _)) = listener.accept().await {
            let server = TcpStream::connect(target).await.expect("the target listens");
            let is_damaged = Arc::clone(&is_damaged);
            tokio::spawn(async move {
                let (mut client_reader, mut client_writer) = client.into_split();
                let (mut server_reader, mut server_writer) = server.into_split();
                let requests = async {
                    let mut bytes_sent = 0;
                    let mut buffer = vec![0; 16 << 10];
                    while let Ok(bytes_read @ 1..) = client_reader.read(&mut buffer).await {
                        bytes_sent += bytes_read;
                        if bytes_sent > threshold && !is_damaged.swap(true, Ordering::Relaxed) {
                            buffer[bytes_read - 1] ^= 1;
                        }
                        if server_writer.write_all(&buffer[..bytes_read]).await.is_err() {
                            break;
                        }
                    }
                    server_writer.shutdown().await.ok();
                };
                let responses = async {
                    tokio::io::copy(&mut server_reader, &mut client_writer).await.ok();
                    client_writer.shutdown().await.ok();
                };
                tokio::join!(requests, responses);
            });
        }
    });
    address
}
