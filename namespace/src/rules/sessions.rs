//! The row of a session, and the rows that lead to it.

use types::SessionId;

use crate::model::identity::SessionOwner;
use crate::model::{SessionRow, key};
use crate::rules::transaction::Transaction;

/// Stores a new session. `writer` is the uid of a named writer, whose name is `client`.
pub(crate) fn open(
    txn: &mut Transaction<'_>,
    client: &str,
    owner: Option<SessionOwner>,
    writer: Option<u32>,
) -> SessionId {
    let session = txn.system.next_session;
    txn.system.next_session = session.next();
    txn.system.sessions += 1;
    let row = SessionRow {
        client: client.to_owned(),
        opened: txn.now,
        ending: false,
        locks: 0,
        open_files: 0,
        owner,
        writer,
        allowance: None,
    };
    txn.put(key::session(session), &row);
    if let Some(SessionOwner::Key(key)) = &owner {
        txn.mark(key::session_of_key(key, session));
    }
    if let Some(uid) = writer {
        txn.put(key::writer(uid, client), &session);
    }
    session
}

/// Marks a session whose resources are released in several steps.
pub(crate) fn begin_ending(txn: &mut Transaction<'_>, session: SessionId, row: SessionRow) {
    if !row.ending {
        release_name(txn, &row);
        txn.put(key::session(session), &SessionRow { ending: true, ..row });
    }
}

/// Removes a session that holds nothing.
pub(crate) fn remove(txn: &mut Transaction<'_>, session: SessionId, row: &SessionRow) {
    if !row.ending {
        release_name(txn, row);
    }
    if let Some(SessionOwner::Key(key)) = &row.owner {
        txn.remove(key::session_of_key(key, session));
    }
    txn.remove(key::session(session));
    txn.system.sessions -= 1;
}

fn release_name(txn: &mut Transaction<'_>, row: &SessionRow) {
    if let Some(uid) = row.writer {
        txn.remove(key::writer(uid, &row.client));
    }
}
