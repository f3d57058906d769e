//! The checks that the commands for encryption keys share.

use encryption::KeyId;

use crate::model::named_key::{NamedKeyRow, NamedKeyState};
use crate::model::{Error, NamedKeyError, Outcome, Rows, key};
use crate::rules::transaction::Transaction;

pub(crate) fn refuse<T>(error: NamedKeyError) -> Outcome<T> {
    Err(Error::from(error).into())
}

pub(crate) fn check_manager(txn: &Transaction<'_>) -> Outcome<()> {
    txn.caller.check_superuser(|| "encryption keys".to_owned())?;
    Ok(())
}

/// Loads a key that the caller may change, and that is not destroyed.
pub(crate) fn load_for_change(txn: &Transaction<'_>, id: KeyId) -> Outcome<NamedKeyRow> {
    check_manager(txn)?;
    match txn.rows.row::<NamedKeyRow>(&key::named_key(id))? {
        Some(row) if row.state == NamedKeyState::Destroyed => refuse(NamedKeyError::Destroyed { name: row.name }),
        Some(row) => Ok(row),
        None => refuse(NamedKeyError::Outdated),
    }
}
