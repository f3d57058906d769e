//! Block tokens, which prove to a datanode that a namenode has authorized an operation on a block.
//!
//! A token grants one right on one generation of one block until it expires. It is signed with a key of the namenodes.
//! Datanodes without key pairs share that key; [those with key pairs](datanode) have derived keys, and accept only
//! tokens issued for them. The layouts are in `docs/formats/token.md`.
//!
//! A token for a [`Peer`] proves that another datanode belongs to the cluster. Without it, any writer could make
//! datanodes connect to arbitrary hosts.
//!
//! 1. A token grants exactly one right: a read token cannot write, and a write token cannot read.
//! 2. A node without keys accepts no token. An unknown key is distinguished from a forged token.
//! 3. Keys and tokens are not shown by [`fmt::Debug`].

pub mod datanode;

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use hmac::{Hmac, KeyInit, Mac};
use minicbor::{Decode, Encode};
use sha2::Sha256;

use crate::{BlockId, ClusterId, Code, GenStamp, Timestamp};

/// The length of a version 1 token in bytes: version (1), right (1), key ID (4), expiry (8), MAC (32).
pub const LENGTH: usize = 46;
const VERSION: u8 = 1;
/// The length of the header, which precedes the first MAC.
const HEADER_BYTES: usize = 14;
/// The domain separator at the start of the signed message. It keeps a MAC for one purpose from being valid for
/// another.
const DOMAIN: &[u8; 24] = b"ashlar block token 1\0\0\0\0";
const PARITY_DOMAIN: &[u8; 24] = b"ashlar parity token 1\0\0\0";
const PEER_DOMAIN: &[u8; 24] = b"ashlar peer token 1\0\0\0\0\0";
const DATANODE_DOMAIN: &[u8; 24] = b"ashlar datanode key 1\0\0\0";

/// The secret bytes of a token key.
#[derive(Clone, PartialEq, Eq, Encode, Decode)]
#[cbor(transparent)]
pub struct Secret(
    #[n(0)]
    #[cbor(with = "minicbor::bytes")]
    [u8; 32],
);

impl Secret {
    pub const fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

/// The operation that a token permits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Right {
    /// Read the block, over the network or through a descriptor.
    Read,
    /// Write the block, either from its start or continuing in a new generation.
    Write,
    /// Read the block to create another replica. Used by datanodes.
    Copy,
}

impl Right {
    pub const ALL: [Self; 3] = [Self::Read, Self::Write, Self::Copy];

    const fn number(self) -> u8 {
        match self {
            Self::Read => 1,
            Self::Write => 2,
            Self::Copy => 3,
        }
    }

    fn from_number(number: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|right| right.number() == number)
    }
}

impl fmt::Display for Right {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Copy => "copy",
        })
    }
}

/// An encoded token, opaque to clients. An empty one means that there is no token.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Token(Option<Arc<[u8]>>);

impl Token {
    pub fn from_bytes(bytes: &[u8]) -> Self {
        Self((!bytes.is_empty()).then(|| bytes.into()))
    }

    pub fn as_bytes(&self) -> &[u8] {
        self.0.as_deref().unwrap_or_default()
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "Token(..)" } else { "Token(none)" })
    }
}

impl<C> Encode<C> for Token {
    fn encode<W: minicbor::encode::Write>(
        &self,
        encoder: &mut minicbor::Encoder<W>,
        _: &mut C,
    ) -> Result<(), minicbor::encode::Error<W::Error>> {
        encoder.bytes(self.as_bytes())?.ok()
    }
}

impl<'b, C> Decode<'b, C> for Token {
    fn decode(decoder: &mut minicbor::Decoder<'b>, _: &mut C) -> Result<Self, minicbor::decode::Error> {
        decoder.bytes().map(Self::from_bytes)
    }

    /// Peers that predate tokens omit the field.
    fn nil() -> Option<Self> {
        Some(Self::default())
    }
}

/// Something for which a token can be issued.
pub trait TokenSubject {
    /// Feeds all fields that identify the subject into the MAC.
    fn add_to(&self, mac: &mut Hmac<Sha256>);
}

/// A block in one generation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Subject {
    pub cluster: ClusterId,
    pub block: BlockId,
    pub generation: GenStamp,
}

impl TokenSubject for Subject {
    fn add_to(&self, mac: &mut Hmac<Sha256>) {
        let Self { cluster, block, generation } = self;
        mac.update(DOMAIN);
        mac.update(cluster.as_bytes());
        mac.update(&block.inode().get().to_le_bytes());
        mac.update(&block.number().to_le_bytes());
        mac.update(&generation.get().to_le_bytes());
    }
}

/// A parity block that a datanode writes, from cluster level 4 on. Unlike a client's block, it may use the work reserve of a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ParitySubject(pub Subject);

impl TokenSubject for ParitySubject {
    fn add_to(&self, mac: &mut Hmac<Sha256>) {
        mac.update(PARITY_DOMAIN);
        self.0.add_to(mac);
    }
}

/// A datanode with a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Peer {
    pub cluster: ClusterId,
    pub address: SocketAddr,
    /// The public key of the datanode.
    pub key: [u8; 32],
}

impl TokenSubject for Peer {
    fn add_to(&self, mac: &mut Hmac<Sha256>) {
        let Self { cluster, address, key } = self;
        mac.update(PEER_DOMAIN);
        mac.update(cluster.as_bytes());
        mac.update(key);
        // Normalize, so that an IPv4 address and its IPv6-mapped form sign alike.
        let ip = match address.ip().to_canonical() {
            std::net::IpAddr::V4(ip) => ip.to_ipv6_mapped(),
            std::net::IpAddr::V6(ip) => ip,
        };
        mac.update(&ip.octets());
        mac.update(&address.port().to_le_bytes());
    }
}

/// The reason why a token is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    #[error("the request has no token: request one from a namenode")]
    Missing,
    #[error("the token is malformed")]
    Malformed,
    #[error("this node has no token keys yet: retry in a moment")]
    NoKeys,
    #[error(
        "key {key} of the token is unknown to this node: retry in a moment, or request a new token from a namenode"
    )]
    UnknownKey { key: u32 },
    #[error("the token does not match the request, or was not issued by a namenode of this cluster")]
    Forged,
    #[error("the token grants the right to {have}, not to {wanted}")]
    TooWeak { have: Right, wanted: Right },
    #[error("the token has expired: request a new one from a namenode")]
    Expired,
}

impl TokenError {
    pub const fn code(self) -> Code {
        match self {
            Self::Missing | Self::Malformed | Self::Forged | Self::TooWeak { .. } => Code::Denied,
            Self::NoKeys | Self::UnknownKey { .. } => Code::Busy,
            Self::Expired => Code::TokenExpired,
        }
    }
}

/// A key that signs and verifies tokens.
#[derive(Clone)]
pub struct Key {
    id: u32,
    mac: Hmac<Sha256>,
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Key").field("id", &self.id).finish_non_exhaustive()
    }
}

impl Key {
    pub fn new(id: u32, secret: &Secret) -> Self {
        Self { id, mac: Hmac::new_from_slice(&secret.0).expect("HMAC accepts keys of any length") }
    }

    pub const fn id(&self) -> u32 {
        self.id
    }

    /// Signs a version 1 token, which every holder of this key accepts.
    pub fn sign(&self, subject: &impl TokenSubject, right: Right, expires: Timestamp) -> Token {
        let header = TokenHeader { version: VERSION, right, key: self.id, expires };
        let mut bytes = header.encode().to_vec();
        bytes.extend(self.mac(subject, &header).finalize().into_bytes());
        Token::from_bytes(&bytes)
    }

    fn mac(&self, subject: &impl TokenSubject, header: &TokenHeader) -> Hmac<Sha256> {
        let mut mac = self.mac.clone();
        subject.add_to(&mut mac);
        // The version byte is not signed; the rest of the message implies it.
        mac.update(&header.encode()[1..]);
        mac
    }
}

/// The fields of a token that precede its MACs.
#[derive(Debug, Clone, Copy)]
struct TokenHeader {
    version: u8,
    right: Right,
    /// The id of the key.
    key: u32,
    expires: Timestamp,
}

impl TokenHeader {
    fn encode(&self) -> [u8; HEADER_BYTES] {
        let mut bytes = [0; HEADER_BYTES];
        bytes[0] = self.version;
        bytes[1] = self.right.number();
        bytes[2..6].copy_from_slice(&self.key.to_le_bytes());
        bytes[6..].copy_from_slice(&self.expires.nanos().to_le_bytes());
        bytes
    }

    /// Splits a token into its header and the rest. Returns `None` if the header is malformed.
    fn decode(bytes: &[u8]) -> Option<(Self, &[u8])> {
        let (header, rest) = bytes.split_first_chunk::<HEADER_BYTES>()?;
        let right = Right::from_number(header[1])?;
        let key = u32::from_le_bytes(header[2..6].try_into().expect("four bytes"));
        let expires = Timestamp::from_nanos(u64::from_le_bytes(header[6..].try_into().expect("eight bytes")));
        Some((Self { version: header[0], right, key, expires }, rest))
    }

    /// Checks the right and the expiry of a token whose MAC has been verified.
    fn check(&self, rights: &[Right], now: Timestamp) -> Result<(), TokenError> {
        if !rights.contains(&self.right) {
            let required = rights.first().copied().expect("at least one right is required");
            return Err(TokenError::TooWeak { have: self.right, wanted: required });
        }
        if self.expires <= now { Err(TokenError::Expired) } else { Ok(()) }
    }
}

/// A set of token keys, indexed by ID.
#[derive(Debug, Clone, Default)]
pub struct Keys(BTreeMap<u32, Key>);

impl FromIterator<Key> for Keys {
    fn from_iter<I: IntoIterator<Item = Key>>(keys: I) -> Self {
        Self(keys.into_iter().map(|key| (key.id, key)).collect())
    }
}

impl Keys {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Verifies that a token is for `subject`, grants one of `rights`, and has not expired. `now` is the namenodes'
    /// time.
    pub fn check(
        &self,
        token: &Token,
        subject: &impl TokenSubject,
        rights: &[Right],
        now: Timestamp,
    ) -> Result<(), TokenError> {
        let bytes = self.bytes_of(token)?;
        let parts = TokenHeader::decode(bytes).filter(|(header, _)| header.version == VERSION && bytes.len() == LENGTH);
        let (header, mac) = parts.ok_or(TokenError::Malformed)?;
        // Verify the MAC before trusting the right and the expiry.
        self.key(&header)?.mac(subject, &header).verify_slice(mac).map_err(|_| TokenError::Forged)?;
        header.check(rights, now)
    }

    fn bytes_of<'a>(&self, token: &'a Token) -> Result<&'a [u8], TokenError> {
        match token.as_bytes() {
            _ if self.is_empty() => Err(TokenError::NoKeys),
            [] => Err(TokenError::Missing),
            bytes => Ok(bytes),
        }
    }

    fn key(&self, header: &TokenHeader) -> Result<&Key, TokenError> {
        self.0.get(&header.key).ok_or(TokenError::UnknownKey { key: header.key })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::InodeId;

    const SUBJECT: Subject = Subject {
        cluster: ClusterId::from_bytes([7; 16]),
        block: BlockId::new(InodeId::new(0x12_3456), 3),
        generation: GenStamp::new(5),
    };
    const LATER: Timestamp = Timestamp::from_nanos(1_700_000_000_000_000_000);
    const NOW: Timestamp = Timestamp::from_nanos(1_600_000_000_000_000_000);

    fn key(id: u32) -> Key {
        Key::new(id, &Secret::from_bytes([id as u8; 32]))
    }

    fn keys() -> Keys {
        [key(1), key(2)].into_iter().collect()
    }

    /// Golden: tokens from older namenodes must remain valid.
    #[test]
    fn token_encoding_is_stable() {
        let token = key(2).sign(&SUBJECT, Right::Write, LATER);
        let hex: String = token.as_bytes().iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, GOLDEN);
        assert_eq!(keys().check(&token, &SUBJECT, &[Right::Write], NOW), Ok(()));
        let mut cbor = Vec::new();
        minicbor::encode(&token, &mut cbor).expect("writing to memory does not fail");
        assert_eq!(minicbor::decode::<Token>(&cbor).expect("reads back"), token);
        assert_eq!(cbor[..2], [0x58, 46]);
    }

    const GOLDEN: &str = "01020200000000002a36fe9c97175f44a9cca3942c52308087235e6384ebcf7590d0503d49366000ced575dcee95";

    #[test]
    fn parity_token_has_golden_bytes_and_is_not_a_block_token() {
        let token = key(2).sign(&ParitySubject(SUBJECT), Right::Write, LATER);
        let hex: String = token.as_bytes().iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, "01020200000000002a36fe9c97179f12dd3f06e2186028c15095f11976ce25a9cf4ac5cb3d7bd9ca457dd4ac99df");
        assert_eq!(keys().check(&token, &SUBJECT, &[Right::Write], NOW), Err(TokenError::Forged));
    }

    /// Checks invariant 1.
    #[test]
    fn token_grants_only_its_own_right() {
        for granted in Right::ALL {
            let token = key(1).sign(&SUBJECT, granted, LATER);
            for required in Right::ALL {
                let expected = if granted == required {
                    Ok(())
                } else {
                    Err(TokenError::TooWeak { have: granted, wanted: required })
                };
                assert_eq!(keys().check(&token, &SUBJECT, &[required], NOW), expected);
            }
        }
    }

    #[test]
    fn token_is_bound_to_subject_and_expiry() {
        let token = key(1).sign(&SUBJECT, Right::Read, LATER);
        let check = |subject, now| keys().check(&token, &subject, &[Right::Read, Right::Copy], now);
        assert_eq!(check(SUBJECT, NOW), Ok(()));
        assert_eq!(check(SUBJECT, LATER), Err(TokenError::Expired));
        let other_subjects = [
            Subject { cluster: ClusterId::from_bytes([8; 16]), ..SUBJECT },
            Subject { block: BlockId::new(InodeId::new(0x12_3456), 4), ..SUBJECT },
            Subject { block: BlockId::new(InodeId::new(0x12_3457), 3), ..SUBJECT },
            Subject { generation: GenStamp::new(6), ..SUBJECT },
        ];
        for other in other_subjects {
            assert_eq!(check(other, NOW), Err(TokenError::Forged), "{other:?}");
        }
    }

    #[test]
    fn peer_token_is_bound_to_address_and_key() {
        let peer =
            Peer { cluster: SUBJECT.cluster, address: "10.0.0.7:9866".parse().expect("an address"), key: [3; 32] };
        let token = key(2).sign(&peer, Right::Write, LATER);
        let hex: String = token.as_bytes().iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, GOLDEN_PEER);
        let check = |peer: Peer| keys().check(&token, &peer, &[Right::Write], NOW);
        assert_eq!(check(peer), Ok(()));
        assert_eq!(check(Peer { address: "[::ffff:10.0.0.7]:9866".parse().expect("an address"), ..peer }), Ok(()));
        for other in ["10.0.0.8:9866", "10.0.0.7:22", "[::1]:9866"] {
            let address = other.parse().expect("an address");
            assert_eq!(check(Peer { address, ..peer }), Err(TokenError::Forged), "{other}");
        }
        assert_eq!(check(Peer { key: [4; 32], ..peer }), Err(TokenError::Forged));
        assert_eq!(check(Peer { cluster: ClusterId::from_bytes([8; 16]), ..peer }), Err(TokenError::Forged));
        assert_eq!(keys().check(&token, &SUBJECT, &[Right::Write], NOW), Err(TokenError::Forged));
    }

    const GOLDEN_PEER: &str =
        "01020200000000002a36fe9c97177547f313264f3b9b8aec5fc8c4c1feaf60b4127a231a6c60788909f374c2135d";

    /// Checks invariant 2.
    #[test]
    fn unknown_key_is_distinguished_from_forgery() {
        let check = |keys: &Keys, token: &Token| keys.check(token, &SUBJECT, &[Right::Read], NOW);
        let token = key(9).sign(&SUBJECT, Right::Read, LATER);
        assert_eq!(check(&keys(), &token), Err(TokenError::UnknownKey { key: 9 }));
        assert_eq!(check(&Keys::default(), &token), Err(TokenError::NoKeys));
        assert_eq!(check(&Keys::default(), &Token::default()), Err(TokenError::NoKeys));
        assert_eq!(check(&keys(), &Token::default()), Err(TokenError::Missing));
        let forged_token = Key::new(1, &Secret::from_bytes([99; 32])).sign(&SUBJECT, Right::Read, LATER);
        assert_eq!(check(&keys(), &forged_token), Err(TokenError::Forged));
    }

    #[test]
    fn every_flipped_bit_is_detected() {
        let valid_token = key(1).sign(&SUBJECT, Right::Read, LATER);
        for bit in 0..8 * LENGTH {
            let mut bytes = valid_token.as_bytes().to_vec();
            bytes[bit / 8] ^= 1 << (bit % 8);
            let corrupt_token = Token::from_bytes(&bytes);
            assert!(keys().check(&corrupt_token, &SUBJECT, &[Right::Read], NOW).is_err(), "bit {bit}");
        }
    }

    /// Checks invariant 3.
    #[test]
    fn debug_output_hides_secrets() {
        let token = key(1).sign(&SUBJECT, Right::Read, LATER);
        let secret = Secret::from_bytes([7; 32]);
        let debug = format!("{secret:?} {token:?} {:?} {:?} {:?}", Token::default(), key(1), keys());
        assert_eq!(
            debug,
            "Secret(..) Token(..) Token(none) Key { id: 1, .. } Keys({1: Key { id: 1, .. }, 2: Key { id: 2, .. }})"
        );
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_are_rejected(bytes in proptest::collection::vec(any::<u8>(), 0..100)) {
            prop_assert!(keys().check(&Token::from_bytes(&bytes), &SUBJECT, &[Right::Read], NOW).is_err());
        }
    }
}
