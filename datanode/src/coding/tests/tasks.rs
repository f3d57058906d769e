//! Tests of the validation and the results of `EncodeStripe` and `CheckStripe`.

use types::Code;

use super::*;
use crate::coding::run_check;

impl LocalStripe {
    async fn check(&self) -> v1::TaskResult {
        run_check(&self.node, &v1::CheckStripe { layout: Some(self.wire.clone()), ..Default::default() }).await
    }
}

/// Returns the error code of a failed task, and whether it blames the parity.
fn failure(result: &v1::TaskResult) -> (Code, bool) {
    (
        result.error.as_ref().expect("the task fails").typed_code(),
        result.stripe.as_ref().expect("the result has a stripe outcome").mismatch,
    )
}

#[tokio::test]
async fn invalid_encode_task_is_rejected() {
    let stripe = LocalStripe::unencoded().await;
    let changes: [fn(&mut v1::EncodeStripe); 8] = [
        |task| task.layout = None,
        |task| task.targets.clear(),
        |task| task.targets[1].index = 0,
        |task| task.targets[1].index = 2,
        |task| task.targets[1].location = None,
        |task| task.targets.swap(0, 1),
        |task| task.storage[0] ^= 1,
        |task| task.generation += 1,
    ];
    for (case, change) in changes.into_iter().enumerate() {
        let mut task = stripe.encode_task(&[0, 1]);
        change(&mut task);
        assert_eq!(failure(&run_encode(&stripe.node, &task).await), (Code::InvalidArgument, false), "change {case}");
    }
}

#[tokio::test]
async fn repeated_encoding_accepts_only_equal_parity() {
    let stripe = LocalStripe::encoded().await;
    let task = stripe.encode_task(&[0, 1]);
    let second_result = run_encode(&stripe.node, &task).await;
    assert_eq!(second_result.stripe.expect("the result has a stripe outcome").checksums, stripe.wire.parity_checksums);
    stripe.falsify_parity(0, 7).await;
    assert_eq!(failure(&run_encode(&stripe.node, &task).await), (Code::Exists, false));
}

#[tokio::test]
async fn first_target_is_finished_only_after_all_others() {
    let stripe = LocalStripe::encoded().await;
    stripe.delete(TestBlock::parity(0));
    // The second target fails when it is finished, because it exists with other content.
    stripe.falsify_parity(1, 7).await;
    assert_eq!(failure(&run_encode(&stripe.node, &stripe.encode_task(&[0, 1])).await), (Code::Exists, false));
    assert!(stripe.volume(0).open_replica(TestBlock::parity(0).id, GenStamp::FIRST).is_err());
}

#[tokio::test]
async fn rebuild_is_stored_only_with_recorded_checksum() {
    let stripe = LocalStripe::encoded().await;
    stripe.delete(TestBlock::parity(1));
    let mut wrong_task = stripe.encode_task(&[1]);
    wrong_task.layout.as_mut().expect("the task has a layout").parity_checksums[1] ^= 1;
    assert_eq!(failure(&run_encode(&stripe.node, &wrong_task).await), (Code::Corrupt, true));
    assert!(!stripe.path(0, TestBlock::parity(1)).exists());
    assert_eq!(run_encode(&stripe.node, &stripe.encode_task(&[1])).await.error, None);
    assert_eq!(stripe.check().await.error, None);
}

#[tokio::test]
async fn check_reads_only_shortest_live_data_column() {
    let mut stripe = LocalStripe::encoded().await;
    stripe.delete(LONG);
    stripe.delete(TINY);
    assert_eq!(failure(&stripe.check().await), (Code::NoSuchBlock, false), "column 1 is the shortest");
    stripe.sources(TINY)[0].silent = true;
    assert_eq!(stripe.check().await.error, None, "column 2 is the shortest with live sources");
}

#[tokio::test]
async fn check_reports_damaged_replica_without_mismatch() {
    let stripe = LocalStripe::encoded().await;
    stripe.damage(0, TestBlock::parity(1), 7);
    let result = stripe.check().await;
    assert_eq!(failure(&result), (Code::Corrupt, false));
    let suspects: Vec<_> =
        result.stripe.expect("the result has a stripe outcome").bad.iter().map(|suspect| suspect.block).collect();
    assert_eq!(suspects, [Some(TestBlock::parity(1).id.into())]);
}

#[tokio::test]
async fn check_reports_wrong_parity_or_table_as_mismatch() {
    for (offset, cause) in [(7, "after decoding"), (COLUMN_LENGTH, "checksum table of")] {
        let stripe = LocalStripe::encoded().await;
        stripe.falsify_parity(1, offset).await;
        let result = stripe.check().await;
        assert_eq!(failure(&result), (Code::Corrupt, true));
        let message = result.error.expect("the check fails").message;
        assert!(message.contains(cause), "{message}");
    }
}

#[tokio::test]
async fn check_requires_matching_recorded_checksums() {
    let mut stripe = LocalStripe::encoded().await;
    stripe.wire.parity_checksums[1] ^= 1;
    assert_eq!(failure(&stripe.check().await), (Code::Corrupt, true));
    stripe.wire.parity_checksums.clear();
    assert_eq!(failure(&stripe.check().await), (Code::InvalidArgument, false));
}
