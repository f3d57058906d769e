//! Buckets, their settings, and conditions on objects.

use minicbor::{Decode, Encode};
use types::{ClusterLevel, InodeId, Timestamp};

/// The record of a bucket.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct BucketRow {
    /// The directory of the bucket. The bucket follows it across renames.
    #[n(0)]
    pub inode: InodeId,
    #[n(1)]
    pub created: Timestamp,
    #[n(2)]
    pub layout: BucketLayout,
    /// Set while objects from before versioning remain to be sealed.
    #[n(3)]
    pub sealing: Option<SealingProgress>,
}

/// The position of the walk that turns the objects from before versioning into versions.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SealingProgress {
    /// Files from this number on were created after versioning was enabled.
    #[n(0)]
    pub next_inode: InodeId,
    /// The last key that was visited.
    #[n(1)]
    #[cbor(with = "minicbor::bytes")]
    pub after: Vec<u8>,
}

impl SealingProgress {
    pub(crate) const SINCE: ClusterLevel = ClusterLevel::new(4);
}

/// The mapping from keys to inodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum BucketLayout {
    /// A key is a path below the directory.
    #[n(0)]
    Tree,
}

/// An S3 setting of a bucket, stored as an opaque extended attribute of its directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum BucketSetting {
    #[n(0)]
    Policy,
    #[n(1)]
    PublicAccessBlock,
    #[n(2)]
    Cors,
}

impl BucketSetting {
    pub const ALL: [Self; 3] = [Self::Policy, Self::PublicAccessBlock, Self::Cors];

    pub(crate) const fn attribute(self) -> &'static [u8] {
        match self {
            Self::Policy => b"trusted.s3.policy",
            Self::PublicAccessBlock => b"trusted.s3.public-access-block",
            Self::Cors => b"trusted.s3.cors",
        }
    }
}

/// A precondition on the object at a key.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum ObjectCondition {
    #[n(0)]
    Absent,
    #[n(1)]
    Exists,
    /// The object has one of these etags.
    #[n(2)]
    Matches {
        #[n(0)]
        etags: Vec<String>,
    },
}
