//! Random histories of a bucket with versioning, with interrupted rounds, failovers and failbacks.

use std::pin::pin;
use std::task::Poll;

use anyhow::{Context, Result, ensure};
use client::objects::{ListKeys, MAX_KEYS, ObjectLock, PutOptions, Retention, RetentionMode, Versioning};
use client::{Client, Code, CreateOptions, Mirror, MirrorOptions, Path, TransferProgress};
use integration_tests::{Pattern, TestCluster, seed_from};
use types::{Timestamp, VersionId};

use crate::mirror::Sites;

const KEYS: [&str; 6] = ["a", "b", "dir/a", "dir/b", "dir/deep/a", "other/a"];
const ROUNDS: u64 = 8;

/// A version or a marker, as clients see it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ListedVersion {
    pub(crate) key: String,
    pub(crate) id: VersionId,
    pub(crate) is_latest: bool,
    pub(crate) lock: ObjectLock,
    modified: Timestamp,
    /// The length and the first bytes, or `None` for a marker.
    pub(crate) content: Option<(usize, Vec<u8>)>,
}

pub(crate) async fn versions(client: &Client, bucket: &str) -> Result<Vec<ListedVersion>> {
    let objects = client.objects();
    let mut listed = Vec::new();
    for item in
        objects.list_versions_with_locks(bucket, ListKeys { max: MAX_KEYS, ..ListKeys::default() }, None).await?.items
    {
        let version = item.version.context("unexpected common prefix")?;
        let mut content = None;
        if let Some(mut reader) = objects.open_version(bucket, &item.key, Some(version.id), false).await?.value {
            let bytes = reader.next_chunk().await?.unwrap_or_default();
            content = Some((item.length.get() as usize, bytes[..bytes.len().min(8)].to_vec()));
        }
        let key = String::from_utf8(item.key)?;
        let modified = version.modified;
        listed.push(ListedVersion {
            key,
            id: version.id,
            is_latest: version.is_latest,
            lock: version.lock,
            modified,
            content,
        });
    }
    Ok(listed)
}

/// A sequence of random numbers.
struct PatternRng(Pattern, u64);

impl PatternRng {
    fn next_below(&mut self, bound: usize) -> usize {
        self.1 += 8;
        self.0.bytes(self.1, 4).iter().fold(0, |number, byte| number << 8 | usize::from(*byte)) % bound
    }
}

struct MirrorHistory {
    rng: PatternRng,
    bucket: String,
    path: Path,
    has_locks: bool,
}

impl MirrorHistory {
    async fn apply_random_change(&mut self, client: &Client) -> Result<()> {
        let objects = client.objects();
        let bucket = self.bucket.as_str();
        let key = KEYS[self.rng.next_below(KEYS.len())];
        let length = [9, 9, 100_000][self.rng.next_below(3)];
        let content = Pattern(self.rng.next_below(1 << 20) as u64).bytes(0, length);
        let mut existing = versions(client, bucket).await?;
        // The key of a directory has no version to lock or restore.
        existing.retain(|version| !version.key.ends_with('/'));
        let chosen = existing
            .get(self.rng.next_below(existing.len() + 1))
            .map(|version| ((bucket, version.key.as_bytes()), version.id));
        let file = Path::parse(format!("{}/{key}", self.path).as_bytes())?;
        let result = match (self.rng.next_below(12), chosen) {
            (0..=3, _) | (_, None) => {
                objects.put(bucket, key.as_bytes(), content, PutOptions::default()).await.map(drop)
            }
            (4 | 5, _) => objects.delete(bucket, key.as_bytes(), None).await,
            (6 | 7, Some((object, id))) => objects.delete_version(object, id, None, true).await.map(drop),
            (8, _) => client
                .put(&file, content, CreateOptions { overwrite: true, parents: true, ..CreateOptions::default() })
                .await
                .map(drop),
            (9, Some(((_, key), id))) => objects.restore_version(bucket, key, Some(id)).await.map(drop),
            (10, Some((object, id))) if self.has_locks => {
                objects.set_legal_hold(object, Some(id), self.rng.next_below(2) == 0).await
            }
            (_, Some((object, id))) if self.has_locks => {
                let mode = [RetentionMode::Governance, RetentionMode::Compliance][self.rng.next_below(2)];
                let until = Timestamp::from_nanos((4_000_000_000 + self.rng.1) * 1_000_000_000);
                objects.set_retention(object, Some(id), Some(Retention { mode, until }), true).await
            }
            _ => {
                objects
                    .set_versioning(bucket, [Versioning::Enabled, Versioning::Suspended][self.rng.next_below(2)])
                    .await
            }
        };
        match result {
            // Locks and versions refuse changes, and markers have no content or lock.
            Err(error) if matches!(error.code(), Code::NotPermitted | Code::InvalidArgument | Code::NoAttribute) => {
                Ok(())
            }
            result => Ok(result?),
        }
    }

    async fn apply_random_changes(&mut self, client: &Client) -> Result<()> {
        for _ in 0..=self.rng.next_below(8) {
            self.apply_random_change(client).await?;
        }
        Ok(())
    }

    async fn round(&self, source: &Client, target: &Client, force: bool) -> Result<()> {
        let mirror = Mirror::new((source, &self.path), (target, &self.path)).await?;
        let mut options = MirrorOptions::default();
        let progress = TransferProgress::default();
        options.force = force;
        let round = mirror.round(options, &progress).await?;
        let mut mismatches = Vec::new();
        mirror
            .verify(&round, &progress, |mismatch| mismatches.push((String::from_utf8(mismatch.path), mismatch.problem)))
            .await?;
        ensure!(mismatches.is_empty() && progress.notices().is_empty(), "{mismatches:?} {:?}", progress.notices());
        Ok(())
    }

    /// Abandons a round after some replies, without any cleanup, as a killed process does.
    async fn interrupted_round(&mut self, source: &Client, target: &TestCluster) -> Result<()> {
        let target = target.client().await?;
        let mirror = Mirror::new((source, &self.path), (&target, &self.path)).await?;
        let mut polls = 20 + self.rng.next_below(100);
        let progress = TransferProgress::default();
        {
            let mut round = pin!(mirror.round(MirrorOptions::default(), &progress));
            let poll = |context: &mut std::task::Context<'_>| {
                polls -= 1;
                if polls == 0 { Poll::Ready(Ok(())) } else { round.as_mut().poll(context).map(|round| round.map(drop)) }
            };
            std::future::poll_fn(poll).await?;
        }
        Ok(target.close().await?)
    }

    async fn run(&mut self, sites: &Sites) -> Result<()> {
        let mut clusters = [&sites.primary, &sites.standby];
        let mut source = sites.primary.client().await?;
        let mut target = sites.standby.client().await?;
        source.objects().create_bucket(&self.bucket, &self.path, 0o755).await?;
        source.objects().put(&self.bucket, b"a", "older".into(), PutOptions::default()).await?;
        source.objects().set_versioning(&self.bucket, Versioning::Enabled).await?;
        if self.has_locks {
            source.objects().set_versioning(&self.bucket, Versioning::Locking { default: None }).await?;
        }
        for round in 0..ROUNDS {
            self.apply_random_changes(&source).await?;
            if self.rng.next_below(2) == 0 {
                self.interrupted_round(&source, clusters[1]).await.context("the interrupted round")?;
                self.apply_random_changes(&source).await?;
            }
            self.round(&source, &target, false).await.with_context(|| format!("round {round}"))?;
            let original = versions(&source, &self.bucket).await?;
            let copy = versions(&target, &self.bucket).await?;
            ensure!(original == copy, "round {round}: {}", difference(&original, &copy));
            if self.rng.next_below(4) == 0 {
                self.fail_over(&target).await?;
                clusters.reverse();
                std::mem::swap(&mut source, &mut target);
            }
        }
        self.round(&source, &target, false).await.context("the last round")?;
        self.diverge(&source, (&target, clusters[1])).await.context("after a failover with losses")
    }

    async fn fail_over(&self, standby: &Client) -> Result<()> {
        let snapshots = standby.snapshots(&self.path).await?.context("snapshots are not enabled")?.snapshots;
        let point =
            snapshots.iter().rfind(|snapshot| snapshot.name.starts_with("mirror-copy")).context("a recovery point")?;
        standby.restore_snapshot(point, &TransferProgress::default()).await?;
        Ok(())
    }

    /// Both sides change after a failover. The failback makes the standby's objects current, and destroys no version of the primary.
    async fn diverge(&mut self, primary: &Client, (standby, cluster): (&Client, &TestCluster)) -> Result<()> {
        self.apply_random_changes(primary).await?;
        self.interrupted_round(primary, cluster).await?;
        self.apply_random_changes(primary).await?;
        self.fail_over(standby).await?;
        let before = versions(standby, &self.bucket).await?;
        self.apply_random_changes(standby).await?;
        self.apply_random_changes(primary).await?;
        let is_shared = |version: &ListedVersion| before.iter().any(|shared| shared.content == version.content);
        let mut primary_only = versions(primary, &self.bucket).await?;
        primary_only
            .retain(|version| version.id != VersionId::NULL && version.content.is_some() && !is_shared(version));
        self.round(standby, primary, true).await.context("the failback")?;
        self.round(standby, primary, false).await.context("the second failback")?;
        self.round(primary, standby, false).await.context("the original direction")?;
        let original = versions(primary, &self.bucket).await?;
        let copy = versions(standby, &self.bucket).await?;
        for version in primary_only {
            let is_kept = |all: &[ListedVersion]| {
                all.iter().any(|kept| (kept.id, &kept.content) == (version.id, &version.content))
            };
            ensure!(is_kept(&original) && is_kept(&copy), "{version:?} is lost: {}", difference(&original, &copy));
        }
        Ok(())
    }
}

fn difference(original: &[ListedVersion], copy: &[ListedVersion]) -> String {
    let only = |these: &[ListedVersion], others: &[ListedVersion], side: &str| -> Vec<String> {
        these
            .iter()
            .filter(|version| !others.contains(version))
            .map(|version| format!("\nonly in the {side}: {version:?}"))
            .collect()
    };
    [only(original, copy, "source"), only(copy, original, "target")].concat().concat()
}

#[tokio::test(flavor = "multi_thread")]
async fn mirror_of_a_bucket_has_the_same_versions() -> Result<()> {
    let sites = Sites::start_with_master_keys(true).await?;
    for cluster in [&sites.primary, &sites.standby] {
        cluster.create_encryption_key("versions")?;
    }
    let first = seed_from("ASHLAR_MIRROR_SEED")?;
    for seed in first..first + 2 {
        let bucket = format!("history-{seed}");
        let path = Path::parse(format!("/{bucket}").as_bytes())?;
        if seed % 3 == 1 {
            sites.primary.create_encrypted_directory(&path.to_string(), "versions")?;
        }
        let mut history = MirrorHistory { rng: PatternRng(Pattern(seed), 0), bucket, path, has_locks: seed % 2 == 1 };
        Box::pin(history.run(&sites)).await.with_context(|| format!("seed {seed}"))?;
    }
    for cluster in [&sites.primary, &sites.standby] {
        cluster.ashlar(&["admin", "fsck"])?;
    }
    sites.finish().await
}
