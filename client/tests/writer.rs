//! Writes through pipelines that fail: invariants 3, 7 and 8 of the crate.

mod cluster;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use client::{AppendOptions, Client, Config, CreateOptions, Durability};
use encryption::DataKey;
use nonpoison::Mutex;
use proto::v1;
use proto::v1::op::Kind as Op;
use proto::v1::reply::Result as Reply;
use tls::KeyPair;
use transfer::message::Ack;
use transfer::{Alive, Control, Failed, Flags, Frame, Setup};
use types::{BlockId, ByteSize, Code};

use cluster::{
    MockAction, MockDataConnection, MockDatanode, MockNamenode, config, content, damage_once, done, file, location,
    path, storage,
};

const BLOCK: u64 = 4 << 20;

/// The offset for `LoseAll` at which the mock namenode also reports an expired session.
const SESSION_ENDS: u64 = 1;

/// The behavior of the mock pipeline and namenode.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PipelineScenario {
    /// Hop 2 cannot be set up in the first block.
    SetupFails,
    /// Hop 3 is lost when a block exceeds this length in its first generation.
    LoseThird(u64),
    /// The first hop closes the connection when a block exceeds this length in its first generation.
    LoseFirst(u64),
    /// Hops 3 and 2 of the first block are lost in turn at this length, and the repair takes a moment.
    LoseTwo(u64),
    /// All hops are lost in turn at this length, starting with the last.
    LoseAll(u64),
    /// The first twenty setups fail, as if the namenode had not yet detected many lost datanodes.
    LateStart,
    /// The disk of hop 2 takes seconds for a packet of the first block.
    SlowSecond,
    Healthy,
    /// Connections to the datanodes are encrypted.
    Encrypted,
    /// Connections are encrypted, and one byte is corrupted on its way to the first hop.
    Damaged,
    /// The namenode gives new files a different replication and spread than the client expected.
    DirectoryPolicy,
}

/// The data that the hops have stored, by block, and the setups and syncs that they have received.
#[derive(Debug, Default)]
struct HopState {
    blocks: BTreeMap<BlockId, Vec<u8>>,
    setups: Vec<Setup>,
    sync_count: u64,
}

/// Acts as the first hop, and acknowledges for the whole pipeline.
async fn serve(mut peer: MockDataConnection, scenario: PipelineScenario, hop_state: Arc<Mutex<HopState>>) {
    let Some(Frame::Control(Control::Setup(setup))) = peer.receive().await else { return };
    let generation = setup.generation.get();
    let block = setup.block;
    assert_eq!(setup.token.as_bytes(), write_token(generation).bytes, "wrong write token");
    for hop in setup.downstream.iter().filter(|hop| hop.key.is_some()) {
        let token = hop.peer_token.as_ref().expect("an encrypted hop has a peer token");
        assert_eq!(
            token.as_bytes(),
            write_token(generation).bytes,
            "the peer token must be renewed in each generation"
        );
    }
    {
        let mut hop_state = hop_state.lock();
        hop_state.setups.push(setup.clone());
        let bytes = hop_state.blocks.entry(block).or_default();
        bytes.truncate(setup.resume.map_or(0, |resume| resume.offset.get() as usize));
    }
    let includes_second = setup.storage == storage(2) || setup.downstream.iter().any(|hop| hop.storage == storage(2));
    if scenario == PipelineScenario::SetupFails && block.number() == 0 && includes_second {
        return peer.send_control(Control::Failed(Failed::new(storage(2), Code::NoSpace, "no room"))).await;
    }
    if scenario == PipelineScenario::LateStart && block.number() < 20 {
        return peer.send_control(Control::Failed(Failed::new(storage(2), Code::Io, "refused"))).await;
    }
    peer.send_control(Control::Ready).await;
    while let Some(Frame::Packet(packet)) = peer.receive().await {
        packet.verify(block).expect("the checksums are valid");
        match scenario {
            PipelineScenario::LoseThird(limit) if generation == 1 && packet.end() > limit => {
                return peer.send_control(Control::Failed(Failed::new(storage(3), Code::TimedOut, "gone"))).await;
            }
            PipelineScenario::LoseTwo(limit) if generation < 3 && block.number() == 0 && packet.end() > limit => {
                let lost_storage = storage(if generation == 1 { 3 } else { 2 });
                return peer.send_control(Control::Failed(Failed::new(lost_storage, Code::TimedOut, "gone"))).await;
            }
            PipelineScenario::LoseAll(limit) if packet.end() > limit => {
                let lost_storage = setup.downstream.last().map_or(setup.storage, |hop| hop.storage);
                return peer.send_control(Control::Failed(Failed::new(lost_storage, Code::TimedOut, "gone"))).await;
            }
            PipelineScenario::LoseFirst(limit) if generation == 1 && packet.end() > limit => return,
            PipelineScenario::SlowSecond if generation == 1 && block.number() == 0 => {
                // The packet is not acknowledged, and every hop is alive.
                let times = Alive { store_times: vec![9000, 3_000_000, 9000] };
                loop {
                    peer.send_control(Control::Alive(times.clone())).await;
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            }
            PipelineScenario::SetupFails
            | PipelineScenario::LateStart
            | PipelineScenario::SlowSecond
            | PipelineScenario::LoseThird(_)
            | PipelineScenario::LoseFirst(_)
            | PipelineScenario::LoseTwo(_)
            | PipelineScenario::LoseAll(_)
            | PipelineScenario::DirectoryPolicy
            | PipelineScenario::Encrypted
            | PipelineScenario::Damaged
            | PipelineScenario::Healthy => {}
        }
        {
            let mut hop_state = hop_state.lock();
            let bytes = hop_state.blocks.entry(block).or_default();
            let start = packet.offset.get() as usize;
            assert!(start <= bytes.len(), "packets must be contiguous");
            bytes.truncate(start);
            bytes.extend_from_slice(&packet.data);
            hop_state.sync_count += u64::from(packet.flags.has(Flags::SYNC));
        }
        let length = ByteSize::new(packet.end());
        peer.send_control(Control::Ack(Ack { sequence: packet.sequence, length })).await;
        if packet.flags.has(Flags::FINISH) {
            return;
        }
    }
}

/// Returns the token for writing any block in a generation.
fn write_token(generation: u64) -> v1::Token {
    v1::Token { bytes: generation.to_le_bytes().to_vec() }
}

fn block_key(number: u32) -> DataKey {
    DataKey::from_bytes([number as u8; 32])
}

struct WriterFixture {
    namenode: MockNamenode,
    client: Client,
    hop_state: Arc<Mutex<HopState>>,
    _datanodes: Vec<MockDatanode>,
}

impl WriterFixture {
    async fn start(scenario: PipelineScenario) -> Self {
        Self::with_timeout(scenario, Duration::from_secs(10)).await
    }

    /// Starts the mocks, and a client with the given operation timeout.
    async fn with_timeout(scenario: PipelineScenario, op_timeout: Duration) -> Self {
        Self::start_with(scenario, op_timeout, false).await
    }

    /// Starts the mocks. With `has_keys`, each block has its [`block_key`].
    async fn start_with(scenario: PipelineScenario, op_timeout: Duration, has_keys: bool) -> Self {
        let hop_state = Arc::new(Mutex::new(HopState::default()));
        let mut datanodes = Vec::new();
        let mut targets = Vec::new();
        for number in 1..=3 {
            let log = Arc::clone(&hop_state);
            let key_pair = matches!(
                scenario,
                PipelineScenario::Encrypted | PipelineScenario::Damaged | PipelineScenario::LoseThird(_)
            )
            .then(KeyPair::generate);
            let datanode =
                MockDatanode::start_with(key_pair, move |peer| serve(peer, scenario, Arc::clone(&log))).await;
            let address = match scenario {
                PipelineScenario::Damaged => damage_once(datanode.address, 2 << 20).await,
                _ => datanode.address,
            };
            let key = datanode.key.map_or_else(Vec::new, |key| key.as_bytes().to_vec());
            targets.push(v1::Location { key, peer_token: Some(write_token(1)), ..location(number, address) });
            datanodes.push(datanode);
        }
        let mut refusals = if matches!(scenario, PipelineScenario::LoseTwo(_)) { 2 } else { 0 };
        let is_repaired = move || {
            refusals = i32::max(refusals - 1, -1);
            refusals < 0
        };
        let repair_check = Mutex::new(is_repaired);
        let next_block = Mutex::new(0);
        let hops = targets.clone();
        let new_block = move |exclude: &[u64]| {
            let mut next = next_block.lock();
            *next += 1;
            let mut chosen_targets: Vec<_> =
                targets.iter().filter(|target| !exclude.contains(&target.node)).cloned().collect();
            if chosen_targets.len() < 2 {
                chosen_targets.clone_from(&targets);
            }
            let block = Some(v1::BlockId { inode: 9, number: *next - 1 });
            v1::NewBlock {
                block,
                generation: 1,
                targets: chosen_targets,
                token: Some(write_token(1)),
                read_token: None,
                key: has_keys.then(|| block_key(*next - 1).into()),
            }
        };
        let append_attempts = AtomicU32::new(0);
        let namenode = MockNamenode::lead(move |received| match &received.op {
            Op::Create(create) => MockAction::Reply(Reply::Created(v1::Created {
                attributes: Some(file(0)),
                block: create.with_block.then(|| new_block(&create.exclude)),
            })),
            Op::AddBlock(add) => MockAction::Reply(Reply::Block(new_block(&add.exclude))),
            Op::NextGeneration(next) => {
                let generation = next.generation + 1;
                let remaining = hops.iter().filter(|hop| next.survivors.contains(&hop.storage)).cloned();
                let survivors =
                    remaining.map(|hop| v1::Location { peer_token: Some(write_token(generation)), ..hop }).collect();
                let token = Some(write_token(generation));
                MockAction::Reply(Reply::Generation(v1::Generation { generation, token, survivors }))
            }
            Op::AllocateBlocks(request) if request.exclude.len() > 1 => MockAction::Refuse(Code::NoDatanodes),
            Op::AllocateBlocks(request) => MockAction::Reply(Reply::Blocks(v1::NewBlocks {
                blocks: (0..request.count).map(|_| new_block(&request.exclude)).collect(),
            })),
            Op::Complete(_) | Op::Extend(_) if !(repair_check.lock())() => MockAction::Refuse(Code::NoDatanodes),
            Op::Append(append) if append.place.as_ref().is_some_and(|place| place.path == b"/slow") => {
                append_attempts.fetch_add(1, Ordering::Relaxed);
                match append_attempts.load(Ordering::Relaxed) {
                    1 | 2 => MockAction::Reply(Reply::Lease(v1::Lease { recovering: true })),
                    _ => MockAction::Reply(Reply::Created(v1::Created { attributes: Some(file(0)), block: None })),
                }
            }
            Op::Append(_) => MockAction::Reply(Reply::Created(v1::Created { attributes: Some(file(6)), block: None })),
            Op::Open(_) => MockAction::Reply(Reply::Opened(v1::Opened {
                attributes: Some(file(6)),
                inline: Some(b"inline".to_vec()),
                ..Default::default()
            })),
            Op::PutBlocks(_) if scenario == PipelineScenario::DirectoryPolicy => {
                let spread = v1::Spread::Wide.into();
                MockAction::Reply(Reply::Attributes(v1::Attributes { replication: 2, spread, ..file(1) }))
            }
            Op::Complete(_) | Op::PutInline(_) | Op::PutBlocks(_) => MockAction::Reply(Reply::Attributes(file(1))),
            Op::Extend(_) | Op::AbandonBlock(_) | Op::Abandon(_) | Op::ReleaseBlocks(_) => done(),
            Op::CloseHandles(_) if scenario == PipelineScenario::LoseAll(SESSION_ENDS) => {
                MockAction::Refuse(Code::SessionExpired)
            }
            _ => MockAction::Refuse(Code::NotSupported),
        })
        .await;
        let slow_hop_after = Duration::from_millis(500);
        let config = Config { op_timeout, slow_hop_after, ..config(&[&namenode.address]) };
        let client = Client::connect(config).await.expect("the client connects");
        Self { namenode, client, hop_state, _datanodes: datanodes }
    }

    async fn put(&self, content: &Bytes) -> Result<client::Attributes, client::Error> {
        self.client.put(&path("/file"), content.clone(), CreateOptions::default()).await
    }

    /// Writes a file through a streaming writer instead of a single `put`.
    async fn stream(&self, content: &Bytes) -> Result<client::Attributes, client::Error> {
        let size_hint = Some(content.len() as u64);
        let options = CreateOptions { atomic: true, size_hint, ..CreateOptions::default() };
        let mut writer = self.client.create(&path("/file"), options).await?;
        writer.write(content.clone()).await?;
        writer.close().await
    }

    fn ops(&self) -> Vec<Op> {
        self.namenode.received().into_iter().map(|received| received.op).collect()
    }

    /// Returns the concatenated content of all stored blocks.
    fn bytes(&self) -> Vec<u8> {
        self.hop_state.lock().blocks.values().flatten().copied().collect()
    }
}

fn replicas(numbers: &[u8]) -> Vec<Vec<u8>> {
    numbers.iter().map(|number| storage(*number).as_bytes().to_vec()).collect()
}

fn last_block(ops: &[Op]) -> v1::BlockDone {
    match ops.last() {
        Some(Op::Complete(complete)) => complete.last.clone().expect("there is a last block"),
        other => panic!("expected Complete as the last operation, got {other:?}"),
    }
}

#[tokio::test]
async fn inline_put_takes_one_operation() {
    let cluster = WriterFixture::start(PipelineScenario::Healthy).await;
    cluster.put(&content(1000)).await.expect("the file is stored");
    let [Op::PutInline(put)] = &cluster.ops()[..] else { panic!("{:?}", cluster.ops()) };
    assert_eq!(put.content, content(1000));
}

#[tokio::test]
async fn large_put_is_published_after_its_blocks() {
    let cluster = WriterFixture::start(PipelineScenario::Healthy).await;
    let content = content(2 * BLOCK as usize + 5000);
    cluster.put(&content).await.expect("the file is stored");
    assert_eq!(cluster.bytes(), content);
    let ops = cluster.ops();
    let [Op::Create(create), Op::AddBlock(second), Op::AddBlock(third), Op::Complete(complete)] = &ops[..] else {
        panic!("{ops:?}")
    };
    assert!(create.destination.is_none() && complete.publish.is_some());
    assert_eq!(second.previous.as_ref().map(|block| block.length), Some(BLOCK));
    assert_eq!(third.previous.as_ref().map(|block| block.replicas.clone()), Some(replicas(&[1, 2, 3])));
    assert_eq!(last_block(&ops).length, 5000);
}

/// Checks invariants 3 and 7.
#[tokio::test]
async fn write_survives_loss_of_a_hop() {
    for (scenario, remaining) in
        [(PipelineScenario::LoseThird(2 << 20), [1, 2]), (PipelineScenario::LoseFirst(2 << 20), [2, 3])]
    {
        let cluster = WriterFixture::start(scenario).await;
        let content = content(BLOCK as usize - 5);
        cluster.stream(&content).await.expect("the file is stored");
        assert_eq!(cluster.bytes(), content, "{scenario:?}");
        let ops = cluster.ops();
        let next = ops.iter().find_map(|op| if let Op::NextGeneration(next) = op { Some(next) } else { None });
        assert_eq!(next.expect("a new generation was requested").survivors, replicas(&remaining));
        // The block is ended early if there is still something to write when the loss is known.
        let early_block =
            ops.iter().find_map(|op| if let Op::AddBlock(add) = op { add.previous.clone() } else { None });
        let block = early_block.unwrap_or_else(|| last_block(&ops));
        assert_eq!((block.generation, block.replicas), (2, replicas(&remaining)));
        let setups = cluster.hop_state.lock().setups.clone();
        assert!(setups[1].resume.is_some_and(|resume| resume.offset.get() <= 2 << 20));
    }
}

/// Checks invariant 8.
#[tokio::test]
async fn key_stream_follows_block_offsets_across_flushes_and_lost_hops() {
    use PipelineScenario::{Healthy, LoseFirst, LoseThird, SetupFails};
    let content = content(BLOCK as usize + 70_001);
    for scenario in [Healthy, SetupFails, LoseThird(3 << 20), LoseFirst(3 << 20)] {
        let cluster = WriterFixture::start_with(scenario, Duration::from_secs(10), true).await;
        let mut writer = cluster.client.create(&path("/f"), CreateOptions::default()).await.expect("created");
        for piece in content[..5005].chunks(1001) {
            writer.write_all(piece).await.expect("written");
            writer.flush().await.expect("flushed");
        }
        writer.write(content.slice(5005..2 << 20)).await.expect("written");
        writer.write_all(&content[2 << 20..]).await.expect("written");
        writer.close().await.expect("closed");
        for (block, bytes) in &mut cluster.hop_state.lock().blocks {
            block_key(block.number()).decrypt(0, bytes);
        }
        assert!(cluster.bytes() == content, "{scenario:?}");
    }
}

#[tokio::test]
async fn flush_works_on_encrypted_pipeline() {
    let cluster = WriterFixture::start(PipelineScenario::Encrypted).await;
    let content = content(5 << 20);
    let mut writer = cluster.client.create(&path("/f"), CreateOptions::default()).await.expect("created");
    for range in [0..5, 5..70_000, 70_000..content.len()] {
        writer.write(content.slice(range)).await.expect("written");
        writer.flush().await.expect("flushed");
    }
    writer.close().await.expect("closed");
    assert_eq!(cluster.bytes(), content);
}

/// A TLS record that fails to decrypt is not the fault of a datanode.
#[tokio::test]
async fn corruption_in_transit_keeps_all_hops() {
    let cluster = WriterFixture::start(PipelineScenario::Damaged).await;
    let content = content(BLOCK as usize - 5);
    cluster.stream(&content).await.expect("the file is stored");
    assert_eq!(cluster.bytes(), content);
    let block = last_block(&cluster.ops());
    assert_eq!((block.generation, block.replicas), (2, replicas(&[1, 2, 3])));
}

#[tokio::test]
async fn degraded_block_ends_early() {
    let cluster = WriterFixture::start(PipelineScenario::LoseThird(2 << 20)).await;
    let content = content(4 << 20);
    let mut writer = cluster.client.create(&path("/f"), CreateOptions::default()).await.expect("created");
    writer.write(content.slice(..3 << 20)).await.expect("written");
    // Every byte is acknowledged, so the loss is known.
    writer.flush().await.expect("flushed");
    writer.write(content.slice(3 << 20..)).await.expect("written");
    writer.close().await.expect("closed");
    assert_eq!(cluster.bytes(), content);
    let ops = cluster.ops();
    let next = ops.iter().find_map(|op| match op {
        Op::AddBlock(v1::AddBlock { previous: Some(previous), exclude, .. }) => {
            Some((previous.clone(), exclude.clone()))
        }
        _ => None,
    });
    let (short_block, exclude) = next.expect("a second block");
    assert_eq!((short_block.length, short_block.replicas, exclude), (3 << 20, replicas(&[1, 2]), vec![3]));
    assert_eq!(last_block(&ops).length, 1 << 20);
}

/// The namenode detects any number of lost datanodes within seconds, so the writer keeps retrying.
#[tokio::test]
async fn write_survives_many_undetected_datanode_losses() {
    let cluster = WriterFixture::start(PipelineScenario::LateStart).await;
    let content = content(100_000);
    cluster.stream(&content).await.expect("the file is stored");
    assert_eq!(cluster.bytes(), content);
    cluster.put(&content).await.expect("put succeeds after the failed setups");
}

#[tokio::test]
async fn slow_hop_is_dropped_and_excluded() {
    let cluster = WriterFixture::start(PipelineScenario::SlowSecond).await;
    let content = content(4 << 20);
    let mut writer = cluster.client.create(&path("/f"), CreateOptions::default()).await.expect("created");
    writer.write(content.slice(..2 << 20)).await.expect("written");
    writer.flush().await.expect("flush succeeds without the slow hop");
    writer.write(content.slice(2 << 20..)).await.expect("written");
    writer.close().await.expect("closed");
    assert_eq!(cluster.bytes(), content);
    let next = cluster.ops().into_iter().find_map(|op| match op {
        Op::AddBlock(v1::AddBlock { previous: Some(previous), exclude, .. }) => Some((previous.replicas, exclude)),
        _ => None,
    });
    assert_eq!(next.expect("a second block is added"), (replicas(&[1, 3]), vec![2]));
}

#[tokio::test]
async fn failed_setup_is_retried_with_new_block() {
    let cluster = WriterFixture::start(PipelineScenario::SetupFails).await;
    let content = content(100_000);
    cluster.stream(&content).await.expect("the file is stored");
    assert_eq!(cluster.bytes(), content);
    let ops = cluster.ops();
    let [Op::Create(_), Op::AbandonBlock(_), Op::AddBlock(add), Op::Complete(_)] = &ops[..] else { panic!("{ops:?}") };
    assert_eq!(add.exclude, [2]);
    assert_eq!(last_block(&ops).replicas, replicas(&[1, 3]));
}

/// Checks invariants 3 and 7.
#[tokio::test]
async fn close_waits_for_repair_of_single_replica() {
    let cluster = WriterFixture::start(PipelineScenario::LoseTwo(1 << 20)).await;
    let content = content(BLOCK as usize - 5);
    cluster.stream(&content).await.expect("the file is stored");
    assert_eq!(cluster.bytes(), content);
    let ops = cluster.ops();
    let survivors: Vec<_> = ops
        .iter()
        .filter_map(|op| if let Op::NextGeneration(next) = op { Some(next.survivors.clone()) } else { None })
        .collect();
    assert_eq!(survivors, [replicas(&[1, 2]), replicas(&[1])]);
    let under_replicated =
        ops.iter().find_map(|op| if let Op::AddBlock(add) = op { add.previous.clone() } else { None });
    assert_eq!(under_replicated.expect("the block is committed before the close").replicas, replicas(&[1]));
    assert_eq!(ops.iter().filter(|op| matches!(op, Op::Complete(_))).count(), 3, "retried until the block is repaired");
}

#[tokio::test]
async fn flush_waits_for_repair_of_single_replica() {
    let cluster = WriterFixture::start(PipelineScenario::LoseTwo(0)).await;
    let mut writer = cluster.client.create(&path("/f"), CreateOptions::default()).await.expect("created");
    writer.write_all(b"precious").await.expect("written");
    writer.sync().await.expect("synced");
    let ops = cluster.ops();
    let extensions: Vec<_> = ops
        .iter()
        .filter_map(|op| if let Op::Extend(extend) = op { extend.written.clone() } else { None })
        .map(|written| (written.length, written.replicas.len()))
        .collect();
    assert_eq!(extensions, [(0, 3), (0, 3), (0, 3)], "the flush must extend the next block");
    writer.write_all(b" bytes").await.expect("written");
    writer.close().await.expect("closed");
    assert_eq!(cluster.bytes(), b"precious bytes");
}

#[tokio::test]
async fn append_rewrites_inline_content() {
    let cluster = WriterFixture::start(PipelineScenario::Healthy).await;
    let mut writer = cluster.client.append(&path("/f"), AppendOptions::default()).await.expect("opened");
    assert_eq!(writer.position(), 6);
    writer.write_all(b" and more").await.expect("written");
    assert_eq!(writer.position(), 15);
    writer.close().await.expect("closed");
    assert_eq!(cluster.bytes(), b"inline and more");
    let ops = cluster.ops();
    assert!(matches!(ops.first(), Some(Op::Append(_))), "{ops:?}");
    assert_eq!(last_block(&ops).length, 15);
}

#[tokio::test]
async fn append_waits_for_recovery() {
    let cluster = WriterFixture::start(PipelineScenario::Healthy).await;
    let writer = cluster.client.append(&path("/slow"), AppendOptions::default()).await.expect("opened");
    writer.abort().await.expect("aborted");
    let ops = cluster.ops();
    assert_eq!(ops.iter().filter(|op| matches!(op, Op::Append(_))).count(), 3, "{ops:?}");
}

#[tokio::test]
async fn ended_session_is_reported_instead_of_its_lost_pipeline() {
    let cluster = WriterFixture::start(PipelineScenario::LoseAll(SESSION_ENDS)).await;
    let error = cluster.stream(&content(100_000)).await.expect_err("the session has ended");
    assert_eq!(error.code(), Code::SessionExpired, "{error}");
}

#[tokio::test]
async fn lost_pipeline_fails_and_abandons_file() {
    let cluster = WriterFixture::start(PipelineScenario::LoseAll(0)).await;
    let error = cluster.stream(&content(100_000)).await.expect_err("one replica is not enough");
    assert_eq!(error.code(), Code::NoDatanodes);
    assert!(error.to_string().contains("/file"), "{error}");
    cluster.client.close().await.expect("close succeeds");
    assert!(cluster.ops().iter().any(|op| matches!(op, Op::Abandon(_))), "{:?}", cluster.ops());
}

/// Flushes and then syncs a file, and returns the number of syncs that its datanodes have received.
async fn count_syncs(durability: Durability) -> u64 {
    let cluster = WriterFixture::start(PipelineScenario::Healthy).await;
    let options = CreateOptions { durability: Some(durability), ..CreateOptions::default() };
    let mut writer = cluster.client.create(&path("/log"), options).await.expect("created");
    writer.write_all(b"one").await.expect("written");
    writer.flush().await.expect("flushed");
    assert_eq!(cluster.bytes(), b"one");
    writer.write_all(b"two").await.expect("written");
    writer.sync().await.expect("synced");
    assert_eq!(cluster.bytes(), b"onetwo");
    let sync_count = cluster.hop_state.lock().sync_count;
    assert_eq!(writer.position(), 6);
    writer.close().await.expect("closed");
    let lengths: Vec<_> = cluster
        .ops()
        .iter()
        .filter_map(
            |op| if let Op::Extend(extend) = op { extend.written.as_ref().map(|block| block.length) } else { None },
        )
        .collect();
    assert_eq!(lengths, [3, 6]);
    sync_count
}

#[tokio::test]
async fn flush_syncs_the_length_that_it_commits_except_at_level_memory() {
    assert_eq!(count_syncs(Durability::Close).await, 2);
    assert_eq!(count_syncs(Durability::Memory).await, 1);
}

#[tokio::test]
async fn dropped_writer_releases_its_lease() {
    let cluster = WriterFixture::start(PipelineScenario::Healthy).await;
    let atomic = CreateOptions { atomic: true, ..CreateOptions::default() };
    let mut unnamed_writer = cluster.client.create(&path("/a"), atomic).await.expect("created");
    unnamed_writer.write(content(100_000)).await.expect("written");
    drop(unnamed_writer);
    let mut named_writer = cluster.client.create(&path("/b"), CreateOptions::default()).await.expect("created");
    named_writer.write(content(2 << 20)).await.expect("written");
    drop(named_writer);
    cluster.client.close().await.expect("close succeeds");
    let ops = cluster.ops();
    assert_eq!(ops.iter().filter(|op| matches!(op, Op::Abandon(_))).count(), 1, "{ops:?}");
    let final_block =
        ops.iter().find_map(|op| if let Op::Complete(complete) = op { complete.last.clone() } else { None });
    assert_eq!(final_block.map(|block| block.length), Some(2 << 20));
}

#[tokio::test]
async fn empty_file_needs_no_datanode() {
    let cluster = WriterFixture::start(PipelineScenario::Healthy).await;
    let writer = cluster.client.create(&path("/empty"), CreateOptions::default()).await.expect("created");
    writer.close().await.expect("closed");
    assert!(matches!(
        &cluster.ops()[..],
        [Op::Create(_), Op::Complete(v1::Complete { last: None, publish: None, .. })]
    ));
}

#[tokio::test]
async fn put_with_preallocated_block_takes_one_operation() {
    let cluster = WriterFixture::start(PipelineScenario::Healthy).await;
    let content = content(100_000);
    for _ in 0..4 {
        cluster.put(&content).await.expect("the file is stored");
    }
    let ops = cluster.ops();
    let [Op::AllocateBlocks(first), Op::PutBlocks(_), Op::AllocateBlocks(second), rest @ ..] = &ops[..] else {
        panic!("{ops:?}")
    };
    assert_eq!((first.count, second.count), (1, 2));
    let [Op::PutBlocks(_), Op::PutBlocks(put), Op::AllocateBlocks(_), Op::PutBlocks(_)] = rest else {
        panic!("{rest:?}")
    };
    let [block] = &put.blocks[..] else { panic!("{put:?}") };
    assert_eq!((block.length, &block.replicas), (100_000, &replicas(&[1, 2, 3])));
    assert_eq!(cluster.bytes(), [&content[..]; 4].concat());
}

#[tokio::test]
async fn only_short_blocks_go_to_each_replica_directly() {
    for (length, expected) in [(256 << 10, &[0, 0, 0][..]), ((256 << 10) + 1, &[2])] {
        let cluster = WriterFixture::start(PipelineScenario::Healthy).await;
        cluster.put(&content(length)).await.expect("the file is stored");
        let downstream_hops: Vec<usize> =
            cluster.hop_state.lock().setups.iter().map(|setup| setup.downstream.len()).collect();
        assert_eq!(downstream_hops, expected);
        assert_eq!(cluster.bytes(), content(length));
    }
}

#[tokio::test]
async fn directory_policy_is_cached_from_first_file() {
    let cluster = WriterFixture::start(PipelineScenario::DirectoryPolicy).await;
    for _ in 0..3 {
        cluster.put(&content(100_000)).await.expect("the file is stored");
    }
    let requested_copies = |ops: Vec<Op>| -> Vec<(u32, i32)> {
        let copies_of = |op: &Op| match op {
            Op::AllocateBlocks(request) => Some((request.replication, request.spread)),
            _ => None,
        };
        ops.iter().filter_map(copies_of).collect()
    };
    let default = (3, v1::Spread::Unspecified.into());
    let policy = (2, v1::Spread::Wide.into());
    let allocations = requested_copies(cluster.ops());
    assert_eq!(
        (allocations[0], &allocations[1..]),
        (default, &[policy][..]),
        "the second allocation must cover both remaining files"
    );
    // Another directory uses the default, and an explicit replication takes precedence.
    let options = CreateOptions { replication: Some(4), ..CreateOptions::default() };
    cluster.client.put(&path("/d/file"), content(100_000), options).await.expect("the file is stored");
    assert_eq!(requested_copies(cluster.ops()).last(), Some(&(4, v1::Spread::Unspecified.into())));
}

/// The request that creates an unnamed file carries its future path.
#[tokio::test]
async fn atomic_create_sends_intended_path() {
    let cluster = WriterFixture::start(PipelineScenario::Healthy).await;
    cluster.stream(&content(300_000)).await.expect("the file is stored");
    let ops = cluster.ops();
    let Some(Op::Create(v1::Create { destination: None, meant_for: Some(intended), .. })) = ops.first() else {
        panic!("{ops:?}")
    };
    let file = v1::Where { base: 1, path: b"/file".to_vec() };
    assert_eq!(intended.kind, Some(v1::intended_path::Kind::Place(file)));
}

/// Checks invariants 3 and 7.
#[tokio::test]
async fn failed_put_releases_block_and_retries_with_another() {
    for scenario in [PipelineScenario::SetupFails, PipelineScenario::LoseFirst(50_000)] {
        let cluster = WriterFixture::with_timeout(scenario, Duration::from_secs(2)).await;
        let content = content(100_000);
        let result = cluster.put(&content).await;
        cluster.client.close().await.expect("close succeeds");
        let ops = cluster.ops();
        assert!(!ops.iter().any(|op| matches!(op, Op::NextGeneration(_))), "{ops:?}");
        assert!(ops.iter().any(|op| matches!(op, Op::ReleaseBlocks(_))), "{ops:?}");
        if scenario == PipelineScenario::SetupFails {
            result.expect("the file is stored");
            let excluded = ops.iter().find_map(|op| match op {
                Op::AllocateBlocks(request) if !request.exclude.is_empty() => Some(request.exclude.clone()),
                _ => None,
            });
            assert_eq!(excluded, Some(vec![2]));
            let put = ops.iter().find_map(|op| if let Op::PutBlocks(put) = op { Some(put) } else { None });
            assert_eq!(put.expect("the file is stored").blocks[0].replicas, replicas(&[1, 3]));
        } else {
            // Every pipeline fails in this scenario, so the put fails and commits nothing.
            assert_eq!(result.expect_err("every pipeline fails").code(), Code::NoDatanodes);
            assert!(!ops.iter().any(|op| matches!(op, Op::PutBlocks(_))), "{ops:?}");
        }
    }
}
