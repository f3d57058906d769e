//! Assigns the operations that arrive to users, and starts the commands among them in the turns of these users.
//!
//! 1. The commands of a stream start in their order. A turn therefore also starts the commands of other users that precede its own,
//!    and these users are charged for them. One user of a gateway thus cannot block another.
//! 2. A command that releases what others wait for needs no turn.
//! 3. The stream is read while its commands wait, so keep-alives pass them.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Instant;

use prost::Message as _;
use proto::v1;
use proto::v1::op::Kind;
use tracing::debug;

use super::requests::{ArrivedOp, RequestBatch};
use super::{ClientStream, StreamEnd};
use crate::clients::turns::{RequestLane, Turn};
use crate::queries::ClientQuery;

/// The size of the waiting commands at which a stream is no longer read. Clients from 0.5.0 on stay below half of it.
const MAX_WAITING_BYTES: usize = 8 << 20;
/// The maximum number of releases that a stream may have in progress without a turn, so that they cannot form a flood.
const MAX_RELEASES: usize = 64;

/// The commands of a stream that wait for a turn.
#[derive(Default)]
pub(super) struct WaitingCommands {
    /// Each has its encoded size.
    commands: VecDeque<(ArrivedOp, usize)>,
    bytes: usize,
    /// The turn of the releases in progress. It ends before their results reach the stream.
    releases: Weak<Turn>,
}

impl WaitingCommands {
    pub(super) fn len(&self) -> usize {
        self.commands.len()
    }

    pub(super) const fn is_full(&self) -> bool {
        self.bytes >= MAX_WAITING_BYTES
    }

    /// Returns the user of the first command, and the number of its consecutive commands that `accept` accepts, up to `limit`.
    fn first_run(&self, limit: usize, accept: impl Fn(&v1::Op) -> bool) -> Option<(u32, usize)> {
        let user = self.commands.front()?.0.user;
        let run = self.commands.iter().take(limit).take_while(|(next, _)| next.user == user && accept(&next.op));
        Some((user, run.count())).filter(|(_, count)| *count > 0)
    }
}

/// Returns whether an operation must wait for the earlier commands of its stream.
fn is_command(op: &v1::Op) -> bool {
    // `Unwatch` must keep its order with `Watch`, which takes effect on arrival.
    op.kind.as_ref().is_some_and(|kind| !ClientQuery::accepts(kind) && !matches!(kind, Kind::Unwatch(_)))
}

/// Returns whether a command gives up a lock, a delegation or a whole session.
fn is_release(op: &v1::Op) -> bool {
    match &op.kind {
        Some(Kind::SetLock(lock)) => lock.wish.is_some_and(|wish| wish.kind() == v1::LockKind::None),
        Some(Kind::CommitDeferred(commit)) => !commit.returned.is_empty(),
        Some(
            Kind::ReleaseLocks(_)
            | Kind::ReturnLocks(_)
            | Kind::CancelLocks(_)
            | Kind::CloseJournal(_)
            | Kind::CloseSession(_),
        ) => true,
        _ => false,
    }
}

/// Returns whether idle gateways and monitors send such an operation. It does not shorten the window of a lone user.
const fn is_housekeeping(op: &v1::Op) -> bool {
    matches!(
        op.kind,
        Some(
            Kind::KeepAlive(_)
                | Kind::OpenSession(_)
                | Kind::CloseSession(_)
                | Kind::FindAccessKeys(_)
                | Kind::FindUsers(_)
                | Kind::FindSupergroup(_)
                | Kind::FindBuckets(_)
                | Kind::FindSnapshots(_)
                | Kind::FindTargets(_)
                | Kind::ListSubscriptions(_)
                | Kind::ClaimSubscription(_)
                | Kind::ReadNotifications(_)
        )
    )
}

impl ClientStream {
    /// Starts the queries of a batch, and queues its commands.
    pub(super) async fn handle_batch(&mut self, ops: Vec<v1::Op>) -> Result<(), StreamEnd> {
        if ops.is_empty() {
            return Ok(());
        }
        self.check_key()?;
        if let Some(session) = self.identity.session {
            self.service.clients.sessions.touch(session);
        }
        let since = Instant::now();
        let mut immediate = Vec::new();
        let mut commands_by_user: Vec<(u32, usize)> = Vec::new();
        let mut active_user = None;
        for op in ops {
            let user = self.user_of(&op);
            if !is_housekeeping(&op) && active_user.replace(user) != Some(user) {
                self.service.clients.turns.record_activity(user, since);
            }
            // A read-only stream refuses commands.
            if self.reads_only || !is_command(&op) {
                immediate.push(ArrivedOp { op, user, since });
                continue;
            }
            match commands_by_user.last_mut().filter(|(last, _)| *last == user) {
                Some((_, count)) => *count += 1,
                None => commands_by_user.push((user, 1)),
            }
            let bytes = op.encoded_len();
            self.work.commands.bytes += bytes;
            self.work.commands.commands.push_back((ArrivedOp { op, user, since }, bytes));
        }
        commands_by_user.into_iter().for_each(|(user, count)| self.turns.request(RequestLane::Commands, user, count));
        // Also without queries, because the first request on a stream ends the older streams of its session.
        let batch = self.start_in_order(immediate, None)?;
        self.answer(batch).await
    }

    pub(super) fn own_user(&self) -> u32 {
        self.identity.principal.as_ref().map_or(fair_share::ANONYMOUS, |principal| principal.uid)
    }

    /// Returns the uid that an operation counts for. A claim that would be refused counts for the stream's own user.
    fn user_of(&self, op: &v1::Op) -> u32 {
        let ranges = self.identity.requester.acts_for();
        match &op.principal {
            Some(claimed) if self.own_user() == 0 => claimed.requester.unwrap_or(claimed.uid),
            Some(claimed) if ranges.iter().any(|range| (range.first..=range.last).contains(&claimed.uid)) => {
                claimed.uid
            }
            _ => self.own_user(),
        }
    }

    /// Uses the turns that were granted during the last event, and starts the releases that have reached the front.
    pub(super) async fn use_ready_turns(&mut self) -> Result<(), StreamEnd> {
        loop {
            self.turns.resume(RequestLane::Commands);
            self.update_query_turns();
            if let Some(turn) = self.turns.take_ready() {
                self.use_turn(turn).await?;
            } else if self.work.commands.releases.strong_count() == 0
                && let Some((user, count)) = self.work.commands.first_run(MAX_RELEASES, is_release)
            {
                let turn = Arc::new(self.turns.overtake(user, count));
                self.work.commands.releases = Arc::downgrade(&turn);
                let batch = self.start_commands(count, &turn)?;
                drop(turn);
                self.answer(batch).await?;
            } else {
                return Ok(());
            }
        }
    }

    pub(super) async fn use_turn(&mut self, turn: Turn) -> Result<(), StreamEnd> {
        if turn.lane == RequestLane::Queries {
            return self.start_queries(turn).await;
        }
        self.check_key()?;
        let turn = Arc::new(turn);
        let mut left = turn.count().min(self.turns.waiting(RequestLane::Commands, turn.user()));
        let mut batch = RequestBatch::default();
        while left > 0 {
            let is_own = self.work.commands.commands[0].0.user == turn.user();
            let run = self.work.commands.first_run(if is_own { left } else { usize::MAX }, |_| true);
            let (user, count) = run.expect("the user has waiting commands");
            left -= if is_own { count } else { 0 };
            let turn = if is_own { Arc::clone(&turn) } else { Arc::new(self.turns.overtake(user, count)) };
            batch.append(self.start_commands(count, &turn)?);
        }
        // The replies may have to wait for the client.
        drop(turn);
        self.answer(batch).await
    }

    /// Proposes the first `count` commands, which are of the user of `turn`.
    fn start_commands(&mut self, count: usize, turn: &Arc<Turn>) -> Result<RequestBatch, StreamEnd> {
        let (ops, sizes): (Vec<_>, Vec<_>) = self.work.commands.commands.drain(..count).unzip();
        self.work.commands.bytes -= sizes.into_iter().sum::<usize>();
        self.turns.record_start(RequestLane::Commands, turn.user(), count);
        turn.record(count, None);
        self.start_in_order(ops, Some(turn))
    }

    /// Starts operations, unless a newer stream of the session has carried any.
    fn start_in_order(&mut self, ops: Vec<ArrivedOp>, turn: Option<&Arc<Turn>>) -> Result<RequestBatch, StreamEnd> {
        let batch = match self.session_streams.clone() {
            Some(streams) => streams.admit(self.stream_id, || self.start_operations(ops, turn)),
            None => Some(self.start_operations(ops, turn)),
        };
        batch.ok_or_else(|| {
            debug!("requests have arrived on a stream that their session has left");
            StreamEnd::Disconnected
        })
    }
}
