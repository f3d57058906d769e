//! Turns the objects that a bucket had before its versioning was enabled into immutable null versions.
//!
//! The command that enables versioning takes the first step, and the leader takes the others.

use types::InodeId;

use crate::model::limits::MAX_SEALED;
use crate::model::{BucketRow, InodeBody, InodeRow, Outcome, Rows, SealingProgress, View, ViewError, codec, key, rows};
use crate::rules::access::AccessContext;
use crate::rules::bucket::{self, ObjectKey};
use crate::rules::key_listing::{self, KeyQuery};
use crate::rules::transaction::Transaction;
use crate::rules::versions::{KeyVersions, changes};
use crate::rules::{open_for_writing, protection};

/// Begins with the first keys of a bucket.
pub(crate) fn begin(txn: &mut Transaction<'_>, name: &str, bucket: BucketRow) -> Outcome<()> {
    if txn.level() >= SealingProgress::SINCE {
        let sealing = Some(SealingProgress { next_inode: txn.system.next_inode, after: Vec::new() });
        step(txn, name, BucketRow { sealing, ..bucket })?;
    }
    Ok(())
}

/// Seals the next objects of a bucket, and returns whether more may follow.
pub(crate) fn step(txn: &mut Transaction<'_>, name: &str, mut bucket: BucketRow) -> Outcome<bool> {
    let Some(SealingProgress { next_inode, after }) = bucket.sealing.take() else { return Ok(false) };
    let query = KeyQuery { prefix: b"", delimiter: b"", after: &after, max: MAX_SEALED };
    let page = key_listing::list(&txn.rows, AccessContext::SYSTEM, name, &query)?;
    // S3 could never delete a version whose path is not a valid key.
    for key in page.items.iter().filter_map(|item| ObjectKey::parse(name, item.key()).ok()) {
        let mut all = KeyVersions::load(&txn.rows, AccessContext::SYSTEM, &bucket, &key)?;
        if let Some((slot, row)) = all.current.take()
            && is_older_object(&txn.rows, &row, next_inode)?
            && protection::versioned_directory(&txn.rows, slot.directory)? == Some(bucket.inode)
        {
            changes::set_null(txn, &mut all, None);
            changes::seal(txn, bucket.inode, &slot, row)?;
        }
    }
    bucket.sealing = page.resume.map(|after| SealingProgress { next_inode, after });
    txn.put(key::bucket(name), &bucket);
    Ok(bucket.sealing.is_some())
}

/// Files that are being written, or that have hard links, belong to another interface and stay ordinary files.
fn is_older_object(view: &dyn View, row: &InodeRow, next_inode: InodeId) -> Result<bool, ViewError> {
    let is_plain_file = matches!(row.body, InodeBody::File(_)) && row.version.is_none() && row.names.is_none();
    if !is_plain_file || row.inode >= next_inode || open_for_writing::writing_session(view, row)?.is_some() {
        return Ok(false);
    }
    // A handle that is not marked as writable may still belong to a writer, unless only S3 has ever written the file.
    Ok(bucket::has_original_content(row)? || !rows::is_open(view, row.inode)?)
}

/// Returns the names of the buckets in which objects remain to be sealed.
pub fn unsealed_buckets(view: &dyn View) -> Result<Vec<String>, ViewError> {
    let mut names = Vec::new();
    if view.system()?.is_some_and(|system| system.versioned_buckets.is_some()) {
        for (key, value) in view.page(&key::buckets(), usize::MAX)? {
            if codec::decode::<BucketRow>(&key, &value)?.sealing.is_some() {
                names.push(key::text_of(&key)?);
            }
        }
    }
    Ok(names)
}
