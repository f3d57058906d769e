//! Checks the invariants of module `account_merges`.

use super::groups::edit_group;
use super::renames::rename;
use super::*;
use crate::model::sign_on::{GroupEdit, LIFECYCLE_SINCE};

impl SignOnCluster {
    /// Imports all accounts of another cluster with their history, at the later of both times, and returns the conflicts.
    fn merge(&mut self, other: &mut Self) -> Vec<String> {
        self.0.clock = self.0.clock.max(other.0.clock) + 1;
        let state = &other.0.state;
        let revocations = Some(query::revocations(state, AccessContext::SYSTEM, None, 10).expect("listed"));
        let user = |(name, row): (String, UserRow)| (name, row.clone().with_history(&row.history()).expect("valid"));
        let group = |(name, row): (String, GroupRow)| (name, row.clone().with_history(&row.history()).expect("valid"));
        let users = query::users(state, "", 10).expect("listed").into_iter().map(user).collect();
        let groups = query::groups(state, "", 10).expect("listed").into_iter().map(group).collect();
        self.conflicts(ImportAccounts {
            users: Vec::new(),
            groups: Vec::new(),
            revocations,
            ..ImportAccounts::default()
        });
        let import = ImportAccounts { users, groups, revocations: None, ..ImportAccounts::default() };
        let conflicts = self.conflicts(import.clone());
        let merged = query::users(&self.0.state, "", 10);
        assert_eq!(
            (self.conflicts(import), query::users(&self.0.state, "", 10)),
            (conflicts.clone(), merged),
            "invariant 4"
        );
        other.0.clock = self.0.clock;
        conflicts
    }
}

fn pair() -> [SignOnCluster; 2] {
    let [mut primary, mut standby] = [(); 2].map(|()| SignOnCluster::at(LIFECYCLE_SINCE));
    primary.claim(&["eng"]);
    assert_eq!(standby.merge(&mut primary), [""; 0]);
    [primary, standby]
}

/// Checks invariant 1.
#[test]
fn each_part_of_a_user_follows_its_own_latest_change() {
    let [mut primary, mut standby] = pair();
    standby.log_in("ann", 1, false).expect("logged in");
    primary.0.clock = standby.0.clock;
    primary.run(set_disabled("ann", true)).expect("disabled");
    standby.0.clock = primary.0.clock;
    standby.run(rename("ann", "anna")).expect("renamed");
    assert_eq!([primary.merge(&mut standby), standby.merge(&mut primary)].concat(), [""; 0]);
    assert!(primary.user("anna").disabled && standby.user("anna").disabled);

    primary.run(set_disabled("anna", false)).expect("enabled");
    primary
        .run(edit("anna", UserEdit::Change { uid: None, gid: None, groups: Some(Vec::new()), disabled: None }))
        .expect("changed");
    assert_eq!([primary.merge(&mut standby), standby.merge(&mut primary)].concat(), [""; 0]);
    assert!(
        !standby.user("anna").disabled && standby.user("anna").principal.groups.is_empty() && !standby.is_logged_in(1)
    );
}

/// Checks invariant 2.
#[test]
fn strangers_with_one_uid_are_not_merged() {
    let [mut primary, mut standby] = [(); 2].map(|()| SignOnCluster::at(LIFECYCLE_SINCE));
    standby.enroll("bob");
    primary.0.clock += HOUR;
    primary.enroll("ann");
    primary.run(rename("ann", "anna")).expect("renamed");
    assert_eq!(standby.merge(&mut primary), [format!("user anna: uid {FIRST_ID} is that of bob")]);
    primary.run(edit("anna", UserEdit::Remove { with_keys: false })).expect("removed");
    standby.merge(&mut primary);
    assert_eq!(standby.user("bob").principal.uid, FIRST_ID);
}

/// Checks invariant 3.
#[test]
fn removed_accounts_do_not_return() {
    let [mut primary, mut standby] = pair();
    primary.run(edit("ann", UserEdit::Remove { with_keys: false })).expect("removed");
    primary.run(edit_group("eng", GroupEdit::Remove)).expect("removed");
    assert_eq!(primary.merge(&mut standby).len(), 2);
    assert_eq!(standby.merge(&mut primary), [""; 0]);
    for state in [&primary.0.state, &standby.0.state] {
        assert_eq!((query::users(state, "", 9), query::groups(state, "", 9)), (Ok(Vec::new()), Ok(Vec::new())));
    }
}

#[test]
fn distrust_and_its_end_travel() {
    let [mut primary, mut standby] = pair();
    primary.run(edit("ann", UserEdit::Distrust { subject: subject("ann") })).expect("distrusted");
    standby.merge(&mut primary);
    assert!(matches!(standby.run(standby.sign_in("ann", "other")), Err(Error::DistrustedSubject { .. })));
    primary.run(edit("ann", UserEdit::Trust { subject: subject("ann") })).expect("trusted");
    primary.merge(&mut standby);
    standby.merge(&mut primary);
    standby.log_in("ann", 1, false).expect("logged in");
}

#[test]
fn change_from_the_future_is_refused() {
    let [mut primary, mut standby] = pair();
    primary.0.clock += HOUR;
    primary.run(set_disabled("ann", true)).expect("disabled");
    let users = query::users(&primary.0.state, "", 9).expect("listed");
    let conflicts =
        standby.conflicts(ImportAccounts { users, groups: Vec::new(), revocations: None, ..ImportAccounts::default() });
    assert!(conflicts[0].contains("synchronize the clocks"), "{conflicts:?}");
}
