//! The list of the fields that make up the state of an inode, which differences compare.
//!
//! Each row is destructured completely, so a new field does not compile until it is listed here. A field that counts must also reach
//! clients in [`Attributes`](crate::model::Attributes) or [`ObjectState`], where the client's own list decides how transfers copy it.

use crate::model::directory::{DirectoryProtection, DirectoryRow};
use crate::model::inode::{FileBody, FileData, InodeBody, InodeRow};
use crate::model::version::ObjectState;

/// Returns the part of an inode's row that counts. The version counts only for transfers, which compare it separately.
pub(crate) fn of_inode(row: &InodeRow) -> impl PartialEq + '_ {
    let InodeRow { inode, mode, uid, gid, body, xattrs, acl, default_acl, withheld, atime: _, names: _, version: _ } =
        row;
    let (file, other) = match body {
        InodeBody::File(file) => (Some(of_file(file)), None),
        InodeBody::Directory | InodeBody::Symlink(_) | InodeBody::Special(_) => (None, Some(body)),
    };
    (inode, mode, uid, gid, xattrs, acl, default_acl, withheld, file, other)
}

/// Leases do not count, nor does the layout of extents, which compaction changes.
fn of_file(file: &FileBody) -> impl PartialEq + '_ {
    let FileBody {
        mtime,
        ctime,
        length,
        replication,
        block_size,
        data,
        changes,
        spread,
        class,
        rewrites,
        key,
        is_key_chosen,
        writing: _,
        holes: _,
        changed_at: _,
    } = file;
    let inline = match data {
        FileData::Inline { content, segments, next_block: _ } => Some((content, segments)),
        FileData::Blocks { next_block: _, extents: _ } => None,
    };
    (mtime, ctime, length, replication, block_size, inline, changes, spread, class, rewrites, (key, is_key_chosen))
}

/// Returns the part of a directory's row that counts. Its place is compared by the entries, and the rest is derived.
pub(crate) fn of_directory(row: &DirectoryRow) -> impl PartialEq + use<> {
    let DirectoryRow {
        mtime,
        ctime,
        quota,
        implicit,
        ttl_nanos,
        policy,
        parent: _,
        name: _,
        usage: _,
        subdirectories: _,
        protection: _,
        // A feed belongs to the live directory, and is neither restored nor mirrored.
        has_feed: _,
    } = *row;
    (mtime, ctime, quota, implicit, ttl_nanos, policy)
}

/// Returns the role of an inode for the object API, unless it has none.
pub(crate) fn object_state(row: &InodeRow, directory: Option<&DirectoryRow>) -> Option<Box<ObjectState>> {
    let DirectoryProtection { versions, versioning, guarded: _, allows_snapshots: _, last_version: _ } =
        directory.map(DirectoryRow::protection).unwrap_or_default();
    let state = ObjectState {
        version: row.version.as_deref().copied(),
        is_implicit: directory.is_some_and(|directory| directory.implicit),
        is_versioned: versioning.is_some(),
        has_versions: versions > 0,
    };
    (state != ObjectState::default()).then(|| Box::new(state))
}
