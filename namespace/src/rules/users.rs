//! Users of the cluster: names for principals, which access keys follow.
//!
//! 1. Names and uids of users are unique.
//! 2. Each access key of a user has an index row (`v`). The user exists as long as it has a key.
//! 3. A lookup of such a key returns the current principal of the user, and whether the user is disabled.

use crate::model::limits::{MAX_USER_GROUPS, MAX_USERS};
use crate::model::{Error, Outcome, QueryError, Rows, UserRow, View, ViewError, codec, key};

/// The maximum length of a user name, in bytes.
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

/// Fails if storing the user would exceed a limit or duplicate another user's uid.
pub(crate) fn check(view: &impl View, name: &str, row: &UserRow) -> Outcome<()> {
    let invalid = |reason| Error::BadUser { name: name.to_owned(), reason };
    if row.principal.groups.len() > MAX_USER_GROUPS {
        return Err(invalid(format!("a user is in at most {MAX_USER_GROUPS} groups")).into());
    }
    let users = all_users(view)?;
    if users.len() >= MAX_USERS && users.iter().all(|(other, _)| other != name) {
        return Err(Error::TooManyUsers { limit: MAX_USERS as u32 }.into());
    }
    let uid = row.principal.uid;
    match users.into_iter().find(|(other, row)| other != name && row.principal.uid == uid) {
        Some((other, _)) => Err(invalid(format!("uid {uid} is that of {other}")).into()),
        None => Ok(()),
    }
}

fn all_users(view: &impl View) -> Result<Vec<(String, UserRow)>, ViewError> {
    page(view, "", MAX_USERS)
}

pub(crate) fn page(view: &impl View, after: &str, limit: usize) -> Result<Vec<(String, UserRow)>, ViewError> {
    let mut range = key::users();
    if !after.is_empty() {
        range = range.after(key::user(after));
    }
    let rows = view.page(&range, limit)?;
    rows.into_iter().map(|(key, value)| Ok((key::text_of(&key)?, codec::decode(&key, &value)?))).collect()
}

/// Returns a user. Fails with `NotFound` if it does not exist.
pub(crate) fn require(view: &impl View, name: &str) -> Result<UserRow, QueryError> {
    let row = view.row(&key::user(name))?;
    Ok(row.ok_or_else(|| Error::NotFound { place: format!("user {name}") })?)
}
