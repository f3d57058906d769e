//! All processes are killed at once. Unlike a power loss, this keeps the page cache.

use anyhow::Result;
use client::CreateOptions;
use integration_tests::{ClusterOptions, Pattern, TestCluster, check_content};
use types::Path;

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_changes_survive_full_restart() -> Result<()> {
    let mut cluster = TestCluster::start(ClusterOptions::default()).await?;
    let client = cluster.client().await?;
    let lengths: Vec<usize> =
        (0..24).map(|index| [0, 10, 16 << 10, (16 << 10) + 1, 3 << 20][index % 5] + index).collect();
    let path = |index: usize| Path::parse(format!("/d{}/f{index}", index % 3).as_bytes());
    for (index, length) in lengths.iter().enumerate() {
        let options = CreateOptions { parents: true, ..CreateOptions::default() };
        client.put(&path(index)?, Pattern(index as u64).bytes(0, *length), options).await?;
    }
    client.rename(&path(0)?, &Path::parse(b"/renamed")?, false).await?;
    client.delete(&path(1)?, false).await?;

    for _ in 0..2 {
        cluster.kill_all()?;
        for name in cluster.names() {
            cluster.spawn(&name)?;
        }
        cluster.until_healthy().await?;
        // The existing client reconnects by itself.
        for (index, length) in lengths.iter().enumerate().skip(2) {
            check_content(&mut client.open(&path(index)?).await?, Pattern(index as u64), *length as u64).await?;
        }
        assert!(client.stat(&path(1)?).await.is_err(), "a deleted file reappeared");
        check_content(&mut client.open(&Path::parse(b"/renamed")?).await?, Pattern(0), lengths[0] as u64).await?;
    }
    cluster.finish(&[]).await
}
