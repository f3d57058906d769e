//! The index from uids and gids to names, and the allocator of ids. From level 4 on.

use crate::model::key;
use crate::model::limits::MAX_ID_PROBES;
use crate::model::sign_on::{AccountCounters, AccountSource};
use crate::model::{Error, Outcome, Rows, UserRow, View, ViewError};
use crate::rules::transaction::Transaction;

/// The id of the unprivileged user and group.
const NOBODY: u32 = 65_534;
/// The first id that is never allocated. Many programs treat ids as signed numbers.
const END_OF_IDS: u32 = 1 << 31;

pub(crate) fn counters(view: &dyn View) -> Result<AccountCounters, ViewError> {
    Ok(view.row(key::ACCOUNT_COUNTERS)?.unwrap_or_default())
}

pub(crate) fn update_counters(
    txn: &mut Transaction<'_>,
    update: impl FnOnce(&mut AccountCounters),
) -> Result<(), ViewError> {
    let mut counters = counters(&txn.rows)?;
    update(&mut counters);
    txn.put(key::ACCOUNT_COUNTERS.to_vec(), &counters);
    Ok(())
}

/// Returns the user with a uid.
pub(crate) fn user_with_uid(view: &dyn View, uid: u32) -> Result<Option<(String, UserRow)>, ViewError> {
    let Some(name) = view.row::<String>(&key::uid(uid))? else { return Ok(None) };
    let row = view.require(&key::user(&name))?;
    Ok(Some((name, row)))
}

/// Returns an id that no user or group has had, at least `first_id`.
pub(crate) fn allocate(txn: &mut Transaction<'_>, first_id: u32) -> Outcome<u32> {
    let start = counters(&txn.rows)?.next_id.max(first_id).max(1);
    for id in (start..END_OF_IDS).take(MAX_ID_PROBES) {
        let is_special = id == NOBODY || txn.system.supergroup == Some(id);
        if !is_special && txn.rows.get(&key::uid(id))?.is_none() && txn.rows.get(&key::gid(id))?.is_none() {
            update_counters(txn, |counters| counters.next_id = id + 1)?;
            return Ok(id);
        }
    }
    Err(Error::NoFreeId { start }.into())
}

/// Moves the allocator past an id that the allocator of another cluster has assigned.
pub(crate) fn reserve(txn: &mut Transaction<'_>, source: Option<&AccountSource>, id: u32) -> Result<(), ViewError> {
    if matches!(source, Some(AccountSource::Provider { .. })) && id < END_OF_IDS {
        update_counters(txn, |counters| counters.next_id = counters.next_id.max(id + 1))?;
    }
    Ok(())
}
