//! Runs the same random operations on a mount and on a local file system, and compares all results.

use std::cell::Cell;

use anyhow::Result;
use integration_tests::{ClusterOptions, SearchEnd, TestCluster, TestMount, test_seed};
use proptest::test_runner::{Config, RngSeed, TestCaseError, TestRunner};

use crate::posix::{PosixSandbox, PosixStep, steps};

/// The number of sequences in each mode, unless `ASHLAR_DIFFERENTIAL_SECONDS` sets a time.
const SEQUENCES: u64 = 100;
/// The time for shrinking a failing sequence, which must be printed before the test runner kills the test.
const SHRINK_MILLIS: u32 = 120_000;

#[tokio::test(flavor = "multi_thread")]
async fn mount_behaves_like_local_file_system() -> Result<()> {
    if crate::skipped("mount_behaves_like_local_file_system") {
        return Ok(());
    }
    let seed = test_seed();
    tokio::try_join!(try_sequences("durability=close", seed), try_sequences("durability=fsync", seed)).map(drop)
}

async fn try_sequences(option: &'static str, seed: u64) -> Result<()> {
    let cluster = TestCluster::start(ClusterOptions { namenodes: 1, ..ClusterOptions::default() }).await?;
    let mount = TestMount::start(&cluster, &["-o", option])?;
    // The default temporary directory may be a tmpfs, which behaves differently from a disk.
    let local = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
    let end = SearchEnd::from_env("ASHLAR_DIFFERENTIAL_SECONDS", SEQUENCES)?;
    let mount_root = mount.path().to_owned();
    let local_root = local.path().to_owned();
    tokio::task::spawn_blocking(move || {
        let runs = Cell::new(0);
        let has_failed = Cell::new(false);
        // A failing sequence is shrunk and printed, and should become a regression test.
        let mut runner = TestRunner::new(Config {
            cases: u32::MAX,
            failure_persistence: None,
            max_shrink_time: SHRINK_MILLIS,
            rng_seed: RngSeed::Fixed(seed),
            ..Config::default()
        });
        let outcome = runner.run(&steps(1..60), |steps| {
            let run = runs.replace(runs.get() + 1);
            if end.is_reached(run) && !has_failed.get() {
                // Reject all further cases, which aborts the runner without a failure.
                return Err(TestCaseError::reject("the search is over"));
            }
            compare(&mount_root.join(run.to_string()), &local_root.join(run.to_string()), &steps)
                .inspect_err(|_| has_failed.set(true))
        });
        match outcome {
            Err(proptest::test_runner::TestError::Abort(_)) => Ok(()),
            outcome => outcome.map_err(|error| anyhow::anyhow!("{option}: {error}")),
        }
    })
    .await??;
    mount.finish().await?;
    cluster.finish(&[]).await
}

fn compare(
    mount_root: &std::path::Path,
    local_root: &std::path::Path,
    steps: &[PosixStep],
) -> Result<(), TestCaseError> {
    for root in [mount_root, local_root] {
        std::fs::create_dir(root).map_err(|error| TestCaseError::fail(error.to_string()))?;
    }
    let mut mount_sandbox = PosixSandbox::new(mount_root);
    let mut local_sandbox = PosixSandbox::new(local_root);
    for (index, step) in steps.iter().enumerate() {
        let actual = mount_sandbox.step(step);
        let expected = local_sandbox.step(step);
        if actual != expected {
            return Err(TestCaseError::fail(format!(
                "step {index}, {step:?}: {actual:?} on the mount, {expected:?} locally"
            )));
        }
    }
    let actual = mount_sandbox.snapshot();
    let expected = local_sandbox.snapshot();
    if actual != expected {
        return Err(TestCaseError::fail(format!("in the end: {actual:?} on the mount, {expected:?} locally")));
    }
    for root in [mount_root, local_root] {
        // Errors are ignored, because the whole tree is removed after the test.
        let _ = std::fs::remove_dir_all(root);
    }
    Ok(())
}
