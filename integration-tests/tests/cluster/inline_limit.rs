//! `inline_max` at both ends of its range.

use anyhow::{Result, ensure};
use integration_tests::{ClusterOptions, TestCluster};

#[tokio::test(flavor = "multi_thread")]
async fn files_round_trip_at_extreme_inline_limits() -> Result<()> {
    for limit in ["0", "256KiB"] {
        let options = ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() };
        let cluster = TestCluster::start(options.with("ASHLAR_NAMENODE__INLINE_MAX", limit)).await?;
        for length in [0, 1, 64 << 10, (64 << 10) + 1, 256 << 10] {
            cluster.shell(&format!("yes | head -c {length} | ashlar fs put - /{length}"))?;
            let read = cluster.ashlar(&["fs", "cat", &format!("/{length}")])?;
            ensure!(read == "y\n".repeat(length)[..length], "{length} bytes with inline_max = {limit}");
        }
        cluster.finish(&[]).await?;
    }
    Ok(())
}
