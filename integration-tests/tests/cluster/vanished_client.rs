//! A client is killed in the middle of a write.

use std::io::Write;
use std::process::Stdio;

use anyhow::Result;
use integration_tests::{ClusterOptions, Pattern, TestCluster, until};

#[tokio::test(flavor = "multi_thread")]
async fn killed_put_leaves_no_file_or_replicas() -> Result<()> {
    let options = ClusterOptions::default().fast_repair().with("ASHLAR_NAMENODE__SESSION_TIMEOUT", "4s");
    let cluster = TestCluster::start(options).await?;
    let mut put = cluster.command().args(["fs", "put", "-", "/half"]).stdin(Stdio::piped()).spawn()?;
    let mut stdin = put.stdin.take().expect("stdin is piped");
    // Send far more than the pipe and the buffers hold, so that data reaches the datanodes.
    for chunk_index in 0..64 {
        stdin.write_all(&Pattern(1).bytes(chunk_index << 20, 1 << 20))?;
    }
    put.kill()?;
    put.wait()?;

    assert_eq!(cluster.ashlar(&["fs", "ls", "/"])?.lines().filter(|line| line.contains("half")).count(), 0);
    let count_replicas = |name: &str| -> Result<usize> {
        let mut count = cluster.replicas(name)?.len();
        for entry in walk(&cluster.root().join(name))? {
            count += usize::from(entry.to_string_lossy().contains("/writing/"));
        }
        Ok(count)
    };
    until("all replicas of the put are deleted", async || {
        Ok(count_replicas("dn1")? + count_replicas("dn2")? + count_replicas("dn3")? == 0)
    })
    .await?;
    cluster.finish(&[]).await
}

fn walk(root: &std::path::Path) -> Result<Vec<std::path::PathBuf>> {
    let mut files = Vec::new();
    let mut pending = vec![root.to_owned()];
    while let Some(directory) = pending.pop() {
        // The directory may have been removed since it was listed.
        let Ok(entries) = std::fs::read_dir(&directory) else { continue };
        for entry in entries {
            let path = entry?.path();
            if path.is_dir() { pending.push(path) } else { files.push(path) }
        }
    }
    Ok(files)
}
