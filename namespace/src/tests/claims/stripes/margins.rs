//! The margin is true, and background work never lowers it (invariant 15).

use proptest::prelude::*;

use super::world::{StripeWorld, is_readable};
use super::*;
use crate::model::SpreadRule;
use crate::model::margin::Margin;
use crate::planning::availability;
use crate::planning::stripes::StuckReason;

impl StripeWorld {
    /// Returns a world with one host for each entry of `racks`.
    pub(super) fn with_racks(racks: &[u8], stage: &str, replication: u8) -> Self {
        let mut world = Self::new(racks.len() as u8, stage);
        world.replication = replication;
        for (host, rack) in (1..).zip(racks) {
            world.volume(location(host)).candidate.rack = format!("/r{rack}");
        }
        world
    }

    pub(super) fn fill(&mut self, files: usize) -> Vec<BlockId> {
        let blocks = (0..files).map(|file| self.write(&format!("/{file}"), LENGTH)).collect();
        self.settle();
        blocks
    }

    /// Returns the reported and the wanted margin of each block that a file holds.
    pub(super) fn margins(&self) -> BTreeMap<BlockId, (Margin, Margin)> {
        let mut margins = BTreeMap::new();
        for data in self.data() {
            let (coded, blocks) = match data {
                ProtectedData::Block(block, row) => (Margin::LOST, vec![(block, row)]),
                ProtectedData::Stripe(stripe) => {
                    (stripes::margin(&stripe, &self.facts), stripe.live_members().cloned().collect())
                }
            };
            for (block, row) in blocks.into_iter().filter(|(_, row)| row.live > ByteSize::ZERO) {
                let margin = availability::margin(&row, &self.facts).most(coded);
                margins.insert(block, (margin, self.facts.wanted_margin(&row)));
            }
        }
        margins
    }

    fn least_margin(&self) -> Margin {
        self.margins().into_values().map(|(margin, _)| margin).reduce(Margin::least).expect("there are blocks")
    }

    /// Runs background work, and checks that no block ends below both its old and its wanted margin.
    fn keeping_margins<T>(&mut self, work: impl FnOnce(&mut Self) -> T) -> T {
        let before = self.margins();
        let result = work(self);
        for (block, (margin, wanted)) in self.margins() {
            let old = before[&block].0;
            assert!(
                margin.keeps(old, wanted),
                "{block} has {margin:?} instead of {old:?}, and requires {wanted:?} in {self}"
            );
        }
        result
    }

    /// Tries every loss of hosts and of racks that the margin of a stripe allows.
    fn check_margins_are_true(&self) {
        let volumes: Vec<_> = self.facts.members.values().map(|member| &member.candidate).collect();
        let racks: BTreeSet<&str> = volumes.iter().map(|volume| volume.rack.as_str()).collect();
        for stripe in self.stripes() {
            let margin = stripes::margin(&stripe, &self.facts);
            let hosts: Vec<&str> = volumes.iter().map(|volume| volume.host.as_str()).collect();
            for (domains, count) in [(hosts, margin.hosts), (racks.iter().copied().collect(), margin.racks)] {
                for lost in (0..1_u32 << domains.len()).filter(|lost| count > 0 && lost.count_ones() == count as u32) {
                    let is_lost =
                        |name: &str| (0..).zip(&domains).any(|(bit, domain)| *domain == name && lost >> bit & 1 == 1);
                    let is_up = |at: &BlockLocation| {
                        let volume = &self.facts.members[&at.storage].candidate;
                        availability::is_dependable(at, &self.facts) && !is_lost(&volume.host) && !is_lost(&volume.rack)
                    };
                    let all_readable = stripe.live_members().all(|(block, _)| is_readable(&stripe, *block, is_up));
                    assert!(all_readable, "{margin:?} allows {lost:b} of {domains:?} for {stripe:?}");
                }
            }
        }
    }
}

const fn margin(hosts: i8, racks: i8) -> Margin {
    Margin { hosts, racks }
}

#[test]
fn replicas_that_replace_a_stripe_match_its_code() {
    let mut world = StripeWorld::with_racks(&[1; 6], "any:3+3", 2);
    world.fill(3);
    assert_eq!(world.least_margin(), margin(3, 0));
    world.volume(location(1)).liveness = Liveness::Dead;
    world.settle();
    assert_eq!((world.stripes().len(), world.least_margin()), (0, margin(3, 0)));
    world.define("any");
    world.settle();
    assert_eq!(world.least_margin(), margin(1, 0), "without a code the files decide");
}

#[test]
fn retirement_into_fewer_replicas_is_refused() {
    let mut world = StripeWorld::with_racks(&[1; 6], "any:3+3", 1);
    world.fill(12);
    let stripe = world.stripe().id;
    assert!(matches!(world.propose(retire(stripe)), Err(Error::Stripe(StripeError::LowersMargin(_)))));
}

#[test]
fn stripe_that_outages_make_undecodable_is_not_retired() {
    let mut world = StripeWorld::with_racks(&[1; 3], "any:2+1", 1);
    world.fill(12);
    let stripe = world.stripe();
    world.define("any");
    world.facts.hung_volumes.extend(stripe.homes().iter().map(|home| home.storage));
    assert!(matches!(world.propose(retire(stripe.id)), Err(Error::Stripe(StripeError::LowersMargin(_)))));
}

#[test]
fn removal_counts_only_dependable_replicas() {
    let mut world = StripeWorld::with_racks(&[1; 3], "any", 3);
    let block = world.write("/0", LENGTH);
    let fewer = SetAttr { place: at("/0"), change: AttrChange { replication: Some(2), ..AttrChange::default() } };
    world.cluster.run(fewer).expect("lowered");
    let remove = |host| RemoveReplica { block, generation: GenStamp::FIRST, storage: storage(host) };
    world.facts.hung_volumes.insert(storage(1));
    assert_eq!(world.propose(remove(2)), Err(StripeError::LowersMargin(block).into()));
    assert_eq!(world.propose(remove(1)), Ok(Reply::Done));
}

#[test]
fn rebuild_in_a_full_rack_has_no_rack_margin_until_the_host_returns() {
    let mut world = StripeWorld::with_racks(&[1, 1, 1, 2, 2, 3, 3], "any:4+2", 3);
    world.fill(24);
    assert_eq!(world.least_margin(), margin(2, 1));
    world.volume(location(7)).liveness = Liveness::Dead;
    world.settle();
    assert_eq!(world.least_margin(), margin(2, 0));
    assert_eq!(stripes::full_margin(&world.stripe(), &world.facts), margin(2, 1));
    world.volume(location(7)).liveness = Liveness::Alive;
    world.settle();
    assert_eq!(world.least_margin(), margin(2, 1));
}

#[test]
fn policy_spread_limits_the_columns_in_a_rack() {
    for (racks, is_coded) in [([1, 1, 2, 2, 3, 3], false), ([1, 2, 3, 4, 5, 5], true)] {
        let mut world = StripeWorld::with_racks(&racks, "any:4+2", 3);
        world.facts.policy = SpreadRule::Spread;
        world.fill(24);
        assert_eq!((!world.stripes().is_empty(), world.least_margin()), (is_coded, margin(2, 2)));
    }
}

#[test]
fn parity_is_rebuilt_while_a_data_column_is_in_maintenance() {
    let mut world = StripeWorld::with_racks(&[1; 8], "any:2+2", 3);
    world.fill(2);
    let homes = world.stripe().homes();
    world.facts.node_states.insert(homes[0].node, Availability::Maintenance);
    assert_eq!(world.least_margin().hosts, 1);
    world.volume(homes[0]).liveness = Liveness::Dead;
    world.volume(homes[3]).liveness = Liveness::Dead;
    world.settle();
    assert_eq!((world.least_margin().hosts, world.stripe().homes()[0]), (1, homes[0]));
}

#[test]
fn damaged_columns_are_tried_before_a_stripe_counts_as_stuck_for_lost_data() {
    let mut world = StripeWorld::with_racks(&[1; 4], "any:2+1", 2);
    let blocks = world.fill(2);
    for block in blocks {
        world.damage(block, world.row(block).expect("a row").replicas[0]);
    }
    let work = stripes::plan(&world.stripe(), &world.stripe_facts());
    assert_eq!((work.stuck, work.salvage.len()), (Some(StuckReason::LostData), 2));
}

#[derive(Debug, Clone)]
enum MarginStep {
    Write {
        file: u8,
        length: u64,
    },
    Delete {
        file: u8,
    },
    Code,
    Replace,
    Repair {
        rounds: u8,
    },
    /// Plans a round of repair, and carries it out after an event.
    StaleRepair(MarginEvent),
    Event(MarginEvent),
}

#[derive(Debug, Clone)]
enum MarginEvent {
    Set { host: u8, liveness: Liveness },
    ToggleHang { host: u8 },
    Toggle { host: u8, standing: Availability },
    Recover,
    Damage { replica: usize },
    Define { stage: &'static str },
}

const HOSTS: u8 = 7;
const STAGES: [&str; 6] = ["any", "any:auto", "any:2+1", "any:2+2", "any:3+3", "any:4+2"];
const RACKS: [[u8; HOSTS as usize]; 4] = [[1; 7], [1, 1, 1, 2, 2, 3, 3], [1, 1, 1, 1, 2, 2, 2], [1, 2, 3, 4, 5, 6, 6]];

fn event() -> impl Strategy<Value = MarginEvent> {
    let liveness = prop::sample::select(&[Liveness::Dead, Liveness::Dead, Liveness::Suspect, Liveness::Alive][..]);
    let standing = prop::sample::select(&[Availability::Maintenance, Availability::Draining][..]);
    prop_oneof![
        4 => (1..=HOSTS, liveness).prop_map(|(host, liveness)| MarginEvent::Set { host, liveness }),
        1 => (1..=HOSTS).prop_map(|host| MarginEvent::ToggleHang { host }),
        2 => (1..=HOSTS, standing).prop_map(|(host, standing)| MarginEvent::Toggle { host, standing }),
        3 => Just(MarginEvent::Recover),
        1 => any::<usize>().prop_map(|replica| MarginEvent::Damage { replica }),
        1 => prop::sample::select(&STAGES[..]).prop_map(|stage| MarginEvent::Define { stage }),
    ]
}

fn step() -> impl Strategy<Value = MarginStep> {
    prop_oneof![
        8 => (0..16_u8, prop_oneof![Just(LENGTH), 1..3 * LENGTH]).prop_map(|(file, length)| MarginStep::Write { file, length }),
        2 => (0..16_u8).prop_map(|file| MarginStep::Delete { file }),
        3 => Just(MarginStep::Code),
        2 => Just(MarginStep::Replace),
        5 => (1..6_u8).prop_map(|rounds| MarginStep::Repair { rounds }),
        3 => event().prop_map(MarginStep::StaleRepair),
        3 => event().prop_map(MarginStep::Event),
    ]
}

impl StripeWorld {
    fn happen(&mut self, event: &MarginEvent) {
        match *event {
            MarginEvent::Set { host, liveness } => self.volume(location(host)).liveness = liveness,
            MarginEvent::ToggleHang { host } if self.facts.hung_volumes.remove(&storage(host)) => {}
            MarginEvent::ToggleHang { host } => drop(self.facts.hung_volumes.insert(storage(host))),
            MarginEvent::Toggle { host, .. } if self.facts.node_states.remove(&location(host).node).is_some() => {}
            MarginEvent::Toggle { host, standing } => {
                self.facts.node_states.insert(location(host).node, standing);
            }
            MarginEvent::Recover => {
                self.facts.members.values_mut().for_each(|member| member.liveness = Liveness::Alive);
                self.facts.node_states.clear();
                self.facts.hung_volumes.clear();
            }
            MarginEvent::Damage { replica } => {
                let blocks = query::blocks(&self.cluster.state, None, usize::MAX).expect("readable");
                let all: Vec<_> =
                    blocks.iter().flat_map(|(block, row)| row.replicas.iter().map(|at| (*block, *at))).collect();
                if let Some((block, at)) = replica.checked_rem(all.len()).map(|index| all[index]) {
                    self.damage(block, at);
                }
            }
            MarginEvent::Define { stage } => self.define(stage),
        }
    }

    fn play(&mut self, step: &MarginStep) {
        let can_write = self.facts.members.values().any(|member| {
            member.liveness == Liveness::Alive
                && self.facts.node_availability(member.candidate.location.node) == Availability::InService
        });
        match step {
            MarginStep::Write { file, length } if can_write => drop(self.write(&format!("/{file}"), *length)),
            MarginStep::Delete { file } if self.cluster.exists(&format!("/{file}")) => self.delete(&format!("/{file}")),
            MarginStep::Write { .. } | MarginStep::Delete { .. } => {}
            MarginStep::Code => drop(self.keeping_margins(Self::code)),
            MarginStep::Replace => self.keeping_margins(|world| {
                let commit = world.plan_replacement();
                world.replace(commit);
            }),
            MarginStep::Repair { rounds } => (0..*rounds).for_each(|_| _ = self.keeping_margins(Self::repair)),
            MarginStep::StaleRepair(event) => {
                let commands = self.plan_repair();
                self.happen(event);
                self.keeping_margins(|world| commands.into_iter().for_each(|command| drop(world.propose(command))));
            }
            MarginStep::Event(event) => self.happen(event),
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: ProptestConfig::default().cases / 8, ..ProptestConfig::default() })]

    #[test]
    fn background_work_keeps_margins(
        racks in prop::sample::select(&RACKS[..]),
        stage in prop::sample::select(&STAGES[1..]),
        replication in 1..=3_u8,
        is_spread: bool,
        steps in prop::collection::vec(step(), 20..70),
    ) {
        let mut world = StripeWorld::with_racks(&racks, stage, replication);
        world.facts.policy = if is_spread { SpreadRule::Spread } else { SpreadRule::TwoRacks };
        world.fill(8);
        for step in &steps {
            world.play(step);
            world.check_margins_are_true();
        }
        world.happen(&MarginEvent::Recover);
        world.keeping_margins(StripeWorld::settle);
    }
}
