//! Blocks, their replicas, the extents that refer to them, and leases.

use encryption::{Cipher, DataKey};
use minicbor::{Decode, Encode};
use types::storage_class::{ClassId, ErasureCode};
use types::{
    BlockId, BlockOffset, ByteSize, ClusterLevel, GenStamp, NodeId, SessionId, StorageId, StripeId, Timestamp,
};

use crate::model::relay::LeaseGrant;
use crate::model::spread::SpreadRule;

/// The storage and datanode of an existing or planned replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct BlockLocation {
    #[n(0)]
    pub node: NodeId,
    #[n(1)]
    pub storage: StorageId,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum BlockState {
    /// The block is being written under a lease. Its `length` is the visible length.
    #[n(0)]
    Writing,
    /// The length of the block is final.
    #[n(1)]
    Committed,
    /// The block is preallocated for a session and does not belong to a file yet.
    #[n(2)]
    Pending,
}

/// The state of a replica on its disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum ReplicaCondition {
    /// The replica is complete and matches its checksums.
    #[n(0)]
    Intact,
    /// Some of its chunks are unreadable or do not match their checksums.
    #[n(1)]
    Damaged,
    /// The volume has at most a prefix of the block, or an earlier generation.
    #[n(2)]
    Partial,
}

/// The stored state of a block.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct BlockRow {
    #[n(0)]
    pub generation: GenStamp,
    #[n(1)]
    pub length: ByteSize,
    #[n(2)]
    pub state: BlockState,
    /// The replication factor.
    #[n(3)]
    pub wanted: u8,
    /// The good replicas, which are served to readers and count toward the replication factor.
    #[n(4)]
    pub replicas: Vec<BlockLocation>,
    /// Replicas known to be damaged: not counted, read only as a last resort, and kept until enough good ones exist.
    #[n(5)]
    pub bad: Vec<BlockLocation>,
    /// Replicas whose deletion is scheduled but not yet confirmed. They are never read, and their volumes are not used
    /// as copy targets, because the pending deletion could remove the new copy. One that the block needs is listed again.
    #[n(6)]
    #[cbor(default)]
    pub leaving: Vec<BlockLocation>,
    /// The bytes that the extents of all files refer to. The block is dropped at zero, unless it is `preserved` (invariant 11).
    #[n(7)]
    pub live: ByteSize,
    /// The generation that a recovery in progress will commit. Readers use `generation` until then, and changes with an
    /// older generation are refused.
    #[n(8)]
    pub recovery: Option<GenStamp>,
    /// The rule for spreading replicas over racks. `None` means the cluster default, also in rows that predate the
    /// field.
    #[n(9)]
    pub spread: Option<SpreadRule>,
    /// The references of snapshots, or `None` if no preserved extent lies in the block. Needs level 3.
    #[n(10)]
    pub preserved: Option<PreservedExtents>,
    /// The storage class, or `None` for the cluster default. This field and the following ones need level 3.
    #[n(11)]
    pub class: Option<ClassId>,
    /// The commit time. A block without one counts as older than any stage of a class.
    #[n(12)]
    pub committed_at: Option<Timestamp>,
    /// The stripe of which the block is a member or parity.
    #[n(13)]
    pub stripe: Option<StripeId>,
    /// The time since which no file or snapshot holds this member of a stripe. The other members still need its bytes.
    #[n(14)]
    pub dead_at: Option<Timestamp>,
    /// The time at which the replicas of a dead member would have been deleted. A backup may need them until then.
    #[n(15)]
    pub delete_at: Option<Timestamp>,
    /// Set, and never `false`, once the bytes of the block have left a stripe. Replicas then stand in for the code of its class. This field
    /// and the following one need level 4.
    #[n(16)]
    pub was_coded: Option<bool>,
    /// The volume that stores the description of the stripe beside this parity block.
    #[n(17)]
    pub described_on: Option<StorageId>,
    /// The cipher of the content, or `None` for plaintext and for parity. It never changes. Needs level 4.
    #[n(18)]
    pub cipher: Option<Cipher>,
    /// Replicas that a writer or a recovery left out after bytes were acknowledged. Each is a prefix of the block, usually of an
    /// earlier generation. They do not count, and are kept until they are completed or replaced. `None` instead of an empty list.
    /// Needs level 5.
    #[n(19)]
    pub former: Option<Vec<BlockLocation>>,
}

/// The references of snapshots to a block.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Encode, Decode)]
pub struct PreservedExtents {
    /// The number of preserved extents in the block.
    #[n(0)]
    pub count: u64,
    /// The replicas stay on disk at least until this time, for which the last file had scheduled their deletion.
    #[n(1)]
    pub until: Option<Timestamp>,
}

/// The replication and rack spread that a file requires of its blocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BlockRequirements {
    pub replicas: u8,
    /// The rack spread, or `None` for the cluster default.
    pub spread: Option<SpreadRule>,
}

impl BlockRequirements {
    /// Returns the weakest requirements that satisfy both. The cluster default may be either rule, so it ranks between
    /// them.
    pub(crate) fn and(self, other: Self) -> Self {
        let strictness = |spread: &Option<SpreadRule>| match spread {
            Some(SpreadRule::TwoRacks) => 0,
            None => 1,
            Some(SpreadRule::Spread) => 2,
        };
        let spread = std::cmp::max_by_key(self.spread, other.spread, strictness);
        Self { replicas: self.replicas.max(other.replicas), spread }
    }

    /// Returns whether these requirements are at least as strict as `other`.
    pub(crate) fn covers(self, other: Self) -> bool {
        self.and(other) == self
    }
}

impl BlockRow {
    /// The cluster level from which former replicas are kept.
    pub(crate) const KEEPS_FORMER: ClusterLevel = ClusterLevel::new(5);

    /// Returns the row of an empty block that was just allocated on these volumes.
    pub const fn new(generation: GenStamp, state: BlockState, wanted: u8, replicas: Vec<BlockLocation>) -> Self {
        Self {
            generation,
            length: ByteSize::ZERO,
            state,
            wanted,
            replicas,
            bad: Vec::new(),
            leaving: Vec::new(),
            live: ByteSize::ZERO,
            recovery: None,
            spread: None,
            preserved: None,
            class: None,
            committed_at: None,
            stripe: None,
            dead_at: None,
            delete_at: None,
            was_coded: None,
            described_on: None,
            cipher: None,
            former: None,
        }
    }

    pub(crate) const fn requirements(&self) -> BlockRequirements {
        BlockRequirements { replicas: self.wanted, spread: self.spread }
    }

    pub(crate) const fn set_requirements(&mut self, BlockRequirements { replicas, spread }: BlockRequirements) {
        self.wanted = replicas;
        self.spread = spread;
    }

    /// Returns the minimum number of good replicas. Planners use `ClusterFacts::copies`, which also considers the
    /// storage class.
    pub fn copies(&self) -> usize {
        if self.stripe.is_some() { 1 } else { self.wanted.into() }
    }

    /// Returns whether the bytes of the block are in a stripe, or have been.
    pub const fn has_been_coded(&self) -> bool {
        self.stripe.is_some() || self.was_coded.is_some()
    }

    /// Returns whether a code tolerates as many losses as the wanted replicas do.
    pub fn is_protected_by(&self, code: ErasureCode) -> bool {
        usize::from(self.wanted) <= code.parity() + 1
    }

    /// Returns the bytes of all replicas that the block should have, if only snapshots refer to it, and otherwise zero.
    pub(crate) fn snapshot_bytes(&self) -> u64 {
        let is_only_preserved = self.preserved.is_some() && self.live == ByteSize::ZERO;
        if is_only_preserved { self.length.get() * self.copies() as u64 } else { 0 }
    }

    /// Returns the bytes of a block in use that no file refers to any more. Blocks that snapshots hold have none.
    pub fn unused_bytes(&self) -> u64 {
        let is_in_use = self.state == BlockState::Committed && self.live > ByteSize::ZERO && self.preserved.is_none();
        if is_in_use { self.length.get().saturating_sub(self.live.get()) } else { 0 }
    }

    /// Returns how many good replicas the block lacks, whether or not their datanodes are alive.
    pub fn missing(&self) -> usize {
        self.copies().saturating_sub(self.replicas.len())
    }

    /// Returns how many good replicas the block has beyond [`Self::copies`].
    pub fn surplus(&self) -> usize {
        self.replicas.len().saturating_sub(self.copies())
    }

    /// Returns whether the row lists a source for the data, whether or not its datanode is alive.
    pub fn is_readable(&self) -> bool {
        !self.replicas.is_empty()
    }

    /// Returns the former replicas.
    pub fn former(&self) -> &[BlockLocation] {
        self.former.as_deref().unwrap_or_default()
    }

    /// Removes the former replica on a volume from the row, and returns it.
    pub(crate) fn take_former(&mut self, storage: StorageId) -> Option<BlockLocation> {
        let location = self.former.as_mut()?.extract_if(.., |location| location.storage == storage).next();
        self.former.take_if(|former| former.is_empty());
        location
    }

    /// Returns the replicas that are not scheduled for deletion: good, damaged and former.
    pub(crate) fn retained(&self) -> impl Iterator<Item = &BlockLocation> {
        self.replicas.iter().chain(&self.bad).chain(self.former())
    }

    /// Returns the volumes of the good, damaged and former replicas.
    pub fn volumes(&self) -> impl Iterator<Item = StorageId> {
        self.retained().map(|location| location.storage)
    }

    /// Returns the length if it is final, and otherwise zero.
    pub fn committed_bytes(&self) -> u64 {
        if self.state == BlockState::Committed { self.length.get() } else { 0 }
    }

    /// Returns all replicas that may be on a disk: good, bad, former and being deleted.
    pub fn locations(&self) -> impl Iterator<Item = &BlockLocation> {
        self.retained().chain(&self.leaving)
    }

    /// Returns whether any of [`Self::locations`] is on a volume.
    pub fn is_listed_on(&self, storage: StorageId) -> bool {
        self.locations().any(|location| location.storage == storage)
    }

    /// Returns the highest generation that a replica of the block may have.
    pub fn newest_generation(&self) -> GenStamp {
        self.recovery.map_or(self.generation, |recovery| recovery.max(self.generation))
    }
}

/// An extent of a file with the locations of its block.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocatedExtentRow {
    pub block: BlockId,
    /// The byte offset of the extent in the file.
    pub offset: u64,
    pub length: ByteSize,
    /// The byte offset of the extent in the block.
    pub block_offset: BlockOffset,
    pub row: BlockRow,
    /// The replicas of the parity of its stripe, if it is in one.
    pub decoders: Vec<BlockLocation>,
    /// The key of an encrypted block.
    pub key: Option<DataKey>,
}

/// Bytes of a file that lie in one block. An offset that no extent covers is a hole.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub(crate) struct ExtentRow {
    #[n(0)]
    pub(crate) block: BlockId,
    /// The length. It is zero while the block is being written; the block row then has the visible length.
    #[n(1)]
    pub(crate) length: ByteSize,
    #[n(2)]
    pub(crate) block_offset: BlockOffset,
}

/// The right to write a file.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct LeaseRow {
    /// The holder, or [`LeaseRow::RECOVERY`] while the leader recovers the file of a lost writer.
    #[n(0)]
    pub(crate) session: SessionId,
    /// The number of the block being written.
    #[n(1)]
    pub(crate) block: Option<u32>,
    /// Blocks that were committed with fewer than the minimum number of replicas. The file cannot be flushed or closed
    /// until they are repaired. `None` instead of an empty list.
    #[n(2)]
    pub(crate) short: Option<Vec<UnderReplicatedBlock>>,
    /// The session of the named writer to which the lease returns. From level 3 on.
    #[n(3)]
    pub(crate) writer: Option<SessionId>,
    /// Set once a gateway has taken the lease, and never `false`. Gateways acknowledge bytes before their length is committed.
    #[n(4)]
    pub(crate) is_relayed: Option<bool>,
    /// Set for the lease of a named writer, from level 4 on.
    #[n(5)]
    pub(crate) grant: Option<LeaseGrant>,
}

impl LeaseRow {
    /// The pseudo-session that holds the lease during recovery. It is never assigned to a client.
    pub(crate) const RECOVERY: SessionId = SessionId::new(0);

    pub(crate) const fn new(session: SessionId) -> Self {
        Self { session, block: None, short: None, writer: None, is_relayed: None, grant: None }
    }

    /// Returns the session that has to renew the lease.
    pub(crate) fn owner(&self) -> SessionId {
        self.writer.unwrap_or(self.session)
    }

    pub(crate) fn is_recovering(&self) -> bool {
        self.session == Self::RECOVERY
    }
}

/// A committed block that still lacks replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub(crate) struct UnderReplicatedBlock {
    #[n(0)]
    pub(crate) number: u32,
    /// The number of replicas that it needs before the file can be closed or flushed.
    #[n(1)]
    pub(crate) needed: u8,
}
