//! Sets the time of the state back to the confirmed clock of the leader.

use std::sync::Arc;
use std::time::Duration;

use namespace::command::RewindTime;
use namespace::query;
use proto::v1;
use tonic::Status;
use types::Timestamp;

use super::ServiceContext;
use crate::clock::{ClockStanding, TOLERANCE};

/// Returns by how much the state is ahead of the clock, or zero if the clock is not confirmed or the difference is tolerated.
pub(super) fn lead_of_state(service: &ServiceContext, state_time: Timestamp) -> Duration {
    let lead = state_time.since(service.now());
    let is_confirmed = service.datanodes.wall_clock.standing() == ClockStanding::Confirmed;
    if is_confirmed && lead > TOLERANCE { lead } else { Duration::ZERO }
}

pub(super) async fn run(service: &Arc<ServiceContext>) -> Result<v1::RewindTimeReply, Status> {
    service.require_leader()?;
    if service.datanodes.wall_clock.standing() != ClockStanding::Confirmed {
        let message =
            "most nodes do not confirm the clock of the leader; synchronize the clocks that ashlar admin doctor names";
        return Err(Status::failed_precondition(message));
    }
    let lead = lead_of_state(service, service.read(|service| query::time(&*service.state.store)).await?);
    if !lead.is_zero() {
        super::jobs::submit(service, RewindTime { to: service.now() }.into()).await?;
    }
    Ok(v1::RewindTimeReply { rewound_seconds: lead.as_secs() })
}
