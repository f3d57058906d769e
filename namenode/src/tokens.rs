//! Block tokens: makes them, and keeps the keys for it.
//!
//! 1. A key signs when every datanode that is well has heard of it, unless there is no other.
//! 2. A key is kept as long as a token that it signed may be good, by whichever member's clock.
//! 3. A datanode with a key pair gets no key with which another one checks tokens.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use namespace::token_key::TokenKey;
use nonpoison::{Mutex, MutexGuard};
use proto::v1;
use tls::PublicKey;
use types::token::{Key, ParitySubject, Peer, Right, Subject, TokenSubject};
use types::{BlockId, ClusterId, GenStamp, NodeId, Timestamp};

use crate::settings::Settings;

/// A key this old is known to every datanode that is heard: some heartbeats have passed.
const SETTLED: Duration = Duration::from_secs(10);
/// How far the clocks of members may be apart.
const APART: Duration = Duration::from_secs(300);

#[derive(Debug)]
pub(crate) struct Tokens {
    cluster: ClusterId,
    lifetime: Duration,
    interval: Duration,
    known: Mutex<Vec<SigningKey>>,
}

#[derive(Debug)]
struct SigningKey {
    row: TokenKey,
    key: Key,
    /// Those of datanodes, by their public keys, as far as they were needed.
    derived: BTreeMap<PublicKey, Key>,
}

impl SigningKey {
    fn new(row: TokenKey) -> Self {
        Self { key: Key::new(row.id, &row.secret), row, derived: BTreeMap::new() }
    }
}

/// A datanode that is to accept a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Verifier {
    pub(crate) node: NodeId,
    /// The public key with which it registered, if any.
    pub(crate) key: Option<PublicKey>,
}

/// What to ask the state for: another key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Due {
    /// The id of the newest that is known.
    pub(crate) after: u32,
    /// Keys that signed nothing since then are of no use any more.
    pub(crate) unused_since: Timestamp,
}

impl Tokens {
    pub(crate) fn new(cluster: ClusterId, settings: &Settings) -> Self {
        let lifetime = settings.files.token_lifetime;
        let interval = settings.files.token_key_interval;
        Self { cluster, lifetime, interval, known: Mutex::default() }
    }

    fn known(&self) -> MutexGuard<'_, Vec<SigningKey>> {
        self.known.lock()
    }

    /// Takes the keys of the state, oldest first.
    pub(crate) fn load(&self, rows: Vec<TokenKey>) {
        *self.known() = rows.into_iter().map(SigningKey::new).collect();
    }

    /// A token for a block, which the audience accepts; none before the first key is made.
    pub(crate) fn sign(
        &self,
        (block, generation): (BlockId, GenStamp),
        right: Right,
        audience: &[Verifier],
        now: Timestamp,
    ) -> Option<v1::Token> {
        self.sign_subject(&Subject { cluster: self.cluster, block, generation }, right, audience, now)
    }

    /// Returns a token with which an encoder writes a parity block to the audience.
    pub(crate) fn sign_parity(
        &self,
        (block, generation): (BlockId, GenStamp),
        audience: &[Verifier],
        now: Timestamp,
    ) -> Option<v1::Token> {
        let subject = ParitySubject(Subject { cluster: self.cluster, block, generation });
        self.sign_subject(&subject, Right::Write, audience, now)
    }

    /// A token with which the audience connects to a datanode.
    pub(crate) fn sign_peer(
        &self,
        address: SocketAddr,
        key: PublicKey,
        audience: &[Verifier],
        now: Timestamp,
    ) -> Option<v1::Token> {
        let peer = Peer { cluster: self.cluster, address, key: *key.as_bytes() };
        self.sign_subject(&peer, Right::Write, audience, now)
    }

    fn sign_subject(
        &self,
        subject: &impl TokenSubject,
        right: Right,
        audience: &[Verifier],
        now: Timestamp,
    ) -> Option<v1::Token> {
        let mut known = self.known();
        let is_settled = |known: &SigningKey| known.row.created.saturating_add(SETTLED) <= now;
        let signer = known.iter().rposition(is_settled).unwrap_or(0);
        let SigningKey { key, derived, .. } = known.get_mut(signer)?;
        let expires = now.saturating_add(self.lifetime);
        let public_keys = || audience.iter().filter_map(|verifier| verifier.key);
        if public_keys().next().is_none() {
            return Some((&key.sign(subject, right, expires)).into());
        }
        for public in public_keys() {
            derived.entry(public).or_insert_with(|| Key::new(key.id(), &key.secret_of(public.as_bytes())));
        }
        let with_keys =
            audience.iter().map(|verifier| (verifier.node, verifier.key.map_or(&*key, |key| &derived[&key])));
        Some((&key.sign_for(subject, right, expires, with_keys)).into())
    }

    /// The keys, for datanodes without key pairs.
    pub(crate) fn keys(&self) -> Vec<v1::TokenKey> {
        let wire = |known: &SigningKey| v1::TokenKey { id: known.row.id, secret: known.row.secret.as_bytes().to_vec() };
        self.known().iter().map(wire).collect()
    }

    /// The keys for the datanode with this public key.
    pub(crate) fn keys_of(&self, datanode: PublicKey) -> Vec<v1::TokenKey> {
        let wire = |known: &SigningKey| {
            let secret = known.key.secret_of(datanode.as_bytes());
            v1::TokenKey { id: known.row.id, secret: secret.as_bytes().to_vec() }
        };
        self.known().iter().map(wire).collect()
    }

    /// Whether it is time for another key.
    pub(crate) fn due(&self, now: Timestamp) -> Option<Due> {
        let known = self.known();
        let newest = known.last();
        if newest.is_some_and(|newest| now < newest.row.created.saturating_add(self.interval)) {
            return None;
        }
        let good_for = self.lifetime + SETTLED + APART;
        let good_for = u64::try_from(good_for.as_nanos()).unwrap_or(u64::MAX);
        let unused_since = Timestamp::from_nanos(now.nanos().saturating_sub(good_for));
        Some(Due { after: newest.map_or(0, |newest| newest.row.id), unused_since })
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

    fn tokens() -> Tokens {
        let settings = Settings::default().but(|settings| {
            settings.files.token_lifetime = Duration::from_secs(100);
            settings.files.token_key_interval = Duration::from_secs(1000);
        });
        Tokens::new(CLUSTER, &settings)
    }

    fn key(id: u32, created: u64) -> TokenKey {
        TokenKey { id, secret: Secret::from_bytes([id as u8; 32]), created: at(created) }
    }

    /// Which of the keys signs at a time.
    fn signer(tokens: &Tokens, now: u64) -> Option<u32> {
        let token = proto::token(Some(tokens.sign((BLOCK, GENERATION), Right::Read, &[], at(now))?));
        let subject = Subject { cluster: CLUSTER, block: BLOCK, generation: GENERATION };
        let keys = tokens.keys();
        keys.iter().find_map(|wire| {
            let keys: Keys = proto::token_key(wire).into_iter().collect();
            let good = |now| keys.check(&token, &subject, &[Right::Read], at(now));
            (good(now) == Ok(())).then(|| {
                assert_eq!((good(now + 99), good(now + 100)), (Ok(()), Err(TokenError::Expired)));
                wire.id
            })
        })
    }

    /// Invariant 1.
    #[test]
    fn a_key_signs_once_it_is_known_everywhere() {
        let tokens = tokens();
        assert_eq!(signer(&tokens, 0), None);
        tokens.load(vec![key(1, 50)]);
        assert_eq!(signer(&tokens, 50), Some(1), "there is no other");
        tokens.load(vec![key(1, 50), key(2, 1000)]);
        assert_eq!((signer(&tokens, 1009), signer(&tokens, 1010)), (Some(1), Some(2)));
    }

    /// Invariant 2.
    #[test]
    fn a_key_is_asked_for_when_the_newest_is_old_and_old_ones_stay_as_long_as_their_tokens() {
        let tokens = tokens();
        assert_eq!(tokens.due(at(5000)), Some(Due { after: 0, unused_since: at(5000 - 410) }));
        tokens.load(vec![key(3, 5000)]);
        assert_eq!(tokens.due(at(5999)), None);
        assert_eq!(tokens.due(at(6000)), Some(Due { after: 3, unused_since: at(6000 - 410) }));
    }

    /// Invariant 3.
    #[test]
    fn datanodes_with_key_pairs_get_tokens_and_keys_of_their_own() {
        let tokens = tokens();
        tokens.load(vec![key(1, 50)]);
        let keyed =
            |number: u8| Verifier { node: NodeId::new(number.into()), key: Some(PublicKey::from_bytes([number; 32])) };
        let keyless = Verifier { node: NodeId::new(3), key: None };
        let audience = [keyed(1), keyed(2), keyless];
        let token = proto::token(tokens.sign((BLOCK, GENERATION), Right::Read, &audience, at(60)));
        let subject = Subject { cluster: CLUSTER, block: BLOCK, generation: GENERATION };
        let read = |keys: Vec<v1::TokenKey>| keys.iter().map(|key| proto::token_key(key).expect("a key")).collect();
        let check = |keys: DatanodeKeys| keys.check(&token, &subject, &[Right::Read], at(60));
        let own = |number| read(tokens.keys_of(PublicKey::from_bytes([number; 32])));
        for number in [1, 2] {
            assert_eq!(check(DatanodeKeys::own(NodeId::new(number.into()), own(number))), Ok(()));
        }
        assert_eq!(check(DatanodeKeys::shared(keyless.node, read(tokens.keys()))), Ok(()));
        assert_eq!(check(DatanodeKeys::own(NodeId::new(2), own(1))), Err(TokenError::Forged.into()));
    }
}
