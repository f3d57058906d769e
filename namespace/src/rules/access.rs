//! Permission checks by mode bits or access control list (module `acl`), as on Linux.
//!
//! 1. A request without a principal comes from the system. The system, uid 0 and the members of the supergroup are
//!    superusers.
//! 2. The caller needs search permission on every ancestor of an inode, even if it is addressed by number, so guessing
//!    a number grants nothing. The exception is a caller whose path a kernel has checked.
//! 3. The access granted when a file is opened for writing lasts as long as the lease.

use encryption::SecretSource;
use types::InodeId;
use types::acl::Permissions;

use crate::model::limits::MAX_CHECKED;
use crate::model::{
    AncestryProperty, AttrChange, DirectoryRow, Error, HdfsConventions, InodeBody, InodeRow, Outcome, OwnerAndMode,
    Principal, Right, Rows, View, ViewError, holds_for_ancestry, key,
};
use crate::rules::acl;

pub(crate) const SETUID: u32 = 0o4000;
pub(crate) const SETGID: u32 = 0o2000;
pub(crate) const STICKY: u32 = 0o1000;
/// The execute bits of owner, group and others.
const EXECUTE: u32 = 0o111;
const GROUP_EXECUTE: u32 = 0o010;

/// The principal of a request, with the supergroup that its permissions depend on.
#[derive(Debug, Clone, Copy)]
pub struct AccessContext<'a> {
    principal: Option<&'a Principal>,
    supergroup: Option<u32>,
    /// The deviations from POSIX that a gateway has requested for its client.
    pub(crate) conventions: Option<HdfsConventions>,
    /// The unwrapped keys of this member. They are absent in `apply`, and for a client that does not support encryption.
    pub(crate) secrets: Option<&'a dyn SecretSource>,
}

/// Builds a caller for a cluster without a supergroup.
#[cfg(test)]
impl<'a> From<Option<&'a Principal>> for AccessContext<'a> {
    fn from(principal: Option<&'a Principal>) -> Self {
        Self::new(principal, None)
    }
}

impl<'a> AccessContext<'a> {
    /// The system, which is a superuser.
    pub const SYSTEM: Self = Self::new(None, None);

    pub(crate) const fn new(principal: Option<&'a Principal>, supergroup: Option<u32>) -> Self {
        Self { principal, supergroup, conventions: None, secrets: None }
    }

    /// Returns the caller of a query, with the supergroup read from the state.
    pub fn of_query(view: &dyn View, principal: Option<&'a Principal>) -> Result<Self, ViewError> {
        let supergroup = match principal {
            Some(principal) if principal.uid != 0 => view.system()?.and_then(|system| system.supergroup),
            Some(_) | None => None,
        };
        Ok(Self::new(principal, supergroup))
    }

    /// Lets the caller use encrypted content.
    #[must_use]
    pub const fn with_secrets(self, secrets: &'a dyn SecretSource) -> Self {
        Self { secrets: Some(secrets), ..self }
    }

    /// Returns whether the caller handles files as they are stored, as the system does.
    pub(crate) fn is_verbatim(self) -> bool {
        self.principal.is_none_or(|principal| principal.verbatim.is_some())
    }

    /// Returns the principal whose permissions must be checked, or `None` for a superuser.
    pub(crate) fn unprivileged_principal(self) -> Option<&'a Principal> {
        let is_super =
            |principal: &Principal| principal.uid == 0 || self.supergroup.is_some_and(|group| principal.is_in(group));
        self.principal.filter(|principal| !is_super(principal))
    }

    /// Returns the caller's uid, which is 0 for the system.
    pub fn uid(self) -> u32 {
        self.principal.map_or(0, |principal| principal.uid)
    }

    /// Fails unless `row` grants `right`. `place` supplies the path for the error.
    pub(crate) fn check(self, row: &InodeRow, right: Right, place: impl FnOnce() -> String) -> Result<(), Error> {
        self.check_all(row, right.bit(), place)
    }

    /// Fails unless `row` grants all permissions in `mask`. In an access control list, a single entry must grant them
    /// all.
    pub(crate) fn check_all(self, row: &InodeRow, mask: u32, place: impl FnOnce() -> String) -> Result<(), Error> {
        let Some(principal) = self.unprivileged_principal() else { return Ok(()) };
        if acl::grants(principal, row, Permissions::of_bits(mask)) {
            return Ok(());
        }
        let requested_rights = || Right::ALL.into_iter().filter(|right| mask & right.bit() != 0);
        let is_denied = |right: &Right| !acl::grants(principal, row, Permissions::of_bits(right.bit()));
        let right = requested_rights()
            .find(is_denied)
            .or_else(|| requested_rights().next())
            .expect("a denied mask is not empty");
        Err(Error::AccessDenied { place: place(), uid: principal.uid, right })
    }

    /// Checks `mask` like access(2). Even the superuser cannot execute a file that has no execute bit.
    pub(crate) fn check_access(self, row: &InodeRow, mask: u32, place: impl Fn() -> String) -> Result<(), Error> {
        self.check_all(row, mask, &place)?;
        let is_executable = row.body == InodeBody::Directory || row.mode & EXECUTE != 0;
        if mask & Right::Search.bit() != 0 && !is_executable {
            let uid = self.principal.map_or(0, |principal| principal.uid);
            return Err(Error::AccessDenied { place: place(), uid, right: Right::Search });
        }
        Ok(())
    }

    /// Returns whether the caller owns the inode or is a superuser.
    pub(crate) fn owns(self, row: &InodeRow) -> bool {
        self.unprivileged_principal().is_none_or(|principal| principal.uid == row.uid)
    }

    /// Fails unless the caller can search `directory` and all its ancestors (invariant 2). The directory must be
    /// attached to the root. If the principal has a `path_check`, only `directory` is checked.
    pub(crate) fn check_ancestors(self, view: &dyn View, directory: InodeId) -> Outcome<()> {
        let Some(principal) = self.unprivileged_principal() else { return Ok(()) };
        let property = || AncestryProperty::SearchableBy(principal.clone());
        let search = |ancestor| -> Outcome<_> {
            let (row, parent) = directory_entry(view, ancestor)?;
            self.check(&row, Right::Search, || format_directory(ancestor))?;
            Ok(Some(parent))
        };
        if principal.path_check.is_some() {
            return search(directory).map(drop);
        }
        holds_for_ancestry(view.ancestry(), property, directory, search).map(drop)
    }

    /// Refuses unless the caller can reach an inode that has an entry in `directory`. A checked path need not have passed that entry.
    pub(crate) fn check_ancestors_of_inode(self, view: &dyn View, directory: InodeId) -> Outcome<()> {
        if self.principal.is_some_and(|principal| principal.path_check.is_some()) {
            return Ok(());
        }
        self.check_ancestors(view, directory)
    }

    /// Returns the caller's uid and gid, which are 0 for the system.
    pub(crate) fn ids(self) -> (u32, u32) {
        self.principal.map_or((0, 0), |principal| (principal.uid, principal.gid))
    }

    pub(crate) fn is_superuser(self) -> bool {
        self.unprivileged_principal().is_none()
    }

    /// Fails unless the caller is the owner or a superuser.
    pub(crate) fn check_owner(self, row: &InodeRow, place: impl FnOnce() -> String) -> Result<(), Error> {
        match self.unprivileged_principal() {
            Some(principal) if principal.uid != row.uid => Err(Error::NotOwner { place: place(), uid: principal.uid }),
            _ => Ok(()),
        }
    }

    /// Fails unless the caller is a superuser.
    pub(crate) fn check_superuser(self, place: impl FnOnce() -> String) -> Result<(), Error> {
        match self.unprivileged_principal() {
            Some(principal) => Err(Error::OnlySuperuser { place: place(), uid: principal.uid }),
            None => Ok(()),
        }
    }

    /// Fails unless the caller may add entries to `directory`.
    pub(crate) fn check_add(self, view: &dyn View, directory: InodeId, place: impl FnOnce() -> String) -> Outcome<()> {
        if self.unprivileged_principal().is_some() {
            let (row, _) = directory_entry(view, directory)?;
            self.check(&row, Right::Write, place)?;
        }
        Ok(())
    }

    /// Fails unless the caller may remove or replace the entry of `row` in `directory`. `parent` and `place` supply the
    /// paths for the error.
    pub(crate) fn check_remove(
        self,
        view: &dyn View,
        directory: InodeId,
        row: &InodeRow,
        parent: impl FnOnce() -> String,
        place: impl FnOnce() -> String,
    ) -> Outcome<()> {
        let Some(principal) = self.unprivileged_principal() else { return Ok(()) };
        let (parent_row, _) = directory_entry(view, directory)?;
        self.check(&parent_row, Right::Write, parent)?;
        if is_denied_by_sticky_bit(principal, &parent_row, row) {
            return Err(Error::Sticky { place: place(), uid: principal.uid }.into());
        }
        Ok(())
    }

    /// Fails unless the caller may remove the whole subtree of `root`. As for `rm -r`, this needs read, write and
    /// search permission on every non-empty directory. Also fails if more than [`MAX_CHECKED`] entries would have to be
    /// checked.
    pub(crate) fn check_remove_below(self, view: &dyn View, root: &InodeRow, place: &str) -> Outcome<()> {
        let Some(principal) = self.unprivileged_principal() else { return Ok(()) };
        let mut stack = vec![root.clone()];
        let mut checked_count = 0;
        while let Some(row) = stack.pop() {
            let usage = view.require::<DirectoryRow>(&key::directory(row.inode))?.usage;
            if usage.entries == 0 {
                continue;
            }
            let display_path = || if row.inode == root.inode { place.to_owned() } else { row.inode.to_string() };
            self.check_all(&row, Permissions::ALL.bits(), display_path)?;
            if usage.directories == 0 && row.mode & STICKY == 0 {
                continue;
            }
            let entries = view.page(&key::entries(row.inode), MAX_CHECKED - checked_count + 1)?;
            checked_count += entries.len();
            if checked_count > MAX_CHECKED {
                return Err(Error::TreeTooLarge { place: place.to_owned(), limit: MAX_CHECKED as u32 }.into());
            }
            for (key, value) in entries {
                let entry = view.entry_of(&key, &value)?;
                if is_denied_by_sticky_bit(principal, &row, &entry) {
                    return Err(Error::Sticky { place: entry.inode.to_string(), uid: principal.uid }.into());
                }
                if entry.body == InodeBody::Directory {
                    stack.push(entry);
                }
            }
        }
        Ok(())
    }

    /// Fails unless the caller may make this attribute change. `place` supplies the path for the error.
    pub(crate) fn check_attributes(
        self,
        row: &InodeRow,
        change: &AttrChange,
        place: impl Fn() -> String,
    ) -> Result<(), Error> {
        let Some(principal) = self.unprivileged_principal() else { return Ok(()) };
        let uid = principal.uid;
        let is_owner = principal.uid == row.uid;
        let keeps_owner = change.uid.is_none_or(|uid| uid == row.uid);
        let is_own_group = change.gid.is_none_or(|gid| gid == row.gid || principal.is_in(gid));
        if (change.uid.is_some() || change.gid.is_some()) && !(is_owner && keeps_owner && is_own_group) {
            return Err(Error::OwnerFixed { place: place(), uid });
        }
        let sets_explicit_times = change.mtime.is_some() || change.atime.is_some() || change.present.is_some();
        let times_need_owner = self.conventions.is_none();
        if !is_owner && (change.mode.is_some() || (sets_explicit_times && times_need_owner)) {
            return Err(Error::NotOwner { place: place(), uid });
        }
        if change.replication.is_some() || ((change.touch || sets_explicit_times) && !is_owner) {
            self.check(row, Right::Write, place)?;
        }
        Ok(())
    }

    /// Returns `mode` as the caller may set it on an inode of group `gid`. Setgid is cleared unless the caller is in
    /// that group or is a superuser.
    pub(crate) fn permitted_mode(self, mode: u32, gid: u32) -> u32 {
        match self.unprivileged_principal() {
            Some(principal) if !principal.is_in(gid) => mode & !SETGID,
            _ => mode,
        }
    }

    /// Returns the ownership of a new inode before inheritance from its directory. A superuser gets the requested one.
    /// Other callers get their own uid, and the requested group only if they belong to it.
    pub(crate) fn ownership(self, requested: OwnerAndMode) -> OwnerAndMode {
        match self.unprivileged_principal() {
            Some(principal) if principal.is_in(requested.gid) => OwnerAndMode { uid: principal.uid, ..requested },
            Some(principal) => OwnerAndMode { uid: principal.uid, gid: principal.gid, ..requested },
            None => requested,
        }
    }

    /// Returns whether [`HdfsConventions::permissions`] apply.
    pub(crate) fn has_hadoop_permissions(self) -> bool {
        self.conventions.is_some_and(|conventions| conventions.permissions)
    }

    /// Applies inheritance from `directory` to a new inode: the group of a setgid directory, the setgid bit itself for
    /// a subdirectory, and the default access control list. As in HDFS, any directory can pass on its group.
    pub(crate) fn inherit(self, view: &dyn View, directory: InodeId, row: &mut InodeRow) -> Result<(), ViewError> {
        let (parent_row, _) = directory_entry(view, directory)?;
        if parent_row.mode & SETGID != 0 || self.has_hadoop_permissions() {
            row.gid = parent_row.gid;
            if row.body == InodeBody::Directory {
                row.mode = if parent_row.mode & SETGID != 0 {
                    row.mode | SETGID
                } else {
                    self.permitted_mode(row.mode, row.gid)
                };
            } else if (row.mode | row.withheld.unwrap_or(0)) & GROUP_EXECUTE != 0 {
                row.mode = self.permitted_mode(row.mode, row.gid);
            }
        }
        acl::inherit(&parent_row, row);
        Ok(())
    }
}

/// Returns `mode` without setuid and setgid, as after a change of owner or group by any caller. Setgid without group
/// execute permission grants no privilege and is kept.
pub(crate) const fn without_privileges(mode: u32) -> u32 {
    let mode = mode & !SETUID;
    if mode & GROUP_EXECUTE != 0 { mode & !SETGID } else { mode }
}

fn is_denied_by_sticky_bit(principal: &Principal, directory: &InodeRow, row: &InodeRow) -> bool {
    directory.mode & STICKY != 0 && principal.uid != row.uid && principal.uid != directory.uid
}

/// Returns the inode row and the parent of a directory in the tree.
pub(crate) fn directory_entry(view: &dyn View, directory: InodeId) -> Result<(InodeRow, InodeId), ViewError> {
    let DirectoryRow { parent, name, .. } = view.require(&key::directory(directory))?;
    Ok((view.require::<InodeRow>(&key::entry(parent, &name))?, parent))
}

fn format_directory(directory: InodeId) -> String {
    if directory == InodeId::ROOT { "/".to_owned() } else { directory.to_string() }
}
