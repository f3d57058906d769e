//! The rows of delegations.
//!
//! 1. A delegation has a row, an index entry under each ancestor, and an entry in the row of its holder. The system row
//!    counts delegations.
//! 2. Delegations end with their session.
//! 3. A reserved inode number is used at most once.

use types::{InodeId, SessionId, Timestamp, deferred};

use crate::model::limits::MAX_STEP;
use crate::model::{
    Delegation, DelegationRow, DirectoryRow, HolderRow, InodeRange, QuotaKind, Reservation, Rows, View, ViewError, key,
};
use crate::rules::inode_numbers;
use crate::rules::transaction::Transaction;

/// The number of inode numbers that are added to a reservation when it has fewer than this left.
const RESERVATION_SIZE: u64 = 2 * deferred::QUEUE_CHANGES as u64;
/// The number of full client queues for which a quota must have room.
const HEADROOM_QUEUES: u64 = 4;

/// Returns the session to which a directory is delegated.
pub fn holder_of(view: &dyn View, directory: InodeId) -> Result<Option<SessionId>, ViewError> {
    Ok(view.row::<DelegationRow>(&key::delegation(directory))?.map(|row| row.session))
}

/// Returns the delegations below a directory, at most `MAX_STEP` (10,000) of them.
pub fn below(view: &dyn View, ancestor: InodeId) -> Result<Vec<Delegation>, ViewError> {
    let delegation = |(index_key, _): (Vec<u8>, _)| {
        let directory = key::inode_of_session(&index_key)?;
        Ok(Delegation { directory, session: view.require::<DelegationRow>(&key::delegation(directory))?.session })
    };
    view.page(&key::delegations_below(ancestor), MAX_STEP as usize)?.into_iter().map(delegation).collect()
}

/// Returns all delegations that were granted at or before a time.
pub fn granted_until(view: &dyn View, time: Timestamp) -> Result<Vec<Delegation>, ViewError> {
    let mut delegations = Vec::new();
    for (index_key, _) in view.page(&key::delegations_below(InodeId::ROOT), usize::MAX)? {
        let directory = key::inode_of_session(&index_key)?;
        let DelegationRow { session, granted, .. } = view.require(&key::delegation(directory))?;
        delegations.extend((granted <= time).then_some(Delegation { directory, session }));
    }
    Ok(delegations)
}

pub(crate) fn of_session(view: &dyn View, session: SessionId) -> Result<HolderRow, ViewError> {
    Ok(view.row(&key::holder(session))?.unwrap_or_default())
}

/// Stores a new delegation. The caller stores `holder`.
pub(crate) fn add(txn: &mut Transaction<'_>, holder: &mut HolderRow, directory: InodeId, row: &DelegationRow) {
    holder.directories.insert(directory);
    row.ancestors.iter().for_each(|ancestor| txn.mark(key::delegation_below(*ancestor, directory)));
    txn.put(key::delegation(directory), row);
    *txn.system.delegations.get_or_insert(0) += 1;
}

/// Ends a delegation, if the holder has it. The caller stores `holder`.
pub(crate) fn remove(txn: &mut Transaction<'_>, holder: &mut HolderRow, directory: InodeId) -> Result<(), ViewError> {
    if holder.directories.remove(&directory) {
        let row: DelegationRow = txn.rows.require(&key::delegation(directory))?;
        row.ancestors.iter().for_each(|ancestor| txn.remove(key::delegation_below(*ancestor, directory)));
        txn.remove(key::delegation(directory));
        txn.system.delegations = txn.system.delegations.filter(|count| *count > 1).map(|count| count - 1);
    }
    Ok(())
}

/// Ends all delegations of a session, and its reservation.
pub(crate) fn revoke(txn: &mut Transaction<'_>, session: SessionId) -> Result<(), ViewError> {
    let Some(mut holder) = txn.rows.row::<HolderRow>(&key::holder(session))? else { return Ok(()) };
    while let Some(directory) = holder.directories.first().copied() {
        remove(txn, &mut holder, directory)?;
    }
    txn.remove(key::holder(session));
    Ok(())
}

/// Stores the row of a holder, with enough inode numbers for a full queue.
pub(crate) fn save(txn: &mut Transaction<'_>, session: SessionId, mut holder: HolderRow) -> Reservation {
    let reserved_count: u64 = holder.inodes.iter().map(|range| range.end.get() - range.start.get()).sum();
    let available_count = inode_numbers::available(&txn.system, RESERVATION_SIZE);
    if reserved_count < RESERVATION_SIZE && available_count > 0 && !holder.directories.is_empty() {
        let start = txn.system.next_inode;
        txn.system.next_inode = InodeId::new(start.get() + available_count);
        holder.inodes.push(InodeRange { start, end: txn.system.next_inode });
    }
    txn.put(key::holder(session), &holder);
    Reservation { time: txn.now, inodes: holder.inodes }
}

/// Returns whether a quota at or above a directory might refuse changes that clients have already acknowledged.
pub(crate) fn is_quota_tight(view: &dyn View, directory: InodeId) -> Result<bool, ViewError> {
    let mut current = directory;
    while let Some(row) = view.directory(current)? {
        if has_tight_quota(&row) {
            return Ok(true);
        }
        current = row.parent;
    }
    Ok(false)
}

/// Returns whether the quota of this directory alone is too tight for deferred changes.
pub(crate) fn has_tight_quota(row: &DirectoryRow) -> bool {
    let quota = row.quota.unwrap_or_default();
    let lacks_headroom = |kind: QuotaKind, limit: Option<u64>, queue_size: u64| {
        limit.is_some_and(|limit| limit.saturating_sub(kind.used(&row.usage)) < HEADROOM_QUEUES * queue_size)
    };
    lacks_headroom(QuotaKind::RawBytes, quota.raw_bytes, deferred::QUEUE_RAW_BYTES)
        || lacks_headroom(QuotaKind::Inodes, quota.inodes, deferred::QUEUE_CHANGES as u64)
}
