//! Sessions, and the files and locks that they hold.

use types::{BlockId, ByteSize, InodeId, SessionId, Timestamp};

use crate::model::identity::SessionOwner;
use crate::model::{
    BlockRow, Data, Error, HeldLock, JournalRow, LeaseRow, LockOwner, LockRequest, Origin, QueryError, Reply, Rows,
    View, ViewError, Where, key,
};
use crate::queries::files;
use crate::rules::access::Caller;
use crate::rules::home::InodeLocation;
use crate::rules::locks::LockTable;
use crate::rules::{journals, results};

/// The first lock of another that keeps an owner of a session from locking what it wishes; none if nothing does.
pub fn lock_holder(
    view: &impl View,
    caller: Caller<'_>,
    session: SessionId,
    inode: InodeId,
    wish: &LockRequest,
) -> Result<Option<HeldLock>, QueryError> {
    files::find(view, caller, &Where { base: inode, path: Vec::new() })?;
    let owner = LockOwner { session, owner: wish.owner };
    let Some(kind) = wish.kind else { return Ok(None) };
    let table = LockTable::load(view, inode, wish.family)?;
    Ok(table.conflicts(owner, wish.range, kind).min_by_key(|held| held.range.first))
}

/// At most `limit` sessions that are not ended yet, in the order of their ids, that follow `after`.
pub fn sessions(view: &impl View, after: Option<SessionId>, limit: usize) -> Result<Vec<SessionId>, ViewError> {
    let mut range = key::sessions();
    if let Some(after) = after {
        range = range.after(key::session(after));
    }
    let rows = view.page(&range, limit)?;
    rows.iter().map(|(key, _)| Ok(SessionId::new(key::number_of(key)?))).collect()
}

/// To whom a session belongs; none if that is not known, or the session has ended.
pub fn owner_of(view: &impl View, session: SessionId) -> Result<Option<SessionOwner>, ViewError> {
    Ok(view.session(session)?.and_then(|row| row.owner))
}

/// What the client of a session said that it is.
pub fn client_of(view: &impl View, session: SessionId) -> Result<Option<String>, ViewError> {
    Ok(view.session(session)?.map(|row| row.client))
}

/// A session and its resources.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionSummary {
    pub client: String,
    pub opened: Timestamp,
    pub open_files: u32,
    /// Locked ranges.
    pub locks: u32,
    /// The first files on which it holds locks.
    pub locked: Vec<InodeId>,
}

/// Describes a session, with at most `limit` locked files. Returns `None` if it has ended.
pub fn session_summary(
    view: &impl View,
    session: SessionId,
    limit: usize,
) -> Result<Option<SessionSummary>, ViewError> {
    let Some(row) = view.session(session)? else { return Ok(None) };
    let marks = view.page(&key::locked_inodes(session), limit)?;
    let locked = marks.iter().map(|(mark, _)| key::inode_of_session(mark)).collect::<Result<_, _>>()?;
    Ok(Some(SessionSummary {
        client: row.client,
        opened: row.opened,
        open_files: row.open_files,
        locks: row.locks,
        locked,
    }))
}

/// A file whose writer is lost, and the block that it left open.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnclosedFile {
    pub block: BlockId,
    pub row: BlockRow,
    /// The block is at most so long.
    pub block_size: ByteSize,
    /// So many bytes at the beginning of the block are kept elsewhere too, and outlive it.
    pub kept_inline: ByteSize,
    /// Present if the block is a write journal.
    pub journal: Option<JournalRow>,
}

/// At most `limit` files that wait to be recovered, in the order of their inodes, that follow `after`.
pub fn recovering(view: &impl View, after: Option<InodeId>, limit: usize) -> Result<Vec<UnclosedFile>, ViewError> {
    let mut found = Vec::new();
    for inode in open_files(view, LeaseRow::RECOVERY, after, limit)? {
        let lease: LeaseRow = view.need(&key::lease(inode))?;
        let Some(number) = lease.block else { continue };
        let row = match files::find(view, Caller::SYSTEM, &Where { base: inode, path: Vec::new() }) {
            Ok(row) => row,
            Err(QueryError::Refused(_)) => match InodeLocation::of(view, inode)? {
                Some((InodeLocation::Entry(slot), row)) if crate::rules::trash::holds(view, slot.directory)? => row,
                // In a removed tree, and freed with it.
                Some(_) | None => continue,
            },
            Err(QueryError::View(error)) => return Err(error),
        };
        let file = row.need_file()?;
        let kept_inline = match &file.data {
            Data::Blocks { .. } => ByteSize::ZERO,
            Data::Inline { content, .. } => ByteSize::new(content.len() as u64),
        };
        let block = BlockId::new(inode, number);
        found.push(UnclosedFile {
            block,
            row: view.need(&key::block(block))?,
            block_size: file.block_size,
            kept_inline,
            journal: None,
        });
    }
    Ok(found)
}

/// Returns at most `limit` files whose write journals wait for recovery.
pub fn recovering_journals(view: &impl View, limit: usize) -> Result<Vec<UnclosedFile>, ViewError> {
    let unclosed = |journal: JournalRow| {
        let block = journal.block;
        let kept_inline = ByteSize::new(journal.checkpoint);
        let row = view.need(&key::block(block))?;
        Ok(UnclosedFile { block, row, block_size: types::journal::MAX_LENGTH, kept_inline, journal: Some(journal) })
    };
    journals::of_session(view, LeaseRow::RECOVERY, limit)?.into_iter().map(unclosed).collect()
}

/// At most `limit` files that a session writes, in the order of their inodes, that follow `after`.
pub fn open_files(
    view: &impl View,
    session: SessionId,
    after: Option<InodeId>,
    limit: usize,
) -> Result<Vec<InodeId>, ViewError> {
    let mut range = key::open_files(session);
    if let Some(after) = after {
        range = range.after(key::open_file(session, after));
    }
    view.page(&range, limit)?.iter().map(|(key, _)| key::inode_of_session(key)).collect()
}

/// Who writes a file, if a client does.
pub fn writer(view: &impl View, inode: InodeId) -> Result<Option<SessionId>, ViewError> {
    let lease = view.lease(inode)?;
    Ok(lease.filter(|lease| !lease.is_recovering()).map(|lease| lease.owner()))
}

/// Who writes the file at a place, if a client does.
pub fn holder(view: &impl View, caller: Caller<'_>, place: &Where) -> Result<Option<SessionId>, QueryError> {
    let row = files::find(view, caller, place)?;
    Ok(writer(view, row.inode)?)
}

/// The stored answer of an operation, if its session still has it.
pub fn known_result(view: &impl View, origin: Origin) -> Result<Option<Result<Reply, Error>>, ViewError> {
    results::known_result(view, origin)
}
