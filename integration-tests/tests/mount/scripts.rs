//! Scripts that must print the same output on a mount and on a local file system.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use integration_tests::{ClusterOptions, TestCluster, TestMount};

/// The name and source of each bash script, and a marker that it prints if its tools work. Each runs in an empty
/// directory.
const SCRIPTS: [(&str, &str, &str); 2] = [
    ("acl", include_str!("scripts/acl.sh"), "user:1002:rw-"),
    ("privileges", include_str!("scripts/privileges.sh"), "6777"),
];

/// The name and marker of each Python program in `probes`.
const PROBES: [(&str, &str); 8] = [
    ("opening", "'link' nofollow: ELOOP"),
    ("space", "punched: [(262144, 278528), (294912, 327680)"),
    ("times", "chmod  f:c .:"),
    ("mapping", "write to what runs: ETXTBSY"),
    ("names", "file full: EISDIR"),
    ("attributes", "1002 unlink: EPERM"),
    ("unnamed", "replaced: ('drwxr-xr-x', 0)"),
    ("locking", "waiting, with an alarm: EINTR"),
];

#[tokio::test(flavor = "multi_thread")]
async fn script_output_matches_local_file_system() -> Result<()> {
    if crate::skipped("script_output_matches_local_file_system") {
        return Ok(());
    }
    for options in ["allow_other", "allow_other,durability=fsync"] {
        run_all(options).await.context(options)?;
    }
    Ok(())
}

async fn run_all(options: &str) -> Result<()> {
    let cluster = TestCluster::start(ClusterOptions { namenodes: 1, ..ClusterOptions::default() }).await?;
    let mount = TestMount::start(&cluster, &["-o", options])?;
    let local = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
    let mount_root = mount.path().to_owned();
    let local_root = local.path().to_owned();
    tokio::task::spawn_blocking(move || {
        let check = |name: &str, command: &[&str], marker: &str| {
            let run = |root: &Path| transcript(&root.join(name), command);
            let actual = run(&mount_root)?;
            let expected = run(&local_root)?;
            ensure!(expected.contains(marker), "{name} does not work on the local file system:\n{expected}");
            compare(&actual, &expected).context(name.to_owned())
        };
        SCRIPTS.iter().try_for_each(|(name, script, marker)| check(name, &["bash", "-c", script], marker))?;
        PROBES.iter().try_for_each(|(name, marker)| {
            let probe = format!("{}/tests/mount/probes/{name}.py", env!("CARGO_MANIFEST_DIR"));
            // -B: leaves no compiled modules beside the sources.
            check(name, &["python3", "-B", &probe], marker)
        })
    })
    .await??;
    mount.finish().await?;
    cluster.finish(&[]).await
}

pub(crate) fn compare(actual: &str, expected: &str) -> Result<()> {
    for (line, (actual, expected_line)) in actual.lines().zip(expected.lines()).enumerate() {
        ensure!(
            actual == expected_line,
            "line {}: {actual:?} on the mount, {expected_line:?} locally; expected output:\n{expected}",
            line + 1
        );
    }
    ensure!(actual.len() == expected.len(), "the mount printed\n{actual}\nlocally\n{expected}");
    Ok(())
}

fn transcript(directory: &Path, command: &[&str]) -> Result<String> {
    std::fs::create_dir(directory)?;
    let output = Command::new(command[0]).args(&command[1..]).current_dir(directory).output()?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success() && errors.is_empty(),
        "the script failed (are the packages acl, util-linux and python3 installed?): {errors}"
    );
    String::from_utf8(output.stdout).context("the output is not UTF-8")
}
