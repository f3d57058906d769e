//! Takes, compares, mirrors and deletes snapshots of the root while the workers change it and faults occur.
//!
//! Requests may fail during a fault, but every reply must be correct.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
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

/// A hash of each file of a snapshot.
type Digests = BTreeMap<String, u64>;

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
        while !self.run_state.is_over() {
            let result = self.take_and_compare().await;
            self.record("snapshot", &result);
            let result = self.mirror_and_verify().await;
            self.record("mirror", &result);
            ticks.tick().await;
        }
        self
    }

    #[expect(clippy::print_stdout, reason = "the log of a run that fails")]
    fn record(&self, task: &'static str, result: &Result<(), Error>) {
        self.run_state.count(task, result);
        if let Err(error) = result {
            println!("{:.1}s: {task}: {error}", self.run_state.elapsed().as_secs_f64());
        }
    }

    /// Checks everything once more in the healed cluster, and deletes all snapshots.
    pub(crate) async fn finish(mut self) -> Result<()> {
        self.take_and_compare().await.context("taking a snapshot at the end")?;
        self.mirror_and_verify().await.context("mirroring at the end")?;
        for (snapshot, digests) in &self.kept {
            ensure!(self.digests(snapshot).await? == *digests, "the snapshot {} has changed", snapshot.name);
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
            let changed = before.keys().chain(digests.keys()).filter(|name| before.get(*name) != digests.get(*name));
            for name in changed.filter(|name| !reported.contains(*name)) {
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
            if self.digests(&snapshot).await? != digests {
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

    async fn digests(&self, snapshot: &Snapshot) -> Result<Digests, Error> {
        let mut listing = self.client.list(snapshot.root).await?;
        let mut digests = Digests::new();
        while let Some(entries) = listing.next_page().await? {
            for entry in entries.iter().filter(|entry| !entry.attributes.is_directory()) {
                let mut hasher = DefaultHasher::new();
                read_whole(&self.client, &format!("/.snapshot/{}/{}", snapshot.name, entry.name))
                    .await?
                    .hash(&mut hasher);
                digests.insert(entry.name.to_string(), hasher.finish());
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
