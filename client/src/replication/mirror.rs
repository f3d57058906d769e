//! Keeps a copy of a directory in another cluster.
//!
//! 1. A round takes a snapshot of the source, applies the difference, takes a snapshot of the target that names its origin, and only then
//!    deletes the older pair. The newest such snapshot of the target is always a consistent recovery point.
//! 2. A *pending* snapshot of the target marks an unfinished round. Only then are changes of the target discarded without `force`.
//! 3. All state is in the snapshots, so any process can continue after any other was killed.

use std::time::Duration;

use types::{Code, InodeId, Path, Reason};

use super::content::ContentCopier;
use super::progress::TransferProgress;
use super::{PENDING_PREFIX, lock, refusal, restore, timed_snapshot, transfer};
use crate::boxed;
use crate::client::Client;
use crate::files::difference::EntryChange;
use crate::model::error::Error;
use crate::model::options::MkdirOptions;
use crate::model::snapshot::{Snapshot, SnapshotDirectory, SnapshotOrigin};

/// The names of all snapshots that mirrors take and delete begin with this.
const PREFIX: &str = "mirror-";
const COPY_PREFIX: &str = "mirror-copy-";
const DISCARDED_PREFIX: &str = "mirror-discarded-";
/// The snapshot of a target's own changes, which `force` replaces. It is left to the user.
const FORCED_PREFIX: &str = "before-mirror-";
/// The limit that a directory gets if it does not allow snapshots yet.
const DEFAULT_LIMIT: u32 = 16;

/// The options of a [`Mirror`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct MirrorOptions {
    /// The interval at which the caller runs rounds. The target cluster reports a mirror that falls behind it.
    /// `None` keeps the interval of the previous round.
    pub every: Option<Duration>,
    /// Whether to replace content of the target that the mirror did not write. It remains in a snapshot.
    pub force: bool,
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
}

/// Copies a directory to another cluster, and later only what has changed.
///
/// Noncurrent versions of objects, locks, quotas, users and keys are not copied.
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
        let overlaps = || {
            refusal("mirror to", &to.to_bytes(), Code::InvalidArgument, "the source and the target overlap".to_owned())
        };
        if is_same_cluster && (from.starts_with(to) || to.starts_with(from)) {
            return Err(overlaps());
        }
        let original = prepare(source, from).await?;
        if target.stat(to).await.is_err_and(|error| error.code() == Code::NotFound) {
            target.mkdir(to, MkdirOptions { parents: true, ..MkdirOptions::default() }).await?;
        }
        let copy = prepare(target, to).await?;
        // Symbolic links can hide an overlap in the paths as they were given.
        let contains =
            |outer: &[u8], inner: &[u8]| outer == b"/" || [inner, b"/"].concat().starts_with(&[outer, b"/"].concat());
        if is_same_cluster && (contains(&original.path, &copy.path) || contains(&copy.path, &original.path)) {
            return Err(overlaps());
        }
        let (source, target) = (source.clone(), target.clone());
        Ok(Self {
            source,
            source_directory: original.inode,
            target,
            target_directory: copy.inode,
            target_path: copy.path,
        })
    }

    /// Brings the target up to date. After an error or an interruption, the next round continues.
    ///
    /// # Errors
    ///
    /// - [`Code::PreconditionFailed`] if the target has content that the mirror did not write, and `force` is not set.
    /// - [`Code::LockConflict`] if another mirror or a restore is writing to the target.
    /// - [`Code::Busy`] if the source is itself the target of an unfinished round.
    pub async fn round(&self, options: MirrorOptions, progress: &TransferProgress) -> Result<MirrorRound, Error> {
        let round =
            async |target: &Client| Self { target: target.clone(), ..self.clone() }.run(options, progress).await;
        Box::pin(lock::exclusively(&self.target, self.target_directory, &self.target_path, progress, round)).await
    }

    #[boxed]
    async fn run(&self, options: MirrorOptions, progress: &TransferProgress) -> Result<MirrorRound, Error> {
        let (originals, copies) =
            (list(&self.source, self.source_directory).await?, list(&self.target, self.target_directory).await?);
        if originals.snapshots.iter().any(|snapshot| snapshot.name.starts_with(PENDING_PREFIX)) {
            let message = "it is the target of an unfinished mirror round; let that finish, or restore its newest mirror-copy snapshot";
            return Err(refusal("mirror", &originals.path, Code::Busy, message.to_owned()));
        }
        let pair = self.newest_pair(&originals.snapshots, &copies.snapshots);
        let pending_prefix = format!("{PENDING_PREFIX}{}-", pair.map_or(0, |(_, copy)| copy.id.get()));
        let is_interrupted = copies.snapshots.iter().any(|snapshot| snapshot.name.starts_with(&pending_prefix));
        let replaced = self.reset(pair.map(|(_, copy)| copy), is_interrupted, options.force).await?;

        let own_prefix = self.source_prefix();
        let is_own = |snapshot: &Snapshot| snapshot.name.starts_with(&own_prefix);
        // An interrupted first round continues with its snapshot, because it recognizes finished files by length and time.
        let resumed = originals.snapshots.iter().rfind(|snapshot| is_own(snapshot) && pair.is_none() && is_interrupted);
        let needed = pair.map(|(original, _)| original).or(resumed);
        delete(&self.source, self.source_directory, |snapshot| is_own(snapshot) && Some(snapshot) != needed).await?;
        let original = match resumed {
            Some(original) => original.clone(),
            None => timed_snapshot(&self.source, self.source_directory, &own_prefix, None).await?,
        };
        let base = timed_snapshot(&self.target, self.target_directory, &pending_prefix, None).await?;
        delete(&self.target, self.target_directory, |snapshot| is_temporary(snapshot) && *snapshot != base).await?;

        let copier = ContentCopier { source: &self.source, target: &self.target, shares_blocks: false, progress };
        Box::pin(transfer::apply(copier, pair.map(|(original, _)| original), &original, &base)).await?;

        // A single round in between must not end the monitoring of a periodic mirror.
        let every = options.every.or_else(|| pair?.1.origin?.every);
        let origin =
            SnapshotOrigin { cluster: self.source.cluster(), snapshot: original.id, created: original.created, every };
        let copy = timed_snapshot(&self.target, self.target_directory, COPY_PREFIX, Some(origin)).await?;
        let (old_original, old_copy) = pair.unzip();
        let is_superseded =
            |snapshot: &Snapshot, old: Option<&Snapshot>| Some(snapshot) == old && snapshot.name.starts_with(PREFIX);
        let is_old_copy = |snapshot: &Snapshot| snapshot.name.starts_with(COPY_PREFIX) && *snapshot != copy;
        delete(&self.target, self.target_directory, |found| {
            is_temporary(found) || is_old_copy(found) || is_superseded(found, old_copy)
        })
        .await?;
        delete(&self.source, self.source_directory, |found| is_superseded(found, old_original)).await?;
        Ok(MirrorRound { original, copy, replaced })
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

    /// Returns the target to the state of its last round. Returns the snapshot of changes that were not the mirror's.
    async fn reset(
        &self,
        last: Option<&Snapshot>,
        is_interrupted: bool,
        force: bool,
    ) -> Result<Option<Snapshot>, Error> {
        let Some(changed) = self.first_change(last).await? else { return Ok(None) };
        if !is_interrupted && !force {
            let problem = match last {
                Some(last) => format!("{changed:?} has changed there since the snapshot {}", last.name),
                None => format!("it contains {changed:?}, and has no snapshot in common with the source"),
            };
            let message = format!("{problem}; use --force to replace its content, which then remains in a snapshot");
            return Err(refusal("mirror to", &self.target_path, Code::PreconditionFailed, message));
        }
        let prefix = if is_interrupted { DISCARDED_PREFIX } else { FORCED_PREFIX };
        // Each interrupted rollback leaves one. They must not use up the limit.
        delete(&self.target, self.target_directory, |snapshot| snapshot.name.starts_with(DISCARDED_PREFIX)).await?;
        let replaced = match last {
            Some(last) => restore::roll_back(&self.target, last, prefix, &TransferProgress::default()).await?,
            None if is_interrupted => return Ok(None),
            None => timed_snapshot(&self.target, self.target_directory, prefix, None).await?,
        };
        Ok((!is_interrupted).then_some(replaced))
    }

    /// Returns a path in which the target differs from a snapshot, or from an empty directory.
    async fn first_change(&self, last: Option<&Snapshot>) -> Result<Option<String>, Error> {
        let Some(last) = last else {
            return Ok(self
                .target
                .list_page(self.target_directory, b"")
                .await?
                .0
                .first()
                .map(|entry| entry.name.to_string()));
        };
        let (mut difference, mut directory) = (self.target.snapshot_difference(last, None), None);
        while let Some(changes) = difference.next_entries().await? {
            for EntryChange { directory: parent, before, after } in changes {
                let Some(entry) = after.or(before) else { continue };
                let path = String::from_utf8_lossy(&entry.path).into_owned();
                if parent.is_some() || !entry.attributes.is_directory() {
                    return Ok(Some(path));
                }
                // Every round sets the attributes of the top directory. Of the others, an entry is the better example.
                directory = directory.or(Some(path).filter(|path| !path.is_empty()));
            }
        }
        Ok(directory)
    }
}

fn is_temporary(snapshot: &Snapshot) -> bool {
    snapshot.name.starts_with(PENDING_PREFIX) || snapshot.name.starts_with(DISCARDED_PREFIX)
}

/// Returns a directory, after it has allowed snapshots there if necessary.
async fn prepare(client: &Client, path: &Path) -> Result<SnapshotDirectory, Error> {
    if let Some(directory) = client.snapshots(path).await? {
        return Ok(directory);
    }
    match client.allow_snapshots(path, DEFAULT_LIMIT).await {
        Err(error) if error.reason() == Some(Reason::NotSuperuser) => Err(not_allowed(&path.to_bytes())),
        allowed => allowed,
    }?;
    client.snapshots(path).await?.ok_or_else(|| not_allowed(&path.to_bytes()))
}

async fn list(client: &Client, directory: InodeId) -> Result<SnapshotDirectory, Error> {
    client.snapshots(directory).await?.ok_or_else(|| not_allowed(directory.to_string().as_bytes()))
}

fn not_allowed(path: &[u8]) -> Error {
    let message = "it does not allow snapshots; the superuser can allow them with `ashlar fs snapshot allow`";
    refusal("mirror", path, Reason::SnapshotsNotAllowed, message.to_owned())
}

async fn delete(client: &Client, directory: InodeId, is_obsolete: impl Fn(&Snapshot) -> bool) -> Result<(), Error> {
    let mut snapshots = list(client, directory).await?.snapshots;
    snapshots.retain(is_obsolete);
    for snapshot in snapshots {
        client.delete_snapshot(directory, &snapshot.name).await?;
    }
    Ok(())
}
