//! Datanodes in this process, and a client of the transfer protocol on real sockets.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use datanode::{Datanode, DatanodeConfig, DatanodeSettings, VolumeSetting};
use prometheus_client::registry::Registry;
use proto::v1;
use tempfile::TempDir;
use test_ports::ReservedPort;
use tls::{Connector, Credentials, DataStream, PublicKey};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;
use transfer::machine::{WriterInput as Input, WriterOutput as Output};
use transfer::message::Hello;
use transfer::{
    Buffers, Control, DurabilityLevel, Frame, Hop, Read, ReadError, ReadMachine, WriteMachine, WriterOptions, frame,
};
use types::storage_class::Medium;
use types::token::{Right, Subject, Token};
use types::{BlockId, BlockOffset, ByteSize, ClusterId, Code, GenStamp, InodeId, NodeId, StorageId, Timestamp};

use crate::namenode::FakeNamenode;

pub(crate) const CLUSTER: ClusterId = ClusterId::from_bytes([7; 16]);
pub(crate) const MAX: ByteSize = ByteSize::mib(8);
const TIMEOUT: Duration = Duration::from_secs(20);

/// The time that the fake namenode reports. It is far from the system time.
pub(crate) const NOW: Timestamp = Timestamp::from_nanos(1_000_000_000_000);

/// Returns a block token key in the form that the namenode sends.
pub(crate) fn key(id: u32) -> v1::TokenKey {
    v1::TokenKey { id, secret: vec![id as u8; 32] }
}

/// The lowest id of a datanode with a key pair.
pub(crate) const FIRST_KEYED: u64 = 101;

/// Returns the key that is derived from `key` for a datanode with a key pair.
pub(crate) fn own_key(node: NodeId, key: &v1::TokenKey) -> v1::TokenKey {
    let secret = proto::token_key(key).expect("the key is valid").secret_of(&[node.get() as u8; 32]);
    v1::TokenKey { id: key.id, secret: secret.as_bytes().to_vec() }
}

/// Signs a token for `nodes` with the key `id`.
pub(crate) fn sign(id: u32, subject: &Subject, right: Right, expires: Timestamp, nodes: &[NodeId]) -> Token {
    let shared_key = proto::token_key(&key(id)).expect("the key is valid");
    let keys: Vec<_> = nodes
        .iter()
        .map(|node| {
            let node_key = proto::token_key(&own_key(*node, &key(id))).expect("the key is valid");
            (*node, if node.get() < FIRST_KEYED { shared_key.clone() } else { node_key })
        })
        .collect();
    shared_key.sign_for(subject, right, expires, keys.iter().map(|(node, key)| (*node, key)))
}

/// Returns a token that is valid for an hour on every datanode of a test.
pub(crate) fn token(block: BlockId, generation: GenStamp, right: Right) -> Token {
    let subject = Subject { cluster: CLUSTER, block, generation };
    let nodes: Vec<NodeId> = (1..33).chain(FIRST_KEYED..FIRST_KEYED + 8).map(NodeId::new).collect();
    sign(1, &subject, right, NOW.saturating_add(Duration::from_secs(3600)), &nodes)
}

pub(crate) struct TestDatanode {
    pub(crate) running: Option<Datanode>,
    pub(crate) directory: TempDir,
    pub(crate) storage: StorageId,
    pub(crate) address: SocketAddr,
    pub(crate) medium: Medium,
    _port: ReservedPort,
    namenode: SocketAddr,
    credentials: Option<Credentials>,
    settings: DatanodeSettings,
}

impl TestDatanode {
    pub(crate) async fn start(namenode: &FakeNamenode) -> Self {
        Self::with_settings(namenode, DatanodeSettings::default()).await
    }

    pub(crate) async fn with_scrub_interval(namenode: &FakeNamenode, scrub_interval: Duration) -> Self {
        Self::with_settings(namenode, DatanodeSettings { scrub_interval, ..DatanodeSettings::default() }).await
    }

    pub(crate) async fn with_settings(namenode: &FakeNamenode, settings: DatanodeSettings) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let storage = datanode::format(directory.path(), CLUSTER).expect("formats");
        let port = ReservedPort::new().expect("a free port");
        let mut node = Self {
            running: None,
            directory,
            storage,
            address: port.address,
            _port: port,
            medium: Medium::default(),
            namenode: namenode.address,
            credentials: namenode.credentials.clone(),
            settings,
        };
        node.run().await;
        node
    }

    /// Starts the datanode and waits until it has received the token keys.
    pub(crate) async fn run(&mut self) {
        self.launch().await;
        let deadline = Instant::now() + TIMEOUT;
        while matches!(read(self, block(u32::MAX), 1, 0, 1).await, Err(ReadError::Failed(failure)) if failure.code == Code::Busy)
        {
            assert!(Instant::now() < deadline, "the datanode received no keys");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    pub(crate) async fn launch(&mut self) {
        let settings = DatanodeSettings {
            listen: self.address.into(),
            volumes: vec![VolumeSetting { path: self.directory.path().to_owned(), medium: self.medium }],
            heartbeat: Duration::from_millis(50),
            reserve: ByteSize::mib(1),
            ..self.settings.clone()
        };
        let config = DatanodeConfig {
            cluster: CLUSTER,
            namenodes: vec![self.namenode.into()],
            credentials: self.credentials.clone(),
            settings,
        };
        let datanode = Datanode::start(config, &mut Registry::default()).await.expect("starts");
        self.running = Some(datanode);
    }

    pub(crate) async fn stop(&mut self) {
        self.running.take().expect("the datanode is running").shutdown().await;
    }

    pub(crate) fn hop(&self) -> Hop {
        let key = self.key().map(|key| (*key.as_bytes()).into());
        // The id is zero before registration.
        let node = NodeId::new(self.id().unwrap_or_default());
        Hop { node, storage: self.storage, address: self.address, key, peer_token: None }
    }

    /// Returns the public key of the datanode, or `None` if its connections are not encrypted.
    pub(crate) fn key(&self) -> Option<PublicKey> {
        self.credentials.as_ref().map(|credentials| credentials.key_pair.public())
    }

    pub(crate) fn id(&self) -> Option<u64> {
        self.running.as_ref().and_then(Datanode::id).map(NodeId::get)
    }

    /// Returns the paths of the complete replicas.
    pub(crate) fn complete_replicas(&self) -> Vec<PathBuf> {
        fn collect_files(directory: &Path, paths: &mut Vec<PathBuf>) {
            for entry in std::fs::read_dir(directory).expect("lists") {
                let path = entry.expect("an entry").path();
                if path.is_dir() { collect_files(&path, paths) } else { paths.push(path) }
            }
        }
        let mut paths = Vec::new();
        collect_files(&self.directory.path().join("final"), &mut paths);
        paths
    }
}

pub(crate) const fn block(number: u32) -> BlockId {
    BlockId::new(InodeId::new(42), number)
}

pub(crate) fn content(length: usize) -> Bytes {
    (0..length).map(|offset| (offset / 3 + offset / 5000) as u8).collect::<Vec<_>>().into()
}

/// A minimal client connection that sends and receives frames.
pub(crate) struct TestConnection {
    pub(crate) stream: DataStream,
    buffer: BytesMut,
}

impl TestConnection {
    pub(crate) async fn connect(address: SocketAddr, cluster: ClusterId) -> Option<Self> {
        Self::handshake(address, None, cluster).await
    }

    /// Connects to a hop, with TLS if it has a key. Returns `None` if the connection or the handshake fails.
    pub(crate) async fn connect_to_hop(hop: &Hop) -> Option<Self> {
        Self::handshake(hop.address, hop.key.map(|key| PublicKey::from_bytes(key.into())), CLUSTER).await
    }

    async fn handshake(address: SocketAddr, key: Option<PublicKey>, cluster: ClusterId) -> Option<Self> {
        let stream = Connector::anonymous().connect_to_datanode(address, key).await.ok()?;
        let mut connection = Self { stream, buffer: BytesMut::new() };
        connection.send(&Frame::Control(Control::Hello(Hello::new(cluster)))).await;
        matches!(connection.next().await?, Frame::Control(Control::HelloAck(_))).then_some(connection)
    }

    /// Sends a frame. Errors are ignored, because a peer that has stopped reading may still have sent a reply.
    pub(crate) async fn send(&mut self, frame: &Frame) {
        let bytes = match frame {
            Frame::Control(control) => control.to_frame(),
            Frame::Packet(packet) => [&packet.head()[..], &packet.words, &packet.data].concat().into(),
            Frame::Piece(_) => panic!("a client sends no pieces"),
        };
        let _ = self.stream.write_all(&bytes).await;
        let _ = self.stream.flush().await;
    }

    pub(crate) async fn next(&mut self) -> Option<Frame> {
        let read = async {
            loop {
                if let Some(frame) = frame::decode(&mut self.buffer).expect("the frame is valid") {
                    return Some(frame);
                }
                if self.stream.read_buf(&mut self.buffer).await.unwrap_or(0) == 0 {
                    return None;
                }
            }
        };
        timeout(TIMEOUT, read).await.expect("a reply arrives before the timeout")
    }
}

/// Drives the state machine of a writer over a real connection.
pub(crate) struct TestPipeline {
    pub(crate) writer: WriteMachine,
    connection: Option<TestConnection>,
    started: Instant,
}

impl TestPipeline {
    pub(crate) async fn open(block: BlockId, level: DurabilityLevel, hops: Vec<Hop>) -> Self {
        let options = WriterOptions { packet: 64 << 10, ..WriterOptions::new(block, level, MAX) };
        let writer = WriteMachine::new(
            options,
            (GenStamp::FIRST, token(block, GenStamp::FIRST, Right::Write)),
            hops,
            Buffers::new(64 << 10, 8),
        );
        let mut pipeline = Self { writer, connection: None, started: Instant::now() };
        assert_eq!(pipeline.feed(Input::Start).await, []);
        pipeline
    }

    /// Passes an input to the writer, performs the resulting IO, and returns the outputs for the application.
    pub(crate) async fn feed(&mut self, input: Input) -> Vec<Output> {
        let mut inputs = vec![input];
        let mut outputs = Vec::new();
        while let Some(input) = inputs.pop() {
            for output in self.writer.handle(self.started.elapsed(), input) {
                match output {
                    Output::Connect(hop) => {
                        self.connection = TestConnection::connect_to_hop(&hop).await;
                        inputs.push(match self.connection {
                            Some(_) => Input::Connected,
                            None => Input::Disconnected { code: Code::Io, reason: "no connection".to_owned() },
                        });
                    }
                    Output::Disconnect => self.connection = None,
                    Output::Send(frame) => {
                        if let Some(connection) = &mut self.connection {
                            connection.send(&frame).await;
                        }
                    }
                    Output::Acked { .. } => {}
                    Output::Flushed { .. } | Output::Finished { .. } | Output::Lost { .. } | Output::Broken { .. } => {
                        outputs.push(output);
                    }
                }
            }
        }
        outputs
    }

    /// Waits for the next output for the application.
    pub(crate) async fn next(&mut self) -> Output {
        loop {
            let connection = self.connection.as_mut().expect("connected");
            let input = match connection.next().await {
                Some(Frame::Control(control)) => Input::Frame(control),
                Some(_) => panic!("expected a control frame"),
                None => Input::Disconnected { code: Code::Io, reason: "closed".to_owned() },
            };
            if let Some(output) = self.feed(input).await.pop() {
                return output;
            }
        }
    }

    pub(crate) async fn flush(&mut self, sync: bool) {
        let outputs = self.feed(Input::Flush { ticket: 1, sync }).await;
        let length = self.writer.length();
        let outputs = if outputs.is_empty() { vec![self.next().await] } else { outputs };
        assert_eq!(outputs, [Output::Flushed { ticket: 1, length }]);
    }

    pub(crate) async fn finish(&mut self) -> Output {
        assert_eq!(self.feed(Input::Finish).await, []);
        self.next().await
    }
}

/// Writes a whole block.
pub(crate) async fn write(block: BlockId, level: DurabilityLevel, hops: Vec<Hop>, content: &Bytes) {
    let replicas = hops.iter().map(|hop| hop.storage).collect();
    let mut pipeline = TestPipeline::open(block, level, hops).await;
    pipeline.feed(Input::Write(content.clone())).await;
    let length = ByteSize::new(content.len() as u64);
    assert_eq!(pipeline.finish().await, Output::Finished { length, replicas });
}

pub(crate) async fn read(
    node: &TestDatanode,
    block: BlockId,
    generation: u64,
    offset: u64,
    length: u64,
) -> Result<Vec<u8>, ReadError> {
    let mut connection = TestConnection::connect_to_hop(&node.hop()).await.expect("connects");
    read_on(&mut connection, node, block, generation, offset, length).await
}

pub(crate) async fn read_on(
    connection: &mut TestConnection,
    node: &TestDatanode,
    block: BlockId,
    generation: u64,
    offset: u64,
    length: u64,
) -> Result<Vec<u8>, ReadError> {
    let mut reader = ReadMachine::new(Read {
        block,
        generation: GenStamp::new(generation),
        storage: node.storage,
        offset: BlockOffset::new(offset),
        length: ByteSize::new(length),
        token: token(block, GenStamp::new(generation), Right::Read),
    });
    connection.send(&Frame::Control(reader.request())).await;
    let mut bytes = Vec::new();
    while !reader.is_done() {
        let frame = connection.next().await.ok_or(ReadError::Protocol { problem: "closed" })?;
        bytes.extend(reader.handle(frame)?.unwrap_or_default());
    }
    Ok(bytes)
}

/// Polls `condition` until it holds. Panics after `TIMEOUT`.
pub(crate) async fn until(description: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !condition() {
        assert!(Instant::now() < deadline, "timed out waiting until {description}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
