use proptest::prelude::*;

use super::*;

fn named() -> impl Strategy<Value = Vec<Named>> {
    let entry = |(id, bits)| Named { id, permissions: Permissions::of_bits(bits) };
    prop::collection::btree_map(0_u32..5, 0_u32..8, 0..4).prop_map(move |map| map.into_iter().map(entry).collect())
}

fn permissions() -> impl Strategy<Value = Permissions> {
    (0_u32..8).prop_map(Permissions::of_bits)
}

fn acl() -> impl Strategy<Value = Acl> {
    let parts = (permissions(), permissions(), permissions(), prop::option::of(permissions()), named(), named());
    parts.prop_map(|(owner, group, others, mask, users, groups)| {
        let mask = if users.is_empty() && groups.is_empty() { mask } else { mask.or(Some(Permissions::ALL)) };
        Acl { owner, group, others, mask, users, groups }
    })
}

proptest! {
    #[test]
    fn acl_round_trips_with_entries_in_any_order(acl in acl(), rotation in any::<prop::sample::Index>()) {
        let bytes = acl.to_xattr();
        prop_assert_eq!(bytes.len(), VERSION.len() + acl.len() * ENTRY_BYTES);
        prop_assert_eq!(Acl::of_xattr(&bytes), Ok(Some(acl.clone())));
        prop_assert_eq!(acl.clone().into_entries().build(), Ok(acl.clone()));
        let mut entries: Vec<&[u8]> = bytes[VERSION.len()..].chunks(ENTRY_BYTES).collect();
        let shift = rotation.index(entries.len());
        entries.rotate_left(shift);
        let rotated = [&VERSION[..], &entries.concat()].concat();
        prop_assert_eq!(Acl::of_xattr(&rotated), Ok(Some(acl)));
    }

    #[test]
    fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..60)) {
        let versioned = [&VERSION[..], &bytes].concat();
        for value in [bytes, versioned] {
            if let Ok(Some(acl)) = Acl::of_xattr(&value) {
                prop_assert_eq!(Acl::of_xattr(&acl.to_xattr()), Ok(Some(acl)));
            }
        }
    }

    /// Checks invariant 2 after chmod, which keeps named entries, and that inheritance never exceeds the requested
    /// mode.
    #[test]
    fn mode_mirrors_the_acl(acl in acl(), mode in 0_u32..0o1000) {
        let mut modified_acl = acl.clone();
        modified_acl.set_mode(mode);
        prop_assert_eq!(modified_acl.mode(), mode);
        prop_assert_eq!((&modified_acl.users, &modified_acl.groups), (&acl.users, &acl.groups));
        prop_assert_eq!(acl.limited_to(mode).mode(), acl.mode() & mode);
        prop_assert_eq!(Acl::of_mode(mode).mode(), mode);
    }
}

fn xattr(entries: &[(u16, u16, u32)]) -> Vec<u8> {
    let mut bytes = VERSION.to_vec();
    for (tag, bits, id) in entries {
        bytes.extend([tag.to_le_bytes(), bits.to_le_bytes()].concat());
        bytes.extend(id.to_le_bytes());
    }
    bytes
}

#[test]
fn invalid_acls_report_the_reason() {
    let minimal = [(USER_OBJ, 7, UNDEFINED_ID), (GROUP_OBJ, 5, UNDEFINED_ID), (OTHER, 0, UNDEFINED_ID)];
    assert_eq!(Acl::of_xattr(&xattr(&minimal)), Ok(Some(Acl::of_mode(0o750))));
    assert_eq!(Acl::of_xattr(&xattr(&[])), Ok(None));
    for (extra, reason) in [
        (vec![(USER, 7, 5)], AclError::NoMask),
        (vec![(GROUP, 7, 5)], AclError::NoMask),
        (vec![(USER_OBJ, 7, UNDEFINED_ID)], AclError::Twice("owner")),
        (vec![(MASK, 7, UNDEFINED_ID), (MASK, 7, UNDEFINED_ID)], AclError::Twice("mask")),
        (vec![(MASK, 8, UNDEFINED_ID)], AclError::UnknownPermission(8)),
        (vec![(USER, 7, UNDEFINED_ID)], AclError::NoName),
        (vec![(0x40, 7, UNDEFINED_ID)], AclError::UnknownTag(0x40)),
        (vec![(MASK, 7, UNDEFINED_ID), (USER, 1, 5), (USER, 2, 5)], AclError::UserTwice(5)),
        (vec![(MASK, 7, UNDEFINED_ID), (GROUP, 1, 6), (GROUP, 1, 6)], AclError::GroupTwice(6)),
    ] {
        let entries = [&minimal[..], &extra].concat();
        assert_eq!(Acl::of_xattr(&xattr(&entries)), Err(reason), "{extra:?}");
    }
    for (omitted_index, name) in ["owner", "owning group", "others"].into_iter().enumerate() {
        let mut entries = minimal.to_vec();
        entries.remove(omitted_index);
        assert_eq!(Acl::of_xattr(&xattr(&entries)), Err(AclError::Missing(name)));
    }
    assert_eq!(Acl::of_xattr(b""), Err(AclError::Version));
    assert_eq!(Acl::of_xattr(&[1, 0, 0, 0]), Err(AclError::Version));
    let encoded = xattr(&minimal);
    assert_eq!(Acl::of_xattr(&encoded[..encoded.len() - 1]), Err(AclError::Cut));
}

#[test]
fn number_of_entries_is_limited() {
    let with_users = |users: u32| {
        let named = (0..users).map(|id| Named { id, permissions: Permissions::ALL }).collect();
        let entries = AclEntries { mask: Some(Permissions::ALL), users: named, ..Acl::of_mode(0o700).into_entries() };
        (entries.clone().build(), entries)
    };
    let max_users = u32::try_from(MAX_ACL_ENTRIES).expect("the limit fits u32") - 4;
    let (acl, _) = with_users(max_users);
    let acl = acl.expect("an ACL at the limit is valid");
    assert_eq!(Acl::of_xattr(&acl.to_xattr()), Ok(Some(acl)));
    assert_eq!(with_users(max_users + 1).0, Err(AclError::TooMany));
    let entries: Vec<_> = (0..100_000).map(|id| (USER, 7, id)).collect();
    assert_eq!(Acl::of_xattr(&xattr(&entries)), Err(AclError::TooMany));
}

/// The expected bytes are from getfattr(1), for a file with a named user on ext4.
#[test]
fn encoding_matches_linux() {
    let users = vec![Named { id: 1000, permissions: Permissions::of_bits(6) }];
    let entries = AclEntries { mask: Some(Permissions::of_bits(6)), users, ..Acl::of_mode(0o644).into_entries() };
    let bytes = entries.build().expect("a valid ACL").to_xattr();
    let golden = [
        2, 0, 0, 0, 1, 0, 6, 0, 255, 255, 255, 255, 2, 0, 6, 0, 0xe8, 3, 0, 0, 4, 0, 4, 0, 255, 255, 255, 255, 16, 0,
        6, 0, 255, 255, 255, 255, 32, 0, 4, 0, 255, 255, 255, 255,
    ];
    assert_eq!(bytes, golden);
}
