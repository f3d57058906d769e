//! Merges the accounts of another cluster that come with their history. From level 5 on.
//!
//! 1. Of each part of a user, the later change wins. Without a later one, the fewer rights do.
//! 2. An id never passes to another account: two rows are merged only if they have the same name, or the same origin.
//! 3. An account that an operator has removed in one cluster does not return from another.
//! 4. Repeating a merge changes nothing.

use std::cmp::Ordering;
use std::time::Duration;

use types::Timestamp;

use crate::model::account_history::Revocation;
use crate::model::limits::MAX_TEXT;
use crate::model::s3_rights::{NamedPolicyRow, S3Rights};
use crate::model::sign_on::{GroupRow, RevocationRow};
use crate::model::user::UserTimes;
use crate::model::{Error, Outcome, Rows, UserRow, View, key};
use crate::rules::transaction::Transaction;
use crate::rules::{account_ids, groups, revocations, s3_rights, user_names, user_renames, users};

/// The time by which the other cluster's clock may be ahead. A later time would win against all changes in this one.
const MAX_CLOCK_LEAD: Duration = Duration::from_secs(300);
const REMOVED: &str = "it was removed from this cluster; to add it again, import an export without its history";

fn check_history(txn: &Transaction<'_>, latest: Timestamp, entry: Option<&String>) -> Result<(), String> {
    if latest.since(txn.now) > MAX_CLOCK_LEAD {
        return Err("it was changed at a future time; synchronize the clocks of both clusters".to_owned());
    }
    if entry.is_some_and(|entry| entry.len() > MAX_TEXT) { Err("its history is invalid".to_owned()) } else { Ok(()) }
}

/// Adds or updates a user. After a refusal, at most its sign-out, state and groups have changed.
pub(crate) fn merge_user(txn: &mut Transaction<'_>, name: &str, imported: &UserRow) -> Outcome<()> {
    let invalid = |reason| Error::BadUser { name: name.to_owned(), reason };
    let (uid, times) = (imported.principal.uid, imported.times());
    let stated = imported.statement.as_ref().map(|statement| statement.issued.max(statement.confirmed()));
    let latest = [times.profile, times.disabled, times.groups].into_iter().chain(times.signed_out).chain(stated).max();
    check_history(txn, latest.unwrap_or(txn.now), imported.entry.as_ref().map(|entry| &entry.id)).map_err(invalid)?;
    user_names::check(name, txn.level())?;
    imported.former_names().iter().try_for_each(|former| user_names::check(former, txn.level()))?;
    let is_same = |(other, row): &(String, UserRow)| other == name || row.times().origin == times.origin;
    let Some((stored_name, stored)) = account_ids::user_with_uid(&txn.rows, uid)?.filter(is_same) else {
        users::find_with_uid(txn, name, uid)?;
        if txn.rows.get(&key::removed_user(uid, times.origin))?.is_some() {
            return Err(invalid(REMOVED.to_owned()).into());
        }
        let departed = imported.departed.map(|_| txn.now);
        let rights = merged_rights(txn, name, None, imported)?;
        let row = UserRow { created: txn.now, not_before: None, departed, rights, ..imported.clone() };
        users::replace(txn, None, name, &row)?;
        return Ok(account_ids::reserve(txn, imported.source.as_ref(), uid)?);
    };
    let mut row = merged(&stored, imported, txn.now);
    row.set_rights(merged_rights(txn, name, Some(&stored), imported)?, txn.now);
    // The rights follow even if the names or subjects conflict with those of another user.
    users::replace(txn, Some((&stored_name, &stored)), &stored_name, &row)?;
    if txn.rows.get(&key::removed_user(uid, times.origin))?.is_some() {
        txn.remove(key::removed_user(uid, times.origin));
    }
    if times.profile <= stored.times().profile {
        return Ok(());
    }
    let renewed = with_profile(&row, imported, txn.now);
    match stored_name == name {
        true => users::replace(txn, Some((name, &row)), name, &renewed),
        false => user_renames::move_user(txn, (&stored_name, &row), name, renewed),
    }
}

/// Returns `stored` with the later sign-out, state and groups.
fn merged(stored: &UserRow, imported: &UserRow, now: Timestamp) -> UserRow {
    let (own, other) = (stored.times(), imported.times());
    let mut row = stored.clone();
    let mut times = UserTimes { origin: other.origin, ..own };
    match other.disabled.cmp(&own.disabled) {
        Ordering::Greater => (row.disabled, times.disabled) = (imported.disabled, other.disabled),
        Ordering::Equal => row.disabled |= imported.disabled,
        Ordering::Less => {}
    }
    // The time of the token comes first, so that an old token which reaches one cluster late wins in neither.
    let age = |row: &UserRow| (row.statement.as_ref().map(|statement| statement.issued), row.times().groups);
    match age(imported).cmp(&age(stored)) {
        Ordering::Greater => {
            (row.principal, row.statement) = (imported.principal.clone(), imported.statement.clone());
            times.groups = other.groups;
        }
        Ordering::Equal => row.principal.groups.retain(|gid| imported.principal.groups.contains(gid)),
        Ordering::Less => {}
    }
    // Enabling a user must not revive its logins, even if its row is from a level that did not sign it out.
    if other.signed_out > stored.signed_out() || (row.disabled && !stored.disabled) {
        times.signed_out = other.signed_out.max(stored.signed_out());
        row.sign_out(now);
    }
    if times != own {
        row.times = Some(times);
    }
    row
}

fn with_profile(stored: &UserRow, imported: &UserRow, now: Timestamp) -> UserRow {
    let UserRow { source, subjects, entry, former_names, departed, .. } = imported.clone();
    let departed = departed.map(|_| stored.departed.unwrap_or(now));
    let times = Some(UserTimes { profile: imported.times().profile, ..stored.times() });
    UserRow { source, subjects, entry, former_names, departed, times, ..stored.clone() }
}

/// Returns the later S3 rights of two copies of a user.
pub(crate) fn merged_rights(
    txn: &Transaction<'_>,
    name: &str,
    stored: Option<&UserRow>,
    imported: &UserRow,
) -> Result<Option<S3Rights>, Error> {
    let changed = imported.rights.as_ref().map_or(Timestamp::EPOCH, |rights| rights.changed);
    check_history(txn, changed, None).map_err(|reason| Error::BadUser { name: name.to_owned(), reason })?;
    s3_rights::merged(stored.and_then(|row| row.rights.as_ref()), imported.rights.as_ref())
}

pub(crate) fn merge_group_rights(
    txn: &mut Transaction<'_>,
    name: &str,
    gid: u32,
    imported: Option<&S3Rights>,
) -> Outcome<()> {
    let Some(imported) = imported else { return Ok(()) };
    check_history(txn, imported.changed, None).map_err(|reason| Error::BadGroup { name: name.to_owned(), reason })?;
    let rights = s3_rights::merged(txn.rows.row(&key::group_rights(gid))?.as_ref(), Some(imported))?;
    Ok(s3_rights::store_for_group(txn, gid, rights.as_ref())?)
}

/// Adds a policy, or replaces an older one. Removals are not merged: a policy that nothing refers to has no effect.
pub(crate) fn merge_policy(txn: &mut Transaction<'_>, name: &str, imported: &NamedPolicyRow) -> Outcome<()> {
    check_history(txn, imported.changed, None)
        .map_err(|reason| Error::BadNamedPolicy { name: name.to_owned(), reason })?;
    match txn.rows.row::<NamedPolicyRow>(&key::named_policy(name))? {
        Some(stored) if stored.changed >= imported.changed => Ok(()),
        Some(_) | None => s3_rights::store_policy(txn, name, imported),
    }
}

/// Adds or renames a group. A refusal writes nothing.
pub(crate) fn merge_group(txn: &mut Transaction<'_>, name: &str, imported: &GroupRow) -> Outcome<()> {
    let invalid = |reason| Error::BadGroup { name: name.to_owned(), reason };
    let named = imported.named.unwrap_or(Timestamp::EPOCH);
    check_history(txn, named, imported.pinned_entry.as_ref()).map_err(invalid)?;
    let is_same = |(other, row): &(String, GroupRow)| {
        let has_same_entry =
            row.follows_directory() && imported.follows_directory() && row.pinned_entry == imported.pinned_entry;
        has_same_entry || row.selector(other) == imported.selector(name)
    };
    let Some((stored_name, stored)) = groups::stored_with_gid(&txn.rows, imported.gid)?.filter(is_same) else {
        let removal = txn.rows.row(&key::removed_group(imported.gid, imported.selector(name)))?;
        if matches!(removal, Some(Revocation::Group { removed, .. }) if removed >= named) {
            return Err(invalid(REMOVED.to_owned()).into());
        }
        return groups::add(txn, name, imported);
    };
    if named > stored.named.unwrap_or(Timestamp::EPOCH) {
        groups::replace(txn, Some((&stored_name, &stored)), name, imported)?;
    }
    Ok(())
}

/// Records a revocation, and removes the group that it names. Returns the name of a user that the caller must remove.
pub(crate) fn merge_revocation(txn: &mut Transaction<'_>, revocation: &Revocation) -> Outcome<Option<String>> {
    let row_key = revocations::key_of(revocation);
    match revocation {
        Revocation::Subject { subject, row } => {
            users::check_subject(subject)?;
            check_history(txn, row.changed.max(row.not_before), None)
                .map_err(|reason| Error::BadUser { name: subject.to_string(), reason })?;
            if txn.rows.row::<RevocationRow>(&row_key)?.is_none_or(|stored| stored.changed < row.changed) {
                txn.put(row_key, row);
            }
        }
        Revocation::User { uid, origin } => {
            txn.put(row_key, revocation);
            let user = account_ids::user_with_uid(&txn.rows, *uid)?;
            return Ok(user.filter(|(_, row)| row.times().origin == *origin).map(|(name, _)| name));
        }
        Revocation::Group { gid, selector, removed } => {
            check_history(txn, *removed, Some(selector))
                .map_err(|reason| Error::BadGroup { name: gid.to_string(), reason })?;
            if !matches!(txn.rows.row(&row_key)?, Some(Revocation::Group { removed: stored, .. }) if stored >= *removed)
            {
                txn.put(row_key, revocation);
            }
            let is_removed =
                |(name, row): &(String, GroupRow)| row.selector(name) == selector && row.named <= Some(*removed);
            if let Some((name, row)) = groups::stored_with_gid(&txn.rows, *gid)?.filter(is_removed) {
                groups::remove(txn, &name, &row)?;
                s3_rights::store_for_group(txn, row.gid, None)?;
            }
        }
    }
    Ok(None)
}
