//! A change of a thread's supplementary groups takes effect at once, although the mount caches them.

use std::fs::{self, Permissions};
use std::io::ErrorKind;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::path::Path;

use anyhow::{Result, ensure};
use integration_tests::{ClusterOptions, TestCluster, TestMount};
use rustix::thread::{Gid, Uid, set_thread_groups, set_thread_res_gid, set_thread_res_uid};

const USER: u32 = 1000;
const TEAM: u32 = 2000;

/// Makes the calling thread act as [`USER`], with or without the group [`TEAM`].
fn become_user(is_member: bool) -> Result<()> {
    set_thread_res_uid(Uid::ROOT, Uid::ROOT, Uid::ROOT)?;
    set_thread_groups(is_member.then(|| Gid::from_raw(TEAM)).as_slice())?;
    set_thread_res_gid(Gid::ROOT, Gid::from_raw(USER), Gid::ROOT)?;
    Ok(set_thread_res_uid(Uid::ROOT, Uid::from_raw(USER), Uid::ROOT)?)
}

fn switch_groups(root: &Path) -> Result<()> {
    let team = root.join("team");
    let program = root.join("program");
    fs::create_dir(&team)?;
    chown(&team, None, Some(TEAM))?;
    fs::set_permissions(&team, Permissions::from_mode(0o770))?;
    fs::write(&program, "")?;
    chown(&program, Some(USER), Some(TEAM))?;
    for round in 0..10 {
        let is_member = round % 2 == 1;
        become_user(is_member)?;
        let creation = fs::write(team.join(round.to_string()), "data").map_err(|error| error.kind());
        let expected = if is_member { Ok(()) } else { Err(ErrorKind::PermissionDenied) };
        ensure!(creation == expected, "round {round}: {creation:?}");
        fs::set_permissions(&program, Permissions::from_mode(0o2755))?;
        let has_setgid = fs::metadata(&program)?.mode() & 0o2000 != 0;
        ensure!(has_setgid == is_member, "round {round}: only a member may set setgid");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn changed_groups_apply_to_the_next_call() -> Result<()> {
    if crate::skipped("changed_groups_apply_to_the_next_call") {
        return Ok(());
    }
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let mount = TestMount::start(&cluster, &["-o", "allow_other"])?;
    let root = mount.path().to_owned();
    // A thread of its own, so that no other code runs with its credentials.
    std::thread::spawn(move || switch_groups(&root)).join().expect("the thread does not panic")?;
    mount.finish().await?;
    cluster.finish(&[]).await
}
