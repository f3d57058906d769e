//! Runs the target that the environment variable `FUZZ_TARGET` names under libFuzzer, which brings `main` and its options.

#![no_main]

use std::sync::LazyLock;

use fuzz::{TARGETS, Target};

static TARGET: LazyLock<Target> = LazyLock::new(|| {
    let name = std::env::var("FUZZ_TARGET").expect("FUZZ_TARGET names a target");
    let named = TARGETS.iter().find(|target| target.name == name);
    *named.unwrap_or_else(|| panic!("no target is called {name:?}; testing/fuzz/src/lib.rs lists them"))
});

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    (TARGET.run)(input);
});
