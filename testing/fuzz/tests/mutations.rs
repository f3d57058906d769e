//! Runs every target on its seeds and on deterministic random mutations of them.

#[path = "../../../integration-tests/src/seed.rs"]
pub mod seed;

use std::collections::BTreeSet;
use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;

use fuzz::{FuzzTarget, TARGETS};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

/// The number of mutated inputs per target.
const INPUTS_PER_TARGET: usize = 30_000;
/// The maximum number of mutations of one input.
const MAX_MUTATIONS: usize = 4;
/// Boundary values and syntax characters of the formats under test.
const INTERESTING_BYTES: &[u8] = b"\x00\x01\x7f\x80\x9f\xbf\xf6\xff 09.*/\\\"'<>&%=${}[],:-\n";

fn seeds(target: &FuzzTarget) -> Vec<Vec<u8>> {
    let directory = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("seeds").join(target.name);
    let files = fs::read_dir(&directory).unwrap_or_else(|error| panic!("{}: {error}", directory.display()));
    let mut files: Vec<PathBuf> = files.map(|file| file.expect("the seed directory is readable").path()).collect();
    files.sort();
    files.iter().map(|file| fs::read(file).expect("the seed file is readable")).collect()
}

fn random_below(rng: &mut ChaCha8Rng, end: usize) -> usize {
    rng.next_u64() as usize % end.max(1)
}

/// Applies one random mutation in the style of libFuzzer.
fn mutate(input: &mut Vec<u8>, other_seed: &[u8], rng: &mut ChaCha8Rng) {
    let offset = random_below(rng, input.len());
    let end = offset + random_below(rng, (input.len() - offset).min(16) + 1);
    match random_below(rng, 8) {
        _ if input.is_empty() => input.extend_from_slice(other_seed),
        0 => input[offset] ^= 1 << random_below(rng, 8),
        1 => input[offset] = INTERESTING_BYTES[random_below(rng, INTERESTING_BYTES.len())],
        2 => input.insert(offset, INTERESTING_BYTES[random_below(rng, INTERESTING_BYTES.len())]),
        3 => drop(input.drain(offset..end)),
        4 => drop(input.splice(offset..offset, input[offset..end].to_vec())),
        5 => input.truncate(offset),
        6 => {
            let from = random_below(rng, other_seed.len());
            let to = from + random_below(rng, (other_seed.len() - from).min(64) + 1);
            drop(input.splice(offset..end, other_seed[from..to].to_vec()));
        }
        _ => input[offset] = rng.next_u64() as u8,
    }
}

/// Returns the first mutated input on which the target panics, if any.
fn search(target: &FuzzTarget, rng_seed: u64) -> Option<Vec<u8>> {
    let panics = |input: &[u8]| catch_unwind(AssertUnwindSafe(|| (target.run)(input))).is_err();
    let seeds = seeds(target);
    let mut rng = ChaCha8Rng::seed_from_u64(rng_seed);
    let mut inputs = (0..INPUTS_PER_TARGET).map(|_| {
        let mut input = seeds[random_below(&mut rng, seeds.len())].clone();
        for _ in 0..=random_below(&mut rng, MAX_MUTATIONS) {
            let other_seed = &seeds[random_below(&mut rng, seeds.len())];
            mutate(&mut input, other_seed, &mut rng);
        }
        input
    });
    inputs.find(|input| panics(input))
}

#[test]
fn every_seed_is_accepted() {
    let directories =
        fs::read_dir(PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("seeds")).expect("the seeds directory exists");
    let directories: BTreeSet<_> =
        directories.map(|directory| directory.expect("the seeds directory is readable").file_name()).collect();
    assert_eq!(
        directories,
        TARGETS.iter().map(|target| target.name.into()).collect(),
        "each target must have a seed directory"
    );
    for target in TARGETS {
        for seed in seeds(target) {
            assert!((target.run)(&seed), "{}: {:?}", target.name, String::from_utf8_lossy(&seed));
        }
    }
}

#[test]
fn mutated_seeds_never_panic() {
    let rng_seed = seed::test_seed();
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let failures: Vec<String> = std::thread::scope(|scope| {
        let search_shard = |shard: usize| {
            let targets = TARGETS.iter().skip(shard).step_by(threads);
            let failures = targets.filter_map(|target| Some((target.name, search(target, rng_seed)?)));
            failures.map(|(name, input)| format!("{name}: b\"{}\"", input.escape_ascii())).collect::<Vec<_>>()
        };
        let searches: Vec<_> = (0..threads).map(|shard| scope.spawn(move || search_shard(shard))).collect();
        searches.into_iter().flat_map(|search| search.join().expect("panics are caught")).collect()
    });
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
