//! The progress of a subscription, and the settings of a target that the namenodes know. All need cluster level 5.

use minicbor::{Decode, Encode};

use crate::ids::InodeId;

/// The maximum number of owners to which a target can be limited.
pub const MAX_OWNERS: usize = 256;

/// A position between two notifications of a subscription. A greater position is later.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct DeliveryPosition {
    /// The number of the next event in the bucket's feed.
    #[n(0)]
    pub sequence: u64,
    /// The next record of that event. The numbers ascend with gaps.
    #[n(1)]
    pub part: u32,
    /// Present if that record is a delivered tree record: the objects in the tree are delivered up to this path.
    #[n(2)]
    #[cbor(with = "minicbor::bytes")]
    pub after: Option<Vec<u8>>,
}

impl DeliveryPosition {
    /// Returns the position before all records of an event.
    pub const fn before(sequence: u64) -> Self {
        Self { sequence, part: 0, after: None }
    }
}

/// The state of a sender, which is stored so that the next gateway can continue with it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
pub struct DeliveryState {
    /// The number of records for the next request, or 0 before the first one.
    #[n(0)]
    pub batch: u16,
    /// Whether a request with only the next record has failed.
    #[n(1)]
    pub has_failed_alone: bool,
    /// The number of refused records that were set aside since the last acknowledgement.
    #[n(2)]
    pub refusals: u32,
}

/// The reason why no gateway serves a subscription.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum DeliveryHold {
    /// A mirror has copied the rules. They begin with the failover.
    Standby,
    /// The backlog of a deleted bucket with the same name goes first.
    Queued,
    /// The bucket has changed to an owner who may not use the target.
    Owner,
}

impl DeliveryHold {
    pub const ALL: &[Self] = &[Self::Standby, Self::Queued, Self::Owner];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Standby => "standby",
            Self::Queued => "queued",
            Self::Owner => "owner",
        }
    }
}

/// The settings of a target that are not secret.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct TargetPolicy {
    /// The uids whose buckets may use the target. If it is empty, all may.
    #[n(0)]
    pub owners: Vec<u32>,
    /// The directory that keeps refused records, below `TARGET/BUCKET`.
    #[n(1)]
    pub refused_to: Option<InodeId>,
    /// Whether a record for each object follows the tree record of a creation.
    #[n(2)]
    pub expands_trees: bool,
}

impl TargetPolicy {
    /// Returns whether the buckets of a user may use the target.
    pub fn admits(&self, owner: u32) -> bool {
        self.owners.is_empty() || self.owners.contains(&owner)
    }
}
