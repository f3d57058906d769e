//! A search that finds a large valid form of each kind of operation, and sends many of them at once to three namenodes. Each must
//! get a reply from the same leader, whatever that reply is.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::channel::mpsc;
use futures::future::try_join_all;
use integration_tests::{ClusterOptions, Pattern, SearchEnd, TestCluster, test_seed};
use prost::Message as _;
use prost_types::FieldDescriptorProto;
use proto::v1;
use proto::v1::metadata_client::MetadataClient;
use tonic::Streaming;
use types::{ClusterLevel, Code};

use crate::operation_shapes::{OperationShape, ProtocolSchema};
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
/// The longest silence of a stream. Clients give up after a second, but this machine may be starved.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(30);

/// A stream of the superuser, with a session.
struct RawStream {
    batches: mpsc::UnboundedSender<v1::OpBatch>,
    replies: Streaming<v1::ReplyBatch>,
    sequence: u64,
}

impl RawStream {
    async fn open(address: &str) -> Result<Self> {
        let (batches, requests) = mpsc::unbounded();
        let (principal, level) = (Some(v1::Principal::default()), ClusterLevel::HIGHEST.get());
        let hello = v1::Hello { protocol: proto::PROTOCOL, principal, level, ..Default::default() };
        batches.unbounded_send(v1::OpBatch { hello: Some(hello), ops: Vec::new() })?;
        let replies = MetadataClient::connect(format!("http://{address}")).await?.stream(requests).await?.into_inner();
        let mut stream = Self { batches, replies, sequence: 0 };
        let open = v1::Op { kind: Some(v1::op::Kind::OpenSession(Default::default())), ..Default::default() };
        let codes = stream.call(vec![open]).await?;
        ensure!(codes == [None], "cannot open a session: {codes:?}");
        Ok(stream)
    }

    /// Sends all operations at once, and returns their error codes in the same order.
    async fn call(&mut self, ops: Vec<v1::Op>) -> Result<Vec<Option<Code>>> {
        let count = ops.len();
        for op in ops {
            self.sequence += 1;
            let ops = vec![v1::Op { tag: self.sequence, sequence: self.sequence, ..op }];
            self.batches.unbounded_send(v1::OpBatch { hello: None, ops })?;
        }
        let mut codes = BTreeMap::new();
        while codes.len() < count {
            let batch = tokio::time::timeout(SILENCE_TIMEOUT, self.replies.message()).await;
            let batch = batch.context("the leader does not reply")??.context("the leader has closed the stream")?;
            ensure!(batch.not_leader.is_none(), "the leader has changed");
            for reply in batch.replies {
                let code = match reply.result {
                    Some(v1::reply::Result::Error(error)) => Some(error.typed_code()),
                    _ => None,
                };
                codes.insert(reply.tag, code);
            }
        }
        Ok(codes.into_values().collect())
    }
}

/// Returns the largest operation that the leader has not refused for its form, or else any one.
async fn find_largest(
    address: &str,
    schema: &ProtocolSchema,
    kind: &FieldDescriptorProto,
    seed: u64,
) -> Result<v1::Op> {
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
    best.map_or_else(|| OperationShape::new(seed).build(schema, kind), |(_, op)| Ok(op))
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
            let op = find_largest(&address, &schema, kind, seed).await.context(context.clone())?;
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
