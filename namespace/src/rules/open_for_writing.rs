//! The definition of "open for writing": a file has a lease, a write journal, or the handle of a writer.

use types::{InodeId, SessionId};

use crate::model::{HandlesRow, InodeBody, InodeRow, Rows, View, ViewError, codec, key};
use crate::rules::journals;

/// Returns a session that has a file open for writing. Below level 4, only a lease counts.
pub(crate) fn writing_session(view: &dyn View, row: &InodeRow) -> Result<Option<SessionId>, ViewError> {
    let InodeBody::File(file) = &row.body else { return Ok(None) };
    if file.writing {
        return Ok(view.lease(row.inode)?.map(|lease| lease.session));
    }
    if view.system()?.is_none_or(|system| system.level < HandlesRow::WRITERS_SINCE) {
        return Ok(None);
    }
    session_without_lease(view, row.inode)
}

/// Returns a session that has a journal of a file, or the handle of a writer.
pub(crate) fn session_without_lease(view: &dyn View, inode: InodeId) -> Result<Option<SessionId>, ViewError> {
    if let Some(journal) = journals::journal_of(view, inode)? {
        return Ok(Some(journal.session));
    }
    for (key, value) in view.page(&key::handles(inode), usize::MAX)? {
        if codec::decode::<HandlesRow>(&key, &value)?.writers.is_some() {
            return key::session_of_handle(&key).map(Some);
        }
    }
    Ok(None)
}
