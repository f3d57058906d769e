//! Users of the cluster: names for principals, which access keys follow.
//!
//! 1. Names and uids of users are unique.
//! 2. Each access key of a user has an index row (`v`). The user exists as long as it has a key.
//! 3. A lookup of such a key returns the current principal of the user, and whether the user is disabled.
//! 4. From level 4, the uid and each subject of a user have an index row. A subject belongs to one user.

use types::ClusterLevel;

use crate::model::limits::{MAX_TEXT, MAX_UNINDEXED_USERS, MAX_USER_GROUPS, MAX_USER_SUBJECTS, MAX_USERS};
use crate::model::sign_on::Subject;
use crate::model::{Error, Outcome, QueryError, Rows, UserRow, View, ViewError, codec, key};
use crate::rules::account_ids;
use crate::rules::transaction::Transaction;

/// The maximum length of the name of a user or a provider, in bytes.
const MAX_NAME: usize = 64;

/// Fails if a name could be mistaken for a number, is too long, or contains special characters.
pub(crate) fn check_name(name: &str) -> Result<(), Error> {
    let has_valid_start = name.bytes().next().is_some_and(|first| first.is_ascii_alphabetic() || first == b'_');
    let has_valid_bytes = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-' | b'.'));
    if has_valid_start && has_valid_bytes && name.len() <= MAX_NAME {
        return Ok(());
    }
    let reason = format!("choose up to {MAX_NAME} letters, digits and _ - . that begin with a letter or _");
    Err(Error::BadUser { name: name.chars().take(MAX_NAME).collect(), reason })
}

/// Fails if a part of a subject is empty, is too long, or contains control characters.
pub(crate) fn check_subject(subject: &Subject) -> Result<(), Error> {
    let is_valid = |text: &str, limit| (1..=limit).contains(&text.len()) && !text.contains(char::is_control);
    if is_valid(&subject.provider, MAX_NAME) && is_valid(&subject.id, MAX_TEXT) {
        Ok(())
    } else {
        Err(Error::BadSubject)
    }
}

/// Adds or replaces a user, and updates the indexes. A refusal writes nothing.
pub(crate) fn store(txn: &mut Transaction<'_>, name: &str, row: &UserRow) -> Outcome<()> {
    let previous: Option<UserRow> = txn.rows.row(&key::user(name))?;
    if previous.as_ref() == Some(row) {
        return Ok(());
    }
    let is_indexed = txn.level() >= ClusterLevel::SIGN_ON;
    check(&txn.rows, name, row, previous.is_none(), is_indexed)?;
    if let Some(previous) = &previous {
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
    row.subjects().iter().for_each(|subject| txn.remove(key::subject(subject)));
    account_ids::update_counters(txn, |counters| counters.users = counters.users.saturating_sub(1))
}

/// Indexes the users of a cluster that has just reached level 4.
pub(crate) fn index_all(txn: &mut Transaction<'_>) -> Result<(), ViewError> {
    page(&txn.rows, "", MAX_UNINDEXED_USERS)?.iter().try_for_each(|(name, row)| index(txn, name, row))
}

fn index(txn: &mut Transaction<'_>, name: &str, row: &UserRow) -> Result<(), ViewError> {
    txn.put(key::uid(row.principal.uid), &name);
    row.subjects().iter().for_each(|subject| txn.put(key::subject(subject), &name));
    account_ids::update_counters(txn, |counters| counters.users += 1)
}

/// Fails if storing the user would exceed a limit, or duplicate the uid or a subject of another user.
fn check(view: &dyn View, name: &str, row: &UserRow, is_new: bool, is_indexed: bool) -> Outcome<()> {
    let invalid = |reason| Err(Error::BadUser { name: name.to_owned(), reason }.into());
    if row.principal.groups.len() > MAX_USER_GROUPS {
        return invalid(format!("a user is in at most {MAX_USER_GROUPS} groups"));
    }
    let uid = row.principal.uid;
    let (count, limit, uid_holder) = if is_indexed {
        (account_ids::counters(view)?.users as usize, MAX_USERS, view.row::<String>(&key::uid(uid))?)
    } else {
        let users = page(view, "", MAX_UNINDEXED_USERS)?;
        let count = users.len();
        (count, MAX_UNINDEXED_USERS, users.into_iter().find(|(_, row)| row.principal.uid == uid).map(|(name, _)| name))
    };
    if is_new && count >= limit {
        return Err(Error::TooManyUsers { limit: limit as u32 }.into());
    }
    if let Some(other) = uid_holder.filter(|other| other != name) {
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
        if let Some(other) = view.row::<String>(&key::subject(subject))?.filter(|other| other != name) {
            return invalid(format!("the subject {subject} signs in as {other}"));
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
pub(crate) fn find_with_uid(view: &dyn View, name: &str, uid: u32) -> Outcome<Option<UserRow>> {
    check_name(name)?;
    match view.row::<UserRow>(&key::user(name))? {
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
