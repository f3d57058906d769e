use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::limits::MAX_JOB_TEXT;
use crate::model::{AuditedOperation, Error, Outcome, Policy, PolicyRow, PolicyValue, Reply, key, policy};
use crate::rules::transaction::Transaction;

/// Sets a cluster-wide policy, or clears it so that the leader's configuration applies again.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SetPolicy {
    #[n(0)]
    pub policy: Policy,
    #[n(1)]
    pub value: Option<u64>,
    /// The display name of the operator.
    #[n(2)]
    pub by: Option<String>,
}

impl Operation for SetPolicy {
    fn audit(&self) -> AuditedOperation {
        // The operator's request is audited separately.
        AuditedOperation::internal("SetPolicy")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Self { policy, value, .. } = *self;
        txn.caller.check_superuser(|| policy.name().to_owned())?;
        let mut values = policy::set(&txn.rows)?;
        let index = values.binary_search_by_key(&policy, |stored| stored.policy);
        match (value, index) {
            (Some(value), index) => {
                let invalid = |reason| Error::BadPolicy { policy: policy.name().to_owned(), reason };
                policy.check(value).map_err(invalid)?;
                let by = self.by.as_ref().map(|by| by[..by.floor_char_boundary(MAX_JOB_TEXT)].to_owned());
                let new_value = PolicyValue { policy, value, since: Some(txn.now), by };
                match index {
                    // An unchanged value keeps its original time and author.
                    Ok(index) if values[index].value == value => {}
                    Ok(index) => values[index] = new_value,
                    Err(index) => values.insert(index, new_value),
                }
            }
            (None, Ok(index)) => drop(values.remove(index)),
            (None, Err(_)) => {}
        }
        txn.put(key::POLICY.to_vec(), &PolicyRow { values });
        Ok(Reply::Done)
    }
}
