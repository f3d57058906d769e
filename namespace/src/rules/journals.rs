//! The rows of write journals.
//!
//! 1. A journal has a row, a mark at its session, and a block that is being written and is in no extent. The system row counts them.
//! 2. Only its writer discards a journal that may hold acknowledged records. When the writer is lost, recovery replays them.
//! 3. No other session reads or changes the file while it has a journal (module `delegation_guard`).

use std::collections::BTreeSet;

use types::journal::MAX_PER_SESSION;
use types::{BlockId, InodeId, SessionId};

use crate::model::{
    BlockRow, Delegation, FileData, JournalError, JournalRow, LeaseRow, Outcome, Rows, View, ViewError, codec, key,
    rows,
};
use crate::rules::content::ContentEditor;
use crate::rules::transaction::Transaction;
use crate::rules::{extents, resolve};

/// Up to this number of files, looking each up is cheaper than a scan.
const MAX_LOOKUPS: usize = 4;

/// Returns the journal of a file.
pub fn journal_of(view: &dyn View, inode: InodeId) -> Result<Option<JournalRow>, ViewError> {
    view.row(&key::journal(inode))
}

/// Returns all journals, as delegations of their files.
pub fn all(view: &dyn View) -> Result<Vec<Delegation>, ViewError> {
    in_range(view, &key::all_journals(), usize::MAX)
}

/// Returns the numbers of journals that clients hold, and that wait for recovery.
pub fn count(view: &dyn View) -> Result<(usize, usize), ViewError> {
    let journals = all(view)?;
    let recovering = journals.iter().filter(|journal| journal.session == LeaseRow::RECOVERY).count();
    Ok((journals.len() - recovering, recovering))
}

/// Returns the journals of some files.
pub(crate) fn of_files(view: &dyn View, files: &BTreeSet<InodeId>) -> Result<Vec<Delegation>, ViewError> {
    let (Some(first), Some(last)) = (files.first(), files.last()) else { return Ok(Vec::new()) };
    // One scan serves a listing, unless the journals of other files outnumber its own files.
    if files.len() > MAX_LOOKUPS {
        let mut found = in_range(view, &key::journals_between(*first, *last), files.len())?;
        if found.len() < files.len() {
            found.retain(|journal| files.contains(&journal.directory));
            return Ok(found);
        }
    }
    let journals = files.iter().filter_map(|file| journal_of(view, *file).transpose());
    journals.map(|journal| Ok(as_delegation(&journal?))).collect()
}

/// Returns the journals of the files that have a name below a directory.
pub(crate) fn in_subtree(view: &dyn View, ancestor: InodeId) -> Result<Vec<Delegation>, ViewError> {
    let mut found = Vec::new();
    for journal in all(view)? {
        let only = view.link(journal.directory)?.map(|link| link.parent);
        let others = rows::names_of(view, journal.directory)?.into_iter().map(|name| name.directory);
        for parent in only.into_iter().chain(others) {
            found.extend(resolve::is_within(view, parent, ancestor)?.then_some(journal));
        }
    }
    Ok(found)
}

fn in_range(view: &dyn View, range: &key::KeyRange, limit: usize) -> Result<Vec<Delegation>, ViewError> {
    let page = view.page(range, limit)?;
    page.iter().map(|(key, value)| codec::decode(key, value).map(|journal| as_delegation(&journal))).collect()
}

fn as_delegation(journal: &JournalRow) -> Delegation {
    Delegation { directory: journal.block.inode(), session: journal.session }
}

/// Returns at most `limit` journals of a session.
pub(crate) fn of_session(view: &dyn View, session: SessionId, limit: usize) -> Result<Vec<JournalRow>, ViewError> {
    let marks = view.page(&key::journals_of_session(session), limit)?;
    marks.iter().map(|(mark, _)| view.require(&key::journal(key::inode_of_session(mark)?))).collect()
}

/// Returns the journal in `block`, if `session` holds it.
pub(crate) fn held_by(view: &dyn View, block: BlockId, session: SessionId) -> Outcome<JournalRow> {
    let inode = block.inode();
    let journal = journal_of(view, inode)?.filter(|journal| (journal.block, journal.session) == (block, session));
    Ok(journal.ok_or(JournalError::Lost { inode })?)
}

/// Stores a new journal. The caller stores its block.
pub(crate) fn add(txn: &mut Transaction<'_>, journal: &JournalRow) {
    save(txn, journal);
    txn.mark(key::journal_of_session(journal.session, journal.block.inode()));
    *txn.system.journals.get_or_insert(0) += 1;
}

pub(crate) fn save(txn: &mut Transaction<'_>, journal: &JournalRow) {
    txn.put(key::journal(journal.block.inode()), journal);
}

/// Removes a journal. The caller commits or drops its block.
pub(crate) fn remove(txn: &mut Transaction<'_>, journal: &JournalRow) {
    txn.remove(key::journal(journal.block.inode()));
    txn.remove(key::journal_of_session(journal.session, journal.block.inode()));
    txn.system.journals = txn.system.journals.filter(|count| *count > 1).map(|count| count - 1);
}

/// Removes a journal and its block.
pub(crate) fn discard(txn: &mut Transaction<'_>, journal: &JournalRow) -> Result<(), ViewError> {
    let block: BlockRow = txn.rows.require(&key::block(journal.block))?;
    extents::drop_block(txn, journal.block, &block, txn.now);
    remove(txn, journal);
    Ok(())
}

/// Takes a journal from its writer. One without a checkpoint has no records, so it needs no recovery.
pub(crate) fn transfer_usage(txn: &mut Transaction<'_>, journal: &JournalRow) -> Result<(), ViewError> {
    if journal.checkpoint == 0 {
        return discard(txn, journal);
    }
    remove(txn, journal);
    add(txn, &JournalRow { session: LeaseRow::RECOVERY, ..*journal });
    Ok(())
}

/// Takes all journals from a session that ends.
pub(crate) fn hand_over_all(txn: &mut Transaction<'_>, session: SessionId) -> Result<(), ViewError> {
    if txn.system.journals.is_none() {
        return Ok(());
    }
    of_session(&txn.rows, session, MAX_PER_SESSION)?.iter().try_for_each(|journal| transfer_usage(txn, journal))
}

/// Returns the file into which a journal is replayed. Returns `None` if the file was removed, or if the writer of the journal has opened
/// it as a stream.
pub(crate) fn target(view: &dyn View, journal: &JournalRow) -> Outcome<Option<ContentEditor>> {
    let Some(content) = ContentEditor::by_number(view, journal.block.inode())? else { return Ok(None) };
    let file = content.file()?;
    let takes_extents = !file.writing && matches!(file.data, FileData::Blocks { .. });
    Ok(takes_extents.then_some(content))
}
