//! Random histories of writes, deletions, snapshots, faults and repairs.

use proptest::prelude::*;

use super::world::{StripeWorld, is_readable};
use super::*;

const HOSTS: u8 = 7;
/// Replicas and all codes of these histories tolerate two losses.
const TOLERATED: usize = 2;

#[derive(Debug, Clone)]
enum StripeHistoryStep {
    Write { file: u8, length: u64 },
    Delete { file: u8 },
    ToggleSnapshot,
    Code,
    Replace,
    Repair,
    Settle,
    Kill { host: u8, is_awaited: bool },
    Revive { host: u8 },
    ToggleDrain { host: u8 },
    Damage { replica: usize },
    Define { stage: &'static str },
}

fn step() -> impl Strategy<Value = StripeHistoryStep> {
    prop_oneof![
        12 => (0..24_u8, prop_oneof![Just(LENGTH), 1..4 * LENGTH]).prop_map(|(file, length)| StripeHistoryStep::Write { file, length }),
        2 => (0..24_u8).prop_map(|file| StripeHistoryStep::Delete { file }),
        1 => Just(StripeHistoryStep::ToggleSnapshot),
        3 => Just(StripeHistoryStep::Code),
        3 => Just(StripeHistoryStep::Replace),
        6 => Just(StripeHistoryStep::Repair),
        2 => Just(StripeHistoryStep::Settle),
        2 => (1..=HOSTS, any::<bool>()).prop_map(|(host, is_awaited)| StripeHistoryStep::Kill { host, is_awaited }),
        2 => (1..=HOSTS).prop_map(|host| StripeHistoryStep::Revive { host }),
        1 => (1..=2_u8).prop_map(|host| StripeHistoryStep::ToggleDrain { host }),
        2 => any::<usize>().prop_map(|replica| StripeHistoryStep::Damage { replica }),
        1 => prop::sample::select(&["any", "any:auto", "any:2+2", "any:3+3", "any:5+2"][..]).prop_map(|stage| StripeHistoryStep::Define { stage }),
    ]
}

impl StripeWorld {
    fn dead_hosts(&self) -> usize {
        self.facts.members.values().filter(|member| member.liveness == Liveness::Dead).count()
    }

    /// Applies a step. `faults` counts those since the last complete repair, and never exceeds what is tolerated.
    fn take(&mut self, step: &StripeHistoryStep, faults: &mut usize) {
        match *step {
            StripeHistoryStep::Write { file, length } => drop(self.write(&format!("/{file}"), length)),
            StripeHistoryStep::Delete { file } if self.cluster.exists(&format!("/{file}")) => {
                self.delete(&format!("/{file}"))
            }
            StripeHistoryStep::ToggleSnapshot => {
                let place = at("/");
                let name = "s".to_owned();
                if self.cluster.run(DeleteSnapshot { place: place.clone(), name: name.clone() }).is_err() {
                    self.cluster.run(CreateSnapshot { place, name, origin: None }).expect("taken");
                }
                self.cluster.collect();
            }
            StripeHistoryStep::Code => drop(self.code()),
            StripeHistoryStep::Replace => {
                let commit = self.plan_replacement();
                self.replace(commit);
            }
            StripeHistoryStep::Repair => drop(self.repair()),
            StripeHistoryStep::Settle => {
                self.awaited.clear();
                self.settle();
                *faults = 0;
            }
            StripeHistoryStep::Kill { host, is_awaited } if *faults < TOLERATED && self.dead_hosts() < TOLERATED => {
                self.volume(location(host)).liveness = Liveness::Dead;
                self.awaited.extend(is_awaited.then_some(host));
                *faults += 1;
            }
            StripeHistoryStep::Revive { host } => {
                self.volume(location(host)).liveness = Liveness::Alive;
                self.awaited.remove(&host);
            }
            StripeHistoryStep::ToggleDrain { host } => {
                if self.facts.node_states.remove(&location(host).node).is_none() {
                    self.facts.node_states.insert(location(host).node, Availability::Draining);
                }
            }
            StripeHistoryStep::Damage { replica } if *faults < TOLERATED => {
                let blocks = query::blocks(&self.cluster.state, None, usize::MAX).expect("readable");
                let all: Vec<_> =
                    blocks.iter().flat_map(|(block, row)| row.replicas.iter().map(|at| (*block, *at))).collect();
                if let Some((block, at)) = replica.checked_rem(all.len()).map(|index| all[index]) {
                    self.damage(block, at);
                    *faults += 1;
                }
            }
            StripeHistoryStep::Define { stage } => self.define(stage),
            StripeHistoryStep::Delete { .. } | StripeHistoryStep::Kill { .. } | StripeHistoryStep::Damage { .. } => {}
        }
    }

    /// Checks that all data can be read, and that each stripe survives the loss of any hosts that its margin claims.
    fn check(&self) {
        invariants::check(&self.cluster.state);
        for data in self.data() {
            let stripe = match data {
                ProtectedData::Block(block, row) => {
                    assert!(row.replicas.iter().any(|at| self.facts.live(at).is_some()), "{block} is lost");
                    continue;
                }
                ProtectedData::Stripe(stripe) => stripe,
            };
            let margin = u32::try_from(self.margin(&stripe)).expect("no member is lost");
            for lost in (0..1_u32 << HOSTS).filter(|lost| lost.count_ones() == margin) {
                let is_up = |at: &BlockLocation| {
                    self.facts.live(at).is_some() && (lost << 1) & (1 << at.storage.as_bytes()[0]) == 0
                };
                assert!(
                    stripe.live_members().all(|(block, _)| is_readable(&stripe, *block, is_up)),
                    "{lost:b} of {stripe:?}"
                );
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: ProptestConfig::default().cases / 8, ..ProptestConfig::default() })]

    #[test]
    fn stripes_tolerate_what_they_claim_and_heal(steps in prop::collection::vec(step(), 30..90)) {
        let mut world = StripeWorld::new(HOSTS, "any:auto");
        let mut faults = 0;
        world.cluster.run(AllowSnapshots { place: at("/"), limit: 8 }).expect("allowed");
        for step in steps.iter().chain([&StripeHistoryStep::Settle]) {
            world.take(step, &mut faults);
            world.check();
        }
        for stripe in world.stripes() {
            prop_assert_eq!(world.margin(&stripe), stripe.code.parity() as i8);
            prop_assert!(stripes::is_settled(&stripe, &world.facts) || stripe.blocks().any(|(_, row)| !row.leaving.is_empty()));
        }
    }
}
