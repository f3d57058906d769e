//! The description of a transfer, and the decisions that its check and its execution share.
//!
//! The target must equal the earlier snapshot of the source, and have a snapshot of that state itself, the *base*. A path in the base
//! names the inode of the target that corresponds to an inode of the source, wherever it has moved since. So memory does not grow with
//! the difference.

use std::sync::Arc;

use types::{Code, InodeId};

use super::bucket_map::{BucketMap, SourceBucket};
use super::content::ContentCopier;
use super::keys::{TargetKey, TargetKeys};
use super::paths;
use super::requests::STANDBY_LEVEL;
use super::state::{self, MirrorSettings};
use crate::client::Client;
use crate::files::difference::SnapshotDifference;
use crate::files::status::InodeStatus;
use crate::model::attributes::Attributes;
use crate::model::error::{Error, Fault};
use crate::model::snapshot::Snapshot;

/// The permission bit for reading.
pub(super) const READ: u32 = 4;

/// The reason for a transfer, which decides how it handles settings and versions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TransferPurpose {
    /// Existing directories keep their settings. Objects return as new versions, and no version is deleted.
    Restore,
    /// Returns the target of a mirror to its recovery point. Only an interrupted round loses the versions that it has added.
    Rollback {
        is_interrupted: bool,
        keeps_quotas: bool,
    },
    Mirror {
        has_classes: bool,
        keeps_quotas: bool,
    },
}

/// The rights of the user of one cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct TransferUser {
    uid: u32,
    pub(super) is_superuser: bool,
}

impl TransferUser {
    pub(super) async fn from_client(client: &Client) -> Result<Self, Error> {
        Ok(Self { uid: client.acting_user().uid, is_superuser: client.is_superuser().await? })
    }

    pub(super) const fn owns(self, inode: &Attributes) -> bool {
        self.is_superuser || self.uid == inode.uid
    }

    /// Returns whether the mode alone shows that the user has all rights of a mask.
    pub(super) const fn mode_grants(self, inode: &Attributes, mask: u32) -> bool {
        let required_bits = if self.uid == inode.uid { mask << 6 } else { mask << 3 | mask };
        self.is_superuser
            || (inode.mode & required_bits == required_bits && (self.uid == inode.uid || !inode.access_acl))
    }
}

/// The way in which a file that both snapshots have reaches its new state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Treatment {
    Keep,
    Update,
    /// It gets a new inode, because the user cannot update the old one, or that has names outside the directory or the wrong key.
    Replace,
}

/// A transfer that changes the directory of `base` from the content of `from` to the content of `to`.
#[derive(Clone)]
pub(super) struct TransferPlan<'a> {
    pub(super) copier: ContentCopier<'a>,
    pub(super) purpose: TransferPurpose,
    /// The earlier snapshot; `None` for a first copy, which compares the whole trees instead. The target may then have
    /// any content.
    pub(super) from: Option<&'a Snapshot>,
    pub(super) to: &'a Snapshot,
    pub(super) base: &'a Snapshot,
    /// The absolute path of the target.
    pub(super) path: &'a [u8],
    pub(super) source_user: TransferUser,
    pub(super) target_user: TransferUser,
    /// Whether the target's cluster level has standbys and the commands for versions.
    pub(super) has_standbys: bool,
    /// Whether the target may lack settings and versions that the source had before `from`.
    pub(super) catches_up: bool,
    /// Whether a restore leaves out what the later snapshot has under an unusable encryption key.
    pub(super) skips_unreadable: bool,
    pub(super) buckets: BucketMap,
    pub(super) keys: Arc<TargetKeys>,
}

impl<'a> TransferPlan<'a> {
    pub(super) async fn new(
        copier: ContentCopier<'a>,
        purpose: TransferPurpose,
        (from, to): (Option<&'a Snapshot>, &'a Snapshot),
        (base, path): (&'a Snapshot, &'a [u8]),
    ) -> Result<Self, Error> {
        let mut plan = Self {
            copier,
            purpose,
            from,
            to,
            base,
            path,
            source_user: TransferUser::from_client(copier.source).await?,
            target_user: TransferUser::from_client(copier.target).await?,
            has_standbys: copier.target.0.metadata.has_level(STANDBY_LEVEL).await,
            catches_up: false,
            skips_unreadable: false,
            buckets: BucketMap::default(),
            keys: Arc::default(),
        };
        plan.buckets = plan.map_buckets().await?;
        Ok(plan)
    }

    pub(super) const fn is_mirror(&self) -> bool {
        matches!(self.purpose, TransferPurpose::Mirror { .. })
    }

    /// Returns whether the target may lack versions of a bucket that have not changed since the earlier snapshot.
    pub(super) const fn compares_all_versions(&self, bucket: &SourceBucket) -> bool {
        bucket.is_new || self.catches_up
    }

    /// Returns the encryption key that a copy must get instead of `current`; see [`TargetKeys::required`].
    pub(super) async fn required_key(
        &self,
        source_key: Option<&str>,
        current: Option<&str>,
    ) -> Result<Option<TargetKey>, Error> {
        let key = self.keys.required((self.copier.target, self.base.directory), source_key, current).await?;
        if let Some(name) = source_key.filter(|name| key.is_none() && self.keys.is_missing(name)) {
            self.copier.progress.add_notice(&format!(
                "the target has no encryption key {name}; its files are plaintext there, unless their directory has a key"
            ));
        }
        Ok(key)
    }

    /// Returns whether a mirror must give the copy of a file another key. In a restore, existing files keep their keys.
    pub(super) async fn has_wrong_key(&self, original: &InodeStatus, copy: &InodeStatus) -> Result<bool, Error> {
        let source_key = original.encryption_key.as_deref().filter(|_| self.is_mirror());
        self.keys.has_wrong_key((self.copier.target, self.base.directory), source_key, copy).await
    }

    /// Returns the settings that an inode gets if the transfer creates it.
    pub(super) const fn new_settings(&self) -> MirrorSettings {
        match self.purpose {
            TransferPurpose::Restore | TransferPurpose::Rollback { .. } => {
                MirrorSettings { implicit: self.has_standbys, quota: true, ttl: true, class: true, policy: true }
            }
            TransferPurpose::Mirror { .. } => self.settings(),
        }
    }

    /// Returns the settings that an inode gets if the target already has it.
    pub(super) const fn settings(&self) -> MirrorSettings {
        self.purpose.settings(self.has_standbys)
    }

    /// Returns the settings of the top directory. The target keeps a quota or a time to live that the source never had.
    pub(super) async fn top_settings(&self) -> Result<MirrorSettings, Error> {
        let mut settings =
            MirrorSettings { implicit: false, quota: false, ttl: false, class: false, ..self.settings() };
        if let TransferPurpose::Mirror { has_classes, .. } = self.purpose {
            for snapshot in self.from.into_iter().chain([self.to]) {
                let top = self.copier.source.link_status(snapshot.root).await?;
                settings.quota |= self.settings().quota && top.limits.quota.is_some();
                settings.ttl |= self.has_standbys && top.limits.ttl.is_some();
                settings.class |= has_classes && top.storage_class.is_some();
            }
        }
        Ok(settings)
    }

    pub(super) fn difference(&self, from: &Snapshot) -> SnapshotDifference {
        self.copier.source.snapshot_difference(from, Some(self.to)).with_versions()
    }

    /// Returns the status at a path in the base snapshot, with the live inode number.
    pub(super) async fn in_base(&self, path: &[u8]) -> Result<InodeStatus, Error> {
        paths::lookup_live(self.copier.target, self.base, path).await
    }

    /// Returns the path of a live source inode in the earlier snapshot, or `None` if it is not there.
    pub(super) async fn path_before(&self, inode: InodeId) -> Result<Option<Vec<u8>>, Error> {
        match self.from {
            Some(from) => paths::path_in(self.copier.source, from, inode).await,
            None => Ok(None),
        }
    }

    /// Returns the earlier path of a directory that both snapshots have.
    pub(super) async fn directory_before(&self, directory: InodeId) -> Result<Vec<u8>, Error> {
        let deleted_error =
            || Error::new("locate", directory, Fault::Broken("the earlier snapshot has been deleted".to_owned()));
        self.path_before(directory).await?.ok_or_else(deleted_error)
    }

    /// Decides whether to keep, update or replace a non-directory inode. `copy` is its counterpart in the base.
    pub(super) async fn treatment(
        &self,
        old: &InodeStatus,
        new: &InodeStatus,
        copy: &InodeStatus,
    ) -> Result<Treatment, Error> {
        if self.skips(new).await? { Ok(Treatment::Keep) } else { self.required_treatment(old, new, copy).await }
    }

    /// Returns the treatment of an inode if its new state is readable.
    pub(super) async fn required_treatment(
        &self,
        old: &InodeStatus,
        new: &InodeStatus,
        copy: &InodeStatus,
    ) -> Result<Treatment, Error> {
        let differs = state::differs(self.copier.source, old, new, self.settings()).await?;
        let is_changed = differs == Some(true) || old.encryption_key != new.encryption_key;
        if old.has_customer_key != new.has_customer_key || (is_changed && self.has_wrong_key(new, copy).await?) {
            return Ok(Treatment::Replace);
        }
        let copy = &copy.attributes;
        match differs {
            Some(true) => {}
            Some(false) => return Ok(Treatment::Keep),
            None => {
                self.copier
                    .progress
                    .add_notice("files that the user cannot read were compared only by their attributes");
                return Ok(Treatment::Keep);
            }
        }
        let is_readable =
            !self.source_user.owns(&old.attributes) || self.source_user.mode_grants(&old.attributes, READ);
        let can_update = self.target_user.owns(copy)
            && is_readable
            && !self.has_names_outside(copy).await?
            && state::unusable_key(self.copier.source, old).await?.is_none();
        Ok(if can_update { Treatment::Update } else { Treatment::Replace })
    }

    async fn has_names_outside(&self, copy: &Attributes) -> Result<bool, Error> {
        if copy.links == 1 {
            return Ok(false);
        }
        match self.copier.target.names_in(self.base, copy.inode, u32::MAX).await {
            // Namenodes before 0.4.0 do not know the query.
            Err(error) if error.code() == Code::InvalidArgument => Ok(false),
            result => result.map(|(_, name_count)| name_count < copy.links),
        }
    }
}

impl TransferPurpose {
    /// Returns the settings that an existing inode gets. Without standbys, a copied time to live would remove files at once.
    pub(super) const fn settings(self, has_standbys: bool) -> MirrorSettings {
        let follows_source = has_standbys && !matches!(self, Self::Restore);
        let class = matches!(self, Self::Mirror { has_classes: true, .. });
        let keeps_quotas =
            matches!(self, Self::Mirror { keeps_quotas: true, .. } | Self::Rollback { keeps_quotas: true, .. });
        MirrorSettings {
            implicit: has_standbys,
            quota: follows_source && !keeps_quotas,
            ttl: follows_source,
            class,
            policy: false,
        }
    }

    /// Returns whether the target loses the versions that the later snapshot lacks.
    pub(super) const fn purges(self) -> bool {
        matches!(self, Self::Mirror { .. } | Self::Rollback { is_interrupted: true, .. })
    }
}
