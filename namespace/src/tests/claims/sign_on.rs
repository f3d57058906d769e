//! Tests of sign-ins, logins, groups and imports of accounts.

mod groups;
mod id_marks;
mod imports;
mod merges;
mod renames;
mod revocations;
mod s3_rights;
mod statements;

use types::{ClusterLevel, Timestamp};

use super::*;
use crate::command::{
    ExpireLogins, ImportAccounts, OpenSession, PutAccessKey, SetLevel, SetSupergroup, SignIn, SignOut, SyncDirectory,
    User,
};
use crate::model::identity::{PublicKey, SessionOwner, UserKeyPair};
use crate::model::limits::MAX_IMPORTED;
use crate::model::sign_on::{AccountSource, ClaimedGroups, Enrollment, GroupRow, LoginTerms, Subject};
use crate::model::{AccessKeyRow, Principal, UserEdit, UserRow};
use crate::query::ResolvedIdentity;

const FIRST_ID: u32 = 5000;
const LIFETIME: u64 = 1000;
const HOUR: u64 = 3_600_000_000_000;

fn key(number: u8) -> PublicKey {
    PublicKey::from_bytes([number; 32])
}

fn subject(id: &str) -> Subject {
    Subject { provider: "corp".to_owned(), id: id.to_owned() }
}

fn principal(uid: u32, groups: &[u32]) -> Principal {
    Principal { uid, gid: uid, groups: groups.to_vec(), path_check: None, verbatim: None }
}

fn edit(name: &str, order: UserEdit) -> User {
    User { name: name.to_owned(), order }
}

fn set_disabled(name: &str, disabled: bool) -> User {
    edit(name, UserEdit::Change { uid: None, gid: None, groups: None, disabled: Some(disabled) })
}

fn directory_users(users: &[(&str, u32)]) -> SyncDirectory {
    let users = users.iter().map(|(name, uid)| ((*name).to_owned(), principal(*uid, &[]))).collect();
    SyncDirectory { users, ..SyncDirectory::default() }
}

struct SignOnCluster(TestNamespace);

impl SignOnCluster {
    fn new() -> Self {
        Self::at(ClusterLevel::SIGN_ON)
    }

    fn at(level: ClusterLevel) -> Self {
        let mut cluster = Self(TestNamespace::formatted());
        cluster.run(SetLevel { level }).expect("the level is raised");
        cluster
    }

    fn run(&mut self, command: impl Into<Command>) -> Result<Reply, Error> {
        let result = self.0.run(command);
        invariants::check(&self.0.state);
        crate::checks::rows::check(&self.0.state);
        result
    }

    /// Returns a sign-in that was authenticated just now, and may create the user `name`.
    fn sign_in(&self, id: &str, name: &str) -> SignIn {
        SignIn {
            subject: subject(id),
            authenticated: Timestamp::from_nanos(self.0.clock),
            enrollment: Some(Enrollment::Create { name: name.to_owned() }),
            groups: None,
            first_id: FIRST_ID,
            login: None,
            statement: None,
        }
    }

    fn log_in(&mut self, name: &str, number: u8, is_renewal: bool) -> Result<Reply, Error> {
        let login = Some(LoginTerms { key: key(number), lifetime_nanos: LIFETIME, is_renewal });
        self.run(SignIn { login, ..self.sign_in(name, name) })
    }

    fn identity(&self, number: u8) -> ResolvedIdentity {
        query::identity(&self.0.state, &key(number), Timestamp::from_nanos(self.0.clock)).expect("readable")
    }

    fn is_logged_in(&self, number: u8) -> bool {
        matches!(self.identity(number), ResolvedIdentity::Login { .. })
    }

    fn user(&self, name: &str) -> UserRow {
        query::user(&self.0.state, name).expect("the user exists")
    }

    fn conflicts(&mut self, command: impl Into<Command>) -> Vec<String> {
        let Ok(Reply::Conflicts { conflicts }) = self.run(command) else { panic!("an import lists its conflicts") };
        conflicts.iter().map(ToString::to_string).collect()
    }
}

#[test]
fn raising_the_level_indexes_existing_users() {
    let mut cluster = SignOnCluster(TestNamespace::formatted());
    cluster.run(edit("ann", UserEdit::Add { principal: principal(7, &[]) })).expect("added");
    cluster.run(set_disabled("ann", true)).expect("disabled");
    assert_eq!(cluster.user("ann").not_before, None, "older members would drop the field");
    for _ in 0..2 {
        cluster.run(SetLevel { level: ClusterLevel::SIGN_ON }).expect("raised");
    }
    assert_eq!(query::user_with_uid(&cluster.0.state, 7).expect("readable").expect("indexed").0, "ann");
    assert_eq!(code(cluster.run(edit("bob", UserEdit::Add { principal: principal(7, &[]) }))), Code::InvalidArgument);
    for name in ["b", "c", "d"] {
        cluster.run(cluster.sign_in(name, name)).expect("created");
    }
    assert!(matches!(cluster.run(cluster.sign_in("e", "e")), Err(Error::TooManyUsers { .. })));
}

#[test]
fn subject_selects_the_user_and_takes_over_no_other() {
    let mut cluster = SignOnCluster::new();
    cluster.run(edit("local", UserEdit::Add { principal: principal(FIRST_ID, &[]) })).expect("added");
    cluster.run(cluster.sign_in("1", "ann")).expect("created");
    assert_eq!(cluster.user("ann").principal, principal(FIRST_ID + 1, &[]), "a taken id is skipped");
    let before = cluster.0.state.rows().len();
    cluster.run(cluster.sign_in("1", "local")).expect("a changed name is ignored");
    for name in ["ann", "local", "root"] {
        assert!(matches!(cluster.run(cluster.sign_in("2", name)), Err(Error::UserNameTaken { .. })), "{name}");
        let enrollment = Some(Enrollment::Link { name: name.to_owned() });
        assert_eq!(code(cluster.run(SignIn { enrollment, ..cluster.sign_in("2", name) })), Code::Denied, "{name}");
    }
    let stranger = SignIn { enrollment: None, ..cluster.sign_in("2", "bob") };
    assert!(matches!(cluster.run(stranger), Err(Error::UnknownSubject { .. })));
    for (id, name) in [("2", "a@b"), ("", "bob"), ("a\0b", "bob"), (&"s".repeat(256), "bob")] {
        assert_eq!(code(cluster.run(cluster.sign_in(id, name))), Code::InvalidArgument, "{id:?} {name}");
    }
    assert_eq!(cluster.0.state.rows().len(), before);
}

#[test]
fn ids_are_never_reused() {
    let mut cluster = SignOnCluster::new();
    cluster.run(cluster.sign_in("1", "ann")).expect("created");
    cluster.run(edit("ann", UserEdit::Remove { with_keys: false })).expect("removed");
    cluster.run(cluster.sign_in("1", "ann")).expect("created again");
    assert_eq!(cluster.user("ann").principal.uid, FIRST_ID + 1);
    let groups = (2..5).map(|offset| (format!("g{offset}"), FIRST_ID + offset)).collect();
    assert!(cluster.conflicts(SyncDirectory { groups, ..SyncDirectory::default() }).is_empty());
    assert!(matches!(cluster.run(cluster.sign_in("2", "bob")), Err(Error::NoFreeId { .. })));
    cluster.run(SignIn { first_id: FIRST_ID + 5, ..cluster.sign_in("2", "bob") }).expect("the advice works");
}

#[test]
fn groups_follow_the_token_and_never_name_the_supergroup() {
    let mut cluster = SignOnCluster::new();
    cluster.run(SetSupergroup { gid: Some(600) }).expect("set");
    cluster.conflicts(SyncDirectory { groups: vec![("admins".to_owned(), 600)], ..SyncDirectory::default() });
    cluster.run(cluster.sign_in("bob", "bob")).expect("created");
    let mut groups_after = |names: &[&str], is_admin| {
        let groups = Some(ClaimedGroups { names: names.iter().map(|name| (*name).to_owned()).collect(), is_admin });
        cluster.run(SignIn { groups, ..cluster.sign_in("ann", "ann") }).map(|_| cluster.user("ann").principal.groups)
    };
    assert_eq!(groups_after(&["eng", "admins", "eng", "7", "a:b", ""], false), Ok(vec![FIRST_ID + 2]));
    assert_eq!(groups_after(&["bob"], true), Ok(vec![600, FIRST_ID + 3]), "bob's private group is not claimed");
    assert!(matches!(groups_after(&["x", "y"], false), Err(Error::TooManyGroups { .. })));
    assert_eq!(groups_after(&[], false), Ok(Vec::new()));
    assert_eq!(query::group_with_gid(&cluster.0.state, FIRST_ID + 1).expect("readable").expect("private").0, "ann");
}

#[test]
fn trusted_subject_keeps_the_groups_of_its_user() {
    let mut cluster = SignOnCluster::new();
    let trust = |name, id| edit(name, UserEdit::Trust { subject: subject(id) });
    for (name, uid) in [("etl", 7), ("other", 8)] {
        cluster.run(edit(name, UserEdit::Add { principal: principal(uid, &[4]) })).expect("added");
    }
    for id in ["etl", "etl", "second"] {
        cluster.run(trust("etl", id)).expect("trusted");
    }
    assert_eq!(code(cluster.run(trust("etl", "third"))), Code::InvalidArgument, "the limit of subjects");
    assert_eq!(code(cluster.run(trust("other", "etl"))), Code::InvalidArgument, "the subject is taken");
    let groups = Some(ClaimedGroups { names: vec!["eng".to_owned()], is_admin: true });
    cluster.run(SignIn { groups, ..cluster.sign_in("etl", "x") }).expect("signed in");
    assert_eq!(cluster.user("etl").principal, principal(7, &[4]));
    cluster.log_in("etl", 1, false).expect("logged in");
    cluster.run(edit("etl", UserEdit::Distrust { subject: subject("etl") })).expect("removed");
    assert_eq!(cluster.identity(1), ResolvedIdentity::Revoked);
    assert_eq!(code(cluster.run(edit("etl", UserEdit::Distrust { subject: subject("etl") }))), Code::NotFound);
}

/// Checks invariant 1 of module `logins`.
#[test]
fn revocation_ends_logins_until_a_new_authentication() {
    let revocations =
        [vec![edit("ann", UserEdit::SignOut)], vec![set_disabled("ann", true), set_disabled("ann", false)]];
    for revocation in revocations {
        let mut cluster = SignOnCluster::new();
        cluster.log_in("ann", 1, false).expect("logged in");
        cluster.log_in("bob", 2, false).expect("logged in");
        let old_token = cluster.sign_in("ann", "ann");
        for command in revocation {
            cluster.run(command).expect("changed");
            assert_eq!(cluster.identity(1), ResolvedIdentity::Revoked);
        }
        assert!(cluster.is_logged_in(2));
        assert!(matches!(cluster.run(old_token), Err(Error::SignedOut { .. })));
        assert!(matches!(cluster.log_in("ann", 1, true), Err(Error::SignedOut { .. })));
        cluster.log_in("ann", 1, false).expect("a new authentication revives the key");
        assert!(cluster.is_logged_in(1));
        cluster.run(set_disabled("ann", true)).expect("disabled");
        assert!(matches!(cluster.log_in("ann", 3, false), Err(Error::UserDisabled { .. })));
    }
}

/// Checks invariant 2 of module `logins`.
#[test]
fn key_of_a_login_passes_to_no_other_holder() {
    let mut cluster = SignOnCluster::new();
    let put_key = |number| {
        let key_pair = Some(UserKeyPair { public: key(number), acts_for: Vec::new() });
        let row = AccessKeyRow {
            principal: principal(7, &[]),
            sealed: vec![1],
            created: Timestamp::EPOCH,
            user: None,
            expires: None,
            policy: None,
            suspended: None,
            key_pair,
        };
        PutAccessKey { id: format!("KEY{number}"), row, replaces: None }
    };
    cluster.log_in("ann", 1, false).expect("logged in");
    cluster.run(put_key(2)).expect("stored");
    assert_eq!(cluster.log_in("bob", 1, false), Err(Error::KeyPairKnown));
    assert_eq!(cluster.log_in("ann", 2, false), Err(Error::KeyPairKnown));
    assert_eq!(cluster.run(put_key(1)), Err(Error::KeyPairKnown));
    cluster.run(edit("ann", UserEdit::Remove { with_keys: false })).expect("removed");
    assert_eq!(cluster.log_in("ann", 1, false), Err(Error::KeyPairKnown), "the name belongs to a new user");
    cluster.log_in("ann", 3, false).expect("logged in");
    assert_eq!(cluster.identity(1), ResolvedIdentity::Revoked);
    cluster.log_in("ann", 4, false).expect("logged in");
    cluster.log_in("bob", 5, false).expect("logged in");
    let is_shared = |other| query::are_logins_of_one_user(&cluster.0.state, &key(3), &key(other)).expect("readable");
    assert_eq!([1, 2, 4, 5].map(is_shared), [false, false, true, false]);
}

#[test]
fn logins_expire_and_are_removed_with_their_sessions() {
    let mut cluster = SignOnCluster::new();
    let open = |number| OpenSession { client: "test".to_owned(), owner: Some(SessionOwner::Key(key(number))) };
    for number in 1..=3 {
        cluster.log_in("ann", number, false).expect("logged in");
        cluster.run(open(number)).expect("opened");
    }
    assert!(matches!(cluster.log_in("ann", 4, false), Err(Error::TooManyLogins { .. })));
    cluster.0.clock += LIFETIME;
    assert_eq!(cluster.run(ExpireLogins { limit: 9 }), Ok(Reply::Step { more: false }));
    assert_eq!(cluster.identity(1), ResolvedIdentity::Expired);
    cluster.0.clock += HOUR;
    cluster.log_in("ann", 3, true).expect("an expired login is renewed");
    assert_eq!(cluster.run(ExpireLogins { limit: 1 }), Ok(Reply::Step { more: true }));
    assert_eq!(cluster.run(ExpireLogins { limit: 1 }), Ok(Reply::Step { more: false }));
    assert_eq!((cluster.identity(2), cluster.is_logged_in(3)), (ResolvedIdentity::Unknown, true));
    assert_eq!(cluster.run(open(1)), Err(Error::KeyRevoked));
    let session_count = |cluster: &SignOnCluster| cluster.0.state.rows().keys().filter(|key| key[0] == b's').count();
    assert_eq!(session_count(&cluster), 1);
    for _ in 0..2 {
        cluster.run(SignOut { key: key(3) }).expect("signing out is idempotent");
    }
    assert_eq!((cluster.identity(3), session_count(&cluster)), (ResolvedIdentity::Unknown, 0));
}

#[test]
fn directory_changes_only_its_own_users_and_no_uid() {
    let mut cluster = SignOnCluster::new();
    cluster.run(edit("local", UserEdit::Add { principal: principal(1001, &[4]) })).expect("added");
    let conflicts = cluster.conflicts(directory_users(&[("local", 1001), ("ann", 1002), ("bob", 1001)]));
    assert_eq!(conflicts, ["user bob: uid 1001 is that of local"]);
    assert_eq!(
        cluster.conflicts(directory_users(&[("ann", 1003)])),
        ["user ann: it has uid 1002 in the cluster, not 1003"]
    );
    assert_eq!(cluster.conflicts(directory_users(&[("a*)(", 1004)])).len(), 1);
    let link = |cluster: &SignOnCluster, id| SignIn {
        enrollment: Some(Enrollment::Link { name: "ann".to_owned() }),
        ..cluster.sign_in(id, "ann")
    };
    cluster.run(link(&cluster, "ann")).expect("linked");
    assert!(matches!(cluster.run(link(&cluster, "successor")), Err(Error::UserNameTaken { .. })));
    cluster.log_in("ann", 1, false).expect("logged in");

    let departed_users = vec!["ann".to_owned(), "local".to_owned(), "unknown".to_owned()];
    cluster.conflicts(SyncDirectory { departed_users, ..SyncDirectory::default() });
    assert!(cluster.user("ann").is_disabled() && !cluster.user("local").is_disabled());
    assert_eq!(cluster.user("local").principal.groups, [4]);
    assert_eq!(code(cluster.run(set_disabled("ann", false))), Code::InvalidArgument);
    cluster.conflicts(directory_users(&[("ann", 1002)]));
    assert!(!cluster.user("ann").is_disabled() && !cluster.is_logged_in(1));
    cluster.run(set_disabled("ann", true)).expect("disabled");
    cluster.conflicts(directory_users(&[("ann", 1002)]));
    assert!(cluster.user("ann").is_disabled(), "the directory does not overrule an operator");
    assert_eq!(code(cluster.run(directory_users(&[("ann", 1002); MAX_IMPORTED + 1]))), Code::InvalidArgument);
}

#[test]
fn group_of_the_directory_can_be_renamed_but_not_renumbered() {
    let mut cluster = SignOnCluster::new();
    let sync = |name: &str, gid, dropped: &[&str]| SyncDirectory {
        groups: vec![(name.to_owned(), gid)],
        dropped_groups: dropped.iter().map(|name| (*name).to_owned()).collect(),
        ..SyncDirectory::default()
    };
    assert!(cluster.conflicts(sync("eng", 2000, &[])).is_empty());
    assert_eq!(cluster.conflicts(sync("eng", 2001, &[])), ["group eng: it has gid 2000 in the cluster, not 2001"]);
    assert_eq!(cluster.conflicts(sync("dev", 2000, &[])), ["group dev: gid 2000 is that of eng"]);
    assert!(cluster.conflicts(sync("dev", 2000, &["eng"])).is_empty());
    let dev = GroupRow::new(2000, Some(AccountSource::Directory));
    assert_eq!(query::groups(&cluster.0.state, "", 10), Ok(vec![("dev".to_owned(), dev)]));
}

#[test]
fn imported_accounts_keep_their_ids_and_subjects() {
    let mut source = SignOnCluster::new();
    let groups = Some(ClaimedGroups { names: vec!["eng".to_owned()], is_admin: false });
    source.run(SignIn { groups, ..source.sign_in("1", "ann") }).expect("created");
    let users = query::users(&source.0.state, "", 10).expect("listed");
    let import = ImportAccounts {
        revocations: None,
        users,
        groups: query::groups(&source.0.state, "", 10).expect("listed"),
        ..ImportAccounts::default()
    };

    let mut target = SignOnCluster::new();
    for _ in 0..2 {
        assert!(target.conflicts(import.clone()).is_empty());
    }
    target.run(SignIn { enrollment: None, ..target.sign_in("1", "ann") }).expect("the subject is known");
    assert_eq!(target.user("ann").principal, source.user("ann").principal);
    target.run(target.sign_in("2", "bob")).expect("created");
    assert_eq!(target.user("bob").principal.uid, FIRST_ID + 2);

    let mut diverged = SignOnCluster::new();
    diverged.run(diverged.sign_in("2", "bob")).expect("created");
    assert_eq!(diverged.conflicts(import), ["user ann: uid 5000 is that of bob"]);
}
