//! Tests of padding, of the choice of sources, and of which failures make a replica suspect.

use transfer::{Failed, ReadError};
use types::{Code, StorageId};

use super::*;
use crate::coding::columns::ColumnReader;
use crate::coding::replica_read::SourceError;
use crate::connection::ConnectionError;
use crate::source::ReplicaSource;

impl LocalStripe {
    fn reader(&self) -> ColumnReader {
        ColumnReader::new(&self.node, Arc::new(self.layout()), &self.node.suspects)
    }

    /// Stores a member on volume 1 too, and lists that as its second source.
    async fn add_replica(&mut self, member: TestBlock) {
        self.store(1, member, member.content()).await;
        let location = self.location(1);
        self.sources(member).push(location);
    }
}

#[tokio::test]
async fn members_and_column_are_padded_with_zeros() {
    let stripe = LocalStripe::unencoded().await;
    let slice = stripe.reader().read(1, &(0..4 * CHUNK_BYTES)).await.expect("reads");
    let mut expected = SHORT.content();
    expected.resize(2 * CHUNK, 0);
    expected.extend(TINY.content());
    expected.resize(4 * CHUNK, 0);
    assert!(slice.data == expected);
    assert_eq!(slice.checksums[12..], [0; 4], "a chunk of padding has the checksum 0");
}

#[tokio::test]
async fn sources_rank_live_before_silent_before_failed() {
    let mut stripe = LocalStripe::unencoded().await;
    stripe.add_replica(TINY).await;
    stripe.sources(TINY)[0].silent = true;
    let reader = stripe.reader();
    let block = reader.layout.member(TINY.id).expect("the block is a stripe member");
    let order = || reader.sources(block).iter().map(|source| source.storage).collect::<Vec<_>>();
    let [silent, live] = [0, 1].map(|volume| stripe.volume(volume).storage);
    assert_eq!(order(), [live, silent]);
    reader.record_failure(block, &block.sources[1], &ConnectionError::Closed.into());
    assert_eq!(order(), [silent, live]);
}

#[tokio::test]
async fn damaged_replicas_complement_each_other() {
    let mut stripe = LocalStripe::unencoded().await;
    stripe.add_replica(LONG).await;
    stripe.damage(0, LONG, CHUNK_BYTES);
    stripe.damage(1, LONG, 3 * CHUNK_BYTES);
    let slice = stripe.reader().read(0, &(0..5 * CHUNK_BYTES)).await.expect("each chunk has an intact copy");
    assert!(slice.data == LONG.content()[..5 * CHUNK]);
    assert_eq!(stripe.node.suspects.list().len(), 2);
}

#[tokio::test]
async fn error_covers_damaged_chunk_or_missing_block() {
    let stripe = LocalStripe::unencoded().await;
    stripe.damage(0, LONG, 2 * CHUNK_BYTES + 7);
    stripe.delete(TINY);
    let damage_error = stripe.reader().read(0, &(0..COLUMN_LENGTH)).await.expect_err("a chunk is damaged");
    assert_eq!((damage_error.block, damage_error.code, damage_error.range), (LONG.id, Code::Corrupt, 8192..12_288));
    let missing_error = stripe.reader().read(1, &(0..COLUMN_LENGTH)).await.expect_err("the replica is missing");
    assert_eq!(
        (missing_error.block, missing_error.code, missing_error.range),
        (TINY.id, Code::NoSuchBlock, 8192..8292)
    );
}

#[tokio::test]
async fn replica_of_wrong_length_is_corrupt() {
    let mut stripe = LocalStripe::unencoded().await;
    stripe.wire.data[0].blocks[0].length -= 1;
    let error = stripe.reader().read(0, &(0..CHUNK_BYTES)).await.expect_err("the replica is too long");
    assert_eq!(error.code, Code::Corrupt);
}

#[tokio::test]
async fn only_missing_or_damaged_replicas_are_suspects() {
    let stripe = LocalStripe::unencoded().await;
    let reader = stripe.reader();
    let block = reader.layout.member(TINY.id).expect("the block is a stripe member");
    let replica = block.sources[0];
    let decoder = ReplicaSource { storage: StorageId::decoder(NODE), ..replica };
    let refusal = |code| SourceError::Read(ReadError::Failed(Failed::new(replica.storage, code, "refused")));
    reader.record_failure(block, &replica, &ConnectionError::Closed.into());
    for code in [Code::Busy, Code::TokenExpired, Code::StaleGeneration] {
        reader.record_failure(block, &replica, &refusal(code));
    }
    reader.record_failure(block, &decoder, &refusal(Code::Corrupt));
    assert_eq!(stripe.node.suspects.list(), []);
    reader.record_failure(block, &replica, &refusal(Code::NoSuchBlock));
    assert_eq!(stripe.node.suspects.list().len(), 1);
}
