//! Validation of the access keys with which S3 clients sign requests.
use types::limits::{MAX_SEALED_SECRET, MAX_USER_GROUPS};

use crate::model::limits::MAX_ACTS_FOR;
use crate::model::{AccessKeyRow, Error};
use crate::rules::access::AccessContext;

/// The allowed length of an id, in bytes. AWS uses 16 to 128, but imported ids can be shorter.
const ID_LENGTH: std::ops::RangeInclusive<usize> = 3..=128;

pub(crate) fn check(id: &str, row: &AccessKeyRow) -> Result<(), Error> {
    let has_valid_bytes = id.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-' | b'.'));
    if !has_valid_bytes || !ID_LENGTH.contains(&id.len()) || row.sealed.len() > MAX_SEALED_SECRET {
        return Err(Error::BadAccessKey { id: id.chars().take(*ID_LENGTH.end()).collect() });
    }
    let acts_for = row.key_pair.as_ref().map_or(&[][..], |pair| &pair.acts_for);
    if acts_for.len() > MAX_ACTS_FOR || acts_for.iter().any(|range| range.first > range.last) {
        return Err(Error::BadActsFor { limit: MAX_ACTS_FOR as u32 });
    }
    if row.principal.groups.len() > MAX_USER_GROUPS {
        return Err(Error::BadAccessKey { id: id.to_owned() });
    }
    Ok(())
}

/// Fails unless the caller is a superuser. This also applies to reading, because a sealed secret and its sealing key
/// suffice to impersonate the user.
pub(crate) fn check_rights(caller: AccessContext<'_>, id: &str) -> Result<(), Error> {
    caller.check_superuser(|| format!("access key {id}"))
}
