//! Recovers the lease of a file from its writer.

use std::time::Duration;

use proto::v1;
use proto::v1::op::Kind as Op;
use proto::v1::reply::Result as Reply;
use tokio::time::Instant;

use crate::boxed;
use crate::client::Client;
use crate::metadata::{Metadata, Scope};
use crate::model::error::Fault;
use crate::model::place::Place;
use crate::model::wire;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Recovers the lease of a file, and waits until the file is closed.
#[boxed(Sync)]
pub(crate) async fn recover(client: &Client, place: &Place, force: bool) -> Result<(), Fault> {
    let deadline = Instant::now() + client.0.config.op_timeout;
    while !start_recovery(client, place, force).await? {
        wait(client, deadline).await?;
    }
    Ok(())
}

/// Starts the recovery of a file's lease, and returns whether the file is already closed.
pub(crate) async fn start_recovery(client: &Client, place: &Place, force: bool) -> Result<bool, Fault> {
    let recover = Op::RecoverLease(v1::RecoverLease { place: Some(wire::place(place)), force });
    match client.0.metadata.call(recover, Scope::Update).await?.0 {
        Reply::Lease(lease) => Ok(!lease.recovering),
        other => Err(Metadata::unexpected(&other)),
    }
}

/// Pauses before the next request for a file that is being recovered, or fails if the deadline has passed.
pub(super) async fn wait(client: &Client, deadline: Instant) -> Result<(), Fault> {
    if Instant::now() >= deadline {
        return Err(Fault::StillRecovering { after: client.0.config.op_timeout });
    }
    tokio::time::sleep(POLL_INTERVAL).await;
    Ok(())
}
