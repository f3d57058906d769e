//! Tests that the scrubber detects damage in replicas that no client reads.

use std::time::Duration;

use super::*;

const CONTENT: usize = (2 << 20) + 77;

/// Inverts the byte that is `from_end` bytes before the end of a file.
fn flip(replica: &std::path::Path, from_end: u64) {
    let file = File::options().read(true).write(true).open(replica).expect("opens");
    let position = file.metadata().expect("reads the metadata").len() - from_end;
    let mut byte = [0];
    file.read_exact_at(&mut byte, position).expect("reads");
    file.write_all_at(&[!byte[0]], position).expect("writes");
}

fn report(namenode: &FakeNamenode, node: &TestDatanode) -> v1::StorageReport {
    let storage = node.storage.as_bytes().to_vec();
    namenode.with_state(|leader| leader.storages.get(&storage).cloned()).unwrap_or_default()
}

fn damaged_blocks(namenode: &FakeNamenode) -> Vec<u32> {
    let mut bad: Vec<u32> = namenode
        .with_state(|leader| leader.bad.iter().map(|bad| bad.block.expect("the report has a block").number).collect());
    bad.sort_unstable();
    bad.dedup();
    bad
}

/// Writes blocks 1 to 4, and then corrupts the data of block 1 and a checksum of block 2.
async fn write_four_and_corrupt_two(node: &TestDatanode) {
    let content = content(CONTENT);
    for number in 1..=4 {
        write(block(number), DurabilityLevel::Close, vec![node.hop()], &content).await;
    }
    let mut paths = node.complete_replicas();
    paths.sort();
    flip(&paths[0], 1_000_000);
    // The checksum table directly precedes the data.
    flip(&paths[1], CONTENT as u64 + u64::from(4 * (MAX.get() / 4096) as u32) - 40);
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_is_detected_within_scrub_interval() {
    let namenode = FakeNamenode::start().await;
    let node = TestDatanode::with_scrub_interval(&namenode, Duration::from_secs(2)).await;
    write_four_and_corrupt_two(&node).await;
    until("both damaged replicas are reported", || damaged_blocks(&namenode) == [1, 2]).await;
    until("all data was verified recently", || {
        let oldest = report(&namenode, &node).oldest_unverified_ms;
        (1..4000).contains(&oldest)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn requested_pass_verifies_all_and_reports_progress() {
    let namenode = FakeNamenode::start().await;
    let mut node = TestDatanode::start(&namenode).await;
    assert_eq!(report(&namenode, &node).scrub, None, "no pass was requested");
    write_four_and_corrupt_two(&node).await;
    let task = v1::Task { kind: Some(v1::task::Kind::Scrub(v1::Scrub { pass: 77, cancel: false })) };
    assert_eq!(run_task(&namenode, &node, task.clone()).await.error, None);
    let finished_pass = || report(&namenode, &node).scrub.filter(|scrub| scrub.ended);
    until("the pass has ended", || finished_pass().is_some()).await;
    let scrub = finished_pass().expect("the scrub progress was reported");
    assert_eq!((scrub.pass, scrub.bad, damaged_blocks(&namenode)), (77, 2, vec![1, 2]));
    assert_eq!(scrub.checked, scrub.bytes);
    assert!(scrub.bytes > 4 * CONTENT as u64, "{scrub:?}");

    // The pass stays finished after a repeated request and after a restart.
    namenode.with_state(|leader| leader.results.clear());
    assert_eq!(run_task(&namenode, &node, task).await.error, None);
    node.stop().await;
    namenode.with_state(|leader| leader.storages.clear());
    node.run().await;
    until("the node reports", || report(&namenode, &node).scrub.is_some()).await;
    let restored_pass = report(&namenode, &node).scrub.expect("the scrub progress was reported");
    assert_eq!((restored_pass.pass, restored_pass.bad, restored_pass.ended), (77, 2, true));
}
