//! No id that a row has referred to is allocated.

use types::acl::{ACCESS_ACL, Acl, Named, Permissions};

use super::*;
use crate::command::{AllowSnapshots, CreateSnapshot, MarkIds, NumberEntries, SetAttr, SetXattr};
use crate::model::sign_on::LIFECYCLE_SINCE;
use crate::model::{AttrChange, XattrMode};
use crate::restore;

impl SignOnCluster {
    /// Makes rows refer to the eight ids from `FIRST_ID`, more than the allocator would probe.
    fn use_first_ids(&mut self) {
        let chown = |path, uid, gid| SetAttr {
            place: at(path),
            change: AttrChange { uid: Some(uid), gid: Some(gid), ..AttrChange::default() },
        };
        for command in [mkdir("/top"), mkdir("/top/old"), chown("/top/old", FIRST_ID, FIRST_ID + 1).into()] {
            self.run(command).expect("accepted");
        }
        self.run(AllowSnapshots { place: at("/top"), limit: 1 }).expect("allowed");
        self.run(CreateSnapshot { place: at("/top"), name: "s".to_owned(), origin: None }).expect("created");
        self.run(chown("/top/old", FIRST_ID + 2, FIRST_ID + 3)).expect("only the snapshot has the first owner");
        let mut entries = Acl::of_mode(0o750).into_entries();
        let named = |id| vec![Named { id, permissions: Permissions::ALL }];
        (entries.users, entries.groups, entries.mask) =
            (named(FIRST_ID + 4), named(FIRST_ID + 5), Some(Permissions::ALL));
        let value = entries.build().expect("the list is valid").to_xattr();
        self.run(SetXattr { place: at("/top"), name: ACCESS_ACL.to_vec(), value, mode: XattrMode::Any }).expect("set");
        self.run(edit("etl", UserEdit::Add { principal: principal(FIRST_ID + 6, &[FIRST_ID + 7]) })).expect("added");
    }
}

#[test]
fn ids_in_use_are_skipped() {
    let mut cluster = SignOnCluster::at(LIFECYCLE_SINCE);
    cluster.use_first_ids();
    assert_eq!(cluster.enroll("ann"), FIRST_ID + 8);
}

#[test]
fn ids_from_before_level_5_are_marked_in_steps() {
    let mut cluster = SignOnCluster::new();
    cluster.use_first_ids();
    cluster.run(SetLevel { level: LIFECYCLE_SINCE }).expect("raised");
    assert_eq!(crate::account::are_ids_marked(&cluster.0.state), Ok(false));
    while cluster.run(MarkIds { limit: 1 }) == Ok(Reply::Step { more: true }) {}
    assert_eq!(cluster.enroll("ann"), FIRST_ID + 8);
}

#[test]
fn restore_skips_ids_although_the_backup_has_allocated_none() {
    let mut cluster = SignOnCluster::at(LIFECYCLE_SINCE);
    cluster.0.state.store(restore::writes(&cluster.0.state, CLUSTER, Timestamp::EPOCH).expect("restored"));
    assert_eq!([cluster.enroll("ann"), cluster.enroll("bob")], [FIRST_ID + 10_000, FIRST_ID + 10_001]);
}

#[test]
fn users_of_a_backup_from_before_level_4_are_indexed() {
    let mut cluster = SignOnCluster(TestNamespace::formatted());
    cluster.run(edit("ann", UserEdit::Add { principal: principal(7, &[]) })).expect("added");
    cluster.0.state.store(restore::writes(&cluster.0.state, CLUSTER, Timestamp::EPOCH).expect("restored"));
    assert_eq!(cluster.run(MarkIds { limit: 9 }), Ok(Reply::Step { more: false }));
    assert!(cluster.run(edit("bob", UserEdit::Add { principal: principal(7, &[]) })).is_err());
}

#[test]
fn first_id_above_the_block_selects_another_block() {
    const HIGH: u32 = 2_100_000_000;
    let mut cluster = SignOnCluster::at(LIFECYCLE_SINCE);
    cluster.conflicts(ImportAccounts {
        users: Vec::new(),
        groups: Vec::new(),
        revocations: None,
        ..ImportAccounts::default()
    });
    cluster.run(SignIn { first_id: HIGH, ..cluster.sign_in("ann", "ann") }).expect("created");
    assert!(cluster.user("ann").principal.uid >= HIGH + 2_000_000);
}

#[test]
fn entry_gets_the_id_of_its_hash_unless_an_account_has_had_that() {
    const FIRST: u32 = 1_100_000_000;
    let mut cluster = SignOnCluster::at(LIFECYCLE_SINCE);
    cluster
        .run(edit("old", UserEdit::Add { principal: principal(FIRST + 20, &[FIRST + 21, FIRST + 30]) }))
        .expect("added");
    cluster.run(edit("old", UserEdit::Remove { with_keys: false })).expect("removed");
    let entries = [("a", 10), ("b", 10), ("a", 99), ("c", 20), ("d", 30)].map(|(entry, hash)| (entry.to_owned(), hash));
    cluster.run(NumberEntries { entries: entries.to_vec() }).expect("numbered");
    let id = |entry| crate::account::pinned_id(&cluster.0.state, entry).expect("readable").expect("pinned") - FIRST;
    assert_eq!(["a", "b", "c", "d"].map(id), [10, 11, 22, 30]);
}
