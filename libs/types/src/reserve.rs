//! The space of a volume that clients cannot fill.

use crate::ClusterLevel;

/// The cluster level from which volumes keep a work reserve.
pub const SINCE: ClusterLevel = ClusterLevel::new(4);

/// Returns the bytes that are kept for compaction and for the retirement of stripes, which must write before they can free anything.
/// `total` is the space that replicas take or could take.
pub fn work_reserve(total: u64) -> u64 {
    (total / 6).min(1 << 30).max(total / 1000)
}
