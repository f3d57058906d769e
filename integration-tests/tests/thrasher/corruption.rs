//! Damages and removes replicas at the planned times.
//!
//! Choosing a replica needs a check of the whole cluster, which can take many seconds. It has its own thread, so that it does not
//! prolong the outages of processes.

use std::io;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use integration_tests::TestCluster;
use integration_tests::thrasher::{DamageTracker, FaultStep, Replicas, Stripes, ThrasherRng, stripes_in};
use serde_json::Value;

use crate::disks;
use crate::world::ThrasherState;

/// The pause after a check, as a multiple of the check's duration.
const BACKOFF_FACTOR: u32 = 2;

pub(crate) struct Corruption {
    root: PathBuf,
    fsck: Command,
    damage: DamageTracker,
    /// The stripes as of the last complete check.
    stripes: Stripes,
    rng: ThrasherRng,
}

impl Corruption {
    pub(crate) fn new(cluster: &TestCluster, rng: ThrasherRng) -> Self {
        let mut fsck = cluster.command();
        fsck.args(["admin", "fsck", "--blocks", "--json"]);
        Self { root: cluster.root(), fsck, damage: DamageTracker::default(), stripes: Stripes::new(), rng }
    }

    /// Runs the steps. Steps that become due during a check share that check.
    pub(crate) fn run(mut self, run_state: &ThrasherState, steps: Vec<(Duration, FaultStep)>) -> Result<()> {
        let mut steps = steps.into_iter().peekable();
        let mut backoff = Duration::ZERO;
        while let Some((next, _)) = steps.peek().filter(|_| !run_state.is_over()) {
            std::thread::sleep(next.saturating_sub(run_state.elapsed()).max(backoff));
            let started = Instant::now();
            let mut replicas = self.check()?;
            backoff = started.elapsed() * BACKOFF_FACTOR;
            while let Some((at, step)) = steps.next_if(|(at, _)| *at <= run_state.elapsed()) {
                if self.step(step, &mut replicas).with_context(|| format!("{step:?} at {at:?}"))? {
                    run_state.record_fault(step.name());
                }
            }
        }
        Ok(())
    }

    /// Updates the stripes unless the cluster has no leader, and returns the replicas on the disks.
    fn check(&mut self) -> Result<Replicas> {
        if let Ok(findings) = serde_json::from_slice::<Vec<Value>>(&self.fsck.output()?.stdout) {
            self.stripes = stripes_in(&findings)?;
        }
        Ok(disks::scan(&self.root)?.complete)
    }

    /// Returns whether a replica was damaged.
    fn step(&mut self, step: FaultStep, replicas: &mut Replicas) -> Result<bool> {
        let seed = step.damage_seed().context("the step damages no replica")?;
        let chosen = self.damage.choose(replicas, &self.stripes, &mut self.rng.child(seed));
        let Some(path) = chosen.and_then(|chosen| replicas.remove(&chosen)) else { return Ok(false) };
        if matches!(step, FaultStep::Flip(_)) {
            return disks::flip(&path, &mut self.rng);
        }
        match integration_tests::containers::remove(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            removed => Ok(removed.map(|()| true)?),
        }
    }
}
