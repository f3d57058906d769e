//! The length of a file while an append to it is being committed.

use std::fs::{self, File, Permissions};
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;

use anyhow::Result;
use integration_tests::{ClusterOptions, TestCluster, TestMount};

#[tokio::test(flavor = "multi_thread")]
async fn append_counts_once_in_the_replies_to_other_calls() -> Result<()> {
    if crate::skipped("append_counts_once_in_the_replies_to_other_calls") {
        return Ok(());
    }
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let mount = TestMount::start(&cluster, &[])?;
    // Both commands are then often applied in one batch, and their replies race.
    for round in 0..200 {
        let path = mount.path().join(format!("log-{round}"));
        let mut log = File::options().create_new(true).append(true).open(&path)?;
        for count in 1..=4 {
            log.write_all(b"one line\n")?;
            match count % 2 {
                0 => fs::hard_link(&path, path.with_extension(count.to_string()))?,
                _ => log.set_permissions(Permissions::from_mode(0o600 + count))?,
            }
            assert_eq!(log.metadata()?.len(), u64::from(count) * 9, "round {round}, line {count}");
        }
    }
    mount.finish().await?;
    cluster.finish(&[]).await
}
