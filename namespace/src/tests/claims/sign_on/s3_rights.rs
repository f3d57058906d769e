//! Checks the invariants of module `s3_rights`, and the keys that policies restrict.

use super::groups::edit_group;
use super::renames::rename;
use super::*;
use crate::command::SetNamedPolicy;
use crate::model::QueryError;
use crate::model::s3_rights::{EffectiveRights, S3Rights};
use crate::model::sign_on::{GroupEdit, LIFECYCLE_SINCE};

const GID: u32 = 70;

fn names(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

fn policy(name: &str, document: Option<&str>) -> SetNamedPolicy {
    SetNamedPolicy { name: name.to_owned(), document: document.map(str::to_owned) }
}

fn attach(user: &str, policies: &[&str], s3_only: Option<bool>) -> User {
    edit(user, UserEdit::SetRights { policies: Some(names(policies)), s3_only })
}

/// Returns a cluster in which ann has the policy `own`, and her group the policy `shared`.
fn cluster() -> SignOnCluster {
    let mut cluster = SignOnCluster::at(LIFECYCLE_SINCE);
    cluster.run(policy("own", Some("1"))).expect("stored");
    cluster.run(policy("shared", Some("2"))).expect("stored");
    cluster.run(edit_group("eng", GroupEdit::Add { gid: Some(GID), first_id: 1, claim: None })).expect("added");
    cluster.run(edit_group("eng", GroupEdit::SetPolicies { policies: names(&["shared"]) })).expect("attached");
    cluster.run(edit("ann", UserEdit::Add { principal: principal(7, &[GID]) })).expect("added");
    cluster.run(attach("ann", &["own", "own"], None)).expect("attached");
    cluster
}

impl SignOnCluster {
    fn rights(&self) -> Result<EffectiveRights, QueryError> {
        query::effective_rights(&self.0.state, AccessContext::SYSTEM, &principal(7, &[GID]))
    }

    fn documents(&self) -> Vec<String> {
        self.rights().expect("readable").policies.into_iter().map(|(_, document)| document).collect()
    }

    fn import_rights(&mut self, other: &Self) {
        self.0.clock = self.0.clock.max(other.0.clock) + 1;
        let state = &other.0.state;
        let policies = Some(query::named_policies(state, AccessContext::SYSTEM, "").expect("listed"));
        let group_rights = query::group_rights(state, GID).expect("readable").map(|rights| vec![(GID, rights)]);
        let (users, groups) =
            (query::users(state, "", 9).expect("listed"), query::groups(state, "", 9).expect("listed"));
        assert_eq!(
            self.conflicts(ImportAccounts { users, groups, revocations: None, policies, group_rights }),
            [""; 0]
        );
    }
}

/// Checks invariants 1 and 2.
#[test]
fn attached_policy_exists_and_cannot_be_removed() {
    let mut cluster = cluster();
    assert_eq!(cluster.documents(), ["1", "2"]);
    assert_eq!(code(cluster.run(attach("ann", &["missing"], None))), Code::NotFound);
    cluster.run(rename("ann", "anna")).expect("renamed");
    for (name, expected) in [("own", "user anna"), ("shared", "group eng")] {
        let refusal = cluster.run(policy(name, None));
        assert!(matches!(&refusal, Err(Error::PolicyAttached { holder, .. }) if holder == expected), "{refusal:?}");
    }
    cluster.run(edit("anna", UserEdit::Remove { with_keys: false })).expect("removed");
    cluster.run(edit_group("eng", GroupEdit::Remove)).expect("removed");
    for name in ["own", "shared"] {
        cluster.run(policy(name, None)).expect("removed");
    }
}

#[test]
fn policies_have_limits() {
    let mut cluster = cluster();
    let long = "x".repeat(21 << 10);
    for (name, document) in
        [("", "1"), ("a,b", "1"), ("a\0", "1"), ("none", "1"), (&long, "1"), ("a", ""), ("a", &long)]
    {
        assert_eq!(code(cluster.run(policy(name, Some(document)))), Code::InvalidArgument);
    }
    assert_eq!(["c", "d", "e"].map(|name| cluster.run(policy(name, Some("1"))).is_ok()), [true, true, false]);
    assert_eq!(code(cluster.run(attach("ann", &["own"; 65], None))), Code::InvalidArgument);
    cluster.run(policy("own", Some(&long[..100]))).expect("replaced");
    assert!(matches!(cluster.rights(), Err(QueryError::Refused(Error::TooManyRights { .. }))));
}

/// Checks invariant 3.
#[test]
fn policies_of_a_group_survive_a_rename_in_the_directory() {
    let mut cluster = SignOnCluster::at(LIFECYCLE_SINCE);
    let listed = |name: &str| SyncDirectory { groups: vec![(name.to_owned(), GID)], ..SyncDirectory::default() };
    cluster.run(listed("old")).expect("listed");
    cluster.run(policy("deny", Some("1"))).expect("stored");
    cluster.run(edit_group("old", GroupEdit::SetPolicies { policies: names(&["deny"]) })).expect("attached");
    cluster.run(SyncDirectory { dropped_groups: names(&["old"]), ..listed("new") }).expect("renamed");
    assert_eq!(cluster.documents(), ["1"]);
    cluster.run(edit_group("70", GroupEdit::SetPolicies { policies: Vec::new() })).expect("detached by gid");
    assert_eq!(cluster.documents(), [""; 0]);
}

/// Checks invariants 2 and 4.
#[test]
fn later_change_of_rights_wins_in_both_clusters() {
    let (mut primary, mut standby) = (cluster(), SignOnCluster::at(LIFECYCLE_SINCE));
    standby.import_rights(&primary);
    assert_eq!(standby.documents(), ["1", "2"]);
    primary.0.clock = standby.0.clock;
    primary.run(attach("ann", &[], Some(true))).expect("detached");
    standby.run(policy("shared", Some("3"))).expect("replaced");
    primary.import_rights(&standby);
    standby.import_rights(&primary);
    for cluster in [&primary, &standby] {
        assert_eq!((cluster.documents(), cluster.user("ann").is_s3_only()), (names(&["3"]), true));
    }

    let rights = Some(S3Rights { policies: names(&["lost"]), s3_only: false, changed: Timestamp::EPOCH });
    let users = vec![("bob".to_owned(), UserRow { rights, ..UserRow::new(principal(7, &[]), Timestamp::EPOCH) })];
    let mut third = SignOnCluster::at(LIFECYCLE_SINCE);
    third.conflicts(ImportAccounts { users, ..ImportAccounts::default() });
    assert_eq!(third.documents(), [""], "a missing policy must reach the gateway");
}

#[test]
fn user_that_is_limited_to_s3_has_no_login_and_no_key_pair() {
    let mut cluster = SignOnCluster::at(LIFECYCLE_SINCE);
    cluster.log_in("ann", 1, false).expect("logged in");
    for (number, user) in [(2, Some("ann".to_owned())), (3, None)] {
        let key_pair = Some(UserKeyPair { public: key(number), acts_for: Vec::new() });
        let plain = AccessKeyRow::new(principal(FIRST_ID, &[]), Vec::new(), Timestamp::EPOCH);
        let row = AccessKeyRow { user, key_pair, ..plain };
        cluster.run(PutAccessKey { id: format!("KEY{number}"), row, replaces: None }).expect("stored");
    }
    cluster.run(attach("ann", &[], Some(true))).expect("limited");
    assert_eq!([1, 2, 3].map(|number| cluster.identity(number)), [const { ResolvedIdentity::Revoked }; 3]);
    cluster.0.clock += HOUR;
    assert!(matches!(cluster.log_in("ann", 4, false), Err(Error::S3OnlyUser { .. })));
    cluster.run(cluster.sign_in("ann", "ann")).expect("temporary S3 credentials are still issued");
}

#[test]
fn restricted_key_has_no_key_pair_and_is_replaced_atomically() {
    let mut cluster = cluster();
    let plain = AccessKeyRow::new(principal(0, &[]), vec![1], Timestamp::EPOCH);
    let plain = AccessKeyRow { user: Some("ann".to_owned()), ..plain };
    let restricted = AccessKeyRow { policy: Some("3".to_owned()), ..plain.clone() };
    let put =
        |row: &AccessKeyRow, replaces| PutAccessKey { id: "ann@example.com".to_owned(), row: row.clone(), replaces };
    let stored = |cluster: &SignOnCluster| {
        query::access_key(&cluster.0.state, AccessContext::SYSTEM, "ann@example.com").expect("the key exists")
    };
    let key_pair = Some(UserKeyPair { public: key(1), acts_for: Vec::new() });
    assert_eq!(code(cluster.run(put(&AccessKeyRow { key_pair, ..restricted.clone() }, None))), Code::InvalidArgument);
    cluster.run(put(&plain, None)).expect("stored");
    let first = stored(&cluster).row;
    assert_eq!(code(cluster.run(put(&restricted, None))), Code::Exists);
    let orphan = AccessKeyRow { user: Some("nobody".to_owned()), ..plain };
    assert_eq!(code(cluster.run(put(&orphan, Some(true)))), Code::NotFound);
    assert_eq!(stored(&cluster).row, first, "a refused replacement must keep the key");
    cluster.run(put(&AccessKeyRow { suspended: Some(true), ..restricted }, Some(true))).expect("replaced");
    let second = stored(&cluster);
    assert!(second.disabled && second.row.policy.is_some() && second.row.created > first.created);
}
