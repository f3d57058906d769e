//! Multipart uploads and their parts.

use encryption::Cipher;
use minicbor::{Decode, Encode};
use types::storage_class::ClassId;
use types::versioning::ObjectLock;
use types::{ByteSize, ClusterLevel, InodeId, Timestamp};

use crate::model::arguments::{BlockDone, FileLayout, OwnerAndMode};
use crate::model::block::BlockRequirements;
use crate::model::bucket::ObjectCondition;
use crate::model::publication::ObjectOrigin;
use crate::model::publication::{Attribute, SourceObjectRef};
use crate::model::spread::SpreadRule;

/// The bucket, key and id by which a client identifies an upload.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct UploadName {
    #[n(0)]
    pub bucket: String,
    #[n(1)]
    #[cbor(with = "minicbor::bytes")]
    pub key: Vec<u8>,
    #[n(2)]
    pub id: InodeId,
}

/// A part to add to an upload.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct NewPart {
    #[n(0)]
    pub content: PartContent,
    #[n(1)]
    pub etag: String,
    /// Opaque metadata that is returned with the part.
    #[n(2)]
    #[cbor(with = "minicbor::bytes")]
    pub properties: Vec<u8>,
}

/// The source of a part's bytes.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum PartContent {
    /// An unnamed file that this session has written in blocks.
    #[n(0)]
    Written {
        #[n(0)]
        inode: InodeId,
        #[n(1)]
        last: Option<BlockDone>,
        #[n(2)]
        min_replicas: u8,
    },
    /// A range of an object that is stored in blocks, which the part then shares.
    #[n(1)]
    Shared {
        #[n(0)]
        source: SourceObjectRef,
        #[n(1)]
        offset: u64,
        #[n(2)]
        length: u64,
        /// The replication factor.
        #[n(3)]
        replication: u8,
        /// The rack spread, or `None` for the cluster default.
        #[n(4)]
        spread: Option<SpreadRule>,
    },
}

/// A reference to a part, as observed by the client that completes the upload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct PartName {
    #[n(0)]
    pub number: u16,
    /// The inode of the part, which distinguishes it from other parts uploaded under the same number.
    #[n(1)]
    pub inode: InodeId,
}

/// The arguments for assembling an object from its parts.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Completion {
    #[n(0)]
    pub upload: UploadName,
    /// The parts, sorted by number.
    #[n(1)]
    pub parts: Vec<PartName>,
    #[n(2)]
    pub ownership: OwnerAndMode,
    #[n(3)]
    pub layout: FileLayout,
    #[n(4)]
    pub etag: String,
    /// Opaque metadata, as in a [`Publication`](crate::model::publication::Publication).
    #[n(5)]
    #[cbor(with = "minicbor::bytes")]
    pub properties: Vec<u8>,
    #[n(6)]
    pub attributes: Vec<Attribute>,
    #[n(7)]
    pub condition: Option<ObjectCondition>,
    /// An opaque description of the parts, which is stored with the object.
    #[n(8)]
    #[cbor(with = "minicbor::bytes")]
    pub part_list: Vec<u8>,
    /// The object lock to set. Needs level 3.
    #[n(9)]
    pub lock: Option<ObjectLock>,
    /// Replaces the class of the upload and of the layout, also in shared blocks. Needs level 3.
    #[n(10)]
    pub class: Option<ClassId>,
    #[n(11)]
    pub origin: Option<ObjectOrigin>,
}

/// A multipart upload in progress.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct UploadRow {
    #[n(0)]
    pub(crate) initiated: Timestamp,
    /// The user who created the upload.
    #[n(1)]
    pub(crate) uid: u32,
    #[n(2)]
    pub(crate) gid: u32,
    #[n(3)]
    #[cbor(with = "minicbor::bytes")]
    pub(crate) properties: Vec<u8>,
    /// The class of the object, if the upload names one. Needs level 3.
    #[n(4)]
    pub(crate) class: Option<ClassId>,
    /// The cipher of the properties. Its key is that of the parts and the object. Needs level 4.
    #[n(5)]
    pub(crate) cipher: Option<Cipher>,
    /// Present, and `true`, if that key was chosen for the upload. Needs level 5.
    #[n(6)]
    pub(crate) is_key_chosen: Option<bool>,
}

/// An uploaded part. Its extents are stored under its inode number.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct PartRow {
    #[n(0)]
    pub(crate) inode: InodeId,
    #[n(1)]
    pub(crate) length: ByteSize,
    #[n(2)]
    pub(crate) extents: u64,
    /// The minimum replication factor of its blocks.
    #[n(3)]
    pub(crate) replication: u8,
    #[n(4)]
    pub(crate) modified: Timestamp,
    #[n(5)]
    pub(crate) etag: String,
    #[n(6)]
    #[cbor(with = "minicbor::bytes")]
    pub(crate) properties: Vec<u8>,
    /// The minimum rack spread of its blocks, or `None` for the cluster default.
    #[n(7)]
    pub(crate) spread: Option<SpreadRule>,
    /// The cipher of the properties. Needs level 4.
    #[n(8)]
    pub(crate) cipher: Option<Cipher>,
}

impl PartRow {
    pub(crate) const fn requirements(&self) -> BlockRequirements {
        BlockRequirements { replicas: self.replication, spread: self.spread }
    }
}

/// An upload that was aborted. The row stays until another one takes its slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub(crate) struct AbortedUploadRow {
    /// The directory of its bucket.
    #[n(0)]
    pub(crate) directory: InodeId,
    #[n(1)]
    pub(crate) id: InodeId,
}

impl AbortedUploadRow {
    pub(crate) const SINCE: ClusterLevel = ClusterLevel::new(3);
}
