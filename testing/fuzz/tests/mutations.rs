//! Every target on its seeds, and on random changes of them. The same inputs in every run.

use std::collections::BTreeSet;
use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;

use fuzz::{TARGETS, Target};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{RngCore, SeedableRng};

/// Inputs for each target.
const INPUTS: usize = 30_000;
/// The most changes of one input.
const CHANGES: usize = 4;
/// Bytes that lie at a limit of some format, or mean something in one.
const NOTABLE: &[u8] = b"\x00\x01\x7f\x80\x9f\xbf\xf6\xff 09.*/\\\"'<>&%=${}[],:-\n";

fn seeds(target: &Target) -> Vec<Vec<u8>> {
    let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("seeds").join(target.name);
    let files = fs::read_dir(&folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display()));
    let mut files: Vec<PathBuf> = files.map(|file| file.expect("readable").path()).collect();
    files.sort();
    files.iter().map(|file| fs::read(file).expect("readable")).collect()
}

fn below(random: &mut ChaCha8Rng, end: usize) -> usize {
    random.next_u64() as usize % end.max(1)
}

/// Changes an input in one place, as libFuzzer does.
fn change(input: &mut Vec<u8>, other: &[u8], random: &mut ChaCha8Rng) {
    let at = below(random, input.len());
    let end = at + below(random, (input.len() - at).min(16) + 1);
    match below(random, 8) {
        _ if input.is_empty() => input.extend_from_slice(other),
        0 => input[at] ^= 1 << below(random, 8),
        1 => input[at] = NOTABLE[below(random, NOTABLE.len())],
        2 => input.insert(at, NOTABLE[below(random, NOTABLE.len())]),
        3 => drop(input.drain(at..end)),
        4 => drop(input.splice(at..at, input[at..end].to_vec())),
        5 => input.truncate(at),
        6 => {
            let from = below(random, other.len());
            let to = from + below(random, (other.len() - from).min(64) + 1);
            drop(input.splice(at..end, other[from..to].to_vec()));
        }
        _ => input[at] = random.next_u64() as u8,
    }
}

/// The first input that breaks a rule of the target.
fn search(target: &Target) -> Option<Vec<u8>> {
    let fails = |input: &[u8]| catch_unwind(AssertUnwindSafe(|| (target.run)(input))).is_err();
    let seeds = seeds(target);
    let mut random = ChaCha8Rng::seed_from_u64(1);
    let mut changed = (0..INPUTS).map(|_| {
        let mut input = seeds[below(&mut random, seeds.len())].clone();
        for _ in 0..=below(&mut random, CHANGES) {
            let other = &seeds[below(&mut random, seeds.len())];
            change(&mut input, other, &mut random);
        }
        input
    });
    changed.find(|input| fails(input))
}

#[test]
fn every_seed_is_accepted() {
    let folders = fs::read_dir(PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("seeds")).expect("it is there");
    let folders: BTreeSet<_> = folders.map(|folder| folder.expect("readable").file_name()).collect();
    assert_eq!(folders, TARGETS.iter().map(|target| target.name.into()).collect(), "a folder for each target");
    for target in TARGETS {
        for seed in seeds(target) {
            assert!((target.run)(&seed), "{}: {:?}", target.name, String::from_utf8_lossy(&seed));
        }
    }
}

#[test]
fn no_change_of_a_seed_breaks_a_rule() {
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let found: Vec<String> = std::thread::scope(|scope| {
        let search_some = |first: usize| {
            let targets = TARGETS.iter().skip(first).step_by(threads);
            let found = targets.filter_map(|target| Some((target.name, search(target)?)));
            found.map(|(name, input)| format!("{name}: b\"{}\"", input.escape_ascii())).collect::<Vec<_>>()
        };
        let searches: Vec<_> = (0..threads).map(|first| scope.spawn(move || search_some(first))).collect();
        searches.into_iter().flat_map(|search| search.join().expect("panics are caught")).collect()
    });
    assert!(found.is_empty(), "{}", found.join("\n"));
}
