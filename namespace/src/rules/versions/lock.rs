//! Object lock: retention periods and legal holds. They are checked against the time of the command, for the superuser too.

use types::Timestamp;
use types::versioning::{ObjectLock, Retention, RetentionMode, Versioning};

use crate::model::named_key::NamedKeyRow;
use crate::model::{BucketRow, FileVersion, InodeRow, Outcome, VersionError, key};
use crate::rules::bucket::ObjectKey;
use crate::rules::transaction::Transaction;
use crate::rules::versions;

/// Returns the lock of a new version: the requested one, with the default retention of the bucket if it has none.
pub(super) fn of_new_version(
    now: Timestamp,
    versioning: Option<Versioning>,
    requested: Option<ObjectLock>,
    key: &ObjectKey,
) -> Outcome<ObjectLock> {
    let mut lock = requested.unwrap_or_default();
    let Some(Versioning::Locking { default }) = versioning else {
        return if lock == ObjectLock::default() { Ok(lock) } else { Err(no_object_lock(key).into()) };
    };
    check_future(now, lock.retention, key)?;
    let default =
        default.map(|default| Retention { mode: default.mode, until: now.saturating_add(default.period.duration()) });
    lock.retention = lock.retention.or(default);
    Ok(lock)
}

/// Refuses to delete a version that is locked.
pub(super) fn check_deletion(
    txn: &Transaction<'_>,
    bucket: &BucketRow,
    key: &ObjectKey,
    lock: ObjectLock,
    bypass_governance: bool,
) -> Outcome<()> {
    if lock.legal_hold == Some(true) {
        return Err(VersionError::LegalHold { place: key.show() }.into());
    }
    check_release(txn, bucket, key, lock.retention, bypass_governance)
}

/// Returns whether a lock prevents a deletion that does not bypass it.
pub(crate) fn is_locked(lock: ObjectLock, now: Timestamp) -> bool {
    lock.legal_hold == Some(true) || lock.retention.is_some_and(|retention| retention.until > now)
}

/// Sets the version of a file, including its lock. A lock aborts a running destruction or forced retirement of the file's encryption key.
pub(super) fn set_version(txn: &mut Transaction<'_>, row: &mut InodeRow, version: FileVersion) -> Outcome<()> {
    row.version = Some(Box::new(version));
    if let Some(id) = row.encryption_key().filter(|_| is_locked(version.lock, txn.now)) {
        let named_key = NamedKeyRow::load(&txn.rows, id)?;
        if named_key.may_lose_versions() {
            txn.put(key::named_key(id), &named_key.into_next_revision());
        }
    }
    Ok(())
}

/// Refuses to end or weaken a retention that is in force.
pub(super) fn check_release(
    txn: &Transaction<'_>,
    bucket: &BucketRow,
    key: &ObjectKey,
    retention: Option<Retention>,
    bypass_governance: bool,
) -> Outcome<()> {
    match retention.filter(|retention| retention.until > txn.now) {
        None => Ok(()),
        Some(Retention { mode: RetentionMode::Governance, .. }) if bypass_governance => {
            versions::check_bucket_owner(&txn.rows, txn.caller, bucket.inode, key.bucket())
        }
        Some(Retention { until, .. }) => Err(VersionError::Retained { place: key.show(), until }.into()),
    }
}

pub(super) fn check_future(now: Timestamp, retention: Option<Retention>, key: &ObjectKey) -> Result<(), VersionError> {
    match retention {
        Some(retention) if retention.until <= now => Err(VersionError::RetentionInPast { place: key.show() }),
        Some(_) | None => Ok(()),
    }
}

pub(crate) fn no_object_lock(key: &ObjectKey) -> VersionError {
    VersionError::NoObjectLock { bucket: key.bucket().to_owned() }
}
