//! Executes the fault plan.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use integration_tests::TestCluster;
use integration_tests::thrasher::{FaultStep, ThrasherRng};

use crate::corruption::Corruption;
use crate::disks;
use crate::world::ThrasherState;

/// The largest delay that later steps make up for. More would take away the time that a node has to rejoin.
const MAX_CATCH_UP: Duration = Duration::from_secs(2);

/// The current outage of a former leader, with its name.
enum LeaderOutage {
    Dead(String),
    Stopped(String),
}

struct OutageInjector<'a> {
    cluster: &'a mut TestCluster,
    leader: Option<LeaderOutage>,
}

/// Executes the steps at their planned times. A step is delayed if earlier ones overrun.
pub(crate) async fn inject_faults(
    cluster: &mut TestCluster,
    run_state: &Arc<ThrasherState>,
    steps: Vec<(Duration, FaultStep)>,
    rng: ThrasherRng,
) -> Result<()> {
    let (damages, outages): (Vec<_>, Vec<_>) = steps.into_iter().partition(|(_, step)| step.damage_seed().is_some());
    let corruption = Corruption::new(cluster, rng);
    let shared = Arc::clone(run_state);
    let corruption = tokio::task::spawn_blocking(move || corruption.run(&shared, damages));
    let mut injector = OutageInjector { cluster, leader: None };
    let mut delay = Duration::ZERO;
    for (time, step) in outages {
        delay = delay.max(run_state.elapsed().saturating_sub(time + MAX_CATCH_UP));
        // The plan is a schedule, so this waits for a time and not for a condition.
        tokio::time::sleep((time + delay).saturating_sub(run_state.elapsed())).await;
        if injector.execute(step).await.with_context(|| format!("{step:?} at {time:?}"))? {
            run_state.record_fault(step.name());
        }
    }
    corruption.await?
}

impl OutageInjector<'_> {
    /// Executes one step. Returns `false` if it had no effect.
    async fn execute(&mut self, step: FaultStep) -> Result<bool> {
        match step {
            FaultStep::Kill(node) => self.cluster.kill(&disks::name(node))?,
            FaultStep::Start(node) => self.cluster.spawn(&disks::name(node))?,
            FaultStep::Pause(node) => self.cluster.pause(&disks::name(node))?,
            FaultStep::Resume(node) => self.cluster.resume(&disks::name(node))?,
            FaultStep::Restart(node) => {
                self.cluster.stop(&disks::name(node)).await?;
                self.cluster.spawn(&disks::name(node))?;
            }
            FaultStep::KillLeader => {
                let leader = self.cluster.leader().await?;
                self.cluster.kill(&leader)?;
                self.leader = Some(LeaderOutage::Dead(leader));
            }
            FaultStep::PauseLeader => {
                let leader = self.cluster.leader().await?;
                self.cluster.pause(&leader)?;
                self.leader = Some(LeaderOutage::Stopped(leader));
            }
            FaultStep::RestartLeader => {
                let leader = self.cluster.leader().await?;
                self.cluster.stop(&leader).await?;
                self.cluster.spawn(&leader)?;
            }
            FaultStep::LeaderBack => match self.leader.take().context("no leader is down")? {
                LeaderOutage::Dead(leader) => self.cluster.spawn(&leader)?,
                LeaderOutage::Stopped(leader) => self.cluster.resume(&leader)?,
            },
            // The transfer fails harmlessly if its target has just returned and is not ready.
            FaultStep::TransferLeadership => {
                return Ok(self.cluster.ashlar_raw(&["admin", "raft", "transfer"]).status.success());
            }
            FaultStep::Flip(_) | FaultStep::Lose(_) => bail!("the step is not an outage"),
        }
        Ok(true)
    }
}
