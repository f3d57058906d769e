//! The space of coded data: retirements on full volumes, and coded files in the trash.

use proptest::prelude::*;

use super::*;
use crate::command::Trash;
use crate::planning::stripes::StuckReason;

impl StripeWorld {
    fn set_reserves(&mut self, bytes: u64) {
        self.facts.reserves = self.facts.members.keys().map(|storage| (*storage, bytes)).collect();
    }

    /// Leaves only the work reserves, and requests the space of all dead blocks.
    fn reclaim_on_full_volumes(&mut self) {
        self.facts.members.values_mut().for_each(|member| member.candidate.free = ByteSize::ZERO);
        self.limits.reclaimed = Some(Timestamp::from_nanos(self.cluster.clock));
    }

    /// Carries out one round of repair, whose copies use up the reserves. Returns whether anything changed.
    fn repair_from_reserves(&mut self) -> bool {
        for command in self.plan_repair() {
            if let Command::AddReplica(copy) = command {
                let length = self.row(copy.block).expect("a row").length.get();
                *self.facts.reserves.get_mut(&copy.location.storage).expect("a reserve") -= length;
            }
        }
        self.repair()
    }

    /// Deletes the files of a column. `blocks` has the block of each file.
    fn delete_column(&mut self, stripe: &Stripe, column: usize, blocks: &[BlockId]) {
        for (member, _) in &stripe.data()[column].blocks {
            let file = blocks.iter().position(|block| block == member).expect("the block of a file");
            self.delete(&format!("/{file}"));
        }
    }
}

#[test]
fn retirement_that_cannot_finish_leaves_the_reserves_alone() {
    let (mut world, blocks) = coded(4, "any:2+2", 16);
    let stripe = world.stripe();
    world.delete_column(&stripe, 0, &blocks);
    world.reclaim_on_full_volumes();
    // Four reserves would hold two copies of the other column, but one of them is at its home.
    world.set_reserves(stripe.column_length.get() * 6 / 10);
    let work = stripes::plan(&world.stripe(), &world.stripe_facts());
    assert_eq!((work.has_steps(), work.stuck), (false, Some(StuckReason::NoSpace)));
}

#[test]
fn coded_files_in_the_trash_count_with_replicas_beyond_the_limit() {
    let (mut world, _) = coded(4, "any:2+2", 2);
    for path in ["/0", "/1"] {
        world.cluster.run(Trash { place: at(path), recursive: false, keep_nanos: 1 << 40 }).expect("trashed");
    }
    let saved = |limit| -query::coded_trash_correction(&world.cluster.state, limit).expect("readable");
    let results: BTreeSet<i64> = (0..100).map(saved).collect();
    assert_eq!(results, [0, LENGTH as i64, 2 * LENGTH as i64].into());
    assert_eq!((saved(0), saved(100)), (0, 2 * LENGTH as i64));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: ProptestConfig::default().cases / 16, ..ProptestConfig::default() })]

    #[test]
    fn work_reserves_suffice_to_retire_a_stripe(
        (data, parity) in prop::sample::select(&[(2_u8, 2_u8), (3, 2), (4, 2), (3, 3)][..]),
        reserve in 4 * LENGTH..8 * LENGTH,
        files in 16..28_usize,
    ) {
        let mut world = StripeWorld::new(data + parity, &format!("any:{data}+{parity}"));
        world.set_reserves(reserve);
        let blocks = world.fill(files);
        let stripe = world.stripe();
        world.delete_column(&stripe, 0, &blocks);
        world.reclaim_on_full_volumes();
        while world.repair_from_reserves() {}
        prop_assert!(world.stripes().iter().all(|left| left.id != stripe.id), "{world}");
    }
}
