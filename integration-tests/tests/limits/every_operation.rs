//! A search that finds a large valid form of each kind of operation, and sends many of them at once to three namenodes. Each must
//! get a reply from the same leader, whatever that reply is.

use std::io::Write as _;

use anyhow::{Context as _, Result};
use futures::future::try_join_all;
use integration_tests::{ClusterOptions, Pattern, SearchEnd, TestCluster, test_seed};
use prost::Message as _;
use prost_types::FieldDescriptorProto;
use proto::v1;
use types::Code;

use crate::operation_shapes::{OperationShape, ProtocolSchema};
use crate::raw_stream::RawStream;
use crate::support::options;

/// The requests of different streams are joined only by the leader.
const STREAMS: usize = 16;
const KINDS_PER_CLUSTER: u64 = 6;
const MAX_REQUESTS: usize = 4000;
/// The limits of the bytes of one burst, in a short and in a long run.
const BURST_BYTES: [usize; 2] = [12 << 20, 128 << 20];
const MAX_REQUEST_BYTES: usize = (4 << 20) - 1024;
const GENERATIONS: u64 = 24;
const VARIANTS: u64 = 24;

/// Returns the largest operation that the leader has not refused for its form, if there is one.
async fn find_largest(
    address: &str,
    schema: &ProtocolSchema,
    kind: &FieldDescriptorProto,
    seed: u64,
) -> Result<Option<v1::Op>> {
    let mut stream = RawStream::open(address).await?;
    let mut best: Option<(OperationShape, v1::Op)> = None;
    for generation in 0..GENERATIONS {
        let mut candidates = Vec::new();
        for variant in 0..VARIANTS {
            let seed = (seed * GENERATIONS + generation) * VARIANTS + variant;
            let mut shape = best.as_ref().map_or_else(|| OperationShape::new(seed), |(shape, _)| shape.varied(seed));
            let op = shape.build(schema, kind)?;
            let min_bytes = best.as_ref().map_or(0, |(_, best)| best.encoded_len() + 1);
            if (min_bytes..=MAX_REQUEST_BYTES).contains(&op.encoded_len()) {
                candidates.push((shape, op));
            }
        }
        let codes = stream.call(candidates.iter().map(|(_, op)| op.clone()).collect()).await?;
        let is_valid = |code| !matches!(code, Some(Code::InvalidArgument | Code::TooLarge | Code::NameTooLong));
        let valid =
            candidates.into_iter().zip(codes).filter(|(_, code)| is_valid(*code)).map(|(candidate, _)| candidate);
        best = valid.chain(best).max_by_key(|(_, op)| op.encoded_len());
    }
    Ok(best.map(|(_, op)| op))
}

async fn run_burst(address: &str, op: &v1::Op, requests: usize) -> Result<()> {
    let mut streams = try_join_all((0..STREAMS.min(requests)).map(|_| RawStream::open(address))).await?;
    let share = requests.div_ceil(streams.len());
    try_join_all(streams.iter_mut().map(|stream| stream.call(vec![op.clone(); share]))).await?;
    // A new session needs a commit.
    RawStream::open(address).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_of_operation_is_answered_in_a_burst() -> Result<()> {
    let schema = ProtocolSchema::load()?;
    let kinds = schema.kinds();
    let end = SearchEnd::from_env("ASHLAR_BURSTS_SECONDS", 1)?;
    let max_bytes = BURST_BYTES[usize::from(matches!(end, SearchEnd::Time(_)))];
    for round in (0..).take_while(|round| !end.is_reached(*round)) {
        let round_seed = test_seed() + round;
        let cluster = TestCluster::start(ClusterOptions { namenodes: 3, ..options() }).await?;
        let address = cluster.address(&cluster.leader().await?)?;
        for seed in round_seed * KINDS_PER_CLUSTER..(round_seed + 1) * KINDS_PER_CLUSTER {
            let kind = kinds[seed as usize % kinds.len()];
            let context = format!("ASHLAR_TEST_SEED={round_seed}: {}", kind.name());
            let (op, context) = match find_largest(&address, &schema, kind, seed).await.context(context.clone())? {
                Some(op) => (op, context),
                None => (OperationShape::new(seed).build(&schema, kind)?, format!("{context} (no valid form)")),
            };
            // Half of the bursts are as large as possible.
            let share = usize::from(Pattern(seed).bytes(0, 1)[0]).min(128);
            let requests = (MAX_REQUESTS.min(max_bytes / op.encoded_len()) * share / 128).max(1);
            let context = format!("{context}, {requests} times {} bytes", op.encoded_len());
            writeln!(std::io::stderr(), "{context}")?;
            run_burst(&address, &op, requests).await.context(context)?;
        }
        cluster.finish(&[]).await?;
    }
    Ok(())
}
