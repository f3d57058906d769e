//! Keeps a copy of a directory in another cluster.
//!
//! 1. A round takes a snapshot of the source, applies the difference, takes a snapshot of the target that names its origin, and only then
//!    deletes the older pair. The newest such snapshot of the target is always a consistent recovery point.
//! 2. A *pending* snapshot of the target marks an unfinished round. Only then are changes of the target discarded without `force`.
//! 3. All state is in the snapshots, so any process can continue after any other was killed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use types::{ByteSize, Code, InodeId, Path, Reason};

use super::bandwidth::Bandwidth;
use super::bucket_map::SourceBucket;
use super::content::ContentCopier;
use super::keys::{KeyMapping, TargetKeys};
use super::plan::{TransferPlan, TransferPurpose};
use super::progress::TransferProgress;
use super::recovery_points::{self, RetentionRule};
use super::requests::STANDBY_LEVEL;
use super::state::{self, MirrorSettings};
use super::{PENDING_PREFIX, lock, permits_rollback, refusal, restore, timed_snapshot};
use crate::boxed;
use crate::client::Client;
use crate::files::difference::EntryChange;
use crate::model::error::Error;
use crate::model::options::MkdirOptions;
use crate::model::snapshot::{Snapshot, SnapshotDirectory, SnapshotOrigin};

/// The name prefix of all snapshots that mirrors manage.
const PREFIX: &str = "mirror-";
const COPY_PREFIX: &str = "mirror-copy-";
const DISCARDED_PREFIX: &str = "mirror-discarded-";
/// The name prefix of the snapshot that preserves the target's own changes when `force` replaces them. The mirror never
/// deletes it.
const FORCED_PREFIX: &str = "before-mirror-";
/// The limit that a directory gets if it does not allow snapshots yet.
const DEFAULT_LIMIT: u32 = 16;
/// The maximum number of transfers in a round: one to finish an interrupted first copy, one for the changes since, and
/// one for the versions of new buckets.
const MAX_TRANSFERS: usize = 3;

/// The options of a [`Mirror`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
#[expect(clippy::struct_excessive_bools, reason = "the options are independent")]
pub struct MirrorOptions {
    /// The interval at which the caller runs rounds. The target cluster reports a mirror that falls behind it.
    /// `None` keeps the interval of the previous round.
    pub every: Option<Duration>,
    /// Whether to replace content of the target that the mirror did not write. It remains in a snapshot.
    pub force: bool,
    /// Whether files and directories get the storage classes of their originals. Otherwise the target chooses them.
    pub classes: bool,
    /// The maximum number of content bytes per second that a round, or its verification, reads from the source.
    pub bandwidth: Option<ByteSize>,
    /// Whether encrypted files are copied like plaintext if the target lacks their key. Otherwise the round fails.
    pub allow_plaintext: bool,
    /// Whether the target keeps the quotas that were set there. Otherwise they follow the source.
    pub keep_quotas: bool,
    /// Whether the target gets the users, groups and revocations of the source. It needs both superusers and cluster level 5.
    pub accounts: bool,
    /// Whether the buckets get the notification rules of their originals, which are dormant until the failover. The target cluster
    /// must have the targets that they name. It needs cluster level 5.
    pub notifications: bool,
}

/// The result of one round of a [`Mirror`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct MirrorRound {
    /// The snapshot of the source that was copied.
    pub original: Snapshot,
    /// The snapshot of the target with the same content.
    pub copy: Snapshot,
    /// The snapshot of the content that [`MirrorOptions::force`] has replaced, if there was any.
    pub replaced: Option<Snapshot>,
    /// A description of each account that [`MirrorOptions::accounts`] could not merge.
    pub account_conflicts: Vec<String>,
    pub(super) scope: RoundScope,
}

/// The parts that a round has copied, which its verification compares.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RoundScope {
    pub(super) settings: MirrorSettings,
    pub(super) top_settings: MirrorSettings,
    pub(super) buckets: Vec<SourceBucket>,
    pub(super) bandwidth: Option<ByteSize>,
    pub(super) allows_plaintext: bool,
}

/// The snapshots from which a transfer starts.
struct RoundStart<'a> {
    target: &'a SnapshotDirectory,
    /// The newest snapshots of the source and of the target that have the same content.
    pair: Option<(&'a Snapshot, &'a Snapshot)>,
    pending_prefix: String,
    is_interrupted: bool,
    /// Whether the target differs from its snapshot in the pair, or is not empty without one.
    is_changed: bool,
}

/// Copies a directory to another cluster, and later only what has changed.
///
/// From cluster level 4, the copy includes quotas, times to live, and buckets with their versions. Users and keys are not copied.
/// Encrypted files are decrypted, and encrypted again with the target's key of the same name.
///
/// # Examples
///
/// ```no_run
/// # async fn example(here: &client::Client, there: &client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// use client::{Mirror, MirrorOptions, Path, TransferProgress};
///
/// let path = Path::parse(b"/data")?;
/// let mirror = Mirror::new((here, &path), (there, &path)).await?;
/// let round = mirror.round(MirrorOptions::default(), &TransferProgress::default()).await?;
/// println!("the recovery point is {}", round.copy.name);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Mirror {
    pub(super) source: Client,
    source_directory: InodeId,
    pub(super) target: Client,
    target_directory: InodeId,
    target_path: Vec<u8>,
    history: Vec<RetentionRule>,
    renamed_keys: BTreeMap<String, String>,
}

impl Mirror {
    /// Prepares a mirror. It creates a missing target directory, and the superuser allows snapshots of both directories if necessary.
    ///
    /// # Errors
    ///
    /// - [`Code::NotPermitted`] if a directory does not allow snapshots and the user is not the superuser.
    /// - [`Code::InvalidArgument`] if one directory contains the other.
    pub async fn new((source, from): (&Client, &Path), (target, to): (&Client, &Path)) -> Result<Self, Error> {
        let is_same_cluster = source.cluster() == target.cluster();
        let overlap_error = || {
            refusal("mirror to", &to.to_bytes(), Code::InvalidArgument, "the source and the target overlap".to_owned())
        };
        if is_same_cluster && (from.starts_with(to) || to.starts_with(from)) {
            return Err(overlap_error());
        }
        let original = ensure_snapshots_allowed(source, from).await?;
        if target.stat(to).await.is_err_and(|error| error.code() == Code::NotFound) {
            target.mkdir(to, MkdirOptions { parents: true, ..MkdirOptions::default() }).await?;
        }
        let copy = ensure_snapshots_allowed(target, to).await?;
        // Symbolic links can hide an overlap in the paths as they were given.
        let contains =
            |outer: &[u8], inner: &[u8]| outer == b"/" || [inner, b"/"].concat().starts_with(&[outer, b"/"].concat());
        if is_same_cluster && (contains(&original.path, &copy.path) || contains(&copy.path, &original.path)) {
            return Err(overlap_error());
        }
        let source = source.verbatim();
        let target = target.verbatim();
        Ok(Self {
            source,
            source_directory: original.inode,
            target,
            target_directory: copy.inode,
            target_path: copy.path,
            history: Vec::new(),
            renamed_keys: BTreeMap::new(),
        })
    }

    /// Keeps one recovery point of each interval on the target, and of these the newest `count`. Call it once for each interval.
    ///
    /// Rounds set a [schedule](Client::schedule_snapshots) there, and raise the limit of snapshots as needed. It needs cluster level 4.
    #[must_use]
    pub fn keeping(mut self, every: Duration, count: u32) -> Self {
        self.history.push((every, count));
        self
    }

    /// Uses the target's encryption key `to` for the files and directories that have the key `from` in the source.
    ///
    /// Rounds of the superuser also make `from` an alias of that key.
    #[must_use]
    pub fn mapping_key(mut self, from: &str, to: &str) -> Self {
        self.renamed_keys.insert(from.to_owned(), to.to_owned());
        self
    }

    pub(super) fn target_keys(&self, allows_plaintext: bool) -> TargetKeys {
        TargetKeys::new(KeyMapping { renamed: self.renamed_keys.clone(), only: None, allows_plaintext })
    }

    /// Brings the target up to date. After an error or an interruption, the next round continues.
    ///
    /// # Errors
    ///
    /// - [`Code::PreconditionFailed`] if the target has content that the mirror did not write, and `force` is not set.
    /// - [`Code::LockConflict`] if another mirror or a restore is writing to the target.
    /// - The errors of [`Client::restore_snapshot`], for a change that the target cannot make.
    /// - [`Reason::UnknownKey`] if the target lacks an encryption key, and `allow_plaintext` is not set.
    /// - [`Code::Busy`] if the source is itself the target of an unfinished round.
    pub async fn round(&self, options: MirrorOptions, progress: &TransferProgress) -> Result<MirrorRound, Error> {
        let round =
            async |target: &Client| Self { target: target.clone(), ..self.clone() }.run(options, progress).await;
        Box::pin(lock::with_lock(&self.target, self.target_directory, &self.target_path, progress, round)).await
    }

    #[boxed]
    async fn run(&self, mut options: MirrorOptions, progress: &TransferProgress) -> Result<MirrorRound, Error> {
        let (mut round, mut is_complete) = self.transfer(options, progress).await?;
        let replaced = round.replaced.take();
        options.force = false;
        for _ in 1..MAX_TRANSFERS {
            if !is_complete {
                (round, is_complete) = self.transfer(options, progress).await?;
            }
        }
        Ok(MirrorRound { replaced, ..round })
    }

    #[boxed]
    async fn copy_accounts(&self) -> Result<Vec<String>, Error> {
        let admin = self.target.admin().on_behalf_of("ashlar mirror");
        self.target.merge_accounts(&admin, self.source.export_accounts().await?).await
    }

    /// Creates a new recovery point. Also returns whether it includes everything that the source had at the start of
    /// the call.
    #[boxed]
    async fn transfer(
        &self,
        options: MirrorOptions,
        progress: &TransferProgress,
    ) -> Result<(MirrorRound, bool), Error> {
        let originals = list_snapshots(&self.source, self.source_directory).await?;
        let copies = list_snapshots(&self.target, self.target_directory).await?;
        let start = self.find_round_start(&originals, &copies, options).await?;
        let (old_original, old_copy) = start.pair.unzip();

        let own_prefix = self.source_prefix();
        let is_own = |snapshot: &Snapshot| snapshot.name.starts_with(&own_prefix);
        // An interrupted first round continues with its snapshot, because it recognizes finished files by length and time.
        let resumed_snapshot = originals
            .snapshots
            .iter()
            .rfind(|snapshot| is_own(snapshot) && start.pair.is_none() && start.is_interrupted);
        let retained_snapshot = old_original.or(resumed_snapshot);
        delete_snapshots(&self.source, self.source_directory, |snapshot| {
            is_own(snapshot) && Some(snapshot) != retained_snapshot
        })
        .await?;
        let original = match resumed_snapshot {
            Some(original) => original.clone(),
            None => timed_snapshot(&self.source, self.source_directory, &own_prefix, None).await?,
        };

        let bandwidth = &Bandwidth::new(options.bandwidth);
        let copier =
            ContentCopier { source: &self.source, target: &self.target, shares_blocks: false, bandwidth, progress };
        // Each interrupted attempt leaves a discarded snapshot, which counts against the snapshot limit.
        self.delete_discarded().await?;
        let current_snapshot = match old_copy {
            Some(_) => None,
            None => Some(timed_snapshot(&self.target, self.target_directory, DISCARDED_PREFIX, None).await?),
        };
        let checked_base = old_copy.or(current_snapshot.as_ref()).expect("a base snapshot exists");
        let plan_result = async {
            // After the snapshot, so that the target has the owner of every file in it.
            let account_conflicts = if options.accounts { self.copy_accounts().await? } else { Vec::new() };
            Ok::<_, Error>((
                self.checked_plan(copier, options, &start, &original, checked_base).await?,
                account_conflicts,
            ))
        };
        let plan_result = plan_result.await;
        self.delete_discarded().await?;
        if plan_result.is_err() && resumed_snapshot.is_none() {
            self.source.delete_snapshot(self.source_directory, &original.name).await?;
        }
        let (plan, account_conflicts) = plan_result?;
        let top_settings = plan.top_settings().await?;
        let replaced = self.reset_target(&plan, &start, options).await?;

        let base = timed_snapshot(&self.target, self.target_directory, &start.pending_prefix, None).await?;
        delete_snapshots(&self.target, self.target_directory, |snapshot| is_temporary(snapshot) && *snapshot != base)
            .await?;
        let plan = TransferPlan { base: &base, ..plan };
        if let Err(error) = plan.apply().await {
            // Rollback errors are ignored, because the next round repeats the rollback.
            if permits_rollback(&error) && old_copy.is_some() {
                let _ = self
                    .reset_target(&plan, &RoundStart { is_interrupted: true, is_changed: true, ..start }, options)
                    .await;
                let _ = self.delete_discarded().await;
            }
            return Err(error);
        }

        // A single round in between must not end the monitoring of a periodic mirror.
        let every = options.every.or_else(|| old_copy?.origin?.every);
        let origin =
            SnapshotOrigin { cluster: self.source.cluster(), snapshot: original.id, created: original.created, every };
        let copy = timed_snapshot(&self.target, self.target_directory, COPY_PREFIX, Some(origin)).await?;
        let is_superseded =
            |snapshot: &Snapshot, old: Option<&Snapshot>| Some(snapshot) == old && snapshot.name.starts_with(PREFIX);
        let is_old_copy = |snapshot: &Snapshot| snapshot.name.starts_with(COPY_PREFIX) && *snapshot != copy;
        delete_snapshots(&self.target, self.target_directory, |snapshot| {
            is_temporary(snapshot) || is_old_copy(snapshot) || is_superseded(snapshot, old_copy)
        })
        .await?;
        delete_snapshots(&self.source, self.source_directory, |snapshot| is_superseded(snapshot, old_original)).await?;

        let has_new_buckets = plan.configure_buckets().await?;
        if options.notifications {
            plan.copy_notifications().await?;
        }
        for (from, to) in &self.renamed_keys {
            plan.add_alias(from, to).await?;
        }
        let scope = RoundScope {
            settings: plan.settings(),
            top_settings,
            buckets: plan.buckets.sources.clone(),
            bandwidth: options.bandwidth,
            allows_plaintext: options.allow_plaintext,
        };
        Ok((
            MirrorRound { original: original.clone(), copy, replaced, account_conflicts, scope },
            resumed_snapshot.is_none() && !has_new_buckets,
        ))
    }

    /// Finds the common snapshots, and refuses a target that has changes of its own.
    async fn find_round_start<'s>(
        &self,
        source: &'s SnapshotDirectory,
        target: &'s SnapshotDirectory,
        options: MirrorOptions,
    ) -> Result<RoundStart<'s>, Error> {
        if source.snapshots.iter().any(|snapshot| snapshot.name.starts_with(PENDING_PREFIX)) {
            let message = "it is the target of an unfinished mirror round; let that finish, or restore the snapshot that it began with, the newest whose name begins with mirror-copy or mirror-to";
            return Err(refusal("mirror", &source.path, Code::Busy, message.to_owned()));
        }
        let has_standbys = self.target.0.metadata.has_level(STANDBY_LEVEL).await;
        if !self.history.is_empty() && !has_standbys {
            let message =
                "a history of recovery points needs cluster level 4 there; see `ashlar admin upgrade`".to_owned();
            return Err(refusal("mirror to", &self.target_path, Code::NotSupported, message));
        }
        let pair = self.newest_pair(&source.snapshots, &target.snapshots);
        let last_copy = pair.map(|(_, copy)| copy);
        let pending_prefix = format!("{PENDING_PREFIX}{}-", last_copy.map_or(0, |copy| copy.id.get()));
        let is_interrupted = target.snapshots.iter().any(|snapshot| snapshot.name.starts_with(&pending_prefix));
        let changed_path = self
            .first_change(
                last_copy,
                TransferPurpose::Mirror { has_classes: false, keeps_quotas: options.keep_quotas }
                    .settings(has_standbys),
            )
            .await?;
        if let Some(changed_path) = changed_path.as_ref().filter(|_| !is_interrupted && !options.force) {
            let problem = match last_copy {
                Some(last_copy) => format!("{changed_path:?} has changed there since the snapshot {}", last_copy.name),
                None => format!("it contains {changed_path:?}, and has no snapshot in common with the source"),
            };
            let message = format!("{problem}; use --force to replace its content, which then remains in a snapshot");
            return Err(refusal("mirror to", &self.target_path, Code::PreconditionFailed, message));
        }
        recovery_points::raise_limit(&self.target, target, &self.history, PREFIX).await?;
        // An interrupted round may have changed only the history of a bucket.
        Ok(RoundStart {
            target,
            pair,
            pending_prefix,
            is_interrupted,
            is_changed: changed_path.is_some() || is_interrupted,
        })
    }

    async fn checked_plan<'a>(
        &'a self,
        copier: ContentCopier<'a>,
        options: MirrorOptions,
        start: &RoundStart<'a>,
        original: &'a Snapshot,
        base: &'a Snapshot,
    ) -> Result<TransferPlan<'a>, Error> {
        let purpose = TransferPurpose::Mirror { has_classes: options.classes, keeps_quotas: options.keep_quotas };
        let from = start.pair.map(|(original, _)| original);
        let mut plan =
            Box::pin(TransferPlan::new(copier, purpose, (from, original), (base, &self.target_path))).await?;
        plan.keys = Arc::new(self.target_keys(options.allow_plaintext));
        let standby = start.target.standby.filter(|standby| standby.has_classes || !options.classes);
        let is_behind = standby.is_none_or(|standby| base.id < standby.since);
        plan.catches_up =
            if plan.has_standbys { is_behind || (start.is_changed && !start.is_interrupted) } else { options.classes };
        if options.notifications {
            plan.check_notifications().await?;
        }
        plan.check().await.map(|()| plan)
    }

    /// Returns the newest snapshots of the source and of the target that have the same content, whichever was copied from the other.
    fn newest_pair<'s>(
        &self,
        originals: &'s [Snapshot],
        copies: &'s [Snapshot],
    ) -> Option<(&'s Snapshot, &'s Snapshot)> {
        let is_copy_of = |copy: &Snapshot, client: &Client, original: &Snapshot| {
            copy.origin.is_some_and(|origin| (origin.cluster, origin.snapshot) == (client.cluster(), original.id))
        };
        copies.iter().rev().find_map(|copy| {
            let matches = |original: &&Snapshot| {
                is_copy_of(copy, &self.source, original) || is_copy_of(original, &self.target, copy)
            };
            Some((originals.iter().rfind(matches)?, copy))
        })
    }

    /// Returns the prefix of the source's snapshots for this target, so that several mirrors of one source do not interfere.
    fn source_prefix(&self) -> String {
        let cluster = self.target.cluster();
        let [a, b, c, d, ..] = *cluster.as_bytes();
        format!("{PREFIX}to-{:08x}-{}-", u32::from_be_bytes([a, b, c, d]), self.target_directory.get())
    }

    /// Begins the round, and returns the target to its last recovery point. Returns the snapshot of changes that were not the mirror's.
    #[boxed]
    async fn reset_target(
        &self,
        round: &TransferPlan<'_>,
        start: &RoundStart<'_>,
        options: MirrorOptions,
    ) -> Result<Option<Snapshot>, Error> {
        let is_interrupted = start.is_interrupted;
        let prefix = if is_interrupted { DISCARDED_PREFIX } else { FORCED_PREFIX };
        let current_snapshot = match start.is_changed {
            true => Some(timed_snapshot(&self.target, self.target_directory, prefix, None).await?),
            false => None,
        };
        let bandwidth = &Bandwidth::default();
        let progress = &TransferProgress::default();
        let copier =
            ContentCopier { source: &self.target, target: &self.target, shares_blocks: true, bandwidth, progress };
        let rollback = match current_snapshot.as_ref().zip(start.pair) {
            Some((current_snapshot, (_, last_copy))) => Some(
                restore::checked_plan(
                    copier,
                    (
                        TransferPurpose::Rollback { is_interrupted, keeps_quotas: options.keep_quotas },
                        Default::default(),
                    ),
                    (current_snapshot, last_copy),
                    &self.target_path,
                )
                .await?,
            ),
            None => None,
        };
        if round.has_standbys {
            self.target.begin_round(self.target_directory, options.classes, !round.top_settings().await?.quota).await?;
            // A new schedule is due at once, so it must not exist before the round has begun.
            recovery_points::schedule(&self.target, start.target, &self.history).await?;
        }
        if let Some(rollback) = rollback {
            rollback.apply().await?;
        }
        Ok(current_snapshot.filter(|_| !is_interrupted))
    }

    async fn delete_discarded(&self) -> Result<(), Error> {
        delete_snapshots(&self.target, self.target_directory, |snapshot| snapshot.name.starts_with(DISCARDED_PREFIX))
            .await
    }

    /// Returns a path in which the target differs from a snapshot, or from an empty directory. Only what a mirror copies counts.
    #[boxed]
    async fn first_change(
        &self,
        last_copy: Option<&Snapshot>,
        settings: MirrorSettings,
    ) -> Result<Option<String>, Error> {
        let Some(last_copy) = last_copy else {
            let (entries, _) = self.target.list_page(self.target_directory, b"").await?;
            return Ok(entries.first().map(|entry| entry.name.to_string()));
        };
        let mut difference = self.target.snapshot_difference(last_copy, None);
        let mut directory = None;
        while let Some(changes) = difference.next_entries().await? {
            for EntryChange { directory: parent, before, after } in changes {
                let Some(entry) = after.as_ref().or(before.as_ref()) else { continue };
                // Every round sets the attributes of the top directory.
                if let Some(old) = before.as_ref().filter(|_| parent.is_none())
                    && (entry.path.is_empty()
                        || state::differs(&self.target, &old.status, &entry.status, settings).await? == Some(false))
                {
                    continue;
                }
                let path = String::from_utf8_lossy(&entry.path).into_owned();
                // Prefer to report a changed entry rather than its parent directory.
                if parent.is_some() || !entry.status.attributes.is_directory() {
                    return Ok(Some(path));
                }
                directory.get_or_insert(path);
            }
        }
        Ok(directory)
    }
}

fn is_temporary(snapshot: &Snapshot) -> bool {
    snapshot.name.starts_with(PENDING_PREFIX) || snapshot.name.starts_with(DISCARDED_PREFIX)
}

/// Returns the snapshot state of a directory, first allowing snapshots there if necessary.
async fn ensure_snapshots_allowed(client: &Client, path: &Path) -> Result<SnapshotDirectory, Error> {
    if let Some(directory) = client.snapshots(path).await? {
        return Ok(directory);
    }
    match client.allow_snapshots(path, DEFAULT_LIMIT).await {
        Err(error) if error.reason() == Some(Reason::NotSuperuser) => Err(not_allowed_error(&path.to_bytes())),
        result => result,
    }?;
    client.snapshots(path).await?.ok_or_else(|| not_allowed_error(&path.to_bytes()))
}

async fn list_snapshots(client: &Client, directory: InodeId) -> Result<SnapshotDirectory, Error> {
    client.snapshots(directory).await?.ok_or_else(|| not_allowed_error(directory.to_string().as_bytes()))
}

fn not_allowed_error(path: &[u8]) -> Error {
    let message = "it does not allow snapshots; the superuser can allow them with `ashlar fs snapshot allow`";
    refusal("mirror", path, Reason::SnapshotsNotAllowed, message.to_owned())
}

async fn delete_snapshots(
    client: &Client,
    directory: InodeId,
    is_obsolete: impl Fn(&Snapshot) -> bool,
) -> Result<(), Error> {
    let mut snapshots = list_snapshots(client, directory).await?.snapshots;
    snapshots.retain(is_obsolete);
    for snapshot in snapshots {
        client.delete_snapshot(directory, &snapshot.name).await?;
    }
    Ok(())
}
