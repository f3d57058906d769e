//! Ends sessions that are silent for their whole time-out with this leader (invariant 4), and leases whose hard limit has passed.

use namespace::command::{Command, ExpireSession, Holder, RecoverLease, Where};
use namespace::query;
use namespace::view::ViewError;
use tracing::{debug, info};
use types::{InodeId, SessionId};

use super::{LOOK, Next, Task, Timer};
use crate::clock::wall_clock;
use crate::leader::context::Context;
use crate::leader::events::Events;

/// Sessions read at a time.
const PAGE: usize = 1000;
/// Leases that one command ends.
const LEASES: u32 = 1000;
/// Commands in one proposal. What does not fit is still silent at the next look.
const AT_ONCE: usize = 512;

pub(super) struct Sessions {
    pub(super) look: Timer,
}

impl Task for Sessions {
    fn step(&mut self, ctx: &Context, _: &mut Events) -> Result<Next, ViewError> {
        if self.look.is_due(LOOK) {
            expire(ctx)?;
        }
        Ok(Next::Wait)
    }
}

fn expire(ctx: &Context) -> Result<(), ViewError> {
    let held = ctx.store.state();
    let state = held.snapshot();
    let mut existing = Vec::new();
    let mut silent = Vec::new();
    let mut overdue = Vec::new();
    loop {
        let page = query::sessions(&state, existing.last().copied(), PAGE)?;
        silent.extend(ctx.sessions.silent(&page, ctx.settings.sessions.session_timeout));
        overdue.extend(ctx.sessions.silent(&page, ctx.settings.sessions.lease_hard_limit));
        existing.extend_from_slice(&page);
        if page.len() < PAGE {
            break;
        }
    }
    let mut expired = Vec::new();
    for session in silent {
        // A named writer has no connection that keeps its session, and renews its leases less often.
        if overdue.binary_search(&session).is_ok() || !query::is_named_writer(&state, session)? {
            expired.push(session);
        }
    }
    let mut silent = expired;
    overdue.retain(|session| silent.binary_search(session).is_err());
    let mut leases = Vec::new();
    for session in overdue {
        let files = query::open_files(&state, session, None, LEASES as usize)?;
        leases.extend(files.into_iter().map(|inode| (session, inode)));
    }
    drop(state);
    drop(held);
    ctx.sessions.retain(&existing);
    end_leases(ctx, leases);
    silent.truncate(AT_ONCE);
    let expire = |session| {
        info!(%session, "session expired");
        Command::ExpireSession(ExpireSession { session, limit: LEASES })
    };
    for outcome in ctx.propose(silent.into_iter().map(expire).collect()) {
        if let Err(error) = outcome {
            debug!(%error, "cannot expire a session");
        }
    }
    Ok(())
}

/// Takes files from sessions whose hard limit has passed. Those without a name go with the session.
fn end_leases(ctx: &Context, mut leases: Vec<(SessionId, InodeId)>) {
    leases.truncate(AT_ONCE);
    let soft_limit = wall_clock();
    let end = |(session, inode)| {
        Command::RecoverLease(RecoverLease {
            place: Where { base: inode, path: Vec::new() },
            force: false,
            holder: Some(Holder { session, soft_limit }),
        })
    };
    for outcome in ctx.propose(leases.into_iter().map(end).collect()) {
        match outcome {
            Ok(_) => info!("lease hard limit expired"),
            Err(error) => debug!(%error, "cannot expire a lease"),
        }
    }
}
