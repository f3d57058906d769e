//! Named writers: clients of a gateway that hold leases under their own name, so that a lease outlives the gateway's
//! session.
//!
//! 1. A named writer has a session if and only if it has at least one lease. No client can send requests in that
//!    session directly.
//! 2. A lease records its writer, regardless of the session that currently holds it. The holder is the writer's session
//!    between blocks, a gateway's session while that gateway writes, and lease recovery after a gateway has failed. The
//!    last two return the lease to the writer when they finish.
//! 3. A lease that is revoked from its writer is never returned to it.
//! 4. A command that carries a grant number is refused if the lease has since been granted again, even to the same
//!    writer.

use types::{InodeId, SessionId};

use crate::model::{Error, LeaseGrant, LeaseRow, Outcome, Rows, View, ViewError, codec, key};
use crate::rules::home::InodeLocation;
use crate::rules::sessions;
use crate::rules::transaction::Transaction;

/// Returns the session of the writer `name` of user `uid`, or `None` if that writer holds no lease.
pub fn session_of(view: &dyn View, uid: u32, name: &str) -> Result<Option<SessionId>, ViewError> {
    view.row(&key::writer(uid, name))
}

/// Switches the transaction from the gateway's session to the session of the writer `name`. A writer without a session
/// uses the next unallocated session id, and [`settle`] opens that session if the command acquires a lease.
pub(crate) fn act_as(txn: &mut Transaction<'_>, name: &str) -> Result<(), ViewError> {
    let session = session_of(&txn.rows, txn.caller.uid(), name)?.unwrap_or(txn.system.next_session);
    txn.gateway = txn.session.replace(session);
    Ok(())
}

/// Fails with `LeaseLost` unless the current lease of the file has this grant number (invariant 4).
///
/// [`LeaseGrant::UNWRITTEN`] matches a lease under which nothing has been written yet, or one without a recorded grant.
pub(crate) fn check_grant(view: &dyn View, (inode, grant_number): (InodeId, u64)) -> Outcome<()> {
    let Some(lease) = view.lease(inode)? else { return Err(Error::LeaseLost { inode }.into()) };
    let is_current_grant = match lease.grant {
        Some(grant) if grant_number == LeaseGrant::UNWRITTEN => {
            let (_, row) = InodeLocation::require(view, inode)?;
            lease.is_relayed.is_none() && row.require_file()?.length == grant.start
        }
        Some(grant) => grant.number == grant_number,
        None => grant_number == LeaseGrant::UNWRITTEN,
    };
    if is_current_grant { Ok(()) } else { Err(Error::LeaseLost { inode }.into()) }
}

/// Updates the sessions of named writers after a command: opens one for a writer that acquired its first lease, and
/// removes the sessions of writers that lost their last lease (invariant 1).
pub(crate) fn settle(txn: &mut Transaction<'_>, name: Option<&str>) -> Result<(), ViewError> {
    let mut changes: Vec<(InodeId, Option<SessionId>, Option<SessionId>)> = Vec::new();
    for (key, value) in txn.rows.writes_of(b'l') {
        let old_writer = txn.rows.base().row::<LeaseRow>(key)?.and_then(|lease| lease.writer);
        let new_writer =
            value.map(|value| codec::decode::<LeaseRow>(key, value)).transpose()?.and_then(|lease| lease.writer);
        changes.push((key::owner_of(key)?, old_writer, new_writer));
    }
    for (inode, old_writer, new_writer) in &changes {
        if let Some(old_writer) = old_writer.filter(|_| old_writer != new_writer) {
            txn.remove(key::open_file(old_writer, *inode));
        }
        let Some(new_writer) = *new_writer else { continue };
        txn.mark(key::open_file(new_writer, *inode));
        if let (Some(name), Some(gateway)) = (name, txn.gateway)
            && new_writer == txn.system.next_session
        {
            let owner = txn.rows.session(gateway)?.and_then(|row| row.owner);
            sessions::open(txn, name, owner, Some(txn.caller.uid()));
        }
    }
    for (inode, old_writer, new_writer) in changes {
        if let Some(writer) = old_writer.filter(|_| old_writer != new_writer)
            && !has_open_file(&txn.rows, writer, inode)?
            && let Some(row) = txn.rows.session(writer)?
        {
            sessions::remove(txn, writer, &row);
        }
    }
    Ok(())
}

/// Returns whether a writer has any open file.
///
/// Files are closed roughly in the order of their creation, so the search starts at `last_closed`. From the beginning, it
/// would pass a tombstone for every file that the writer has closed.
fn has_open_file(view: &dyn View, writer: SessionId, last_closed: InodeId) -> Result<bool, ViewError> {
    let files = key::open_files(writer);
    let start = key::open_file(writer, last_closed);
    Ok(!view.scan(&start, &files.to, 1)?.is_empty() || !view.scan(&files.from, &start, 1)?.is_empty())
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::model::{Page, Row};

    /// A store in which a writer has closed all of its 100 files except `open`.
    struct ClosedFiles {
        open: Option<u64>,
        passed_tombstones: Cell<usize>,
    }

    impl View for ClosedFiles {
        fn get(&self, _: &[u8]) -> Result<Option<Vec<u8>>, ViewError> {
            unreachable!("the search only scans")
        }

        fn scan(&self, from: &[u8], to: &[u8], _: usize) -> Result<Page, ViewError> {
            let files = (1..=100).map(|number| (number, key::open_file(SessionId::new(1), InodeId::new(number))));
            for (number, key) in files.filter(|(_, key)| (from..to).contains(&key.as_slice())) {
                if self.open == Some(number) {
                    return Ok(vec![(key, Vec::new())]);
                }
                self.passed_tombstones.set(self.passed_tombstones.get() + 1);
            }
            Ok(Page::new())
        }

        fn last(&self, _: &[u8], _: &[u8]) -> Result<Option<Row>, ViewError> {
            unreachable!("the search only scans")
        }
    }

    #[test]
    fn search_for_an_open_file_skips_files_that_were_closed_earlier() {
        for (open, last_closed, tombstones) in [(Some(100), 99, 1), (Some(1), 100, 1), (None, 50, 100)] {
            let view = ClosedFiles { open, passed_tombstones: Cell::new(0) };
            assert_eq!(has_open_file(&view, SessionId::new(1), InodeId::new(last_closed)), Ok(open.is_some()));
            assert_eq!(view.passed_tombstones.get(), tombstones, "{open:?}");
        }
    }
}
