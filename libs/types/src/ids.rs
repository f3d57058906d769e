//! Identifiers. Each kind has its own type, and no ID is ever reused (invariant 1).

use std::fmt;
use std::str::FromStr;

use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

/// The error for text that is not an ID of the expected kind.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not {expected}")]
pub struct ParseIdError {
    text: String,
    expected: &'static str,
}

macro_rules! number_id {
    ($(#[$doc:meta])* $name:ident, $prefix:literal, $expected:literal) => {
        $(#[$doc])*
        #[derive(
            Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode, Serialize, Deserialize, Default,
        )]
        #[cbor(transparent)]
        #[serde(transparent)]
        pub struct $name(#[n(0)] u64);

        impl $name {
            pub const fn new(value: u64) -> Self {
                Self(value)
            }

            pub const fn get(self) -> u64 {
                self.0
            }

            /// Returns the next ID. Panics if 64 bits overflow, which cannot happen in practice.
            pub const fn next(self) -> Self {
                Self(self.0.checked_add(1).expect("ID overflow"))
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!($prefix, "{}"), self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }

        impl FromStr for $name {
            type Err = ParseIdError;

            fn from_str(text: &str) -> Result<Self, ParseIdError> {
                text.strip_prefix($prefix)
                    .and_then(|digits| digits.parse().ok())
                    .map(Self)
                    .ok_or_else(|| ParseIdError { text: text.to_owned(), expected: $expected })
            }
        }
    };
}

number_id!(
    /// A file, directory or other object of the namespace.
    InodeId,
    "ino_",
    "an inode id such as ino_42"
);
number_id!(
    /// A change feed. A directory gets a new one each time that its feed is enabled.
    FeedId,
    "feed_",
    "a feed id such as feed_7"
);
number_id!(
    /// The delivery of the notifications of one bucket to one target.
    SubscriptionId,
    "sub_",
    "a subscription id such as sub_7"
);
number_id!(
    /// The generation of a block: recovery raises it, and replicas of an older one are refused everywhere.
    GenStamp,
    "gen_",
    "a generation stamp such as gen_3"
);
number_id!(
    /// A namenode or a datanode. A wiped disk gets a new one.
    NodeId,
    "node_",
    "a node id such as node_3"
);
number_id!(
    /// A client's session: the scope of exactly-once retries and of leases.
    SessionId,
    "ses_",
    "a session id such as ses_9"
);
number_id!(
    /// The number of an operation in its session, counted by the client from 1 without gaps.
    Sequence,
    "seq_",
    "a sequence number such as seq_17"
);
number_id!(
    /// A snapshot of a directory. It is greater than the number of every inode in the snapshot.
    SnapshotId,
    "snap_",
    "a snapshot id such as snap_17"
);
number_id!(
    /// A version of an object. A later version of a key has a greater id.
    VersionId,
    "ver_",
    "a version id such as ver_17"
);
number_id!(
    /// An item in the trash: the file or tree that one command removed.
    TrashId,
    "trash_",
    "a trash item id such as trash_17"
);
number_id!(
    /// A job: background work that an operator started.
    JobId,
    "job_",
    "a job id such as job_7"
);
number_id!(
    /// A group of blocks with common parity. It is an inode number that no file has.
    StripeId,
    "stripe_",
    "a stripe id such as stripe_42"
);
number_id!(
    /// A Raft term. Every order to a datanode carries it, and the datanode rejects terms below the highest it has seen.
    Term,
    "term_",
    "a Raft term such as term_5"
);
number_id!(
    /// A position in the Raft log.
    LogIndex,
    "idx_",
    "a log index such as idx_100"
);

impl InodeId {
    /// The ID that refers to no inode.
    pub const NONE: Self = Self(0);
    /// The root directory of the namespace.
    pub const ROOT: Self = Self(1);
}

impl StripeId {
    /// Returns the id of one of the stripe's parity blocks.
    pub const fn parity_block(self, index: usize) -> BlockId {
        BlockId::new(InodeId(self.0), index as u32)
    }

    /// Returns whether a block is one of the stripe's parity blocks.
    pub const fn has_parity(self, block: BlockId) -> bool {
        block.inode.0 == self.0
    }
}

impl StorageId {
    /// Returns the reserved id under which a datanode decodes blocks of stripes. No volume has it.
    pub fn decoder(node: NodeId) -> Self {
        let mut bytes = [0xff; 16];
        bytes[8..].copy_from_slice(&node.0.to_be_bytes());
        Self(bytes)
    }

    /// Returns whether this is the id of a decoder.
    pub fn is_decoder(self) -> bool {
        self.0.starts_with(&[0xff; 8])
    }
}

impl GenStamp {
    /// The generation that a new block starts with.
    pub const FIRST: Self = Self(1);

    /// Returns whether replicas of a block with this generation and with `earlier` are prefixes of the same bytes.
    ///
    /// Each new pipeline and each attempt at recovery adds one to the generation. After a restore from a backup or a
    /// rollback, an id may be used again for other bytes, but its generations then start at a later time in microseconds.
    pub const fn continues(self, earlier: Self) -> bool {
        // Weeks of attempts at recovery, and a tenth of a second between two restores.
        const MAX_DISTANCE: u64 = 100_000;
        earlier.0 <= self.0 && self.0 - earlier.0 <= MAX_DISTANCE
    }
}

/// A block, identified by the inode it was allocated for and a number within that inode. Finding that file needs no
/// index.
///
/// The parity blocks of a stripe use the same form, with the stripe's ID as the inode; see [`StripeId::parity_block`].
/// Stored formats keep one reserved zero byte after the number, which stripes do not use.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode, Serialize, Deserialize)]
pub struct BlockId {
    #[n(0)]
    inode: InodeId,
    #[n(1)]
    number: u32,
}

impl BlockId {
    pub const fn new(inode: InodeId, number: u32) -> Self {
        Self { inode, number }
    }

    /// Returns the inode that the block was allocated for.
    pub const fn inode(self) -> InodeId {
        self.inode
    }

    /// Returns the number of the block among all that were ever allocated for its inode.
    pub const fn number(self) -> u32 {
        self.number
    }
}

impl fmt::Display for BlockId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "blk_{}.{}", self.inode.0, self.number)
    }
}

impl fmt::Debug for BlockId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for BlockId {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, ParseIdError> {
        let parse = || {
            let (inode, number) = text.strip_prefix("blk_")?.split_once('.')?;
            Some(Self::new(InodeId(inode.parse().ok()?), number.parse().ok()?))
        };
        parse().ok_or_else(|| ParseIdError { text: text.to_owned(), expected: "a block id such as blk_42.0" })
    }
}

macro_rules! random_id {
    ($(#[$doc:meta])* $name:ident, $expected:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name([u8; 16]);

        impl $name {
            /// Wraps 16 bytes that the caller took from a source of randomness.
            pub const fn from_bytes(bytes: [u8; 16]) -> Self {
                Self(bytes)
            }

            pub const fn as_bytes(&self) -> &[u8; 16] {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }

        impl FromStr for $name {
            type Err = ParseIdError;

            fn from_str(text: &str) -> Result<Self, ParseIdError> {
                let parse_error = || ParseIdError { text: text.to_owned(), expected: $expected };
                if text.len() != 32 || !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
                    return Err(parse_error());
                }
                let mut bytes = [0; 16];
                for (index, byte) in bytes.iter_mut().enumerate() {
                    *byte = u8::from_str_radix(&text[2 * index..2 * index + 2], 16).map_err(|_| parse_error())?;
                }
                Ok(Self(bytes))
            }
        }

        impl<C> Encode<C> for $name {
            fn encode<W: minicbor::encode::Write>(
                &self,
                e: &mut minicbor::Encoder<W>,
                _: &mut C,
            ) -> Result<(), minicbor::encode::Error<W::Error>> {
                e.bytes(&self.0)?;
                Ok(())
            }
        }

        impl<'b, C> Decode<'b, C> for $name {
            fn decode(d: &mut minicbor::Decoder<'b>, _: &mut C) -> Result<Self, minicbor::decode::Error> {
                let bytes = d.bytes()?.try_into().map_err(|_| minicbor::decode::Error::message($expected))?;
                Ok(Self(bytes))
            }
        }

        impl Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
            }
        }
    };
}

random_id!(
    /// The random ID of a cluster, generated by `ashlar init`. Nodes and disks of other clusters are rejected.
    ClusterId,
    "a cluster id of 32 hexadecimal digits"
);
random_id!(
    /// The random ID of a datanode's volume, generated when it is formatted.
    StorageId,
    "a storage id of 32 hexadecimal digits"
);
random_id!(
    /// The random ID of a namenode's directory, generated when it is formatted. It distinguishes directories with the
    /// same node ID.
    DiskId,
    "a disk id of 32 hexadecimal digits"
);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_round_trip_through_text() {
        assert_eq!("ino_42".parse(), Ok(InodeId::new(42)));
        assert_eq!(InodeId::new(42).to_string(), "ino_42");
        let block = BlockId::new(InodeId::new(7), 3);
        assert_eq!(block.to_string(), "blk_7.3");
        assert_eq!("blk_7.3".parse(), Ok(block));
        let storage = StorageId::from_bytes(*b"0123456789abcdef");
        assert_eq!(storage.to_string().parse(), Ok(storage));
    }

    #[test]
    fn malformed_ids_are_rejected() {
        for text in ["", "blk_", "blk_7", "blk_7.", "blk_-1.0", "ino_", "ino_x", "blk_7.4294967296"] {
            assert!(text.parse::<BlockId>().is_err(), "{text}");
            assert!(text.parse::<InodeId>().is_err(), "{text}");
        }
        assert!("zz".repeat(16).parse::<StorageId>().is_err());
        assert!("\u{e9}".repeat(16).parse::<StorageId>().is_err());
    }
}
