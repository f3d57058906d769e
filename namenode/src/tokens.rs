//! Signs block tokens, and holds the signing keys.
//!
//! 1. A key is used for signing only once every healthy datanode has received it, unless there is no other key.
//! 2. A key is kept as long as a token signed with it may be valid by any member's clock.
//! 3. A datanode with a key pair never receives a key with which another datanode verifies tokens.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use namespace::token_key::TokenKey;
use nonpoison::{Mutex, MutexGuard};
use proto::v1;
use tls::PublicKey;
use types::token::{Key, ParitySubject, Peer, Right, Subject, TokenSubject};
use types::{BlockId, ClusterId, GenStamp, NodeId, Timestamp};

use crate::settings::NamenodeSettings;

/// The age at which a key has reached every healthy datanode through heartbeat replies.
const PROPAGATION_TIME: Duration = Duration::from_secs(10);
/// The maximum assumed clock skew between members.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(300);

#[derive(Debug)]
pub(crate) struct TokenSigner {
    cluster: ClusterId,
    lifetime: Duration,
    interval: Duration,
    signing_keys: Mutex<Vec<TokenSigningKey>>,
}

#[derive(Debug)]
struct TokenSigningKey {
    row: TokenKey,
    key: Key,
    /// A cache of the keys derived for individual datanodes, by their public keys.
    derived_keys: BTreeMap<PublicKey, Key>,
}

impl TokenSigningKey {
    fn new(row: TokenKey) -> Self {
        Self { key: Key::new(row.id, &row.secret), row, derived_keys: BTreeMap::new() }
    }
}

/// A datanode that must be able to verify a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TokenRecipient {
    pub(crate) node: NodeId,
    /// The public key with which it registered, if any.
    pub(crate) key: Option<PublicKey>,
}

/// The parameters of a key rotation that is due.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct KeyRotation {
    /// The id of the newest existing key, or 0.
    pub(crate) after: u32,
    /// Keys that have signed nothing since this time can be removed.
    pub(crate) unused_since: Timestamp,
}

impl TokenSigner {
    pub(crate) fn new(cluster: ClusterId, settings: &NamenodeSettings) -> Self {
        let lifetime = settings.files.token_lifetime;
        let interval = settings.files.token_key_interval;
        Self { cluster, lifetime, interval, signing_keys: Mutex::default() }
    }

    fn signing_keys(&self) -> MutexGuard<'_, Vec<TokenSigningKey>> {
        self.signing_keys.lock()
    }

    /// Reloads the keys from the state. The rows must be ordered oldest first.
    pub(crate) fn load(&self, rows: Vec<TokenKey>) {
        *self.signing_keys() = rows.into_iter().map(TokenSigningKey::new).collect();
    }

    /// Returns a block token that the audience accepts, or `None` if no key exists yet.
    pub(crate) fn sign(
        &self,
        (block, generation): (BlockId, GenStamp),
        right: Right,
        audience: &[TokenRecipient],
        now: Timestamp,
    ) -> Option<v1::Token> {
        self.sign_subject(&Subject { cluster: self.cluster, block, generation }, right, audience, now)
    }

    /// Returns a token with which an encoder writes a parity block to the audience.
    pub(crate) fn sign_parity(
        &self,
        (block, generation): (BlockId, GenStamp),
        audience: &[TokenRecipient],
        now: Timestamp,
    ) -> Option<v1::Token> {
        let subject = ParitySubject(Subject { cluster: self.cluster, block, generation });
        self.sign_subject(&subject, Right::Write, audience, now)
    }

    /// Returns a token with which the audience may connect to a datanode.
    pub(crate) fn sign_peer(
        &self,
        address: SocketAddr,
        key: PublicKey,
        audience: &[TokenRecipient],
        now: Timestamp,
    ) -> Option<v1::Token> {
        let peer = Peer { cluster: self.cluster, address, key: *key.as_bytes() };
        self.sign_subject(&peer, Right::Write, audience, now)
    }

    fn sign_subject(
        &self,
        subject: &impl TokenSubject,
        right: Right,
        audience: &[TokenRecipient],
        now: Timestamp,
    ) -> Option<v1::Token> {
        let mut signing_keys = self.signing_keys();
        let has_propagated = |entry: &TokenSigningKey| entry.row.created.saturating_add(PROPAGATION_TIME) <= now;
        let signer = signing_keys.iter().rposition(has_propagated).unwrap_or(0);
        let TokenSigningKey { key, derived_keys, .. } = signing_keys.get_mut(signer)?;
        let expires = now.saturating_add(self.lifetime);
        let public_keys = || audience.iter().filter_map(|recipient| recipient.key);
        if public_keys().next().is_none() {
            return Some((&key.sign(subject, right, expires)).into());
        }
        for public in public_keys() {
            derived_keys.entry(public).or_insert_with(|| Key::new(key.id(), &key.secret_of(public.as_bytes())));
        }
        let with_keys =
            audience.iter().map(|recipient| (recipient.node, recipient.key.map_or(&*key, |key| &derived_keys[&key])));
        Some((&key.sign_for(subject, right, expires, with_keys)).into())
    }

    /// Returns the shared keys, for datanodes without key pairs.
    pub(crate) fn keys(&self) -> Vec<v1::TokenKey> {
        let wire =
            |entry: &TokenSigningKey| v1::TokenKey { id: entry.row.id, secret: entry.row.secret.as_bytes().to_vec() };
        self.signing_keys().iter().map(wire).collect()
    }

    /// Returns the keys derived for the datanode with this public key.
    pub(crate) fn keys_of(&self, datanode: PublicKey) -> Vec<v1::TokenKey> {
        let wire = |entry: &TokenSigningKey| {
            let secret = entry.key.secret_of(datanode.as_bytes());
            v1::TokenKey { id: entry.row.id, secret: secret.as_bytes().to_vec() }
        };
        self.signing_keys().iter().map(wire).collect()
    }

    /// Returns the rotation to propose if there is no key or the newest one is too old.
    pub(crate) fn due(&self, now: Timestamp) -> Option<KeyRotation> {
        let signing_keys = self.signing_keys();
        let newest = signing_keys.last();
        if newest.is_some_and(|newest| now < newest.row.created.saturating_add(self.interval)) {
            return None;
        }
        let retention = self.lifetime + PROPAGATION_TIME + MAX_CLOCK_SKEW;
        let retention = u64::try_from(retention.as_nanos()).unwrap_or(u64::MAX);
        let unused_since = Timestamp::from_nanos(now.nanos().saturating_sub(retention));
        Some(KeyRotation { after: newest.map_or(0, |newest| newest.row.id), unused_since })
    }
}

#[cfg(test)]
mod tests {
    use types::InodeId;
    use types::token::datanode::DatanodeKeys;
    use types::token::{Keys, Secret, TokenError};

    use super::*;

    const CLUSTER: ClusterId = ClusterId::from_bytes([7; 16]);
    const BLOCK: BlockId = BlockId::new(InodeId::new(9), 1);
    const GENERATION: GenStamp = GenStamp::FIRST;

    fn at(seconds: u64) -> Timestamp {
        Timestamp::from_nanos(seconds * 1_000_000_000)
    }

    fn tokens() -> TokenSigner {
        let settings = NamenodeSettings::default().but(|settings| {
            settings.files.token_lifetime = Duration::from_secs(100);
            settings.files.token_key_interval = Duration::from_secs(1000);
        });
        TokenSigner::new(CLUSTER, &settings)
    }

    fn key(id: u32, created: u64) -> TokenKey {
        TokenKey { id, secret: Secret::from_bytes([id as u8; 32]), created: at(created) }
    }

    /// Returns the id of the key that signs at the time `now`.
    fn signer(tokens: &TokenSigner, now: u64) -> Option<u32> {
        let token = proto::token(Some(tokens.sign((BLOCK, GENERATION), Right::Read, &[], at(now))?));
        let subject = Subject { cluster: CLUSTER, block: BLOCK, generation: GENERATION };
        let keys = tokens.keys();
        keys.iter().find_map(|wire| {
            let keys: Keys = proto::token_key(wire).into_iter().collect();
            let check = |now| keys.check(&token, &subject, &[Right::Read], at(now));
            (check(now) == Ok(())).then(|| {
                assert_eq!((check(now + 99), check(now + 100)), (Ok(()), Err(TokenError::Expired)));
                wire.id
            })
        })
    }

    /// Checks invariant 1.
    #[test]
    fn new_key_signs_only_after_propagation() {
        let tokens = tokens();
        assert_eq!(signer(&tokens, 0), None);
        tokens.load(vec![key(1, 50)]);
        assert_eq!(signer(&tokens, 50), Some(1), "the only key must sign immediately");
        tokens.load(vec![key(1, 50), key(2, 1000)]);
        assert_eq!((signer(&tokens, 1009), signer(&tokens, 1010)), (Some(1), Some(2)));
    }

    /// Checks invariant 2.
    #[test]
    fn rotation_keeps_keys_while_their_tokens_are_valid() {
        let tokens = tokens();
        assert_eq!(tokens.due(at(5000)), Some(KeyRotation { after: 0, unused_since: at(5000 - 410) }));
        tokens.load(vec![key(3, 5000)]);
        assert_eq!(tokens.due(at(5999)), None);
        assert_eq!(tokens.due(at(6000)), Some(KeyRotation { after: 3, unused_since: at(6000 - 410) }));
    }

    /// Checks invariant 3.
    #[test]
    fn keyed_datanodes_get_derived_token_keys() {
        let tokens = tokens();
        tokens.load(vec![key(1, 50)]);
        let keyed_recipient =
            |id: u8| TokenRecipient { node: NodeId::new(id.into()), key: Some(PublicKey::from_bytes([id; 32])) };
        let keyless = TokenRecipient { node: NodeId::new(3), key: None };
        let audience = [keyed_recipient(1), keyed_recipient(2), keyless];
        let token = proto::token(tokens.sign((BLOCK, GENERATION), Right::Read, &audience, at(60)));
        let subject = Subject { cluster: CLUSTER, block: BLOCK, generation: GENERATION };
        let decode_keys =
            |keys: Vec<v1::TokenKey>| keys.iter().map(|key| proto::token_key(key).expect("a key")).collect();
        let check = |keys: DatanodeKeys| keys.check(&token, &subject, &[Right::Read], at(60));
        let own_keys = |id| decode_keys(tokens.keys_of(PublicKey::from_bytes([id; 32])));
        for id in [1, 2] {
            assert_eq!(check(DatanodeKeys::own(NodeId::new(id.into()), own_keys(id))), Ok(()));
        }
        assert_eq!(check(DatanodeKeys::shared(keyless.node, decode_keys(tokens.keys()))), Ok(()));
        assert_eq!(check(DatanodeKeys::own(NodeId::new(2), own_keys(1))), Err(TokenError::Forged.into()));
    }
}
