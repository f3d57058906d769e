//! Multipart uploads, whose parts arrive in any order and are assembled into an object on completion.
//!
//! 1. An upload is identified by bucket, key and id. The id is the inode number of the future object, so finding that
//!    inode at the key proves that the upload was completed.
//! 2. A part is not a file: it has no name, is reachable only through its upload, and counts toward no directory. It
//!    holds extents under its own inode number.
//! 3. Uploading a part again replaces the earlier one, which becomes garbage in the same command.
//! 4. Completing moves extents, and copies no byte. Parts that the object does not use become garbage in the same command.

use types::{ClusterLevel, InodeId};

use crate::model::ciphertext::PART_LIST;
use crate::model::limits::{MAX_OBJECT_EXTENTS, MAX_PART_LIST, MAX_PARTS, MAX_XATTR_VALUE};
use crate::model::{
    BlockRequirements, BucketRow, Error, ExtentRow, GarbageRow, InodeBody, InodeRow, Outcome, PartRow, QueryError,
    QuotaKind, Rows, StoredValue, StreamSection, UploadName, UploadRow, View, ViewError, codec, key,
};
use crate::rules::access::{self, AccessContext};
use crate::rules::bucket::{self, ObjectKey};
use crate::rules::key_end::KeyEnd;
use crate::rules::transaction::Transaction;
use crate::rules::{extents, garbage, resolve, xattr};

/// The level from which parts must fit into the quotas of their bucket.
const PARTS_IN_QUOTA: ClusterLevel = ClusterLevel::new(3);
/// The number of rows in one read.
const PAGE: usize = 1000;

/// Returns an upload with its bucket and key. Fails if it does not exist or the caller cannot reach the bucket.
pub(crate) fn find(
    view: &dyn View,
    caller: AccessContext<'_>,
    name: &UploadName,
) -> Outcome<(BucketRow, ObjectKey, UploadRow)> {
    let bucket = bucket::open(view, caller, &name.bucket)?;
    let key = ObjectKey::parse(&name.bucket, &name.key)?;
    let row = view.row(&key::upload(bucket.inode, &name.key, name.id))?;
    let row = row.ok_or_else(|| Error::NoSuchUpload { place: key.show() })?;
    Ok((bucket, key, row))
}

/// Fails unless the caller may put an object at the key, as far as that can be checked beforehand.
pub(crate) fn check_put(
    view: &dyn View,
    caller: AccessContext<'_>,
    bucket: &BucketRow,
    key: &ObjectKey,
) -> Outcome<()> {
    if key.is_directory {
        return Err(Error::IsDirectory { place: key.show() }.into());
    }
    let end = KeyEnd::find(view, caller, bucket, key)?;
    match &end.entry {
        Some(_) if !end.is_complete => Err(Error::NotDirectory { place: key.show_names(end.depth + 1) }.into()),
        Some(row) if row.body == InodeBody::Directory && bucket::unlisted_tree(view, row)?.is_none() => {
            Err(Error::IsDirectory { place: key.show() }.into())
        }
        Some(_) | None => end.check_change(view, caller, key),
    }
}

/// Fails unless the caller created the upload, owns the bucket, or is a superuser.
pub(crate) fn check_manage(
    view: &dyn View,
    caller: AccessContext<'_>,
    bucket: &BucketRow,
    key: &ObjectKey,
    upload: &UploadRow,
) -> Outcome<()> {
    if caller.ids().0 == upload.uid {
        return Ok(());
    }
    let (directory, _) = access::directory_entry(view, bucket.inode)?;
    Ok(caller.check_owner(&directory, || key.show())?)
}

/// Like [`check_manage`], but also admits callers who may put an object at the key.
pub(crate) fn check_list_parts(
    view: &dyn View,
    caller: AccessContext<'_>,
    bucket: &BucketRow,
    key: &ObjectKey,
    upload: &UploadRow,
) -> Outcome<()> {
    match check_manage(view, caller, bucket, key, upload) {
        Err(QueryError::Refused(_)) => check_put(view, caller, bucket, key),
        result => result,
    }
}

/// Refuses the state after a new part if the parts of the bucket do not fit into a quota at or above it.
pub(crate) fn check_quota(txn: &Transaction<'_>, bucket: InodeId) -> Outcome<()> {
    if txn.level() < PARTS_IN_QUOTA {
        return Ok(());
    }
    let mut current = bucket;
    let mut part_bytes = None;
    while let Some(row) = txn.rows.directory(current)? {
        if let Some(limit) = row.quota.and_then(|quota| quota.raw_bytes) {
            let bytes = part_bytes.map_or_else(|| raw_bytes_of_bucket(&txn.rows, bucket), Ok)?;
            let needed = row.usage.raw_bytes.saturating_add(*part_bytes.insert(bytes));
            if needed > limit {
                let place = resolve::path_of(&txn.rows, current)?;
                return Err(Error::QuotaExceeded { place, counted: QuotaKind::RawBytes, limit, needed }.into());
            }
        }
        current = row.parent;
    }
    Ok(())
}

fn raw_bytes_of_bucket(view: &dyn View, bucket: InodeId) -> Result<u64, ViewError> {
    let mut total: u64 = 0;
    for (row_key, _) in view.page(&key::uploads(bucket, b""), usize::MAX)? {
        let (_, _, id) = key::upload_of(&row_key)?;
        total = total.saturating_add(raw_bytes(view, key::parts(id))?);
    }
    Ok(total)
}

/// Returns the bytes of the parts in a range of keys, with all replicas.
pub(crate) fn raw_bytes(view: &dyn View, mut parts: key::KeyRange) -> Result<u64, ViewError> {
    let mut total: u64 = 0;
    loop {
        let mut page = view.page(&parts, PAGE)?;
        for (part_key, value) in &page {
            let part: PartRow = codec::decode(part_key, value)?;
            total = total.saturating_add(part.length.get().saturating_mul(part.replication.into()));
        }
        let is_full = page.len() == PAGE;
        match page.pop().filter(|_| is_full) {
            Some((last, _)) => parts = parts.after(last),
            None => return Ok(total),
        }
    }
}

/// Removes an upload, and turns its remaining parts into garbage.
pub(crate) fn end(txn: &mut Transaction<'_>, row_key: Vec<u8>, id: InodeId) -> Result<(), ViewError> {
    for (part_key, value) in txn.rows.page(&key::parts(id), usize::from(MAX_PARTS))? {
        let part: PartRow = codec::decode(&part_key, &value)?;
        txn.remove(part_key);
        free(txn, &part);
    }
    txn.remove(row_key);
    Ok(())
}

/// Leaves the extents of a part to garbage collection. It was never visible, so its replicas get no grace period.
pub(crate) fn free(txn: &mut Transaction<'_>, part: &PartRow) {
    if part.extents > 0 {
        garbage::add_garbage(txn, part.inode, GarbageRow::file(true));
    }
}

/// Returns the extents of a range of a file, for [`share`].
pub(crate) fn extents_to_share(view: &dyn View, from: InodeId, range: (u64, u64)) -> Outcome<Vec<(u64, ExtentRow)>> {
    let shared_extents = extents::within(view, from, range, MAX_OBJECT_EXTENTS + 1)?;
    if shared_extents.len() > MAX_OBJECT_EXTENTS {
        return Err(Error::TooManyExtents { inode: from, limit: MAX_OBJECT_EXTENTS as u32 }.into());
    }
    Ok(shared_extents)
}

/// Adds extents of another file to `to`, moved down by `start`. Returns their number.
pub(crate) fn share(
    txn: &mut Transaction<'_>,
    shared_extents: Vec<(u64, ExtentRow)>,
    start: u64,
    to: InodeId,
    requirements: BlockRequirements,
) -> Outcome<u64> {
    let count = shared_extents.len() as u64;
    for (offset, extent) in shared_extents {
        extents::add_reference(txn, extent.block, extent.length, requirements)?;
        txn.put(key::extent(to, offset - start), &extent);
    }
    Ok(count)
}

/// Stores the part list of an object in attributes of its inode.
pub(crate) fn put_part_list(
    txn: &mut Transaction<'_>,
    row: &mut InodeRow,
    list: &[u8],
    key: &ObjectKey,
) -> Outcome<()> {
    if list.len() > MAX_PART_LIST {
        let name = PART_LIST.to_owned();
        let limit = MAX_PART_LIST as u64;
        return Err(Error::XattrTooLarge { place: key.show(), name, limit }.into());
    }
    let start = txn.cipher.stream(StreamSection::PartList);
    let chunks = list.chunks(MAX_XATTR_VALUE).enumerate().map(|(index, chunk)| StoredValue {
        bytes: chunk.to_vec(),
        stream: start.map(|start| start.advanced(index * MAX_XATTR_VALUE)),
    });
    put_part_chunks(txn, row, chunks);
    Ok(())
}

/// Stores a part list in the form that [`part_list`] returns.
pub(crate) fn put_part_chunks(
    txn: &mut Transaction<'_>,
    row: &mut InodeRow,
    chunks: impl IntoIterator<Item = StoredValue>,
) {
    for (index, chunk) in chunks.into_iter().enumerate() {
        xattr::put_stored(txn, row, format!("{PART_LIST}{index}").as_bytes(), &chunk);
    }
}

/// Returns the chunks of the part list of an object, or none if it was not a multipart upload.
pub(crate) fn part_list(view: &dyn View, row: &InodeRow) -> Result<Vec<StoredValue>, ViewError> {
    let mut list = Vec::new();
    for index in 0..MAX_PART_LIST.div_ceil(MAX_XATTR_VALUE) {
        match xattr::stored_value(view, row, format!("{PART_LIST}{index}").as_bytes())? {
            Some(chunk) => list.push(chunk),
            None => break,
        }
    }
    Ok(list)
}
