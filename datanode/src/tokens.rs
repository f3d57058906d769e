//! Who may do what to a block: the keys that the leader told, and its time.
//!
//! 1. Before a leader was heard nothing is allowed, and whoever asks is told to ask again.
//! 2. Time goes on by this node's own steady clock, from what the last leader said: what people do to clocks here does not
//!    matter.

use std::time::Instant;

use nonpoison::RwLock;
use proto::v1;
use tracing::warn;
use transfer::Hop;
use types::token::datanode::{DatanodeKeys, TokenRefusal};
use types::token::{Keys, ParitySubject, Peer, Right, Subject, Token, TokenError, TokenSubject};
use types::{BlockId, ClusterId, GenStamp, NodeId, Timestamp};

#[derive(Debug)]
pub(crate) struct Tokens {
    cluster: ClusterId,
    heard: RwLock<Option<ReceivedKeys>>,
}

#[derive(Debug)]
struct ReceivedKeys {
    keys: DatanodeKeys,
    now: Timestamp,
    at: Instant,
}

impl Tokens {
    pub(crate) fn new(cluster: ClusterId) -> Self {
        Self { cluster, heard: RwLock::default() }
    }

    /// What a leader says to this datanode, which has the number `node`. One that has no keys yet takes none away.
    pub(crate) fn hear(&self, node: NodeId, reply: &v1::HeartbeatReply) {
        let read = |keys: &[v1::TokenKey]| keys.iter().map(proto::token_key).collect::<Result<Keys, _>>();
        let keys = match (read(&reply.own_keys), read(&reply.keys)) {
            (Ok(own), _) if !own.is_empty() => DatanodeKeys::own(node, own),
            (Ok(_), Ok(shared)) if !shared.is_empty() => DatanodeKeys::shared(node, shared),
            (Ok(_), Ok(_)) => return,
            (Err(error), _) | (_, Err(error)) => return warn!(%error, "cannot read the block token keys"),
        };
        let heard = ReceivedKeys { keys, now: Timestamp::from_nanos(reply.now), at: Instant::now() };
        *self.heard.write() = Some(heard);
    }

    pub(crate) fn are_known(&self) -> bool {
        self.heard.read().is_some()
    }

    /// Whether the bearer may do one of `rights` to a block.
    pub(crate) fn check(
        &self,
        token: &Token,
        block: BlockId,
        generation: GenStamp,
        rights: &[Right],
    ) -> Result<(), TokenRefusal> {
        self.check_subject(token, &Subject { cluster: self.cluster, block, generation }, rights)
    }

    /// Checks that the bearer may write a block as parity.
    pub(crate) fn check_parity(&self, token: &Token, block: BlockId, generation: GenStamp) -> Result<(), TokenRefusal> {
        let subject = ParitySubject(Subject { cluster: self.cluster, block, generation });
        self.check_subject(token, &subject, &[Right::Write])
    }

    /// Whether another datanode belongs to the cluster.
    pub(crate) fn check_peer(&self, hop: &Hop) -> Result<(), TokenRefusal> {
        let (Some(key), Some(token)) = (hop.key, &hop.peer_token) else { return Err(TokenError::Missing.into()) };
        let peer = Peer { cluster: self.cluster, address: hop.address, key: key.into() };
        self.check_subject(token, &peer, &[Right::Write])
    }

    fn check_subject(&self, token: &Token, subject: &impl TokenSubject, rights: &[Right]) -> Result<(), TokenRefusal> {
        let heard = self.heard.read();
        let Some(ReceivedKeys { keys, now, at }) = &*heard else { return Err(TokenError::NoKeys.into()) };
        keys.check(token, subject, rights, now.saturating_add(at.elapsed()))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use types::InodeId;
    use types::token::{Key, Secret};

    use super::*;

    const CLUSTER: ClusterId = ClusterId::from_bytes([7; 16]);
    const BLOCK: BlockId = BlockId::new(InodeId::new(9), 1);
    const NODE: NodeId = NodeId::new(4);
    /// Long ago by any clock of today.
    const THEN: Timestamp = Timestamp::from_nanos(1_000_000_000_000);

    fn key(id: u32) -> v1::TokenKey {
        v1::TokenKey { id, secret: vec![id as u8; 32] }
    }

    fn signer(id: u32) -> Key {
        Key::new(id, &Secret::from_bytes([id as u8; 32]))
    }

    fn later() -> Timestamp {
        THEN.saturating_add(Duration::from_secs(3600))
    }

    fn token(id: u32, expires: Timestamp) -> Token {
        let subject = Subject { cluster: CLUSTER, block: BLOCK, generation: GenStamp::FIRST };
        signer(id).sign(&subject, Right::Read, expires)
    }

    fn hear(tokens: &Tokens, keys: &[v1::TokenKey], own_keys: &[v1::TokenKey]) {
        let keys = keys.to_vec();
        let own_keys = own_keys.to_vec();
        tokens.hear(NODE, &v1::HeartbeatReply { now: THEN.nanos(), keys, own_keys, ..Default::default() });
    }

    /// Invariants 1 and 2.
    #[test]
    fn keys_and_time_are_those_that_the_leader_told() {
        let tokens = Tokens::new(CLUSTER);
        let check = |token: &Token| tokens.check(token, BLOCK, GenStamp::FIRST, &[Right::Read]);
        let good = token(1, later());
        assert_eq!(check(&good), Err(TokenError::NoKeys.into()));
        hear(&tokens, &[], &[]);
        assert_eq!(check(&good), Err(TokenError::NoKeys.into()));
        hear(&tokens, &[key(1)], &[]);
        assert_eq!(check(&good), Ok(()));
        assert_eq!(check(&token(1, THEN)), Err(TokenError::Expired.into()));
        let rubbish = v1::TokenKey { id: 2, secret: vec![2; 31] };
        hear(&tokens, &[key(1), rubbish.clone()], &[]);
        hear(&tokens, &[], &[rubbish]);
        assert_eq!(check(&good), Ok(()), "rubbish changes nothing");
        hear(&tokens, &[key(2)], &[]);
        assert_eq!(check(&good), Err(TokenError::UnknownKey { key: 1 }.into()));
        assert_eq!(check(&token(2, later())), Ok(()));
    }

    #[test]
    fn with_keys_of_its_own_a_datanode_accepts_its_own_tokens_alone() {
        let tokens = Tokens::new(CLUSTER);
        let subject = Subject { cluster: CLUSTER, block: BLOCK, generation: GenStamp::FIRST };
        let own = |node, id| signer(1).sign_for(&subject, Right::Read, later(), [(node, &signer(id))]);
        hear(&tokens, &[], &[v1::TokenKey { id: 1, secret: vec![5; 32] }]);
        let check = |token: &Token| tokens.check(token, BLOCK, GenStamp::FIRST, &[Right::Read]);
        assert_eq!(check(&own(NODE, 5)), Ok(()));
        assert_eq!(check(&own(NODE, 6)), Err(TokenError::Forged.into()));
        assert_eq!(check(&own(NodeId::new(5), 5)), Err(TokenRefusal::ForOthers));
        assert_eq!(check(&token(1, later())), Err(TokenRefusal::ForOthers));
    }

    #[test]
    fn a_peer_has_a_token_for_its_address_and_key() {
        let tokens = Tokens::new(CLUSTER);
        hear(&tokens, &[key(1)], &[]);
        let address = "10.0.0.7:9866".parse().expect("an address");
        let peer = Peer { cluster: CLUSTER, address, key: [7; 32] };
        let peer_token = signer(1).sign(&peer, Right::Write, later());
        let node = NodeId::new(1);
        let storage = types::StorageId::from_bytes([1; 16]);
        let hop = Hop { node, storage, address, key: Some([7; 32].into()), peer_token: Some(peer_token) };
        assert_eq!(tokens.check_peer(&hop), Ok(()));
        let elsewhere = "10.0.0.7:22".parse().expect("an address");
        assert_eq!(tokens.check_peer(&Hop { address: elsewhere, ..hop.clone() }), Err(TokenError::Forged.into()));
        assert_eq!(tokens.check_peer(&Hop { key: None, ..hop.clone() }), Err(TokenError::Missing.into()));
        assert_eq!(tokens.check_peer(&Hop { peer_token: None, ..hop.clone() }), Err(TokenError::Missing.into()));
        // With keys of its own, one that is for this datanode.
        hear(&tokens, &[], &[v1::TokenKey { id: 1, secret: vec![5; 32] }]);
        let own = |node| signer(1).sign_for(&peer, Right::Write, later(), [(node, &signer(5))]);
        assert_eq!(tokens.check_peer(&hop), Err(TokenRefusal::ForOthers));
        assert_eq!(tokens.check_peer(&Hop { peer_token: Some(own(NODE)), ..hop.clone() }), Ok(()));
        let for_next = Some(own(NodeId::new(5)));
        assert_eq!(tokens.check_peer(&Hop { peer_token: for_next, ..hop }), Err(TokenRefusal::ForOthers));
    }
}
