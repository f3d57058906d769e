use proptest::prelude::*;
use types::acl::{AclEntries, Named};
use types::{InodeId, Timestamp};

use super::*;
use crate::model::OwnerAndMode;
use crate::rules::access::AccessContext;
use crate::rules::acl_xattr::{self, AclKind};

/// A literal implementation of the algorithm in acl(5), on the raw attribute value.
fn oracle(value: &[u8], principal: &Principal, (uid, gid): (u32, u32), requested: u16) -> bool {
    let entries: Vec<(u16, u16, u32)> = value[4..]
        .chunks(8)
        .map(|entry| {
            let read_u16 = |offset: usize| u16::from_le_bytes([entry[offset], entry[offset + 1]]);
            (read_u16(0), read_u16(2), u32::from_le_bytes([entry[4], entry[5], entry[6], entry[7]]))
        })
        .collect();
    let bits_of = |tag: u16| entries.iter().find(|entry| entry.0 == tag).map(|entry| entry.1);
    let contains = |bits: u16| bits & requested == requested;
    let mask_contains = || bits_of(0x10).is_none_or(contains);
    // 1. The effective user is the owner: the owner's entry decides.
    if principal.uid == uid {
        return contains(bits_of(0x01).expect("mandatory entry"));
    }
    // 2. The user matches a named user entry: that entry and the mask decide.
    for (tag, bits, id) in &entries {
        if *tag == 0x02 && *id == principal.uid {
            return contains(*bits) && mask_contains();
        }
    }
    // 3. A group matches: one matching entry and the mask must both contain the requested permissions.
    let is_in = |group: u32| principal.gid == group || principal.groups.contains(&group);
    let mut has_matching_group = false;
    for (tag, bits, id) in &entries {
        if (*tag == 0x04 && is_in(gid)) || (*tag == 0x08 && is_in(*id)) {
            has_matching_group = true;
            if contains(*bits) {
                return mask_contains();
            }
        }
    }
    if has_matching_group {
        return false;
    }
    // 4. Others.
    contains(bits_of(0x20).expect("mandatory entry"))
}

fn named_entries() -> impl Strategy<Value = Vec<Named>> {
    let entry = |(id, bits)| Named { id, permissions: Permissions::of_bits(bits) };
    prop::collection::btree_map(0_u32..5, 0_u32..8, 0..4).prop_map(move |map| map.into_iter().map(entry).collect())
}

/// Generates lists, half of which are equivalent to a mode.
fn acl() -> impl Strategy<Value = Acl> {
    let extended = (0_u32..0o1000, 0_u32..8, 0_u32..8, named_entries(), named_entries()).prop_map(
        |(mode, group, mask, users, groups)| {
            let group = Some(Permissions::of_bits(group));
            let mask = Some(Permissions::of_bits(mask));
            let entries = AclEntries { group, mask, users, groups, ..Acl::of_mode(mode).into_entries() };
            entries.build().expect("all mandatory entries are set")
        },
    );
    prop_oneof![extended, (0_u32..0o1000).prop_map(Acl::of_mode)]
}

fn principal() -> impl Strategy<Value = Principal> {
    let parts = (0_u32..6, 0_u32..6, prop::collection::vec(0_u32..6, 0..3));
    parts.prop_map(|(uid, gid, groups)| Principal { uid, gid, groups, path_check: None, verbatim: None })
}

fn row((uid, gid): (u32, u32), body: InodeBody) -> InodeRow {
    let ownership = OwnerAndMode { uid, gid, mode: 0, umask: None };
    InodeRow::new(InodeId::new(7), ownership, Timestamp::EPOCH, body)
}

proptest! {
    /// Checks invariants 1 and 2.
    #[test]
    fn acl_grants_match_reference_algorithm(
        acl in acl(), principal in principal(), owner in (0_u32..6, 0_u32..6), requested in 1_u32..8,
    ) {
        let mut row = row(owner, InodeBody::Directory);
        acl_xattr::set(AccessContext::SYSTEM, &mut row, AclKind::Access, &acl.to_xattr(), String::new).expect("permitted for the system");
        prop_assert_eq!(row.mode, acl.mode());
        prop_assert_eq!(row.acl.is_some(), acl.is_extended());
        let bits = u16::try_from(requested).expect("the permission bits fit in u16");
        let expected = oracle(&acl.to_xattr(), &principal, owner, bits);
        prop_assert_eq!(grants(&principal, &row, Permissions::of_bits(requested)), expected);
    }

    /// Checks invariant 3.
    #[test]
    fn default_acl_is_limited_by_mode_but_not_umask(
        default_acl in acl(), mode in 0_u32..0o10000, umask in 0_u32..0o1000, is_directory in any::<bool>(),
    ) {
        let mut parent = row((1, 1), InodeBody::Directory);
        let special = || InodeBody::Special(crate::model::inode::SpecialBody {
            mtime: Timestamp::EPOCH, ctime: Timestamp::EPOCH, kind: crate::model::inode::InodeKind::Fifo, device: 0,
        });
        let ownership = OwnerAndMode { uid: 1, gid: 1, mode, umask: Some(umask) };
        let body = || if is_directory { InodeBody::Directory } else { special() };
        let new_row = || InodeRow::new(InodeId::new(8), ownership, Timestamp::EPOCH, body());
        let mut without_acl = new_row();
        inherit(&parent, &mut without_acl);
        prop_assert_eq!(without_acl, InodeRow { withheld: None, mode: mode & !umask, ..new_row() });
        parent.default_acl = Some(Box::new(default_acl.clone()));
        let mut child = new_row();
        inherit(&parent, &mut child);
        prop_assert_eq!(child.mode & PERMISSIONS, default_acl.mode() & mode & PERMISSIONS);
        prop_assert_eq!((child.mode | umask) & !PERMISSIONS, (mode | umask) & !PERMISSIONS);
        prop_assert_eq!(child.default_acl.is_some(), is_directory);
        prop_assert_eq!(child.withheld, None);
        match child.acl {
            None => prop_assert!(!default_acl.is_extended()),
            Some(acl) => {
                prop_assert_eq!((acl.users(), acl.groups()), (default_acl.users(), default_acl.groups()));
                prop_assert_eq!(acl.mode(), child.mode & PERMISSIONS);
            }
        }
    }
}
