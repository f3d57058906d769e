//! Sends the requests that allocate blocks, with the datanodes to exclude.

use std::time::Duration;

use proto::v1::op::Kind as Op;
use proto::v1::{AddBlock, AllocateBlocks, Create, OpenJournal};
use tokio::time::Instant;
use types::Code;

use crate::client::Client;
use crate::metadata::{Scope, SessionReply};
use crate::model::error::Fault;

/// The time for which placement is retried, because a new leader may not have received heartbeats yet.
pub(super) const PLACEMENT_TIMEOUT: Duration = Duration::from_secs(3);
/// The pause between two attempts at placement.
pub(super) const PLACEMENT_RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// Sends an allocation for a write that began at `since`. If too few datanodes are available, it readmits the failed ones
/// one by one, and then retries for `timeout`.
pub(super) async fn allocate(
    client: &Client,
    mut op: Op,
    scope: Scope,
    since: Instant,
    timeout: Duration,
) -> Result<SessionReply, Fault> {
    let deadline = Instant::now() + timeout;
    let mut exclusions = client.0.datanodes.exclusions(since);
    loop {
        let (Op::Create(Create { exclude, avoid, client_host, .. })
        | Op::AddBlock(AddBlock { exclude, avoid, client_host, .. })
        | Op::AllocateBlocks(AllocateBlocks { exclude, avoid, client_host, .. })
        | Op::OpenJournal(OpenJournal { exclude, avoid, client_host, .. })) = &mut op
        else {
            unreachable!("the operation allocates no block")
        };
        exclude.clone_from(&exclusions.exclude);
        avoid.clone_from(&exclusions.avoid);
        client_host.clone_from(&client.0.config.host);
        match client.0.metadata.call(op.clone(), scope).await {
            Err(fault) if fault.code() == Code::NoDatanodes && exclusions.readmit_oldest() => {}
            Err(fault) if fault.code() == Code::NoDatanodes && Instant::now() < deadline => {
                tokio::time::sleep(PLACEMENT_RETRY_INTERVAL).await;
            }
            reply => return reply,
        }
    }
}
