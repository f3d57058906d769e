//! Finds what keeps the old content of a rewritten file in the cluster.

use types::{BlockId, ByteSize, InodeId, Timestamp};

use crate::model::backup::BackupsRow;
use crate::model::{Rows, SnapshotSettings, View, ViewError, codec, key};
use crate::rules::home::InodeLocation;
use crate::rules::resolve;

/// The reason why a replaced block is still on the datanodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OldCopyHolder {
    /// An extent still refers to the block.
    File,
    Snapshot,
    Backup,
    /// The block is a dead member.
    Stripe,
    GracePeriod,
}

/// Returns the holder of a block from which extents of the file `inode` have just been moved.
pub fn old_copy_holder(
    view: &dyn View,
    inode: InodeId,
    block: BlockId,
    now: Timestamp,
) -> Result<OldCopyHolder, ViewError> {
    let is_in_backup = match InodeLocation::find(view, inode)? {
        Some((_, row)) => BackupsRow::load(view)?.covers_file(row.require_file()?, now),
        None => false,
    };
    Ok(match view.block(block)? {
        Some(row) if row.live > ByteSize::ZERO => OldCopyHolder::File,
        Some(row) if row.preserved.is_some() => OldCopyHolder::Snapshot,
        _ if is_in_backup => OldCopyHolder::Backup,
        Some(_) => OldCopyHolder::Stripe,
        None => OldCopyHolder::GracePeriod,
    })
}

/// Counts the snapshots of the directories above, at and below an inode.
pub fn overlapping_snapshots(view: &dyn View, inode: InodeId) -> Result<u64, ViewError> {
    let nearest_directory = view.link(inode)?.map_or(inode, |link| link.parent);
    let mut count = 0;
    for (key, value) in view.page(&key::all_snapshot_settings(), usize::MAX)? {
        let directory = key::owner_of(&key)?;
        if resolve::is_within(view, directory, inode)? || resolve::is_within(view, nearest_directory, directory)? {
            count += u64::from(codec::decode::<SnapshotSettings>(&key, &value)?.count);
        }
    }
    Ok(count)
}
