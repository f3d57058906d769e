//! Groups of the cluster: names for gids. From level 4 on.
//!
//! 1. Names and gids of groups are unique.
//! 2. A user that a provider has created has a private group with its name and id, which needs no row.

use crate::model::limits::{MAX_GROUPS, MAX_USER_GROUPS};
use crate::model::sign_on::{AccountSource, ClaimedGroups, GroupRow};
use crate::model::{Error, Outcome, Rows, UserRow, View, ViewError, key};
use crate::rules::account_ids;
use crate::rules::transaction::Transaction;

/// The maximum length of a group name, in bytes.
pub(crate) const MAX_NAME: usize = 128;

/// Returns whether a name is not a number, and is unambiguous in `USER:GROUP` and in lists.
fn is_valid_name(name: &str) -> bool {
    !name.contains(is_reserved) && name.len() <= MAX_NAME && !is_number(name)
}

fn is_reserved(character: char) -> bool {
    character.is_control() || ":,".contains(character)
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
        if is_reserved(character) || character == '%' || (name.is_empty() && is_number(value)) {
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
    if let Some(name) = view.row::<String>(&key::gid(gid))? {
        let row = view.require(&key::group(&name))?;
        return Ok(Some((name, row)));
    }
    Ok(account_ids::user_with_uid(view, gid)?.and_then(|(name, user)| Some((name, private_group(user)?))))
}

fn private_group(user: UserRow) -> Option<GroupRow> {
    let source = user.source.filter(|source| matches!(source, AccountSource::Provider { .. }))?;
    (user.principal.gid == user.principal.uid).then_some(GroupRow { gid: user.principal.gid, source })
}

/// Adds a group unless it exists with the same gid. A refusal writes nothing.
pub(crate) fn add(txn: &mut Transaction<'_>, name: &str, row: &GroupRow) -> Outcome<()> {
    let invalid = |reason| Err(Error::BadGroup { name: name.chars().take(MAX_NAME).collect(), reason }.into());
    let gid = row.gid;
    if !is_valid_name(name) {
        return invalid(format!("a name has 1 to {MAX_NAME} bytes, not only digits, and no : , or control character"));
    }
    match txn.rows.row::<GroupRow>(&key::group(name))? {
        Some(existing) if existing.gid == gid => return Ok(()),
        Some(existing) => return invalid(format!("it has gid {} in the cluster, not {gid}", existing.gid)),
        None => {}
    }
    if let Some((other, _)) = with_gid(&txn.rows, gid)? {
        return invalid(format!("gid {gid} is that of {other}"));
    }
    if account_ids::counters(&txn.rows)?.groups >= MAX_GROUPS {
        return Err(Error::TooManyGroups { limit: MAX_GROUPS }.into());
    }
    txn.put(key::group(name), row);
    txn.put(key::gid(gid), &name);
    account_ids::reserve(txn, Some(&row.source), gid)?;
    Ok(account_ids::update_counters(txn, |counters| counters.groups += 1)?)
}

pub(crate) fn remove(txn: &mut Transaction<'_>, name: &str, row: &GroupRow) -> Result<(), ViewError> {
    txn.remove(key::group(name));
    txn.remove(key::gid(row.gid));
    account_ids::update_counters(txn, |counters| counters.groups -= 1)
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
        // A name never selects a private group, or a token could claim the group of another user.
        let gid = match txn.rows.row::<GroupRow>(&key::group(name))? {
            Some(row) => row.gid,
            None => {
                let gid = account_ids::allocate(txn, first_id)?;
                add(txn, name, &GroupRow { gid, source: source.clone() })?;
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
