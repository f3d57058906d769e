//! Matches source buckets with target buckets by their directories. Creates, configures and deletes the copies.

use types::versioning::Versioning;
use types::{Code, InodeId, Path, Reason, object_key};

use super::bucket_map::{BucketMap, RemovedBucket, SourceBucket};
use super::plan::{TransferPlan, TransferPurpose};
use super::requests::STANDBY_LEVEL;
use super::transfer::Transfer;
use super::walk::EntryCursor;
use super::{paths, refusal};
use crate::boxed;
use crate::files::status::InodeStatus;
use crate::model::error::Error;
use crate::objects::{Bucket, ListKeys, MAX_KEYS};

/// Maps a permission error to `None`. The check rejects a transfer that would have to enter such a directory.
pub(super) fn ignore_denied<T>(result: Result<Option<T>, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if error.code() == Code::Denied => Ok(None),
        other => other,
    }
}

impl SourceBucket {
    /// Returns the name of the target's bucket in a directory. Of several, it prefers that of the original.
    pub(super) fn find_copy<'b>(&self, directory: InodeId, buckets: &'b [Bucket]) -> Option<&'b str> {
        let copies = || buckets.iter().filter(|copy| copy.attributes.inode == directory).map(|copy| copy.name.as_str());
        copies().find(|name| *name == self.name).or_else(|| copies().next())
    }
}

impl TransferPlan<'_> {
    #[boxed]
    pub(super) async fn map_buckets(&self) -> Result<BucketMap, Error> {
        let source = self.copier.source;
        let target = self.copier.target;
        let mut map = BucketMap::default();
        let mut versioned_directories = Vec::new();
        let target_buckets = target.objects().buckets_with_versioning().await?;
        for (bucket, is_versioned) in &target_buckets {
            if *is_versioned {
                map.target_has_versions = true;
                map.removed.extend(self.removed_bucket(bucket.name.clone(), bucket.attributes.inode).await?);
                versioned_directories
                    .extend(self.target_user.owns(&bucket.attributes).then_some(bucket.attributes.inode));
            }
        }
        if self.purpose == TransferPurpose::Restore {
            return Ok(map);
        }
        let has_histories = self.has_standbys && source.0.metadata.has_level(STANDBY_LEVEL).await;
        for bucket in source.objects().buckets().await? {
            let directory = bucket.attributes.inode;
            let Some(path) = ignore_denied(paths::path_in(source, self.to, directory).await)? else { continue };
            let is_versioned = paths::lookup(source, self.to.root, &path).await?.object.is_versioned;
            let earlier_path = self.path_before(directory).await?;
            let has_history = is_versioned && has_histories && self.source_user.owns(&bucket.attributes);
            let base_path = if self.from.is_some() { earlier_path.as_ref() } else { Some(&path) };
            let copy = match base_path.filter(|_| has_history) {
                Some(path) => paths::optional(self.in_base(path).await)?,
                None => None,
            };
            let gains_versioning =
                has_history && self.can_enable_versioning(&bucket.name, copy.as_ref(), &target_buckets, &map.removed);
            let copy = copy.filter(|copy| versioned_directories.contains(&copy.attributes.inode));
            let is_new = self.from.is_none() || copy.as_ref().is_none_or(|copy| !copy.object.is_versioned);
            let target = copy.map(|copy| copy.attributes.inode);
            map.sources.push(SourceBucket {
                name: bucket.name,
                source: directory,
                path,
                earlier_path,
                is_versioned,
                target,
                is_new,
                gains_versioning,
            });
        }
        Ok(map)
    }

    /// Returns whether [`Self::configure_buckets`] can turn a directory, or else a new one, into a bucket with versioning.
    fn can_enable_versioning(
        &self,
        name: &str,
        directory: Option<&InodeStatus>,
        target_buckets: &[(Bucket, bool)],
        removed: &[RemovedBucket],
    ) -> bool {
        if directory.is_some_and(|directory| !self.target_user.owns(&directory.attributes)) {
            return false;
        }
        let inode = directory.map(|directory| directory.attributes.inode);
        match target_buckets.iter().find(|(bucket, _)| Some(bucket.attributes.inode) == inode) {
            Some((_, is_versioned)) => !is_versioned,
            None => {
                target_buckets.iter().all(|(bucket, _)| bucket.name != name)
                    || removed.iter().any(|bucket| bucket.name == name)
            }
        }
    }

    async fn removed_bucket(&self, name: String, directory: InodeId) -> Result<Option<RemovedBucket>, Error> {
        let Some(path) = ignore_denied(self.removed_path(directory).await)? else { return Ok(None) };
        let original = match self.from.filter(|_| self.is_mirror() && self.has_standbys) {
            Some(from) => paths::optional(paths::lookup(self.copier.source, from.root, &path).await)?,
            None => None,
        };
        let is_deleted_in_source = original.is_some_and(|original| original.object.is_versioned);
        Ok(Some(RemovedBucket { name, path, directory, is_deleted_in_source }))
    }

    /// Creates and configures a target bucket for each source bucket. Returns whether any of them gained versioning.
    ///
    /// It must run after the recovery point is taken, because a failover could not remove a new bucket with versioning.
    #[boxed]
    pub(super) async fn configure_buckets(&self) -> Result<bool, Error> {
        if self.buckets.sources.is_empty() {
            return Ok(false);
        }
        if !self.has_standbys {
            self.copier
                .progress
                .add_notice("buckets are copied as plain directories, because the target is below cluster level 4");
            return Ok(false);
        }
        let target_buckets = self.copier.target.objects().buckets().await?;
        let mut has_gained_versioning = false;
        for bucket in &self.buckets.sources {
            let directory =
                paths::lookup(self.copier.target, self.base.directory, &bucket.path).await?.attributes.inode;
            match self.configure_bucket(bucket, bucket.find_copy(directory, &target_buckets)).await {
                Ok(has_gained) => has_gained_versioning |= has_gained,
                Err(error)
                    if matches!(
                        error.code(),
                        Code::Exists
                            | Code::Denied
                            | Code::NotPermitted
                            | Code::PreconditionFailed
                            | Code::InvalidArgument
                            | Code::NoSuchBucket
                    ) =>
                {
                    self.copier
                        .progress
                        .add_notice(&format!("the bucket {} is not completely mirrored: {error}", bucket.name));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(has_gained_versioning)
    }

    async fn configure_bucket(&self, bucket: &SourceBucket, copy: Option<&str>) -> Result<bool, Error> {
        let source = self.copier.source;
        let target = self.copier.target.objects();
        let original = source.objects().bucket_details(&bucket.name).await?;
        let path = paths::join(self.path, &bucket.path);
        if !self.source_user.owns(&original.bucket.attributes) {
            return Err(refusal("read", &path, Reason::NotOwner, "another user owns it".to_owned()));
        }
        if copy.is_none() {
            let invalid_path =
                |error: types::PathError| refusal("create bucket", &path, Code::InvalidArgument, error.to_string());
            target
                .create_bucket(
                    &bucket.name,
                    &Path::parse(&path).map_err(invalid_path)?,
                    original.bucket.attributes.mode,
                )
                .await?;
        }
        let name = copy.unwrap_or(&bucket.name);
        let copy = target.bucket_details(name).await?;
        let mut versioning = original.versioning.filter(|versioning| Some(*versioning) != copy.versioning);
        if versioning.is_some() && !source.0.metadata.has_level(STANDBY_LEVEL).await {
            self.copier.progress.add_notice("versions are not copied, because the source is below cluster level 4");
            versioning = None;
        }
        if let Some(versioning) = versioning {
            if matches!(versioning, Versioning::Locking { .. }) {
                target.set_versioning(name, Versioning::Enabled).await?;
            }
            target.set_versioning(name, versioning).await?;
        }
        if original.lifecycle != copy.lifecycle {
            match target.set_lifecycle(name, &original.lifecycle).await {
                Err(error) if error.is_unknown_class() => {
                    self.copier
                        .progress
                        .add_notice(&format!("the lifecycle rules of the bucket {name} were not copied: {error}"));
                }
                result => result?,
            }
        }
        Ok(versioning.is_some() && copy.versioning.is_none())
    }
}

impl Transfer<'_> {
    /// Deletes the copies of the buckets that the source has deleted. Their directories are in the staging directory.
    #[boxed]
    pub(super) async fn delete_buckets(&self) -> Result<(), Error> {
        let target = self.plan.copier.target;
        for bucket in self.plan.buckets.removed.iter().filter(|bucket| bucket.is_deleted_in_source) {
            let mut entries = EntryCursor::new(target, bucket.directory);
            while let Some((name, _)) = entries.next().await? {
                self.staging.detach((bucket.directory, name)).await?;
            }
            let mut list = ListKeys { max: MAX_KEYS, ..ListKeys::default() };
            let mut after_version = None;
            loop {
                let page = target.objects().list_versions(&bucket.name, list.clone(), after_version).await?;
                for item in page.items {
                    after_version = item.version.map(|version| version.id);
                    if let Some(id) = after_version {
                        target.purge_version(bucket.directory, &object_key::to_path(&item.key), id).await?;
                    }
                    list.after = item.key;
                }
                if !page.more {
                    break;
                }
            }
            target.objects().delete_bucket(&bucket.name).await?;
        }
        Ok(())
    }
}
