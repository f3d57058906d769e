//! Decides which users see the path of an event: those who could have found it at that time by listing directories.

use types::acl::Permissions;

use crate::model::feed::{DirectoryRights, EventPlace, PathRestriction, RightsChange};
use crate::model::limits::MAX_RESTRICTIONS;
use crate::model::{InodeRow, Principal, Right};
use crate::rules::access::AccessContext;
use crate::rules::acl;

/// Read and search permission for the owner, the group and others.
const LISTABLE_BY_ALL: u32 = 0o555;

/// Adds the permissions of the next directory on a path. A directory without a row admits only the superuser.
pub(super) fn restrict(place: &mut EventPlace, directory: Option<&InodeRow>, position: Option<usize>) {
    if directory.is_some_and(|row| row.acl.is_none() && row.mode & LISTABLE_BY_ALL == LISTABLE_BY_ALL) {
        return;
    }
    let rights = directory.map(DirectoryRights::of).unwrap_or_default();
    let restrictions = &mut place.restrictions;
    // Of two directories with equal rights, the deeper one requires at least as much.
    restrictions.retain(|restriction| restriction.rights != rights);
    restrictions.push(PathRestriction { position, rights });
    if restrictions.len() > MAX_RESTRICTIONS {
        *restrictions = vec![PathRestriction { position, rights: DirectoryRights::default() }];
    }
}

/// Returns whether a caller who reads the directory at `prefix` sees a place. Above that directory, search permission suffices.
pub(crate) fn admits(place: &EventPlace, caller: AccessContext<'_>, prefix: &[u8]) -> bool {
    let Some(principal) = caller.unprivileged_principal() else { return true };
    place.restrictions.iter().all(|PathRestriction { position, rights }| {
        let is_above = position.is_none_or(|position| position < prefix.len());
        grants(rights, principal, Right::Search) && (is_above || grants(rights, principal, Right::Read))
    })
}

/// Returns whether a caller can list a directory after a change, and could not before.
pub(crate) fn newly_admits(RightsChange { before, after }: &RightsChange, caller: AccessContext<'_>) -> bool {
    let Some(principal) = caller.unprivileged_principal() else { return false };
    let can_list = |rights| grants(rights, principal, Right::Search) && grants(rights, principal, Right::Read);
    can_list(after) && !can_list(before)
}

fn grants(DirectoryRights { uid, gid, mode, acl }: &DirectoryRights, principal: &Principal, right: Right) -> bool {
    acl::rights_grant(principal, (*uid, *gid), *mode, acl.as_deref(), Permissions::of_bits(right.bit()))
}
