//! Recursive copies with the command line.

use std::collections::BTreeSet;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};

use anyhow::Result;
use integration_tests::{ClusterOptions, SampleTree, TestCluster, containers, snapshot};

#[tokio::test(flavor = "multi_thread")]
async fn tree_round_trips() -> Result<()> {
    let cluster = TestCluster::start(ClusterOptions::default()).await?;
    let local_dir = tempfile::tempdir()?;
    let original = local_dir.path().join("there");
    let download_path = local_dir.path().join("back");
    std::fs::create_dir(&original)?;
    SampleTree::make(&original, 150)?;

    cluster.ashlar(&["fs", "put", "-r", original.to_str().expect("path is UTF-8"), "/tree"])?;
    cluster.ashlar(&["fs", "get", "-r", "/tree", download_path.to_str().expect("path is UTF-8")])?;
    assert!(snapshot(&original)? == snapshot(&download_path)?, "the trees differ");

    // Copy, move and remove the tree within the cluster.
    cluster.ashlar(&["fs", "cp", "-r", "/tree", "/copy"])?;
    cluster.ashlar(&["fs", "mv", "/copy", "/moved"])?;
    let second_copy = local_dir.path().join("again");
    cluster.ashlar(&["fs", "get", "-r", "/moved", second_copy.to_str().expect("path is UTF-8")])?;
    assert!(snapshot(&original)? == snapshot(&second_copy)?, "the copies differ");
    cluster.ashlar(&["fs", "rm", "-r", "--yes", "/moved"])?;
    assert_eq!(cluster.ashlar_raw(&["fs", "stat", "/moved"]).status.code(), Some(1));
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_copy_can_be_resumed() -> Result<()> {
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let local_dir = tempfile::tempdir()?;
    let original = local_dir.path().join("there");
    let download_path = local_dir.path().join("back");
    std::fs::create_dir(&original)?;
    SampleTree::make(&original, 20)?;
    let source = original.to_str().expect("path is UTF-8");
    let target = download_path.to_str().expect("path is UTF-8");
    // An interrupted copy leaves a partial destination.
    cluster.ashlar(&["fs", "mkdir", "/tree"])?;
    std::fs::create_dir(&download_path)?;
    cluster.ashlar(&["fs", "put", "-r", "-u", "-T", source, "/tree"])?;
    cluster.ashlar(&["fs", "put", "-r", "-u", "-T", source, "/tree"])?;
    cluster.ashlar(&["fs", "cp", "-r", "-u", "-T", "/tree", "/copy"])?;
    cluster.ashlar(&["fs", "cp", "-r", "-u", "-T", "/tree", "/copy"])?;
    cluster.ashlar(&["fs", "get", "-r", "-u", "-T", "/copy", target])?;
    assert!(snapshot(&original)? == snapshot(&download_path)?, "the trees differ");
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn sparse_object_stays_sparse() -> Result<()> {
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let local_dir = tempfile::tempdir()?;
    let sparse = local_dir.path().join("sparse");
    let download_path = local_dir.path().join("back");
    let file = std::fs::File::create(&sparse)?;
    file.write_all_at(&[1; 5000], 0)?;
    file.write_all_at(&[2; 5000], 30 << 20)?;
    file.set_len(50 << 20)?;
    cluster.ashlar(&["object", "mb", "lake"])?;
    cluster.ashlar(&["object", "put", sparse.to_str().expect("path is UTF-8"), "lake/sparse"])?;
    let replicas = cluster.replicas("dn1")?;
    let files: BTreeSet<_> = replicas.iter().map(|replica| containers::locate(replica).0).collect();
    let stored_bytes = files.iter().map(|file| Ok(std::fs::metadata(file)?.blocks() * 512)).sum::<Result<u64>>()?;
    assert!(!replicas.is_empty() && stored_bytes < 1 << 20, "{stored_bytes} bytes");
    cluster.ashlar(&["object", "get", "lake/sparse", download_path.to_str().expect("path is UTF-8")])?;
    assert!(std::fs::read(&download_path)? == std::fs::read(&sparse)?, "the content differs");
    let allocated_bytes = std::fs::metadata(&download_path)?.blocks() * 512;
    assert!(allocated_bytes < 1 << 20, "{allocated_bytes} bytes");
    cluster.finish(&[]).await
}
