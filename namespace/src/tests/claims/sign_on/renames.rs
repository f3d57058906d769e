//! Checks the invariants of module `user_renames`.

use super::*;
use crate::model::sign_on::LIFECYCLE_SINCE;
use crate::rules::user_names;

pub(super) fn rename(name: &str, to: &str) -> User {
    edit(name, UserEdit::Rename { to: to.to_owned() })
}

#[test]
fn keys_and_logins_follow_a_rename() {
    let mut cluster = SignOnCluster::at(LIFECYCLE_SINCE);
    (1..=3).for_each(|number| assert!(cluster.log_in("ann", number, false).is_ok()));
    let user = Some("ann".to_owned());
    let row = AccessKeyRow {
        principal: principal(0, &[]),
        sealed: Vec::new(),
        created: Timestamp::EPOCH,
        user,
        key_pair: None,
        expires: None,
        policy: None,
        suspended: None,
    };
    cluster.run(PutAccessKey { id: "KEY".to_owned(), row, replaces: None }).expect("stored");
    cluster.run(rename("ann", "anna")).expect("renamed");
    let access_key = query::access_key(&cluster.0.state, AccessContext::SYSTEM, "KEY").expect("it exists");
    assert_eq!(access_key.row.user.as_deref(), Some("anna"));
    assert!(matches!(cluster.identity(1), ResolvedIdentity::Login { login, .. } if login.user == "anna"));

    let page = |after: Option<PublicKey>| {
        let now = Timestamp::from_nanos(cluster.0.clock);
        query::logins_of(&cluster.0.state, AccessContext::SYSTEM, "anna", after.as_ref(), now).expect("listed")
    };
    assert_eq!((page(None).0.len(), page(page(None).1).0.len()), (2, 1));
    cluster.log_in("ann", 1, true).expect("renewed");
    cluster.run(edit("ann", UserEdit::Release)).expect("released");
    assert!(cluster.is_logged_in(1) && !cluster.is_logged_in(2));
}

/// Checks invariant 1.
#[test]
fn former_name_is_reserved_until_it_is_released() {
    let mut cluster = SignOnCluster::at(LIFECYCLE_SINCE);
    cluster.enroll("ann");
    cluster.enroll("bob");
    cluster.run(rename("ann", "anna")).expect("renamed");
    assert!(cluster.run(cluster.sign_in("namesake", "ann")).is_err() && cluster.run(rename("bob", "ann")).is_err());
    assert!(cluster.conflicts(directory_users(&[("ann", 2001)]))[0].contains("ann is a former name of anna"));
    assert!(cluster.run(rename("bob", "anna")).is_err() && cluster.run(rename("bob", "root")).is_err());
    cluster.run(rename("anna", "annie")).expect("renamed");
    assert!(cluster.run(rename("annie", "third")).is_err(), "the number of former names is limited");
    cluster.run(rename("annie", "anna")).expect("its own former name is free for it");
    cluster.run(edit("ann", UserEdit::Release)).expect("released");
    cluster.run(cluster.sign_in("namesake", "ann")).expect("created");
}

/// Checks invariant 3.
#[test]
fn login_does_not_pass_to_a_user_with_the_same_epoch() {
    let mut cluster = SignOnCluster::at(LIFECYCLE_SINCE);
    cluster.conflicts(directory_users(&[("ann", 2001), ("bob", 2002)]));
    cluster.run(edit("ann", UserEdit::Trust { subject: subject("ann") })).expect("trusted");
    cluster.log_in("ann", 1, false).expect("logged in");
    cluster.run(edit("ann", UserEdit::Remove { with_keys: false })).expect("removed");
    cluster.run(rename("bob", "ann")).expect("renamed");
    assert_eq!(cluster.identity(1), ResolvedIdentity::Revoked);
}

#[test]
fn names_of_people_are_valid_from_level_5() {
    for name in ["o'neil", "jürgen", "ann@example.com", "4711a", "李娜"] {
        assert!(
            user_names::check(name, LIFECYCLE_SINCE).is_ok() && user_names::check(name, ClusterLevel::SIGN_ON).is_err(),
            "{name}"
        );
    }
    for name in
        ["", "104711", "-a", "@a", "'a", ".a", "a b", "a:b", "a/b", "a\u{202e}", "a\u{9b}", "u\u{308}", &"ü".repeat(33)]
    {
        assert!(user_names::check(name, LIFECYCLE_SINCE).is_err(), "{name:?}");
    }
}
