//! Looks up named policies, and those that apply to a principal.

use std::collections::BTreeSet;

use crate::model::limits::MAX_EFFECTIVE_POLICIES;
use crate::model::s3_rights::{EffectiveRights, NamedPolicyRow, S3Rights};
use crate::model::{Error, Principal, QueryError, Rows, View, ViewError, codec, key};
use crate::rules::access::AccessContext;
use crate::rules::account_ids;

/// The number of policies in a page, whose documents then fit into one reply.
const POLICIES_PER_PAGE: usize = 32;

/// Returns the next policies after a name, sorted by name. Requires the superuser.
pub fn named_policies(
    view: &dyn View,
    caller: AccessContext<'_>,
    after: &str,
) -> Result<Vec<(String, NamedPolicyRow)>, QueryError> {
    caller.check_superuser(|| "the policies".to_owned())?;
    let rows = view.page(&key::named_policies().after(key::named_policy(after)), POLICIES_PER_PAGE)?;
    let decode = |(key, value): (Vec<u8>, Vec<u8>)| Ok((key::text_of(&key[1..])?, codec::decode(&key, &value)?));
    Ok(rows.into_iter().map(decode).collect::<Result<_, ViewError>>()?)
}

pub fn group_rights(view: &dyn View, gid: u32) -> Result<Option<S3Rights>, ViewError> {
    view.row(&key::group_rights(gid))
}

/// Returns whether a gateway must know more than the ids of a principal to authorize its requests.
pub fn has_s3_rights(view: &dyn View, principal: &Principal) -> Result<bool, ViewError> {
    attached(view, principal).map(|(names, s3_only)| s3_only || !names.is_empty())
}

/// Returns the policies of the user with a principal's uid, and of the principal's groups. Requires the superuser.
pub fn effective_rights(
    view: &dyn View,
    caller: AccessContext<'_>,
    principal: &Principal,
) -> Result<EffectiveRights, QueryError> {
    caller.check_superuser(|| "the policies".to_owned())?;
    let (names, s3_only) = attached(view, principal)?;
    let mut rights = EffectiveRights { policies: Vec::new(), s3_only };
    let mut size = 0;
    for name in names {
        let row: Option<NamedPolicyRow> = view.row(&key::named_policy(&name))?;
        let document = row.map(|row| row.document).unwrap_or_default();
        size += name.len() + document.len();
        if size > MAX_EFFECTIVE_POLICIES {
            return Err(Error::TooManyRights { uid: principal.uid, limit: MAX_EFFECTIVE_POLICIES as u32 }.into());
        }
        rights.policies.push((name, document));
    }
    Ok(rights)
}

fn attached(view: &dyn View, principal: &Principal) -> Result<(BTreeSet<String>, bool), ViewError> {
    let own = account_ids::user_with_uid(view, principal.uid)?.and_then(|(_, row)| row.rights);
    let s3_only = own.as_ref().is_some_and(|rights| rights.s3_only);
    let mut names: BTreeSet<String> = own.into_iter().flat_map(|rights| rights.policies).collect();
    // In most clusters no group has a policy, and this spares a read for each group.
    if !view.page(&key::all_group_rights(), 1)?.is_empty() {
        for gid in principal.groups.iter().chain([&principal.gid]) {
            names.extend(group_rights(view, *gid)?.into_iter().flat_map(|rights| rights.policies));
        }
    }
    Ok((names, s3_only))
}
