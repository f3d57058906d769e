//! Permissions by mode or access control list, and what new objects inherit. As on Linux, see acl(5).
//!
//! 1. A list that is equivalent to a mode is not stored. If a list is stored, the mode mirrors it.
//! 2. The first matching class decides: the owner, a named user, the groups, others. One group entry must grant all
//!    requested permissions. The mask limits all entries except the entries of the owner and others.
//! 3. A new inode in a directory with a default list inherits that list, limited by the requested mode but not by the
//!    umask. A new directory also inherits it as its default list.

use types::acl::{Acl, Permissions};

use crate::model::{InodeBody, InodeRow, Principal};

/// Read, write and execute of owner, group and others.
pub(crate) const PERMISSIONS: u32 = 0o777;

/// Returns whether the inode grants the principal all requested permissions (invariant 2).
pub(crate) fn grants(principal: &Principal, row: &InodeRow, requested: Permissions) -> bool {
    rights_grant(principal, (row.uid, row.gid), row.mode, row.acl.as_deref(), requested)
}

/// Like [`grants`], for the owner, group, mode and list that an inode has or had.
pub(crate) fn rights_grant(
    principal: &Principal,
    (uid, gid): (u32, u32),
    mode: u32,
    acl: Option<&Acl>,
    requested: Permissions,
) -> bool {
    let Some(acl) = acl else {
        // Only the owner bits apply to the owner, even if other bits grant more.
        let shift = match principal.uid == uid {
            true => 6,
            false if principal.is_in(gid) => 3,
            false => 0,
        };
        return Permissions::of_bits(mode >> shift).contain(requested);
    };
    if principal.uid == uid {
        return acl.owner().contain(requested);
    }
    let mask = acl.mask().unwrap_or(Permissions::ALL);
    if let Ok(index) = acl.users().binary_search_by_key(&principal.uid, |user| user.id) {
        return acl.users()[index].permissions.and(mask).contain(requested);
    }
    let owning_group = principal.is_in(gid).then(|| acl.group());
    let named_groups = acl.groups().iter().filter(|group| principal.is_in(group.id)).map(|group| group.permissions);
    let mut groups = owning_group.into_iter().chain(named_groups).peekable();
    match groups.peek() {
        Some(_) => groups.any(|permissions| permissions.and(mask).contain(requested)),
        None => acl.others().contain(requested),
    }
}

/// Applies the default list of the parent directory to a new inode (invariant 3).
pub(crate) fn inherit(parent: &InodeRow, row: &mut InodeRow) {
    let withheld = row.withheld.take().unwrap_or(0);
    let Some(default) = &parent.default_acl else { return };
    match row.body {
        InodeBody::Symlink(_) => return,
        InodeBody::Directory => row.default_acl = Some(default.clone()),
        InodeBody::File(_) | InodeBody::Special(_) => {}
    }
    let acl = default.limited_to(row.mode | withheld);
    row.mode = row.mode & !PERMISSIONS | acl.mode();
    row.acl = extended(acl);
}

/// Returns the list to store, or `None` if it is equivalent to a mode (invariant 1).
pub(crate) fn extended(acl: Acl) -> Option<Box<Acl>> {
    acl.is_extended().then(|| Box::new(acl))
}

#[cfg(test)]
mod tests;
