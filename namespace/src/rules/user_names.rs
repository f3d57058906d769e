//! The names of users: which are valid, and which user holds one.

use types::ClusterLevel;
use types::names::{self, MAX_USER};

use crate::model::{Error, Rows, UserRow, View, ViewError, key};

pub(crate) fn check(name: &str, level: ClusterLevel) -> Result<(), Error> {
    let refusal = |rule: &str| Error::BadUser { name: name.chars().take(MAX_USER).collect(), reason: rule.to_owned() };
    names::check_user(name, level).map_err(refusal)
}

/// Returns the current name of the user that reserves a former one.
pub(crate) fn reserved_by(view: &dyn View, name: &str) -> Result<Option<String>, ViewError> {
    view.row(&key::former_name(name))
}

/// Returns the user that has a name or reserves it, with its current name.
pub(crate) fn holder(view: &dyn View, name: &str) -> Result<Option<(String, UserRow)>, ViewError> {
    if let Some(row) = view.row(&key::user(name))? {
        return Ok(Some((name.to_owned(), row)));
    }
    let Some(current) = reserved_by(view, name)? else { return Ok(None) };
    let row = view.require(&key::user(&current))?;
    Ok(Some((current, row)))
}
