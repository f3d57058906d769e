//! Datanodes in this process, and a client of the transfer protocol on real sockets.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use datanode::{Config, Datanode, Settings, VolumeSetting};
use prometheus_client::registry::Registry;
use proto::v1;
use tempfile::TempDir;
use test_ports::ReservedPort;
use tls::{Connector, Credentials, DataStream, PublicKey};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;
use transfer::machine::{WriterInput as Input, WriterOutput as Output};
use transfer::message::Hello;
use transfer::{Buffers, Control, Frame, Hop, Level, Read, ReadError, Reader, Writer, WriterOptions, frame};
use types::storage_class::Medium;
use types::token::{Right, Subject, Token};
use types::{BlockId, BlockOffset, ByteSize, ClusterId, Code, GenStamp, InodeId, NodeId, StorageId, Timestamp};

use crate::namenode::Namenode;

pub(crate) const CLUSTER: ClusterId = ClusterId::from_bytes([7; 16]);
pub(crate) const MAX: ByteSize = ByteSize::mib(8);
const PATIENCE: Duration = Duration::from_secs(20);

/// What the namenode says that time it is: nobody's clock.
pub(crate) const NOW: Timestamp = Timestamp::from_nanos(1_000_000_000_000);

/// A key of block tokens, as the namenode tells it.
pub(crate) fn key(id: u32) -> v1::TokenKey {
    v1::TokenKey { id, secret: vec![id as u8; 32] }
}

/// Datanodes with key pairs have numbers from this one on.
pub(crate) const FIRST_KEYED: u64 = 101;

/// What a datanode with a key pair gets of it.
pub(crate) fn own_key(node: NodeId, key: &v1::TokenKey) -> v1::TokenKey {
    let secret = proto::token_key(key).expect("a key").secret_of(&[node.get() as u8; 32]);
    v1::TokenKey { id: key.id, secret: secret.as_bytes().to_vec() }
}

/// A token for these datanodes.
pub(crate) fn sign(id: u32, subject: &Subject, right: Right, expires: Timestamp, nodes: &[NodeId]) -> Token {
    let shared = proto::token_key(&key(id)).expect("a key");
    let keys: Vec<_> = nodes
        .iter()
        .map(|node| {
            let own = proto::token_key(&own_key(*node, &key(id))).expect("a key");
            (*node, if node.get() < FIRST_KEYED { shared.clone() } else { own })
        })
        .collect();
    shared.sign_for(subject, right, expires, keys.iter().map(|(node, key)| (*node, key)))
}

/// A token that is good for an hour on every datanode of a test.
pub(crate) fn token(block: BlockId, generation: GenStamp, right: Right) -> Token {
    let subject = Subject { cluster: CLUSTER, block, generation };
    let nodes: Vec<NodeId> = (1..33).chain(FIRST_KEYED..FIRST_KEYED + 8).map(NodeId::new).collect();
    sign(1, &subject, right, NOW.saturating_add(Duration::from_secs(3600)), &nodes)
}

pub(crate) struct Node {
    pub(crate) running: Option<Datanode>,
    pub(crate) directory: TempDir,
    pub(crate) storage: StorageId,
    pub(crate) address: SocketAddr,
    pub(crate) medium: Medium,
    _port: ReservedPort,
    namenode: SocketAddr,
    credentials: Option<Credentials>,
    settings: Settings,
}

impl Node {
    pub(crate) async fn start(namenode: &Namenode) -> Self {
        Self::with_settings(namenode, Settings::default()).await
    }

    pub(crate) async fn scrubbed_every(namenode: &Namenode, scrub_interval: Duration) -> Self {
        Self::with_settings(namenode, Settings { scrub_interval, ..Settings::default() }).await
    }

    pub(crate) async fn with_settings(namenode: &Namenode, settings: Settings) -> Self {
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

    /// Starts it, and waits until it has heard who may do what.
    pub(crate) async fn run(&mut self) {
        self.launch().await;
        let deadline = Instant::now() + PATIENCE;
        while matches!(read(self, block(u32::MAX), 1, 0, 1).await, Err(ReadError::Failed(failed)) if failed.code == Code::Busy)
        {
            assert!(Instant::now() < deadline, "it hears no keys");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    pub(crate) async fn launch(&mut self) {
        let settings = Settings {
            listen: self.address.into(),
            volumes: vec![VolumeSetting { path: self.directory.path().to_owned(), medium: self.medium }],
            heartbeat: Duration::from_millis(50),
            reserve: ByteSize::mib(1),
            ..self.settings.clone()
        };
        let config = Config {
            cluster: CLUSTER,
            namenodes: vec![self.namenode.into()],
            credentials: self.credentials.clone(),
            settings,
        };
        let running = Datanode::start(config, &mut Registry::default()).await.expect("starts");
        self.running = Some(running);
    }

    pub(crate) async fn stop(&mut self) {
        self.running.take().expect("it runs").shutdown().await;
    }

    pub(crate) fn hop(&self) -> Hop {
        let key = self.key().map(|key| (*key.as_bytes()).into());
        // Zero before it has registered.
        let node = NodeId::new(self.id().unwrap_or_default());
        Hop { node, storage: self.storage, address: self.address, key, peer_token: None }
    }

    /// By which it is known, if connections to it are encrypted.
    pub(crate) fn key(&self) -> Option<PublicKey> {
        self.credentials.as_ref().map(|credentials| credentials.key_pair.public())
    }

    pub(crate) fn id(&self) -> Option<u64> {
        self.running.as_ref().and_then(Datanode::id).map(NodeId::get)
    }

    /// The files of complete replicas.
    pub(crate) fn complete(&self) -> Vec<PathBuf> {
        fn files(directory: &Path, found: &mut Vec<PathBuf>) {
            for entry in std::fs::read_dir(directory).expect("lists") {
                let path = entry.expect("an entry").path();
                if path.is_dir() { files(&path, found) } else { found.push(path) }
            }
        }
        let mut found = Vec::new();
        files(&self.directory.path().join("final"), &mut found);
        found
    }
}

pub(crate) const fn block(number: u32) -> BlockId {
    BlockId::new(InodeId::new(42), number)
}

pub(crate) fn content(length: usize) -> Bytes {
    (0..length).map(|at| (at / 3 + at / 5000) as u8).collect::<Vec<_>>().into()
}

/// Frames on a socket, as simple as can be.
pub(crate) struct Wire {
    pub(crate) stream: DataStream,
    received: BytesMut,
}

impl Wire {
    pub(crate) async fn connect(address: SocketAddr, cluster: ClusterId) -> Option<Self> {
        Self::greet(address, None, cluster).await
    }

    /// Encrypted, if the hop has a key.
    pub(crate) async fn to(hop: &Hop) -> Option<Self> {
        Self::greet(hop.address, hop.key.map(|key| PublicKey::from_bytes(key.into())), CLUSTER).await
    }

    async fn greet(address: SocketAddr, key: Option<PublicKey>, cluster: ClusterId) -> Option<Self> {
        let stream = Connector::anonymous().connect_to_datanode(address, key).await.ok()?;
        let mut wire = Self { stream, received: BytesMut::new() };
        wire.send(&Frame::Control(Control::Hello(Hello::new(cluster)))).await;
        matches!(wire.next().await?, Frame::Control(Control::HelloAck(_))).then_some(wire)
    }

    /// A socket that takes nothing any more may still have something to say: read on.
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
                if let Some(frame) = frame::decode(&mut self.received).expect("a frame") {
                    return Some(frame);
                }
                if self.stream.read_buf(&mut self.received).await.unwrap_or(0) == 0 {
                    return None;
                }
            }
        };
        timeout(PATIENCE, read).await.expect("an answer in time")
    }
}

/// The shell of a writer.
pub(crate) struct Chain {
    pub(crate) writer: Writer,
    wire: Option<Wire>,
    begun: Instant,
}

impl Chain {
    pub(crate) async fn open(block: BlockId, level: Level, hops: Vec<Hop>) -> Self {
        let options = WriterOptions { packet: 64 << 10, ..WriterOptions::new(block, level, MAX) };
        let writer = Writer::new(
            options,
            (GenStamp::FIRST, token(block, GenStamp::FIRST, Right::Write)),
            hops,
            Buffers::new(64 << 10, 8),
        );
        let mut chain = Self { writer, wire: None, begun: Instant::now() };
        assert_eq!(chain.give(Input::Start).await, []);
        chain
    }

    /// Hands an input in, does what comes out, and gives what is for the application.
    pub(crate) async fn give(&mut self, input: Input) -> Vec<Output> {
        let mut inputs = vec![input];
        let mut told = Vec::new();
        while let Some(input) = inputs.pop() {
            for output in self.writer.handle(self.begun.elapsed(), input) {
                match output {
                    Output::Connect(hop) => {
                        self.wire = Wire::to(&hop).await;
                        inputs.push(match self.wire {
                            Some(_) => Input::Connected,
                            None => Input::Disconnected { code: Code::Io, reason: "no connection".to_owned() },
                        });
                    }
                    Output::Disconnect => self.wire = None,
                    Output::Send(frame) => {
                        if let Some(wire) = &mut self.wire {
                            wire.send(&frame).await;
                        }
                    }
                    Output::Acked { .. } => {}
                    Output::Flushed { .. } | Output::Finished { .. } | Output::Lost { .. } | Output::Broken { .. } => {
                        told.push(output);
                    }
                }
            }
        }
        told
    }

    /// The next thing that the application is told.
    pub(crate) async fn next(&mut self) -> Output {
        loop {
            let wire = self.wire.as_mut().expect("connected");
            let input = match wire.next().await {
                Some(Frame::Control(control)) => Input::Frame(control),
                Some(_) => panic!("data for a writer"),
                None => Input::Disconnected { code: Code::Io, reason: "closed".to_owned() },
            };
            if let Some(output) = self.give(input).await.pop() {
                return output;
            }
        }
    }

    pub(crate) async fn flush(&mut self, sync: bool) {
        let told = self.give(Input::Flush { ticket: 1, sync }).await;
        let length = self.writer.length();
        let told = if told.is_empty() { vec![self.next().await] } else { told };
        assert_eq!(told, [Output::Flushed { ticket: 1, length }]);
    }

    pub(crate) async fn finish(&mut self) -> Output {
        assert_eq!(self.give(Input::Finish).await, []);
        self.next().await
    }
}

/// Writes a whole block.
pub(crate) async fn write(block: BlockId, level: Level, hops: Vec<Hop>, content: &Bytes) {
    let replicas = hops.iter().map(|hop| hop.storage).collect();
    let mut chain = Chain::open(block, level, hops).await;
    chain.give(Input::Write(content.clone())).await;
    let length = ByteSize::new(content.len() as u64);
    assert_eq!(chain.finish().await, Output::Finished { length, replicas });
}

pub(crate) async fn read(
    node: &Node,
    block: BlockId,
    generation: u64,
    offset: u64,
    length: u64,
) -> Result<Vec<u8>, ReadError> {
    let mut wire = Wire::to(&node.hop()).await.expect("connects");
    read_on(&mut wire, node, block, generation, offset, length).await
}

pub(crate) async fn read_on(
    wire: &mut Wire,
    node: &Node,
    block: BlockId,
    generation: u64,
    offset: u64,
    length: u64,
) -> Result<Vec<u8>, ReadError> {
    let mut reader = Reader::new(Read {
        block,
        generation: GenStamp::new(generation),
        storage: node.storage,
        offset: BlockOffset::new(offset),
        length: ByteSize::new(length),
        token: token(block, GenStamp::new(generation), Right::Read),
    });
    wire.send(&Frame::Control(reader.request())).await;
    let mut bytes = Vec::new();
    while !reader.is_done() {
        let frame = wire.next().await.ok_or(ReadError::Protocol { problem: "closed" })?;
        bytes.extend(reader.handle(frame)?.unwrap_or_default());
    }
    Ok(bytes)
}

/// Waits for a condition that the nodes bring about by themselves.
pub(crate) async fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !condition() {
        assert!(Instant::now() < deadline, "in vain: {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
