//! Validation of the access keys with which S3 clients sign requests.
use types::limits::{MAX_SEALED_SECRET, MAX_USER_GROUPS};
use types::{ClusterLevel, names};

use crate::model::limits::{MAX_ACTS_FOR, MAX_POLICY_DOCUMENT};
use crate::model::{AccessKeyRow, Error};
use crate::rules::access::AccessContext;

pub(crate) fn check(id: &str, row: &AccessKeyRow, level: ClusterLevel) -> Result<(), Error> {
    if names::check_access_key(id, level).is_err() || row.sealed.len() > MAX_SEALED_SECRET {
        return Err(Error::BadAccessKey { id: id.chars().take(names::MAX_LABEL).collect() });
    }
    let acts_for = row.key_pair.as_ref().map_or(&[][..], |pair| &pair.acts_for);
    if acts_for.len() > MAX_ACTS_FOR || acts_for.iter().any(|range| range.first > range.last) {
        return Err(Error::BadActsFor { limit: MAX_ACTS_FOR as u32 });
    }
    if row.principal.groups.len() > MAX_USER_GROUPS {
        return Err(Error::BadAccessKey { id: id.to_owned() });
    }
    let invalid = |reason| Err(Error::BadKeyOptions { id: id.to_owned(), reason });
    if row.key_pair.is_some() && (row.policy.is_some() || row.suspended.is_some()) {
        return invalid("a key with a key pair can neither have a policy nor be disabled".to_owned());
    }
    if row.policy.as_ref().is_some_and(|policy| !(1..=MAX_POLICY_DOCUMENT).contains(&policy.len())) {
        return invalid(format!("a policy has 1 to {MAX_POLICY_DOCUMENT} bytes"));
    }
    Ok(())
}

/// Fails unless the caller is a superuser. This also applies to reading, because a sealed secret and its sealing key
/// suffice to impersonate the user.
pub(crate) fn check_rights(caller: AccessContext<'_>, id: &str) -> Result<(), Error> {
    caller.check_superuser(|| format!("access key {id}"))
}
