//! The short run of the simulator that every change must pass.

use std::ops::Range;

/// The seeds that have failed in the past, each with the bug that it found. They are never removed.
const REGRESSION_SEEDS: &str = include_str!("../seeds.txt");

fn run_seeds(seeds: impl Iterator<Item = u64>) -> sim::RunStatistics {
    let mut sum = sim::RunStatistics::default();
    for seed in seeds {
        match sim::run(seed, false) {
            Ok(stats) => sum.add(&stats),
            Err(violation) => {
                panic!("seed {seed}: {}; again: cargo run -p sim -- --seeds {seed} --trace", violation.message)
            }
        }
    }
    sum
}

fn run_with_coverage(seeds: Range<u64>) -> sim::RunStatistics {
    let sum = run_seeds(seeds);
    // A run in which nothing happened would prove nothing.
    assert!(sum.acknowledged > 5_000 && sum.reads > 1_000, "{sum}");
    assert!(sum.crashes > 100 && sum.repeated > 100 && sum.terms > 100, "{sum}");
    assert!(sum.snapshots > 5 && sum.joined > 20 && sum.retired > 20, "{sum}");
    sum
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
    run_with_coverage(1_000_000..1_000_100);
}

#[test]
fn second_hundred_seeds_pass() {
    run_with_coverage(1_000_100..1_000_200);
}
