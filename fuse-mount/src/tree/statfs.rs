//! The space that `df` shows: that of the cluster, limited by the quotas of the directories above.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use client::{Attributes, Client, Quota, Usage};
use futures::future::try_join_all;
use nonpoison::{Mutex, MutexGuard};
use types::InodeId;
use write_back::Outage;

use crate::model::errno::Failure;
use crate::tree::last_known::Freshness;

/// The unit in which `statfs` counts.
pub(crate) const BLOCK: u32 = 4096;
/// Programs ask often; disks fill slowly.
const FRESH: Duration = Duration::from_secs(5);
/// There is no bound on the number of files: this many more fit, whatever there is.
const FILES_FREE: u64 = 1 << 40;
/// Directories in the cache.
const REMEMBERED: usize = 1 << 10;

/// In blocks of `unit` bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct FreeSpace {
    pub(crate) blocks: u64,
    pub(crate) free: u64,
    pub(crate) files: u64,
    pub(crate) files_free: u64,
}

impl FreeSpace {
    /// Limits it by a quota.
    fn within(self, quota: Quota, usage: Usage, copies: u64, unit: u64) -> Self {
        let mut room = self;
        if let Some(bytes) = quota.raw_bytes {
            let in_units = |bytes: u64| bytes / copies / unit;
            room.blocks = room.blocks.min(in_units(bytes));
            room.free = room.free.min(in_units(bytes.saturating_sub(usage.raw_bytes)));
        }
        if let Some(inodes) = quota.inodes {
            let used = usage.files + usage.directories;
            room.files = room.files.min(inodes);
            room.files_free = room.files_free.min(inodes.saturating_sub(used));
        }
        room
    }
}

/// Caches the space of directories.
#[derive(Debug)]
pub(crate) struct RoomCache {
    /// The mounted directory.
    root: InodeId,
    known: Mutex<HashMap<InodeId, (Instant, FreeSpace)>>,
    freshness: Freshness,
}

impl RoomCache {
    pub(crate) fn new(outage: Arc<Outage>, root: InodeId) -> Self {
        Self { root, known: Mutex::default(), freshness: Freshness::new(outage) }
    }

    fn known(&self) -> MutexGuard<'_, HashMap<InodeId, (Instant, FreeSpace)>> {
        self.known.lock()
    }

    /// The space of a directory, given with those above it, the nearest first. If no namenode answers, it is the last known one of the nearest
    /// directory that has one.
    pub(crate) async fn get(&self, client: &Client, above: &[InodeId], unit: u64) -> Result<FreeSpace, Failure> {
        let nearest = above.first().copied().unwrap_or(self.root);
        let last = {
            let known = self.known();
            match known.get(&nearest) {
                Some((when, room)) if when.elapsed() < FRESH => return Ok(*room),
                _ => above.iter().find_map(|directory| known.get(directory)).map(|(_, room)| *room),
            }
        };
        let asked = async {
            let room = ask(client, above, unit).await?;
            let mut known = self.known();
            if known.len() >= REMEMBERED {
                known.retain(|directory, _| *directory == self.root);
            }
            known.insert(nearest, (Instant::now(), room));
            Ok(room)
        };
        self.freshness.new_or(last, asked).await
    }
}

/// Queries the space for files with the replication of the first of these inodes: its own, or that of its policy.
async fn ask(client: &Client, above: &[InodeId], unit: u64) -> Result<FreeSpace, Failure> {
    let places = try_join_all(above.iter().map(|place| client.lstat(*place))).await?;
    let replication = match places.first() {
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
    let room = FreeSpace { blocks, free, files: files + FILES_FREE, files_free: FILES_FREE };
    let copies = u64::from(writable.replication.max(1));
    let quotas = places.into_iter().filter_map(|Attributes { quota, usage, .. }| quota.zip(usage));
    Ok(quotas.fold(room, |room, (quota, usage)| room.within(quota, usage, copies, unit)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quota_bounds_what_is_shown() {
        let room = FreeSpace { blocks: 1000, free: 800, files: 5000, files_free: 4000 };
        let usage = Usage { raw_bytes: 3 * 40 * 4096, files: 6, directories: 1, ..Usage::default() };
        let quota = |raw_bytes, inodes| Quota { raw_bytes, inodes };
        let within = |quota| room.within(quota, usage, 3, 4096);
        assert_eq!(within(quota(None, None)), room);
        assert_eq!(within(quota(Some(3 * 100 * 4096), None)), FreeSpace { blocks: 100, free: 60, ..room });
        assert_eq!(within(quota(Some(4096), Some(5))), FreeSpace { blocks: 0, free: 0, files: 5, files_free: 0 });
        assert_eq!(within(quota(Some(u64::MAX), Some(10))), FreeSpace { files: 10, files_free: 3, ..room });
    }
}
