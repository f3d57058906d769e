//! Marks the files that have changed while they are open for writing, so that the end of their last writer is an event.
//!
//! 1. A marked file has a journal or the handle of a writer.
//! 2. A lease needs no mark, because its end changes the entry.

use std::collections::BTreeSet;

use types::InodeId;
use types::feed::EventKind;

use crate::model::{InodeBody, InodeRow, Rows, View, ViewError, key};
use crate::rules::open_for_writing;
use crate::rules::transaction::Transaction;

const HANDLE_TAG: u8 = b'f';
const JOURNAL_TAG: u8 = b'L';

/// Returns whether a `written` event of a file is still to come.
pub(crate) fn is_unreported(view: &dyn View, row: &InodeRow) -> Result<bool, ViewError> {
    let InodeBody::File(file) = &row.body else { return Ok(false) };
    Ok(file.writing || is_marked(view, row.inode)?)
}

pub(crate) fn is_marked(view: &dyn View, file: InodeId) -> Result<bool, ViewError> {
    Ok(view.get(&key::unreported(file))?.is_some())
}

/// Returns whether a file has a journal or the handle of a writer after a change.
pub(super) fn has_writer(txn: &Transaction<'_>, file: InodeId, change: EventKind) -> Result<bool, ViewError> {
    // Most objects are created whole, and this spares them a range scan.
    if change == EventKind::Created
        && txn.rows.writes_of(HANDLE_TAG).next().is_none()
        && txn.rows.base().system()?.is_some_and(|system| system.next_inode <= file)
    {
        return Ok(false);
    }
    Ok(open_for_writing::session_without_lease(&txn.rows, file)?.is_some())
}

pub(super) fn mark(txn: &mut Transaction<'_>, file: InodeId) -> Result<(), ViewError> {
    if !is_marked(&txn.rows, file)? {
        txn.put(key::unreported(file), &true);
        txn.system.unreported_files = Some(txn.system.unreported_files.unwrap_or(0) + 1);
    }
    Ok(())
}

/// Removes the marks of the files whose last handle or journal the transaction has ended, and returns these files.
pub(crate) fn unmark_closed(txn: &mut Transaction<'_>) -> Result<Vec<InodeId>, ViewError> {
    if txn.system.unreported_files.is_none() {
        return Ok(Vec::new());
    }
    let writes = txn.rows.writes_of(HANDLE_TAG).chain(txn.rows.writes_of(JOURNAL_TAG));
    let files = writes.map(|(key, _)| key::owner_of(key)).collect::<Result<_, _>>()?;
    unmark_if_closed(txn, files)
}

/// Removes the marks of all closed files, without events. A restore of the state ends journals outside a command.
pub(crate) fn unmark_all_closed(txn: &mut Transaction<'_>) -> Result<(), ViewError> {
    let marks = txn.rows.page(&key::all_unreported(), usize::MAX)?;
    let files = marks.iter().map(|(key, _)| key::feed_inode_of(key)).collect::<Result<_, _>>()?;
    unmark_if_closed(txn, files).map(drop)
}

fn unmark_if_closed(txn: &mut Transaction<'_>, files: BTreeSet<InodeId>) -> Result<Vec<InodeId>, ViewError> {
    let mut closed = Vec::new();
    for file in files {
        if is_marked(&txn.rows, file)? && open_for_writing::session_without_lease(&txn.rows, file)?.is_none() {
            txn.remove(key::unreported(file));
            txn.system.unreported_files = txn.system.unreported_files.map(|count| count - 1).filter(|count| *count > 0);
            closed.push(file);
        }
    }
    Ok(closed)
}
