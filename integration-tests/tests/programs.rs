//! Outside programs against the mount, the S3 gateway and the web page. Each test runs a script of `testing/`, so that one test
//! runner schedules them with all other tests.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use integration_tests::binary;

const DEFERRING: [(&str, &str); 1] = [("ASHLAR_MOUNT_DURABILITY", "fsync")];

fn run(script: &str, environment: &[(&str, &str)]) -> Result<()> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../testing").join(script);
    let status = Command::new(path).env("ASHLAR", binary()).envs(environment.iter().copied()).status()?;
    ensure!(status.success(), "testing/{script} ended with {status}");
    Ok(())
}

#[test]
fn mount_passes_fsx() -> Result<()> {
    run("mount/fsx.sh", &[])
}

#[test]
fn mount_passes_pjdfstest() -> Result<()> {
    run("mount/pjdfstest.sh", &[])
}

#[test]
fn mount_passes_pjdfstest_with_deferred_changes() -> Result<()> {
    run("mount/pjdfstest.sh", &DEFERRING)
}

#[test]
fn mount_serves_common_programs() -> Result<()> {
    run("mount/mount-programs.sh", &[])
}

#[test]
fn mount_serves_common_programs_with_deferred_changes() -> Result<()> {
    run("mount/mount-programs.sh", &DEFERRING)
}

#[test]
fn s3_serves_boto3_and_the_aws_cli() -> Result<()> {
    run("s3/s3-clients.sh", &[])
}

#[test]
fn s3_serves_common_clients() -> Result<()> {
    run("s3/s3-matrix.sh", &[])
}

#[test]
fn s3_serves_only_listed_networks_without_tls() -> Result<()> {
    run("s3/s3-networks.sh", &[])
}

#[test]
fn web_page_works_in_a_browser() -> Result<()> {
    run("web/web-page.sh", &[])
}
