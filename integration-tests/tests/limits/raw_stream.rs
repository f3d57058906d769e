//! A client that sends operations as they are given, and retries nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::channel::mpsc;
use proto::v1;
use proto::v1::metadata_client::MetadataClient;
use tonic::Streaming;
use types::{ClusterLevel, Code};

/// The longest silence of a stream. Clients give up after a second, but this machine may be starved.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(30);

/// A stream of the superuser, with a session.
pub(crate) struct RawStream {
    batches: mpsc::UnboundedSender<v1::OpBatch>,
    replies: Streaming<v1::ReplyBatch>,
    sequence: u64,
    /// The number of batches without replies that have arrived.
    pub(crate) empty_batches: usize,
    /// The positions of the operations of the last call, in the order of their replies.
    pub(crate) reply_order: Vec<usize>,
}

impl RawStream {
    pub(crate) async fn open(address: &str) -> Result<Self> {
        let (batches, requests) = mpsc::unbounded();
        let (principal, level) = (Some(v1::Principal::default()), ClusterLevel::HIGHEST.get());
        let hello = v1::Hello { protocol: proto::PROTOCOL, principal, level, ..Default::default() };
        batches.unbounded_send(v1::OpBatch { hello: Some(hello), ops: Vec::new() })?;
        let replies = MetadataClient::connect(format!("http://{address}")).await?.stream(requests).await?.into_inner();
        let mut stream = Self { batches, replies, sequence: 0, empty_batches: 0, reply_order: Vec::new() };
        let open = v1::Op { kind: Some(v1::op::Kind::OpenSession(Default::default())), ..Default::default() };
        let codes = stream.call(vec![open]).await?;
        ensure!(codes == [None], "cannot open a session: {codes:?}");
        Ok(stream)
    }

    /// Sends all operations at once, and returns their error codes in the same order.
    pub(crate) async fn call(&mut self, ops: Vec<v1::Op>) -> Result<Vec<Option<Code>>> {
        let (count, first_tag) = (ops.len(), self.sequence + 1);
        self.reply_order.clear();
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
            self.empty_batches += usize::from(batch.replies.is_empty());
            for reply in batch.replies {
                let code = match reply.result {
                    Some(v1::reply::Result::Error(error)) => Some(error.typed_code()),
                    _ => None,
                };
                codes.insert(reply.tag, code);
                self.reply_order.push((reply.tag - first_tag) as usize);
            }
        }
        Ok(codes.into_values().collect())
    }
}
