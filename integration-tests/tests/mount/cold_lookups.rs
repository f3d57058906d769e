//! Many lookups in one directory are served from a single listing.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};

use anyhow::{Result, ensure};
use client::{CreateOptions, Path};
use integration_tests::{ClusterOptions, TestCluster, TestMount, until};

use crate::requests::{count_requests, make_files};

#[tokio::test(flavor = "multi_thread")]
async fn cold_lookups_make_few_requests() -> Result<()> {
    if crate::skipped("cold_lookups_make_few_requests") {
        return Ok(());
    }
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    make_files(&cluster.client().await?, "/cold", 1000).await?;
    let mount = TestMount::start(&cluster, &["-o", "attr_timeout=1h"])?;
    let directory = mount.path().join("cold");
    // Until the directory is watched, the kernel also looks up the directory itself.
    let is_cached = async || {
        let absent = directory.join("absent");
        Ok(count_requests(&cluster, &["Stat"], move || Ok(absent.exists())).await?.0 == [0])
    };
    until("the directory is watched", is_cached).await?;
    let stat_all = move || {
        for number in 0..1000 {
            ensure!(fs::metadata(directory.join(number.to_string()))?.size() == number % 7, "file {number}");
        }
        Ok(())
    };
    let (counts, ()) = count_requests(&cluster, &["Stat", "List"], stat_all).await?;
    ensure!(counts.iter().sum::<u64>() <= 20, "{counts:?}");
    mount.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_after_the_listing_are_seen() -> Result<()> {
    if crate::skipped("changes_after_the_listing_are_seen") {
        return Ok(());
    }
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let other = cluster.client().await?;
    make_files(&other, "/cold", 200).await?;
    let mount = TestMount::start(&cluster, &["-o", "attr_timeout=1h"])?;
    let file = |number: u64| mount.path().join(format!("cold/{number}"));
    let mut numbers = (0..100).cycle();
    until("the directory is listed", async || {
        let path = file(numbers.next().expect("the iterator is infinite"));
        Ok(count_requests(&cluster, &["List"], move || Ok(fs::metadata(path)?)).await?.0 == [1])
    })
    .await?;

    let remote = |number: u64| Path::parse(format!("/cold/{number}").as_bytes());
    other.truncate(remote(190)?, 100, client::ContentOptions::default()).await?;
    other.delete(remote(191)?, false).await?;
    other.put(remote(192)?, vec![0; 50].into(), CreateOptions { overwrite: true, ..CreateOptions::default() }).await?;
    other.put(remote(200)?, vec![0; 60].into(), CreateOptions::default()).await?;
    // Notifications arrive in order, so the mount has received the others when it shows this change.
    other.truncate(remote(0)?, 70, client::ContentOptions::default()).await?;
    let length = |number| fs::metadata(file(number)).ok().map(|metadata| metadata.size());
    until("the last change is seen", async || Ok(length(0) == Some(70))).await?;
    let lengths = [190, 191, 192, 200].map(length);
    ensure!(lengths == [Some(100), None, Some(50), Some(60)], "{lengths:?}");

    // The mount is not notified of its own changes.
    fs::set_permissions(file(193), Permissions::from_mode(0o600))?;
    fs::rename(file(193), file(194))?;
    fs::remove_file(file(195))?;
    ensure!([193, 195].map(length) == [None, None] && fs::metadata(file(194))?.mode() & 0o777 == 0o600);
    mount.finish().await?;
    cluster.finish(&[]).await
}
