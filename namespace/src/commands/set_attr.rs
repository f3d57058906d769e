use std::collections::BTreeMap;

use minicbor::{Decode, Encode};
use types::{BlockId, InodeId, Timestamp};

use crate::commands::operation::Operation;
use crate::model::limits::MAX_BLOCKS_CHANGED;
use crate::model::{
    AttrChange, AuditedOperation, BlockRow, BlockState, DirectoryRow, Effect, Error, ExtentRow, InodeBody, InodeRow,
    Outcome, PathRef, Reply, Rows, TimeKind, UsageChange, codec, key, path,
};
use crate::rules::home::InodeLocation;
use crate::rules::snapshots::holders;
use crate::rules::transaction::Transaction;
use crate::rules::{accounting, privileges, resolve, tree};

/// Changes the attributes of an inode. Unset fields are left unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SetAttr {
    #[n(0)]
    pub place: PathRef,
    #[n(1)]
    pub change: AttrChange,
}

impl Operation for SetAttr {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("SetAttr").on(&self.place)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Self { place, change } = self;
        let (location, mut row) = resolve::find_inode(&txn.rows, txn.caller, place)?;
        txn.caller.check_attributes(&row, change, || path::show(place))?;
        let (atime, mtime) = requested_times(change, txn.now);
        // The owner changes first, so that a mode in the same command can set setuid and setgid again.
        if (change.uid.is_some() || change.gid.is_some()) && row.body != InodeBody::Directory {
            privileges::drop_all(txn, &mut row);
        }
        row.uid = change.uid.unwrap_or(row.uid);
        row.gid = change.gid.unwrap_or(row.gid);
        if let Some(mode) = change.mode {
            tree::check_mode(mode)?;
            row.mode = txn.caller.permitted_mode(mode, row.gid);
            row.withheld = None;
            if let Some(acl) = &mut row.acl {
                acl.set_mode(mode);
            }
        }
        row.atime = atime.unwrap_or(row.atime);
        let attributes = match row.body {
            InodeBody::Directory => {
                if change.replication.is_some() {
                    return Err(Error::IsDirectory { place: path::show(place) }.into());
                }
                let mut directory: DirectoryRow = txn.rows.require(&key::directory(row.inode))?;
                directory.mtime = mtime.unwrap_or(directory.mtime);
                directory.ctime = txn.now;
                txn.put_directory(row.inode, &directory);
                row.attributes(Some(&directory))
            }
            InodeBody::File(_) | InodeBody::Symlink(_) | InodeBody::Special(_) => {
                if matches!(row.body, InodeBody::Symlink(_)) && change.mode.is_some() {
                    return Err(Error::NotAFile { place: path::show(place) }.into());
                }
                if let Some((stored_mtime, ctime)) = row.times_mut() {
                    *stored_mtime = mtime.unwrap_or(*stored_mtime);
                    *ctime = txn.now;
                }
                if let Some(replication) = change.replication {
                    change_replication(txn, place, &location, &mut row, replication)?;
                }
                row.attributes(None)
            }
        };
        location.put(txn, &row);
        Ok(Reply::Attributes { attributes })
    }
}

/// Returns the new atime and mtime, each `None` if it does not change.
fn requested_times(change: &AttrChange, now: Timestamp) -> (Option<Timestamp>, Option<Timestamp>) {
    let now_if_requested = |kind| (change.touch || change.present == Some(kind)).then_some(now);
    (change.atime.or(now_if_requested(TimeKind::Access)), change.mtime.or(now_if_requested(TimeKind::Modification)))
}

fn change_replication(
    txn: &mut Transaction<'_>,
    place: &PathRef,
    location: &InodeLocation,
    row: &mut InodeRow,
    replication: u8,
) -> Outcome<()> {
    let inode = row.inode;
    let InodeBody::File(file) = &mut row.body else { return Err(Error::NotAFile { place: path::show(place) }.into()) };
    if file.replication == replication {
        return Ok(());
    }
    tree::check_replication(replication)?;
    let old_usage = UsageChange::file(file);
    file.replication = replication;
    let delta = UsageChange::between(old_usage, UsageChange::file(file));
    let is_in_snapshot = holders::is_held(txn, inode)?;
    for (block, bytes_in_file) in referenced_bytes(txn, inode, || path::show(place))? {
        let mut row: BlockRow = txn.rows.require(&key::block(block))?;
        // Another file or a snapshot that uses the block keeps its replicas.
        let is_shared = is_in_snapshot
            || row.preserved.is_some()
            || (row.state == BlockState::Committed && row.live.get() > bytes_in_file);
        row.wanted = if is_shared { row.wanted.max(replication) } else { replication };
        txn.put_block(block, &row);
        if row.missing() > 0 {
            txn.effect(Effect::ReplicationShort(block));
        }
    }
    if let Some(directory) = location.counted_in(&txn.rows, inode)? {
        accounting::account_change(txn, directory, delta)?;
    }
    Ok(())
}

/// Returns the blocks of a file, each with the number of bytes that its extents refer to.
fn referenced_bytes(
    txn: &Transaction<'_>,
    inode: InodeId,
    place: impl FnOnce() -> String,
) -> Outcome<BTreeMap<BlockId, u64>> {
    let extents = txn.rows.page(&key::extents(inode), MAX_BLOCKS_CHANGED as usize + 1)?;
    if extents.len() > MAX_BLOCKS_CHANGED as usize {
        return Err(Error::TooManyBlocks { place: place(), limit: MAX_BLOCKS_CHANGED }.into());
    }
    let mut bytes_by_block = BTreeMap::new();
    for (key, value) in extents {
        let extent: ExtentRow = codec::decode(&key, &value)?;
        *bytes_by_block.entry(extent.block).or_default() += extent.length.get();
    }
    Ok(bytes_by_block)
}
