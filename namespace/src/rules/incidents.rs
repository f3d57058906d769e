//! Recording of incidents.

use crate::model::incident::{Incident, IncidentKind, IncidentsRow};
use crate::model::{ViewError, key};
use crate::rules::transaction::Transaction;

/// Records `count` events that happen now. Does nothing below the level of incidents.
pub(crate) fn record(
    txn: &mut Transaction<'_>,
    kind: IncidentKind,
    (subject, detail): (String, String),
    count: u64,
) -> Result<(), ViewError> {
    if txn.level() >= IncidentsRow::SINCE {
        let mut row = IncidentsRow::load(&txn.rows)?;
        row.record(Incident { kind, subject, detail, count, first: txn.now, last: txn.now });
        txn.put(key::INCIDENTS.to_vec(), &row);
    }
    Ok(())
}
