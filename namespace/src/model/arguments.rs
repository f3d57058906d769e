//! Arguments of commands: paths, blocks, edits and attributes. They are stored in the log.

use minicbor::{Decode, Encode};
use types::storage_class::ClassId;
use types::{BlockId, BlockOffset, ByteSize, GenStamp, InodeId, SessionId, StorageId, Timestamp};

use crate::model::block::BlockRequirements;
use crate::model::spread::SpreadRule;

/// A path relative to a base inode. An empty path refers to the base itself.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct PathRef {
    #[n(0)]
    pub base: InodeId,
    /// The path, in the form of [`types::Path::to_bytes`] or any other that [`types::Path::parse`] accepts.
    #[n(1)]
    #[cbor(with = "minicbor::bytes")]
    pub path: Vec<u8>,
}

/// The owner and mode of a new inode. Only the superuser can choose the owner; otherwise it is the caller.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct OwnerAndMode {
    #[n(0)]
    pub uid: u32,
    #[n(1)]
    pub gid: u32,
    /// Permission bits, including setuid, setgid and sticky; not the file type.
    #[n(2)]
    pub mode: u32,
    /// The bits to clear from the mode. Ignored if the directory has a default access control list.
    #[n(3)]
    pub umask: Option<u32>,
}

/// The storage parameters of a new file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct FileLayout {
    /// The replication factor.
    #[n(0)]
    pub replication: u8,
    /// The maximum length of a block that is written into the file.
    #[n(1)]
    pub block_size: ByteSize,
    /// The rule for spreading replicas over racks, or `None` for the cluster default.
    #[n(2)]
    pub spread: Option<SpreadRule>,
    /// The storage class, or `None` for the cluster default. Needs level 3.
    #[n(3)]
    pub class: Option<ClassId>,
}

impl FileLayout {
    pub(crate) const fn requirements(&self) -> BlockRequirements {
        BlockRequirements { replicas: self.replication, spread: self.spread }
    }
}

/// The path at which a file is created, with the options for creating it.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct FileDestination {
    #[n(0)]
    pub place: PathRef,
    /// Whether to replace an existing file instead of failing. A directory is never replaced.
    #[n(1)]
    pub overwrite: bool,
    /// Whether to create missing parent directories, with the owner of the file and mode 0755.
    #[n(2)]
    pub parents: bool,
}

/// A block as reported by its writer: its length, and the storages that have acknowledged all its bytes.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct BlockDone {
    #[n(0)]
    pub block: BlockId,
    #[n(1)]
    pub generation: GenStamp,
    #[n(2)]
    pub length: ByteSize,
    #[n(3)]
    pub replicas: Vec<StorageId>,
}

/// The access mode of a file handle.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct HandleRights {
    #[n(0)]
    pub read: bool,
    #[n(1)]
    pub write: bool,
}

/// The parameters of a file that is created by opening it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct NewOpenFile {
    #[n(0)]
    pub ownership: OwnerAndMode,
    #[n(1)]
    pub layout: FileLayout,
    /// Whether to fail if the path exists, like `O_EXCL`.
    #[n(2)]
    pub exclusive: bool,
}

/// The number of handles to close on one file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct ClosedHandles {
    #[n(0)]
    pub inode: InodeId,
    #[n(1)]
    pub count: u32,
    /// The number of handles that stop counting as writers, whether or not they are closed. From level 4 on.
    #[n(2)]
    pub writers: Option<u32>,
}

/// The time at which an inode was read. It is capped at the time of the command.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct NotedRead {
    #[n(0)]
    pub inode: InodeId,
    #[n(1)]
    pub at: Timestamp,
}

/// A write to one range of a file.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Edit {
    /// A range of one of the blocks that the same command commits.
    #[n(0)]
    Block {
        /// The byte offset in the file.
        #[n(0)]
        offset: u64,
        #[n(1)]
        length: ByteSize,
        #[n(2)]
        block: BlockId,
        #[n(3)]
        block_offset: BlockOffset,
    },
    /// Bytes for a file that is inline both before and after the write.
    #[n(1)]
    Bytes {
        #[n(0)]
        offset: u64,
        #[n(1)]
        #[cbor(with = "minicbor::bytes")]
        content: Vec<u8>,
    },
}

/// An extent as it was when compaction read it. The bytes are still valid wherever the file maps to this range of this
/// block.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct JoinedExtent {
    /// The byte offset in the file.
    #[n(0)]
    pub offset: u64,
    #[n(1)]
    pub length: ByteSize,
    #[n(2)]
    pub block: BlockId,
    #[n(3)]
    pub block_offset: BlockOffset,
}

/// The options that all content changes share.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Encode, Decode)]
pub struct ContentTerms {
    /// The modification time to record, instead of the time of the command.
    #[n(0)]
    pub mtime: Option<Timestamp>,
    /// Whether to clear setuid and setgid, as a write by an unprivileged user does.
    #[n(1)]
    pub clear_suid: bool,
    /// The time for which the replicas of a freed block stay on disk.
    #[n(2)]
    pub grace_nanos: u64,
    /// The maximum length of an inline file.
    #[n(3)]
    pub inline_max: ByteSize,
}

/// The holder of a lease as observed by the leader, and the time before which the lease cannot be taken over. Only the
/// leader knows when a client last renewed its session.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct ObservedLeaseHolder {
    #[n(0)]
    pub session: SessionId,
    #[n(1)]
    pub soft_limit: Timestamp,
}

/// The precondition for setting an extended attribute.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum XattrMode {
    #[n(0)]
    Any,
    /// The attribute must not exist.
    #[n(1)]
    Create,
    /// The attribute must exist.
    #[n(2)]
    Replace,
}

/// A replica on a disk that no block lists for its storage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct OrphanReplica {
    #[n(0)]
    pub block: BlockId,
    #[n(1)]
    pub generation: GenStamp,
}

/// The key of a scheduled replica deletion.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct DeletedReplica {
    #[n(0)]
    pub due: Timestamp,
    #[n(1)]
    pub block: BlockId,
    #[n(2)]
    pub generation: GenStamp,
}

/// The attributes to change. A field that is `None` is left unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Encode, Decode)]
pub struct AttrChange {
    #[n(0)]
    pub mode: Option<u32>,
    #[n(1)]
    pub uid: Option<u32>,
    #[n(2)]
    pub gid: Option<u32>,
    #[n(3)]
    pub mtime: Option<Timestamp>,
    #[n(4)]
    pub atime: Option<Timestamp>,
    /// The new replication factor of a file. Repair adjusts the replicas afterwards.
    #[n(5)]
    pub replication: Option<u8>,
    /// Whether to set both times to the time of the command, unless they are given. This needs only write permission,
    /// whereas only the owner can set explicit times.
    #[n(6)]
    #[cbor(default)]
    pub touch: bool,
    /// A single time to set to the time of the command, unless it is given. Only the owner can do this.
    #[n(7)]
    pub present: Option<TimeKind>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum TimeKind {
    #[n(0)]
    Access,
    #[n(1)]
    Modification,
}
