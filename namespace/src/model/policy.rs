//! Cluster-wide settings that override the configuration of the leader.
//!
//! A single row stores all values that are set.

use std::collections::BTreeMap;
use std::time::Duration;

use minicbor::{Decode, Encode};
use types::Timestamp;
use types::checksum::CHUNK;

use crate::model::key;
use crate::model::limits::{MAX_BLOCK_SIZE, MAX_REPLICATION};
use crate::model::rows::Rows;
use crate::model::view::{View, ViewError};

/// The maximum duration in a policy. Data that is needed for longer should not be deleted at all.
const MAX_TIME: Duration = Duration::from_secs(3650 * 24 * 3600);

/// A cluster-wide setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(index_only)]
pub enum Policy {
    /// The default replication factor of new files.
    #[n(0)]
    Replication,
    /// The default block size of new files, in bytes.
    #[n(1)]
    BlockSize,
    /// The time for which items stay in the trash, in nanoseconds. 0 disables the trash.
    #[n(2)]
    TrashExpiry,
    /// The time for which the replicas of permanently deleted data stay on disk, in nanoseconds.
    #[n(3)]
    DeleteGrace,
    /// While set to 1, neither clients nor background tasks can make changes.
    #[n(4)]
    SafeMode,
}

impl Policy {
    pub const ALL: [Self; 5] =
        [Self::Replication, Self::BlockSize, Self::TrashExpiry, Self::DeleteGrace, Self::SafeMode];

    /// Returns the name of the setting in configuration files.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Replication => "replication",
            Self::BlockSize => "block_size",
            Self::TrashExpiry => "trash_expiry",
            Self::DeleteGrace => "delete_grace",
            Self::SafeMode => "safe_mode",
        }
    }

    /// Validates a value. The error describes the allowed values.
    pub(crate) fn check(self, value: u64) -> Result<(), String> {
        match self {
            Self::Replication if (1..=u64::from(MAX_REPLICATION)).contains(&value) => Ok(()),
            Self::Replication => Err(format!("choose 1 to {MAX_REPLICATION}")),
            Self::BlockSize if value == 0 || value > MAX_BLOCK_SIZE.get() || !value.is_multiple_of(CHUNK as u64) => {
                Err(format!("choose a multiple of {CHUNK} bytes, up to {MAX_BLOCK_SIZE}"))
            }
            Self::TrashExpiry | Self::DeleteGrace if Duration::from_nanos(value) > MAX_TIME => {
                Err("choose at most ten years".to_owned())
            }
            Self::SafeMode if value > 1 => Err("choose 0 or 1".to_owned()),
            Self::BlockSize | Self::TrashExpiry | Self::DeleteGrace | Self::SafeMode => Ok(()),
        }
    }
}

/// All values that are set, sorted by policy.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
pub(crate) struct PolicyRow {
    #[n(0)]
    pub(crate) values: Vec<PolicyValue>,
}

#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct PolicyValue {
    #[n(0)]
    pub policy: Policy,
    #[n(1)]
    pub value: u64,
    /// The time of the last change, or `None` if the value predates the field.
    #[n(2)]
    pub since: Option<Timestamp>,
    /// The display name of the operator who set the value.
    #[n(3)]
    pub by: Option<String>,
}

pub fn all(view: &dyn View) -> Result<BTreeMap<Policy, u64>, ViewError> {
    Ok(set(view)?.into_iter().map(|PolicyValue { policy, value, .. }| (policy, value)).collect())
}

/// Returns the values that are set, with their authors, sorted by policy.
pub fn set(view: &dyn View) -> Result<Vec<PolicyValue>, ViewError> {
    let row: PolicyRow = view.row(key::POLICY)?.unwrap_or_default();
    Ok(row.values)
}

/// Returns the safe mode setting if safe mode is on.
pub fn safe_mode(view: &dyn View) -> Result<Option<PolicyValue>, ViewError> {
    let is_on = |value: &PolicyValue| value.policy == Policy::SafeMode && value.value != 0;
    Ok(set(view)?.into_iter().find(is_on))
}
