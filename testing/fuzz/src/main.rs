//! Runs the target named by the environment variable `FUZZ_TARGET` under libFuzzer, which provides `main` and its
//! options.

#![no_main]

use std::sync::LazyLock;

use fuzz::{FuzzTarget, TARGETS};

static TARGET: LazyLock<FuzzTarget> = LazyLock::new(|| {
    let name = std::env::var("FUZZ_TARGET").expect("FUZZ_TARGET names a target");
    let selected = TARGETS.iter().find(|target| target.name == name);
    *selected.unwrap_or_else(|| panic!("no target is called {name:?}; testing/fuzz/src/lib.rs lists them"))
});

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    (TARGET.run)(input);
});
