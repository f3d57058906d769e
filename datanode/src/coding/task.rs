//! Validates the tasks `EncodeStripe` and `CheckStripe`, runs them, and builds their results.

use std::sync::Arc;

use proto::{WireError, v1};
use tracing::{error, info, warn};
use transfer::Hop;
use types::{Code, NodeId};

use super::check::check;
use super::columns::ColumnReader;
use super::encode::encode;
use super::error::StripeTaskError;
use super::parity_sink::ParityTarget;
use crate::node::NodeContext;
use crate::source::ReplicaSource;
use crate::stripe::{LayoutError, StripeLayout};
use crate::suspects::Suspects;

pub(crate) async fn run_encode(node: &Arc<NodeContext>, task: &v1::EncodeStripe) -> v1::TaskResult {
    let suspects = Arc::default();
    let outcome = async {
        let layout = read_layout(task.layout.as_ref())?;
        let targets = read_targets(task, &layout)?;
        let storage = targets[0].hop.storage;
        if !node.volumes.contains_key(&storage) {
            let block = layout.parity(targets[0].index).id;
            let reason = format!("storage {storage} is not on this node");
            return Err(StripeTaskError::Target { block, code: Code::NotFound, reason });
        }
        encode(&ColumnReader::new(node, layout, &suspects), &targets, task.rate).await
    };
    let outcome = outcome.await;
    log("encoding", task.layout.as_ref(), outcome.as_ref().err());
    let echo = v1::EncodeStripe { storage: task.storage.clone(), layout: None, targets: Vec::new(), ..*task };
    result(v1::task::Kind::EncodeStripe(echo), outcome, &suspects)
}

pub(crate) async fn run_check(node: &Arc<NodeContext>, task: &v1::CheckStripe) -> v1::TaskResult {
    let suspects = Arc::default();
    let outcome = async {
        let layout = read_layout(task.layout.as_ref())?;
        if layout.parity_checksums.is_empty() {
            return Err(LayoutError::ChecksumCount { found: 0, expected: layout.code.parity() }.into());
        }
        check(&ColumnReader::new(node, layout, &suspects), task.rate).await
    };
    let outcome = outcome.await;
    log("check", task.layout.as_ref(), outcome.as_ref().err());
    let echo = v1::CheckStripe { storage: task.storage.clone(), layout: None, ..*task };
    result(v1::task::Kind::CheckStripe(echo), outcome.map(|()| Vec::new()), &suspects)
}

fn read_layout(wire: Option<&v1::StripeLayout>) -> Result<Arc<StripeLayout>, LayoutError> {
    StripeLayout::read(wire.ok_or(WireError { field: "Task.layout", problem: "is missing" })?).map(Arc::new)
}

/// Returns one or more targets for different parity blocks, of which the first identifies the task.
fn read_targets(task: &v1::EncodeStripe, layout: &StripeLayout) -> Result<Vec<ParityTarget>, LayoutError> {
    let invalid = |problem| LayoutError::from(WireError { field: "EncodeStripe.targets", problem });
    let mut targets: Vec<ParityTarget> = Vec::new();
    for target in &task.targets {
        let index = target.index as usize;
        if index >= layout.code.parity() || targets.iter().any(|other| other.index == index) {
            return Err(invalid("has an index that is out of range or repeated"));
        }
        let location = target.location.as_ref().ok_or_else(|| invalid("lacks a location"))?;
        let ReplicaSource { storage, peer, .. } = ReplicaSource::read(location)?;
        let node = NodeId::new(location.node);
        let key = peer.key.map(|key| (*key.as_bytes()).into());
        let hop = Hop { node, storage, address: peer.address, key, peer_token: None };
        targets.push(ParityTarget { index, hop, token: proto::token(target.token.clone()) });
    }
    let first = targets.first().ok_or_else(|| invalid("is empty"))?;
    let block = layout.parity(first.index);
    let is_same_replica = task.storage == first.hop.storage.as_bytes()
        && task.block == Some(block.id.into())
        && task.generation == block.generation.get();
    if is_same_replica { Ok(targets) } else { Err(invalid("does not begin with the replica that the task names")) }
}

fn log(step: &str, layout: Option<&v1::StripeLayout>, failure: Option<&StripeTaskError>) {
    let stripe = layout.map(|layout| layout.stripe);
    match failure {
        None => info!(stripe, "stripe {step} finished"),
        Some(error @ StripeTaskError::Mismatch(_)) => error!(stripe, %error, "stripe {step} failed"),
        Some(error) => warn!(stripe, %error, "stripe {step} failed"),
    }
}

fn result(echo: v1::task::Kind, outcome: Result<Vec<u32>, StripeTaskError>, suspects: &Suspects) -> v1::TaskResult {
    let mismatch = matches!(outcome, Err(StripeTaskError::Mismatch(_)));
    v1::TaskResult {
        task: Some(v1::Task { kind: Some(echo) }),
        error: outcome.as_ref().err().map(|error| proto::error(error.code(), error)),
        stripe: Some(v1::StripeOutcome { checksums: outcome.unwrap_or_default(), bad: suspects.list(), mismatch }),
        ..v1::TaskResult::default()
    }
}
