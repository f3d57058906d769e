//! Public keys of nodes, users and invitations. Module `identity` lists the invariants.

use types::{ClusterLevel, NodeId, Timestamp};

use super::*;
use crate::command::{
    AdoptNodeKeys, ExpelNode, InviteNode, JoinNode, OpenSession, Principal, PutAccessKey, RegisterDatanode,
    RemoveAccessKey, User,
};
use crate::model::identity::{NodeKey, PublicKey, SessionOwner, UidRange, UserKeyPair};
use crate::model::{AccessKeyRow, NodeRow, ServiceState, UserEdit};
use crate::query::ResolvedIdentity;

const VALID: u64 = 1000;

fn key(number: u8) -> PublicKey {
    PublicKey::from_bytes([number; 32])
}

fn invite(name: &str, number: u8, replace: bool) -> Command {
    InviteNode { name: name.to_owned(), key: key(number), valid_nanos: VALID, replace }.into()
}

fn join(invitation: u8, number: u8) -> Command {
    JoinNode { invitation: key(invitation), key: key(number) }.into()
}

fn expel(name: &str) -> Command {
    ExpelNode { name: name.to_owned(), by: "ann".to_owned() }.into()
}

/// Returns the registration of a datanode with one disk that claims this id.
fn register(id: u64, disk: u8, number: Option<u8>) -> Command {
    let node = NodeRow {
        id: NodeId::new(id),
        host: format!("host{disk}"),
        transfer: "127.0.0.1:1".to_owned(),
        rack: "/r".to_owned(),
        storages: storages(&[disk]),
        service: None,
    };
    RegisterDatanode { node, key: number.map(key) }.into()
}

fn put_key(id: &str, user: Option<&str>, number: u8, acts_for: Vec<UidRange>) -> Command {
    let row = AccessKeyRow {
        principal: Principal { uid: 7, gid: 8, groups: vec![9], path_check: None, verbatim: None },
        sealed: Vec::new(),
        created: Timestamp::EPOCH,
        user: user.map(str::to_owned),
        expires: None,
        policy: None,
        suspended: None,
        key_pair: Some(UserKeyPair { public: key(number), acts_for }),
    };
    PutAccessKey { id: id.to_owned(), row, replaces: None }.into()
}

fn user(order: UserEdit) -> Command {
    User { name: "ann".to_owned(), order }.into()
}

fn disable(disabled: bool) -> Command {
    user(UserEdit::Change { uid: None, gid: None, groups: None, disabled: Some(disabled) })
}

fn node(name: &str, datanode: Option<u64>) -> ResolvedIdentity {
    ResolvedIdentity::Node { name: name.to_owned(), datanode: datanode.map(NodeId::new) }
}

impl TestNamespace {
    fn identity(&self, number: u8) -> ResolvedIdentity {
        query::identity(&self.state, &key(number), Timestamp::from_nanos(self.clock)).expect("the query succeeds")
    }
}

#[test]
fn invitation_registers_one_key_idempotently() {
    let mut cluster = TestNamespace::formatted();
    assert_eq!(cluster.identity(1), ResolvedIdentity::Unknown);
    cluster.run(invite("dn5", 1, false)).expect("invited");
    assert_eq!(cluster.identity(1), ResolvedIdentity::Invitation { name: "dn5".to_owned() });
    cluster.run(join(1, 2)).expect("joined");
    assert_eq!(cluster.identity(2), node("dn5", None));
    let joined_state = cluster.state.clone();
    cluster.run(join(1, 2)).expect("a retry succeeds");
    assert_eq!(code(cluster.run(join(1, 3))), Code::NotPermitted, "the invitation is already used");
    assert_eq!(cluster.state, joined_state);
    for (invitation, number) in [(2, 3), (9, 3)] {
        assert_eq!(
            code(cluster.run(join(invitation, number))),
            Code::NotPermitted,
            "{invitation} is not an invitation"
        );
    }
    invariants::check(&cluster.state);
}

#[test]
fn invitation_ends_on_expiry_or_replacement() {
    let mut cluster = TestNamespace::formatted();
    cluster.run(invite("dn5", 1, false)).expect("invited");
    cluster.run(invite("dn5", 2, false)).expect("the invitation is replaced");
    assert_eq!((cluster.identity(1), code(cluster.run(join(1, 9)))), (ResolvedIdentity::Expired, Code::NotPermitted));
    cluster.clock += VALID;
    assert_eq!((cluster.identity(2), code(cluster.run(join(2, 9)))), (ResolvedIdentity::Expired, Code::NotPermitted));
    for number in 3..7 {
        cluster.run(invite(&format!("dn{number}"), number, false)).expect("expired invitations are dropped");
    }
    assert_eq!(code(cluster.run(invite("dn7", 7, false))), Code::NoSpace);
    cluster.run(invite("dn6", 8, false)).expect("replacing an invitation needs no free slot");
    invariants::check(&cluster.state);
}

#[test]
fn reinstalled_node_gets_new_key_and_keeps_disks() {
    let mut cluster = TestNamespace::formatted();
    assert_eq!(code(cluster.run(invite("dn5", 1, true))), Code::NotFound, "the node has no key to replace");
    cluster.run(invite("dn5", 1, false)).expect("invited");
    cluster.run(join(1, 2)).expect("joined");
    assert_eq!(cluster.run(register(0, 1, Some(2))), Ok(Reply::Node { node: NodeId::new(100) }));
    assert_eq!(code(cluster.run(invite("dn5", 3, false))), Code::Exists);
    cluster.run(invite("dn5", 3, true)).expect("invited");
    assert_eq!(cluster.identity(2), node("dn5", Some(100)), "the old key is valid until it is replaced");
    assert_eq!(code(cluster.run(join(3, 2))), Code::Exists, "invariant 1");
    cluster.run(join(3, 4)).expect("joined");
    assert_eq!((cluster.identity(2), cluster.identity(4)), (ResolvedIdentity::Revoked, node("dn5", Some(100))));
    assert_eq!(cluster.run(register(0, 1, Some(4))), Ok(Reply::Node { node: NodeId::new(100) }));
    assert_eq!(code(cluster.run(register(0, 1, Some(2)))), Code::NotPermitted, "invariant 2");
    invariants::check(&cluster.state);
}

#[test]
fn key_determines_datanode_and_its_disks() {
    let mut cluster = TestNamespace::formatted();
    let nodes = [("dn1", 1), ("dn2", 2)].map(|(name, number)| NodeKey { name: name.to_owned(), key: key(number) });
    cluster.run(AdoptNodeKeys { nodes: nodes.to_vec() }).expect("adopted");
    let node_reply = |id| Ok(Reply::Node { node: NodeId::new(id) });
    assert_eq!(cluster.run(register(0, 1, None)), node_reply(100), "registration without a key");
    assert_eq!(cluster.run(register(100, 1, Some(1))), node_reply(100), "the datanode is identified by its disk");
    assert_eq!(code(cluster.run(register(0, 1, Some(2)))), Code::InvalidArgument, "the disk belongs to dn1");
    assert_eq!(cluster.run(register(100, 2, Some(2))), node_reply(101), "the claimed id must be ignored");
    assert_eq!(cluster.run(register(0, 3, Some(2))), node_reply(101), "a new disk must not change the id");
    assert_eq!(code(cluster.run(register(0, 1, Some(2)))), Code::InvalidArgument);
    assert_eq!((cluster.identity(1), cluster.identity(2)), (node("dn1", Some(100)), node("dn2", Some(101))));
    assert!(
        register(0, 1, None).since() == ClusterLevel::FIRST && register(0, 1, Some(1)).since() > ClusterLevel::FIRST
    );
    invariants::check(&cluster.state);
}

#[test]
fn initial_keys_are_adopted_once() {
    let mut cluster = TestNamespace::formatted();
    let adopt = |names: &[(&str, u8)]| AdoptNodeKeys {
        nodes: names.iter().map(|(name, number)| NodeKey { name: (*name).to_owned(), key: key(*number) }).collect(),
    };
    for (invalid, refusal) in [
        (adopt(&[("dn1", 1), ("dn1", 2)]), Code::Exists),
        (adopt(&[("dn1", 1), ("dn2", 1)]), Code::Exists),
        (adopt(&[("a", 1), ("b", 2), ("c", 3), ("d", 4), ("e", 5)]), Code::NoSpace),
    ] {
        assert_eq!(code(cluster.run(invalid)), refusal);
        assert_eq!(query::keyed_nodes(&cluster.state), Ok(Vec::new()), "adoption must be atomic");
    }
    cluster.run(adopt(&[("dn1", 1)])).expect("adopted");
    cluster.run(adopt(&[("dn1", 9), ("dn2", 2)])).expect("repeated adoption is ignored");
    assert_eq!(
        [1, 2, 9].map(|number| cluster.identity(number)),
        [node("dn1", None), ResolvedIdentity::Unknown, ResolvedIdentity::Unknown]
    );
}

#[test]
fn expelled_node_is_drained_and_releases_disks() {
    let mut cluster = TestNamespace::formatted();
    for (name, invitation, number) in [("dn1", 1, 2), ("dn2", 3, 4), ("dn3", 5, 6)] {
        cluster.run(invite(name, invitation, false)).expect("invited");
        cluster.run(join(invitation, number)).expect("joined");
    }
    cluster.run(register(0, 1, Some(2))).expect("registered");
    cluster.run(register(0, 2, Some(4))).expect("registered");
    cluster.run(expel("dn1")).expect("expelled");
    assert_eq!(cluster.identity(2), ResolvedIdentity::Revoked);
    assert_eq!(code(cluster.run(register(100, 1, Some(2)))), Code::NotPermitted);
    let services = |cluster: &TestNamespace| {
        query::nodes(&cluster.state).expect("the query succeeds").iter().map(NodeRow::service).collect::<Vec<_>>()
    };
    assert_eq!(services(&cluster), [ServiceState::Decommissioning, ServiceState::InService]);
    assert_eq!(cluster.run(register(0, 1, Some(6))), Ok(Reply::Node { node: NodeId::new(100) }), "dn3 has the disk");
    cluster.run(expel("dn2")).expect("the last node in service can be expelled");
    assert_eq!(cluster.identity(4), ResolvedIdentity::Revoked);
    assert_eq!(code(cluster.run(expel("dn2"))), Code::NotFound);
    cluster.run(invite("dn9", 9, false)).expect("invited");
    cluster.run(expel("dn9")).expect("the invitation is withdrawn");
    assert_eq!(cluster.identity(9), ResolvedIdentity::Expired);
    invariants::check(&cluster.state);
}

#[test]
fn key_pair_follows_user_and_access_key() {
    let mut cluster = TestNamespace::formatted();
    let principal = Principal { uid: 1001, gid: 1001, groups: Vec::new(), path_check: None, verbatim: None };
    cluster.run(user(UserEdit::Add { principal: principal.clone() })).expect("added");
    cluster.run(put_key("KEY1", Some("ann"), 1, Vec::new())).expect("put");
    cluster.run(put_key("KEY2", None, 2, vec![UidRange::ALL])).expect("put");
    let ann = ResolvedIdentity::User { access_key: "KEY1".to_owned(), principal, acts_for: Vec::new() };
    assert_eq!(cluster.identity(1), ann);
    let gateway = Principal { uid: 7, gid: 8, groups: vec![9], path_check: None, verbatim: None };
    let gateway =
        ResolvedIdentity::User { access_key: "KEY2".to_owned(), principal: gateway, acts_for: vec![UidRange::ALL] };
    assert_eq!(cluster.identity(2), gateway);
    assert_eq!(code(cluster.run(put_key("KEY3", None, 1, Vec::new()))), Code::Exists, "invariant 1");

    cluster.run(disable(true)).expect("disabled");
    assert_eq!(cluster.identity(1), ResolvedIdentity::Revoked);
    cluster.run(disable(false)).expect("enabled");
    assert_eq!(cluster.identity(1), ann);
    cluster.run(RemoveAccessKey { id: "KEY1".to_owned() }).expect("removed");
    assert_eq!(cluster.identity(1), ResolvedIdentity::Revoked);
    cluster.run(put_key("KEY1", Some("ann"), 3, Vec::new())).expect("an id can be reused with a new key pair");
    assert_eq!((cluster.identity(1), cluster.identity(3)), (ResolvedIdentity::Revoked, ann));
    cluster.run(user(UserEdit::Remove { with_keys: true })).expect("removed");
    assert_eq!(cluster.identity(3), ResolvedIdentity::Revoked);
    invariants::check(&cluster.state);
}

#[test]
fn invalid_or_unprivileged_requests_change_nothing() {
    let mut cluster = TestNamespace::formatted();
    let before = cluster.state.clone();
    let long_name = "a".repeat(65);
    for name in ["", "7", "100", "a b", "a/b", "a\0b", "-a", ".", "\u{e9}ve", &long_name] {
        assert_eq!(code(cluster.run(invite(name, 1, false))), Code::InvalidArgument, "{name:?}");
    }
    let invalid = [vec![UidRange { first: 2, last: 1 }], vec![UidRange::ALL; 65]];
    for acts_for in invalid {
        assert_eq!(code(cluster.run(put_key("KEY", None, 1, acts_for))), Code::InvalidArgument);
    }
    for command in [invite("dn1", 1, false), expel("dn1"), put_key("KEY", None, 1, Vec::new())] {
        let mut request = cluster.request(None, command);
        request.principal =
            Some(Principal { uid: 1000, gid: 100, groups: Vec::new(), path_check: None, verbatim: None });
        assert_eq!(code(cluster.apply(&request).reply), Code::NotPermitted);
    }
    assert_eq!(cluster.state, before);
}

#[test]
fn revoked_key_loses_its_sessions() {
    let mut cluster = TestNamespace::formatted();
    cluster.run(put_key("KEY1", None, 1, Vec::new())).expect("put");
    cluster.run(put_key("KEY2", None, 2, Vec::new())).expect("put");
    let open = |number| OpenSession { client: "test".to_owned(), owner: Some(SessionOwner::Key(key(number))) };
    let mut open_session = |number| match cluster.run(open(number)) {
        Ok(Reply::Session { session }) => session,
        other_session => panic!("expected a session, got {other_session:?}"),
    };
    let first = open_session(1);
    let second = open_session(1);
    let other_session = open_session(2);
    assert_eq!(query::owner_of(&cluster.state, first), Ok(Some(SessionOwner::Key(key(1)))));
    let (inode, _) = cluster.create(first, Some(to("/a")));
    invariants::check(&cluster.state);
    cluster.run(RemoveAccessKey { id: "KEY1".to_owned() }).expect("removed");
    assert_eq!(query::sessions(&cluster.state, None, 9), Ok(vec![other_session]));
    assert_eq!(query::writer(&cluster.state, inode), Ok(None), "the lease must be released");
    assert_eq!(code(cluster.run_in(second, mkdir("/d"))), Code::SessionExpired);
    assert_eq!(code(cluster.run(open(1))), Code::NotPermitted);
    cluster.run_in(other_session, mkdir("/d")).expect("the other session is unaffected");
    invariants::check(&cluster.state);
}
