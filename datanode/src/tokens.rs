//! Verifies block tokens with the keys and the time that the leader sends.
//!
//! 1. Until a leader has sent keys, every request fails with an error that the client can retry.
//! 2. The current time is the time of the leader's last reply plus the time elapsed on the monotonic clock, so changes
//!    of the system clock have no effect.

use std::time::Instant;

use nonpoison::RwLock;
use proto::v1;
use tracing::warn;
use transfer::Hop;
use types::token::datanode::{DatanodeKeys, TokenRefusal};
use types::token::{Keys, ParitySubject, Peer, Right, Subject, Token, TokenError, TokenSubject};
use types::{BlockId, ClusterId, GenStamp, NodeId, Timestamp};

#[derive(Debug)]
pub(crate) struct TokenVerifier {
    cluster: ClusterId,
    received_keys: RwLock<Option<ReceivedKeys>>,
}

#[derive(Debug)]
struct ReceivedKeys {
    keys: DatanodeKeys,
    now: Timestamp,
    received_at: Instant,
}

impl TokenVerifier {
    pub(crate) fn new(cluster: ClusterId) -> Self {
        Self { cluster, received_keys: RwLock::default() }
    }

    /// Stores the keys and the time from a leader's reply to the datanode `node`. A reply without valid keys is
    /// ignored.
    pub(crate) fn update_keys(&self, node: NodeId, reply: &v1::HeartbeatReply) {
        let parse_keys = |keys: &[v1::TokenKey]| keys.iter().map(proto::token_key).collect::<Result<Keys, _>>();
        let keys = match (parse_keys(&reply.own_keys), parse_keys(&reply.keys)) {
            (Ok(own_keys), _) if !own_keys.is_empty() => DatanodeKeys::own(node, own_keys),
            (Ok(_), Ok(shared_keys)) if !shared_keys.is_empty() => DatanodeKeys::shared(node, shared_keys),
            (Ok(_), Ok(_)) => return,
            (Err(error), _) | (_, Err(error)) => return warn!(%error, "cannot read the block token keys"),
        };
        let received_keys = ReceivedKeys { keys, now: Timestamp::from_nanos(reply.now), received_at: Instant::now() };
        *self.received_keys.write() = Some(received_keys);
    }

    pub(crate) fn has_keys(&self) -> bool {
        self.received_keys.read().is_some()
    }

    /// Checks that the token grants one of `rights` on this generation of the block.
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

    /// Checks the token that proves that `hop` is a datanode of this cluster.
    pub(crate) fn check_peer(&self, hop: &Hop) -> Result<(), TokenRefusal> {
        let (Some(key), Some(token)) = (hop.key, &hop.peer_token) else { return Err(TokenError::Missing.into()) };
        let peer = Peer { cluster: self.cluster, address: hop.address, key: key.into() };
        self.check_subject(token, &peer, &[Right::Write])
    }

    fn check_subject(&self, token: &Token, subject: &impl TokenSubject, rights: &[Right]) -> Result<(), TokenRefusal> {
        let received_keys = self.received_keys.read();
        let Some(ReceivedKeys { keys, now, received_at }) = &*received_keys else {
            return Err(TokenError::NoKeys.into());
        };
        keys.check(token, subject, rights, now.saturating_add(received_at.elapsed()))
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
    /// A time far in the past, so that the tests fail if the system clock is used.
    const LEADER_TIME: Timestamp = Timestamp::from_nanos(1_000_000_000_000);

    fn key(id: u32) -> v1::TokenKey {
        v1::TokenKey { id, secret: vec![id as u8; 32] }
    }

    fn signer(id: u32) -> Key {
        Key::new(id, &Secret::from_bytes([id as u8; 32]))
    }

    fn expiry() -> Timestamp {
        LEADER_TIME.saturating_add(Duration::from_secs(3600))
    }

    fn token(id: u32, expires: Timestamp) -> Token {
        let subject = Subject { cluster: CLUSTER, block: BLOCK, generation: GenStamp::FIRST };
        signer(id).sign(&subject, Right::Read, expires)
    }

    fn update_keys(tokens: &TokenVerifier, keys: &[v1::TokenKey], own_keys: &[v1::TokenKey]) {
        let keys = keys.to_vec();
        let own_keys = own_keys.to_vec();
        tokens
            .update_keys(NODE, &v1::HeartbeatReply { now: LEADER_TIME.nanos(), keys, own_keys, ..Default::default() });
    }

    /// Checks invariants 1 and 2.
    #[test]
    fn keys_and_time_come_from_leader() {
        let tokens = TokenVerifier::new(CLUSTER);
        let check = |token: &Token| tokens.check(token, BLOCK, GenStamp::FIRST, &[Right::Read]);
        let valid_token = token(1, expiry());
        assert_eq!(check(&valid_token), Err(TokenError::NoKeys.into()));
        update_keys(&tokens, &[], &[]);
        assert_eq!(check(&valid_token), Err(TokenError::NoKeys.into()));
        update_keys(&tokens, &[key(1)], &[]);
        assert_eq!(check(&valid_token), Ok(()));
        assert_eq!(check(&token(1, LEADER_TIME)), Err(TokenError::Expired.into()));
        let invalid_key = v1::TokenKey { id: 2, secret: vec![2; 31] };
        update_keys(&tokens, &[key(1), invalid_key.clone()], &[]);
        update_keys(&tokens, &[], &[invalid_key]);
        assert_eq!(check(&valid_token), Ok(()), "invalid keys are ignored");
        update_keys(&tokens, &[key(2)], &[]);
        assert_eq!(check(&valid_token), Err(TokenError::UnknownKey { key: 1 }.into()));
        assert_eq!(check(&token(2, expiry())), Ok(()));
    }

    #[test]
    fn datanode_with_own_keys_accepts_only_its_tokens() {
        let tokens = TokenVerifier::new(CLUSTER);
        let subject = Subject { cluster: CLUSTER, block: BLOCK, generation: GenStamp::FIRST };
        let token_for = |node, id| signer(1).sign_for(&subject, Right::Read, expiry(), [(node, &signer(id))]);
        update_keys(&tokens, &[], &[v1::TokenKey { id: 1, secret: vec![5; 32] }]);
        let check = |token: &Token| tokens.check(token, BLOCK, GenStamp::FIRST, &[Right::Read]);
        assert_eq!(check(&token_for(NODE, 5)), Ok(()));
        assert_eq!(check(&token_for(NODE, 6)), Err(TokenError::Forged.into()));
        assert_eq!(check(&token_for(NodeId::new(5), 5)), Err(TokenRefusal::ForOthers));
        assert_eq!(check(&token(1, expiry())), Err(TokenRefusal::ForOthers));
    }

    #[test]
    fn peer_token_is_bound_to_address_and_key() {
        let tokens = TokenVerifier::new(CLUSTER);
        update_keys(&tokens, &[key(1)], &[]);
        let address = "10.0.0.7:9866".parse().expect("an address");
        let peer = Peer { cluster: CLUSTER, address, key: [7; 32] };
        let peer_token = signer(1).sign(&peer, Right::Write, expiry());
        let node = NodeId::new(1);
        let storage = types::StorageId::from_bytes([1; 16]);
        let hop = Hop { node, storage, address, key: Some([7; 32].into()), peer_token: Some(peer_token) };
        assert_eq!(tokens.check_peer(&hop), Ok(()));
        let other_address = "10.0.0.7:22".parse().expect("an address");
        assert_eq!(tokens.check_peer(&Hop { address: other_address, ..hop.clone() }), Err(TokenError::Forged.into()));
        assert_eq!(tokens.check_peer(&Hop { key: None, ..hop.clone() }), Err(TokenError::Missing.into()));
        assert_eq!(tokens.check_peer(&Hop { peer_token: None, ..hop.clone() }), Err(TokenError::Missing.into()));
        // A datanode with its own keys requires a token that was issued for it.
        update_keys(&tokens, &[], &[v1::TokenKey { id: 1, secret: vec![5; 32] }]);
        let token_for = |node| signer(1).sign_for(&peer, Right::Write, expiry(), [(node, &signer(5))]);
        assert_eq!(tokens.check_peer(&hop), Err(TokenRefusal::ForOthers));
        assert_eq!(tokens.check_peer(&Hop { peer_token: Some(token_for(NODE)), ..hop.clone() }), Ok(()));
        let other_token = Some(token_for(NodeId::new(5)));
        assert_eq!(tokens.check_peer(&Hop { peer_token: other_token, ..hop }), Err(TokenRefusal::ForOthers));
    }
}
