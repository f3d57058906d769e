//! The tasks `EncodeStripe` and `CheckStripe`.

use std::time::{Duration, Instant};

use datanode::DatanodeSettings;
use proto::v1;
use types::Code;
use types::checksum::append_words;

use crate::fixture::TestDatanode;
use crate::namenode::FakeNamenode;
use crate::stripe_fixture::{SMALL, STRIPE, Stripe, UNEQUAL, location};

/// Returns the code of the error, the flag `mismatch` and the bad sources.
fn outcome(result: v1::TaskResult) -> (Option<Code>, bool, Vec<v1::SuspectReplica>) {
    let stripe = result.stripe.expect("an outcome");
    (result.error.map(|error| error.typed_code()), stripe.mismatch, stripe.bad)
}

const PASSED: (Option<Code>, bool, Vec<v1::SuspectReplica>) = (None, false, Vec::new());
const MISMATCH: (Option<Code>, bool, Vec<v1::SuspectReplica>) = (Some(Code::Corrupt), true, Vec::new());

async fn written(columns: &[&[usize]]) -> Stripe {
    Stripe::written(FakeNamenode::start().await, columns, 2, DatanodeSettings::default()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn parity_blocks_end_with_the_writers_checksums() {
    let stripe = Stripe::encoded(UNEQUAL).await;
    let mut checksums = vec![Vec::new(); 3];
    for (column, block, content) in &stripe.members {
        append_words(*block, 0, content, &mut checksums[*column]);
    }
    let length = stripe.layout.column_length as usize;
    checksums.iter_mut().for_each(|checksums| checksums.resize(length / 1024, 0));
    let row = |chunk: usize| checksums.iter().flat_map(move |checksums| &checksums[4 * chunk..4 * chunk + 4]);
    let table: Vec<u8> = (0..length / 4096).flat_map(row).copied().collect();
    for (index, home) in stripe.all_targets() {
        let parity = stripe.read_parity(index, home).await.expect("reads");
        assert!(parity[length..] == table);
        let mut checksums = Vec::new();
        append_words(STRIPE.parity_block(index), 0, &parity, &mut checksums);
        assert_eq!(crc32fast::hash(&checksums), stripe.layout.parity_checksums[index]);
    }
    assert_eq!(outcome(stripe.run_check().await), PASSED);
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_encoding_returns_the_same_result() {
    let mut stripe = written(SMALL).await;
    // The checksums follow the order of the targets, not the order of the parity blocks.
    let targets = [(1, 4), (0, 3)];
    let first = stripe.run_encode(&targets).await;
    let echo = v1::EncodeStripe { layout: None, targets: Vec::new(), ..stripe.encode_task(&targets) };
    assert_eq!(first.task, Some(v1::Task { kind: Some(v1::task::Kind::EncodeStripe(echo)) }));
    stripe.nodes[4].stop().await;
    stripe.nodes[4].run().await;
    assert_eq!(stripe.run_encode(&targets).await, first);
    stripe.layout.parity_checksums = first.stripe.expect("an outcome").checksums.into_iter().rev().collect();
    assert_eq!(outcome(stripe.run_check().await), PASSED);

    stripe.layout.parity_checksums.clear();
    stripe.layout.data.swap(0, 1);
    assert_eq!(outcome(stripe.run_encode(&targets).await), (Some(Code::Exists), false, Vec::new()));
}

#[tokio::test(flavor = "multi_thread")]
async fn sources_and_all_targets_may_be_local() {
    let mut stripe = written(SMALL).await;
    let result = stripe.run_encode(&[(0, 1), (1, 1)]).await;
    stripe.layout.parity_checksums = result.stripe.expect("an outcome").checksums;
    let home = location(&stripe.nodes[1]);
    stripe.layout.parity.iter_mut().for_each(|parity| parity.sources = vec![home.clone()]);
    assert_eq!(outcome(stripe.run_check().await), PASSED);
}

#[tokio::test(flavor = "multi_thread")]
async fn stripe_of_512_members_works_over_encrypted_connections() {
    let column = [3000; 256];
    let stripe =
        Stripe::written(FakeNamenode::start_with_keys().await, &[&column, &column], 2, DatanodeSettings::default())
            .await;
    let stripe = stripe.encode().await;
    assert_eq!(outcome(stripe.run_check().await), PASSED);
    assert_eq!(stripe.decode(3, 511).await, Ok(()));
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_source_fails_the_encoding_and_is_reported() {
    let stripe = written(UNEQUAL).await;
    let suspect = stripe.damage(0, 1_090_000);
    // The source is remote for the first datanode and local for the second.
    for (index, node) in [(0, 3), (1, 0)] {
        let result = stripe.run_encode(&[(index, node)]).await;
        assert_eq!(outcome(result), (Some(Code::Corrupt), false, vec![suspect.clone()]));
        assert!(stripe.read_parity(index, node).await.is_err());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn encoding_uses_the_next_source() {
    let mut stripe = written(SMALL).await;
    let empty = location(&stripe.nodes[4]);
    let member = &mut stripe.layout.data[0].blocks[0];
    let suspect = v1::SuspectReplica { storage: empty.storage.clone(), block: member.block, generation: 1 };
    member.sources.insert(0, empty);
    assert_eq!(outcome(stripe.run_encode(&stripe.all_targets()).await), (None, false, vec![suspect]));
}

#[tokio::test(flavor = "multi_thread")]
async fn unreachable_target_leaves_no_local_replica() {
    let mut stripe = written(SMALL).await;
    let task = stripe.encode_task(&stripe.all_targets());
    stripe.nodes[4].stop().await;
    let result = stripe.run(3, v1::task::Kind::EncodeStripe(task)).await;
    assert_eq!(outcome(result), (Some(Code::Io), false, Vec::new()));
    assert!(stripe.read_parity(0, 3).await.is_err());
    stripe.nodes[4].run().await;
    assert_eq!(outcome(stripe.run_encode(&stripe.all_targets()).await), PASSED);
}

#[tokio::test(flavor = "multi_thread")]
async fn encoding_keeps_to_its_rate() {
    let stripe = written(UNEQUAL).await;
    // The second step has to wait for the 2.5 MB of the first.
    let task = v1::EncodeStripe { rate: 2_000_000, ..stripe.encode_task(&stripe.all_targets()) };
    let started = Instant::now();
    assert_eq!(outcome(stripe.run(3, v1::task::Kind::EncodeStripe(task)).await), PASSED);
    assert!(started.elapsed() >= Duration::from_secs(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn rebuilt_parity_must_have_the_recorded_checksum() {
    let mut stripe = Stripe::encoded(SMALL).await;
    stripe.nodes.push(TestDatanode::start(&stripe.namenode).await);
    stripe.layout.data.swap(0, 1);
    assert_eq!(outcome(stripe.run_encode(&[(1, 5)]).await), MISMATCH);
    assert!(stripe.read_parity(1, 5).await.is_err());

    stripe.layout.data.swap(0, 1);
    let result = stripe.run_encode(&[(1, 5)]).await;
    assert_eq!(result.stripe.expect("an outcome").checksums, [stripe.layout.parity_checksums[1]]);
    assert!(stripe.read_parity(1, 5).await.expect("reads") == stripe.read_parity(1, 4).await.expect("reads"));
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_tasks_are_refused() {
    let stripe = written(SMALL).await;
    let changes: [fn(&mut v1::EncodeStripe); 6] = [
        |task| task.layout = None,
        |task| task.targets.clear(),
        |task| task.targets[1].index = 2,
        |task| task.targets[1].index = 0,
        |task| task.targets[1].location = None,
        |task| task.targets.swap(0, 1),
    ];
    for change in changes {
        let mut task = stripe.encode_task(&stripe.all_targets());
        change(&mut task);
        assert_eq!(outcome(stripe.run(3, v1::task::Kind::EncodeStripe(task)).await).0, Some(Code::InvalidArgument));
    }
    let elsewhere = v1::task::Kind::EncodeStripe(stripe.encode_task(&stripe.all_targets()));
    assert_eq!(outcome(stripe.run(0, elsewhere).await).0, Some(Code::NotFound));
    assert_eq!(outcome(stripe.run_check().await).0, Some(Code::InvalidArgument), "a check requires parity checksums");
}

#[tokio::test(flavor = "multi_thread")]
async fn check_catches_wrong_stored_parity() {
    let mut stripe = Stripe::encoded(UNEQUAL).await;
    let end = stripe.layout.column_length as usize;
    let correct = [stripe.read_parity(0, 3).await.expect("reads"), stripe.read_parity(1, 4).await.expect("reads")];
    let faults: [(&str, &[usize], Fault); 6] = [
        ("zero parity", &[1], |parity, end| parity[..end].fill(0)),
        ("a stale buffer", &[0], |parity, end| parity.copy_within(..end - (1 << 20), 1 << 20)),
        ("a flipped bit in the padding", &[1], |parity, end| parity[end - 1] ^= 1),
        ("one wrong table", &[1], |parity, end| parity[end] ^= 1),
        ("wrong tables, for a decoded column", &[0, 1], |parity, end| parity[end] ^= 1),
        ("wrong tables, for a column that is read", &[0, 1], |parity, end| parity[end + 8] ^= 1),
    ];
    for (name, indexes, fault) in faults {
        for (index, correct) in correct.iter().enumerate() {
            let change = |parity: &mut Vec<u8>| {
                parity.clone_from(correct);
                if indexes.contains(&index) {
                    fault(parity, end);
                }
            };
            stripe.falsify_parity(index, change).await;
        }
        assert_eq!(outcome(stripe.run_check().await), MISMATCH, "{name}");
    }
    for (index, correct) in correct.into_iter().enumerate() {
        stripe.falsify_parity(index, |parity| *parity = correct).await;
    }
    assert_eq!(outcome(stripe.run_check().await), PASSED);
}

/// A change to a parity block, given the column length.
type Fault = fn(&mut [u8], usize);

#[tokio::test(flavor = "multi_thread")]
async fn check_catches_swapped_columns_and_a_wrong_recorded_checksum() {
    let mut stripe = Stripe::encoded(SMALL).await;
    stripe.layout.data.swap(0, 1);
    assert_eq!(outcome(stripe.run_check().await), MISMATCH);
    stripe.layout.data.swap(0, 1);
    stripe.layout.parity_checksums[1] ^= 1;
    assert_eq!(outcome(stripe.run_check().await), MISMATCH);
}

#[tokio::test(flavor = "multi_thread")]
async fn unreadable_source_is_not_a_mismatch() {
    let mut stripe = Stripe::encoded(SMALL).await;
    // The check reads the shortest data column.
    let suspect = stripe.damage(3, 5000);
    assert_eq!(outcome(stripe.run_check().await), (Some(Code::Corrupt), false, vec![suspect]));
    stripe.layout.data[2].blocks[0].sources.clear();
    assert_eq!(outcome(stripe.run_check().await), PASSED, "a column without a source is decoded instead");
    stripe.nodes[3].stop().await;
    assert_eq!(outcome(stripe.run_check().await), (Some(Code::Io), false, Vec::new()));
}
