//! A quota limits its directory for all users, and does not affect other directories.

use anyhow::{Result, ensure};
use client::{AppendOptions, Code, Path};
use integration_tests::{ClusterOptions, TestCluster, until};

#[tokio::test(flavor = "multi_thread")]
async fn exceeded_quota_rejects_writes_without_leftovers() -> Result<()> {
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, superuser: true, ..ClusterOptions::default() })
            .await?;
    let file = cluster.root().join("local");
    std::fs::write(&file, vec![7; 1 << 20])?;
    let local = file.to_str().expect("path is UTF-8");
    cluster.ashlar(&["fs", "mkdir", "-p", "/team/a"])?;
    cluster.ashlar(&["fs", "quota", "--space", "1MiB", "--inodes", "3", "/team"])?;
    cluster.ashlar(&["fs", "put", local, "/team/a/one"])?;
    let check_refused = |arguments: &[&str]| {
        let output = cluster.ashlar_raw(arguments);
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        ensure!(output.status.code() == Some(1) && stderr.contains("/team: quota exceeded"), "{arguments:?}: {stderr}");
        Ok(())
    };
    check_refused(&["fs", "put", local, "/team/a/two"])?;
    ensure!(cluster.ashlar(&["fs", "ls", "/team/a"])? == "one\n");
    cluster.ashlar(&["fs", "touch", "/team/a/empty"])?;
    check_refused(&["fs", "mkdir", "/team/b"])?;
    cluster.ashlar(&["fs", "put", local, "/elsewhere"])?;
    check_refused(&["fs", "mv", "/elsewhere", "/team/a/"])?;
    let usage = cluster.ashlar(&["fs", "quota", "--json", "/team"])?;
    ensure!(usage.contains("\"raw_bytes\":1048576,\"raw_bytes_quota\":1048576,\"inodes\":3"), "{usage}");
    cluster.ashlar(&["fs", "quota", "--space", "none", "--inodes", "4", "/team"])?;
    cluster.ashlar(&["fs", "mv", "/elsewhere", "/team/a/"])?;
    ensure!(cluster.ashlar(&["fs", "du", "-s", "--bytes", "/team"])?.starts_with("2097152"));
    cluster.finish(&[]).await
}

/// The writer's task fails while the caller waits for `close`, on another thread.
#[tokio::test(flavor = "multi_thread")]
async fn rejected_close_reports_quota() -> Result<()> {
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, superuser: true, ..ClusterOptions::default() })
            .await?;
    cluster.ashlar(&["fs", "mkdir", "/full"])?;
    cluster.ashlar(&["fs", "quota", "--space", "1KiB", "/full"])?;
    for _ in 0..30 {
        let output = cluster.shell("head -c 3000000 /dev/zero | ashlar fs put - /full/file 2>&1; :")?;
        ensure!(output.contains("quota exceeded"), "{output}");
    }
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_append_releases_lease() -> Result<()> {
    const WITHIN_QUOTA: usize = 100_000;
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, superuser: true, ..ClusterOptions::default() })
            .await?;
    let client = cluster.client().await?;
    cluster.shell("ashlar fs mkdir /small && ashlar fs quota --space 512KiB /small")?;
    for (name, flushed_len) in [("/small/unflushed", 0), ("/small/flushed", WITHIN_QUOTA)] {
        let path = Path::parse(name.as_bytes())?;
        cluster.ashlar(&["fs", "touch", name])?;
        let mut writer = client.append(&path, AppendOptions::default()).await?;
        writer.write_all(&vec![1; flushed_len]).await?;
        writer.flush().await?;
        writer.write_all(&vec![2; 1 << 20]).await?;
        ensure!(writer.close().await.err().map(|error| error.code()) == Some(Code::QuotaExceeded), "{name}");
        until("the file is closed", async || Ok(!client.stat(&path).await?.writing)).await?;
        ensure!(client.open(&path).await?.bytes_at(0, 2 << 20).await? == vec![1; flushed_len], "{name}");
    }
    cluster.finish(&[]).await
}
