//! Inodes: files, directories, links and special files, with their attributes.

use encryption::KeyId;
use minicbor::{Decode, Encode};
use types::acl::Acl;
use types::storage_class::ClassId;
use types::{ByteSize, ClusterLevel, InodeId, Timestamp};

use crate::model::arguments::OwnerAndMode;
use crate::model::block::BlockRequirements;
use crate::model::ciphertext::{CUSTOMER_KEY_MARK, StreamPosition};
use crate::model::directory::DirectoryRow;
use crate::model::directory_policy::DirectoryPolicy;
use crate::model::inline_content::{InlineContent, InlineSegment};
use crate::model::spread::SpreadRule;
use crate::model::usage::{Quota, Usage};
use crate::model::version::{FileVersion, ObjectState};
use crate::model::view::ViewError;

/// Returns which access control lists an inode has, or `None` if it has neither.
pub(crate) const fn acl_presence(row: &InodeRow) -> Option<AclPresence> {
    match (&row.acl, &row.default_acl) {
        (None, None) => None,
        (Some(_), None) => Some(AclPresence::Access),
        (None, Some(_)) => Some(AclPresence::Default),
        (Some(_), Some(_)) => Some(AclPresence::Both),
    }
}

/// The file type of an inode.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum InodeKind {
    #[n(0)]
    File,
    #[n(1)]
    Directory,
    #[n(2)]
    Symlink,
    #[n(3)]
    Fifo,
    #[n(4)]
    Socket,
    #[n(5)]
    CharDevice,
    #[n(6)]
    BlockDevice,
}

/// The attributes of an inode, as returned by `stat`.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Attributes {
    #[n(0)]
    pub inode: InodeId,
    #[n(1)]
    pub kind: InodeKind,
    #[n(2)]
    pub mode: u32,
    #[n(3)]
    pub uid: u32,
    #[n(4)]
    pub gid: u32,
    #[n(5)]
    pub length: ByteSize,
    #[n(6)]
    pub atime: Timestamp,
    #[n(7)]
    pub mtime: Timestamp,
    #[n(8)]
    pub ctime: Timestamp,
    #[n(9)]
    pub links: u32,
    /// The replication factor of a file. It is zero for other inodes, as is `block_size`.
    #[n(10)]
    pub replication: u8,
    #[n(11)]
    pub block_size: ByteSize,
    /// Whether a writer holds the lease.
    #[n(12)]
    pub writing: bool,
    /// The usage of a directory: its direct entries and the totals of its subtree.
    #[n(13)]
    pub usage: Option<Usage>,
    /// The quota of a directory, if it has one.
    #[n(14)]
    pub quota: Option<Quota>,
    /// The major and minor number of a device, in the caller's encoding.
    #[n(15)]
    pub device: Option<u64>,
    /// The target of a symbolic link.
    #[n(16)]
    #[cbor(with = "minicbor::bytes")]
    pub target: Option<Vec<u8>>,
    /// The TTL that is set on this directory itself, in nanoseconds.
    #[n(17)]
    pub ttl_nanos: Option<u64>,
    /// The access control lists that the inode has in addition to its mode.
    #[n(18)]
    pub lists: Option<AclPresence>,
    /// The total length of the holes in a file, or `None` if it has none.
    #[n(19)]
    pub holes: Option<ByteSize>,
    /// The rack spread of a file, or `None` for the cluster default.
    #[n(20)]
    pub spread: Option<SpreadRule>,
    /// The policy for new files that is set on this directory itself.
    #[n(21)]
    pub policy: Option<DirectoryPolicy>,
    /// Whether the inode is known to have no extended attributes. Always `false` in stored replies that predate the
    /// field.
    #[n(22)]
    #[cbor(default)]
    pub no_xattrs: bool,
    /// Present, and `true`, for a directory that allows snapshots.
    #[n(23)]
    pub allows_snapshots: Option<bool>,
    /// The storage class of a file, or `None` for the cluster default.
    #[n(24)]
    pub class: Option<ClassId>,
    /// The state of the file as an object. Only queries set it, because the replies of commands are stored.
    #[cbor(skip)]
    pub object: Option<Box<ObjectState>>,
    /// The encryption key of a file.
    #[n(25)]
    pub key: Option<KeyId>,
    /// Whether the S3 gateway has encrypted the content with a customer key. Stored replies omit it.
    #[cbor(skip)]
    pub has_customer_key: bool,
    /// Only queries set it, and only for a file with a key.
    #[cbor(skip)]
    pub encrypted: Option<EncryptedFileState>,
}

/// The facts about an encrypted file that a transfer needs, and must get even if the key is unusable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EncryptedFileState {
    /// The number of changes of the content.
    pub changes: u64,
    pub is_key_chosen: bool,
}

/// The kinds of access control lists that an inode has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum AclPresence {
    #[n(0)]
    Access,
    #[n(1)]
    Default,
    #[n(2)]
    Both,
}

/// An inode, stored in the entry of its only name or in a shared row (module `home`).
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct InodeRow {
    #[n(0)]
    pub(crate) inode: InodeId,
    #[n(1)]
    pub(crate) mode: u32,
    #[n(2)]
    pub(crate) uid: u32,
    #[n(3)]
    pub(crate) gid: u32,
    #[n(4)]
    pub(crate) atime: Timestamp,
    #[n(5)]
    pub(crate) body: InodeBody,
    /// The extended attributes, sorted by name. `None` instead of an empty list.
    #[n(6)]
    pub(crate) xattrs: Option<Vec<Xattr>>,
    /// The link count of a shared row (`h`), or `None` if the inode is stored in its only entry.
    #[n(7)]
    pub(crate) names: Option<u32>,
    /// The access control list, unless the mode alone expresses it. The mode mirrors it (module `acl`).
    #[n(8)]
    pub(crate) acl: Option<Box<Acl>>,
    /// The default list of a directory, which new children inherit.
    #[n(9)]
    pub(crate) default_acl: Option<Box<Acl>>,
    /// The bits that the umask cleared from the mode of an unnamed inode. They are restored if it is linked into a
    /// directory with a default list.
    #[n(10)]
    pub(crate) withheld: Option<u32>,
    /// Makes the inode immutable (module `protection`). Needs level 3.
    #[n(11)]
    pub(crate) version: Option<Box<FileVersion>>,
}

/// The value of a directory entry.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "nearly all entries hold their inode")]
pub(crate) enum EntryRow {
    Inode(InodeRow),
    /// A reference to the shared row (`h`) of an inode that has, or had, several names.
    Reference(InodeId),
}

impl EntryRow {
    pub(crate) const fn inode(&self) -> InodeId {
        match self {
            Self::Inode(row) => row.inode,
            Self::Reference(inode) => *inode,
        }
    }
}

/// An inode row is encoded as an array, and a reference as a plain number.
impl<'b> Decode<'b, ()> for EntryRow {
    fn decode(decoder: &mut minicbor::Decoder<'b>, context: &mut ()) -> Result<Self, minicbor::decode::Error> {
        match decoder.datatype()? {
            minicbor::data::Type::Array => InodeRow::decode(decoder, context).map(Self::Inode),
            _ => InodeId::decode(decoder, context).map(Self::Reference),
        }
    }
}

/// An extended attribute as it is stored in the inode row.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Xattr {
    #[n(0)]
    #[cbor(with = "minicbor::bytes")]
    pub(crate) name: Vec<u8>,
    /// The value, or `None` if it is long and stored in a separate row.
    #[n(1)]
    #[cbor(with = "minicbor::bytes")]
    pub(crate) value: Option<Vec<u8>>,
    /// Set if the value is encrypted. Needs level 4.
    #[n(2)]
    pub(crate) stream: Option<StreamPosition>,
}

/// The value of a long extended attribute.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct XattrRow {
    #[n(0)]
    #[cbor(with = "minicbor::bytes")]
    pub(crate) value: Vec<u8>,
}

/// The fields of an inode that depend on its type.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) enum InodeBody {
    /// A directory. Its mtime and ctime are in the [`DirectoryRow`], so a new child does not rewrite the directory's
    /// own entry.
    #[n(0)]
    Directory,
    #[n(1)]
    File(#[n(0)] FileBody),
    #[n(2)]
    Symlink(#[n(0)] SymlinkBody),
    #[n(3)]
    Special(#[n(0)] SpecialBody),
}

#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct SymlinkBody {
    #[n(0)]
    pub(crate) mtime: Timestamp,
    #[n(1)]
    pub(crate) ctime: Timestamp,
    /// The target: 1 to 4095 bytes, which this crate does not interpret.
    #[n(2)]
    #[cbor(with = "minicbor::bytes")]
    pub(crate) target: Vec<u8>,
}

/// A FIFO, socket or device node, which has meaning only on the host that opens it.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct SpecialBody {
    #[n(0)]
    pub(crate) mtime: Timestamp,
    #[n(1)]
    pub(crate) ctime: Timestamp,
    #[n(2)]
    pub(crate) kind: InodeKind,
    /// The device number, or zero for FIFOs and sockets.
    #[n(3)]
    pub(crate) device: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct FileBody {
    #[n(0)]
    pub(crate) mtime: Timestamp,
    #[n(1)]
    pub(crate) ctime: Timestamp,
    /// The file length. No extent ends beyond it, and ranges without an extent read as zeros.
    #[n(2)]
    pub(crate) length: ByteSize,
    #[n(3)]
    pub(crate) replication: u8,
    #[n(4)]
    pub(crate) block_size: ByteSize,
    /// Whether there is a lease.
    #[n(5)]
    pub(crate) writing: bool,
    #[n(6)]
    pub(crate) data: FileData,
    /// The number of content changes since creation. An etag is valid for one value of this counter.
    #[n(7)]
    #[cbor(default)]
    pub(crate) changes: u64,
    /// The total length of the holes, or `None` if there are none or the row predates the field.
    #[n(8)]
    pub(crate) holes: Option<ByteSize>,
    /// The rule for spreading replicas over racks, or `None` for the cluster default.
    #[n(9)]
    pub(crate) spread: Option<SpreadRule>,
    /// The storage class of new blocks, or `None` for the cluster default. Needs level 3.
    #[n(10)]
    pub(crate) class: Option<ClassId>,
    /// The number of changes that have altered or removed existing bytes. `None` instead of zero. Appends do not count.
    #[n(11)]
    pub(crate) rewrites: Option<u64>,
    /// The key that encrypts new content. Older blocks may have another one, or none. Needs level 4.
    #[n(12)]
    pub(crate) key: Option<KeyId>,
    /// The `ctime` that the last change of the content has set, or `None` if there was none since the creation or level 5.
    #[n(13)]
    pub(crate) changed_at: Option<Timestamp>,
    /// Present, and `true`, if `key` was chosen for this file instead of inherited. Needs level 5.
    #[n(14)]
    pub(crate) is_key_chosen: Option<bool>,
}

impl FileBody {
    /// The level from which rewrites are counted.
    pub(crate) const COUNTS_REWRITES: ClusterLevel = ClusterLevel::new(4);

    pub(crate) const fn requirements(&self) -> BlockRequirements {
        BlockRequirements { replicas: self.replication, spread: self.spread }
    }
}

impl InodeRow {
    /// Returns the row of a new inode that has no name yet.
    pub(crate) fn new(inode: InodeId, ownership: OwnerAndMode, now: Timestamp, body: InodeBody) -> Self {
        let OwnerAndMode { uid, gid, mode, umask } = ownership;
        let withheld = mode & umask.unwrap_or(0);
        Self {
            inode,
            mode: mode & !withheld,
            uid,
            gid,
            atime: now,
            body,
            xattrs: None,
            names: None,
            acl: None,
            default_acl: None,
            withheld: (withheld != 0).then_some(withheld),
            version: None,
        }
    }

    /// Returns the body of an inode that another row refers to as a file. Any other type is reported as a damaged row.
    pub(crate) fn require_file(&self) -> Result<&FileBody, ViewError> {
        match &self.body {
            InodeBody::File(file) => Ok(file),
            InodeBody::Directory | InodeBody::Symlink(_) | InodeBody::Special(_) => Err(self.not_a_file()),
        }
    }

    pub(crate) fn require_file_mut(&mut self) -> Result<&mut FileBody, ViewError> {
        if !matches!(self.body, InodeBody::File(_)) {
            return Err(self.not_a_file());
        }
        match &mut self.body {
            InodeBody::File(file) => Ok(file),
            InodeBody::Directory | InodeBody::Symlink(_) | InodeBody::Special(_) => unreachable!("checked above"),
        }
    }

    fn not_a_file(&self) -> ViewError {
        ViewError::Row { key: self.inode.to_string(), reason: "the inode is not a file".to_owned() }
    }

    /// Returns the mtime and the ctime, or `None` for a directory, whose times are in its [`DirectoryRow`].
    pub(crate) const fn times_mut(&mut self) -> Option<(&mut Timestamp, &mut Timestamp)> {
        match &mut self.body {
            InodeBody::Directory => None,
            InodeBody::File(file) => Some((&mut file.mtime, &mut file.ctime)),
            InodeBody::Symlink(link) => Some((&mut link.mtime, &mut link.ctime)),
            InodeBody::Special(special) => Some((&mut special.mtime, &mut special.ctime)),
        }
    }

    /// Sets the ctime. Does nothing for a directory.
    pub(crate) const fn set_ctime(&mut self, now: Timestamp) {
        if let Some((_, ctime)) = self.times_mut() {
            *ctime = now;
        }
    }

    pub(crate) const fn is_directory(&self) -> bool {
        matches!(self.body, InodeBody::Directory)
    }

    pub(crate) fn has_customer_key(&self) -> bool {
        matches!(self.body, InodeBody::File(_))
            && self.xattrs.iter().flatten().any(|xattr| xattr.name == CUSTOMER_KEY_MARK)
    }

    /// Returns the link count.
    pub(crate) fn links(&self) -> u32 {
        self.names.unwrap_or(1)
    }

    /// Returns the attributes of the inode. `directory` is its directory row, if it is a directory.
    pub(crate) fn attributes(&self, directory: Option<&DirectoryRow>) -> Attributes {
        let mut attributes = Attributes {
            inode: self.inode,
            kind: InodeKind::Directory,
            mode: self.mode,
            uid: self.uid,
            gid: self.gid,
            length: ByteSize::ZERO,
            atime: self.atime,
            mtime: self.atime,
            ctime: self.atime,
            links: self.links(),
            replication: 0,
            block_size: ByteSize::ZERO,
            writing: false,
            usage: directory.map(|row| row.usage),
            quota: directory.and_then(|row| row.quota),
            device: None,
            target: None,
            ttl_nanos: directory.and_then(|row| row.ttl_nanos),
            lists: acl_presence(self),
            holes: None,
            spread: None,
            class: None,
            object: None,
            encrypted: None,
            key: None,
            has_customer_key: self.has_customer_key(),
            policy: directory.and_then(|row| row.policy),
            // Mounts check write permission only if a file may have attributes, so a version must not report that it
            // has none.
            no_xattrs: self.xattrs.is_none() && self.version.is_none(),
            allows_snapshots: directory.is_some_and(|row| row.protection().allows_snapshots).then_some(true),
        };
        if let Some(directory) = directory {
            attributes.mtime = directory.mtime;
            attributes.ctime = directory.ctime;
            // Counts the name, `.`, and the `..` of each subdirectory. As in other file systems, 1 means unknown.
            let subdirectory_count = directory.subdirectories.map(|count| u32::try_from(count).unwrap_or(u32::MAX));
            attributes.links = subdirectory_count.map_or(1, |count| count.saturating_add(2));
        }
        match &self.body {
            InodeBody::Directory => {}
            InodeBody::File(file) => {
                attributes.kind = InodeKind::File;
                attributes.length = file.length;
                (attributes.mtime, attributes.ctime) = (file.mtime, file.ctime);
                attributes.replication = file.replication;
                attributes.block_size = file.block_size;
                attributes.writing = file.writing;
                attributes.holes = file.holes;
                attributes.spread = file.spread;
                attributes.class = file.class;
                attributes.key = file.key;
            }
            InodeBody::Symlink(link) => {
                attributes.kind = InodeKind::Symlink;
                attributes.length = ByteSize::new(link.target.len() as u64);
                (attributes.mtime, attributes.ctime) = (link.mtime, link.ctime);
                attributes.target = Some(link.target.clone());
            }
            InodeBody::Special(special) => {
                attributes.kind = special.kind;
                (attributes.mtime, attributes.ctime) = (special.mtime, special.ctime);
                attributes.device = (special.device != 0).then_some(special.device);
            }
        }
        attributes
    }
}

/// The representation of a file's content.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) enum FileData {
    /// The content is in extents. `next_block` is the number of the next block that the writer allocates.
    #[n(0)]
    Blocks {
        #[n(0)]
        next_block: u32,
        /// The number of extents.
        #[n(1)]
        extents: u64,
    },
    #[n(1)]
    Inline {
        #[n(0)]
        #[cbor(with = "minicbor::bytes")]
        content: Vec<u8>,
        /// The number of the next block, once the file has been opened for appending. The first block repeats the
        /// inline content, and replaces it when it holds all of it.
        #[n(1)]
        next_block: Option<u32>,
        /// The encrypted ranges of `content`. `None` instead of an empty list. Needs level 4.
        #[n(2)]
        segments: Option<Vec<InlineSegment>>,
    },
}

impl FileData {
    pub(crate) fn inline(InlineContent { bytes, segments }: InlineContent, next_block: Option<u32>) -> Self {
        Self::Inline { content: bytes, next_block, segments: Some(segments).filter(|segments| !segments.is_empty()) }
    }

    /// Returns a copy of the inline content, or `None` for content in blocks.
    pub(crate) fn inline_content(&self) -> Option<InlineContent> {
        let Self::Inline { content, segments, .. } = self else { return None };
        Some(InlineContent { bytes: content.clone(), segments: segments.clone().unwrap_or_default() })
    }
}
