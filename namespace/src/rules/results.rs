//! The stored results of the operations of a session.

use crate::model::limits::RESULT_SLOTS;
use crate::model::{CommandOrigin, Error, Reply, ResultRow, Rows, View, ViewError, key};

/// Returns the stored result of an operation, if its session still has it.
pub(crate) fn known_result(view: &dyn View, origin: CommandOrigin) -> Result<Option<Result<Reply, Error>>, ViewError> {
    let stored: Option<ResultRow> = view.row(&slot_key(origin))?;
    Ok(stored.filter(|stored| stored.sequence == origin.sequence).map(|stored| stored.result))
}

pub(crate) fn slot_key(origin: CommandOrigin) -> Vec<u8> {
    let slot = origin.sequence.get() % RESULT_SLOTS;
    key::result(origin.session, u16::try_from(slot).expect("there are fewer than 2^16 slots"))
}
