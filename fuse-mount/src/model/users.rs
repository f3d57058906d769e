//! The cluster identities under which the mount acts for local users.

use std::ops::RangeInclusive;

use client::User;
use write_back::Actor;

use crate::model::caller::NOBODY;
use crate::model::options::PathChecks;

/// Maps the users of this machine to those of the cluster.
#[derive(Debug, Clone)]
pub(crate) struct UserMap {
    /// The mount's own user in the cluster.
    own: User,
    /// The other uids for which it may act. A personal mount has none, and does everything as its own user.
    others: Vec<RangeInclusive<u32>>,
    root_squash: bool,
    path_checks: PathChecks,
}

impl UserMap {
    /// Creates the map. `acts_for` comes from the mount's key, and `local` is the uid of this process.
    pub(crate) fn new(own: User, acts_for: &[RangeInclusive<u32>], local: u32, root_squash: bool) -> Self {
        let is_root = acts_for.is_empty() && own.uid == 0 && local == 0;
        let others = if is_root { vec![0..=u32::MAX] } else { acts_for.to_vec() };
        let root_squash = root_squash || (own.uid != 0 && !others.is_empty());
        Self { own, others, root_squash, path_checks: PathChecks::Cluster }
    }

    pub(crate) fn with_path_checks(self, path_checks: PathChecks) -> Self {
        Self { path_checks, ..self }
    }

    /// Returns whether the kernel's check of a user's paths is enough. It has checked a squashed user as someone else.
    pub(crate) fn has_checked_paths(&self, uid: u32) -> bool {
        self.path_checks == PathChecks::Kernel && !self.is_squashed(uid)
    }

    /// Returns the user of a personal mount.
    pub(crate) fn only_user(&self) -> Option<&User> {
        self.others.is_empty().then_some(&self.own)
    }

    /// Returns whether a local user acts as `nobody` in the cluster, so that the kernel's permission checks are not
    /// sufficient.
    pub(crate) fn is_squashed(&self, uid: u32) -> bool {
        match uid {
            0 => self.root_squash,
            _ => uid != self.own.uid && !self.others.iter().any(|range| range.contains(&uid)),
        }
    }

    pub(crate) fn in_cluster(&self, user: &User) -> User {
        if self.is_squashed(user.uid) { User { uid: NOBODY, gid: NOBODY, groups: Vec::new() } } else { user.clone() }
    }

    fn needs_actors(&self) -> bool {
        self.own.uid != 0 && !self.others.is_empty()
    }

    /// Returns the identity for reads, writes and locks on the files that a user has opened.
    pub(crate) fn actor(&self, user: &User) -> Actor {
        Actor::new(self.needs_actors().then(|| self.in_cluster(user)))
    }

    /// Returns the identity that watches a directory for all users: its owner, or else a member of its group.
    pub(crate) fn actor_for_directory(&self, (uid, gid): (u32, u32)) -> Actor {
        let member = self.others.first().filter(|_| self.is_squashed(uid)).map(|range| *range.end());
        self.actor(&User { uid: member.unwrap_or(uid), gid, groups: Vec::new() })
    }
}
