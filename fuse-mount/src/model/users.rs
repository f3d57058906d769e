//! The cluster identities under which the mount acts for local users.

use std::ops::RangeInclusive;

use client::User;
use write_back::Actor;

use crate::model::caller::NOBODY;
use crate::model::options::PathChecks;

/// Maps local users to cluster users.
#[derive(Debug, Clone)]
pub(crate) struct UserMap {
    /// The mount's own user in the cluster.
    mount_user: User,
    /// The other uids for which it may act. A personal mount has none, and does everything as its own user.
    delegated_uids: Vec<RangeInclusive<u32>>,
    root_squash: bool,
    path_checks: PathChecks,
    has_cluster_groups: bool,
}

const ALL_UIDS: RangeInclusive<u32> = 0..=u32::MAX;

impl UserMap {
    /// Creates the map. `acts_for` comes from the mount's key, and `local_uid` is the uid of this process.
    pub(crate) fn new(mount_user: User, acts_for: &[RangeInclusive<u32>], local_uid: u32, root_squash: bool) -> Self {
        let is_root = acts_for.is_empty() && mount_user.uid == 0 && local_uid == 0;
        let delegated_uids = if is_root { vec![ALL_UIDS] } else { acts_for.to_vec() };
        let root_squash = root_squash || (mount_user.uid != 0 && !delegated_uids.is_empty());
        Self { mount_user, delegated_uids, root_squash, path_checks: PathChecks::Cluster, has_cluster_groups: false }
    }

    pub(crate) fn with_path_checks(self, path_checks: PathChecks) -> Self {
        Self { path_checks, ..self }
    }

    pub(crate) fn with_cluster_groups(self, has_cluster_groups: bool) -> Self {
        Self { has_cluster_groups, ..self }
    }

    /// Returns whether the kernel checks no permissions, because users have their groups of the cluster.
    pub(crate) const fn has_cluster_groups(&self) -> bool {
        self.has_cluster_groups
    }

    /// Returns whether the mount must look up the groups of a local user in the cluster. For the user of a personal
    /// mount, the namenodes do so.
    pub(crate) fn needs_cluster_groups(&self, uid: u32) -> bool {
        self.has_cluster_groups && self.may_be_disabled(uid)
    }

    /// Returns whether the mount acts for a local user under that uid, and so must find out whether the user is disabled.
    pub(crate) fn may_be_disabled(&self, uid: u32) -> bool {
        uid != 0 && self.personal_user().is_none() && !self.is_squashed(uid)
    }

    /// Returns whether a local user may be served from caches that the requests of other users have filled.
    pub(crate) fn may_share_caches(&self, uid: u32) -> bool {
        !self.is_squashed(uid) && !self.needs_cluster_groups(uid)
    }

    /// Returns whether the kernel's path check suffices for a user. It does not for a squashed user, whom the kernel
    /// checks under the local identity.
    pub(crate) fn has_checked_paths(&self, uid: u32) -> bool {
        self.path_checks == PathChecks::Kernel && !self.is_squashed(uid)
    }

    /// Returns the user of a personal mount.
    pub(crate) fn personal_user(&self) -> Option<&User> {
        self.delegated_uids.is_empty().then_some(&self.mount_user)
    }

    /// Returns whether a local user acts as `nobody` in the cluster, so that the kernel's permission checks are not
    /// sufficient.
    pub(crate) fn is_squashed(&self, uid: u32) -> bool {
        match uid {
            0 => self.root_squash,
            _ => uid != self.mount_user.uid && !self.delegated_uids.iter().any(|range| range.contains(&uid)),
        }
    }

    pub(crate) fn cluster_user(&self, user: &User) -> User {
        if self.is_squashed(user.uid) { User { uid: NOBODY, gid: NOBODY, groups: Vec::new() } } else { user.clone() }
    }

    /// Returns whether open files are accessed with the rights of their users, and not with those of the mount.
    pub(crate) fn needs_actors(&self) -> bool {
        self.mount_user.uid != 0 && !self.delegated_uids.is_empty()
    }

    /// Returns whether the files that other users have opened are accessed with the rights of uid 0.
    pub(crate) fn writes_as_superuser(&self) -> bool {
        self.mount_user.uid == 0 && !self.delegated_uids.is_empty()
    }

    /// Returns the identity for reads, writes and locks on the files that a user has opened.
    pub(crate) fn actor(&self, user: &User) -> Actor {
        Actor::new(self.needs_actors().then(|| self.cluster_user(user)))
    }

    /// Returns the identity that watches a directory for all users: its owner, or else a member of its group.
    pub(crate) fn actor_for_directory(&self, (uid, gid): (u32, u32)) -> Actor {
        let member = self.delegated_uids.first().filter(|_| self.is_squashed(uid)).map(|range| *range.end());
        self.actor(&User { uid: member.unwrap_or(uid), gid, groups: Vec::new() })
    }
}
