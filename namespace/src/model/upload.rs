//! Multipart uploads and their parts.

use minicbor::{Decode, Encode};
use types::storage_class::ClassId;
use types::versioning::ObjectLock;
use types::{ByteSize, ClusterLevel, InodeId, Timestamp};

use crate::model::arguments::{BlockDone, Layout, Ownership};
use crate::model::block::BlockRequirements;
use crate::model::bucket::Condition;
use crate::model::publication::{Attribute, Source};
use crate::model::spread::SpreadRule;

/// An upload as a client names it.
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

/// A part to add.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct NewPart {
    #[n(0)]
    pub content: PartContent,
    #[n(1)]
    pub etag: String,
    /// What the writer wants back with the part; not looked into.
    #[n(2)]
    #[cbor(with = "minicbor::bytes")]
    pub properties: Vec<u8>,
}

/// Where the bytes of a part come from.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum PartContent {
    /// A file without a name that this session has written, in blocks.
    #[n(0)]
    Written {
        #[n(0)]
        inode: InodeId,
        #[n(1)]
        last: Option<BlockDone>,
        #[n(2)]
        min_replicas: u8,
    },
    /// A range of an object, which is stored in blocks. Both share them.
    #[n(1)]
    Shared {
        #[n(0)]
        source: Source,
        #[n(1)]
        offset: u64,
        #[n(2)]
        length: u64,
        /// Wanted replicas of each block.
        #[n(3)]
        replication: u8,
        /// How they are spread over racks; absent: as the cluster does it.
        #[n(4)]
        spread: Option<SpreadRule>,
    },
}

/// A part as whoever completes an upload has seen it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct PartName {
    #[n(0)]
    pub number: u16,
    /// Tells it from others that had the number before or have it since.
    #[n(1)]
    pub inode: InodeId,
}

/// An object to put together.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Completion {
    #[n(0)]
    pub upload: UploadName,
    /// In the order of their numbers.
    #[n(1)]
    pub parts: Vec<PartName>,
    #[n(2)]
    pub ownership: Ownership,
    #[n(3)]
    pub layout: Layout,
    #[n(4)]
    pub etag: String,
    /// As in a [`Publication`](crate::model::publication::Publication).
    #[n(5)]
    #[cbor(with = "minicbor::bytes")]
    pub properties: Vec<u8>,
    #[n(6)]
    pub attributes: Vec<Attribute>,
    #[n(7)]
    pub condition: Option<Condition>,
    /// What is kept about the parts with the object; not looked into.
    #[n(8)]
    #[cbor(with = "minicbor::bytes")]
    pub part_list: Vec<u8>,
    /// Needs level 3.
    #[n(9)]
    pub lock: Option<ObjectLock>,
    /// Replaces the class of the upload and of the layout, also in shared blocks. Needs level 3.
    #[n(10)]
    pub class: Option<ClassId>,
}

impl Completion {
    /// Bytes in the log, roughly.
    pub fn size(&self) -> usize {
        /// Of a part, or of an attribute besides name and value.
        const ITEM: usize = 14;
        let attributes = self.attributes.iter().map(|attribute| ITEM + attribute.name.len() + attribute.value.len());
        ITEM * self.parts.len() + self.properties.len() + self.part_list.len() + attributes.sum::<usize>()
    }
}

/// An upload under way.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct UploadRow {
    #[n(0)]
    pub(crate) initiated: Timestamp,
    /// Who began it.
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
}

/// A part: its extents are under its inode number.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct PartRow {
    #[n(0)]
    pub(crate) inode: InodeId,
    #[n(1)]
    pub(crate) length: ByteSize,
    #[n(2)]
    pub(crate) extents: u64,
    /// What its blocks want at least.
    #[n(3)]
    pub(crate) replication: u8,
    #[n(4)]
    pub(crate) modified: Timestamp,
    #[n(5)]
    pub(crate) etag: String,
    #[n(6)]
    #[cbor(with = "minicbor::bytes")]
    pub(crate) properties: Vec<u8>,
    /// How the replicas of its blocks are spread over racks at least; absent: as the cluster does it.
    #[n(7)]
    pub(crate) spread: Option<SpreadRule>,
}

impl PartRow {
    pub(crate) const fn wanted(&self) -> BlockRequirements {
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
