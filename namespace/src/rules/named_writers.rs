//! Clients of gateways that hold leases under their own names.
//!
//! 1. A named writer has a session exactly as long as it has a lease. No client can continue that session.
//! 2. The lease names its writer permanently. It is held by the writer's session between blocks, by a gateway's session while
//!    that gateway writes, and by the recovery after a gateway was lost. It then returns to the writer.
//! 3. A lease that is taken from its writer never returns.
//! 4. A command that names a grant is refused under any other grant, also one to the same writer.

use types::{InodeId, SessionId};

use crate::model::{Error, LeaseGrant, LeaseRow, Outcome, Rows, View, ViewError, codec, key};
use crate::rules::home::InodeLocation;
use crate::rules::sessions;
use crate::rules::transaction::Transaction;

/// Returns the session of a user's writer, if it holds a lease.
pub fn session_of(view: &impl View, uid: u32, name: &str) -> Result<Option<SessionId>, ViewError> {
    view.row(&key::writer(uid, name))
}

/// Runs the command in the session of a writer. A writer without leases gets the next id, which [`settle`] allocates.
pub(crate) fn act_as<V: View>(txn: &mut Transaction<'_, V>, name: &str) -> Result<(), ViewError> {
    let session = session_of(&txn.rows, txn.caller.uid(), name)?.unwrap_or(txn.system.next_session);
    txn.gateway = txn.session.replace(session);
    Ok(())
}

/// Refuses unless a file is under the grant of this number (invariant 4).
pub(crate) fn check_grant(view: &impl View, (inode, number): (InodeId, u64)) -> Outcome<()> {
    let Some(lease) = view.lease(inode)? else { return Err(Error::LeaseLost { inode }.into()) };
    let matches = match lease.grant {
        Some(grant) if number == LeaseGrant::UNWRITTEN => {
            let (_, row) = InodeLocation::require(view, inode)?;
            lease.is_relayed.is_none() && row.require_file()?.length == grant.start
        }
        Some(grant) => grant.number == number,
        None => number == LeaseGrant::UNWRITTEN,
    };
    if matches { Ok(()) } else { Err(Error::LeaseLost { inode }.into()) }
}

/// Opens and removes the sessions of writers according to the leases that a command has written (invariant 1).
pub(crate) fn settle<V: View>(txn: &mut Transaction<'_, V>, name: Option<&str>) -> Result<(), ViewError> {
    let mut changes: Vec<(InodeId, Option<SessionId>, Option<SessionId>)> = Vec::new();
    for (key, value) in txn.rows.writes_of(b'l') {
        let old = txn.rows.base().row::<LeaseRow>(key)?.and_then(|lease| lease.writer);
        let new = value.map(|value| codec::decode::<LeaseRow>(key, value)).transpose()?.and_then(|lease| lease.writer);
        changes.push((key::owner_of(key)?, old, new));
    }
    for (inode, old, new) in &changes {
        if let Some(old) = old.filter(|_| old != new) {
            txn.remove(key::open_file(old, *inode));
        }
        let Some(new) = *new else { continue };
        txn.mark(key::open_file(new, *inode));
        if let (Some(name), Some(gateway)) = (name, txn.gateway)
            && new == txn.system.next_session
        {
            let owner = txn.rows.session(gateway)?.and_then(|row| row.owner);
            sessions::open(txn, name, owner, Some(txn.caller.uid()));
        }
    }
    for writer in changes.into_iter().filter_map(|(_, old, new)| old.filter(|_| old != new)) {
        if txn.rows.page(&key::open_files(writer), 1)?.is_empty()
            && let Some(row) = txn.rows.session(writer)?
        {
            sessions::remove(txn, writer, &row);
        }
    }
    Ok(())
}
