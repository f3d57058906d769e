use proptest::prelude::*;

use super::*;
use crate::token::{Peer, Subject};
use crate::{BlockId, ClusterId, GenStamp, InodeId};

const SUBJECT: Subject = Subject {
    cluster: ClusterId::from_bytes([7; 16]),
    block: BlockId::new(InodeId::new(0x12_3456), 3),
    generation: GenStamp::new(5),
};
const LATER: Timestamp = Timestamp::from_nanos(1_700_000_000_000_000_000);
const NOW: Timestamp = Timestamp::from_nanos(1_600_000_000_000_000_000);
const NODE_1: NodeId = NodeId::new(1);
const NODE_2: NodeId = NodeId::new(2);
const NODE_3: NodeId = NodeId::new(3);

/// Returns the key of the namenodes.
fn key() -> Key {
    Key::new(2, &Secret::from_bytes([2; 32]))
}

/// Returns the derived key of a datanode whose public key repeats its ID.
fn derived_key(node: NodeId) -> Key {
    Key::new(2, &key().secret_of(&[node.get() as u8; 32]))
}

fn keys_of(node: NodeId) -> DatanodeKeys {
    DatanodeKeys::own(node, [derived_key(node)].into_iter().collect())
}

fn sign(right: Right, nodes: &[NodeId]) -> Token {
    let keys: Vec<_> = nodes.iter().map(|node| (*node, derived_key(*node))).collect();
    key().sign_for(&SUBJECT, right, LATER, keys.iter().map(|(node, key)| (*node, key)))
}

fn check(node: NodeId, token: &Token) -> Result<(), TokenRefusal> {
    keys_of(node).check(token, &SUBJECT, &[Right::Write], NOW)
}

/// Golden: tokens from older namenodes must remain valid.
#[test]
fn token_encoding_is_stable() {
    let token = sign(Right::Write, &[NODE_1, NODE_3]);
    let hex: String = token.as_bytes().iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(hex, GOLDEN);
    assert_eq!((check(NODE_1, &token), check(NODE_3, &token)), (Ok(()), Ok(())));
}

const GOLDEN: &str = concat!(
    "02020200000000002a36fe9c9717",
    "0100000000000000a326b09a09a588f29fd37f0ce96fbf2743d942dffbd5fe53725fd590b47cb573",
    "030000000000000025ec9a0c0f14afeeec10408a64c62b6990417fd0da52aa0503cbf9c5ea5e3776",
);

/// Checks invariant 1.
#[test]
fn datanode_cannot_forge_tokens_for_another() {
    let token = sign(Right::Write, &[NODE_1, NODE_2]);
    assert_eq!(check(NODE_3, &token), Err(TokenRefusal::ForOthers));
    // A datanode can try to sign for others only with its own key.
    let forged_tokens = [
        derived_key(NODE_1).sign_for(&SUBJECT, Right::Write, LATER, [(NODE_2, &derived_key(NODE_1))]),
        derived_key(NODE_1).sign_for(
            &SUBJECT,
            Right::Write,
            LATER,
            [(NODE_2, &Key::new(2, &derived_key(NODE_1).secret_of(&[2; 32])))],
        ),
        Token::from_bytes(&[&token.as_bytes()[..14], &NODE_2.get().to_le_bytes(), &token.as_bytes()[22..54]].concat()),
    ];
    for forgery in forged_tokens {
        assert_eq!(check(NODE_2, &forgery), Err(TokenError::Forged.into()));
    }
    assert_eq!(check(NODE_2, &derived_key(NODE_1).sign(&SUBJECT, Right::Write, LATER)), Err(TokenRefusal::ForOthers));
}

/// Checks invariant 2.
#[test]
fn datanode_with_own_keys_rejects_shared_tokens() {
    let shared_token = key().sign(&SUBJECT, Right::Write, LATER);
    assert_eq!(check(NODE_1, &shared_token), Err(TokenRefusal::ForOthers));
    assert_eq!(TokenRefusal::ForOthers.code(), Code::TokenExpired);
}

/// Both versions are in use while a cluster adds keys node by node.
#[test]
fn datanodes_without_key_pairs_accept_both_versions() {
    let shared = DatanodeKeys::shared(NODE_2, [key()].into_iter().collect());
    let mixed_token = key().sign_for(&SUBJECT, Right::Write, LATER, [(NODE_1, &derived_key(NODE_1)), (NODE_2, &key())]);
    let shared_token = key().sign(&SUBJECT, Right::Write, LATER);
    for token in [&mixed_token, &shared_token] {
        assert_eq!(shared.check(token, &SUBJECT, &[Right::Write], NOW), Ok(()));
    }
    assert_eq!(check(NODE_1, &mixed_token), Ok(()));
    let other = DatanodeKeys::shared(NODE_3, [key()].into_iter().collect());
    assert_eq!(other.check(&mixed_token, &SUBJECT, &[Right::Write], NOW), Err(TokenRefusal::ForOthers));
}

#[test]
fn token_is_bound_to_subject_right_and_expiry() {
    let token = sign(Right::Write, &[NODE_1]);
    let check = |subject: Subject, right, now| keys_of(NODE_1).check(&token, &subject, &[right], now);
    let other = Subject { generation: GenStamp::new(6), ..SUBJECT };
    assert_eq!(check(other, Right::Write, NOW), Err(TokenError::Forged.into()));
    let wrong_right = TokenError::TooWeak { have: Right::Write, wanted: Right::Read };
    assert_eq!(check(SUBJECT, Right::Read, NOW), Err(wrong_right.into()));
    assert_eq!(check(SUBJECT, Right::Write, LATER), Err(TokenError::Expired.into()));
    let peer = Peer { cluster: SUBJECT.cluster, address: "10.0.0.7:9866".parse().expect("an address"), key: [3; 32] };
    let result = keys_of(NODE_1).check(&token, &peer, &[Right::Write], NOW);
    assert_eq!(result, Err(TokenError::Forged.into()));
}

#[test]
fn unknown_key_is_distinguished_from_forgery() {
    let check =
        |keys: Keys, token: &Token| DatanodeKeys::own(NODE_1, keys).check(token, &SUBJECT, &[Right::Write], NOW);
    let token = sign(Right::Write, &[NODE_1]);
    let newer_key = Key::new(3, &Secret::from_bytes([3; 32]));
    assert_eq!(check([newer_key].into_iter().collect(), &token), Err(TokenError::UnknownKey { key: 2 }.into()));
    assert_eq!(check(Keys::default(), &token), Err(TokenError::NoKeys.into()));
    assert_eq!(check([derived_key(NODE_1)].into_iter().collect(), &Token::default()), Err(TokenError::Missing.into()));
}

#[test]
fn token_can_be_restricted_to_some_datanodes() {
    let token = sign(Right::Write, &[NODE_1, NODE_2, NODE_3]);
    let restricted_token = token.only_for(|node| node != NODE_1);
    assert_eq!(restricted_token, sign(Right::Write, &[NODE_2, NODE_3]));
    assert_eq!(
        (check(NODE_1, &restricted_token), check(NODE_3, &restricted_token)),
        (Err(TokenRefusal::ForOthers), Ok(()))
    );
    let empty = token.only_for(|_| false);
    assert_eq!(check(NODE_1, &empty), Err(TokenRefusal::ForOthers));
    // Anything but a version 2 token is left unchanged.
    for other in [key().sign(&SUBJECT, Right::Read, LATER), Token::default(), Token::from_bytes(b"\x02rubbish")] {
        assert_eq!(other.only_for(|_| false), other);
    }
}

#[test]
fn number_of_datanodes_is_limited() {
    let nodes: Vec<NodeId> = (1..=MAX_DATANODES as u64 + 1).map(NodeId::new).collect();
    let token = sign(Right::Write, &nodes);
    assert_eq!(check(nodes[MAX_DATANODES - 1], &token), Ok(()));
    assert_eq!(check(nodes[MAX_DATANODES], &token), Err(TokenRefusal::ForOthers));
    let oversized_token = Token::from_bytes(&[token.as_bytes(), &[0; ENTRY_BYTES]].concat());
    assert_eq!(check(NODE_1, &oversized_token), Err(TokenError::Malformed.into()));
}

#[test]
fn every_flipped_bit_is_detected() {
    let valid_token = sign(Right::Write, &[NODE_1]);
    for bit in 0..8 * valid_token.as_bytes().len() {
        let mut bytes = valid_token.as_bytes().to_vec();
        bytes[bit / 8] ^= 1 << (bit % 8);
        assert!(check(NODE_1, &Token::from_bytes(&bytes)).is_err(), "bit {bit}");
    }
}

proptest! {
    #[test]
    fn arbitrary_bytes_are_rejected(bytes in proptest::collection::vec(any::<u8>(), 0..200), version in 0_u8..4) {
        let bytes: Vec<u8> = std::iter::once(version).chain(bytes).collect();
        let token = Token::from_bytes(&bytes);
        prop_assert!(check(NODE_1, &token).is_err());
        prop_assert!(check(NODE_1, &token.only_for(|node| node == NODE_1)).is_err());
    }
}
