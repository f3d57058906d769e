//! The seed of all randomized tests.
//!
//! The tests of `sim` and `fuzz` include this file by its path, so it uses only the standard library.

/// Returns `ASHLAR_TEST_SEED`, or 1 without it. Prints it, so that it also appears if the test panics or is killed.
#[expect(clippy::print_stdout, reason = "the seed is needed to repeat a failure")]
pub fn test_seed() -> u64 {
    let parse = |text: String| text.parse().expect("ASHLAR_TEST_SEED must be a number below 2^32");
    let seed: u32 = std::env::var("ASHLAR_TEST_SEED").map_or(1, parse);
    println!("to repeat this test, run it with ASHLAR_TEST_SEED={seed}");
    seed.into()
}
