//! The permission checks of the reference model.

use types::{Code, InodeId};

use super::{ModelBody, Outcome, ReferenceModel};
use crate::model::{AttrChange, OwnerAndMode, Principal};

impl ReferenceModel {
    /// Sets the caller for the following queries.
    pub(crate) fn set_caller(&mut self, caller: Option<Principal>) {
        self.caller = caller;
    }

    /// Returns the caller, or `None` for a superuser.
    pub(super) fn restricted(&self) -> Option<&Principal> {
        self.caller.as_ref().filter(|caller| caller.uid != 0)
    }

    /// Returns whether the caller has a permission: 4 for read, 2 for write, 1 for search.
    pub(crate) fn has_permission(&self, inode: InodeId, bit: u32) -> bool {
        let Some(caller) = self.restricted() else { return true };
        let object = &self.objects[&inode];
        if caller.uid == object.uid {
            object.mode & (bit << 6) != 0
        } else if is_in(caller, object.gid) {
            object.mode & (bit << 3) != 0
        } else {
            object.mode & bit != 0
        }
    }

    pub(super) fn require(&self, inode: InodeId, bit: u32) -> Outcome<()> {
        if self.has_permission(inode, bit) { Ok(()) } else { Err(Code::Denied) }
    }

    pub(super) fn require_ancestors(&self, directory: InodeId) -> Outcome<()> {
        self.ancestors(directory).into_iter().try_for_each(|directory| self.require(directory, 1))
    }

    pub(super) fn require_not_sticky(&self, parent: InodeId, inode: InodeId) -> Outcome<()> {
        let Some(caller) = self.restricted() else { return Ok(()) };
        let parent = &self.objects[&parent];
        let object = &self.objects[&inode];
        let is_denied = parent.mode & 0o1000 != 0 && ![parent.uid, object.uid].contains(&caller.uid);
        if is_denied { Err(Code::NotPermitted) } else { Ok(()) }
    }

    pub(super) fn require_removable(&self, parent: InodeId, inode: InodeId) -> Outcome<()> {
        self.require(parent, 2)?;
        self.require_not_sticky(parent, inode)
    }

    pub(super) fn require_removable_below(&self, root: InodeId) -> Outcome<()> {
        let mut stack = vec![root];
        while let Some(inode) = stack.pop() {
            let Some(children) = self.children(inode).filter(|children| !children.is_empty()) else { continue };
            for bit in [4, 2, 1] {
                self.require(inode, bit)?;
            }
            for child in children.values() {
                self.require_not_sticky(inode, *child)?;
                stack.push(*child);
            }
        }
        Ok(())
    }

    pub(super) fn require_xattr_change(&self, inode: InodeId, name: &[u8]) -> Outcome<()> {
        if name.starts_with(b"user.") {
            let is_special = matches!(self.objects[&inode].body, ModelBody::Other(_));
            if is_special { Err(Code::NotPermitted) } else { self.require(inode, 2) }
        } else if !name.starts_with(b"trusted.") && !name.starts_with(b"security.") {
            Err(Code::NotSupported)
        } else if self.restricted().is_some() {
            Err(Code::NotPermitted)
        } else {
            Ok(())
        }
    }

    pub(super) fn require_attr_change(&self, inode: InodeId, change: &AttrChange) -> Outcome<()> {
        let Some(caller) = self.restricted() else { return Ok(()) };
        let object = &self.objects[&inode];
        let owner = caller.uid == object.uid;
        if let Some(uid) = change.uid
            && !(owner && uid == object.uid)
        {
            return Err(Code::NotPermitted);
        }
        if let Some(gid) = change.gid
            && !(owner && (gid == object.gid || is_in(caller, gid)))
        {
            return Err(Code::NotPermitted);
        }
        let times = change.mtime.is_some() || change.atime.is_some() || change.present.is_some();
        if !owner && (change.mode.is_some() || times) {
            return Err(Code::NotPermitted);
        }
        if change.replication.is_some() || change.touch && !owner {
            self.require(inode, 2)?;
        }
        Ok(())
    }

    pub(super) fn owned(&self, requested: OwnerAndMode) -> OwnerAndMode {
        match self.restricted() {
            Some(caller) => {
                let gid = if is_in(caller, requested.gid) { requested.gid } else { caller.gid };
                OwnerAndMode { uid: caller.uid, gid, ..requested }
            }
            None => requested,
        }
    }

    pub(super) fn inherit(&mut self, parent: InodeId, inode: InodeId) {
        let mode = self.objects[&parent].mode;
        let gid = self.objects[&parent].gid;
        if mode & 0o2000 == 0 {
            return;
        }
        let outsider = self.restricted().is_some_and(|caller| !is_in(caller, gid));
        let object = self.object_mut(inode);
        object.gid = gid;
        match object.body {
            ModelBody::Directory(_) => object.mode |= 0o2000,
            ModelBody::File(_) | ModelBody::Other(_) if outsider && object.mode & 0o010 != 0 => object.mode &= !0o2000,
            ModelBody::File(_) | ModelBody::Other(_) => {}
        }
    }
}

pub(super) fn is_in(caller: &Principal, group: u32) -> bool {
    caller.gid == group || caller.groups.contains(&group)
}
