//! Runs the same random operations on a mount and on a local file system, and compares all results.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Result;
use integration_tests::{ClusterOptions, TestCluster, TestMount};
use proptest::test_runner::{Config, TestCaseError, TestRunner};

use crate::posix::{PosixSandbox, PosixStep, steps};

/// The default duration of the search. `ASHLAR_DIFFERENTIAL_SECONDS` overrides it.
const SECONDS: u64 = 20;

#[tokio::test(flavor = "multi_thread")]
async fn mount_behaves_like_local_file_system() -> Result<()> {
    if crate::skipped("mount_behaves_like_local_file_system") {
        return Ok(());
    }
    tokio::try_join!(try_sequences("durability=close"), try_sequences("durability=fsync")).map(drop)
}

async fn try_sequences(option: &'static str) -> Result<()> {
    let seconds = std::env::var("ASHLAR_DIFFERENTIAL_SECONDS").ok().and_then(|text| text.parse().ok());
    let cluster = TestCluster::start(ClusterOptions { namenodes: 1, ..ClusterOptions::default() }).await?;
    let mount = TestMount::start(&cluster, &["-o", option])?;
    // The default temporary directory may be a tmpfs, which behaves differently from a disk.
    let local = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
    let deadline = Instant::now() + Duration::from_secs(seconds.unwrap_or(SECONDS));
    let mount_root = mount.path().to_owned();
    let local_root = local.path().to_owned();
    tokio::task::spawn_blocking(move || {
        let runs = AtomicU64::new(0);
        // A failing sequence is shrunk and printed, and should become a regression test.
        let mut runner = TestRunner::new(Config { cases: u32::MAX, failure_persistence: None, ..Config::default() });
        let outcome = runner.run(&steps(1..60), |steps| {
            let run = runs.fetch_add(1, Ordering::Relaxed);
            if Instant::now() > deadline {
                // Reject all further cases, which aborts the runner without a failure.
                return Err(TestCaseError::reject("time is over"));
            }
            compare(&mount_root.join(run.to_string()), &local_root.join(run.to_string()), &steps)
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
