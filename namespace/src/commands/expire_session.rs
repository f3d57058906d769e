use minicbor::{Decode, Encode};
use types::{InodeId, SessionId};

use crate::commands::operation::Operation;
use crate::model::identity::PublicKey;
use crate::model::limits::{MAX_STEP, RESULT_SLOTS, REVOKED_LEASES, REVOKED_SESSIONS};
use crate::model::{AuditedOperation, LeaseRow, Outcome, Reply, Rows, ViewError, key, rows};
use crate::rules::transaction::Transaction;
use crate::rules::writer::FileUnderLease;
use crate::rules::{delegations, handles, journals, locks, outcomes, pending, sessions};

/// Runs one step of ending an expired session: releases at most `limit` leases, lock rows, open files and preallocated
/// blocks. The first step fences the session, and the last one removes it. Issued by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ExpireSession {
    #[n(0)]
    pub session: SessionId,
    #[n(1)]
    pub limit: u32,
}

impl Operation for ExpireSession {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("ExpireSession")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        self.step(txn, true)
    }
}

impl ExpireSession {
    /// Runs the step. With `keeps_outcomes`, the client can later query which of its commits were applied.
    pub(super) fn step(&self, txn: &mut Transaction<'_>, keeps_outcomes: bool) -> Outcome<Reply> {
        let Self { session, limit } = *self;
        let Some(row) = txn.rows.session(session)? else { return Ok(Reply::Step { more: false }) };
        delegations::revoke(txn, session)?;
        journals::hand_over_all(txn, session)?;
        let limit = limit.clamp(1, MAX_STEP) as usize;
        let open_files = txn.rows.page(&key::open_files(session), limit + 1)?;
        for (key, _) in open_files.iter().take(limit) {
            release_lease(txn, session, key::inode_of_session(key)?)?;
        }
        let mut budget = limit - open_files.len().min(limit);
        let all_locks_released = locks::release_session(txn, session, &mut budget)?;
        let all_handles_closed = handles::close_session(txn, session, &mut budget)?;
        let all_blocks_freed = pending::free_session(txn, session, &mut budget)?;
        if open_files.len() > limit || !all_locks_released || !all_handles_closed || !all_blocks_freed {
            sessions::begin_ending(txn, session, row);
            return Ok(Reply::Step { more: true });
        }
        let results = txn.rows.page(&key::results(session), RESULT_SLOTS as usize)?;
        // A named writer sends no commands of its own.
        if keeps_outcomes && row.writer.is_none() {
            outcomes::keep_commits(txn, session, &results)?;
        }
        for (key, _) in results {
            txn.remove(key);
        }
        sessions::remove(txn, session, &row);
        Ok(Reply::Step { more: false })
    }
}

/// Ends the sessions of a revoked key. Sessions beyond the limits of one command can no longer be renewed, so the
/// leader expires them later.
pub(super) fn end_sessions_of(txn: &mut Transaction<'_>, key: &PublicKey) -> Outcome<()> {
    for (index_key, _) in txn.rows.page(&key::sessions_of_key(key), REVOKED_SESSIONS)? {
        let (_, session) = key::session_of_mark(&index_key)?;
        // The result of this command still has to be stored in its own session, which is left to expire.
        if txn.session == Some(session) {
            continue;
        }
        ExpireSession { session, limit: REVOKED_LEASES }.apply(txn)?;
    }
    Ok(())
}

/// Releases one lease of the session. A file with an open block goes to recovery, an unused unnamed file is discarded,
/// and the file of a gateway returns to its named writer.
fn release_lease(txn: &mut Transaction<'_>, session: SessionId, inode: InodeId) -> Result<(), ViewError> {
    let lease: LeaseRow = txn.rows.require(&key::lease(inode))?;
    let leased_file = FileUnderLease::load(txn, inode, lease)?;
    if leased_file.lease.owner() != session {
        return leased_file.release(txn).map(drop);
    }
    if !leased_file.has_name() && !rows::is_open(&txn.rows, inode)? {
        return leased_file.abandon(txn);
    }
    leased_file.take_over(txn).map(|_| ())
}
