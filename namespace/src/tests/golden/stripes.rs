//! The bytes of stripes.

use types::{BlockId, ByteSize, GenStamp, InodeId, StripeId, Timestamp};

use super::hex;
use crate::command::{
    AdoptStripe, Command, CommitStripes, ForgetReplica, Job, MoveColumn, ReconcileVolumes, RecordDescription,
    ReinstateReplica, TrimStripe,
};
use crate::model::description::{DescribedBlock, DescribedColumn, StripeDescription};
use crate::model::margin::Outages;
use crate::model::stripe::{CAUCHY_MATRIX, StripeRow};
use crate::model::{BlockRow, BlockState, Error, JobOrder, JobPlan, SpreadRule, StripeError, codec, key};
use crate::tests::{location, locations, storage};

#[test]
fn stripes_keep_their_bytes() {
    let stripe = StripeId::new(9);
    let block = BlockId::new(InodeId::new(5), 1);
    let homes = locations(&[1, 2]);
    let column_length = ByteSize::new(4096);
    let row = StripeRow { matrix: CAUCHY_MATRIX, column_length, homes, members: vec![vec![block]], checksums: vec![7] };
    let commands: [Command; 4] = [
        CommitStripes { add: vec![(stripe, row.clone())], retire: vec![StripeId::new(8)] }.into(),
        MoveColumn { stripe, from: location(1), to: location(3) }.into(),
        TrimStripe { stripe, homes: locations(&[1]), blocks: vec![block] }.into(),
        Job {
            order: JobOrder::Start {
                plan: JobPlan::ScrubStripes,
                owner: String::new(),
                reason: String::new(),
                token: 1,
            },
        }
        .into(),
    ];
    let [dead_at, delete_at] = [3, 4].map(|nanos| Some(Timestamp::from_nanos(nanos)));
    let member = BlockRow::new(GenStamp::FIRST, BlockState::Committed, 3, Vec::new());
    let rows = [
        codec::encode(&row),
        codec::encode(&BlockRow { stripe: Some(stripe), dead_at, delete_at, ..member }),
        codec::encode(&Error::from(StripeError::NotAtHome(block))),
        key::stripe(stripe),
    ];
    let found: Vec<String> = commands.iter().map(codec::encode).chain(rows).map(|bytes| hex(&bytes)).collect();
    assert_eq!(found, GOLDEN);
}

const GOLDEN: [&str; 8] = [
    "018219014a8281820985011910008282186550010101010101010101010101010101018218665002020202020202020202020202020202818182050181078108",
    "018219014b830982186550010101010101010101010101010101018218675003030303030303030303030303030303",
    "018219014c830981821865500101010101010101010101010101010181820501",
    "018218f081820084820480606001",
    "018501191000828218655001010101010101010101010101010101821866500202020202020202020202020202020281818205018107",
    "01900100010380808000f6f6f6f6f6090304",
    "018219014a81820481820501",
    "310000000000000009",
];

pub(in crate::tests) fn description() -> StripeDescription {
    let block = BlockId::new(InodeId::new(5), 1);
    let blocks = vec![DescribedBlock { block, generation: GenStamp::FIRST, length: ByteSize::new(10) }];
    StripeDescription {
        id: StripeId::new(9),
        matrix: CAUCHY_MATRIX,
        column_length: ByteSize::new(4096),
        columns: vec![DescribedColumn { home: location(1), blocks }],
        checksums: vec![7],
    }
}

#[test]
fn margins_and_descriptions_keep_their_bytes() {
    let block = BlockId::new(InodeId::new(5), 1);
    let generation = GenStamp::FIRST;
    let storage = storage(1);
    let outages = Outages { nodes: [location(2).node].into(), volumes: [storage].into() };
    let commands: [Command; 6] = [
        Command::from(CommitStripes::default()).keeping_margin(SpreadRule::Spread, || outages),
        ReinstateReplica { block, generation, storage }.into(),
        RecordDescription { block, generation, storage }.into(),
        AdoptStripe { description: description() }.into(),
        ForgetReplica { block, generation, storage }.into(),
        ReconcileVolumes { volumes: vec![storage] }.into(),
    ];
    let row = BlockRow::new(generation, BlockState::Committed, 3, Vec::new());
    let rows = [
        codec::encode(&BlockRow { was_coded: Some(true), described_on: Some(storage), ..row }),
        codec::encode(&Error::from(StripeError::LowersMargin(block))),
        key::reconciled_volume(storage),
    ];
    let found: Vec<String> = commands.iter().map(codec::encode).chain(rows).map(|bytes| hex(&bytes)).collect();
    assert_eq!(found, GOLDEN_4);
}

const GOLDEN_4: [&str; 9] = [
    "018219015e838203818280808281186681500101010101010101010101010101010101",
    "018219015f83820501015001010101010101010101010101010101",
    "018219016083820501015001010101010101010101010101010101",
    "018219016181850901191000818282186550010101010101010101010101010101018183820501010a8107",
    "018219016283820501015001010101010101010101010101010101",
    "018219016381815001010101010101010101010101010101",
    "01920100010380808000f6f6f6f6f6f6f6f6f55001010101010101010101010101010101",
    "018219014a81820681820501",
    "3301010101010101010101010101010101",
];
