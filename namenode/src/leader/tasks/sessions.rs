//! Expires sessions that have been inactive for their full timeout under this leader (invariant 4), and leases past
//! their hard limit.

use namespace::command::{Command, ExpireSession, ObservedLeaseHolder, PathRef, RecoverLease};
use namespace::query;
use namespace::view::ViewError;
use tracing::{debug, info};
use types::{InodeId, SessionId};

use super::{IntervalTimer, LeaderTask, NextStep, POLL_INTERVAL};
use crate::leader::context::LeaderContext;
use crate::leader::events::RoundEvents;

/// The number of sessions read per query.
const PAGE: usize = 1000;
/// The maximum number of leases that one command releases.
const MAX_LEASES: u32 = 1000;
/// The maximum number of commands in one proposal. The next poll finds the rest.
const BATCH_SIZE: usize = 512;

pub(super) struct SessionExpiry {
    pub(super) poll: IntervalTimer,
}

impl LeaderTask for SessionExpiry {
    fn step(&mut self, ctx: &LeaderContext, _: &mut RoundEvents) -> Result<NextStep, ViewError> {
        if self.poll.is_due(POLL_INTERVAL) {
            expire_sessions(ctx)?;
        }
        Ok(NextStep::Wait)
    }
}

fn expire_sessions(ctx: &LeaderContext) -> Result<(), ViewError> {
    let guard = ctx.store.state();
    let state = guard.snapshot();
    let mut all_sessions = Vec::new();
    let mut timed_out_sessions = Vec::new();
    let mut overdue_sessions = Vec::new();
    loop {
        let page = query::sessions(&state, all_sessions.last().copied(), PAGE)?;
        timed_out_sessions.extend(ctx.sessions.timed_out(&page, ctx.settings.sessions.session_timeout));
        overdue_sessions.extend(ctx.sessions.timed_out(&page, ctx.settings.sessions.lease_hard_limit));
        all_sessions.extend_from_slice(&page);
        if page.len() < PAGE {
            break;
        }
    }
    let mut expired_sessions = Vec::new();
    for session in timed_out_sessions {
        // A named writer has no connection that keeps its session, and renews its leases less often.
        if overdue_sessions.binary_search(&session).is_ok() || !query::is_named_writer(&state, session)? {
            expired_sessions.push(session);
        }
    }
    let mut timed_out_sessions = expired_sessions;
    overdue_sessions.retain(|session| timed_out_sessions.binary_search(session).is_err());
    let mut leases = Vec::new();
    for session in overdue_sessions {
        let files = query::open_files(&state, session, None, MAX_LEASES as usize)?;
        leases.extend(files.into_iter().map(|inode| (session, inode)));
    }
    drop(state);
    drop(guard);
    ctx.sessions.retain(&all_sessions);
    recover_leases(ctx, leases);
    timed_out_sessions.truncate(BATCH_SIZE);
    let expire = |session| {
        info!(%session, "session expired");
        Command::ExpireSession(ExpireSession { session, limit: MAX_LEASES })
    };
    for outcome in ctx.propose(timed_out_sessions.into_iter().map(expire).collect()) {
        if let Err(error) = outcome {
            debug!(%error, "cannot expire a session");
        }
    }
    Ok(())
}

/// Recovers the leases that are past their hard limit. Unlinked files are released with their session instead.
fn recover_leases(ctx: &LeaderContext, mut leases: Vec<(SessionId, InodeId)>) {
    leases.truncate(BATCH_SIZE);
    let soft_limit = ctx.now();
    let recover_lease = |(session, inode)| {
        Command::RecoverLease(RecoverLease {
            place: PathRef { base: inode, path: Vec::new() },
            force: false,
            holder: Some(ObservedLeaseHolder { session, soft_limit }),
        })
    };
    for outcome in ctx.propose(leases.into_iter().map(recover_lease).collect()) {
        match outcome {
            Ok(_) => info!("lease hard limit expired"),
            Err(error) => debug!(%error, "cannot expire a lease"),
        }
    }
}
