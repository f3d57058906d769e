//! Moves leadership away from a member with a damaged state, a wrong clock or missing encryption keys.
//!
//! Elections ignore such defects, so some member always leads. Leadership moves only to a strictly better member, so it
//! cannot circle.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tonic::Status;
use tracing::warn;

use super::ServiceContext;
use crate::clock::ClockStanding;
use crate::member::roster::MemberDefects;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The number of consecutive checks that must find a better member. When all clocks are set at once, each is disputed until
/// the next heartbeats.
const CHECKS_BEFORE_HAND_OVER: u32 = 3;
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) fn own_defects(service: &ServiceContext) -> MemberDefects {
    MemberDefects {
        has_damaged_state: service.state.store.damage().is_some(),
        has_disputed_clock: service.datanodes.wall_clock.standing() == ClockStanding::Disputed,
        missing_keys: Some(service.keyring.missing_versions()),
    }
}

/// Returns whether this member lacks keys, and another one lacks fewer or none has reported yet.
pub(crate) fn lacks_keys_of_others(service: &ServiceContext) -> bool {
    let own = own_defects(service);
    if own.missing_keys == Some(0) || service.member.roster.group().members.len() < 2 {
        return false;
    }
    let others = service.member.roster.ranking(Instant::now(), own);
    others.is_empty() || others.iter().any(|(defects, _)| defects.missing_keys < own.missing_keys)
}

/// Hands leadership over whenever a better member is up to date, until the future is dropped.
pub(super) async fn run(service: Arc<ServiceContext>) {
    let raft = &service.state.raft;
    let mut checks = 0;
    loop {
        let earlier_index = service.state.progress.applied.get();
        tokio::time::sleep(CHECK_INTERVAL).await;
        let own = own_defects(&service);
        let mut better = service.member.roster.ranking(Instant::now(), own);
        better.retain(|(defects, _)| *defects < own && raft.leadership().serving);
        checks = if better.is_empty() { 0 } else { checks + 1 };
        if checks < CHECKS_BEFORE_HAND_OVER {
            continue;
        }
        // Nothing commits during a transfer, so its target must not need long to catch up.
        let matched = raft.status().await.map(|status| status.matched).unwrap_or_default();
        let is_up_to_date =
            |node: &u64| matched.iter().any(|(member, index)| member == node && *index >= earlier_index);
        if let Some(node) = better.into_iter().map(|(_, node)| node).find(is_up_to_date) {
            warn!(node, defects = ?own, "handing leadership over to a better member");
            raft.hand_over(Some(node), HAND_OVER_TIMEOUT).await;
            checks = 0;
        }
    }
}

/// Returns the target of a transfer that an operator requests, or `None` if any member will do. Fails if it is worse than
/// this member.
pub(super) fn transfer_target(service: &ServiceContext, requested: Option<u64>) -> Result<Option<u64>, Status> {
    let own = own_defects(service);
    let ranking = service.member.roster.ranking(Instant::now(), own);
    let has_worse = ranking.last().is_some_and(|(defects, _)| *defects > own);
    let target = requested.or(ranking.first().map(|(_, best)| *best).filter(|_| has_worse));
    let Some((defects, node)) = ranking.into_iter().find(|(defects, node)| Some(*node) == target && *defects > own)
    else {
        return Ok(target);
    };
    let reason = if defects.has_damaged_state != own.has_damaged_state {
        "its state is damaged"
    } else if defects.has_disputed_clock != own.has_disputed_clock {
        "its clock differs from the others"
    } else {
        "it lacks encryption keys"
    };
    Err(Status::invalid_argument(format!("namenode {node} must not lead: {reason}; see ashlar admin doctor")))
}
