//! Programs that run from the mount.

use std::fs;
use std::process::{Command, Stdio};

use anyhow::{Result, ensure};
use integration_tests::{ClusterOptions, TestCluster, TestMount};
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;

#[tokio::test(flavor = "multi_thread")]
async fn refused_truncation_leaves_running_program_intact() -> Result<()> {
    if crate::skipped("refused_truncation_leaves_running_program_intact") {
        return Ok(());
    }
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    for durability in ["close", "fsync"] {
        let mount = TestMount::start(&cluster, &["-o", &format!("durability={durability}")])?;
        let directory = mount.path().join(durability);
        fs::create_dir(&directory)?;
        let program = directory.join("cat");
        fs::copy("/bin/cat", &program)?;
        // It runs until its input is closed.
        let mut process = Command::new(&program).stdin(Stdio::piped()).spawn()?;
        for access in [OFlags::RDONLY, OFlags::WRONLY, OFlags::RDWR] {
            let error = rustix::fs::open(&program, access | OFlags::TRUNC, Mode::empty()).err();
            ensure!(error == Some(Errno::TXTBSY), "{durability}, {access:?}: {error:?}");
        }
        ensure!(process.wait()?.success(), "{durability}: the program failed");
        ensure!(fs::read(&program)? == fs::read("/bin/cat")?, "{durability}: the content changed");
        mount.finish().await?;
    }
    cluster.finish(&[]).await
}
