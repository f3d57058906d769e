//! What each bucket, directory with a quota and user stores.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use proto::v1;
use proto::v1::stored_usage_request::After;
use serde::Serialize;

use crate::admin::Admin;
use crate::boxed;
use crate::model::attributes::Quota;
use crate::model::error::Error;

/// The usage of a cluster. Requests are counted since the start of each namenode.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct UsageReport {
    /// The buckets by name, and then the other directories with a quota by path.
    pub directories: Vec<DirectoryUsage>,
    /// The owners of these, and the users who have sent requests, by uid.
    pub users: Vec<UserUsage>,
}

/// A bucket, or a directory with a quota.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DirectoryUsage {
    /// The name, if it is a bucket.
    pub bucket: Option<String>,
    /// The absolute path.
    pub path: Vec<u8>,
    /// The uid of the owner.
    pub uid: u32,
    /// The name of the owner, if the cluster has such a user.
    pub owner: Option<String>,
    /// The content of the whole subtree.
    pub stored: StoredAmounts,
    /// The limits of the directory itself.
    pub quota: Quota,
    /// The requests that have named the bucket.
    pub requested: RequestedAmounts,
}

/// The usage of one user.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct UserUsage {
    /// The uid. Requests without credentials have the highest one.
    pub uid: u32,
    /// The name, if the cluster has such a user.
    pub name: Option<String>,
    /// The content of the user's buckets and directories with a quota. Where these are nested, it counts for the innermost.
    pub stored: StoredAmounts,
    /// The requests of the user, in any directory.
    pub requested: RequestedAmounts,
}

/// The size of some content.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct StoredAmounts {
    /// The number of files.
    pub files: u64,
    /// The number of directories.
    pub directories: u64,
    /// The total length of the files.
    pub bytes: u64,
    /// The sum of each file's length multiplied by its replication, which a quota limits.
    pub raw_bytes: u64,
}

/// The sums of some requests.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct RequestedAmounts {
    /// The number of operations that namenodes have answered.
    pub requests: u64,
    /// The bytes of content that they have committed.
    pub written_bytes: u64,
}

impl StoredAmounts {
    fn combine(&mut self, other: Self, operation: fn(u64, u64) -> u64) {
        self.files = operation(self.files, other.files);
        self.directories = operation(self.directories, other.directories);
        self.bytes = operation(self.bytes, other.bytes);
        self.raw_bytes = operation(self.raw_bytes, other.raw_bytes);
    }
}

impl RequestedAmounts {
    const fn add(&mut self, total: &v1::ActivityTotal) {
        self.requests = self.requests.saturating_add(total.requests);
        self.written_bytes = self.written_bytes.saturating_add(total.written_bytes);
    }
}

impl DirectoryUsage {
    /// Returns the used percentage of the fuller of its two limits, or `None` without a quota.
    pub fn quota_percent(&self) -> Option<u64> {
        let Self { stored, quota, .. } = self;
        let percent = |used: u64, limit: Option<u64>| {
            let percent = (u128::from(used) * 100).checked_div(limit?.into()).unwrap_or(100);
            Some(u64::try_from(percent).unwrap_or(u64::MAX))
        };
        let inodes = stored.files.saturating_add(stored.directories);
        percent(stored.raw_bytes, quota.raw_bytes).max(percent(inodes, quota.inodes))
    }

    fn from_wire(wire: v1::StoredDirectory) -> Self {
        let v1::StoredDirectory { bucket, path, uid, user, files, directories, bytes, raw_bytes, .. } = wire;
        Self {
            bucket: non_empty(bucket),
            path,
            uid,
            owner: non_empty(user),
            stored: StoredAmounts { files, directories, bytes, raw_bytes },
            quota: Quota { raw_bytes: wire.quota_raw_bytes, inodes: wire.quota_inodes },
            requested: RequestedAmounts::default(),
        }
    }
}

fn non_empty(text: String) -> Option<String> {
    Some(text).filter(|text| !text.is_empty())
}

impl Admin {
    /// Returns the usage of all buckets, directories with a quota and users. Requires the superuser.
    ///
    /// After its start, a leader first searches all directories for quotas, which takes about a second for each million.
    #[boxed]
    pub async fn usage(&self) -> Result<UsageReport, Error> {
        let buckets = self.stored_directories(After::Bucket(String::new())).await?;
        let mut quotas = self.stored_directories(After::Directory(0)).await?;
        let bucket_inodes = BTreeSet::from_iter(buckets.iter().map(|bucket| bucket.inode));
        quotas.retain(|directory| !bucket_inodes.contains(&directory.inode));
        quotas.sort_by(|first, second| first.path.cmp(&second.path));
        let request = v1::ActivityRequest { with_totals: true, ..Default::default() };
        let activity = self.activity_of(&self.running_members().await, request).await?;
        Ok(report(buckets.into_iter().chain(quotas).map(DirectoryUsage::from_wire).collect(), activity))
    }

    async fn stored_directories(&self, mut after: After) -> Result<Vec<v1::StoredDirectory>, Error> {
        let mut directories = Vec::new();
        loop {
            let request = &v1::StoredUsageRequest { after: Some(after.clone()) };
            let reply = self.query_last_leader(|mut leader| async move { leader.stored_usage(request.clone()).await });
            let page = reply.await.map_err(|fault| Error::new("get", "the usage", fault))?.into_inner();
            after = match (page.directories.last(), after) {
                (None, after) if page.is_searching => after,
                (Some(last), After::Bucket(previous)) if last.bucket > previous => After::Bucket(last.bucket.clone()),
                (Some(last), After::Directory(previous)) if last.inode > previous => After::Directory(last.inode),
                _ => return Ok(directories),
            };
            directories.extend(page.directories);
        }
    }
}

fn report(mut directories: Vec<DirectoryUsage>, activity: Vec<v1::ActivityReply>) -> UsageReport {
    let mut users = BTreeMap::<u32, UserUsage>::new();
    for (directory, stored) in directories.iter().zip(without_nested(&directories)) {
        let user = users.entry(directory.uid).or_default();
        (user.uid, user.name) = (directory.uid, directory.owner.clone());
        user.stored.combine(stored, u64::saturating_add);
    }
    let mut buckets = HashMap::<String, RequestedAmounts>::new();
    for reply in activity {
        reply.buckets.iter().for_each(|total| buckets.entry(total.name.clone()).or_default().add(total));
        for total in reply.users {
            let user = users.entry(total.uid).or_default();
            user.requested.add(&total);
            (user.uid, user.name) = (total.uid, non_empty(total.name));
        }
    }
    for directory in &mut directories {
        directory.requested = directory.bucket.as_ref().and_then(|name| buckets.remove(name)).unwrap_or_default();
    }
    UsageReport { directories, users: users.into_values().collect() }
}

/// Returns the content of each directory without that of the others inside it.
fn without_nested(directories: &[DirectoryUsage]) -> Vec<StoredAmounts> {
    // The root is the empty prefix of all other paths.
    let paths = || directories.iter().map(|directory| directory.path.strip_suffix(b"/").unwrap_or(&directory.path));
    let positions: HashMap<&[u8], usize> = paths().zip(0..).collect();
    let mut amounts = Vec::from_iter(directories.iter().map(|directory| directory.stored));
    for (position, (path, directory)) in paths().zip(directories).enumerate() {
        let mut ancestors = (0..path.len()).rev().filter(|end| path[*end] == b'/').map(|end| &path[..end]);
        // Two buckets may share a directory.
        if positions[path] != position {
            amounts[position] = StoredAmounts::default();
        } else if let Some(outer) = ancestors.find_map(|ancestor| positions.get(ancestor)) {
            amounts[*outer].combine(directory.stored, u64::saturating_sub);
        }
    }
    amounts
}

#[cfg(test)]
mod tests {
    use super::*;

    fn directory(path: &str, uid: u32, bytes: u64) -> DirectoryUsage {
        let stored = StoredAmounts { bytes, ..Default::default() };
        DirectoryUsage { path: path.into(), uid, stored, ..Default::default() }
    }

    #[test]
    fn each_byte_is_billed_to_one_owner() {
        let tree = [
            ("/a/x/b", 3, 5),
            ("/", 0, 100),
            ("/a", 1, 30),
            ("/a/x", 2, 12),
            ("/ab", 1, 40),
            ("/ab", 1, 40),
            ("/c", 1, 1),
        ];
        let report = report(tree.map(|(path, uid, bytes)| directory(path, uid, bytes)).into(), Vec::new());
        let billed = report.users.iter().map(|user| (user.uid, user.stored.bytes));
        assert_eq!(Vec::from_iter(billed), [(0, 29), (1, 59), (2, 7), (3, 5)]);
    }

    #[test]
    fn fuller_limit_decides_the_percentage() {
        let stored = StoredAmounts { files: 3, directories: 1, bytes: 0, raw_bytes: u64::MAX / 2 };
        let percent = |raw_bytes, inodes| {
            DirectoryUsage { stored, quota: Quota { raw_bytes, inodes }, ..Default::default() }.quota_percent()
        };
        assert_eq!([percent(None, None), percent(None, Some(0)), percent(None, Some(2))], [None, Some(100), Some(200)]);
        assert_eq!([percent(Some(u64::MAX), Some(5)), percent(Some(u64::MAX), Some(50))], [Some(80), Some(49)]);
    }
}
