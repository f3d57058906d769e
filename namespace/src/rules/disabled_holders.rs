//! Ends the deferred changes of a disabled user, without losing one that was acknowledged in good faith.
//!
//! A holder learns of a revocation only from the reply to a commit, and may use a delegation for
//! [`LIFETIME`](types::deferred::LIFETIME) without one. The changes of that time are therefore applied, and the reply recalls the
//! delegation. A holder that obeys never has a change refused, which would also drop the later changes of other users.

use types::deferred::SILENCE;
use types::{ClusterLevel, InodeId, Timestamp};

use crate::model::{DirectoryRow, Error, Outcome, Rows, ViewError};
use crate::rules::account_ids;
use crate::rules::transaction::Transaction;

const SINCE: ClusterLevel = ClusterLevel::new(5);

/// Returns whether the user of a change that was made at `time` is disabled. Fails if its holder must have known that.
pub(crate) fn check_change(txn: &Transaction<'_>, uid: u32, time: Timestamp) -> Outcome<bool> {
    match disabled_since(txn, uid)? {
        Some((name, since)) if time > since.saturating_add(SILENCE) => Err(Error::UserDisabled { name }.into()),
        disabled => Ok(disabled.is_some()),
    }
}

/// Returns whether the owner of a directory was disabled after its delegation was `granted`. Root's changes would otherwise
/// extend a delegation that the owner can still use.
pub(crate) fn has_lost_owner(txn: &Transaction<'_>, directory: InodeId, granted: Timestamp) -> Result<bool, ViewError> {
    // One of the changes may have removed the directory.
    let Some(DirectoryRow { parent, name, .. }) = txn.rows.directory(directory)? else { return Ok(false) };
    let Some(row) = txn.rows.entry(parent, &name)? else { return Ok(false) };
    Ok(disabled_since(txn, row.uid)?.is_some_and(|(_, since)| granted <= since))
}

/// Returns the name of a user that is disabled or limited to S3, and the time of its last revocation.
fn disabled_since(txn: &Transaction<'_>, uid: u32) -> Result<Option<(String, Timestamp)>, ViewError> {
    if uid == 0 || txn.level() < SINCE {
        return Ok(None);
    }
    let user = account_ids::user_with_uid(&txn.rows, uid)?;
    Ok(user.filter(|(_, row)| !row.has_file_access()).map(|(name, row)| (name, row.epoch())))
}
