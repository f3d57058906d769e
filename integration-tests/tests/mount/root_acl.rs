//! The access ACL of the mounted directory, which the kernel requests for every path.

use anyhow::{Result, ensure};
use integration_tests::{ClusterOptions, TestCluster, TestMount, until};
use rustix::fs::{XattrFlags, getxattr, removexattr, setxattr};
use rustix::io::Errno;

use crate::requests::count_requests;
use crate::shared::{ANN, run_as};

pub(crate) const ACCESS_ACL: &str = "system.posix_acl_access";

/// Returns an ACL in the format of Linux that grants `uid` nothing, and all others everything.
pub(crate) fn acl_without(uid: u32) -> Vec<u8> {
    let entry = |tag: u32, rights: u32, id: u32| [tag | (rights << 16), id];
    let all = |tag| entry(tag, 7, u32::MAX);
    let entries = [all(0x01), entry(0x02, 0, uid), all(0x04), all(0x10), all(0x20)];
    [2].into_iter().chain(entries.concat()).flat_map(u32::to_le_bytes).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_root_acl_is_cached_until_it_changes() -> Result<()> {
    if crate::skipped("missing_root_acl_is_cached_until_it_changes") {
        return Ok(());
    }
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let mount = TestMount::start(&cluster, &["-o", "allow_other,attr_timeout=1h"])?;
    let other = TestMount::start(&cluster, &[])?;
    // Volumes of the CSI driver have an extended attribute too.
    setxattr(other.path(), "user.name", b"value", XattrFlags::empty())?;
    for (writer, is_local) in [(&mount, true), (&other, false)] {
        until("the ACL is read without requests", async || {
            let root = mount.path().join(".");
            let read = move || Ok((0..20).all(|_| getxattr(&root, ACCESS_ACL, &mut [0; 64]) == Err(Errno::NODATA)));
            Ok(count_requests(&cluster, &["Stat", "GetXattr"], read).await? == (vec![0, 0], true))
        })
        .await?;
        run_as(ANN, &mount, "true")?;
        setxattr(writer.path(), ACCESS_ACL, &acl_without(ANN), XattrFlags::empty())?;
        let is_denied = || run_as(ANN, &mount, "true").is_err();
        ensure!(!is_local || is_denied(), "a local change must take effect at once");
        until("the user cannot enter the mount", async || Ok(is_denied())).await?;
        removexattr(writer.path(), ACCESS_ACL)?;
    }
    tokio::try_join!(mount.finish(), other.finish())?;
    cluster.finish(&[]).await
}
