//! Setuid, setgid and capabilities after a change, compared with a local file system.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use client::{AppendOptions, AttrChange, CreateOptions, User, XattrMode};
use integration_tests::{ClusterOptions, TestCluster, TestMount, manual};

use crate::scripts::compare;
use crate::shared::ANN;

/// Runs the probe in a new directory below `root`. The superuser prepares the same directory below `setup`.
fn probe(cluster: &TestCluster, (root, setup): (&Path, &Path), name: &str, uids: &str) -> Result<String> {
    let program = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/mount/probes/privileges.py");
    let root = root.join(name).display().to_string();
    let setup = setup.join(name).display().to_string();
    cluster.shell(&format!("mkdir -m 755 {setup} && cd {root} && SETUP={setup} python3 -B {program} {uids}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_remove_the_same_privileges_as_locally() -> Result<()> {
    if crate::skipped("changes_remove_the_same_privileges_as_locally") {
        return Ok(());
    }
    let options = ClusterOptions { namenodes: 1, datanodes: 1, init: vec!["--keys"], ..ClusterOptions::default() };
    let cluster = TestCluster::start(options).await?;
    let key = cluster.root().join("host.toml").display().to_string();
    cluster.shell(&manual::commands("security.md", "Hosts with many users", &[("host.toml", &key)])?[0])?;
    let superuser = TestMount::start(&cluster, &["-o", "allow_other,suid"])?;
    let host = TestMount::start(&cluster, &["--config", &key, "-o", "allow_other,suid"])?;
    let local = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
    for (name, mount, uids) in [("superuser", &superuser, "0 1001 1002 1003"), ("host", &host, "1001 1002 1003")] {
        let expected = probe(&cluster, (local.path(), local.path()), name, uids)?;
        ensure!(expected.contains("1002-6666-write leaves 2666 False"), "{expected}");
        compare(&probe(&cluster, (mount.path(), superuser.path()), name, uids)?, &expected).context(name)?;
    }
    tokio::try_join!(superuser.finish(), host.finish())?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn append_through_the_library_removes_privileges() -> Result<()> {
    if crate::skipped("append_through_the_library_removes_privileges") {
        return Ok(());
    }
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let root = cluster.client().await?;
    let user = root.as_user(User { uid: ANN, gid: ANN, groups: Vec::new() });
    let file = root.put(client::Path::parse(b"/program")?, "old".into(), CreateOptions::default()).await?.inode;
    root.set_xattr(file, b"security.capability", b"all", XattrMode::Any).await?;
    ensure!(user.remove_xattr(file, b"security.capability").await.is_err(), "the user cannot write the file");
    root.set_attr(file, AttrChange { mode: Some(0o6767), ..AttrChange::default() }).await?;
    let mut writer = user.append(file, AppendOptions::default()).await?;
    writer.write("new".into()).await?;
    writer.close().await?;
    assert_eq!(root.stat(file).await?.mode, 0o767);
    ensure!(root.xattr_names(file).await?.is_empty());
    cluster.finish(&[]).await
}
