//! Takes, compares, mirrors and deletes snapshots of the root while the workers change it and faults occur.
//!
//! Requests may fail during a fault, but every reply must be correct.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use client::{Client, Error, Mirror, MirrorOptions, Snapshot, TransferProgress};
use types::Path;

use crate::worker::{path, read_whole};
use crate::world::ThrasherState;

/// The number of snapshots that exist at a time, excluding the mirror's snapshot.
const KEPT: usize = 3;
/// The interval between rounds, which leaves most of the CPU to the workers.
const INTERVAL: Duration = Duration::from_secs(5);
/// The number of consecutive failed rounds that temporary faults do not explain.
const MAX_FAILED_ROUNDS: u32 = 10;

/// A hash of each file of a snapshot, or `None` if a fault has prevented its read.
type Digests = BTreeMap<String, Option<u64>>;

/// Returns the names whose existence or content is known to differ.
fn changed_names<'a>(before: &'a Digests, after: &'a Digests) -> BTreeSet<&'a String> {
    let is_changed = |name: &&String| match (before.get(*name), after.get(*name)) {
        (Some(old), Some(new)) => old.zip(*new).is_some_and(|(old, new)| old != new),
        _ => true,
    };
    before.keys().chain(after.keys()).filter(is_changed).collect()
}

pub(crate) struct SnapshotHistory {
    client: Client,
    mirror: Mirror,
    run_state: Arc<ThrasherState>,
    kept: VecDeque<(Snapshot, Digests)>,
    taken: u64,
}

impl SnapshotHistory {
    pub(crate) async fn new(client: Client, standby: &Client, run_state: Arc<ThrasherState>) -> Result<Self> {
        client.allow_snapshots(Path::root(), 1024).await?;
        let mirror = Mirror::new((&client, &Path::root()), (standby, &path("/copy"))).await?;
        Ok(Self { client, mirror, run_state, kept: VecDeque::new(), taken: 0 })
    }

    pub(crate) async fn run(mut self) -> Self {
        let mut ticks = tokio::time::interval(INTERVAL);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut failed_rounds = 0;
        while !self.run_state.is_over() {
            let snapshot = self.take_and_compare().await;
            self.run_state.count_and_log("snapshot", &snapshot);
            let mirror = self.mirror_and_verify().await;
            self.run_state.count_and_log("mirror", &mirror);
            failed_rounds = if snapshot.and(mirror).is_ok() { 0 } else { failed_rounds + 1 };
            if failed_rounds == MAX_FAILED_ROUNDS {
                self.run_state
                    .record_violation(format!("snapshots or the mirror have failed {failed_rounds} times in a row"));
            }
            ticks.tick().await;
        }
        self
    }

    /// Checks everything once more in the healed cluster, and deletes all snapshots.
    pub(crate) async fn finish(mut self) -> Result<()> {
        self.take_and_compare().await.context("taking a snapshot at the end")?;
        self.mirror_and_verify().await.context("mirroring at the end")?;
        for (snapshot, digests) in &self.kept {
            let present = self.digests(snapshot).await?;
            ensure!(present.values().all(Option::is_some), "a file of the snapshot {} is unreadable", snapshot.name);
            ensure!(changed_names(digests, &present).is_empty(), "the snapshot {} has changed", snapshot.name);
        }
        for snapshot in
            self.client.snapshots(Path::root()).await?.context("snapshots are not enabled on the root")?.snapshots
        {
            self.client.delete_snapshot(Path::root(), &snapshot.name).await?;
        }
        Ok(self.client.close().await?)
    }

    async fn take_and_compare(&mut self) -> Result<(), Error> {
        self.taken += 1;
        let snapshot = self.client.create_snapshot(Path::root(), &self.taken.to_string()).await?;
        let digests = self.digests(&snapshot).await?;
        if let Some((previous, before)) = self.kept.back() {
            let reported = self.changed_paths(previous, &snapshot).await?;
            for name in changed_names(before, &digests).into_iter().filter(|name| !reported.contains(*name)) {
                self.run_state.record_violation(format!(
                    "the difference from snapshot {} to {} omits {name}",
                    previous.name, snapshot.name
                ));
            }
        }
        self.kept.push_back((snapshot, digests));
        if self.kept.len() > KEPT {
            // Alternates between the oldest and one whose rows an older snapshot needs.
            let (snapshot, digests) =
                self.kept.remove(usize::from(self.taken.is_multiple_of(2))).expect("more than KEPT snapshots exist");
            if !changed_names(&digests, &self.digests(&snapshot).await?).is_empty() {
                self.run_state.record_violation(format!("the snapshot {} has changed", snapshot.name));
            }
            self.client.delete_snapshot(Path::root(), &snapshot.name).await?;
        }
        Ok(())
    }

    async fn mirror_and_verify(&self) -> Result<(), Error> {
        let progress = TransferProgress::default();
        let round = self.mirror.round(MirrorOptions::default(), &progress).await?;
        self.mirror
            .verify(&round, &progress, |mismatch| {
                self.run_state.record_violation(format!("the mirror differs: {mismatch:?}"))
            })
            .await
    }

    /// Continues after a failed read. Files with unknown outcomes accumulate, so a pass of a long run spans dozens of faults.
    async fn digests(&self, snapshot: &Snapshot) -> Result<Digests, Error> {
        let mut listing = self.client.list(snapshot.root).await?;
        let mut digests = Digests::new();
        while let Some(entries) = listing.next_page().await? {
            for entry in entries.iter().filter(|entry| !entry.attributes.is_directory()) {
                let content = read_whole(&self.client, &format!("/.snapshot/{}/{}", snapshot.name, entry.name)).await;
                self.run_state.count_and_log("read in a snapshot", &content);
                let digest = content.ok().map(|content| BuildHasherDefault::<DefaultHasher>::new().hash_one(content));
                digests.insert(entry.name.to_string(), digest);
            }
        }
        Ok(digests)
    }

    async fn changed_paths(&self, from: &Snapshot, to: &Snapshot) -> Result<BTreeSet<String>, Error> {
        let mut difference = self.client.snapshot_difference(from, Some(to));
        let mut paths = BTreeSet::new();
        while let Some(changes) = difference.next_page().await? {
            let both = changes.into_iter().flat_map(|change| change.from.into_iter().chain([change.path]));
            paths.extend(both.map(|path| String::from_utf8_lossy(&path).into_owned()));
        }
        Ok(paths)
    }
}
