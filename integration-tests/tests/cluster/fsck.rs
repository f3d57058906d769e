//! The output of `admin fsck` for healthy and damaged clusters.

use std::fs::File;
use std::os::unix::fs::FileExt as _;

use anyhow::{Context, Result};
use client::CreateOptions;
use integration_tests::{ClusterOptions, Pattern, TestCluster, until};
use serde_json::{Value, json};
use types::{ByteSize, Path};

const BLOCKS: u64 = 4;

/// Runs `admin fsck`, and returns its exit code, findings and summary.
fn fsck(cluster: &TestCluster, arguments: &[&str]) -> Result<(Option<i32>, Vec<Value>, Value)> {
    let output = cluster.ashlar_raw(&[&["admin", "fsck", "--json"], arguments].concat());
    let mut findings: Vec<Value> =
        serde_json::from_slice(&output.stdout).with_context(|| String::from_utf8_lossy(&output.stderr).into_owned())?;
    let last = findings.pop().context("the output has no summary")?;
    Ok((output.status.code(), findings, last["summary"].clone()))
}

#[tokio::test(flavor = "multi_thread")]
async fn fsck_reports_under_replicated_blocks() -> Result<()> {
    let mut cluster = TestCluster::start(ClusterOptions::default().fast_repair()).await?;
    let client = cluster.client().await?;
    let options = CreateOptions { block_size: Some(ByteSize::mib(1)), parents: true, ..CreateOptions::default() };
    client.put(&Path::parse(b"/a/b/large")?, Pattern(1).bytes(0, (BLOCKS << 20) as usize), options.clone()).await?;
    client.put(&Path::parse(b"/a/small")?, Pattern(2).bytes(0, 10), options).await?;

    let (code, findings, summary) = fsck(&cluster, &[])?;
    let expected_summary = json!({
        "healthy": true, "files": 2, "directories": 3, "blocks": BLOCKS, "bytes": (BLOCKS << 20) + 10,
        "broken": 0, "degraded": 0, "missing": 0, "under_replicated": 0, "corrupt_replicas": 0, "unverified_replicas": 0,
        "files_without_usable_key": 0, "plaintext_files": 0, "key_versions": {},
    });
    assert_eq!((code, findings, &summary), (Some(0), vec![], &expected_summary));
    let (_, blocks, summary) = fsck(&cluster, &["--blocks", "/a/b"])?;
    assert_eq!((blocks.len() as u64, &summary["directories"]), (BLOCKS, &json!(1)));
    let offsets: Vec<_> = blocks.iter().filter_map(|finding| finding["block"]["offset"].as_u64()).collect();
    assert_eq!(offsets, (0..BLOCKS).map(|block| block << 20).collect::<Vec<_>>());
    assert_eq!(blocks[0]["block"]["replicas"].as_array().map(Vec::len), Some(3));

    cluster.kill("dn2")?;
    until("fsck reports under-replicated blocks", async || {
        let (code, findings, summary) = fsck(&cluster, &["/"])?;
        if summary["under_replicated"] != json!(BLOCKS) {
            return Ok(false);
        }
        assert_eq!((code, findings.len() as u64), (Some(3), BLOCKS));
        assert!(findings.iter().all(|finding| finding["path"] == "/a/b/large" && finding["block"]["live"] == json!(2)));
        Ok(true)
    })
    .await?;
    cluster.spawn("dn2")?;
    until("fsck passes again", async || Ok(fsck(&cluster, &[])?.0 == Some(0))).await?;

    let output = cluster.ashlar_raw(&["admin", "fsck", "/nothing"]);
    assert_eq!(output.status.code(), Some(1));
    let stderr = String::from_utf8(output.stderr)?;
    assert!(stderr.contains("/nothing"), "{stderr}");
    cluster.finish(&[]).await
}

/// Corruption on disk is not visible in the metadata, so only `--verify` detects it.
#[tokio::test(flavor = "multi_thread")]
async fn fsck_verify_finds_corruption_on_disk() -> Result<()> {
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, ..ClusterOptions::default() }.fast_repair()).await?;
    let client = cluster.client().await?;
    let options = CreateOptions { block_size: Some(ByteSize::mib(1)), parents: true, ..CreateOptions::default() };
    client.put(&Path::parse(b"/a/large")?, Pattern(1).bytes(0, (BLOCKS << 20) as usize), options.clone()).await?;
    client.put(&Path::parse(b"/b/other")?, Pattern(2).bytes(0, 2 << 20), options).await?;
    let (code, blocks, summary) = fsck(&cluster, &["--verify", "--blocks"])?;
    assert_eq!((code, blocks.len() as u64, &summary["healthy"]), (Some(0), BLOCKS + 2, &json!(true)));

    let replica = cluster.replicas("dn1")?.into_iter().next().context("dn1 has no replicas")?;
    let file = File::options().read(true).write(true).open(&replica)?;
    let offset = file.metadata()?.len() - 100;
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset)?;
    file.write_all_at(&[byte[0] ^ 1], offset)?;
    assert_eq!(fsck(&cluster, &["/"])?.0, Some(0), "the corruption is still undetected");
    let (code, findings, summary) = fsck(&cluster, &["--verify"])?;
    assert_eq!((code, findings.len(), &summary["corrupt_replicas"]), (Some(3), 1, &json!(1)));
    assert_eq!(findings[0]["block"]["found_bad"].as_array().map(Vec::len), Some(1), "{findings:?}");
    until("the corrupt replica is replaced", async || Ok(fsck(&cluster, &["--verify"])?.0 == Some(0))).await?;
    client.close().await?;
    cluster.finish(&[]).await
}
