//! Groups of the cluster: names for gids. From level 4 on.
//!
//! 1. Names and gids of groups are unique.
//! 2. A user that a provider has created has a private group with its name and id, which needs no row.
//! 3. A name in a token selects at most one group: the one with that claim, or else the one with that name and no claim.

use types::names;

use crate::model::limits::{MAX_GROUPS, MAX_USER_GROUPS};
use crate::model::sign_on::{AccountSource, ClaimedGroups, GroupRow, LIFECYCLE_SINCE};
use crate::model::{Error, Outcome, Rows, UserRow, View, ViewError, key};
use crate::rules::transaction::Transaction;
use crate::rules::{account_counters, account_ids};

fn is_valid_name(name: &str) -> bool {
    names::check_group(name).is_ok()
}

fn is_number(name: &str) -> bool {
    name.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns the name of the group that a value in a token selects, or `None` if that is empty or too long.
///
/// A valid name stays as it is. In any other, the reserved characters, `%`, and the first digit of a number are percent-encoded.
pub fn name_for_claim(value: &str) -> Option<String> {
    if is_valid_name(value) {
        return Some(value.to_owned());
    }
    let mut name = String::new();
    for character in value.chars() {
        if names::is_reserved_in_group(character) || character == '%' || (name.is_empty() && is_number(value)) {
            name.extend(character.to_string().bytes().map(|byte| format!("%{byte:02X}")));
        } else {
            name.push(character);
        }
    }
    is_valid_name(&name).then_some(name)
}

/// Returns the group with a name, which may be a private one.
pub(crate) fn with_name(view: &dyn View, name: &str) -> Result<Option<GroupRow>, ViewError> {
    match view.row(&key::group(name))? {
        Some(row) => Ok(Some(row)),
        None => Ok(view.row(&key::user(name))?.and_then(private_group)),
    }
}

/// Returns the group with a gid, which may be a private one.
pub(crate) fn with_gid(view: &dyn View, gid: u32) -> Result<Option<(String, GroupRow)>, ViewError> {
    if let Some(group) = stored_with_gid(view, gid)? {
        return Ok(Some(group));
    }
    Ok(account_ids::user_with_uid(view, gid)?.and_then(|(name, user)| Some((name, private_group(user)?))))
}

/// Returns the group with a gid, unless it is a private one.
pub(crate) fn stored_with_gid(view: &dyn View, gid: u32) -> Result<Option<(String, GroupRow)>, ViewError> {
    let Some(name) = view.row::<String>(&key::gid(gid))? else { return Ok(None) };
    let row = view.require(&key::group(&name))?;
    Ok(Some((name, row)))
}

fn private_group(user: UserRow) -> Option<GroupRow> {
    let source = user.source.filter(|source| matches!(source, AccountSource::Provider { .. }))?;
    (user.principal.gid == user.principal.uid).then_some(GroupRow::new(user.principal.gid, Some(source)))
}

/// Returns the group that a name in a token selects. It is never a private one, or a token could claim the group of another user.
pub fn selected_by(view: &dyn View, selector: &str) -> Result<Option<(String, GroupRow)>, ViewError> {
    let name = view.row(&key::group_claim(selector))?.unwrap_or_else(|| selector.to_owned());
    let row = view.row::<GroupRow>(&key::group(&name))?.filter(|row| row.selector(&name) == selector);
    Ok(row.map(|row| (name, row)))
}

/// Adds a group unless it exists with the same gid. A refusal writes nothing.
pub(crate) fn add(txn: &mut Transaction<'_>, name: &str, row: &GroupRow) -> Outcome<()> {
    if txn.rows.row::<GroupRow>(&key::group(name))?.is_some_and(|existing| existing.gid == row.gid) {
        return Ok(());
    }
    let named = row.named.or((txn.level() >= LIFECYCLE_SINCE).then_some(txn.now));
    replace(txn, None, name, &GroupRow { named, ..row.clone() })?;
    Ok(account_ids::reserve(txn, row.source.as_ref(), row.gid)?)
}

/// Stores a group in place of the previous one, which has the same gid and may have another name. A refusal writes nothing.
pub(crate) fn replace(
    txn: &mut Transaction<'_>,
    previous: Option<(&str, &GroupRow)>,
    name: &str,
    row: &GroupRow,
) -> Outcome<()> {
    let invalid = |reason| Err(Error::BadGroup { name: name.chars().take(names::MAX_LABEL).collect(), reason }.into());
    let is_other = |other: &str| previous.is_none_or(|(own, _)| own != other);
    let gid = row.gid;
    if let Err(rule) = names::check_group(name).and(names::check_group(row.selector(name))) {
        return invalid(rule.to_owned());
    }
    if let Some(existing) = txn.rows.row::<GroupRow>(&key::group(name))?.filter(|_| is_other(name)) {
        return invalid(format!("it has gid {} in the cluster, not {gid}", existing.gid));
    }
    if let Some((other, _)) = with_gid(&txn.rows, gid)?.filter(|(other, _)| is_other(other)) {
        return invalid(format!("gid {gid} is that of {other}"));
    }
    if let Some((other, _)) = selected_by(&txn.rows, row.selector(name))?.filter(|(other, _)| is_other(other)) {
        return invalid(format!("in tokens, {} means the group {other}", row.selector(name)));
    }
    match previous {
        Some((name, previous)) => remove(txn, name, previous)?,
        None if account_counters::counters(&txn.rows)?.groups >= MAX_GROUPS => {
            return Err(Error::TooManyGroups { limit: MAX_GROUPS }.into());
        }
        None => {}
    }
    txn.put(key::group(name), row);
    txn.put(key::gid(gid), &name);
    row.claim.iter().for_each(|claim| txn.put(key::group_claim(claim), &name));
    row.pinned_entry.iter().for_each(|entry| account_ids::pin(txn, entry, gid));
    Ok(account_counters::update_counters(txn, |counters| counters.groups += 1)?)
}

pub(crate) fn remove(txn: &mut Transaction<'_>, name: &str, row: &GroupRow) -> Result<(), ViewError> {
    txn.remove(key::group(name));
    txn.remove(key::gid(row.gid));
    row.claim.iter().for_each(|claim| txn.remove(key::group_claim(claim)));
    account_counters::update_counters(txn, |counters| counters.groups -= 1)
}

/// Returns the sorted gids for the groups of a token, and creates the groups that are new. Invalid names are ignored.
pub(crate) fn resolve_claim(
    txn: &mut Transaction<'_>,
    claim: &ClaimedGroups,
    source: &AccountSource,
    first_id: u32,
) -> Outcome<Vec<u32>> {
    let supergroup = txn.system.supergroup;
    let mut gids = Vec::new();
    // One group more than a user may have is enough for the caller to refuse the token.
    for name in claim.names.iter().filter(|name| is_valid_name(name)).take(MAX_USER_GROUPS + 1) {
        let gid = match selected_by(&txn.rows, name)? {
            Some((_, row)) => row.gid,
            // An operator has given this name to a group with another claim. The leader reports that.
            None if txn.rows.get(&key::group(name))?.is_some() => continue,
            None => {
                let gid = account_ids::allocate(txn, first_id)?;
                add(txn, name, &GroupRow::new(gid, Some(source.clone())))?;
                gid
            }
        };
        gids.push(gid);
    }
    gids.retain(|gid| Some(*gid) != supergroup);
    gids.extend(supergroup.filter(|_| claim.is_admin));
    gids.sort_unstable();
    gids.dedup();
    Ok(gids)
}
