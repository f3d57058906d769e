use std::time::Duration;

use minicbor::{Decode, Encode};
use types::{InodeId, SnapshotId, Timestamp};

use crate::commands::operation::Operation;
use crate::model::limits::MAX_STEP;
use crate::model::{
    AuditedOperation, DirectoryRow, EntryRef, ExtentRow, GarbageRow, InodeBody, InodeKind, Outcome, Reply, Rows,
    ViewError, codec, key,
};
use crate::rules::snapshots::release;
use crate::rules::transaction::Transaction;
use crate::rules::{directory_settings, extents, garbage, names, xattr};

/// Frees at most `limit` entries and extents of removed inodes. Subdirectories are queued as separate garbage, so a
/// step never recurses. Issued by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct GcStep {
    #[n(0)]
    pub limit: u32,
    /// The time for which freed replicas stay on disk. It does not apply to files that never had a name.
    #[n(1)]
    pub grace_nanos: u64,
}

impl Operation for GcStep {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("GcStep")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let delete_at = txn.now.saturating_add(Duration::from_nanos(self.grace_nanos));
        let mut budget = self.limit.clamp(1, MAX_STEP) as usize;
        // Garbage that this step adds is freed by this step or the next. The reply reports whether any remains.
        let mut range = key::all_garbage();
        while budget > 0 {
            let page = txn.rows.page(&range, budget)?;
            let Some((last, _)) = page.last() else { break };
            range = range.after(last.clone());
            for (key, value) in page {
                if budget == 0 {
                    break;
                }
                let inode = InodeId::new(key::number_of(&key)?);
                let garbage: GarbageRow = codec::decode(&key, &value)?;
                if let Some(directory) = garbage.snapshot_of {
                    release::step(txn, (directory, SnapshotId::new(inode.get())), garbage, delete_at, &mut budget)?;
                    continue;
                }
                match garbage.kind {
                    InodeKind::Directory => free_directory(txn, inode, garbage, &mut budget)?,
                    InodeKind::File
                    | InodeKind::Symlink
                    | InodeKind::Fifo
                    | InodeKind::Socket
                    | InodeKind::CharDevice
                    | InodeKind::BlockDevice => {
                        let delete_at = if garbage.never_named { txn.now } else { delete_at };
                        free_file(txn, inode, delete_at, &mut budget)?;
                    }
                }
            }
        }
        Ok(Reply::Step { more: !txn.rows.page(&key::all_garbage(), 1)?.is_empty() })
    }
}

/// Frees entries of a removed directory, resuming after the last freed name. At the end it rescans from the start,
/// because a client may still know the directory by its inode.
fn free_directory(
    txn: &mut Transaction<'_>,
    directory: InodeId,
    mut garbage: GarbageRow,
    budget: &mut usize,
) -> Result<(), ViewError> {
    let limit = *budget;
    let full_range = key::entries(directory);
    let remaining_range = match &garbage.freed {
        Some(name) => full_range.after(key::entry(directory, name)),
        None => full_range,
    };
    let entries = txn.rows.page(&remaining_range, limit)?;
    let is_last_page = entries.len() < limit;
    let is_first_page = garbage.freed.is_none();
    if let Some((key, _)) = entries.last() {
        garbage.freed = Some(key::name_of(key)?.to_vec());
    }
    for (key, value) in entries {
        let row = txn.rows.entry_of(&key, &value)?;
        match &row.body {
            InodeBody::Directory => {
                xattr::drop_all(txn, &row);
                garbage::add_garbage(txn, row.inode, GarbageRow::DIRECTORY);
            }
            // The usage of a removed tree is not maintained.
            InodeBody::File(_) | InodeBody::Symlink(_) | InodeBody::Special(_) => {
                let name = key::name_of(&key)?.to_vec();
                names::unlink(txn, &EntryRef { directory, name }, &row)?;
            }
        }
        txn.remove(key);
        *budget -= 1;
    }
    match (is_last_page, is_first_page) {
        (true, true) => {
            let row: DirectoryRow = txn.rows.require(&key::directory(directory))?;
            directory_settings::forget(txn, directory, &row)?;
            txn.remove(key::directory(directory));
            txn.remove(key::garbage(directory));
            *budget -= 1;
        }
        (true, false) => {
            txn.put(key::garbage(directory), &GarbageRow::DIRECTORY);
            *budget -= 1;
        }
        (false, _) => txn.put(key::garbage(directory), &garbage),
    }
    Ok(())
}

fn free_file(
    txn: &mut Transaction<'_>,
    inode: InodeId,
    delete_at: Timestamp,
    budget: &mut usize,
) -> Result<(), ViewError> {
    let limit = *budget;
    let page = txn.rows.page(&key::extents(inode), limit)?;
    let is_last_page = page.len() < limit;
    for (key, value) in page {
        let extent: ExtentRow = codec::decode(&key, &value)?;
        txn.remove(key);
        extents::release(txn, extent.block, extent.length, delete_at)?;
        *budget -= 1;
    }
    if is_last_page {
        txn.remove(key::garbage(inode));
        *budget -= 1;
    }
    Ok(())
}
