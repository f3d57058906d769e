//! Directs the clients of a namenode's gateway to the leader. After a `StandbyException`, Hadoop repeats the call at its next address.

use crate::operations::GatewayState;
use crate::protocol::exception::{Exception, ExceptionClass, Result};

/// Refuses a call at a follower if the leader runs a live peer. Otherwise the client may have no better gateway.
pub(super) fn check_active(state: &GatewayState) -> Result<()> {
    let Some(namenode) = &state.namenode else { return Ok(()) };
    let other_leader = namenode.leader().filter(|leader| *leader != namenode.member());
    match other_leader.and_then(|leader| state.peers.in_member(leader)) {
        Some(active) => Err(ExceptionClass::Standby.with(format!(
            "Operation is not supported in state standby; the leader serves at {active}. List all namenodes in an HA nameservice"
        ))),
        None => Ok(()),
    }
}

/// Turns a retry into a failover if this namenode has no leader, because the others may have one.
pub(super) fn fail_over_if_isolated(state: &GatewayState, error: Exception) -> Exception {
    let is_isolated = || state.namenode.as_ref().is_some_and(|namenode| namenode.leader().is_none());
    if error.class == ExceptionClass::Retriable && is_isolated() { ExceptionClass::Standby.with(error) } else { error }
}
