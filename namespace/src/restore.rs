//! Prepares a backup of the state for serving again.
//!
//! Datanodes and clients may hold replicas, sessions and ids that were created after the backup. All counters skip
//! ahead, so that no id is reused. The cluster starts in safe mode, because repair would otherwise delete the replicas
//! that the restored state does not list.

use std::collections::BTreeSet;

use types::{ClusterId, ClusterLevel, GenStamp, InodeId, NodeId, SessionId, StorageId, Timestamp};

use crate::model::feed::FeedRow;
use crate::model::incident::{Incident, IncidentKind, IncidentsRow};
use crate::model::sign_on::AccountCounters;
use crate::model::{
    BlockRow, HeldLock, JournalRow, LockFamily, Overlay, Policy, PolicyRow, PolicyValue, RowWrite, Rows, SessionRow,
    View, ViewError, codec, key,
};
use crate::rules::transaction::Transaction;
use crate::rules::{account_counters, events, feeds, inode_numbers, locks, replica_index};

/// An upper bound for the number of ids of one kind that a cluster uses between a backup and its loss.
pub const SKIPPED: u64 = 1_000_000_000_000;
/// The number of datanode ids to skip. It is small, because datanodes are few and operators read their ids.
const SKIPPED_NODES: u64 = 1000;
/// The number of uids and gids to skip. Files of the people who have joined since the backup may return from a mirror.
const SKIPPED_ACCOUNTS: u32 = 10_000;
/// The number of rows in one read.
const PAGE: usize = 10_000;
/// The name that is recorded as having enabled safe mode.
const SAFE_MODE_AUTHOR: &str = "ashlar restore";

#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error(transparent)]
    View(#[from] ViewError),
    #[error("it is the state of cluster {found}, but the configuration specifies {expected}")]
    OtherCluster { found: ClusterId, expected: ClusterId },
    #[error("it contains no cluster")]
    Empty,
    #[error("a restore skips at least {SKIPPED} inode numbers, and fewer are left; restore an earlier backup")]
    InodeNumbersExhausted,
}

/// Returns the writes to apply to a restored state of `cluster` before it is served. `now` is the time of the restore.
pub fn writes(view: &dyn View, cluster: ClusterId, now: Timestamp) -> Result<Vec<RowWrite>, RestoreError> {
    let mut system = view.system()?.ok_or(RestoreError::Empty)?;
    match system.cluster {
        Some(found) if found == cluster => {}
        Some(found) => return Err(RestoreError::OtherCluster { found, expected: cluster }),
        None => return Err(RestoreError::Empty),
    }
    let last_generation = system.first_generation.unwrap_or(GenStamp::FIRST).max(system.generation_at(system.time));
    system.level = ClusterLevel::HIGHEST;
    let skipped_inodes = skip(system.next_inode.get(), now) - system.next_inode.get();
    if inode_numbers::available(&system, skipped_inodes) < skipped_inodes {
        return Err(RestoreError::InodeNumbersExhausted);
    }
    system.next_inode = InodeId::new(system.next_inode.get() + skipped_inodes);
    system.first_inode = Some(system.next_inode);
    system.next_session = SessionId::new(skip(system.next_session.get(), now));
    system.next_node = NodeId::new(system.next_node.get() + SKIPPED_NODES);
    system.first_generation = Some(GenStamp::new(skip(last_generation.get(), now)));

    let first = system.time;
    let last = now.max(system.time);
    let mut incidents = IncidentsRow::load(view)?;
    incidents.incidents.retain(|incident| incident.kind != IncidentKind::Restore);
    incidents.record(Incident {
        kind: IncidentKind::Restore,
        subject: String::new(),
        detail: String::new(),
        count: 1,
        first,
        last,
    });

    let mut policies: PolicyRow = view.row(key::POLICY)?.unwrap_or_default();
    policies.values.retain(|value| value.policy != Policy::SafeMode);
    let policy = Policy::SafeMode;
    let since = Some(last);
    let by = Some(SAFE_MODE_AUTHOR.to_owned());
    policies.values.push(PolicyValue { policy, value: 1, since, by });
    policies.values.sort_by_key(|value| value.policy);
    let write = |key: &[u8], value: Vec<u8>| RowWrite { key: key.to_vec(), value: Some(value) };
    // Since the backup, holders may have used reserved inode numbers, and returned or acquired delegations.
    system.delegations = None;
    // The replicas of a journal are deleted soon after it was closed, so its recovery would not end.
    system.blocks -= system.journals.take().unwrap_or(0);
    // Preallocated blocks may have been committed since, and may now be members or parity of a stripe.
    let preallocated_rows = view.page(&key::all_pending(), usize::MAX)?;
    system.blocks -= preallocated_rows.len() as u64;
    let mut writes = vec![
        write(key::SYSTEM, codec::encode(&system)),
        write(key::POLICY, codec::encode(&policies)),
        write(key::INCIDENTS, codec::encode(&incidents)),
    ];
    let counters = account_counters::counters(view)?;
    let skipped = Some(counters.skipped.unwrap_or(0).saturating_add(SKIPPED_ACCOUNTS));
    writes.push(write(key::ACCOUNT_COUNTERS, codec::encode(&AccountCounters { skipped, ..counters })));
    writes.extend(cancel_removals(view)?);
    writes.extend(end_lock_delegations(view)?);
    for (key, _) in preallocated_rows {
        let block = key::block(key::pending_block(&key)?);
        writes.extend([key, block].map(|key| RowWrite { key, value: None }));
    }
    for range in key::delegation_ranges().into_iter().chain([key::reconciled_volumes()]) {
        writes.extend(view.page(&range, usize::MAX)?.into_iter().map(|(key, _)| RowWrite { key, value: None }));
    }
    for (key, value) in view.page(&key::all_journals(), usize::MAX)? {
        let JournalRow { session, block, .. } = codec::decode(&key, &value)?;
        let rows = [key, key::journal_of_session(session, block.inode()), key::block(block)];
        writes.extend(rows.map(|key| RowWrite { key, value: None }));
    }
    let mut rows = Overlay::new(view);
    rows.absorb(writes);
    let feed_writes = restart_feeds(&rows, now)?;
    rows.absorb(feed_writes);
    replica_index::follow_writes(&mut rows, system.replica_index)?;
    Ok(rows.into_writes())
}

/// Expires all cursors, because readers may have seen events that the restore undoes.
fn restart_feeds(view: &dyn View, now: Timestamp) -> Result<Vec<RowWrite>, ViewError> {
    let mut txn = Transaction::begin(view, now, None, None)?;
    for (directory, feed) in feeds::all(view)? {
        let next = skip(feed.next, now);
        txn.put(key::retired_feed(feed.id, feed.next), &feed);
        txn.put(key::feed(directory), &FeedRow { first: next, next, bytes: 0, ..feed });
        feeds::subscriptions::pass_deleted(&mut txn, directory, &feed)?;
    }
    events::open_files::unmark_all_closed(&mut txn)?;
    // The feed of a deleted bucket ends with its subscriptions, which changes the count.
    txn.rows.put(key::SYSTEM.to_vec(), codec::encode(&txn.system));
    Ok(txn.rows.into_writes())
}

/// Returns the value from which a counter continues: the time in microseconds. Counters advance more slowly than that, so two restores of
/// one backup, or of two, use different ranges. A clock that is far behind is ignored.
pub fn skip(counter: u64, now: Timestamp) -> u64 {
    let microseconds = now.nanos() / 1000;
    if microseconds > counter.max(SKIPPED) { microseconds } else { counter + SKIPPED }
}

/// Cancels the removals of replicas whose blocks exist. After the backup, the same volume may have received the block again, and may now
/// hold its only replica.
fn cancel_removals(view: &dyn View) -> Result<Vec<RowWrite>, ViewError> {
    let mut writes = Vec::new();
    let mut range = key::all_removals();
    loop {
        let page = view.page(&range, PAGE)?;
        let Some((last, _)) = page.last() else { return Ok(writes) };
        range = range.after(last.clone());
        for (key, _) in page {
            let block = key::removal_of(&key)?.block;
            if let Some(row) = view.block(block)? {
                let row = BlockRow { leaving: Vec::new(), ..row };
                writes.push(RowWrite { key, value: None });
                writes.push(RowWrite { key: key::block(block), value: Some(codec::encode(&row)) });
            }
        }
    }
}

/// Ends all lock delegations. A holder that has returned one since the backup would ignore its recall.
fn end_lock_delegations(view: &dyn View) -> Result<Vec<RowWrite>, ViewError> {
    let mut writes = Vec::new();
    for (session_key, value) in view.page(&key::sessions(), usize::MAX)? {
        let session = SessionId::new(key::number_of(&session_key)?);
        let mut row: SessionRow = codec::decode(&session_key, &value)?;
        let old_count = row.locks;
        for (index_key, _) in view.page(&key::locked_inodes(session), usize::MAX)? {
            let inode = key::inode_of_session(&index_key)?;
            if locks::delegate_of(view, inode)?.is_some() {
                let lock_key = key::lock(inode, LockFamily::Ranges, HeldLock::of_delegation(session).owner);
                writes.extend([index_key, lock_key].map(|key| RowWrite { key, value: None }));
                row.locks = row.locks.saturating_sub(1);
            }
        }
        if row.locks != old_count {
            writes.push(RowWrite { key: session_key, value: Some(codec::encode(&row)) });
        }
    }
    Ok(writes)
}

/// Returns whether a block was written before the last restore. The replicas that its row lists may then no longer exist.
pub fn is_restored(view: &dyn View, row: &BlockRow) -> Result<bool, ViewError> {
    Ok(view.system()?.is_some_and(|system| system.is_restored(row)))
}

/// Returns the volumes that were reconciled with the state since the last restore, or `None` if there was no restore.
pub fn reconciled_volumes(view: &dyn View) -> Result<Option<BTreeSet<StorageId>>, ViewError> {
    if view.system()?.is_none_or(|system| system.first_generation.is_none()) {
        return Ok(None);
    }
    let rows = view.page(&key::reconciled_volumes(), usize::MAX)?;
    rows.iter().map(|(key, _)| key::storage_of(key)).collect::<Result<_, _>>().map(Some)
}
