//! The kernel keeps no old access ACL of an open file, although the mount omits invalidations after a change of its content.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::thread;

use anyhow::{Result, ensure};
use integration_tests::{ClusterOptions, TestCluster, TestMount};
use rustix::fs::{Access, XattrFlags, access, getxattr, setxattr};
use rustix::io::Errno;
use rustix::thread::{Uid, set_thread_res_uid};

use crate::coherence::until_cached;
use crate::root_acl::{ACCESS_ACL, acl_without};
use crate::shared::{ANN, BOB};

const ROUNDS: usize = 60;
/// More than the replies after which the attributes get their lifetime again.
const CHECKS: usize = 6;

/// Returns whether [`ANN`] may read. Only the kernel decides access(2), whereas the mount checks an `open` again.
fn may_read(path: &Path) -> Result<bool> {
    set_thread_res_uid(Uid::from_raw(ANN), Uid::from_raw(ANN), Uid::ROOT)?;
    let result = access(path, Access::READ_OK);
    set_thread_res_uid(Uid::ROOT, Uid::ROOT, Uid::ROOT)?;
    ensure!(matches!(result, Ok(()) | Err(Errno::ACCESS)), "{result:?}");
    Ok(result.is_ok())
}

/// Changes the content and then the ACL through `writer`. All lists give the same mode.
fn revoke_and_grant(writer: &Path, reader: &Path) -> Result<()> {
    let file = File::options().write(true).open(writer.join("file"))?;
    // The mounts take turns, so that neither gets the delegation of the lock.
    let catch_up = || [writer, reader].iter().try_for_each(|root| File::open(root.join("lock"))?.lock());
    let path = reader.join("file");
    for round in 0..ROUNDS {
        file.write_all_at(b"x", round as u64)?;
        file.sync_all()?;
        catch_up()?;
        // Each number leaves the mount at another step of confirming the length.
        for _ in 0..round / 2 % CHECKS {
            may_read(&path)?;
        }
        let excluded = [ANN, BOB][round % 2];
        setxattr(writer.join("file"), ACCESS_ACL, &acl_without(excluded), XattrFlags::empty())?;
        catch_up()?;
        // This call does not refresh the attributes, and so shows the kernel's copy.
        let mut acl = [0; 64];
        let length = getxattr(&path, ACCESS_ACL, &mut acl)?;
        ensure!(acl[..length] == acl_without(excluded), "the ACL is old in round {round}");
        for check in 0..CHECKS {
            ensure!(may_read(&path)? == (excluded != ANN), "check {check} of round {round} has used the old ACL");
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn changed_acl_applies_after_a_change_of_the_content() -> Result<()> {
    if crate::skipped("changed_acl_applies_after_a_change_of_the_content") {
        return Ok(());
    }
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let writer = TestMount::start(&cluster, &[])?;
    let reader = TestMount::start(&cluster, &["-o", "allow_other,attr_timeout=1h"])?;
    for name in ["file", "lock"] {
        fs::write(writer.path().join(name), "")?;
        until_cached(&reader, &reader.path().join(name))?;
    }
    let open_file = File::open(reader.path().join("file"))?;
    let roots = (writer.path(), reader.path());
    thread::scope(|scope| scope.spawn(|| revoke_and_grant(roots.0, roots.1)).join().expect("the rounds do not panic"))?;
    drop(open_file);
    tokio::try_join!(writer.finish(), reader.finish())?;
    cluster.finish(&[]).await
}
