//! Replicas on this machine are read from their files, and over the network whenever that does not work: invariants 3 and 4
//! of the crate.

mod cluster;

use std::fs::File;
use std::io::{IoSlice, Write as _};
use std::mem::MaybeUninit;
use std::os::fd::AsFd;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::{Bytes, BytesMut};
use client::{Client, Config, FileReader};
use proto::v1;
use proto::v1::op::Kind as Op;
use proto::v1::reply::Result as Reply;
use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};
use tokio::net::{UnixListener, UnixStream};
use transfer::message::HelloAck;
use transfer::{Control, Failed, Frame, OpenLocal, OpenedLocal, ReadPiece, ReadReply};
use types::checksum::{CHUNK, append_words};
use types::{BlockId, BlockOffset, ByteSize, Code, InodeId};

use cluster::{
    MockAction, MockDataConnection, MockDatanode, MockNamenode, config, content, done, file, location, path, storage,
};

const LENGTH: usize = 5_000_000;
const PIECE: usize = 1 << 20;
const TOKEN: &[u8] = b"to read";

fn block() -> BlockId {
    BlockId::new(InodeId::new(9), 0)
}

/// A fault of the local socket, or of the file that it passes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LocalReadFault {
    None,
    /// One bit of the byte at this offset is flipped.
    BitFlip(usize),
    /// The file ends too early.
    Truncated,
    Refuses(Code),
    Silent,
    NoDescriptor,
    InvalidFrame,
    NoSocket,
    /// The namenode reports the boot id of another machine.
    AnotherMachine,
}

/// Writes a replica file with checksums and then data, at offsets that only the returned reply reveals.
fn replica(directory: &TempDir, content: &Bytes, fault: LocalReadFault) -> (File, OpenedLocal) {
    let mut checksums = Vec::new();
    append_words(block(), 0, content, &mut checksums);
    let mut data = content.to_vec();
    match fault {
        LocalReadFault::BitFlip(offset) => data[offset] ^= 4,
        LocalReadFault::Truncated => data.truncate(LENGTH - 1),
        LocalReadFault::None
        | LocalReadFault::Refuses(_)
        | LocalReadFault::Silent
        | LocalReadFault::NoDescriptor
        | LocalReadFault::InvalidFrame
        | LocalReadFault::NoSocket
        | LocalReadFault::AnotherMachine => {}
    }
    let path = directory.path().join("replica");
    let mut file = File::create(&path).expect("a file");
    for part in [&[0xff; 100][..], &checksums, &[0xff; 10], &data] {
        file.write_all(part).expect("write succeeds");
    }
    let checksums_offset = 100;
    let data_offset = 110 + checksums.len() as u64;
    let layout = OpenedLocal { length: ByteSize::new(LENGTH as u64), data: data_offset, words: checksums_offset };
    (File::open(path).expect("open succeeds"), layout)
}

async fn pass_descriptor(mut stream: UnixStream, file: Arc<File>, layout: OpenedLocal, fault: LocalReadFault) {
    let mut received = BytesMut::new();
    let mut frames = Vec::new();
    while frames.len() < 2 {
        match transfer::frame::decode(&mut received).expect("the client sends frames") {
            Some(Frame::Control(control)) => frames.push(control),
            Some(other) => panic!("expected a control frame, got {other:?}"),
            None => {
                assert!(stream.read_buf(&mut received).await.expect("read succeeds") > 0, "unexpected end of stream")
            }
        }
    }
    assert!(matches!(&frames[0], Control::Hello(hello) if hello.check(cluster::CLUSTER).is_ok()));
    let Control::OpenLocal(OpenLocal { block: block_id, storage: storage_id, token, .. }) = &frames[1] else {
        panic!("expected OpenLocal, got {:?}", frames[1])
    };
    assert_eq!((*block_id, *storage_id, token.as_bytes()), (block(), storage(1), TOKEN));
    let ack = Control::HelloAck(HelloAck { version: transfer::message::VERSION }).to_frame();
    stream.write_all(&ack).await.expect("send succeeds");
    let reply = match fault {
        LocalReadFault::Refuses(code) => Control::Failed(Failed::new(storage(1), code, "no")).to_frame(),
        LocalReadFault::Silent => return std::future::pending().await,
        LocalReadFault::InvalidFrame => Bytes::from_static(b"GET / HTTP/1.1\r\n\r\n"),
        _ => Control::OpenedLocal(layout).to_frame(),
    };
    let fds = [file.as_fd()];
    let send_task = stream.async_io(Interest::WRITABLE, || {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut ancillary = SendAncillaryBuffer::new(&mut space);
        if !matches!(fault, LocalReadFault::NoDescriptor | LocalReadFault::Refuses(_) | LocalReadFault::InvalidFrame) {
            assert!(ancillary.push(SendAncillaryMessage::ScmRights(&fds)));
        }
        Ok(sendmsg(&stream, &[IoSlice::new(&reply)], &mut ancillary, SendFlags::NOSIGNAL)?)
    });
    assert_eq!(send_task.await.expect("send succeeds"), reply.len());
}

/// Serves whole chunks of the block over the network, and counts the requests.
async fn serve(mut peer: MockDataConnection, content: Bytes, network_reads: Arc<AtomicUsize>) {
    while let Some(Frame::Control(Control::Read(read))) = peer.receive().await {
        network_reads.fetch_add(1, Ordering::Relaxed);
        let start = read.offset.get() as usize / CHUNK * CHUNK;
        let end = ((read.offset.get() + read.length.get()) as usize).next_multiple_of(CHUNK).min(content.len());
        let offset = BlockOffset::new(start as u64);
        let length = ByteSize::new((end - start) as u64);
        let total = ByteSize::new(content.len() as u64);
        peer.send_control(Control::ReadReply(ReadReply { offset, length, total, complete: true })).await;
        for position in (start..end).step_by(PIECE) {
            let data = &content[position..end.min(position + PIECE)];
            let mut checksums = Vec::new();
            append_words(read.block, (position / CHUNK) as u64, data, &mut checksums);
            let head = ReadPiece::head(BlockOffset::new(position as u64), data.len());
            peer.send(&[&head[..], &checksums, data].concat()).await;
        }
    }
}

struct LocalReadFixture {
    client: Client,
    namenode: MockNamenode,
    /// The number of requests for a file descriptor.
    local_opens: Arc<AtomicUsize>,
    network_reads: Arc<AtomicUsize>,
    _datanode: MockDatanode,
    directory: TempDir,
}

impl LocalReadFixture {
    async fn start(content: &Bytes, fault: LocalReadFault, configure: fn(Config) -> Config) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        // This path exceeds the length limit of a socket address.
        let long_directory = directory.path().join("d".repeat(120));
        std::fs::create_dir(&long_directory).expect("a directory");
        let local_opens = Arc::new(AtomicUsize::new(0));
        let network_reads = Arc::new(AtomicUsize::new(0));
        let (replica_file, layout) = replica(&directory, content, fault);
        let socket: PathBuf = long_directory.join("local.sock");
        if fault != LocalReadFault::NoSocket {
            // Bind at a short path, and then move the socket.
            let short_path = directory.path().join("s");
            let listener = UnixListener::bind(&short_path).expect("bind succeeds");
            std::fs::rename(&short_path, &socket).expect("rename succeeds");
            let replica_file = Arc::new(replica_file);
            let count = Arc::clone(&local_opens);
            tokio::spawn(async move {
                while let Ok((stream, _)) = listener.accept().await {
                    count.fetch_add(1, Ordering::Relaxed);
                    tokio::spawn(pass_descriptor(stream, Arc::clone(&replica_file), layout, fault));
                }
            });
        }
        let read_count = Arc::clone(&network_reads);
        let served_content = content.clone();
        let datanode =
            MockDatanode::start(move |peer| serve(peer, served_content.clone(), Arc::clone(&read_count))).await;
        let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").expect("the boot id is readable");
        let mut boot = parse_uuid(boot.trim());
        if fault == LocalReadFault::AnotherMachine {
            boot[0] ^= 1;
        }
        let local = Some(v1::LocalSocket { boot, path: socket.into_os_string().into_encoded_bytes() });
        let replica_location = v1::Location { local, ..location(1, datanode.address) };
        let located_block = v1::LocatedBlock {
            block: Some(block().into()),
            generation: 1,
            offset: 0,
            length: LENGTH as u64,
            block_offset: 0,
            writing: false,
            replicas: vec![replica_location],
            token: Some(v1::Token { bytes: TOKEN.to_vec() }),
            key: None,
        };
        let namenode = MockNamenode::lead(move |received| match &received.op {
            Op::Open(_) => MockAction::Reply(Reply::Opened(v1::Opened {
                attributes: Some(file(LENGTH as u64)),
                inline: None,
                blocks: vec![located_block.clone()],
                known_to: LENGTH as u64,
                ..Default::default()
            })),
            Op::ReportBadReplica(_) => done(),
            _ => MockAction::Refuse(Code::NotSupported),
        })
        .await;
        let client = Client::connect(configure(config(&[&namenode.address]))).await.expect("the client connects");
        Self { client, namenode, local_opens, network_reads, _datanode: datanode, directory }
    }

    async fn read_all(&self) -> Result<Vec<u8>, client::Error> {
        read_to_end(&mut self.client.open(&path("/file")).await?).await
    }

    async fn open_on_demand(&self) -> FileReader {
        self.client.open(&path("/file")).await.expect("open succeeds").with_local_reads_on_demand()
    }

    fn counts(&self) -> (usize, usize) {
        (self.local_opens.load(Ordering::Relaxed), self.network_reads.load(Ordering::Relaxed))
    }

    fn report_count(&self) -> usize {
        self.namenode.received().iter().filter(|received| matches!(received.op, Op::ReportBadReplica(_))).count()
    }
}

async fn read_to_end(reader: &mut FileReader) -> Result<Vec<u8>, client::Error> {
    let mut data = Vec::new();
    while let Some(chunk) = reader.next_chunk().await? {
        data.extend_from_slice(&chunk);
    }
    Ok(data)
}

/// Parses a UUID into its bytes.
fn parse_uuid(text: &str) -> Vec<u8> {
    let digits: String = text.chars().filter(char::is_ascii_hexdigit).collect();
    u128::from_str_radix(&digits, 16).expect("hexadecimal digits").to_be_bytes().to_vec()
}

fn unchanged(config: Config) -> Config {
    config
}

#[tokio::test]
async fn local_replica_is_read_without_network() {
    let content = content(LENGTH);
    let cluster = LocalReadFixture::start(&content, LocalReadFault::None, unchanged).await;
    assert!(cluster.read_all().await.expect("read succeeds") == content);
    let reader = cluster.client.open(&path("/file")).await.expect("open succeeds");
    for (offset, length) in
        [(0, 1), (4095, 2), (4096, 4096), (500_000, 100_000), (520_000, 8200), (LENGTH - 3, 3), (10, LENGTH - 10)]
    {
        let mut buffer = vec![0; length];
        assert_eq!(reader.read_at(offset as u64, &mut buffer).await.expect("read succeeds"), length);
        assert!(buffer == content[offset..offset + length], "{offset}+{length}");
        assert!(reader.bytes_at(offset as u64, length).await.expect("read succeeds") == buffer, "{offset}+{length}");
    }
    let (local_opens, network_reads) = cluster.counts();
    assert!((2..10).contains(&local_opens), "expected a few local opens per file");
    assert_eq!(network_reads, 0);
}

/// No failure of the local socket or file fails the read, or is reported as damage.
#[tokio::test]
async fn failed_local_read_falls_back_to_network() {
    let short_timeout = |config| Config { connect_timeout: std::time::Duration::from_secs(2), ..config };
    let content = content(LENGTH);
    for fault in [
        LocalReadFault::Refuses(Code::Busy),
        LocalReadFault::Refuses(Code::Denied),
        LocalReadFault::Silent,
        LocalReadFault::NoDescriptor,
        LocalReadFault::InvalidFrame,
        LocalReadFault::NoSocket,
        LocalReadFault::AnotherMachine,
        LocalReadFault::Truncated,
    ] {
        let cluster = LocalReadFixture::start(&content, fault, short_timeout).await;
        assert!(cluster.read_all().await.expect("read succeeds") == content, "{fault:?}");
        assert!(cluster.counts().1 > 0, "{fault:?}");
        assert_eq!(cluster.report_count(), 0, "{fault:?}");
    }
}

/// The file of the only replica is damaged, and the reader must never return its wrong bytes.
#[tokio::test]
async fn damaged_local_file_is_reported_and_not_returned() {
    let content = content(LENGTH);
    let cluster = LocalReadFixture::start(&content, LocalReadFault::BitFlip(1_500_000), unchanged).await;
    // The mock serves correct data over the network, which the reader uses after refreshing the block map.
    assert!(cluster.read_all().await.expect("read succeeds") == content);
    assert!(cluster.report_count() > 0);
    let reader = cluster.client.open(&path("/file")).await.expect("open succeeds");
    let mut buffer = [0; 3];
    assert_eq!(reader.read_at(1_500_000, &mut buffer).await.expect("read succeeds"), 3);
    assert_eq!(buffer, content[1_500_000..1_500_003]);
}

#[tokio::test]
async fn local_reads_can_be_disabled() {
    let content = content(LENGTH);
    let cluster =
        LocalReadFixture::start(&content, LocalReadFault::None, |config| Config { local_reads: false, ..config }).await;
    assert!(cluster.read_all().await.expect("read succeeds") == content);
    assert_eq!(cluster.counts().0, 0);
}

#[tokio::test]
async fn on_demand_read_returns_cold_ranges() {
    let content = content(LENGTH);
    let cluster = LocalReadFixture::start(&content, LocalReadFault::None, unchanged).await;
    let replica = File::open(cluster.directory.path().join("replica")).expect("open succeeds");
    replica.sync_all().expect("sync succeeds");
    let mut reader = cluster.open_on_demand().await;
    for (range, evicted_from) in [(0..LENGTH, 0), (4095..4097, 0), (1_234_567..LENGTH - 1, 2 << 20)] {
        rustix::fs::fadvise(&replica, evicted_from, None, rustix::fs::Advice::DontNeed).expect("evicts");
        reader.limit(range.end as u64);
        reader.seek(range.start as u64);
        assert!(read_to_end(&mut reader).await.expect("read succeeds") == content[range]);
    }
    assert_eq!(cluster.counts(), (1, 0));
}

/// A reader with parts would have read the damaged bytes while they were still intact.
#[tokio::test]
async fn on_demand_read_detects_damage_in_its_next_piece() {
    let content = content(LENGTH);
    let cluster = LocalReadFixture::start(&content, LocalReadFault::None, unchanged).await;
    let mut reader = cluster.open_on_demand().await;
    reader.limit(PIECE as u64);
    let first = reader.next_chunk().await.expect("read succeeds").expect("a chunk");
    let replica = File::options().write(true).open(cluster.directory.path().join("replica")).expect("open succeeds");
    replica.write_all_at(b"damage", 900_000).expect("write succeeds");
    assert!(read_to_end(&mut reader).await.expect("read succeeds") == content[first.len()..PIECE]);
    assert_eq!(cluster.report_count(), 1);
}

#[tokio::test]
async fn on_demand_read_falls_back_to_network() {
    let content = content(LENGTH);
    for fault in [LocalReadFault::AnotherMachine, LocalReadFault::NoSocket, LocalReadFault::Truncated] {
        let cluster = LocalReadFixture::start(&content, fault, unchanged).await;
        assert!(read_to_end(&mut cluster.open_on_demand().await).await.expect("read succeeds") == content, "{fault:?}");
        assert_eq!(cluster.report_count(), 0, "{fault:?}");
    }
}

/// Reads of the disk never start, because the only blocking thread is occupied.
#[test]
fn hung_local_disk_falls_back_to_network() {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_all().max_blocking_threads(1).build().expect("the runtime starts");
    runtime.block_on(async {
        let content = content(LENGTH);
        let short_timeout = |config| Config { read_timeout: std::time::Duration::from_secs(1), ..config };
        // The missing byte is never cached, so that its read needs the blocking thread.
        let cluster = LocalReadFixture::start(&content, LocalReadFault::Truncated, short_timeout).await;
        let mut reader = cluster.open_on_demand().await;
        let (_release, released) = std::sync::mpsc::channel::<()>();
        tokio::task::spawn_blocking(move || released.recv());
        assert!(read_to_end(&mut reader).await.expect("read succeeds") == content);
        assert_eq!(cluster.report_count(), 0);
    });
}
