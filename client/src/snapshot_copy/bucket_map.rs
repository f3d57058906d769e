//! The source and target buckets that a transfer involves.

use types::InodeId;

use super::paths;

/// A bucket in the later snapshot of the source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SourceBucket {
    pub(super) name: String,
    pub(super) source: InodeId,
    pub(super) path: Vec<u8>,
    pub(super) earlier_path: Option<Vec<u8>>,
    pub(super) is_versioned: bool,
    /// The directory of the target's bucket that receives its versions.
    pub(super) target: Option<InodeId>,
    /// Whether the target has received no versions yet.
    pub(super) is_new: bool,
    /// Whether its copy gets versioning after this transfer, and its versions in the next one.
    pub(super) gains_versioning: bool,
}

/// A bucket with versioning in the target, whose directory the transfer removes.
#[derive(Debug, Clone)]
pub(super) struct RemovedBucket {
    pub(super) name: String,
    pub(super) path: Vec<u8>,
    pub(super) directory: InodeId,
    /// Whether it is the copy of a bucket, which could only be deleted after all of its versions.
    pub(super) is_deleted_in_source: bool,
}

#[derive(Debug, Clone, Default)]
pub(super) struct BucketMap {
    pub(super) sources: Vec<SourceBucket>,
    pub(super) removed: Vec<RemovedBucket>,
    /// Whether any bucket of the target's cluster has versioning.
    pub(super) target_has_versions: bool,
}

impl BucketMap {
    /// Returns the buckets whose versions are copied, each with its directory in the target.
    pub(super) fn linked(&self) -> impl Iterator<Item = (&SourceBucket, InodeId)> {
        self.sources.iter().filter_map(|bucket| Some((bucket, bucket.target?)))
    }

    /// Returns the directories of the linked bucket to which a version in the later snapshot belongs.
    pub(super) fn of_path(&self, path: &[u8]) -> Option<(InodeId, InodeId)> {
        nearest(&self.sources, path, |bucket| Some(&bucket.path)).map(|(directories, _)| directories)
    }

    /// Returns the directories of the linked bucket to which a version in the earlier snapshot belongs, and its key.
    pub(super) fn of_earlier_path<'p>(&self, path: &'p [u8]) -> Option<((InodeId, InodeId), &'p [u8])> {
        nearest(&self.sources, path, |bucket| bucket.earlier_path.as_ref())
    }
}

pub(super) fn nearest<'p>(
    buckets: &[SourceBucket],
    path: &'p [u8],
    path_of: fn(&SourceBucket) -> Option<&Vec<u8>>,
) -> Option<((InodeId, InodeId), &'p [u8])> {
    let keys = buckets
        .iter()
        .filter(|bucket| bucket.is_versioned)
        .filter_map(|bucket| Some((bucket, paths::relative_to(path, path_of(bucket)?)?)));
    let (bucket, key) = keys.min_by_key(|(_, key)| key.len())?;
    Some(((bucket.source, bucket.target?), key))
}
