//! The checks that the commands for encryption keys share.

use encryption::KeyId;

use crate::model::named_key::{MAX_NAME, NamedKeyRow, NamedKeyState};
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

/// Prepares a name for a new key or alias. Fails if a key that is not destroyed has it.
pub(crate) fn free_name(txn: &mut Transaction<'_>, name: &str) -> Outcome<()> {
    match NamedKeyRow::find(&txn.rows, name)? {
        Some(row) if !row.gives_up_name(txn.level()) => return refuse(row.conflict_with(name)),
        Some(row) if row.name == name => rename_destroyed(txn, row),
        Some(row) => remove_alias(txn, row, name),
        None => {}
    }
    Ok(())
}

pub(crate) fn remove_alias(txn: &mut Transaction<'_>, row: NamedKeyRow, alias: &str) {
    let aliases: Vec<_> = row.aliases().iter().filter(|other| *other != alias).cloned().collect();
    txn.remove(key::named_key_id(alias));
    txn.put(key::named_key(row.id), &NamedKeyRow { aliases: (!aliases.is_empty()).then_some(aliases), ..row });
}

/// Gives a destroyed key a name that no other can get. A name then still identifies one key in files, snapshots and policies.
fn rename_destroyed(txn: &mut Transaction<'_>, row: NamedKeyRow) {
    let suffix = format!("~{}", row.id.get());
    let name = format!("{:.length$}{suffix}", row.name, length = MAX_NAME - suffix.len());
    txn.put(key::named_key_id(&name), &row.id);
    txn.put(key::named_key(row.id), &NamedKeyRow { name, ..row });
}
