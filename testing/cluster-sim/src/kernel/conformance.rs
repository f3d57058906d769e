//! Compares the model with the FUSE client of the running kernel.
//!
//! The same `steps` run on the `model` and on `linux`, each with its own `daemon`. All results must be equal, also the
//! stale ones. One thread makes all calls, so the locks and the rules for overtaken replies are not compared.

mod daemon;
mod linux;
mod model;
mod steps;

use steps::{DaemonAction, Step};

const SEEDS: u64 = 100;
const STEPS: usize = 400;

/// Returns the steps up to the first one whose results differ, and a description of both results.
fn first_difference(steps: Vec<Step>) -> Option<(Vec<Step>, String)> {
    let (mut steps, expected): (Vec<_>, Vec<_>) = model::run(steps).into_iter().unzip();
    let results = expected.into_iter().zip(linux::run(&steps));
    let (index, (model, linux)) = results.enumerate().find(|(_, (model, linux))| model != linux)?;
    steps.truncate(index + 1);
    Some((steps, format!("model: {model:?}\nLinux: {linux:?}")))
}

/// Removes the steps that a difference does not need, and describes the rest.
fn explain((mut steps, mut difference): (Vec<Step>, String)) -> String {
    for index in (0..steps.len()).rev() {
        if index < steps.len()
            && let Some(shorter) = first_difference([&steps[..index], &steps[index + 1..]].concat())
        {
            (steps, difference) = shorter;
        }
    }
    steps.iter().map(|step| format!("{step:?}\n")).chain([difference]).collect()
}

#[test]
#[expect(clippy::print_stdout, reason = "reports a skipped test")]
fn model_is_stale_exactly_when_linux_is() {
    if let Some(reason) = linux::unavailable() {
        return println!("SKIPPED: the model of the FUSE client against Linux: {reason}");
    }
    virtual_os::pin_to_core(std::process::id() as usize).expect("the thread can be pinned");
    let first = std::env::var("ASHLAR_TEST_SEED").map_or(1, |seed| seed.parse::<u64>().expect("a number"));
    for seed in (0..SEEDS).map(|index| first.wrapping_mul(SEEDS).wrapping_add(index)) {
        let mut steps = steps::generate(seed, STEPS);
        // These versions may keep a negative dentry despite a notification.
        if ((6, 19)..=(7, 1)).contains(&linux::version()) {
            steps.retain(|step| !matches!(step, Step::Daemon(DaemonAction::ExpireName(_))));
        }
        if let Some(difference) = first_difference(steps) {
            panic!("the results of seed {seed} differ after\n{}", explain(difference));
        }
    }
}
