//! The bytes of public keys and their holders.

use types::{NodeId, Timestamp};

use super::hex;
use crate::command::{AdoptNodeKeys, Command, ExpelNode, InviteNode, JoinNode, Principal, RegisterDatanode, Request};
use crate::log::LogEntryBatch;
use crate::model::identity::{InvitationRow, KeyHolder, NodeKey, NodeKeyRow, PublicKey, UidRange, UserKeyPair};
use crate::model::{AccessKeyRow, NodeRow, codec, key};

const KEY: PublicKey = PublicKey::from_bytes([0xab; 32]);
const OTHER: PublicKey = PublicKey::from_bytes([0xcd; 32]);

fn abbreviated_hex(bytes: &[u8]) -> String {
    hex(bytes).replace(&"ab".repeat(32), "KEY").replace(&"cd".repeat(32), "OTHER")
}

#[test]
fn identities_keep_their_bytes() {
    let name = || "dn5".to_owned();
    let node = NodeRow {
        id: NodeId::new(0),
        host: "h".to_owned(),
        transfer: "t".to_owned(),
        rack: "r".to_owned(),
        storages: Vec::new(),
        service: None,
    };
    let commands: [Command; 5] = [
        InviteNode { name: name(), key: KEY, valid_nanos: 7, replace: true }.into(),
        JoinNode { invitation: KEY, key: OTHER }.into(),
        ExpelNode { name: name(), by: "r".to_owned() }.into(),
        AdoptNodeKeys { nodes: vec![NodeKey { name: name(), key: KEY }] }.into(),
        RegisterDatanode { node, key: Some(KEY) }.into(),
    ];
    let request = |command| Request {
        time: Timestamp::from_nanos(9),
        origin: None,
        command,
        principal: None,
        relay: None,
        encryption: None,
        precondition: None,
    };
    let batch = LogEntryBatch { requests: commands.map(request).into() };
    assert_eq!(LogEntryBatch::decode(&batch.encode()), Ok(batch.clone()));
    let created = Timestamp::from_nanos(9);
    let key_pair = Some(UserKeyPair { public: KEY, acts_for: vec![UidRange { first: 1000, last: 1999 }] });
    let principal = Principal { uid: 1000, gid: 100, groups: Vec::new(), path_check: None, verbatim: None };
    let access_key = AccessKeyRow {
        principal,
        sealed: Vec::new(),
        created,
        user: None,
        expires: None,
        policy: None,
        suspended: None,
        key_pair,
    };
    let invitation = InvitationRow { key: KEY, expires: created, replaces: false, used_for: Some(OTHER) };
    let actual = [
        batch.encode(),
        codec::encode(&access_key),
        codec::encode(&KeyHolder::AccessKey { id: "AKIA".to_owned() }),
        codec::encode(&KeyHolder::Node { name: name() }),
        codec::encode(&KeyHolder::Invitation { name: name() }),
        codec::encode(&NodeKeyRow { key: KEY, datanode: Some(NodeId::new(100)) }),
        codec::encode(&invitation),
        key::identity(&KEY),
        key::node_key("dn5"),
        key::invitation("dn5"),
    ];
    assert_eq!(actual.map(|bytes| abbreviated_hex(&bytes)), GOLDEN);
    assert_eq!(key::public_key_of(&key::identity(&KEY)), Ok(KEY));
    assert!(key::public_key_of(b"I").is_err() && key::public_key_of(&[b'I'; 34]).is_err());
}

const GOLDEN: [&str; 10] = [
    concat!(
        "0181858309f68218fc8463646e355820KEY07f5",
        "8309f68218fd825820KEY5820OTHER",
        "8309f68218fe8263646e356172",
        "8309f68218ff81818263646e355820KEY",
        "8309f68211828500616861746172805820KEY",
    ),
    "0185831903e81864804009f6825820KEY81821903e81907cf",
    "0182008164414b4941",
    "0182018163646e35",
    "0182028163646e35",
    "01825820KEY1864",
    "01845820KEY09f45820OTHER",
    "49KEY",
    "4d646e35",
    "6d646e35",
];
