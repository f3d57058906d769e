//! Servers do not depend on the soft limit of descriptors that a login shell gives them.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use anyhow::{Context as _, Result, ensure};
use integration_tests::{ClusterOptions, TestCluster, binary};

#[tokio::test(flavor = "multi_thread")]
async fn servers_raise_their_soft_limit() -> Result<()> {
    let mut cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let program = cluster.root().join("limited-ashlar");
    let script = format!("#!/bin/sh\nulimit -Sn 256 && ulimit -Hn 1024 && exec '{}' \"$@\"\n", binary().display());
    fs::write(&program, script)?;
    fs::set_permissions(&program, Permissions::from_mode(0o755))?;
    for name in ["nn1", "dn1"] {
        cluster.stop(name).await?;
        cluster.spawn_with(name, &program, &[])?;
        let limits = fs::read_to_string(format!("/proc/{}/limits", cluster.pid(name)?))?;
        let limit = limits.lines().find_map(|line| line.strip_prefix("Max open files")).context("no limit of files")?;
        ensure!(limit.split_whitespace().eq(["1024", "1024", "files"]), "{name} has the limits {limit}");
    }
    cluster.finish(&[]).await
}
