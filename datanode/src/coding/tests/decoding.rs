//! Tests of the admission of decoded reads, their choice of columns, and their fallbacks.

use std::time::Instant;

use transfer::Read;
use types::token::Token;
use types::{BlockOffset, Code, StorageId};

use super::*;
use crate::coding::decoder::MemberDecoder;
use crate::coding::{DecodeError, DecodedRead};
use crate::stripe::LocatedStripe;

fn request(member: TestBlock) -> Read {
    Read {
        block: member.id,
        generation: GenStamp::FIRST,
        storage: StorageId::decoder(NODE),
        offset: BlockOffset::new(0),
        length: ByteSize::new(member.length),
        token: Token::default(),
    }
}

impl LocalStripe {
    /// Caches the current layout, as if a namenode had just returned it.
    fn cache_layout(&self) -> Arc<LocatedStripe> {
        self.node.stripes.insert(self.layout(), Instant::now())
    }

    async fn start_read(&self, member: TestBlock, is_client: bool) -> Result<DecodedRead, DecodeError> {
        self.cache_layout();
        let mut read = DecodedRead::open(&self.node, &request(member), is_client).await?;
        read.start(0..member.length).await?;
        Ok(read)
    }

    /// Reads a whole member from the decoder. Panics if the read succeeds with wrong bytes.
    async fn decode(&self, member: TestBlock) -> Result<(), DecodeError> {
        let mut read = self.start_read(member, true).await?;
        let mut bytes = Vec::new();
        loop {
            let pieces = read.next().await?;
            if pieces.is_empty() {
                assert!(bytes == member.content(), "wrong bytes for {member:?}");
                return Ok(());
            }
            pieces.iter().for_each(|piece| bytes.extend_from_slice(&piece.data));
        }
    }
}

#[tokio::test]
async fn stripe_tolerates_two_lost_columns_but_not_three() {
    let mut stripe = LocalStripe::encoded().await;
    let lost_members = [LONG, SHORT, TINY];
    for member in lost_members {
        stripe.sources(member).clear();
    }
    for member in lost_members {
        stripe.decode(member).await.expect("three columns remain");
    }
    stripe.sources(MEDIUM).clear();
    let error = stripe.decode(LONG).await.expect_err("two columns remain");
    assert!(matches!(error, DecodeError::TooFewColumns { offset: 0, .. }), "{error}");
    assert_eq!(error.code(), Code::Io, "the reader must not report a damaged replica");
}

#[tokio::test]
async fn stream_avoids_demoted_and_excludes_silent_columns() {
    let mut stripe = LocalStripe::unencoded().await;
    let decoder = |stripe: &LocalStripe| MemberDecoder::new(&stripe.node, stripe.cache_layout(), LONG.id);
    let range = 0..COLUMN_LENGTH;
    let healthy_decoder = decoder(&stripe);
    assert_eq!(healthy_decoder.healthy_columns(&range), Some(vec![1, 2, 3]));
    healthy_decoder.demote(2);
    assert_eq!(healthy_decoder.healthy_columns(&range), Some(vec![1, 3, 4]));

    stripe.sources(TINY)[0].silent = true;
    stripe.sources(MEDIUM)[0].silent = true;
    assert_eq!(decoder(&stripe).healthy_columns(&range), None);
    // The first chunk of column 1 does not belong to its silent member.
    assert_eq!(decoder(&stripe).healthy_columns(&(0..CHUNK_BYTES)), Some(vec![1, 3, 4]));
}

#[tokio::test]
async fn failed_stream_continues_with_other_columns() {
    let mut stripe = LocalStripe::encoded().await;
    stripe.sources(LONG).clear();
    // The stream reaches this member after two chunks.
    stripe.delete(TINY);
    stripe.decode(LONG).await.expect("the second parity column replaces column 1");
}

#[tokio::test]
async fn wrong_parity_is_bypassed_or_fails_the_read() {
    let mut stripe = LocalStripe::encoded().await;
    stripe.sources(SHORT).clear();
    stripe.falsify_parity(0, 7).await;
    stripe.decode(SHORT).await.expect("the second parity column is correct");
    stripe.sources(TestBlock::parity(1)).clear();
    let error = stripe.decode(SHORT).await.expect_err("only the wrong parity remains");
    assert!(matches!(error, DecodeError::Unverified { offset: 0 }), "{error}");
    assert_eq!(error.code(), Code::Io, "the reader must not report a damaged replica");
}

#[tokio::test]
async fn undecodable_member_is_read_from_its_own_replica() {
    let stripe = LocalStripe::unencoded().await;
    stripe.decode(TINY).await.expect("the member has a replica");
}

#[tokio::test]
async fn busy_decoder_refuses_only_clients_with_a_replica() {
    let mut stripe = LocalStripe::unencoded().await;
    let _slot = stripe.node.decode_slots.try_acquire().expect("the decode slot is free");
    assert!(matches!(stripe.start_read(SHORT, true).await, Err(DecodeError::Busy)));
    stripe.start_read(SHORT, false).await.expect("a copy waits for a slot");
    stripe.sources(SHORT)[0].silent = true;
    stripe.start_read(SHORT, true).await.expect("a client without a live replica waits for a slot");
}

#[tokio::test]
async fn read_requires_known_stripe_node_and_generation() {
    let stripe = LocalStripe::unencoded().await;
    let open = async |request: Read| DecodedRead::open(&stripe.node, &request, true).await;
    assert!(matches!(open(request(TINY)).await, Err(DecodeError::Locate(_))));
    stripe.cache_layout();
    let other_node = Read { storage: StorageId::decoder(NodeId::new(2)), ..request(TINY) };
    assert!(matches!(open(other_node).await, Err(DecodeError::OtherNode)));
    let other_generation = Read { generation: GenStamp::new(2), ..request(TINY) };
    assert!(matches!(open(other_generation).await, Err(DecodeError::Generation(GenStamp::FIRST))));
}
