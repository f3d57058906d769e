//! Checks the precondition of a request, for every command alike.

use types::Timestamp;
use types::acl::Acl;

use crate::model::precondition::{ExpectedValue, Precondition};
use crate::model::{DirectoryRow, Error, FileBody, InodeBody, Outcome, Rows, key, path};
use crate::rules::resolve;
use crate::rules::transaction::Transaction;

/// Fails if the precondition does not hold. The place is resolved with the rights of the caller, like that of a `stat`.
pub(crate) fn check(txn: &Transaction<'_>, Precondition { place, inode, expected }: &Precondition) -> Outcome<()> {
    let (_, row) = resolve::find_inode(&txn.rows, txn.caller, place)?;
    let file = if let InodeBody::File(file) = &row.body { Some(file) } else { None };
    // An inode of another kind passes, so that the command reports that.
    let holds = match expected {
        ExpectedValue::ContentAsOf(time) => file.is_none_or(|file| is_unchanged_since(txn, file, *time)),
        ExpectedValue::MinLength(length) => file.is_none_or(|file| file.length.get() >= *length),
        ExpectedValue::Mode(mode) => row.mode == *mode,
        ExpectedValue::Quota(quota) => {
            let directory: Option<DirectoryRow> = txn.rows.row(&key::directory(row.inode))?;
            directory.is_none_or(|directory| directory.quota.unwrap_or_default() == *quota)
        }
        ExpectedValue::AccessAcl(list) => row.acl.as_deref().unwrap_or(&Acl::of_mode(row.mode)).to_xattr() == **list,
        ExpectedValue::DefaultAcl(list) => row.default_acl.as_deref().map(Acl::to_xattr).unwrap_or_default() == **list,
    };
    if holds && row.inode == *inode { Ok(()) } else { Err(Error::ChangedMeanwhile { place: path::show(place) }.into()) }
}

fn is_unchanged_since(txn: &Transaction<'_>, file: &FileBody, ctime: Timestamp) -> bool {
    // Times from before a rewind have no order with later ones.
    let is_unordered = txn.system.rewinds.is_some() && file.changed_at.max(Some(ctime)) > Some(txn.now);
    if is_unordered { file.ctime == ctime } else { file.changed_at <= Some(ctime) }
}
