use minicbor::{Decode, Encode};
use types::versioning::Versioning;

use crate::commands::operation::Operation;
use crate::model::{
    AuditSubject, AuditedOperation, DirectoryProtection, DirectoryRow, Outcome, Reply, Rows, VersionError, key,
};
use crate::rules::transaction::Transaction;
use crate::rules::versions::sealing;
use crate::rules::{accounting, bucket, standby, versions};

/// Enables or suspends the versioning of a bucket, or configures its object lock. Requires its owner.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SetVersioning {
    #[n(0)]
    pub bucket: String,
    #[n(1)]
    pub versioning: Versioning,
}

impl Operation for SetVersioning {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("SetVersioning").on(AuditSubject::bucket(&self.bucket))
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let name = self.bucket.clone();
        let bucket = bucket::open(&txn.rows, txn.caller, &name)?;
        let inode = bucket.inode;
        versions::check_bucket_owner(&txn.rows, txn.caller, inode, &name)?;
        let mut row: DirectoryRow = txn.rows.require(&key::directory(inode))?;
        let protection = row.protection();
        let refusal = match (protection.versioning, self.versioning) {
            (Some(Versioning::Locking { .. }), Versioning::Enabled) => return Ok(Reply::Done),
            (Some(Versioning::Locking { .. }), Versioning::Suspended) => {
                Some(VersionError::CannotSuspend { bucket: name })
            }
            (None | Some(Versioning::Suspended), Versioning::Locking { .. }) => {
                Some(VersionError::VersioningNeeded { bucket: name })
            }
            (_, Versioning::Locking { default: Some(default) }) if !default.period.is_valid() => {
                Some(VersionError::InvalidPeriod)
            }
            _ if protection.versions > 0 => Some(VersionError::InNestedBucket { place: format!("bucket {name}") }),
            _ => None,
        };
        if let Some(refusal) = refusal {
            return Err(refusal.into());
        }
        row.set_protection(DirectoryProtection { versioning: Some(self.versioning), ..protection });
        txn.put_directory(inode, &row);
        if protection.versioning.is_none() {
            *txn.system.versioned_buckets.get_or_insert(0) += 1;
            accounting::account_guarded(txn, inode, 1)?;
        }
        // In the target of a mirror, the files become versions under the ids of their originals.
        if self.versioning == Versioning::Enabled
            && protection.versioning != Some(Versioning::Enabled)
            && !standby::contains(&txn.rows, inode)?
        {
            sealing::begin(txn, &self.bucket, bucket)?;
        }
        Ok(Reply::Done)
    }
}
