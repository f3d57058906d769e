//! The schedule of faults.

use std::collections::BTreeMap;
use std::time::Duration;

use super::ThrasherRng;

/// The number of datanodes. With two of them down, every write can still place three replicas.
pub const DATANODES: usize = 5;
/// The maximum number of datanodes that are down at a time (invariant 5).
const MAX_DOWN: usize = 2;
/// The time for which a node still counts as down after its return, so that it can rejoin.
const REJOIN_TIME: Duration = Duration::from_secs(4);
/// The range of the interval between faults, in milliseconds.
const FAULT_INTERVAL_MS: (u64, u64) = (300, 2000);
/// The range of a datanode's downtime in milliseconds. It may return before the outage is detected, or after its blocks
/// were repaired.
const DATANODE_DOWNTIME_MS: (u64, u64) = (300, 12_000);
/// The range of the leader's downtime in milliseconds. It may return within its lease, or after an election.
const LEADER_DOWNTIME_MS: (u64, u64) = (300, 6_000);

/// A fault or its reversal. Datanodes are numbered from 0, and the leader is determined when the step runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FaultStep {
    /// Kills a datanode with SIGKILL.
    Kill(usize),
    Start(usize),
    /// Suspends a datanode with SIGSTOP.
    Pause(usize),
    Resume(usize),
    /// Stops a datanode with SIGTERM and starts it again.
    Restart(usize),
    KillLeader,
    PauseLeader,
    RestartLeader,
    /// Restarts the killed leader, or resumes the suspended one.
    LeaderBack,
    TransferLeadership,
    /// Flips a bit in the replica that this seed selects.
    Flip(u64),
    /// Deletes the replica that this seed selects.
    Lose(u64),
}

impl FaultStep {
    /// Returns the number that selects a replica, if the step damages one.
    pub const fn damage_seed(self) -> Option<u64> {
        match self {
            Self::Flip(seed) | Self::Lose(seed) => Some(seed),
            _ => None,
        }
    }

    pub const fn name(self) -> &'static str {
        match self {
            Self::Kill(_) => "kill",
            Self::Start(_) => "start",
            Self::Pause(_) => "pause",
            Self::Resume(_) => "resume",
            Self::Restart(_) => "restart",
            Self::KillLeader => "kill leader",
            Self::PauseLeader => "pause leader",
            Self::RestartLeader => "restart leader",
            Self::LeaderBack => "leader back",
            Self::TransferLeadership => "hand over",
            Self::Flip(_) => "flip",
            Self::Lose(_) => "lose",
        }
    }
}

/// Returns the steps of a run with their start times, sorted by time. Every outage ends within `duration`.
///
/// A slow step must delay the following ones, because invariant 5 depends on their order.
pub fn plan(seed: u64, duration: Duration) -> Vec<(Duration, FaultStep)> {
    let mut rng = ThrasherRng::new(seed);
    let mut steps: Vec<(Duration, FaultStep)> = Vec::new();
    let mut outages: BTreeMap<usize, Duration> = BTreeMap::new();
    let mut leader_ready_at = Duration::ZERO;
    let mut now = Duration::ZERO;
    loop {
        now += millis(&mut rng, FAULT_INTERVAL_MS);
        if now >= duration {
            break;
        }
        outages.retain(|_, ready_at| *ready_at > now);
        let live_nodes: Vec<usize> = (0..DATANODES).filter(|node| !outages.contains_key(node)).collect();
        let node = if outages.len() < MAX_DOWN { rng.pick(&live_nodes).copied() } else { None };
        let is_leader_up = leader_ready_at <= now;
        match (rng.roll(12), node) {
            (choice @ 0..=5, Some(node)) => {
                let end = (now + millis(&mut rng, DATANODE_DOWNTIME_MS)).min(duration);
                let faults = match choice {
                    0..=1 => [(now, FaultStep::Kill(node)), (end, FaultStep::Start(node))].to_vec(),
                    2..=4 => [(now, FaultStep::Pause(node)), (end, FaultStep::Resume(node))].to_vec(),
                    _ => [(now, FaultStep::Restart(node))].to_vec(),
                };
                let last_step_at = faults.last().expect("a fault has at least one step").0;
                steps.extend(faults);
                outages.insert(node, last_step_at + REJOIN_TIME);
            }
            (6, _) if is_leader_up => steps.push((now, FaultStep::TransferLeadership)),
            (choice @ 7..=8, _) if is_leader_up => {
                let end = (now + millis(&mut rng, LEADER_DOWNTIME_MS)).min(duration);
                let fault = if choice == 7 { FaultStep::KillLeader } else { FaultStep::PauseLeader };
                steps.extend([(now, fault), (end, FaultStep::LeaderBack)]);
                leader_ready_at = end + REJOIN_TIME;
            }
            (9, _) if is_leader_up => {
                steps.push((now, FaultStep::RestartLeader));
                leader_ready_at = now + REJOIN_TIME;
            }
            (10, _) => steps.push((now, FaultStep::Flip(rng.next()))),
            (11, _) => steps.push((now, FaultStep::Lose(rng.next()))),
            _ => {}
        }
    }
    steps.sort_by_key(|(time, _)| *time);
    steps
}

fn millis(rng: &mut ThrasherRng, (min, max): (u64, u64)) -> Duration {
    Duration::from_millis(rng.between(min, max))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const RUN_TIME: Duration = Duration::from_secs(180);

    /// The seed determines the plan (invariant 4).
    #[test]
    fn plan_is_deterministic() {
        assert_eq!(plan(7, RUN_TIME), plan(7, RUN_TIME));
        assert_ne!(plan(7, RUN_TIME), plan(8, RUN_TIME));
    }

    /// At most two datanodes and one namenode are down at a time (invariant 5).
    #[test]
    fn outages_are_bounded_and_all_end() {
        for seed in 0..200 {
            let mut down_nodes = BTreeSet::new();
            let mut paused_nodes = BTreeSet::new();
            let mut is_leader_down = false;
            let mut previous_time = Duration::ZERO;
            for (time, step) in plan(seed, RUN_TIME) {
                assert!(previous_time <= time && time <= RUN_TIME, "seed {seed}");
                previous_time = time;
                match step {
                    FaultStep::Kill(node) => assert!(down_nodes.insert(node), "seed {seed}: {node} is already down"),
                    FaultStep::Pause(node) => {
                        assert!(
                            down_nodes.insert(node) && paused_nodes.insert(node),
                            "seed {seed}: {node} is already down"
                        )
                    }
                    FaultStep::Start(node) => {
                        assert!(down_nodes.remove(&node) && !paused_nodes.contains(&node), "seed {seed}")
                    }
                    FaultStep::Resume(node) => {
                        assert!(down_nodes.remove(&node) && paused_nodes.remove(&node), "seed {seed}")
                    }
                    FaultStep::Restart(node) => {
                        assert!(!down_nodes.contains(&node) && down_nodes.len() < MAX_DOWN, "seed {seed}")
                    }
                    FaultStep::KillLeader | FaultStep::PauseLeader => {
                        assert!(!std::mem::replace(&mut is_leader_down, true))
                    }
                    FaultStep::LeaderBack => assert!(std::mem::replace(&mut is_leader_down, false)),
                    FaultStep::RestartLeader | FaultStep::TransferLeadership => assert!(!is_leader_down, "seed {seed}"),
                    FaultStep::Flip(_) | FaultStep::Lose(_) => {}
                }
                assert!(down_nodes.len() <= MAX_DOWN, "seed {seed}: {down_nodes:?}");
            }
            assert!(down_nodes.is_empty() && !is_leader_down, "seed {seed}");
        }
    }

    #[test]
    fn plan_covers_fault_kinds_within_three_minutes() {
        for seed in 0..50 {
            let kinds: BTreeSet<&str> = plan(seed, RUN_TIME).iter().map(|(_, step)| step.name()).collect();
            assert!(kinds.len() >= 11, "seed {seed}: {kinds:?}");
        }
    }
}
