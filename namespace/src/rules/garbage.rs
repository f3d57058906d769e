//! Queues removed inodes for garbage collection.

use types::InodeId;

use crate::model::{Effect, FileBody, FileData, GarbageRow, key};
use crate::rules::transaction::Transaction;

/// Leaves the extents of a file to garbage collection, if it has any.
pub(crate) fn add_file_garbage(txn: &mut Transaction<'_>, inode: InodeId, file: &FileBody, never_named: bool) {
    match file.data {
        FileData::Blocks { extents: 0, .. } | FileData::Inline { next_block: None, .. } => {}
        FileData::Blocks { .. } | FileData::Inline { .. } => add_garbage(txn, inode, GarbageRow::file(never_named)),
    }
}

pub(crate) fn add_garbage(txn: &mut Transaction<'_>, inode: InodeId, row: GarbageRow) {
    txn.put(key::garbage(inode), &row);
    txn.effect(Effect::GarbageAdded);
}
