//! Reads from replicas that fail, are slow or do not respond: invariants 3 and 4 of the crate.

mod cluster;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use client::{Client, Config, FileReader};
use nonpoison::Mutex;
use proto::v1;
use proto::v1::op::Kind as Op;
use proto::v1::reply::Result as Reply;
use tokio::sync::watch;
use transfer::{Control, Failed, Frame, Read, ReadPiece, ReadReply};
use types::checksum::{CHUNK, append_words};
use types::{BlockOffset, ByteSize, Code};

use cluster::{
    MockAction, MockDataConnection, MockDatanode, MockNamenode, config, content, done, file, location, path, storage,
};

const BLOCK: usize = 4 << 20;
const PIECE: usize = 1 << 20;

/// A fault of a mock datanode.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RemoteReadFault {
    None,
    /// Flips one bit of the byte at this offset of every block.
    BitFlip(usize),
    /// Closes the connection before the piece at this offset.
    DisconnectAt(usize),
    Refuses(Code),
    Silent,
    /// Has only this many bytes of each block.
    Short(usize),
    /// Delays each reply by this time.
    Slow(Duration),
    /// Delays reads past the start of the file until two offsets are being read, on any datanodes.
    AwaitConcurrentRead,
}

/// The timeout of a wait for an expected event.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The requests and disconnections that one datanode has observed.
#[derive(Debug)]
struct DatanodeReadLog {
    reads: Mutex<Vec<Read>>,
    /// The number of connections that the client has closed.
    closed: watch::Sender<usize>,
}

impl DatanodeReadLog {
    fn new() -> Arc<Self> {
        Arc::new(Self { reads: Mutex::default(), closed: watch::Sender::new(0) })
    }

    fn reads(&self) -> Vec<Read> {
        self.reads.lock().clone()
    }
}

/// The block numbers and offsets that are being read on all datanodes.
type ActiveOffsets = watch::Sender<BTreeSet<(u32, u64)>>;

/// Starts a datanode that serves the blocks of `content` and logs the requests.
async fn replica(
    content: Bytes,
    fault: RemoteReadFault,
    log: Arc<DatanodeReadLog>,
    active_offsets: Arc<ActiveOffsets>,
) -> MockDatanode {
    MockDatanode::start(move |peer| serve(peer, content.clone(), fault, Arc::clone(&log), Arc::clone(&active_offsets)))
        .await
}

async fn serve(
    mut peer: MockDataConnection,
    content: Bytes,
    fault: RemoteReadFault,
    log: Arc<DatanodeReadLog>,
    active_offsets: Arc<ActiveOffsets>,
) {
    while let Some(Frame::Control(Control::Read(read))) = peer.receive().await {
        assert_eq!(read.token.as_bytes(), b"to read", "wrong read token");
        log.reads.lock().push(read.clone());
        let start = read.block.number() as usize * BLOCK;
        let block = content.slice(start..content.len().min(start + BLOCK));
        let total = if let RemoteReadFault::Short(length) = fault { length } else { block.len() };
        match fault {
            RemoteReadFault::Silent => {
                assert_eq!(peer.receive().await, None, "nothing is sent on a connection with an outstanding reply");
                log.closed.send_modify(|closed| *closed += 1);
                return;
            }
            RemoteReadFault::Slow(time) => tokio::time::sleep(time).await,
            RemoteReadFault::AwaitConcurrentRead if read.block.number() == 0 && read.offset.get() == 0 => {}
            RemoteReadFault::AwaitConcurrentRead => {
                let key = (read.block.number(), read.offset.get());
                active_offsets.send_modify(|active_offsets| {
                    active_offsets.insert(key);
                });
                let mut offsets = active_offsets.subscribe();
                let result =
                    tokio::time::timeout(TIMEOUT, offsets.wait_for(|active_offsets| active_offsets.len() >= 2)).await;
                drop(result.expect("another part is read at the same time").expect("the test holds the sender"));
            }
            RemoteReadFault::Refuses(code) => {
                peer.send_control(Control::Failed(Failed::new(read.storage, code, "no"))).await;
                continue;
            }
            RemoteReadFault::None
            | RemoteReadFault::BitFlip(_)
            | RemoteReadFault::DisconnectAt(_)
            | RemoteReadFault::Short(_) => {}
        }
        let first = read.offset.get() as usize / CHUNK * CHUNK;
        let end = ((read.offset.get() + read.length.get()) as usize).next_multiple_of(CHUNK).min(total);
        let offset = BlockOffset::new(first as u64);
        let length = ByteSize::new(end.saturating_sub(first) as u64);
        peer.send_control(Control::ReadReply(ReadReply {
            offset,
            length,
            total: ByteSize::new(total as u64),
            complete: true,
        }))
        .await;
        for position in (first..end).step_by(PIECE) {
            if matches!(fault, RemoteReadFault::DisconnectAt(fault_offset) if fault_offset <= position) {
                return;
            }
            let mut data = block[position..end.min(position + PIECE)].to_vec();
            let mut checksums = Vec::new();
            append_words(read.block, (position / CHUNK) as u64, &data, &mut checksums);
            if let RemoteReadFault::BitFlip(fault_offset) = fault
                && (position..position + data.len()).contains(&fault_offset)
            {
                data[fault_offset - position] ^= 4;
            }
            let head = ReadPiece::head(BlockOffset::new(position as u64), data.len());
            peer.send(&[&head[..], &checksums, &data].concat()).await;
        }
    }
}

struct ReaderFixture {
    namenode: MockNamenode,
    client: Client,
    logs: Vec<Arc<DatanodeReadLog>>,
    _datanodes: Vec<MockDatanode>,
}

/// A transformation of the file's block map, which initially has consecutive whole blocks.
type BlockMapEdit = fn(Vec<v1::LocatedBlock>) -> Vec<v1::LocatedBlock>;

impl ReaderFixture {
    async fn start(content: &Bytes, faults: &[RemoteReadFault]) -> Self {
        Self::start_with(content, faults, |blocks| blocks, |config| config).await
    }

    /// Starts one datanode for each fault, and a namenode that returns the block map transformed by `map`.
    async fn start_with(
        content: &Bytes,
        faults: &[RemoteReadFault],
        map: BlockMapEdit,
        configure: fn(Config) -> Config,
    ) -> Self {
        let mut datanodes = Vec::new();
        let mut replicas = Vec::new();
        let mut logs = Vec::new();
        let active_offsets = Arc::new(ActiveOffsets::new(BTreeSet::new()));
        for (number, fault) in (1..).zip(faults) {
            let log = DatanodeReadLog::new();
            let datanode = replica(content.clone(), *fault, Arc::clone(&log), Arc::clone(&active_offsets)).await;
            replicas.push(location(number, datanode.address));
            datanodes.push(datanode);
            logs.push(log);
        }
        let length = content.len();
        let namenode = MockNamenode::lead(move |received| match &received.op {
            Op::Open(open) => MockAction::Reply(Reply::Opened(v1::Opened {
                attributes: Some(file(length as u64)),
                inline: None,
                blocks: map((0..length.div_ceil(BLOCK)).map(|number| block(number, length, &replicas, open)).collect()),
                known_to: length as u64,
                ..Default::default()
            })),
            Op::ReportBadReplica(_) => done(),
            _ => MockAction::Refuse(Code::NotSupported),
        })
        .await;
        let config = configure(config(&[&namenode.address]));
        let client = Client::connect(config).await.expect("the client connects");
        Self { namenode, client, logs, _datanodes: datanodes }
    }

    /// Returns the file offset and length of every read on any datanode, in file order.
    fn reads(&self) -> Vec<(u64, u64)> {
        let reads = self.logs.iter().flat_map(|log| log.reads());
        let file_range =
            |read: Read| (read.block.number() as u64 * BLOCK as u64 + read.offset.get(), read.length.get());
        let mut reads: Vec<_> = reads.map(file_range).collect();
        reads.sort_unstable();
        reads
    }

    async fn open(&self) -> FileReader {
        self.client.open(&path("/file")).await.expect("open succeeds")
    }

    fn reported_storages(&self) -> Vec<Vec<u8>> {
        let reports = self.namenode.received().into_iter().filter_map(|received| match received.op {
            Op::ReportBadReplica(report) => Some(report.storage),
            _ => None,
        });
        reports.collect()
    }

    fn open_count(&self) -> usize {
        self.namenode.received().iter().filter(|received| matches!(received.op, Op::Open(_))).count()
    }
}

fn block(number: usize, length: usize, replicas: &[v1::Location], _request: &v1::Open) -> v1::LocatedBlock {
    let offset = number * BLOCK;
    v1::LocatedBlock {
        block: Some(v1::BlockId { inode: 9, number: number as u32 }),
        generation: 1,
        offset: offset as u64,
        length: (length - offset).min(BLOCK) as u64,
        block_offset: 0,
        writing: false,
        replicas: replicas.to_vec(),
        token: Some(v1::Token { bytes: b"to read".to_vec() }),
        key: None,
    }
}

async fn read_all(reader: &mut FileReader) -> Vec<u8> {
    let mut data = Vec::new();
    while let Some(chunk) = reader.next_chunk().await.expect("read succeeds") {
        assert!(!chunk.is_empty() && chunk.len() <= 1 << 20);
        data.extend_from_slice(&chunk);
    }
    data
}

#[tokio::test]
async fn sequential_read_requests_each_byte_once() {
    let content = content(2 * BLOCK + 12_345);
    let cluster = ReaderFixture::start(&content, &[RemoteReadFault::None]).await;
    let mut reader = cluster.open().await;
    assert_eq!(read_all(&mut reader).await, content);
    assert_eq!(reader.position(), content.len() as u64);
    let mut position = 0;
    for (offset, length) in cluster.reads() {
        assert_eq!(offset, position);
        position += length;
    }
    assert_eq!(position, content.len() as u64);
    assert_eq!(cluster.open_count(), 1);
}

#[tokio::test]
async fn large_file_is_read_in_concurrent_parts() {
    let content = content(3 * BLOCK);
    let cluster = ReaderFixture::start(&content, &[RemoteReadFault::AwaitConcurrentRead; 3]).await;
    assert_eq!(read_all(&mut cluster.open().await).await, content);
}

/// A small read from the middle of a block costs the chunks that it touches and nothing else.
#[tokio::test]
async fn positional_read_fetches_only_its_chunks() {
    let content = content(BLOCK);
    let cluster = ReaderFixture::start(&content, &[RemoteReadFault::None]).await;
    let reader = cluster.open().await;
    let mut buffer = [0; CHUNK];
    for offset in [0, 5 * CHUNK, BLOCK - CHUNK] {
        assert_eq!(reader.read_at(offset as u64, &mut buffer).await.expect("read succeeds"), CHUNK);
        assert_eq!(buffer, content[offset..offset + CHUNK]);
    }
    let chunk = CHUNK as u64;
    assert_eq!(cluster.reads(), [(0, chunk), (5 * chunk, chunk), (BLOCK as u64 - chunk, chunk)]);
}

#[tokio::test]
async fn reads_work_at_any_offset() {
    let content = content(BLOCK + 12_345);
    let cluster = ReaderFixture::start(&content, &[RemoteReadFault::None]).await;
    let mut reader = cluster.open().await;
    for (offset, length) in
        [(0, 1), (4095, 2), (BLOCK - 3, 7), (BLOCK + 12_000, 1000), (BLOCK + 12_345, 5), (1 << 40, 5)]
    {
        let mut buffer = vec![0; length];
        let read = reader.read_at(offset as u64, &mut buffer).await.expect("read succeeds");
        let end = content.len().min(offset + length);
        assert_eq!(buffer[..read], content[offset.min(end)..end], "{offset}+{length}");
        assert_eq!(
            reader.bytes_at(offset as u64, length).await.expect("read succeeds"),
            buffer[..read],
            "{offset}+{length}"
        );
    }
    reader.seek(BLOCK as u64 - 1);
    let mut buffer = [0; 2];
    assert_eq!(reader.read(&mut buffer[..1]).await.expect("read succeeds"), 1);
    assert_eq!(reader.read(&mut buffer[1..]).await.expect("read succeeds"), 1);
    assert_eq!(buffer, content[BLOCK - 1..=BLOCK]);
    reader.seek(3);
    assert_eq!(read_all(&mut reader).await, content[3..]);
}

#[tokio::test]
async fn holes_read_as_zeros_and_extents_from_inside_their_blocks() {
    let content = content(2 * BLOCK + 12_345);
    let map = |mut blocks: Vec<v1::LocatedBlock>| {
        blocks.truncate(2);
        blocks[0].length = 5000;
        blocks[1].offset += 9;
        blocks[1].block_offset = 777;
        blocks[1].length -= 777;
        blocks
    };
    let cluster = ReaderFixture::start_with(&content, &[RemoteReadFault::None], map, |config| config).await;
    let mut expected = vec![0; content.len()];
    expected[..5000].copy_from_slice(&content[..5000]);
    expected[BLOCK + 9..2 * BLOCK + 9 - 777].copy_from_slice(&content[BLOCK + 777..2 * BLOCK]);
    let mut reader = cluster.open().await;
    assert_eq!(read_all(&mut reader).await, expected);
    for (offset, length) in [(4990, 20), (6000, 100), (BLOCK, 3000), (2 * BLOCK, 12_345), (content.len() - 1, 9)] {
        let mut buffer = vec![1; length];
        let read = reader.read_at(offset as u64, &mut buffer).await.expect("read succeeds");
        assert_eq!(buffer[..read], expected[offset..content.len().min(offset + length)], "{offset}+{length}");
        assert_eq!(
            reader.bytes_at(offset as u64, length).await.expect("read succeeds"),
            buffer[..read],
            "{offset}+{length}"
        );
    }
    assert_eq!(cluster.open_count(), 1, "a cached hole needs no request");
}

/// Checks invariants 3 and 4.
#[tokio::test]
async fn damaged_replica_is_skipped_and_reported() {
    let content = content(2 * BLOCK);
    let cluster = ReaderFixture::start(&content, &[RemoteReadFault::BitFlip(3_000_000), RemoteReadFault::None]).await;
    assert_eq!(read_all(&mut cluster.open().await).await, content);
    let damaged_storage = storage(1).as_bytes().to_vec();
    assert_eq!(cluster.reported_storages(), [damaged_storage.clone(), damaged_storage]);
    // The intact prefix from the first replica is not read again.
    let fallback_reads = cluster.logs[1].reads();
    assert!(fallback_reads.iter().all(|read| read.offset.get() >= 2 << 20), "{fallback_reads:?}");
}

#[tokio::test]
async fn broken_connection_fails_over_without_report() {
    let content = content(BLOCK);
    let cluster =
        ReaderFixture::start(&content, &[RemoteReadFault::DisconnectAt(2 << 20), RemoteReadFault::None]).await;
    assert_eq!(read_all(&mut cluster.open().await).await, content);
    assert_eq!(cluster.reported_storages(), Vec::<Vec<u8>>::new());
    let fallback_reads = cluster.logs[1].reads();
    assert_eq!(fallback_reads.iter().map(|read| read.offset.get()).min(), Some(2 << 20));
}

#[tokio::test]
async fn read_fails_over_from_silent_or_refusing_datanode() {
    let content = content(100_000);
    for fault in [
        RemoteReadFault::Silent,
        RemoteReadFault::Refuses(Code::StaleGeneration),
        RemoteReadFault::Refuses(Code::NoSuchBlock),
    ] {
        let cluster = ReaderFixture::start(&content, &[fault, RemoteReadFault::None]).await;
        assert_eq!(read_all(&mut cluster.open().await).await, content);
        assert_eq!(cluster.reported_storages(), Vec::<Vec<u8>>::new(), "{fault:?}");
    }
}

/// Makes the read timeout so long that only a hedged read can switch replicas.
fn without_read_timeout(config: Config) -> Config {
    Config { read_timeout: Duration::from_secs(3600), ..config }
}

/// The hedged read starts long before the first request times out. The first connection is closed, because a reply
/// might still arrive on it.
#[tokio::test]
async fn hedged_read_overtakes_silent_datanode() {
    let content = content(100_000);
    let cluster = ReaderFixture::start_with(
        &content,
        &[RemoteReadFault::Silent, RemoteReadFault::None],
        |blocks| blocks,
        without_read_timeout,
    )
    .await;
    let read = tokio::time::timeout(TIMEOUT, async { read_all(&mut cluster.open().await).await });
    assert_eq!(read.await.expect("the hedged read completes"), content);
    let mut closed = cluster.logs[0].closed.subscribe();
    let closed = tokio::time::timeout(TIMEOUT, closed.wait_for(|closed| *closed == 1)).await;
    assert_eq!(*closed.expect("the client closes the connection").expect("the test holds the sender"), 1);
    assert_eq!(cluster.reported_storages(), Vec::<Vec<u8>>::new());
}

#[tokio::test]
async fn read_error_lists_all_silent_replicas() {
    let content = content(100_000);
    let short_timeout = |config| Config { read_timeout: Duration::from_millis(50), ..config };
    let cluster =
        ReaderFixture::start_with(&content, &[RemoteReadFault::Silent; 2], |blocks| blocks, short_timeout).await;
    let error = cluster.open().await.next_chunk().await.expect_err("no datanode replies");
    let message = error.to_string();
    assert!(message.contains("/file") && message.matches("silent for 50ms").count() == 2, "{message}");
}

/// Both replicas are remote. The first is slow, but not slow enough to trigger a hedged read.
#[tokio::test]
async fn slow_datanode_gets_fewer_reads() {
    const READS: usize = 20;
    let all_remote = |mut blocks: Vec<v1::LocatedBlock>| {
        blocks.iter_mut().flat_map(|block| &mut block.replicas).for_each(|replica| replica.distance = 4);
        blocks
    };
    let content = content(BLOCK);
    let slow = RemoteReadFault::Slow(Duration::from_millis(60));
    let cluster =
        ReaderFixture::start_with(&content, &[slow, RemoteReadFault::None], all_remote, without_read_timeout).await;
    let reader = cluster.open().await;
    let mut buffer = [0; CHUNK];
    let started = Instant::now();
    for offset in 0..READS {
        reader.read_at((offset * CHUNK) as u64, &mut buffer).await.expect("read succeeds");
    }
    let [first, second] = [0, 1].map(|node| cluster.logs[node].reads().len());
    assert!(first >= 1 && second > READS / 2, "{first} and {second} reads in {:?}", started.elapsed());
}

/// Checks invariant 4: a read returns the full length that the namenode reports.
#[tokio::test]
async fn short_replica_is_skipped_and_reported() {
    let content = content(100_000);
    let cluster = ReaderFixture::start(&content, &[RemoteReadFault::Short(50_000), RemoteReadFault::None]).await;
    assert_eq!(read_all(&mut cluster.open().await).await, content);
    assert_eq!(cluster.reported_storages(), [storage(1).as_bytes().to_vec()]);
}

#[tokio::test]
async fn read_fails_with_reasons_after_map_refresh() {
    let content = content(100_000);
    let cluster =
        ReaderFixture::start(&content, &[RemoteReadFault::BitFlip(77), RemoteReadFault::Refuses(Code::NoSuchBlock)])
            .await;
    let error = cluster.open().await.next_chunk().await.expect_err("all replicas fail");
    assert_eq!(error.code(), Code::Corrupt);
    let message = error.to_string();
    assert!(message.contains("/file") && message.contains("blk_9.0") && message.contains("checksum"), "{message}");
    assert!(cluster.open_count() > 1);
}

#[tokio::test]
async fn inline_file_needs_no_datanode() {
    let namenode = MockNamenode::lead(|_| {
        let opened = v1::Opened { attributes: Some(file(5)), inline: Some(b"hello".to_vec()), ..Default::default() };
        MockAction::Reply(Reply::Opened(opened))
    })
    .await;
    let client = cluster::connect(&namenode).await;
    let mut reader = client.open(&path("/small")).await.expect("open succeeds");
    assert_eq!(read_all(&mut reader).await, b"hello");
    let mut buffer = [0; 3];
    assert_eq!(reader.read_at(3, &mut buffer).await.expect("read succeeds"), 2);
    assert_eq!(&buffer[..2], b"lo");
}

/// Checks that the futures are `Sync`, as the body of an HTTP response may require. A boxed future is `Sync` only if it
/// is declared so.
#[expect(dead_code, reason = "the compiler checks it")]
fn futures_are_sync(client: &Client, reader: &mut FileReader, writer: &mut client::FileWriter) {
    fn is_sync(_: impl Future + Send + Sync) {}
    is_sync(client.stat(path("/file")));
    is_sync(client.open(path("/file")));
    is_sync(reader.next_chunk());
    is_sync(writer.write_all(b"data"));
}
