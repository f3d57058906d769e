//! The replies to commands. They are stored with the session, in the same encoding as the log.

use encryption::Cipher;
use minicbor::{Decode, Encode};
use types::lock::LockRequest;
use types::{BlockId, ByteSize, GenStamp, InodeId, JobId, NodeId, SessionId, Timestamp, TrashId};

use crate::model::block::{BlockLocation, BlockRow};
use crate::model::delegation::{DelegationGrant, Reservation};
use crate::model::error::Error;
use crate::model::inode::Attributes;
use crate::model::sign_on::AccountConflict;
use crate::model::snapshot::TreeSnapshot;
use crate::model::version::ObjectVersion;

/// The reply to a successful command. It is stored with the session, so that a retry gets the same reply.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Reply {
    #[n(0)]
    Done,
    #[n(1)]
    Session {
        #[n(0)]
        session: SessionId,
    },
    #[n(2)]
    Attributes {
        #[n(0)]
        attributes: Attributes,
    },
    /// A file open for writing, and its first block if targets were given.
    #[n(3)]
    Created {
        #[n(0)]
        attributes: Attributes,
        #[n(1)]
        block: Option<NewBlock>,
    },
    #[n(4)]
    Block {
        #[n(0)]
        block: NewBlock,
    },
    #[n(5)]
    Generation {
        #[n(0)]
        generation: GenStamp,
    },
    /// The result of a bounded step. `more` is set if another step is needed.
    #[n(6)]
    Step {
        #[n(0)]
        more: bool,
    },
    #[n(7)]
    Node {
        #[n(0)]
        node: NodeId,
    },
    #[n(240)]
    Job {
        #[n(0)]
        job: JobId,
    },
    /// The object that was stored.
    #[n(30)]
    Object {
        #[n(0)]
        attributes: Attributes,
        #[n(1)]
        etag: String,
        /// Set in a bucket with versioning.
        #[n(2)]
        version: Option<ObjectVersion>,
    },
    /// The delete marker that was created, or the version that was deleted.
    #[n(300)]
    Version {
        #[n(0)]
        version: ObjectVersion,
    },
    /// The numbers of objects that lifecycle rules have removed, and that they could not remove.
    #[n(301)]
    Expired {
        #[n(0)]
        removed: u32,
        #[n(1)]
        refused: u32,
    },
    /// The locks of a file were delegated, with those that the session held.
    #[n(390)]
    DelegatedLocks {
        #[n(0)]
        inode: InodeId,
        #[n(1)]
        locks: Vec<LockRequest>,
    },
    /// The snapshot that was taken.
    #[n(290)]
    Snapshot {
        #[n(0)]
        snapshot: TreeSnapshot,
    },
    /// The upload that was created.
    #[n(49)]
    Upload {
        #[n(0)]
        id: InodeId,
        #[n(1)]
        initiated: Timestamp,
    },
    /// The part that was stored.
    #[n(50)]
    Part {
        #[n(0)]
        inode: InodeId,
        #[n(1)]
        length: ByteSize,
        #[n(2)]
        modified: Timestamp,
    },
    /// The blocks that were preallocated.
    #[n(15)]
    Blocks {
        #[n(0)]
        blocks: Vec<NewBlock>,
    },
    /// The content of a file was changed.
    #[n(16)]
    Written {
        #[n(0)]
        attributes: Attributes,
        /// The file offset at which the change begins.
        #[n(1)]
        offset: u64,
        /// The offset at which to resume, if the change did not fit in one step.
        #[n(2)]
        next: Option<u64>,
    },
    /// The new trash item, which expires at `due`.
    #[n(43)]
    Trashed {
        #[n(0)]
        item: TrashId,
        #[n(1)]
        due: Timestamp,
    },
    /// Items were deleted from the trash. `more` is set if another step is needed.
    #[n(44)]
    Emptied {
        #[n(0)]
        more: bool,
    },
    /// The file has no writer any more. If `recovering` is set, it is closed when recovery completes.
    #[n(25)]
    Lease {
        #[n(0)]
        recovering: bool,
    },
    /// A directory is delegated to the session.
    #[n(270)]
    Granted {
        #[n(0)]
        grant: Box<DelegationGrant>,
    },
    /// The first `applied` of some deferred changes took effect.
    #[n(271)]
    Committed {
        #[n(0)]
        applied: u32,
        /// The error of the next change, if one was refused.
        #[n(1)]
        refusal: Option<Error>,
        /// Delegations to be returned, because a quota is nearly full or their key is disabled.
        #[n(2)]
        recalled: Vec<InodeId>,
        #[n(3)]
        reservation: Reservation,
    },
    /// The result that `RecordCall` stores for a call with a value.
    #[n(322)]
    RecordedValue {
        #[n(0)]
        value: u64,
    },
    /// The users and groups that an import has skipped.
    #[n(410)]
    Conflicts {
        #[n(0)]
        conflicts: Vec<AccountConflict>,
    },
}

impl Reply {
    /// Returns the blocks that the receiver of the reply may write.
    pub(crate) fn new_blocks(&self) -> &[NewBlock] {
        match self {
            Self::Created { block, .. } => block.as_slice(),
            Self::Block { block } => std::slice::from_ref(block),
            Self::Blocks { blocks } => blocks,
            _ => &[],
        }
    }
}

/// A newly allocated block, with the targets that the command specified.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct NewBlock {
    #[n(0)]
    pub block: BlockId,
    #[n(1)]
    pub generation: GenStamp,
    #[n(2)]
    pub targets: Vec<BlockLocation>,
    #[n(3)]
    pub cipher: Option<Cipher>,
}

impl NewBlock {
    pub(crate) fn of_row(block: BlockId, row: BlockRow) -> Self {
        Self { block, generation: row.generation, targets: row.replicas, cipher: row.cipher }
    }
}
