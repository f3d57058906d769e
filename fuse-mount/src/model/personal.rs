//! Id mapping for a mount that acts as one user of the cluster, whose local ids may differ.

use client::User;

use crate::model::caller::NOBODY;

/// The uid and primary gid of the user, in the cluster and on this machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PersonalIds {
    cluster: (u32, u32),
    local: (u32, u32),
}

impl PersonalIds {
    pub(crate) const fn new(cluster: &User, local: &User) -> Self {
        Self { cluster: (cluster.uid, cluster.gid), local: (local.uid, local.gid) }
    }

    /// Maps the owner and group of a file to local ids. Other cluster ids that equal the user's local ones become
    /// `nobody`.
    pub(crate) fn to_local(self, (uid, gid): (u32, u32)) -> (u32, u32) {
        let map = |id: u32, cluster: u32, local: u32| match id {
            _ if id == cluster => local,
            _ if id == local => NOBODY,
            _ => id,
        };
        (map(uid, self.cluster.0, self.local.0), map(gid, self.cluster.1, self.local.1))
    }

    /// Maps the arguments of chown(2) to cluster ids. `None` means unchanged.
    pub(crate) fn to_cluster(self, (uid, gid): (Option<u32>, Option<u32>)) -> (Option<u32>, Option<u32>) {
        let map = |id: Option<u32>, cluster, local| id.map(|id| if id == local { cluster } else { id });
        (map(uid, self.cluster.0, self.local.0), map(gid, self.cluster.1, self.local.1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_map_in_both_directions() {
        let user = |uid, gid| User { uid, gid, groups: Vec::new() };
        let ids = PersonalIds::new(&user(1001, 100), &user(501, 20));
        assert_eq!(ids.to_local((1001, 100)), (501, 20));
        assert_eq!(ids.to_local((501, 20)), (NOBODY, NOBODY), "colliding cluster ids must map to nobody");
        assert_eq!(ids.to_local((0, 7)), (0, 7));
        assert_eq!(ids.to_cluster((Some(501), None)), (Some(1001), None));
        assert_eq!(ids.to_cluster((Some(0), Some(20))), (Some(0), Some(100)));
        let identity_map = PersonalIds::new(&user(1001, 100), &user(1001, 100));
        assert_eq!(identity_map.to_local((1001, 100)), (1001, 100));
    }
}
