//! Users of the cluster: names for principals, which access keys follow.
//!
//! 1. Names and uids of users are unique.
//! 2. Each access key of a user has an index row (`v`). The user exists as long as it has a key.
//! 3. A lookup of such a key returns the current principal of the user, and whether the user is disabled.
//! 4. From level 4, the uid and each subject of a user have an index row. A subject belongs to one user.

use types::{ClusterLevel, Timestamp};

use crate::model::key::PolicyHolder;
use crate::model::limits::{
    MAX_FORMER_NAMES, MAX_TEXT, MAX_UNINDEXED_USERS, MAX_USER_GROUPS, MAX_USER_SUBJECTS, MAX_USERS,
};
use crate::model::sign_on::{LIFECYCLE_SINCE, Subject};
use crate::model::{Error, Outcome, QueryError, Rows, UserRow, View, ViewError, codec, key};
use crate::rules::transaction::Transaction;
use crate::rules::{account_counters, account_ids, s3_rights, user_names};

/// Fails if a part of a subject is empty, is too long, or contains control characters.
pub(crate) fn check_subject(subject: &Subject) -> Result<(), Error> {
    let is_valid = |text: &str, limit| (1..=limit).contains(&text.len()) && !text.contains(char::is_control);
    if is_valid(&subject.provider, types::names::MAX_USER) && is_valid(&subject.id, MAX_TEXT) {
        Ok(())
    } else {
        Err(Error::BadSubject)
    }
}

/// Adds or replaces a user, and updates its times and the indexes. A refusal writes nothing.
pub(crate) fn store(txn: &mut Transaction<'_>, name: &str, row: &UserRow) -> Outcome<()> {
    let previous: Option<UserRow> = txn.rows.row(&key::user(name))?;
    let mut row = row.clone();
    stamp(txn, previous.as_ref(), &mut row);
    replace(txn, previous.as_ref().map(|previous| (name, previous)), name, &row)
}

/// Records the time of the command for each part in which `row` differs from the stored one.
pub(crate) fn stamp(txn: &Transaction<'_>, previous: Option<&UserRow>, row: &mut UserRow) {
    let Some(previous) = previous.filter(|_| txn.level() >= LIFECYCLE_SINCE) else { return };
    let profile = |row: &UserRow| {
        (row.former_names.clone(), row.source.clone(), row.subjects.clone(), row.departed, row.entry.clone())
    };
    let mut times = previous.times();
    let parts = [
        (&mut times.profile, profile(previous) != profile(row)),
        (&mut times.disabled, previous.disabled != row.disabled),
        (&mut times.groups, previous.principal != row.principal),
    ];
    for (time, _) in parts.into_iter().filter(|(_, has_changed)| *has_changed) {
        // The stored time may come from a cluster whose clock is ahead.
        *time = txn.now.max(Timestamp::from_nanos(time.nanos().saturating_add(1)));
    }
    if row.not_before != previous.not_before {
        times.signed_out = times.signed_out.max(row.not_before);
    }
    if times != previous.times() {
        row.times = Some(times);
    }
}

/// Stores a row as it is, in place of the previous one, which may have another name. A refusal writes nothing.
pub(crate) fn replace(
    txn: &mut Transaction<'_>,
    previous: Option<(&str, &UserRow)>,
    name: &str,
    row: &UserRow,
) -> Outcome<()> {
    if previous == Some((name, row)) {
        return Ok(());
    }
    let is_indexed = txn.level() >= ClusterLevel::SIGN_ON;
    let stored_name = previous.map(|(name, _)| name);
    check(&txn.rows, name, row, stored_name, is_indexed)?;
    check_reservations(&txn.rows, name, row, stored_name)?;
    if let Some((name, previous)) = previous {
        remove(txn, name, previous)?;
    }
    txn.put(key::user(name), row);
    if is_indexed {
        index(txn, name, row)?;
    }
    Ok(())
}

/// Removes a user that has no access keys, and its index rows.
pub(crate) fn remove(txn: &mut Transaction<'_>, name: &str, row: &UserRow) -> Result<(), ViewError> {
    txn.remove(key::user(name));
    if txn.level() < ClusterLevel::SIGN_ON {
        return Ok(());
    }
    txn.remove(key::uid(row.principal.uid));
    s3_rights::unindex(txn, PolicyHolder::User(row.principal.uid), row.rights.as_ref());
    row.subjects().iter().for_each(|subject| txn.remove(key::subject(subject)));
    row.former_names().iter().for_each(|former| txn.remove(key::former_name(former)));
    account_counters::update_counters(txn, |counters| counters.users = counters.users.saturating_sub(1))
}

/// Indexes the users of a cluster that has just reached level 4.
pub(crate) fn index_all(txn: &mut Transaction<'_>) -> Result<(), ViewError> {
    page(&txn.rows, "", MAX_UNINDEXED_USERS)?.iter().try_for_each(|(name, row)| index(txn, name, row))
}

pub(crate) fn index_if_missing(txn: &mut Transaction<'_>, name: &str, row: &UserRow) -> Result<(), ViewError> {
    if txn.rows.get(&key::uid(row.principal.uid))?.is_none() { index(txn, name, row) } else { Ok(()) }
}

fn index(txn: &mut Transaction<'_>, name: &str, row: &UserRow) -> Result<(), ViewError> {
    txn.put(key::uid(row.principal.uid), &name);
    s3_rights::index(txn, PolicyHolder::User(row.principal.uid), row.rights.as_ref());
    row.subjects().iter().for_each(|subject| txn.put(key::subject(subject), &name));
    row.former_names().iter().for_each(|former| txn.put(key::former_name(former), &name));
    if let Some(entry) = row.entry.as_ref().filter(|entry| entry.is_pinned) {
        account_ids::pin(txn, &entry.id, row.principal.uid);
    }
    account_counters::update_counters(txn, |counters| counters.users += 1)
}

/// Fails if storing the user would exceed a limit, or duplicate the uid or a subject of another user.
fn check(view: &dyn View, name: &str, row: &UserRow, stored_name: Option<&str>, is_indexed: bool) -> Outcome<()> {
    let invalid = |reason| Err(Error::BadUser { name: name.to_owned(), reason }.into());
    if row.principal.groups.len() > MAX_USER_GROUPS {
        return invalid(format!("a user is in at most {MAX_USER_GROUPS} groups"));
    }
    let uid = row.principal.uid;
    if uid == 0 && row.is_s3_only() {
        return invalid("uid 0 cannot be limited to S3".to_owned());
    }
    let (count, limit, uid_holder) = if is_indexed {
        (account_counters::counters(view)?.users as usize, MAX_USERS, view.row::<String>(&key::uid(uid))?)
    } else {
        let users = page(view, "", MAX_UNINDEXED_USERS)?;
        let count = users.len();
        (count, MAX_UNINDEXED_USERS, users.into_iter().find(|(_, row)| row.principal.uid == uid).map(|(name, _)| name))
    };
    if stored_name.is_none() && count >= limit {
        return Err(Error::TooManyUsers { limit: limit as u32 }.into());
    }
    if let Some(other) = uid_holder.filter(|other| Some(other.as_str()) != stored_name) {
        return invalid(format!("uid {uid} is that of {other}"));
    }
    let subjects = row.subjects();
    if subjects.len() > MAX_USER_SUBJECTS {
        return invalid(format!("a user has at most {MAX_USER_SUBJECTS} subjects"));
    }
    for (position, subject) in subjects.iter().enumerate() {
        check_subject(subject)?;
        if subjects[..position].contains(subject) {
            return invalid(format!("the subject {subject} is listed twice"));
        }
        if let Some(other) =
            view.row::<String>(&key::subject(subject))?.filter(|other| Some(other.as_str()) != stored_name)
        {
            return invalid(format!("the subject {subject} signs in as {other}"));
        }
    }
    Ok(())
}

/// Fails if the name or a former name of a user belongs to another.
fn check_reservations(view: &dyn View, name: &str, row: &UserRow, stored_name: Option<&str>) -> Outcome<()> {
    let invalid = |reason| Err(Error::BadUser { name: stored_name.unwrap_or(name).to_owned(), reason }.into());
    let formers = row.former_names();
    if formers.len() > MAX_FORMER_NAMES {
        return invalid(format!("a user has at most {MAX_FORMER_NAMES} former names; use ashlar admin user release"));
    }
    for (position, wanted) in formers.iter().map(String::as_str).chain([name]).enumerate() {
        if formers[..position].iter().any(|former| former == wanted) {
            return invalid(format!("the name {wanted} is listed twice"));
        }
        match user_names::holder(view, wanted)?.filter(|(other, _)| Some(other.as_str()) != stored_name) {
            Some((other, _)) if other == wanted => return invalid(format!("another user has the name {wanted}")),
            Some((other, _)) => {
                return invalid(format!(
                    "{wanted} is a former name of {other}; if another person is to have it, use ashlar admin user release"
                ));
            }
            None => {}
        }
    }
    Ok(())
}

/// Returns the user that a subject signs in as.
pub(crate) fn of_subject(view: &dyn View, subject: &Subject) -> Result<Option<(String, UserRow)>, ViewError> {
    let Some(name) = view.row::<String>(&key::subject(subject))? else { return Ok(None) };
    let row = view.require(&key::user(&name))?;
    Ok(Some((name, row)))
}

/// Returns a user that is to be imported, if it exists. Fails if the name is invalid, or if the user has another uid.
pub(crate) fn find_with_uid(txn: &Transaction<'_>, name: &str, uid: u32) -> Outcome<Option<UserRow>> {
    user_names::check(name, txn.level())?;
    match txn.rows.row::<UserRow>(&key::user(name))? {
        Some(row) if row.principal.uid != uid => {
            let reason = format!("it has uid {} in the cluster, not {uid}", row.principal.uid);
            Err(Error::BadUser { name: name.to_owned(), reason }.into())
        }
        row => Ok(row),
    }
}

pub(crate) fn page(view: &dyn View, after: &str, limit: usize) -> Result<Vec<(String, UserRow)>, ViewError> {
    let mut range = key::users();
    if !after.is_empty() {
        range = range.after(key::user(after));
    }
    let rows = view.page(&range, limit)?;
    rows.into_iter().map(|(key, value)| Ok((key::text_of(&key)?, codec::decode(&key, &value)?))).collect()
}

/// Returns a user. Fails with `NotFound` if it does not exist.
pub(crate) fn require(view: &dyn View, name: &str) -> Result<UserRow, QueryError> {
    let row = view.row(&key::user(name))?;
    Ok(row.ok_or_else(|| Error::NotFound { place: format!("user {name}") })?)
}
