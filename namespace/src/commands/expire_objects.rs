use std::time::Duration;

use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::limits::MAX_EXPIRED;
use crate::model::{AuditSubject, AuditedOperation, ExpiredObject, Outcome, Principal, QueryError, Reply};
use crate::rules::transaction::Transaction;
use crate::rules::versions::lifecycle::BucketRules;
use crate::rules::{access, protection};

/// Removes versions and uploads that the lifecycle rules of their bucket have expired, and applies due transitions. Issued by the leader.
///
/// It acts with the rights of the bucket's owner, and skips every object that has not expired or cannot be removed.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ExpireObjects {
    #[n(0)]
    pub bucket: String,
    #[n(1)]
    pub objects: Vec<ExpiredObject>,
    /// In a bucket without versioning, the superuser can restore the objects for this long.
    #[n(2)]
    pub keep_nanos: u64,
}

impl Operation for ExpireObjects {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("ExpireObjects").on(AuditSubject::bucket(&self.bucket))
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let mut removed = 0;
        let mut refused = 0;
        let Some(rules) = BucketRules::load_active(&txn.rows, &self.bucket)? else {
            return Ok(Reply::Expired { removed, refused });
        };
        let (directory, _) = access::directory_entry(&txn.rows, rules.bucket.inode)?;
        let owner =
            Principal { uid: directory.uid, gid: directory.gid, groups: Vec::new(), path_check: None, verbatim: None };
        for object in self.objects.iter().take(MAX_EXPIRED) {
            let mut step = Transaction::at(&txn.rows, txn.system.clone(), txn.now, None, Some(&owner));
            let expired = rules.expire(&mut step, object, Duration::from_nanos(self.keep_nanos));
            match expired.and_then(|is_expired| protection::check_writes(&step).map(|()| is_expired)) {
                Ok(is_expired) => {
                    removed += u32::from(is_expired);
                    let step = step.into_step();
                    txn.absorb(step);
                }
                Err(QueryError::Refused(_)) => refused += 1,
                Err(error) => return Err(error),
            }
        }
        // Each step was checked by itself.
        txn.changes_versions = true;
        Ok(Reply::Expired { removed, refused })
    }
}
