//! A restore adopts the stripes that were made after its backup.

use proptest::prelude::*;

use super::world::StripeWorld;
use super::*;
use crate::command::{AddReplica, AdoptStripe, FileLayout, ForgetReplica, SetPolicy};
use crate::model::description::StripeDescription;
use crate::model::{MemoryView, Policy};
use crate::restore;

/// The content of the disks: the replicas, and the descriptions beside the parity.
struct Disks {
    replicas: BTreeMap<BlockId, (GenStamp, Vec<BlockLocation>)>,
    descriptions: Vec<StripeDescription>,
}

impl StripeWorld {
    fn disks(&self) -> Disks {
        let blocks = query::blocks(&self.cluster.state, None, usize::MAX).expect("readable");
        let is_described = |stripe: &&Stripe| stripe.undescribed().count() < stripe.code.parity();
        Disks {
            replicas: blocks.into_iter().map(|(block, row)| (block, (row.generation, row.replicas))).collect(),
            descriptions: self.stripes().iter().filter(is_described).map(StripeDescription::from).collect(),
        }
    }

    /// Restores a backup, and reconciles it with the disks as the leader does.
    fn restore(&mut self, backup: &MemoryView, disks: &Disks) {
        self.cluster.state = backup.clone();
        self.cluster.clock += 1 << 58;
        let writes = restore::writes(backup, CLUSTER, Timestamp::from_nanos(self.cluster.clock));
        self.cluster.state.store(writes.expect("the cluster id matches"));
        for description in &disks.descriptions {
            let outcome = self.cluster.run(AdoptStripe { description: description.clone() });
            assert!(matches!(outcome, Ok(_) | Err(Error::Stripe(StripeError::Obsolete(_)))), "{outcome:?}");
        }
        for (block, row) in query::blocks(&self.cluster.state, None, usize::MAX).expect("readable") {
            let generation = row.generation;
            let stored = disks.replicas.get(&block).filter(|(found, _)| *found == generation);
            let stored = stored.map_or(&[][..], |(_, locations)| locations);
            for location in stored {
                self.cluster.run(AddReplica { block, generation, location: *location }).expect("adopted");
            }
            for location in row.replicas.iter().filter(|location| !stored.contains(location)) {
                self.cluster.run(ForgetReplica { block, generation, storage: location.storage }).expect("forgotten");
            }
        }
        let leave = SetPolicy { policy: Policy::SafeMode, value: None, by: None };
        self.cluster.run(leave).expect("safe mode ends");
        self.session = self.cluster.open_session();
        invariants::check(&self.cluster.state);
    }

    fn hosts_margins(&self, blocks: &[BlockId]) -> Vec<i8> {
        let margins = self.margins();
        blocks.iter().map(|block| margins[block].0.hosts).collect()
    }
}

#[test]
fn newer_members_are_adopted_as_dead() {
    let mut world = StripeWorld::new(6, "any:4+2");
    let old = [world.write("/old", LENGTH), world.write("/older", LENGTH)];
    let backup = world.cluster.state.clone();
    world.fill(10);
    let disks = world.disks();
    world.restore(&backup, &disks);
    assert_eq!(world.hosts_margins(&old), [2, 2]);
    assert!(world.stripe().members().any(|(_, row)| row.dead_at.is_some()));
    world.settle();
    assert_eq!((world.hosts_margins(&old), world.data().len()), (vec![2, 2], 2), "only the old blocks remain");
}

#[test]
fn stripe_is_adopted_although_the_clocks_were_ahead_when_it_was_made() {
    let mut world = StripeWorld::new(6, "any:4+2");
    let old = [world.write("/old", LENGTH), world.write("/older", LENGTH)];
    let backup = world.cluster.state.clone();
    world.fill(10);
    let mut disks = world.disks();
    // More than a century, in microseconds.
    let ahead = GenStamp::new(1 << 52);
    let columns = disks.descriptions.iter_mut().flat_map(|description| &mut description.columns);
    for newer in columns.flat_map(|column| &mut column.blocks).filter(|described| !old.contains(&described.block)) {
        newer.generation = ahead;
        disks.replicas.get_mut(&newer.block).expect("it is on the disks").0 = ahead;
    }
    world.restore(&backup, &disks);
    assert_eq!(world.hosts_margins(&old), [2, 2]);
    world.settle();
    assert_eq!((world.hosts_margins(&old), world.data().len()), (vec![2, 2], 2), "only the old blocks remain");
}

#[test]
fn stripe_from_after_the_restore_is_not_adopted() {
    let mut world = StripeWorld::new(4, "any:2+2");
    let backup = world.cluster.state.clone();
    world.restore(&backup, &world.disks());
    world.write("/0", LENGTH);
    world.write("/1", LENGTH);
    let uncoded = world.cluster.state.clone();
    world.settle();
    let description = world.disks().descriptions.remove(0);
    // As after its retirement, the state has allocated its id, and has no row for it.
    world.cluster.state = uncoded;
    (0..10).for_each(|number| drop(world.cluster.run(mkdir(&format!("/directory{number}"))).expect("created")));
    let refusal = Err(StripeError::Malformed(description.id).into());
    assert_eq!(world.cluster.run(AdoptStripe { description }), refusal);
}

#[test]
fn block_that_was_open_in_the_backup_is_committed() {
    let mut world = StripeWorld::new(4, "any:2+2");
    let other = world.write("/other", LENGTH);
    let layout = FileLayout { block_size: ByteSize::mib(1), ..LAYOUT };
    let create = Create { destination: Some(to("/open")), ownership: OWNER, layout, targets: locations(&[1, 2, 3]) };
    let Ok(Reply::Created { attributes, block: Some(open) }) = world.cluster.run_in(world.session, create) else {
        panic!("expected a file")
    };
    let inode = attributes.inode;
    let backup = world.cluster.state.clone();
    let last = block_done(open.block, LENGTH, &[1, 2, 3]);
    world.cluster.run_in(world.session, complete(inode, Some(last), None)).expect("closed");
    world.settle();
    let disks = world.disks();
    world.restore(&backup, &disks);
    let file = world.cluster.stat("/open");
    assert_eq!((file.writing, file.length.get()), (false, LENGTH));
    assert_eq!(world.hosts_margins(&[other, open.block]), [2, 2]);
}

#[test]
fn member_of_another_generation_is_not_trusted() {
    let mut world = StripeWorld::new(4, "any:2+2");
    let blocks = [world.write("/0", LENGTH), world.write("/1", LENGTH)];
    let backup = world.cluster.state.clone();
    world.settle();
    let mut disks = world.disks();
    let member = &mut disks.descriptions[0].columns[0].blocks[0];
    member.generation = GenStamp::new(2);
    let foreign = member.block;
    world.restore(&backup, &disks);
    assert_eq!(world.row(foreign).expect("the block is kept").stripe, None);
    assert_eq!(world.margin(&world.stripe()), 1, "one column is lost");
    world.settle();
    assert_eq!(world.hosts_margins(&blocks), [2, 2]);
}

#[test]
fn malformed_descriptions_are_refused() {
    let mut world = StripeWorld::new(4, "any:2+2");
    world.write("/0", LENGTH);
    world.write("/1", LENGTH);
    let backup = world.cluster.state.clone();
    world.settle();
    let good = world.disks().descriptions.remove(0);
    world.restore(&backup, &Disks { descriptions: Vec::new(), ..world.disks() });
    let changes: [fn(&mut StripeDescription); 9] = [
        |description| description.matrix = 2,
        |description| description.checksums = vec![0; 9],
        |description| description.column_length = ByteSize::new(u64::MAX),
        |description| description.columns[0].blocks[0].length = ByteSize::new(u64::MAX),
        |description| description.columns[0].blocks.clear(),
        |description| description.columns[1].blocks = description.columns[0].blocks.clone(),
        |description| description.columns[1].home = description.columns[0].home,
        |description| description.columns.swap(2, 3),
        |description| description.columns[2].blocks[0].generation = GenStamp::new(u64::MAX),
    ];
    for change in changes {
        let mut description = good.clone();
        change(&mut description);
        assert_eq!(world.cluster.run(AdoptStripe { description }), Err(StripeError::Malformed(good.id).into()));
    }
}

#[test]
fn replicas_stay_until_the_parity_is_described() {
    let (mut world, blocks) = written(4, "any:2+2", 2);
    world.code();
    let stripe = world.stripe();
    let trim = TrimStripe { stripe: stripe.id, homes: stripe.homes(), blocks };
    assert_eq!(world.cluster.run(trim), Err(StripeError::Undescribed(stripe.id.parity_block(0)).into()));
}

#[test]
fn two_restores_of_one_backup_use_different_ids() {
    let mut world = StripeWorld::new(4, "any");
    let backup = world.cluster.state.clone();
    let mut first_block = || {
        world.restore(&backup, &world.disks());
        let block = world.write("/new", LENGTH);
        (block, world.row(block).expect("a row").generation)
    };
    let first = first_block();
    let second = first_block();
    assert!(first.0 < second.0 && first.1 < second.1, "{first:?} {second:?}");
}

#[derive(Debug, Clone)]
enum RestoreStep {
    Write,
    Delete(usize),
    Code,
    Replace,
    Repair,
    Backup,
    Define(&'static str),
}

fn step() -> impl Strategy<Value = RestoreStep> {
    prop_oneof![
        8 => Just(RestoreStep::Write),
        3 => any::<usize>().prop_map(RestoreStep::Delete),
        3 => Just(RestoreStep::Code),
        3 => Just(RestoreStep::Replace),
        8 => Just(RestoreStep::Repair),
        2 => Just(RestoreStep::Backup),
        1 => prop::sample::select(&["any", "any:2+2", "any:4+2", "any:3+3"][..]).prop_map(RestoreStep::Define),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: ProptestConfig::default().cases / 8, ..ProptestConfig::default() })]

    /// Unchanged files survive two losses after the restore of any backup, as they did before.
    #[test]
    fn restore_keeps_the_margin_of_unchanged_files(steps in prop::collection::vec(step(), 30..120)) {
        let mut world = StripeWorld::new(7, "any:4+2");
        let mut files: Vec<(String, BlockId)> = Vec::new();
        let mut backups = Vec::new();
        for (number, step) in steps.iter().enumerate() {
            match *step {
                RestoreStep::Write => files.push((format!("/{number}"), world.write(&format!("/{number}"), LENGTH))),
                RestoreStep::Delete(index) if !files.is_empty() => world.delete(&files.swap_remove(index % files.len()).0),
                RestoreStep::Delete(_) => {}
                RestoreStep::Code => drop(world.code()),
                RestoreStep::Replace => {
                    let commit = world.plan_replacement();
                    world.replace(commit);
                    // The replaced stripes stay on disk for longer than the descriptions take.
                    world.repair();
                }
                RestoreStep::Repair => drop(world.repair()),
                RestoreStep::Backup => backups.push((world.cluster.state.clone(), files.clone())),
                RestoreStep::Define(stage) => world.define(stage),
            }
        }
        let disks = world.disks();
        for (backup, saved) in backups.iter().rev().take(4) {
            world.restore(backup, &disks);
            let unchanged: Vec<BlockId> = saved.iter().filter(|file| files.contains(file)).map(|(_, block)| *block).collect();
            prop_assert!(world.hosts_margins(&unchanged).iter().all(|margin| *margin >= 2), "{:?}", world.margins());
            world.settle();
            prop_assert!(world.hosts_margins(&unchanged).iter().all(|margin| *margin >= 2), "{:?}", world.margins());
        }
    }
}
