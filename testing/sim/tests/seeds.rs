//! The short run of the simulator that every change must pass.

#[path = "../../../integration-tests/src/seed.rs"]
pub mod seed;

use std::ops::Range;

/// The seeds that have failed in the past, each with the bug that it found. They are never removed.
const REGRESSION_SEEDS: &str = include_str!("../seeds.txt");

/// The first seed of the runs without a feed.
const FIRST_SEED: u64 = 1_000_000;

/// Returns `count` seeds from `first` on. Each test seed moves them by the 200 that the tests use.
fn seed_range(first: u64, count: u64) -> Range<u64> {
    let start = first + seed::test_seed().saturating_sub(1) * 200 % (sim::FIRST_FEED_SEED - FIRST_SEED);
    start..start + count
}

fn run_seeds(seeds: impl Iterator<Item = u64>) -> sim::RunStatistics {
    let mut totals = sim::RunStatistics::default();
    for seed in seeds {
        match sim::run(seed, false) {
            Ok(stats) => totals.add(&stats),
            Err(violation) => {
                panic!("seed {seed}: {}; again: cargo run -p sim -- --seeds {seed} --trace", violation.message)
            }
        }
    }
    totals
}

fn run_with_coverage(seeds: Range<u64>) -> sim::RunStatistics {
    let totals = run_seeds(seeds);
    // A run in which nothing happened would prove nothing.
    assert!(totals.acknowledged > 5_000 && totals.reads > 1_000 && totals.permitted_reads > 500, "{totals}");
    assert!(totals.crashes > 100 && totals.repeated > 100 && totals.terms > 100, "{totals}");
    assert!(totals.snapshots > 5 && totals.joined > 20 && totals.retired > 20, "{totals}");
    totals
}

#[test]
fn same_seed_gives_same_trace() {
    for seed in 0..6 {
        assert_eq!(sim::run(seed, false), sim::run(seed, false), "seed {seed}");
    }
    let trace = |seed| sim::run(seed, false).map(|stats| stats.trace);
    assert_ne!(trace(0), trace(1));
}

#[test]
fn regression_seeds_pass() {
    let seeds = REGRESSION_SEEDS.lines().filter_map(|line| line.split_whitespace().next()?.parse().ok());
    run_seeds(seeds);
}

/// The seeds are split over two tests, which run in parallel.
#[test]
fn first_hundred_seeds_pass() {
    run_with_coverage(seed_range(FIRST_SEED, 100));
}

#[test]
fn second_hundred_seeds_pass() {
    run_with_coverage(seed_range(FIRST_SEED + 100, 100));
}

#[test]
fn replayed_feed_reproduces_the_tree() {
    let totals = run_seeds(seed_range(sim::FIRST_FEED_SEED, 15));
    assert!(totals.replayed > 1_000 && totals.terms > 20 && totals.crashes > 15, "{totals}");
}
