//! Prepares the buckets in the cluster, runs the passes over their keys, and applies the settings that must come last.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use client::objects::{BucketSetting, ImportState, ListKeys, Objects, Versioning};
use client::{Attributes, Bandwidth, Client, Quota, User};
use s3_gateway::{BucketPlace, documents};
use tokio::sync::Semaphore;
use types::{ByteSize, Code, Path};

use super::settings::BucketSettings;
use crate::objects::{BucketJob, PassKind, SharedResources, check_objects, run_pass};
use crate::report::{Finding, FindingKind, ImportError, ImportObserver, ImportTotals};
use crate::source::{S3Source, SourceError};

/// The number of long streams at a time.
const MAX_STREAMS: usize = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ImportMode {
    /// Reports what would be omitted, and changes nothing.
    Check,
    /// Copies the differences.
    Round,
    /// Copies the differences, compares all versions, and applies locks and rules. The writers of the source must be paused.
    Finish { compares_content: bool },
}

#[derive(Debug, Clone)]
pub struct ImportOptions {
    pub mode: ImportMode,
    /// The buckets to import, or none for all.
    pub buckets: BTreeSet<String>,
    /// The keys that the source may not list, by bucket.
    pub hidden_keys: BTreeMap<String, BTreeSet<String>>,
    /// The quotas in bytes of content, by bucket. S3 has no request for them.
    pub quotas: Option<BTreeMap<String, u64>>,
    /// The name of the user that owns new buckets. It is created if necessary, limited to S3 and without keys.
    pub owner: String,
    /// The directory of new buckets.
    pub root: Path,
    pub bandwidth: Option<ByteSize>,
    /// The number of keys at a time; at least 1.
    pub parallel: usize,
}

pub struct Importer {
    shared: Arc<SharedResources>,
    options: ImportOptions,
    totals: ImportTotals,
}

impl fmt::Debug for Importer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Importer").field("options", &self.options).finish_non_exhaustive()
    }
}

/// What the cluster has under the name of a bucket.
enum TargetBucket {
    Absent,
    /// It is empty, or an import has been filling it.
    Usable(Box<Attributes>),
    Finished {
        omitted: u64,
    },
    Foreign,
}

impl Importer {
    /// Runs an import, and returns its totals. `client` must have uid 0.
    pub async fn run(
        source: S3Source,
        client: Client,
        options: ImportOptions,
        observer: Arc<dyn ImportObserver>,
    ) -> Result<ImportTotals, ImportError> {
        client.check_policy_support().await?;
        let (mut names, is_minio) = source.buckets().await?;
        if let Some(missing) =
            options.buckets.iter().chain(options.hidden_keys.keys()).find(|name| !names.contains(name))
        {
            return Err(ImportError::Input(format!("the source lists no bucket {missing:?}")));
        }
        names.retain(|name| options.buckets.is_empty() || options.buckets.contains(name));
        let classes = client.admin().storage_classes().await?;
        let (bandwidth, parallel, streams) =
            (Bandwidth::new(options.bandwidth), options.parallel, Semaphore::new(MAX_STREAMS));
        let shared = Arc::new(SharedResources { source, client, classes, observer, bandwidth, parallel, streams });
        let mut importer = Self { shared, options, totals: ImportTotals::default() };
        if is_minio && importer.options.mode != ImportMode::Round {
            importer.note_minio_limits();
        }
        for name in names {
            Box::pin(importer.import_bucket(&name, is_minio)).await?;
        }
        Ok(importer.totals)
    }

    fn note_minio_limits(&self) {
        let note = |reason| self.shared.observer.finding(&Finding::new(FindingKind::Note, "MinIO", reason));
        note(
            "it does not list a key `a/b` beside an object `a`, even a deleted one, so no tool can find it; name such keys with --keys",
        );
        if self.options.quotas.is_none() {
            note("the quotas of its buckets are only imported with --settings");
        }
    }

    fn report(&mut self, kind: FindingKind, bucket: &str, reason: impl Into<String>) {
        self.totals.count(kind);
        self.shared.observer.finding(&Finding::new(kind, format!("bucket {bucket}"), reason));
    }

    async fn import_bucket(&mut self, name: &str, is_minio: bool) -> Result<(), ImportError> {
        let before = self.totals;
        let place = match BucketPlace::new(&self.options.root, name) {
            Ok(place) => place,
            Err(rule) => {
                self.report(FindingKind::Omitted, name, rule);
                return Ok(());
            }
        };
        let existing = match self.find_bucket(name, &place).await? {
            TargetBucket::Absent => None,
            TargetBucket::Usable(directory) => Some(*directory),
            TargetBucket::Finished { omitted: 0 } => {
                self.report(FindingKind::Note, name, "its import is finished");
                return Ok(());
            }
            TargetBucket::Finished { omitted } => {
                self.report(
                    FindingKind::Omitted,
                    name,
                    format!("its import is finished, with {omitted} omissions; --check lists them"),
                );
                return Ok(());
            }
            TargetBucket::Foreign => {
                self.report(FindingKind::Omitted, name, "the cluster has other content under this name");
                return Ok(());
            }
        };
        let settings = match BucketSettings::read(&self.shared.source, name, is_minio, &self.shared.classes).await {
            Err(error @ SourceError::Unreachable(_)) => return Err(error.into()),
            Err(error) => {
                self.report(FindingKind::Failed, name, format!("cannot read its settings: {error}"));
                return Ok(());
            }
            Ok(settings) => settings,
        };
        settings.omitted.iter().for_each(|reason| self.report(FindingKind::Omitted, name, reason));
        if settings.is_encrypted && !self.shared.client.may_encrypt() {
            self.report(
                FindingKind::Omitted,
                name,
                "it is encrypted in the source, and this cluster has no master key",
            );
            return Ok(());
        }
        if self.options.mode == ImportMode::Check {
            let job = BucketJob::new(
                self.shared.clone(),
                name,
                settings.versioning.is_some(),
                self.shared.client.objects(),
                PassKind::Copy,
            );
            check_objects(&job).await?;
            self.totals += job.totals();
            return self.importable_notifications(name, &settings).await.map(drop);
        }
        let directory = self.prepare(name, &place, existing, &settings).await?;
        let ImportMode::Finish { compares_content } = self.options.mode else {
            return self.pass(name, &directory, &settings, PassKind::Copy).await.map(|totals| self.totals += totals);
        };
        self.finish(name, &directory, &settings, compares_content, before).await
    }

    async fn find_bucket(&self, name: &str, place: &BucketPlace) -> Result<TargetBucket, ImportError> {
        let (client, objects) = (&self.shared.client, self.shared.client.objects());
        let directory = match objects.bucket(name).await {
            Err(error) if error.code() == Code::NoSuchBucket => {
                return match client.lstat(&place.path).await {
                    Err(error) if error.code() == Code::NotFound => Ok(TargetBucket::Absent),
                    // A killed import may have created the directory, but not the bucket.
                    Ok(entry)
                        if entry.usage.is_some_and(|usage| usage.entries == 0) && self.is_owned(&entry).await? =>
                    {
                        Ok(TargetBucket::Absent)
                    }
                    found => Ok(found.map(|_| TargetBucket::Foreign)?),
                };
            }
            found => found?.attributes,
        };
        Ok(match objects.import_state(directory.inode).await? {
            Some(ImportState::Finished { omitted }) if self.options.mode != ImportMode::Check => {
                TargetBucket::Finished { omitted }
            }
            Some(_) => TargetBucket::Usable(directory.into()),
            // Any user can create a bucket, and must not get the data by choosing its name.
            None if directory.uid != 0 && !self.is_owned(&directory).await? => TargetBucket::Foreign,
            None => {
                match objects.list_versions(name, ListKeys { max: 1, ..ListKeys::default() }, None).await?.items[..] {
                    [] => TargetBucket::Usable(directory.into()),
                    [_, ..] => TargetBucket::Foreign,
                }
            }
        })
    }

    async fn is_owned(&self, directory: &Attributes) -> Result<bool, ImportError> {
        Ok(self.shared.client.account(&self.options.owner).await?.is_some_and(|owner| owner.user.uid == directory.uid))
    }

    async fn ensure_owner(&self) -> Result<User, ImportError> {
        let (client, name) = (&self.shared.client, &self.options.owner);
        if client.account(name).await?.is_none() {
            client.admin().add_user_with_new_id(name).await?;
            client.admin().set_user_rights(name, None, Some(true)).await?;
        }
        let owner = client.account(name).await?;
        owner
            .map(|owner| owner.user)
            .ok_or_else(|| ImportError::Input(format!("the user {name} has just been removed")))
    }

    /// Creates the bucket, and applies the settings that neither remove nor refuse anything.
    async fn prepare(
        &self,
        name: &str,
        place: &BucketPlace,
        existing: Option<Attributes>,
        settings: &BucketSettings,
    ) -> Result<Attributes, ImportError> {
        let (client, objects) = (&self.shared.client, self.shared.client.objects());
        if existing.is_none() {
            place.create(client, &self.ensure_owner().await?).await?;
        }
        let details = objects.bucket_details(name).await?;
        let directory = details.bucket.attributes;
        objects.set_import_state(directory.inode, ImportState::Running).await?;
        if settings.is_encrypted && client.directory_key(directory.inode).await?.is_none() {
            client.set_directory_key(directory.inode, Some(documents::S3_KEY)).await?;
        }
        let versioning =
            settings.versioning.map(|state| if state == Versioning::Suspended { state } else { Versioning::Enabled });
        match (versioning, details.versioning) {
            (None, Some(_)) => {
                return Err(ImportError::Input(format!(
                    "the bucket {name} has versioning only in the cluster; remove it there"
                )));
            }
            (None, None) | (_, Some(Versioning::Locking { .. })) => {}
            (Some(versioning), _) => objects.set_versioning(name, versioning).await?,
        }
        let policy = match &settings.policy {
            Some(text) => Some(
                documents::encode_bucket_policy(client, text, name)
                    .await
                    .map_err(|error| ImportError::Input(error.to_string()))?,
            ),
            None => None,
        };
        objects.set_bucket_setting(name, BucketSetting::Policy, policy).await?;
        objects.set_bucket_setting(name, BucketSetting::Cors, settings.cors.clone()).await?;
        objects.set_tags(name, None, &settings.tags).await?;
        Ok(directory)
    }

    fn objects_of(&self, directory: &Attributes) -> Objects {
        self.shared.client.as_proxy_of(User { uid: directory.uid, gid: directory.gid, groups: Vec::new() }).objects()
    }

    async fn pass(
        &self,
        name: &str,
        directory: &Attributes,
        settings: &BucketSettings,
        kind: PassKind,
    ) -> Result<ImportTotals, ImportError> {
        let job =
            BucketJob::new(self.shared.clone(), name, settings.versioning.is_some(), self.objects_of(directory), kind);
        run_pass(&job, self.options.hidden_keys.get(name).unwrap_or(&BTreeSet::new())).await?;
        Ok(job.totals())
    }

    /// Runs the last round. `before` are the totals without this bucket.
    async fn finish(
        &mut self,
        name: &str,
        directory: &Attributes,
        settings: &BucketSettings,
        with_content: bool,
        before: ImportTotals,
    ) -> Result<(), ImportError> {
        let client = self.shared.client.clone();
        let objects = client.objects();
        if let Some(Versioning::Locking { .. }) = settings.versioning {
            // A bucket with object lock takes no null versions, so those come first. A default retention would lock every copy.
            if objects.bucket_details(name).await?.versioning == Some(Versioning::Enabled) {
                let totals = self.pass(name, directory, settings, PassKind::Confirm).await?;
                self.totals +=
                    ImportTotals { copied: totals.copied, removed: totals.removed, ..ImportTotals::default() };
            }
            objects.set_versioning(name, Versioning::Locking { default: None }).await?;
        }
        self.totals += self.pass(name, directory, settings, PassKind::Compare { with_content }).await?;
        let late = self.pass(name, directory, settings, PassKind::Confirm).await?;
        if self.totals.failed > before.failed || late.copied + late.removed + late.failed > 0 {
            self.report(
                FindingKind::Failed,
                name,
                "it is not finished; pause its writers, remove the causes above, and repeat --finish",
            );
            return Ok(());
        }
        if let Some(locking @ Versioning::Locking { .. }) = settings.versioning {
            objects.set_versioning(name, locking).await?;
        }
        let notifications = self.importable_notifications(name, settings).await?;
        if !notifications.is_empty()
            && let Err(error) = objects.set_notification_rules(name, &notifications).await
        {
            self.refuse_setting(name, "notifications", error)?;
        }
        if let Some(bytes) = self.options.quotas.as_ref().and_then(|quotas| quotas.get(name)) {
            // A quota counts replicas.
            let replication = client
                .directory_policy(directory.inode)
                .await?
                .replication
                .map_or(client.defaults().replication, |(count, _)| count);
            let raw_bytes = Some(bytes.saturating_mul(replication.into()));
            client.set_quota(directory.inode, Quota { raw_bytes, ..directory.quota.unwrap_or_default() }).await?;
        }
        // The rules come last, because they begin to remove versions.
        if !settings.lifecycle.is_empty()
            && let Err(error) = objects.set_lifecycle(name, &settings.lifecycle).await
        {
            self.refuse_setting(name, "lifecycle rules", error)?;
        }
        let state = ImportState::Finished { omitted: self.totals.omitted - before.omitted };
        Ok(objects.set_import_state(directory.inode, state).await?)
    }

    fn refuse_setting(&mut self, name: &str, setting: &str, error: client::Error) -> Result<(), ImportError> {
        if !matches!(
            error.code(),
            Code::InvalidArgument | Code::NotFound | Code::Denied | Code::NotPermitted | Code::TooLarge
        ) {
            return Err(error.into());
        }
        self.report(FindingKind::Omitted, name, format!("{setting}: {}", error.brief()));
        Ok(())
    }

    /// Returns the notification rules whose targets the cluster has, and reports the others.
    async fn importable_notifications(
        &mut self,
        name: &str,
        settings: &BucketSettings,
    ) -> Result<Vec<client::objects::notification::NotificationRule>, ImportError> {
        let mut rules = Vec::new();
        for rule in &settings.notifications {
            // MinIO writes `arn:minio:sqs::NAME:webhook`, whose last field is the name of a target here.
            let target = rule.arn.rsplit(':').next().unwrap_or_default();
            match self.shared.client.objects().target(target).await {
                Ok(_) => rules.push(rule.clone()),
                Err(error) if matches!(error.code(), Code::NotFound | Code::InvalidArgument) => {
                    self.report(
                        FindingKind::Omitted,
                        name,
                        format!(
                            "notification to {}: there is no target {target}; add it with `ashlar admin target add`",
                            rule.arn
                        ),
                    );
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(rules)
    }
}
