//! The space that `df` shows: the cluster's space, limited by the quotas of the directories above.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use client::{Attributes, Client, Quota, Usage};
use futures::future::try_join_all;
use nonpoison::{Mutex, MutexGuard};
use types::InodeId;
use write_back::Outage;

use crate::model::errno::FuseError;
use crate::tree::last_known::StaleFallback;

/// The unit in which `statfs` counts.
pub(crate) const BLOCK: u32 = 4096;
/// The time for which a result is reported again. It limits the queries of programs that call statfs(2) in a loop.
pub(crate) const REPORT_TTL: Duration = Duration::from_millis(100);
/// The time for which a result can permit an allocation. Only a result within [`REPORT_TTL`] can refuse one.
pub(crate) const ALLOCATION_TTL: Duration = Duration::from_secs(5);
/// The number of free inodes that is reported, since the cluster has no limit.
const FILES_FREE: u64 = 1 << 40;
/// The maximum number of cached directories.
const MAX_CACHED: usize = 1 << 10;

/// The figures of statfs(2). Space is counted in blocks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct FreeSpace {
    pub(crate) blocks: u64,
    pub(crate) free: u64,
    pub(crate) files: u64,
    pub(crate) files_free: u64,
}

impl FreeSpace {
    /// Returns the figures limited by a quota, for files with `replication` replicas and blocks of `unit` bytes.
    fn limited_by(self, quota: Quota, usage: Usage, replication: u64, unit: u64) -> Self {
        let mut space = self;
        if let Some(bytes) = quota.raw_bytes {
            let in_units = |bytes: u64| bytes / replication / unit;
            space.blocks = space.blocks.min(in_units(bytes));
            space.free = space.free.min(in_units(bytes.saturating_sub(usage.raw_bytes)));
        }
        if let Some(inodes) = quota.inodes {
            let used_inodes = usage.files + usage.directories;
            space.files = space.files.min(inodes);
            space.files_free = space.files_free.min(inodes.saturating_sub(used_inodes));
        }
        space
    }
}

/// Caches the space of directories.
#[derive(Debug)]
pub(crate) struct SpaceCache {
    /// The mounted directory.
    root: InodeId,
    cache: Mutex<HashMap<InodeId, (Instant, FreeSpace)>>,
    fallback: StaleFallback,
}

impl SpaceCache {
    pub(crate) fn new(outage: Arc<Outage>, root: InodeId) -> Self {
        Self { root, cache: Mutex::default(), fallback: StaleFallback::new(outage) }
    }

    fn cache(&self) -> MutexGuard<'_, HashMap<InodeId, (Instant, FreeSpace)>> {
        self.cache.lock()
    }

    /// Returns the space of a directory, given with its ancestors, nearest first. If no namenode responds, returns the
    /// last known value of the nearest inode that has a value.
    pub(crate) async fn get(
        &self,
        client: &Client,
        ancestry: &[InodeId],
        max_age: Duration,
    ) -> Result<FreeSpace, FuseError> {
        let inode = ancestry.first().copied().unwrap_or(self.root);
        let stale_space = {
            let cache = self.cache();
            match cache.get(&inode) {
                Some((cached_at, space)) if cached_at.elapsed() < max_age => return Ok(*space),
                _ => ancestry.iter().find_map(|directory| cache.get(directory)).map(|(_, space)| *space),
            }
        };
        let query = async {
            let space = query_space(client, ancestry, BLOCK.into()).await?;
            let mut cache = self.cache();
            if cache.len() >= MAX_CACHED {
                cache.retain(|directory, _| *directory == self.root);
            }
            cache.insert(inode, (Instant::now(), space));
            Ok(space)
        };
        self.fallback.query_or(stale_space, query).await
    }
}

/// Queries the space for files with the replication of the first of these inodes: the inode's own replication, or its
/// policy's.
async fn query_space(client: &Client, ancestry: &[InodeId], unit: u64) -> Result<FreeSpace, FuseError> {
    let ancestors = try_join_all(ancestry.iter().map(|inode| client.lstat(*inode))).await?;
    let replication = match ancestors.first() {
        Some(directory) if directory.is_directory() => {
            // A user without the right to search the directory creates no files in it.
            let policy = client.directory_policy(directory.inode).await.ok();
            policy.and_then(|policy| policy.replication).map(|(replication, _)| replication)
        }
        other => other.map(|file| file.replication).filter(|replication| *replication > 0),
    };
    let writable = client.admin().writable(replication).await?;
    let usage = client.stat(InodeId::ROOT).await?.usage.unwrap_or_default();
    let files = usage.files + usage.directories;
    let blocks = writable.capacity.get() / unit;
    let free = writable.free.get() / unit;
    let space = FreeSpace { blocks, free, files: files + FILES_FREE, files_free: FILES_FREE };
    let replication = u64::from(writable.replication.max(1));
    let quotas = ancestors.into_iter().filter_map(|Attributes { quota, usage, .. }| quota.zip(usage));
    Ok(quotas.fold(space, |space, (quota, usage)| space.limited_by(quota, usage, replication, unit)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quota_limits_reported_space() {
        let space = FreeSpace { blocks: 1000, free: 800, files: 5000, files_free: 4000 };
        let usage = Usage { raw_bytes: 3 * 40 * 4096, files: 6, directories: 1, ..Usage::default() };
        let quota = |raw_bytes, inodes| Quota { raw_bytes, inodes };
        let limited_by = |quota| space.limited_by(quota, usage, 3, 4096);
        assert_eq!(limited_by(quota(None, None)), space);
        assert_eq!(limited_by(quota(Some(3 * 100 * 4096), None)), FreeSpace { blocks: 100, free: 60, ..space });
        assert_eq!(limited_by(quota(Some(4096), Some(5))), FreeSpace { blocks: 0, free: 0, files: 5, files_free: 0 });
        assert_eq!(limited_by(quota(Some(u64::MAX), Some(10))), FreeSpace { files: 10, files_free: 3, ..space });
    }
}
