//! One mount for all users of a host, whose root has no rights in the cluster.

use std::os::unix::process::CommandExt as _;
use std::process::Command;

use anyhow::{Result, ensure};
use integration_tests::{ClusterOptions, TestCluster, TestMount, manual};

pub(crate) const ANN: u32 = 1001;
pub(crate) const BOB: u32 = 1002;
/// A uid for which the host's key may not act.
const DAEMON: u32 = 500;

/// Runs a script in the mount, and returns all that it prints.
pub(crate) fn run_as(uid: u32, mount: &TestMount, script: &str) -> Result<String> {
    let mut shell = Command::new("sh");
    shell.args(["-ec", &format!("exec 2>&1; {script}")]).current_dir(mount.path()).env("LC_ALL", "C");
    Ok(String::from_utf8(shell.uid(uid).gid(uid).output()?.stdout)?)
}

fn assert_cannot_change(uid: u32, mount: &TestMount, file: &str) -> Result<()> {
    for change in ["echo x >>F", "echo x 1<>F", "exec 3<F; true >F", "exec 3<F; perl -e 'truncate(q(F), 0) or die $!'"]
    {
        let output = run_as(uid, mount, &change.replace('F', file))?;
        ensure!(output.contains("Permission denied"), "{change} as {uid}: {output:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn shared_mount_keeps_user_ids_and_squashes_root() -> Result<()> {
    if crate::skipped("shared_mount_keeps_user_ids_and_squashes_root") {
        return Ok(());
    }
    let cluster = TestCluster::start(ClusterOptions {
        namenodes: 1,
        datanodes: 1,
        init: vec!["--keys"],
        ..ClusterOptions::default()
    })
    .await?;
    cluster.shell("ashlar fs chmod 1777 /")?;
    let file = cluster.root().join("host.toml").display().to_string();
    let commands = manual::commands("security.md", "Hosts with many users", &[("host.toml", &file)])?;
    cluster.shell(&commands[0])?;
    let mount = TestMount::start(&cluster, &["--config", &file, "-o", "allow_other"])?;

    let work = "echo open >public; umask 077; mkdir -p ann/deep; cd ann/deep
        seq 300000 >long; cp long copy; echo end >>copy; flock copy tail -n 2 copy
        fallocate -l 3M copy; truncate -s 2 copy; df . >/dev/null
        exec 3<long; rm long; wc -l <&3; stat -c '%u %a %s' copy";
    assert_eq!(run_as(ANN, &mount, work)?, "300000\nend\n300000\n1001 600 2\n");
    for uid in [BOB, DAEMON, 0] {
        ensure!(run_as(uid, &mount, "cat ann/deep/copy")?.contains("Permission denied"), "as {uid}");
        assert_cannot_change(uid, &mount, "public")?;
        assert_eq!(run_as(uid, &mount, "cat public")?, "open\n");
        let owner = run_as(uid, &mount, &format!("echo x >of-{uid}; stat -c %u of-{uid}"))?;
        assert_eq!(owner, if uid == BOB { "1002\n" } else { "65534\n" });
    }
    mount.finish().await?;
    assert_eq!(cluster.shell("ashlar fs cat /ann/deep/copy /public /of-0")?, "1\nopen\nx\n");
    let audit = std::fs::read_to_string(cluster.root().join("nn1/audit.log"))?;
    ensure!(audit.contains("\"key\":") && !audit.contains("\"Watch\""), "private directories are watched: {audit}");

    // `root_squash` has the same effect on a mount with a superuser's key.
    let mount = TestMount::start(&cluster, &["-o", "root_squash"])?;
    assert_cannot_change(0, &mount, "public")?;
    mount.finish().await?;
    cluster.finish(&[]).await
}
