//! Id mapping for a mount that acts as one user of the cluster, whose local ids may differ.

use client::User;

use crate::model::caller::NOBODY;

/// In an ACL, this stands for the id of the cluster that equals the user's local one. No account has it. `nobody` would not do:
/// `setfacl` writes back what it has read, which would pass the rights of that entry to `nobody`.
const HIDDEN_ID: u32 = u32::MAX - 2;
/// The layout of an ACL in an extended attribute: a version, then entries of a tag, permissions and an id.
const ACL_HEADER: usize = 4;
const ACL_ENTRY: usize = 8;
const ACL_USER: u16 = 0x02;
const ACL_GROUP: u16 = 0x08;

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

    /// Maps the ids in the attribute of an ACL to local ones.
    pub(crate) fn acl_to_local(self, acl: &[u8]) -> Vec<u8> {
        self.map_acl(acl, |id, cluster, local| match id {
            _ if id == cluster => local,
            _ if id == local => HIDDEN_ID,
            _ => id,
        })
    }

    /// Reverses [`Self::acl_to_local`].
    pub(crate) fn acl_to_cluster(self, acl: &[u8]) -> Vec<u8> {
        self.map_acl(acl, |id, cluster, local| match id {
            _ if id == local => cluster,
            HIDDEN_ID => local,
            _ => id,
        })
    }

    /// Calls `map` with the id of each named entry, and the user's ids of that kind. The result is sorted, as an ACL must be.
    fn map_acl(self, acl: &[u8], map: impl Fn(u32, u32, u32) -> u32) -> Vec<u8> {
        // The cluster refuses a malformed value.
        let Some((header, body)) = acl.split_at_checked(ACL_HEADER) else { return acl.to_vec() };
        let (entries, rest) = body.as_chunks::<ACL_ENTRY>();
        let decode = |&[tag0, tag1, permissions0, permissions1, id @ ..]: &[u8; ACL_ENTRY]| {
            let (tag, id) = (u16::from_le_bytes([tag0, tag1]), u32::from_le_bytes(id));
            let id = match tag {
                ACL_USER => map(id, self.cluster.0, self.local.0),
                ACL_GROUP => map(id, self.cluster.1, self.local.1),
                _ => id,
            };
            (tag, id, [permissions0, permissions1])
        };
        let mut entries: Vec<_> = entries.iter().map(decode).collect();
        entries.sort_unstable();
        let mut mapped = header.to_vec();
        for (tag, id, permissions) in entries {
            mapped.extend(tag.to_le_bytes().into_iter().chain(permissions).chain(id.to_le_bytes()));
        }
        mapped.extend(rest);
        mapped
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

    #[test]
    fn acl_that_is_read_and_written_back_stays_the_same() {
        let acl = |entries: &[(u16, u16, u32)]| -> Vec<u8> {
            let encode = |(tag, permissions, id): &(u16, u16, u32)| {
                [&tag.to_le_bytes()[..], &permissions.to_le_bytes(), &id.to_le_bytes()].concat()
            };
            2u32.to_le_bytes().into_iter().chain(entries.iter().flat_map(encode)).collect()
        };
        let ids = PersonalIds { cluster: (1001, 100), local: (501, 20) };
        let stored = acl(&[(1, 7, u32::MAX), (2, 1, 20), (2, 2, 501), (2, 3, 1001), (8, 4, 20), (8, 5, 100)]);
        let shown = acl(&[(1, 7, u32::MAX), (2, 1, 20), (2, 3, 501), (2, 2, HIDDEN_ID), (8, 5, 20), (8, 4, HIDDEN_ID)]);
        assert_eq!(ids.acl_to_local(&stored), shown);
        assert_eq!(ids.acl_to_cluster(&shown), stored);
        for length in 0..12 {
            assert_eq!(ids.acl_to_cluster(&stored[..length]), stored[..length]);
        }
    }
}
