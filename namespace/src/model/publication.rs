//! Arguments for publishing, copying and renaming objects.

use minicbor::{Decode, Encode};
use types::storage_class::ClassId;
use types::versioning::ObjectLock;
use types::{ClusterLevel, InodeId, SnapshotId, Timestamp};

use crate::model::arguments::{BlockDone, FileLayout, OwnerAndMode};
use crate::model::bucket::ObjectCondition;

/// A rename of an object within its bucket.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct KeyRename {
    #[n(0)]
    pub bucket: String,
    #[n(1)]
    #[cbor(with = "minicbor::bytes")]
    pub from: Vec<u8>,
    #[n(2)]
    #[cbor(with = "minicbor::bytes")]
    pub to: Vec<u8>,
    /// The precondition on the source object.
    #[n(3)]
    pub from_condition: Option<ObjectCondition>,
    /// The precondition on the destination key.
    #[n(4)]
    pub to_condition: Option<ObjectCondition>,
}

/// An object to store under a key.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Publication {
    #[n(0)]
    pub bucket: String,
    #[n(1)]
    #[cbor(with = "minicbor::bytes")]
    pub key: Vec<u8>,
    #[n(2)]
    pub content: PublishedContent,
    /// The etag of the content. If `None`, it is derived from the inode and its change counter.
    #[n(3)]
    pub etag: Option<String>,
    /// Opaque metadata that is returned with the object.
    #[n(4)]
    #[cbor(with = "minicbor::bytes")]
    pub properties: Vec<u8>,
    /// The extended attributes to set.
    #[n(5)]
    pub attributes: Vec<Attribute>,
    #[n(6)]
    pub condition: Option<ObjectCondition>,
    /// The object lock to set. Needs level 3.
    #[n(7)]
    pub lock: Option<ObjectLock>,
    #[n(8)]
    pub origin: Option<ObjectOrigin>,
}

/// What a version or a delete marker was in the store that it is copied from. Requires the owner of the bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct ObjectOrigin {
    /// The time of the object, which is also that at which its predecessor became noncurrent.
    #[n(0)]
    pub modified: Timestamp,
    /// Whether it is the null version. This takes the place of the bucket's state: enabled or suspended.
    #[n(1)]
    pub is_null: bool,
}

impl ObjectOrigin {
    pub(crate) const SINCE: ClusterLevel = ClusterLevel::new(5);
}

#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Attribute {
    #[n(0)]
    #[cbor(with = "minicbor::bytes")]
    pub name: Vec<u8>,
    #[n(1)]
    #[cbor(with = "minicbor::bytes")]
    pub value: Vec<u8>,
}

/// The source of an object's bytes.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum PublishedContent {
    #[n(0)]
    Inline {
        #[n(0)]
        ownership: OwnerAndMode,
        #[n(1)]
        layout: FileLayout,
        #[n(2)]
        #[cbor(with = "minicbor::bytes")]
        content: Vec<u8>,
    },
    /// An unnamed file that this session has written.
    #[n(1)]
    Written {
        #[n(0)]
        inode: InodeId,
        #[n(1)]
        last: Option<BlockDone>,
        #[n(2)]
        min_replicas: u8,
    },
    /// Another object. Its blocks are shared, and inline content is copied.
    #[n(3)]
    Copied {
        #[n(0)]
        ownership: OwnerAndMode,
        #[n(1)]
        layout: FileLayout,
        #[n(2)]
        source: SourceObjectRef,
        /// Replaces the class of the layout and of the shared blocks. Needs level 3.
        #[n(3)]
        class: Option<ClassId>,
    },
    /// No content: the key ends with a slash and denotes a directory.
    #[n(2)]
    Directory {
        #[n(0)]
        ownership: OwnerAndMode,
    },
}

/// The source object of a copy, with the inode and etag that the caller observed.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SourceObjectRef {
    #[n(0)]
    pub bucket: String,
    #[n(1)]
    #[cbor(with = "minicbor::bytes")]
    pub key: Vec<u8>,
    #[n(2)]
    pub inode: InodeId,
    #[n(3)]
    pub etag: String,
    /// A snapshot of the bucket's directory to copy from. Needs level 3.
    #[n(4)]
    pub snapshot: Option<SnapshotId>,
}
