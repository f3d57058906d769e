//! Sessions, and the files and locks that they hold.

use types::{BlockId, ByteSize, InodeId, SessionId, Timestamp};

use crate::model::identity::SessionOwner;
use crate::model::{
    BlockRow, CommandOrigin, Error, FileData, HeldLock, JournalRow, LeaseRow, LockOwner, LockRequest, PathRef,
    QueryError, Reply, Rows, View, ViewError, key,
};
use crate::queries::files;
use crate::rules::access::AccessContext;
use crate::rules::home::InodeLocation;
use crate::rules::{journals, locks, results};

/// Returns the lowest lock of another owner that conflicts with `request`, or `None` if there is no conflict.
pub fn lock_holder(
    view: &dyn View,
    caller: AccessContext<'_>,
    session: SessionId,
    inode: InodeId,
    request: &LockRequest,
) -> Result<Option<HeldLock>, QueryError> {
    files::find(view, caller, &PathRef { base: inode, path: Vec::new() })?;
    let owner = LockOwner { session, owner: request.owner };
    let Some(kind) = request.kind else { return Ok(None) };
    if let Some(holder) = locks::delegate_of(view, inode)? {
        return Err(Error::LocksDelegated { inode, holder }.into());
    }
    let table = locks::load_table(view, inode, request.family)?;
    Ok(table.conflicts(owner, request.range, kind).min_by_key(|lock| lock.range.first))
}

/// Returns at most `limit` existing sessions that follow `after`, in id order.
pub fn sessions(view: &dyn View, after: Option<SessionId>, limit: usize) -> Result<Vec<SessionId>, ViewError> {
    let mut range = key::sessions();
    if let Some(after) = after {
        range = range.after(key::session(after));
    }
    let rows = view.page(&range, limit)?;
    rows.iter().map(|(key, _)| Ok(SessionId::new(key::number_of(key)?))).collect()
}

/// Returns the owner of a session, or `None` if it is unknown or the session has ended.
pub fn owner_of(view: &dyn View, session: SessionId) -> Result<Option<SessionOwner>, ViewError> {
    Ok(view.session(session)?.and_then(|row| row.owner))
}

/// Returns the description that the client supplied, or `None` if the session has ended.
pub fn client_of(view: &dyn View, session: SessionId) -> Result<Option<String>, ViewError> {
    Ok(view.session(session)?.map(|row| row.client))
}

/// A session and its resources.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionSummary {
    pub client: String,
    pub opened: Timestamp,
    pub open_files: u32,
    /// The number of locked ranges.
    pub locks: u32,
    /// The first files on which it holds locks.
    pub locked: Vec<InodeId>,
}

/// Describes a session, with at most `limit` locked files. Returns `None` if it has ended.
pub fn session_summary(view: &dyn View, session: SessionId, limit: usize) -> Result<Option<SessionSummary>, ViewError> {
    let Some(row) = view.session(session)? else { return Ok(None) };
    let index_rows = view.page(&key::locked_inodes(session), limit)?;
    let locked = index_rows.iter().map(|(index_key, _)| key::inode_of_session(index_key)).collect::<Result<_, _>>()?;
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
    /// The maximum length of the block.
    pub block_size: ByteSize,
    /// The length of the block's prefix that is also stored elsewhere, and survives its loss.
    pub kept_inline: ByteSize,
    /// Present if the block is a write journal.
    pub journal: Option<JournalRow>,
}

/// Returns at most `limit` files that await recovery and follow `after`, in inode order.
pub fn recovering(view: &dyn View, after: Option<InodeId>, limit: usize) -> Result<Vec<UnclosedFile>, ViewError> {
    let mut unclosed_files = Vec::new();
    for inode in open_files(view, LeaseRow::RECOVERY, after, limit)? {
        let lease: LeaseRow = view.require(&key::lease(inode))?;
        let Some(number) = lease.block else { continue };
        let row = match files::find(view, AccessContext::SYSTEM, &PathRef { base: inode, path: Vec::new() }) {
            Ok(row) => row,
            Err(QueryError::Refused(_)) => match InodeLocation::find(view, inode)? {
                Some((InodeLocation::Entry(slot), row)) if crate::rules::trash::contains(view, slot.directory)? => row,
                // The file is in a removed subtree, and is freed with it.
                Some(_) | None => continue,
            },
            Err(QueryError::View(error)) => return Err(error),
        };
        let file = row.require_file()?;
        let kept_inline = match &file.data {
            FileData::Blocks { .. } => ByteSize::ZERO,
            FileData::Inline { content, .. } => ByteSize::new(content.len() as u64),
        };
        let block = BlockId::new(inode, number);
        unclosed_files.push(UnclosedFile {
            block,
            row: view.require(&key::block(block))?,
            block_size: file.block_size,
            kept_inline,
            journal: None,
        });
    }
    Ok(unclosed_files)
}

/// Returns at most `limit` files whose write journals wait for recovery.
pub fn recovering_journals(view: &dyn View, limit: usize) -> Result<Vec<UnclosedFile>, ViewError> {
    let to_unclosed_file = |journal: JournalRow| {
        let block = journal.block;
        let kept_inline = ByteSize::new(journal.checkpoint);
        let row = view.require(&key::block(block))?;
        Ok(UnclosedFile { block, row, block_size: types::journal::MAX_LENGTH, kept_inline, journal: Some(journal) })
    };
    journals::of_session(view, LeaseRow::RECOVERY, limit)?.into_iter().map(to_unclosed_file).collect()
}

/// Returns at most `limit` files that a session is writing and that follow `after`, in inode order.
pub fn open_files(
    view: &dyn View,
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

/// Returns the session that owns the lease of a file, or `None` if there is no lease or the file is being recovered.
pub fn writer(view: &dyn View, inode: InodeId) -> Result<Option<SessionId>, ViewError> {
    let lease = view.lease(inode)?;
    Ok(lease.filter(|lease| !lease.is_recovering()).map(|lease| lease.owner()))
}

/// Like [`writer`], but resolves a path first.
pub fn holder(view: &dyn View, caller: AccessContext<'_>, place: &PathRef) -> Result<Option<SessionId>, QueryError> {
    let row = files::find(view, caller, place)?;
    Ok(writer(view, row.inode)?)
}

/// Returns the stored result of an operation, if its session still has it.
pub fn known_result(view: &dyn View, origin: CommandOrigin) -> Result<Option<Result<Reply, Error>>, ViewError> {
    results::known_result(view, origin)
}
