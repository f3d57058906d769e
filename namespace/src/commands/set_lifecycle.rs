use minicbor::{Decode, Encode};
use types::lifecycle::{self, LifecycleRule};

use crate::commands::operation::Operation;
use crate::model::class::ClassTable;
use crate::model::{AuditSubject, AuditedOperation, Error, LifecycleRow, Outcome, Reply, VersionError, key};
use crate::rules::transaction::Transaction;
use crate::rules::{bucket, versions};

/// Replaces the lifecycle rules of a bucket. Requires its owner.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SetLifecycle {
    #[n(0)]
    pub bucket: String,
    #[n(1)]
    pub rules: Vec<LifecycleRule>,
}

impl Operation for SetLifecycle {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("SetLifecycle").on(AuditSubject::bucket(&self.bucket))
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let directory = bucket::open(&txn.rows, txn.caller, &self.bucket)?.inode;
        versions::check_bucket_owner(&txn.rows, txn.caller, directory, &self.bucket)?;
        lifecycle::validate(&self.rules)
            .map_err(|error| VersionError::InvalidLifecycle { reason: error.to_string() })?;
        let mut transitions = self.rules.iter().flat_map(|rule| &rule.transitions).peekable();
        if transitions.peek().is_some() {
            let classes = ClassTable::load(&txn.rows)?;
            transitions.try_for_each(|transition| classes.find(&transition.class).map(drop)).map_err(Error::from)?;
        }
        match self.rules.is_empty() {
            true => txn.remove(key::lifecycle(&self.bucket)),
            false => txn.put(key::lifecycle(&self.bucket), &LifecycleRow { directory, rules: self.rules.clone() }),
        }
        Ok(Reply::Done)
    }
}
