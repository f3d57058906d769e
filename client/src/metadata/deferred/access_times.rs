//! Keeps cached attributes exact across `NoteReads`, which is always a direct command.
//!
//! Forgetting the attributes of every file that was read would cost a query for each later change of one. Instead, the cache
//! computes the new access time when the command has ended, and forgets only the attributes whose time is uncertain.

use std::collections::HashSet;
use std::sync::Arc;

use proto::v1;
use types::InodeId;

use super::cache::{CachedInode, DelegationCache, LocalCaller};
use super::footprint::Touch;

/// The conditions under which a `NoteReads` command was applied.
pub(super) struct AppliedReads<'a> {
    pub(super) reader: &'a Arc<v1::Principal>,
    /// Whether the client may act as the superuser.
    pub(super) is_root: bool,
    /// The changes up to this number were committed before the command. Later ones may have overtaken it.
    pub(super) barrier: u64,
    /// A lower bound of the cluster's clock. Later access times are uncertain, because the cluster clamps them to its
    /// clock.
    pub(super) clock_floor: i64,
}

impl DelegationCache {
    /// Applies a completed `NoteReads` command to the cache. `applied` is `None` if its outcome is unknown.
    pub(super) fn note_reads(&mut self, reads: &[v1::NotedRead], applied: Option<&AppliedReads<'_>>) {
        for read in reads {
            let Some(CachedInode { root, attributes, last_change, .. }) = self.nodes.get_mut(&InodeId::new(read.inode))
            else {
                continue;
            };
            let is_certain = |cached: &v1::Attributes| {
                applied.is_some_and(|applied| {
                    *last_change <= applied.barrier
                        && read.at <= applied.clock_floor
                        && self.delegations[root].serves(applied.reader, applied.is_root)
                        && LocalCaller(applied.reader.uid).may(cached, 0o400)
                })
            };
            match attributes {
                Some(cached) if is_certain(cached) => cached.atime = cached.atime.max(read.at),
                _ => *attributes = None,
            }
        }
    }
}

/// Returns the inodes whose access time may be outdated in the answer to a query that overlaps these commands.
pub(super) fn uncertain_access_times<'a>(touched: impl Iterator<Item = &'a Touch>) -> HashSet<InodeId> {
    touched.filter_map(|touch| if let Touch::AccessTime(inode) = touch { Some(*inode) } else { None }).collect()
}
