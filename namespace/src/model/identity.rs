//! Public keys and their holders. From level 2 on.
//!
//! 1. A public key is assigned once, to one holder. Its `I` row is never removed, so a revoked key cannot become valid
//!    again.
//! 2. A key is valid as long as the row of its holder contains it.

use minicbor::data::Type;
use minicbor::decode::Error as DecodeError;
use minicbor::encode::{Error as EncodeError, Write};
use minicbor::{Decode, Decoder, Encode, Encoder};
use types::{NodeId, Timestamp};

/// The 32 bytes of an Ed25519 public key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
#[cbor(transparent)]
pub struct PublicKey(
    #[n(0)]
    #[cbor(with = "minicbor::bytes")]
    [u8; 32],
);

impl PublicKey {
    pub const fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

/// The row that a public key belongs to.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) enum KeyHolder {
    #[n(0)]
    AccessKey {
        #[n(0)]
        id: String,
    },
    #[n(1)]
    Node {
        #[n(0)]
        name: String,
    },
    /// An invitation for the node of this name.
    #[n(2)]
    Invitation {
        #[n(0)]
        name: String,
    },
}

/// An inclusive range of uids.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct UidRange {
    #[n(0)]
    pub first: u32,
    #[n(1)]
    pub last: u32,
}

impl UidRange {
    pub const ALL: Self = Self { first: 0, last: u32::MAX };

    pub const fn contains(self, uid: u32) -> bool {
        self.first <= uid && uid <= self.last
    }
}

/// The key pair that was created with an access key. Unlike the secret of the access key, it authenticates to
/// namenodes.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct UserKeyPair {
    #[n(0)]
    pub public: PublicKey,
    /// The other uids on whose behalf the holder may act, as gateways and shared mounts do.
    #[n(1)]
    pub acts_for: Vec<UidRange>,
}

/// The key of a node.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct NodeKeyRow {
    #[n(0)]
    pub(crate) key: PublicKey,
    /// The datanode that registered with the key. Its disks belong to this node.
    #[n(1)]
    pub(crate) datanode: Option<NodeId>,
}

/// A permission to register the key of a node.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct InvitationRow {
    /// The public key of the key pair in the invitation.
    #[n(0)]
    pub(crate) key: PublicKey,
    #[n(1)]
    pub(crate) expires: Timestamp,
    /// Whether the new key may replace an existing key of the node.
    #[n(2)]
    pub(crate) replaces: bool,
    /// The key that was registered with it. The same one may be registered again, because the reply may have been lost.
    #[n(3)]
    pub(crate) used_for: Option<PublicKey>,
}

/// The owner of a session. It is encoded without a tag, as a number or as bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SessionOwner {
    /// The uid of the process that opened the session, as reported by the kernel.
    User(u32),
    Key(PublicKey),
}

impl<C> Encode<C> for SessionOwner {
    fn encode<W: Write>(&self, encoder: &mut Encoder<W>, context: &mut C) -> Result<(), EncodeError<W::Error>> {
        match self {
            Self::User(uid) => uid.encode(encoder, context),
            Self::Key(key) => key.encode(encoder, context),
        }
    }
}

impl<'b, C> Decode<'b, C> for SessionOwner {
    fn decode(decoder: &mut Decoder<'b>, context: &mut C) -> Result<Self, DecodeError> {
        match decoder.datatype()? {
            Type::Bytes => PublicKey::decode(decoder, context).map(Self::Key),
            _ => decoder.u32().map(Self::User),
        }
    }
}

/// A node and its public key.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct NodeKey {
    #[n(0)]
    pub name: String,
    #[n(1)]
    pub key: PublicKey,
}
