//! Tests of datanode pipelines on real sockets and disks, with a fake namenode.

mod connections;
mod fixture;
mod local;
mod media;
mod namenode;
mod scrub;
mod stripe_fixture;
mod stripe_reads;
mod stripe_tasks;
mod sync_threads;
mod tokens;

use std::fs::File;
use std::num::NonZero;
use std::os::unix::fs::FileExt;

use proto::v1;
use rustix::fs::{Advice, fadvise};
use tokio::io::AsyncWriteExt;
use transfer::machine::{WriterInput as Input, WriterOutput as Output};
use transfer::{Control, DurabilityLevel, Failed, Frame, ReadError, Setup, frame};
use types::token::{Right, Token};
use types::{ByteSize, ClusterId, Code, GenStamp, StorageId};

use crate::fixture::{
    CLUSTER, MAX, TestConnection, TestDatanode, TestPipeline, block, content, read, read_on, token, until, write,
};
use crate::namenode::FakeNamenode;

async fn start_three(namenode: &FakeNamenode) -> [TestDatanode; 3] {
    [TestDatanode::start(namenode).await, TestDatanode::start(namenode).await, TestDatanode::start(namenode).await]
}

/// Returns a write token for the second generation of block 1.
fn resume_token() -> Token {
    token(block(1), GenStamp::new(2), Right::Write)
}

fn refusal_code(result: Result<Vec<u8>, ReadError>) -> Code {
    match result {
        Err(ReadError::Failed(Failed { code, .. })) => code,
        other => panic!("expected a refusal, got {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_replica_returns_written_data_at_every_level() {
    write_and_read_at_every_level(&FakeNamenode::start().await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn encrypted_writes_and_reads_round_trip() {
    write_and_read_at_every_level(&FakeNamenode::start_with_keys().await).await;
}

async fn write_and_read_at_every_level(namenode: &FakeNamenode) {
    let nodes = start_three(namenode).await;
    let content = content((3 << 20) + 777);
    for (number, level) in [(1, DurabilityLevel::Memory), (2, DurabilityLevel::Close), (3, DurabilityLevel::Always)] {
        write(block(number), level, nodes.iter().map(TestDatanode::hop).collect(), &content).await;
        for node in &nodes {
            assert!(read(node, block(number), 1, 0, content.len() as u64).await.expect("reads") == content);
            assert_eq!(read(node, block(number), 1, 4095, 3).await.expect("reads"), content[4095..4098]);
            let end = content.len() as u64;
            assert_eq!(read(node, block(number), 1, end - 1, 1).await.expect("reads"), content[content.len() - 1..]);
            let short_error = ReadError::Short { wanted: end + 1, total: end };
            assert_eq!(read(node, block(number), 1, 0, end + 1).await, Err(short_error));
            assert_eq!(node.complete_replicas().len(), number as usize);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_do_not_depend_on_what_is_cached() {
    const SIZE: u64 = 2 << 20;
    let content = content(SIZE as usize + 777);
    for namenode in [FakeNamenode::start().await, FakeNamenode::start_with_keys().await] {
        let node = TestDatanode::start(&namenode).await;
        write(block(1), DurabilityLevel::Close, vec![node.hop()], &content).await;
        let path = &node.complete_replicas()[0];
        let file = File::open(path).expect("opens");
        let mut connection = TestConnection::connect_to_hop(&node.hop()).await.expect("connects");
        // Nothing is evicted, then the header, the checksums, the middle of the data and its end.
        for (start, length) in [(0, 1), (0, 4096), (4096, 4096), (SIZE / 2, SIZE / 4), (SIZE, SIZE)] {
            for range in [0..0, 5..6, SIZE / 2 - 70_000..SIZE / 2 + 50_000, SIZE..SIZE + 777, 1..SIZE + 777] {
                std::fs::read(path).expect("reads");
                fadvise(&file, start, NonZero::new(length), Advice::DontNeed).expect("evicts");
                let bytes = read_on(&mut connection, &node, block(1), 1, range.start, range.end - range.start).await;
                let expected = &content[range.start as usize..range.end as usize];
                assert!(bytes.expect("reads") == expected, "{range:?} without {length} bytes at {start}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn datanode_registers_with_namenode_that_requires_keys() {
    let namenode = FakeNamenode::start_with_keys().await;
    let node = TestDatanode::start(&namenode).await;
    assert_eq!(node.id(), Some(fixture::FIRST_KEYED));
}

#[tokio::test(flavor = "multi_thread")]
async fn one_connection_serves_many_reads() {
    let namenode = FakeNamenode::start().await;
    let node = TestDatanode::start(&namenode).await;
    let content = content(3 << 20);
    write(block(1), DurabilityLevel::Memory, vec![node.hop()], &content).await;
    let mut connection = TestConnection::connect(node.address, CLUSTER).await.expect("connects");
    for offset in (0..2 << 20).step_by(100_001) {
        let actual = read_on(&mut connection, &node, block(1), 1, offset as u64, 1 << 20).await.expect("reads");
        assert!(actual == content[offset..offset + (1 << 20)]);
        let result = read_on(&mut connection, &node, block(2), 1, 0, 1).await;
        assert_eq!(refusal_code(result), Code::NoSuchBlock);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn flushed_bytes_are_readable_during_write() {
    let namenode = FakeNamenode::start().await;
    let nodes = start_three(&namenode).await;
    let content = content(300_000);
    let mut pipeline =
        TestPipeline::open(block(1), DurabilityLevel::Close, nodes.iter().map(TestDatanode::hop).collect()).await;
    let mut written = 0;
    for (length, sync) in [(10, false), (5000, true), (5001, false), (200_000, false), (300_000, true)] {
        pipeline.feed(Input::Write(content.slice(written..length))).await;
        written = length;
        pipeline.flush(sync).await;
        for node in &nodes {
            assert!(read(node, block(1), 1, 0, length as u64).await.expect("reads") == content[..length]);
        }
    }
    assert!(matches!(pipeline.finish().await, Output::Finished { .. }));
    assert!(read(&nodes[2], block(1), 1, 0, 300_000).await.expect("reads") == content);
}

async fn write_and_lose_hop(lost_index: usize) {
    let namenode = FakeNamenode::start().await;
    let mut nodes = start_three(&namenode).await;
    let content = content(3 << 20);
    let mut pipeline =
        TestPipeline::open(block(1), DurabilityLevel::Close, nodes.iter().map(TestDatanode::hop).collect()).await;
    pipeline.feed(Input::Write(content.slice(..1_000_005))).await;
    pipeline.flush(false).await;

    nodes[lost_index].stop().await;
    let mut outputs = pipeline.feed(Input::Write(content.slice(1_000_005..))).await;
    let output = match outputs.pop() {
        Some(output) => output,
        None => pipeline.next().await,
    };
    let remaining_nodes: Vec<_> = (0..3).filter(|index| *index != lost_index).map(|index| &nodes[index]).collect();
    let Output::Lost { failed, survivors, acked } = output else { panic!("expected a lost hop, got {output:?}") };
    assert_eq!(failed.storage, nodes[lost_index].storage, "{failed}");
    assert_eq!(survivors, remaining_nodes.iter().map(|node| node.storage).collect::<Vec<_>>());
    assert!(acked >= ByteSize::new(1_000_005));

    let remaining_hops = remaining_nodes.iter().map(|node| node.hop()).collect();
    let resume = Input::Resume { generation: GenStamp::new(2), token: resume_token(), hops: remaining_hops };
    assert_eq!(pipeline.feed(resume).await, []);
    let length = ByteSize::new(content.len() as u64);
    assert_eq!(pipeline.finish().await, Output::Finished { length, replicas: survivors });
    for node in remaining_nodes {
        assert!(read(node, block(1), 2, 0, content.len() as u64).await.expect("reads") == content);
        assert_eq!(refusal_code(read(node, block(1), 1, 0, 1).await), Code::StaleGeneration);
    }
    // The replica on the lost node has an earlier generation, and serves only its prefix.
    nodes[lost_index].run().await;
    assert!(read(&nodes[lost_index], block(1), 2, 0, 1_000_005).await.expect("reads") == content[..1_000_005]);
    assert!(read(&nodes[lost_index], block(1), 2, 0, content.len() as u64).await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn pipeline_survives_loss_of_first_hop() {
    write_and_lose_hop(0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pipeline_survives_loss_of_middle_hop() {
    write_and_lose_hop(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pipeline_survives_loss_of_last_hop() {
    write_and_lose_hop(2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn synced_bytes_of_open_block_survive_restart() {
    let namenode = FakeNamenode::start().await;
    let mut node = TestDatanode::start(&namenode).await;
    let content = content(200_000);
    let mut pipeline = TestPipeline::open(block(1), DurabilityLevel::Close, vec![node.hop()]).await;
    pipeline.feed(Input::Write(content.slice(..100_001))).await;
    pipeline.flush(true).await;
    drop(pipeline);
    node.stop().await;
    node.run().await;
    assert!(read(&node, block(1), 1, 0, 100_001).await.expect("reads") == content[..100_001]);
}

#[tokio::test(flavor = "multi_thread")]
async fn zombie_writer_is_fenced_by_next_generation() {
    let namenode = FakeNamenode::start().await;
    let node = TestDatanode::start(&namenode).await;
    let content = content(100_000);
    let mut zombie = TestPipeline::open(block(1), DurabilityLevel::Close, vec![node.hop()]).await;
    zombie.feed(Input::Write(content.slice(..5000))).await;
    zombie.flush(false).await;

    let mut connection = TestConnection::connect(node.address, CLUSTER).await.expect("connects");
    let setup = |generation, offset| {
        Frame::Control(Control::Setup(Setup {
            block: block(1),
            generation: GenStamp::new(generation),
            storage: node.storage,
            downstream: Vec::new(),
            level: DurabilityLevel::Close,
            max_length: MAX,
            resume: Some(transfer::Resume {
                from_generation: GenStamp::FIRST,
                offset: types::BlockOffset::new(offset),
            }),
            token: resume_token(),
            upstream_hops: None,
        }))
    };
    connection.send(&setup(2, 5000)).await;
    assert_eq!(connection.next().await, Some(Frame::Control(Control::Ready)));

    zombie.feed(Input::Write(content.slice(5000..))).await;
    let outcome = zombie.finish().await;
    assert!(matches!(&outcome, Output::Broken { failed } if failed.code == Code::StaleGeneration), "{outcome:?}");
    assert_eq!(read(&node, block(1), 2, 0, 5000).await.expect("reads"), content[..5000]);
    let mut late_connection = TestConnection::connect(node.address, CLUSTER).await.expect("connects");
    late_connection.send(&setup(2, 0)).await;
    let reply = late_connection.next().await;
    assert!(
        matches!(&reply, Some(Frame::Control(Control::Failed(failed))) if failed.code == Code::StaleGeneration),
        "{reply:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn reader_detects_corruption_on_disk() {
    let namenode = FakeNamenode::start().await;
    let node = TestDatanode::start(&namenode).await;
    let content = content(100_000);
    write(block(1), DurabilityLevel::Close, vec![node.hop()], &content).await;
    let file = File::options().write(true).open(&node.complete_replicas()[0]).expect("opens");
    let data_offset = file.metadata().expect("reads the metadata").len() - content.len() as u64;
    file.write_all_at(&[!content[50_000]], data_offset + 50_000).expect("writes");
    let error = read(&node, block(1), 1, 0, 100_000).await.expect_err("the replica is damaged");
    assert!(matches!(error, ReadError::Corrupt(mismatch) if mismatch.chunk == 12), "{error}");
    assert_eq!(
        read(&node, block(1), 1, 60_000, 100).await.expect("other chunks are readable"),
        content[60_000..60_100]
    );

    // The server itself detects and reports a damaged header.
    file.write_all_at(&[0xff; 64], 0).expect("writes");
    assert_eq!(refusal_code(read(&node, block(1), 1, 60_000, 100).await), Code::Corrupt);
    until("the bad replica is reported", || namenode.with_state(|leader| !leader.bad.is_empty())).await;
    assert_eq!(namenode.with_state(|leader| leader.bad[0].block), Some(block(1).into()));
}

fn delete(node: &TestDatanode, number: u32) -> v1::Task {
    let storage = node.storage.as_bytes().to_vec();
    let task = v1::DeleteReplica { storage, block: Some(block(number).into()), generation: 1, due: 9 };
    v1::Task { kind: Some(v1::task::Kind::Delete(task)) }
}

fn copy(sources: &[&TestDatanode], target: &TestDatanode, length: u64) -> v1::Task {
    let location = |node: &&TestDatanode| v1::Location {
        node: 1,
        storage: node.storage.as_bytes().to_vec(),
        transfer: node.address.to_string(),
        host: String::new(),
        silent: false,
        local: None,
        distance: 0,
        key: node.key().map_or_else(Vec::new, |key| key.as_bytes().to_vec()),
        peer_token: None,
        decodes: false,
    };
    let task = v1::CopyReplica {
        storage: target.storage.as_bytes().to_vec(),
        block: Some(block(1).into()),
        generation: 1,
        length,
        sources: sources.iter().map(location).collect(),
        token: Some((&token(block(1), GenStamp::FIRST, Right::Copy)).into()),
        ..Default::default()
    };
    v1::Task { kind: Some(v1::task::Kind::Copy(task)) }
}

async fn run_task(namenode: &FakeNamenode, node: &TestDatanode, task: v1::Task) -> v1::TaskResult {
    until("the node is registered", || node.id().is_some()).await;
    let id = node.id().expect("registered");
    namenode.with_state(|leader| leader.tasks.entry(id).or_default().push(task.clone()));
    let find = || {
        namenode.with_state(|leader| leader.results.iter().find(|result| result.task.as_ref() == Some(&task)).cloned())
    };
    until("the task result is reported", || find().is_some()).await;
    find().expect("the result was reported")
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_skips_damaged_source_and_can_be_deleted() {
    copy_and_delete(&FakeNamenode::start().await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_works_over_encrypted_connection() {
    copy_and_delete(&FakeNamenode::start_with_keys().await).await;
}

async fn copy_and_delete(namenode: &FakeNamenode) {
    let nodes = start_three(namenode).await;
    let [intact_node, damaged_node, target] = &nodes;
    let content = content((2 << 20) + 5);
    write(block(1), DurabilityLevel::Close, vec![intact_node.hop(), damaged_node.hop()], &content).await;
    let file = File::options().write(true).open(&damaged_node.complete_replicas()[0]).expect("opens");
    let data_offset = file.metadata().expect("reads the metadata").len() - content.len() as u64;
    file.write_all_at(&[!content[1_500_000]], data_offset + 1_500_000).expect("writes");

    let task = copy(&[damaged_node, intact_node], target, content.len() as u64);
    let result = run_task(namenode, target, task.clone()).await;
    let bad_sources = vec![damaged_node.storage.as_bytes().to_vec()];
    assert_eq!(result, v1::TaskResult { task: Some(task.clone()), bad_sources, ..Default::default() });
    assert!(read(target, block(1), 1, 0, content.len() as u64).await.expect("reads") == content);
    // Repeating the task is harmless.
    namenode.with_state(|leader| leader.results.clear());
    assert_eq!(run_task(namenode, target, task).await.error, None);

    let result = run_task(namenode, target, delete(target, 1)).await;
    assert_eq!(result.error, None);
    assert!(target.complete_replicas().is_empty());
    assert_eq!(refusal_code(read(target, block(1), 1, 0, 1).await), Code::NoSuchBlock);

    // A copy without an intact source leaves no replica.
    let result = run_task(namenode, target, copy(&[damaged_node], target, content.len() as u64)).await;
    assert_eq!(result.error.expect("the copy fails").typed_code(), Code::Corrupt);
    assert!(target.complete_replicas().is_empty());
}

fn gather(sources: &[&TestDatanode], target: &TestDatanode, pieces: &[(u32, u64, u64)]) -> v1::Task {
    let location = |node: &&TestDatanode| v1::Location {
        storage: node.storage.as_bytes().to_vec(),
        transfer: node.address.to_string(),
        ..Default::default()
    };
    let piece = |(number, offset, length): &(u32, u64, u64)| v1::GatherPiece {
        block: Some(block(*number).into()),
        generation: 1,
        offset: *offset,
        length: *length,
        sources: sources.iter().map(location).collect(),
        token: Some((&token(block(*number), GenStamp::FIRST, Right::Copy)).into()),
        key: None,
    };
    let task = v1::GatherReplica {
        storage: target.storage.as_bytes().to_vec(),
        block: Some(block(9).into()),
        generation: 1,
        pieces: pieces.iter().map(piece).collect(),
        ..Default::default()
    };
    v1::Task { kind: Some(v1::task::Kind::Gather(task)) }
}

/// Runs a gather task and returns its result. `run_task` cannot match it, because the echoed task lacks its pieces.
async fn run_gather(namenode: &FakeNamenode, node: &TestDatanode, task: v1::Task) -> v1::TaskResult {
    namenode.with_state(|leader| leader.results.clear());
    until("the node is registered", || node.id().is_some()).await;
    let id = node.id().expect("registered");
    namenode.with_state(|leader| leader.tasks.entry(id).or_default().push(task));
    until("the task result is reported", || namenode.with_state(|leader| !leader.results.is_empty())).await;
    namenode.with_state(|leader| leader.results.remove(0))
}

#[tokio::test(flavor = "multi_thread")]
async fn gather_changes_keys_and_never_stores_plaintext() {
    let namenode = FakeNamenode::start().await;
    let nodes = start_three(&namenode).await;
    let [intact_node, damaged_node, target] = &nodes;
    let [old_key, new_key] = [1, 2].map(|byte| encryption::DataKey::from_bytes([byte; 32]));
    let content = content(1_500_000);
    let mut ciphertext = content.to_vec();
    old_key.clone().into_encryptor().encrypt(&mut ciphertext);
    let ciphertext = bytes::Bytes::from(ciphertext);
    write(block(1), DurabilityLevel::Close, vec![intact_node.hop(), damaged_node.hop()], &ciphertext).await;
    write(block(2), DurabilityLevel::Close, vec![intact_node.hop()], &content).await;
    // The second source continues in the middle of the encrypted piece.
    let file = File::options().write(true).open(&damaged_node.complete_replicas()[0]).expect("opens");
    let data_offset = file.metadata().expect("reads the metadata").len() - content.len() as u64;
    file.write_all_at(&[!ciphertext[1_400_000]], data_offset + 1_400_000).expect("writes");
    let order = |source_key: v1::BlockKey, key: Option<v1::BlockKey>| {
        let mut task = gather(&[damaged_node, intact_node], target, &[(2, 3, 5), (1, 7, 1_499_990)]);
        let Some(v1::task::Kind::Gather(gather)) = &mut task.kind else { unreachable!() };
        gather.pieces[1].key = Some(source_key);
        gather.key = key;
        task
    };

    let short_key = || v1::BlockKey { aes_256_ctr: vec![1; 31] };
    for invalid in [
        order(old_key.clone().into(), None),
        order(old_key.clone().into(), Some(short_key())),
        order(short_key(), Some(new_key.clone().into())),
    ] {
        let error = run_gather(&namenode, target, invalid).await.error;
        assert_eq!(error.map(|error| error.typed_code()), Some(Code::InvalidArgument));
    }
    let result = run_gather(&namenode, target, order(old_key.into(), Some(new_key.clone().into()))).await;
    assert_eq!(result.error, None);
    assert!(!format!("{result:?}").contains("BlockKey"), "a key was echoed");
    let mut stored = read(target, block(9), 1, 0, 1_499_995).await.expect("reads");
    new_key.decrypt(0, &mut stored);
    assert!(stored == [&content[3..8], &content[7..1_499_997]].concat());
}

#[tokio::test(flavor = "multi_thread")]
async fn gather_joins_ranges_and_skips_damaged_source() {
    let namenode = FakeNamenode::start().await;
    let nodes = start_three(&namenode).await;
    let [intact_node, damaged_node, target] = &nodes;
    let content = content(900_000);
    write(block(1), DurabilityLevel::Close, vec![intact_node.hop(), damaged_node.hop()], &content).await;
    write(block(2), DurabilityLevel::Close, vec![intact_node.hop(), damaged_node.hop()], &content).await;
    let file = File::options().write(true).open(&damaged_node.complete_replicas()[0]).expect("opens");
    let data_offset = file.metadata().expect("reads the metadata").len() - content.len() as u64;
    file.write_all_at(&[!content[50_000]], data_offset + 50_000).expect("writes");

    // Short and long ranges of two blocks, mostly unaligned.
    let pieces = [(1, 7, 1), (2, 4095, 2), (1, 0, 300_001), (2, 100_000, 799_999), (1, 8192, 4096)];
    let expected: Vec<u8> = pieces
        .iter()
        .flat_map(|(_, offset, length)| content[*offset as usize..(*offset + *length) as usize].to_vec())
        .collect();
    let result = run_gather(&namenode, target, gather(&[damaged_node, intact_node], target, &pieces)).await;
    assert_eq!(result.error, None);
    let actual = read(target, block(9), 1, 0, expected.len() as u64).await.expect("reads");
    assert!(actual == expected);
    let Some(v1::Gathered { checksum, bad: bad_replicas }) = result.gathered else { panic!("{result:?}") };
    assert!(
        !bad_replicas.is_empty()
            && bad_replicas.iter().all(|replica| replica.storage == damaged_node.storage.as_bytes())
    );

    // Another node produces the same checksum. An existing replica is not replaced, because it may be in use.
    let other_result = run_gather(&namenode, damaged_node, gather(&[intact_node], damaged_node, &pieces)).await;
    assert_eq!(other_result.gathered.map(|gathered| gathered.checksum), Some(checksum));
    let second_result = run_gather(&namenode, target, gather(&[intact_node], target, &pieces)).await;
    assert_eq!(second_result.error.map(|error| error.typed_code()), Some(Code::Exists));
    assert!(read(target, block(9), 1, 0, 10).await.is_ok());

    // A task with a missing source block leaves no replica.
    let missing_result =
        run_gather(&namenode, intact_node, gather(&[damaged_node], intact_node, &[(1, 0, 10), (3, 0, 10)])).await;
    assert_eq!(missing_result.error.map(|error| error.typed_code()), Some(Code::NoSuchBlock));
    assert_eq!(intact_node.complete_replicas().len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn compaction_prefers_a_local_replica_and_reports_its_damage() {
    let namenode = FakeNamenode::start().await;
    let [remote, local, _] = &start_three(&namenode).await;
    let content = content(100_000);
    write(block(1), DurabilityLevel::Close, vec![remote.hop(), local.hop()], &content).await;
    let file = File::options().write(true).open(&local.complete_replicas()[0]).expect("opens");
    let data_offset = file.metadata().expect("reads the metadata").len() - content.len() as u64;
    file.write_all_at(&[!content[50_000]], data_offset + 50_000).expect("writes");

    let pieces = [(1, 4095, 2), (1, 49_990, 20), (1, 99_000, 1000)];
    let result = run_gather(&namenode, local, gather(&[remote, local], local, &pieces)).await;
    assert_eq!(result.error, None);
    let expected = [&content[4095..4097], &content[49_990..50_010], &content[99_000..]].concat();
    assert!(read(local, block(9), 1, 0, expected.len() as u64).await.expect("reads") == expected);
    let bad_storages: Vec<_> = result
        .gathered
        .expect("the result has a gather outcome")
        .bad
        .into_iter()
        .map(|replica| replica.storage)
        .collect();
    assert_eq!(bad_storages, [local.storage.as_bytes()]);
}

/// Checks invariant 2.
#[tokio::test(flavor = "multi_thread")]
async fn orders_of_deposed_leader_are_ignored() {
    let namenode = FakeNamenode::start().await;
    let node = TestDatanode::start(&namenode).await;
    write(block(1), DurabilityLevel::Close, vec![node.hop()], &content(10)).await;
    assert_eq!(run_task(&namenode, &node, delete(&node, 77)).await.error, None);
    let id = node.id().expect("registered");
    namenode.with_state(|leader| {
        leader.term = 4;
        leader.tasks.insert(id, vec![delete(&node, 1)]);
    });
    until("the task is dispatched", || namenode.with_state(|leader| leader.tasks.is_empty())).await;
    namenode.with_state(|leader| leader.term = 6);
    assert_eq!(run_task(&namenode, &node, delete(&node, 78)).await.error, None);
    assert_eq!(node.complete_replicas().len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn server_survives_garbage_and_foreign_clients() {
    let namenode = FakeNamenode::start().await;
    let node = TestDatanode::start(&namenode).await;
    assert!(TestConnection::connect(node.address, ClusterId::from_bytes([1; 16])).await.is_none());
    for garbage in
        [&b"GET / HTTP/1.1\r\n\r\n"[..], &[0; 100], &[0xff; 100], b"As\x02\x02\xff\xff\xff\xff\0\0\0\0\0\0\0\0"]
    {
        let mut connection = TestConnection::connect(node.address, CLUSTER).await.expect("connects");
        connection.stream.write_all(garbage).await.expect("sends");
        let outcome = connection.next().await;
        assert!(matches!(outcome, Some(Frame::Control(Control::Failed(_)))), "{outcome:?}");
        let mut raw_stream = tokio::net::TcpStream::connect(node.address).await.expect("connects");
        raw_stream.write_all(garbage).await.expect("sends");
    }
    let mut connection = TestConnection::connect(node.address, CLUSTER).await.expect("connects");
    connection.send(&Frame::Control(Control::Ready)).await;
    assert!(matches!(connection.next().await, Some(Frame::Control(Control::Failed(_)))));

    let unknown_hop = transfer::Hop { storage: StorageId::from_bytes([9; 16]), ..node.hop() };
    let mut pipeline = TestPipeline::open(block(1), DurabilityLevel::Close, vec![unknown_hop]).await;
    let outcome = pipeline.finish().await;
    assert!(matches!(&outcome, Output::Broken { failed } if failed.code == Code::NotFound), "{outcome:?}");
    write(block(1), DurabilityLevel::Close, vec![node.hop()], &content(10)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pipeline_reports_unreachable_hop() {
    let namenode = FakeNamenode::start().await;
    let mut nodes = start_three(&namenode).await;
    nodes[2].stop().await;
    let mut pipeline =
        TestPipeline::open(block(1), DurabilityLevel::Close, nodes.iter().map(TestDatanode::hop).collect()).await;
    let Output::Lost { failed, survivors, .. } = pipeline.next().await else { panic!("expected a lost hop") };
    assert_eq!(failed.storage, nodes[2].storage);
    assert_eq!(survivors, [nodes[0].storage, nodes[1].storage]);
    // The other hops have an empty replica or none. The write can resume in both cases.
    let hops = nodes[..2].iter().map(TestDatanode::hop).collect();
    pipeline.feed(Input::Resume { generation: GenStamp::new(2), token: resume_token(), hops }).await;
    pipeline.feed(Input::Write(content(100))).await;
    assert!(matches!(pipeline.finish().await, Output::Finished { .. }));
}

/// Checks invariant 3.
#[tokio::test(flavor = "multi_thread")]
async fn loss_of_last_volume_is_fatal_and_reported() {
    let namenode = FakeNamenode::start().await;
    let node = TestDatanode::start(&namenode).await;
    let failure = node.running.as_ref().expect("the datanode is running").failed();
    std::fs::remove_file(node.directory.path().join("volume.toml")).expect("removes");
    assert_eq!(failure.await.part, "volumes");
    until("the failure is reported", || {
        namenode
            .with_state(|leader| leader.storages.get(&node.storage.as_bytes()[..]).is_some_and(|report| report.failed))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_keeps_id_and_replicas_across_restart() {
    let namenode = FakeNamenode::start().await;
    let _first = TestDatanode::start(&namenode).await;
    let mut node = TestDatanode::start(&namenode).await;
    until("the node is registered", || node.id().is_some()).await;
    let id = node.id();
    write(block(1), DurabilityLevel::Close, vec![node.hop()], &content(10)).await;
    node.stop().await;
    node.run().await;
    assert_eq!(node.id(), id);
    assert_eq!(read(&node, block(1), 1, 0, 10).await.expect("reads"), content(10));
    until("the replica is counted", || {
        namenode.with_state(|leader| {
            leader.storages.get(&node.storage.as_bytes()[..]).is_some_and(|report| report.replicas == 1)
        })
    })
    .await;
}
