//! Stripes: their commands, and the plans that keep them complete.

mod histories;
mod margins;
mod replacement;
mod restores;
mod space;
mod world;

use std::collections::{BTreeMap, BTreeSet};

use types::storage_class::Medium;
use types::{StripeId, Timestamp};

use super::*;
use crate::command::{
    AllowSnapshots, AttrChange, CommitStripes, CreateSnapshot, DeleteSnapshot, MoveColumn, RemoveReplica,
    ReportBadReplica, SetAttr, TrimStripe,
};
use crate::model::stripe::{ProtectedData, Stripe, StripeRow};
use crate::model::{BlockLocation, StripeError};
use crate::planning::balance;
use crate::planning::repair::drain::DrainCounts;
use crate::planning::repair::{Availability, Liveness};
use crate::planning::stripes::{self, RetirementReason};
use world::StripeWorld;

const LENGTH: u64 = 8192;

/// Returns a world in which `files` files `/0`, `/1` and so on are written, but not coded.
fn written(hosts: u8, stage: &str, files: usize) -> (StripeWorld, Vec<BlockId>) {
    let mut world = StripeWorld::new(hosts, stage);
    let blocks = (0..files).map(|file| world.write(&format!("/{file}"), LENGTH)).collect();
    (world, blocks)
}

fn coded(hosts: u8, stage: &str, files: usize) -> (StripeWorld, Vec<BlockId>) {
    let (mut world, blocks) = written(hosts, stage, files);
    world.settle();
    assert!(!world.stripes().is_empty());
    (world, blocks)
}

fn retire(stripe: StripeId) -> CommitStripes {
    CommitStripes { add: Vec::new(), retire: vec![stripe] }
}

impl StripeWorld {
    fn stripe(&self) -> Stripe {
        self.stripes().remove(0)
    }

    fn margin(&self, stripe: &Stripe) -> i8 {
        stripes::margin(stripe, &self.facts).hosts
    }

    fn codes(&self) -> BTreeSet<String> {
        self.stripes().iter().map(|stripe| stripe.code.to_string()).collect()
    }

    fn is_complete(&self) -> bool {
        self.stripes().iter().all(|stripe| stripes::is_settled(stripe, &self.facts))
    }

    fn retirement(&self) -> Option<RetirementReason> {
        stripes::plan(&self.stripe(), &self.stripe_facts()).retirement.map(|(reason, _)| reason)
    }

    fn damage(&mut self, block: BlockId, at: BlockLocation) {
        self.cluster.run(ReportBadReplica { block, generation: GenStamp::FIRST, storage: at.storage }).expect("marked");
    }
}

#[test]
fn commit_keeps_all_replicas_and_trim_keeps_the_homes() {
    let (mut world, blocks) = written(4, "any:2+2", 2);
    world.code();
    invariants::check(&world.cluster.state);
    assert!(
        blocks.iter().all(|block| world.row(*block).is_some_and(|row| row.replicas.len() == 3 && row.copies() == 1))
    );
    world.settle();
    assert!(world.is_complete());
    let opened = query::open(&world.cluster.state, AccessContext::SYSTEM, &at("/0"), 0, LENGTH).expect("a file");
    let query::OpenedContent::Blocks { blocks, .. } = opened.content else { panic!("expected blocks") };
    assert_eq!(blocks[0].decoders, world.stripe().homes()[2..]);
}

#[test]
fn commit_is_refused_if_a_member_has_changed() {
    let refusal = |change: &dyn Fn(&mut StripeWorld, &StripeRow)| {
        let (mut world, _) = written(4, "any:2+2", 2);
        let add = world.encode();
        change(&mut world, &add[0].1);
        let refusal = world.commit(CommitStripes { add, retire: Vec::new() }).expect_err("the command must fail");
        invariants::check(&world.cluster.state);
        refusal
    };
    assert!(matches!(refusal(&|world, _| world.delete("/0")), Error::NoSuchBlock { .. }));
    let damaged = refusal(&|world, row| world.damage(row.members[1][0], row.homes[1]));
    assert!(matches!(damaged, Error::Stripe(StripeError::NotAtHome(_))));
    assert!(matches!(refusal(&|world, _| assert!(world.code())), Error::Stripe(StripeError::InStripe(_))));
    let more_replicas =
        SetAttr { place: at("/0"), change: AttrChange { replication: Some(4), ..AttrChange::default() } };
    let raised = refusal(&|world, _| drop(world.cluster.run(more_replicas.clone()).expect("raised")));
    assert!(matches!(raised, Error::Stripe(StripeError::Unprotected(_))));
}

#[test]
fn malformed_stripes_are_refused() {
    let changes: [fn(&mut StripeRow); 7] = [
        |row| row.matrix = 2,
        |row| row.homes[3] = row.homes[0],
        |row| row.column_length = ByteSize::new(4096),
        |row| row.column_length = ByteSize::new(LENGTH + 1),
        |row| row.column_length = ByteSize::new(u64::MAX),
        |row| row.checksums.clear(),
        |row| row.members[0].clear(),
    ];
    for change in changes {
        let (mut world, _) = written(4, "any:2+2", 2);
        let (stripe, mut row) = world.encode().remove(0);
        change(&mut row);
        let commit = CommitStripes { add: vec![(stripe, row)], retire: Vec::new() };
        assert_eq!(world.commit(commit), Err(StripeError::Malformed(stripe).into()));
    }
}

#[test]
fn good_replica_is_removed_only_from_a_complete_stripe() {
    let (mut world, blocks) = written(5, "any:2+2", 2);
    world.code();
    // The first round stores the descriptions.
    world.repair();
    let stripe = world.stripe();
    let remove = RemoveReplica {
        block: blocks[0],
        generation: GenStamp::FIRST,
        storage: world.row(blocks[0]).expect("a row").replicas[0].storage,
    };
    assert_eq!(world.cluster.run(remove), Err(StripeError::InStripe(blocks[0]).into()));

    let trim = TrimStripe { stripe: stripe.id, homes: stripe.homes(), blocks };
    let parity = stripe.id.parity_block(1);
    let from = stripe.homes()[3];
    world.damage(parity, from);
    assert_eq!(world.cluster.run(trim.clone()), Err(StripeError::NotAtHome(parity).into()));
    let to = (1..=5).map(location).find(|at| !stripe.homes().contains(at)).expect("a spare host");
    world.cluster.run(MoveColumn { stripe: stripe.id, from, to }).expect("moved");
    assert_eq!(world.cluster.run(trim), Err(StripeError::HomesChanged(stripe.id).into()));
    let crowd = MoveColumn { stripe: stripe.id, from: to, to: stripe.homes()[0] };
    assert_eq!(world.cluster.run(crowd), Err(StripeError::Malformed(stripe.id).into()));
}

#[test]
fn deleted_member_stays_until_the_others_have_replicas() {
    let (mut world, blocks) = coded(4, "any:2+2", 2);
    let stripe = world.stripe().id;
    world.delete("/0");
    invariants::check(&world.cluster.state);
    assert!(world.row(blocks[0]).is_some_and(|row| row.dead_at.is_some() && row.is_readable()));
    assert_eq!(world.cluster.run(retire(stripe)), Err(StripeError::Unprotected(blocks[1]).into()));
    world.settle();
    assert!(matches!(&world.data()[..], [ProtectedData::Block(_, row)] if row.replicas.len() == 3));
}

#[test]
fn retirement_keeps_the_grace_period_of_dead_members() {
    let (mut world, blocks) = coded(4, "any:2+2", 2);
    let stripe = world.stripe();
    for path in ["/0", "/1"] {
        world.cluster.run(delete(path)).expect("deleted");
    }
    while world.cluster.run(GcStep { limit: 9, grace_nanos: 1 << 40 }) != Ok(Reply::Step { more: false }) {}
    world.cluster.run(retire(stripe.id)).expect("the stripe has no live member");
    assert_eq!(world.row(blocks[0]), None);
    for (block, row) in stripe.blocks() {
        let removals = query::removals(&world.cluster.state, row.replicas[0].storage, None, 9).expect("readable");
        assert!(matches!(removals[..], [removal] if removal.block == *block && removal.due.nanos() > 1 << 40));
    }
}

#[test]
fn snapshot_keeps_a_member_alive() {
    let (mut world, blocks) = coded(4, "any:2+2", 2);
    world.cluster.run(AllowSnapshots { place: at("/"), limit: 1 }).expect("allowed");
    world.cluster.run(CreateSnapshot { place: at("/"), name: "s".to_owned(), origin: None }).expect("taken");
    world.delete("/0");
    world.settle();
    assert_eq!(world.stripe().live_members().count(), 2);
    world.cluster.run(DeleteSnapshot { place: at("/"), name: "s".to_owned() }).expect("deleted");
    world.cluster.collect();
    invariants::check(&world.cluster.state);
    assert!(world.row(blocks[0]).is_some_and(|row| row.dead_at.is_some()));
}

#[test]
fn little_dead_data_stays_until_it_is_old_or_reclaimed() {
    let (mut world, _) = coded(7, "any:5+2", 5);
    world.delete("/0");
    assert_eq!(world.retirement(), None);
    world.limits.reclaimed = Some(Timestamp::from_nanos(world.cluster.clock));
    assert_eq!(world.retirement(), Some(RetirementReason::DeadData));
    world.limits.reclaimed = None;
    world.cluster.clock += world.limits.dead_age.as_nanos() as u64;
    assert_eq!(world.retirement(), Some(RetirementReason::DeadData));
}

#[test]
fn damaged_block_is_rebuilt_without_a_spare_host() {
    for column in [0, 3] {
        let (mut world, _) = coded(4, "any:2+2", 2);
        let before = world.stripe();
        world.damage(before.columns[column].blocks[0].0, before.columns[column].home);
        assert_eq!(world.margin(&world.stripe()), 1);
        world.settle();
        assert_eq!(world.stripe(), before);
    }
}

#[test]
fn rebuild_is_delayed_only_with_a_margin_of_two() {
    let (mut world, _) = coded(8, "any:3+3", 3);
    let homes = world.stripe().homes();
    let mut lose = |home: BlockLocation| {
        world.volume(home).liveness = Liveness::Dead;
        world.awaited.insert(home.storage.as_bytes()[0]);
        world.repair()
    };
    assert_eq!([lose(homes[0]), lose(homes[4])], [false, true]);
    world.settle();
    assert!(world.margin(&world.stripe()) >= 2);
    world.awaited.clear();
    world.settle();
    assert!(world.is_complete());
}

#[test]
fn drain_names_the_silent_datanodes_of_an_incomplete_stripe() {
    let mut world = StripeWorld::with_racks(&[1; 5], "any:2+1", 2);
    world.fill(2);
    let [first, second, parity] = world.stripe().homes()[..] else { panic!("three columns") };
    [first, second].into_iter().for_each(|home| world.volume(home).liveness = Liveness::Dead);
    world.facts.node_states.insert(parity.node, Availability::Draining);
    world.settle();
    let stripe = world.stripe();
    let work = stripes::plan(&stripe, &world.stripe_facts());
    let block = stripe.columns[2].blocks[0].0;
    let explanation = stripes::explain(&stripe, &work, block, &world.facts, parity.node).expect("it holds the drain");
    assert!(!explanation.lacks_room);
    assert_eq!(explanation.dead_nodes, [first.node.min(second.node), first.node.max(second.node)]);
}

#[test]
fn stripes_narrow_when_hosts_leave_and_widen_when_they_return() {
    let (mut world, _) = coded(9, "any:6+2", 60);
    assert_eq!(world.codes(), ["6+2".to_owned()].into());
    world.facts.node_states = (6..=9).map(|host| (location(host).node, Availability::Draining)).collect();
    let held = |world: &StripeWorld| {
        let mut counts = DrainCounts::default();
        for stripe in world.stripes() {
            stripes::count_nodes(&mut counts, &stripe, &stripes::plan(&stripe, &world.stripe_facts()), &world.facts);
        }
        counts.tallies.values().fold((0, 0), |(waiting, left), tally| (waiting + tally.waiting, left + tally.left()))
    };
    assert!(matches!(held(&world), (waiting @ 1.., left) if left == waiting));
    world.settle();
    assert_eq!((world.codes(), held(&world)), (["3+2".to_owned()].into(), (0, 0)));
    world.facts.node_states.clear();
    world.settle();
    assert_eq!(world.codes(), ["6+2".to_owned()].into());
}

#[test]
fn stripes_follow_their_class() {
    let (mut world, blocks) = coded(6, "any:2+2", 12);
    world.define("any:3+3");
    world.settle();
    assert_eq!(world.codes(), ["3+3".to_owned()].into());
    (7..=12).for_each(|host| world.add_host(host, Medium::Archive));
    let ids = |world: &StripeWorld| world.stripes().iter().map(|stripe| stripe.id).collect::<Vec<_>>();
    let before = ids(&world);
    world.define("archive:3+3");
    world.settle();
    assert!(before.iter().all(|id| ids(&world).contains(id)), "columns move without new parity");
    let is_on = |world: &StripeWorld, medium, count| {
        let is_placed = |row: crate::model::BlockRow| {
            world.facts.misplaced(&row, Some(medium)).count() == 0 && row.replicas.len() == row.copies()
        };
        blocks.iter().all(|block| world.row(*block).is_some_and(is_placed)) && world.codes().len() == count
    };
    assert!(is_on(&world, Medium::Archive, 1));
    world.define("hdd");
    world.settle();
    assert!(is_on(&world, Medium::Hdd, 0));
}

#[test]
fn stopping_more_hosts_than_the_margin_makes_blocks_unreadable() {
    let (mut world, _) = coded(5, "any:2+2", 2);
    let stripe = world.stripe();
    let nodes: Vec<_> = stripe.homes().iter().map(|home| home.node).collect();
    let unreadable = |world: &StripeWorld, stopping: &[_]| {
        stripes::unreadable_after_stop(&stripe, &world.facts, &stopping.iter().copied().collect())
    };
    assert_eq!([&nodes[..2], &nodes[..3], &nodes[1..]].map(|stopping| unreadable(&world, stopping)), [0, 2, 1]);
    world.facts.node_states = nodes[2..].iter().map(|node| (*node, Availability::Maintenance)).collect();
    assert!(stripes::is_exposed(&stripe, &world.facts));
    assert_eq!(unreadable(&world, &nodes[..1]), 1);
    assert_eq!(stripes::lost_without(&stripe, &world.facts, nodes[0]), 0);
    stripe.homes()[2..].iter().for_each(|home| world.volume(*home).liveness = Liveness::Dead);
    assert_eq!(stripes::lost_without(&stripe, &world.facts, nodes[0]), 1);
}

#[test]
fn balance_moves_whole_columns_within_a_medium() {
    let (mut world, _) = written(4, "any:2+2", 0);
    for file in 0..20 {
        world.write(&format!("/{file}"), LENGTH);
        world.settle();
    }
    world.add_host(5, Medium::Hdd);
    world.add_host(6, Medium::Ssd);
    world.facts.members.values_mut().for_each(|member| member.candidate.capacity = ByteSize::new(40 * LENGTH));
    let stripes = world.stripes();
    let mut used = BTreeMap::new();
    stripes.iter().flat_map(Stripe::blocks).for_each(|(_, row)| balance::add_block_usage(row, &mut used));
    let mut plan = balance::BalancePlanner::new(&world.facts, &used, 30);
    for stripe in &stripes {
        let Some(step) = plan.consider_stripe(stripe, &world.facts) else { continue };
        assert!(step.target == location(5) && balance::is_sound_column(&step, stripe, &world.facts));
        world.cluster.run(MoveColumn { stripe: stripe.id, from: step.source, to: step.target }).expect("moved");
    }
    world.settle();
    let moved = world.stripes().iter().filter(|stripe| stripe.homes().contains(&location(5))).count();
    assert!(moved >= 4 && world.is_complete(), "{moved} columns were moved");
}
