//! Completes the removal of privileges from a file that a user changes.
//!
//! The cluster removes them with the change. But a mount of the superuser changes open files under its own identity, so
//! the cluster cannot apply the rule that depends on the user: setgid without execute permission for the group is
//! cleared only by users outside that group.

use client::{Attributes, Client, User};
use types::InodeId;

use crate::model::errno::FuseError;
use crate::tree::names::MountedTree;

impl MountedTree {
    /// Returns whether a file that is open here was last seen with setuid or setgid.
    pub(crate) fn has_privileges(&self, inode: InodeId) -> bool {
        self.files.buffered_file(inode).is_some_and(|file| file.has_privileges())
    }

    /// Clears the setgid bit of an open file that an unprivileged user has changed, unless the user is in its group.
    pub(crate) async fn clear_foreign_setgid(&self, user: &User, inode: InodeId) -> Result<(), FuseError> {
        let Some(file) = self.files.buffered_file(inode).filter(|_| self.users.writes_as_superuser()) else {
            return Ok(());
        };
        let user = self.users.cluster_user(user);
        let is_foreign = |file: &Attributes| {
            file.mode & libc::S_ISGID != 0 && file.gid != user.gid && !user.groups.contains(&file.gid)
        };
        if !is_foreign(&file.attributes()) {
            return Ok(());
        }
        let _change_guard = self.files.coherence.mark_changing(inode);
        // Below cluster level 5, the cached mode could undo a chmod(2) on another machine.
        let current = self.files.client.lstat(inode).await?;
        let without_setgid = |file: &Attributes| is_foreign(file).then_some(file.mode & !libc::S_ISGID);
        file.update_attributes(self.files.client.update_mode(current, without_setgid).await?);
        self.files.coherence.invalidate_kernel_attributes([inode]);
        Ok(())
    }

    /// Returns the client that removes the capabilities of a file. Linux sends this request only for a process with
    /// `CAP_SETFCAP`, or before a change, which may use a descriptor whose user has since lost the write permission.
    pub(super) fn capability_remover(&self, user: &User) -> Client {
        let is_checked_by_kernel = !self.is_squashed(user) && !self.users.has_cluster_groups();
        if is_checked_by_kernel && self.users.writes_as_superuser() {
            self.files.client.clone()
        } else {
            self.client_for(user)
        }
    }
}
