//! The sources of copies that share blocks: files and objects of the present, of a snapshot, or noncurrent versions.

use types::{ClusterLevel, InodeId, SnapshotId};

use crate::model::{
    BlockState, BucketRow, Error, ExtentRow, FileData, InodeBody, InodeRow, Outcome, PathRef, Right, Rows,
    SourceObjectRef, StoredValue, View, path,
};
use crate::rules::access::AccessContext;
use crate::rules::bucket::{self, ObjectKey};
use crate::rules::home::InodeLocation;
use crate::rules::snapshots::view::SnapshotView;
use crate::rules::transaction::Transaction;
use crate::rules::versions::{self, KeyVersions};
use crate::rules::{key_access, resolve, upload};

const DIRECTORY_ERROR_LEVEL: ClusterLevel = ClusterLevel::new(5);

/// An object to copy.
pub(crate) struct SourceObject {
    pub(crate) row: InodeRow,
    /// The extents of the range to copy; none if the content is inline.
    pub(crate) extents: Vec<(u64, ExtentRow)>,
    /// Empty unless the content is unchanged since it was uploaded in these parts.
    pub(crate) part_list: Vec<StoredValue>,
}

/// Returns a range of an object, if the object is unchanged since the caller saw it and none of it is being written.
pub(crate) fn of_object(txn: &Transaction<'_>, source: &SourceObjectRef, range: (u64, u64)) -> Outcome<SourceObject> {
    let bucket = bucket::open(&txn.rows, txn.caller, &source.bucket)?;
    match source.snapshot {
        Some(snapshot) => {
            let view = SnapshotView::open(&txn.rows, txn.caller, bucket.inode, snapshot)?;
            let object = read_object(&view, txn.caller, &bucket, source, range)?;
            check_committed(&view, &object.extents)?;
            Ok(object)
        }
        None => read_object(&txn.rows, txn.caller, &bucket, source, range),
    }
}

fn read_object(
    view: &dyn View,
    caller: AccessContext<'_>,
    bucket: &BucketRow,
    source: &SourceObjectRef,
    range: (u64, u64),
) -> Outcome<SourceObject> {
    let key = ObjectKey::parse(&source.bucket, &source.key)?;
    let changed = || Error::SourceChanged { place: key.show() };
    let row = find_object(view, caller, bucket, &key, source.inode)?.ok_or_else(changed)?;
    caller.check(&row, Right::Read, || key.show())?;
    key_access::check_customer_key(view, caller, &row, || key.show())?;
    if bucket::etag(&row)? != source.etag {
        return Err(changed().into());
    }
    // Errors are stored as results, so all members must choose the same one.
    if row.body == InodeBody::Directory && view.system()?.is_some_and(|system| system.level >= DIRECTORY_ERROR_LEVEL) {
        return Err(Error::IsDirectory { place: key.show() }.into());
    }
    let InodeBody::File(file) = &row.body else { return Err(Error::NotAFile { place: key.show() }.into()) };
    if let Some(lease) = if file.writing { view.lease(row.inode)? } else { None }
        && lease.block.is_some()
    {
        return Err(Error::LeaseHeld { place: key.show(), holder: lease.session, soft_limit: None }.into());
    }
    let extents = match file.data {
        FileData::Blocks { .. } => {
            upload::extents_to_share(view, row.inode, (range.0, range.1.min(file.length.get())))?
        }
        FileData::Inline { .. } => Vec::new(),
    };
    let part_list = if bucket::has_original_content(&row)? { upload::part_list(view, &row)? } else { Vec::new() };
    Ok(SourceObject { row, extents, part_list })
}

/// Returns an inode if it is the object at a key or one of its noncurrent versions.
fn find_object(
    view: &dyn View,
    caller: AccessContext<'_>,
    bucket: &BucketRow,
    key: &ObjectKey,
    inode: InodeId,
) -> Outcome<Option<InodeRow>> {
    let all = KeyVersions::load(view, caller, bucket, key)?;
    if let Some((_, row)) = all.current.as_ref().filter(|(_, row)| row.inode == inode) {
        return Ok(Some(row.clone()));
    }
    let Some(version) = InodeLocation::find(view, inode)?.and_then(|(_, row)| row.version) else { return Ok(None) };
    let Some(found) = all.find(view, version.id)? else { return Ok(None) };
    versions::check_access(view, caller, &found, bucket.inode, key)?;
    Ok(found.file.map(|(_, row)| row))
}

/// Opens a snapshot and returns a file in it that the caller may read.
pub(crate) fn of_snapshot<'a>(
    view: &'a dyn View,
    caller: AccessContext<'_>,
    (directory, snapshot): (InodeId, SnapshotId),
    place: &PathRef,
) -> Outcome<(SnapshotView<'a>, InodeRow)> {
    let view = SnapshotView::open(view, caller, directory, snapshot)?;
    let (_, row) = resolve::find(&view, caller, place)?;
    if !matches!(row.body, InodeBody::File(_)) {
        return Err(resolve::not_a_file(place, &row)?.into());
    }
    caller.check(&row, Right::Read, || path::show(place))?;
    key_access::check_customer_key(&view, caller, &row, || path::show(place))?;
    Ok((view, row))
}

/// Refuses extents of a snapshot whose block is still being written. Only the last one can be.
pub(crate) fn check_committed(view: &dyn View, extents: &[(u64, ExtentRow)]) -> Outcome<()> {
    let Some((_, ExtentRow { block, .. })) = extents.last() else { return Ok(()) };
    match view.block(*block)?.map(|row| row.state) {
        Some(BlockState::Writing) => Err(Error::BlockOpen { block: *block }.into()),
        _ => Ok(()),
    }
}
