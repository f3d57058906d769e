use std::collections::BTreeSet;

use namespace::command::{Command, Principal, SetSupergroup};
use namespace::identity::{PublicKey, SessionOwner, UidRange};
use types::{Code, NodeId};

use super::*;
use crate::rpc::access::users::UserKey;
use crate::tests::credentials::methods;

const SUPERGROUP: u32 = 600;

fn user(uid: u32, groups: &[u32]) -> Requester {
    let principal = Principal { uid, gid: uid, groups: groups.to_vec(), path_check: None, verbatim: None };
    Requester::User(Arc::new(AuthenticatedUser { principal, name: Some(format!("user{uid}")), key: None }))
}

const KEY: PublicKey = PublicKey::from_bytes([7; 32]);

/// Returns a user with a key that also acts for `others`.
fn user_with_key(uid: u32, others: &[UidRange]) -> Requester {
    let principal = Principal { uid, gid: uid, groups: Vec::new(), path_check: None, verbatim: None };
    let key = Some(UserKey {
        id: "K".into(),
        public: KEY,
        is_login: false,
        acts_for: others.to_vec(),
        supergroup: Some(SUPERGROUP),
    });
    Requester::User(Arc::new(AuthenticatedUser { principal, name: Some("the key K".to_owned()), key }))
}

fn datanode() -> Requester {
    Requester::Datanode { name: "dn1".into(), node: Some(NodeId::new(1)) }
}

fn invited_node() -> Requester {
    Requester::Invited { name: "dn2".into(), invitation: KEY }
}

fn allowed_methods(requester: &Requester) -> BTreeSet<String> {
    let may_call = |method: &String| {
        let required = permission(method).unwrap_or_else(|| panic!("{method} is missing from the permission table"));
        requester.check(required, Some(SUPERGROUP)).is_ok()
    };
    methods().into_iter().filter(may_call).collect()
}

/// Checks invariant 3 and the table in docs/operations/security.md.
#[test]
fn each_caller_kind_may_call_only_its_methods() {
    let method_set =
        |names: &[&str]| -> BTreeSet<String> { names.iter().map(|name| format!("/ashlar.v1.{name}")).collect() };
    let unidentified = Requester::Unidentified("socket closed".into());
    let stream = method_set(&["Metadata/Stream"]);
    let user_methods = method_set(&[
        "Admin/Classes",
        "Admin/Describe",
        "Admin/Fsck",
        "Admin/Jobs",
        "Admin/Policies",
        "Admin/Report",
        "Admin/ReportKeptWrites",
        "Admin/ReportLostWrites",
        "Admin/Status",
        "Admin/Upgrade",
        "Admin/Writable",
        "SignOn/DescribeDirectory",
        "SignOn/FindInDirectory",
        "SignOn/SignOnStatus",
    ]);
    let sign_in_methods = method_set(&["SignOn/Identify", "SignOn/Providers", "SignOn/SignIn", "SignOn/SignOut"]);
    let user_methods = &user_methods | &sign_in_methods;
    let datanode_methods = method_set(&["Datanodes/Heartbeat", "Datanodes/LocateStripe", "Datanodes/Register"]);
    let report = method_set(&["Admin/ReportCertificate", "Admin/ReportGateway"]);
    let join = method_set(&["Datanodes/Join"]);
    let node_methods =
        &(&datanode_methods | &join) | &method_set(&["Raft/PrepareKeys", "Raft/ReadSnapshot", "Raft/Send"]);

    assert_eq!(allowed_methods(&Requester::Trusted(None)), methods());
    assert_eq!(allowed_methods(&unidentified), stream);
    assert_eq!(allowed_methods(&Requester::SigningIn(KEY)), sign_in_methods);
    assert_eq!(allowed_methods(&user(1001, &[])), &stream | &user_methods);
    assert_eq!(allowed_methods(&user(1001, &[SUPERGROUP])), &(&methods() - &node_methods) - &report);
    assert_eq!(allowed_methods(&datanode()), &(&stream | &datanode_methods) | &report);
    assert_eq!(allowed_methods(&invited_node()), &stream | &join);
    assert_eq!(allowed_methods(&user_with_key(1001, &[])), &stream | &user_methods);
    assert_eq!(allowed_methods(&user_with_key(0, &[])), &methods() - &node_methods);
    assert_eq!(
        allowed_methods(&user_with_key(0, &[UidRange::ALL])),
        &(&stream | &user_methods) | &report,
        "a gateway is not an operator"
    );
    assert_eq!(permission("/ashlar.v1.Admin/Unheard"), None);
    assert_eq!(permission("/other.v1.Admin/Status"), None);
}

/// Checks invariants 1 and 2.
#[test]
fn user_acts_only_as_itself_with_its_own_groups() {
    let root = Principal { uid: 0, gid: 0, groups: Vec::new(), path_check: None, verbatim: None };
    let ann = user(1001, &[100, 101]);
    let claimed = Principal { uid: 1001, gid: 0, groups: vec![SUPERGROUP, 101], path_check: None, verbatim: None };
    let principal = ann.acting_for(claimed).expect("a user may act as itself");
    assert_eq!(principal, Principal { uid: 1001, gid: 1001, groups: vec![101], path_check: None, verbatim: None });

    let refusal = ann.acting_for(root.clone()).expect_err("a user must not act as root");
    assert_eq!(refusal.class.code(), Code::NotPermitted);
    assert!(refusal.message.contains("user1001") && refusal.message.contains("trusted_users"), "{}", refusal.message);
    let unidentified = Requester::Unidentified("socket closed".into());
    assert!(unidentified.acting_for(root.clone()).is_err_and(|refusal| refusal.message.contains("socket closed")));
    assert_eq!(Requester::Trusted(None).acting_for(root.clone()), Ok(root.clone()));
}

/// Checks invariant 5.
#[test]
fn key_acts_for_its_users_but_never_as_superuser() {
    let principal =
        |uid, gid, groups: &[u32]| Principal { uid, gid, groups: groups.to_vec(), path_check: None, verbatim: None };
    let mount = user_with_key(7, &[UidRange { first: 1000, last: 1999 }]);
    assert_eq!(mount.acting_for(principal(1500, 100, &[4])), Ok(principal(1500, 100, &[4])));
    let stripped = principal(1500, 65_534, &[4]);
    assert_eq!(mount.acting_for(principal(1500, SUPERGROUP, &[SUPERGROUP, 0, 4])), Ok(stripped));
    assert_eq!(mount.acting_for(principal(65_534, 4, &[4])), Ok(principal(65_534, 65_534, &[])));
    assert_eq!(
        mount.acting_for(principal(7, 0, &[0])),
        Ok(principal(7, 7, &[])),
        "the key's own user gets only its own groups"
    );
    for uid in [0, 999, 2000] {
        assert!(mount.acting_for(principal(uid, 0, &[])).is_err(), "{uid}");
    }
    let gateway = user_with_key(7, &[UidRange::ALL]);
    assert!(gateway.acting_for(principal(1, 1, &[])).is_ok() && gateway.acting_for(principal(0, 0, &[])).is_err());
    let root = user_with_key(0, &[]);
    assert!(root.acting_for(principal(0, 0, &[])).is_ok() && root.acting_for(principal(5, 5, &[])).is_err());
    assert!(user_with_key(7, &[]).acting_for(principal(8, 8, &[])).is_err());

    let set_supergroup = Command::SetSupergroup(SetSupergroup { gid: Some(7) });
    assert!(
        user_with_key(0, &[UidRange::ALL]).check_command(&set_supergroup).is_err()
            && root.check_command(&set_supergroup).is_ok()
    );
}

#[test]
fn session_is_usable_only_by_its_owner() {
    let by_key = Some(SessionOwner::Key(KEY));
    let by_process = Some(SessionOwner::User(7));
    assert_eq!((user_with_key(7, &[]).owner(), user(7, &[]).owner()), (by_key, by_process));
    assert!(
        user_with_key(7, &[]).owns(by_key)
            && !user_with_key(7, &[]).owns(by_process)
            && !user_with_key(7, &[]).owns(None)
    );
    assert!(user(7, &[]).owns(by_process) && !user(7, &[]).owns(by_key) && !user(8, &[]).owns(by_process));
    assert!(!user_with_key(7, &[]).owns(Some(SessionOwner::Key(PublicKey::from_bytes([8; 32])))));
    for node in [datanode(), invited_node()] {
        let root = Principal { uid: 0, gid: 0, groups: Vec::new(), path_check: None, verbatim: None };
        assert!(node.acting_for(root).is_err_and(|refusal| refusal.message.contains("file of a user")));
        assert!(!node.owns(None) && node.owner().is_none());
    }
    assert!(datanode().is_datanode(NodeId::new(1)) && !datanode().is_datanode(NodeId::new(2)));
    assert!(!invited_node().is_datanode(NodeId::new(1)));
}
