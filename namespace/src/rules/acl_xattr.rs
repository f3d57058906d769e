//! Access control lists as extended attributes, which is how clients read and set them.

use types::acl::{ACCESS_ACL, Acl, DEFAULT_ACL};

use crate::model::{Error, InodeBody, InodeRow, XattrMode, path};
use crate::rules::access::AccessContext;
use crate::rules::acl::{self, PERMISSIONS};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AclKind {
    Access,
    Default,
}

impl AclKind {
    /// Returns the kind of list that an attribute name refers to, if any.
    pub(crate) fn from_name(name: &[u8]) -> Option<Self> {
        match name {
            ACCESS_ACL => Some(Self::Access),
            DEFAULT_ACL => Some(Self::Default),
            _ => None,
        }
    }

    const fn name(self) -> &'static [u8] {
        match self {
            Self::Access => ACCESS_ACL,
            Self::Default => DEFAULT_ACL,
        }
    }

    fn in_row(self, row: &InodeRow) -> Option<&Acl> {
        match self {
            Self::Access => row.acl.as_deref(),
            Self::Default => row.default_acl.as_deref(),
        }
    }
}

/// Returns the attribute names of the lists that the inode has.
pub(crate) fn names(row: &InodeRow) -> impl Iterator<Item = Vec<u8>> {
    let kinds = [AclKind::Access, AclKind::Default].into_iter();
    kinds.filter(|kind| kind.in_row(row).is_some()).map(|kind| kind.name().to_vec())
}

/// Returns a list as an attribute value. This needs no permission on the inode itself.
pub(crate) fn get(row: &InodeRow, kind: AclKind, place: impl Fn() -> String) -> Result<Vec<u8>, Error> {
    if matches!(row.body, InodeBody::Symlink(_)) {
        return Err(Error::AclOfSymlink { place: place() });
    }
    kind.in_row(row)
        .map(Acl::to_xattr)
        .ok_or_else(|| Error::NoXattr { place: place(), name: path::show_xattr_name(kind.name()) })
}

/// Checks the precondition `mode` against the presence of the list, as for other attributes.
pub(crate) fn check_presence(
    row: &InodeRow,
    kind: AclKind,
    mode: XattrMode,
    place: impl Fn() -> String,
) -> Result<(), Error> {
    let name = || path::show_xattr_name(kind.name());
    match (kind.in_row(row), mode) {
        (Some(_), XattrMode::Create) => Err(Error::XattrExists { place: place(), name: name() }),
        (None, XattrMode::Replace) => Err(Error::NoXattr { place: place(), name: name() }),
        (Some(_) | None, _) => Ok(()),
    }
}

/// Sets a list from an attribute value, or removes it if the value has no entries. Only the owner may do so. An access
/// list also updates the mode, and clears setgid if the caller could not set it.
pub(crate) fn set(
    caller: AccessContext<'_>,
    row: &mut InodeRow,
    kind: AclKind,
    value: &[u8],
    place: impl Fn() -> String,
) -> Result<(), Error> {
    let acl = Acl::of_xattr(value).map_err(|reason| Error::BadAcl { place: place(), reason: reason.to_string() })?;
    let Some(acl) = acl else { return remove(caller, row, kind, place) };
    if matches!(row.body, InodeBody::Symlink(_)) {
        return Err(Error::AclOfSymlink { place: place() });
    }
    if kind == AclKind::Default && row.body != InodeBody::Directory {
        return Err(Error::DefaultAclOfFile { place: place() });
    }
    caller.check_owner(row, &place)?;
    match kind {
        AclKind::Default => row.default_acl = Some(Box::new(acl)),
        AclKind::Access => {
            row.mode = caller.permitted_mode(row.mode & !PERMISSIONS | acl.mode(), row.gid);
            row.withheld = None;
            row.acl = acl::extended(acl);
        }
    }
    Ok(())
}

/// Removes a list if it exists. The mode is unchanged.
pub(crate) fn remove(
    caller: AccessContext<'_>,
    row: &mut InodeRow,
    kind: AclKind,
    place: impl Fn() -> String,
) -> Result<(), Error> {
    if matches!(row.body, InodeBody::Symlink(_)) {
        return Err(Error::AclOfSymlink { place: place() });
    }
    if kind == AclKind::Default && row.body != InodeBody::Directory {
        return Ok(());
    }
    caller.check_owner(row, &place)?;
    match kind {
        AclKind::Default => row.default_acl = None,
        AclKind::Access => row.acl = None,
    }
    Ok(())
}
