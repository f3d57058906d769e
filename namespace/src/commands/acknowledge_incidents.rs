use minicbor::{Decode, Encode};
use types::Timestamp;

use crate::commands::operation::Operation;
use crate::model::incident::IncidentsRow;
use crate::model::{AuditedOperation, Outcome, Reply, View, key};
use crate::rules::transaction::Transaction;

/// Removes the incidents that an operator has seen.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct AcknowledgeIncidents {
    /// Incidents with a later event stay.
    #[n(0)]
    pub until: Timestamp,
}

impl Operation for AcknowledgeIncidents {
    fn audit(&self) -> AuditedOperation {
        // The request of the operator has an entry of its own.
        AuditedOperation::internal("AcknowledgeIncidents")
    }

    fn apply<V: View>(&self, txn: &mut Transaction<'_, V>) -> Outcome<Reply> {
        txn.caller.check_superuser(|| "incidents".to_owned())?;
        let mut row = IncidentsRow::load(&txn.rows)?;
        row.incidents.retain(|incident| incident.last > self.until);
        txn.put(key::INCIDENTS.to_vec(), &row);
        Ok(Reply::Done)
    }
}
