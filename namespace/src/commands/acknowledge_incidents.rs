use minicbor::{Decode, Encode};
use types::Timestamp;

use crate::commands::operation::Operation;
use crate::model::incident::IncidentsRow;
use crate::model::{AuditedOperation, Outcome, Reply, key};
use crate::rules::transaction::Transaction;

/// Removes the incidents that an operator has seen.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct AcknowledgeIncidents {
    /// The time up to which incidents are acknowledged. Incidents with a later event are kept.
    #[n(0)]
    pub until: Timestamp,
}

impl Operation for AcknowledgeIncidents {
    fn audit(&self) -> AuditedOperation {
        // The operator's request is audited separately.
        AuditedOperation::internal("AcknowledgeIncidents")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        txn.caller.check_superuser(|| "incidents".to_owned())?;
        let mut row = IncidentsRow::load(&txn.rows)?;
        row.incidents.retain(|incident| incident.last > self.until);
        txn.put(key::INCIDENTS.to_vec(), &row);
        Ok(Reply::Done)
    }
}
