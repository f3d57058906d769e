//! Whole trees through the command line.

use std::collections::BTreeSet;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};

use anyhow::Result;
use integration_tests::{Cluster, Options, Tree, containers, snapshot};

#[tokio::test(flavor = "multi_thread")]
async fn a_tree_comes_back_as_it_went_in() -> Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let local = tempfile::tempdir()?;
    let there = local.path().join("there");
    let back = local.path().join("back");
    std::fs::create_dir(&there)?;
    Tree::make(&there, 150)?;

    cluster.ashlar(&["fs", "put", "-r", there.to_str().expect("plain"), "/tree"])?;
    cluster.ashlar(&["fs", "get", "-r", "/tree", back.to_str().expect("plain")])?;
    assert!(snapshot(&there)? == snapshot(&back)?, "the trees differ");

    // A copy inside the store, and its removal.
    cluster.ashlar(&["fs", "cp", "-r", "/tree", "/copy"])?;
    cluster.ashlar(&["fs", "mv", "/copy", "/moved"])?;
    let again = local.path().join("again");
    cluster.ashlar(&["fs", "get", "-r", "/moved", again.to_str().expect("plain")])?;
    assert!(snapshot(&there)? == snapshot(&again)?, "the copies differ");
    cluster.ashlar(&["fs", "rm", "-r", "--yes", "/moved"])?;
    assert_eq!(cluster.ashlar_raw(&["fs", "stat", "/moved"]).status.code(), Some(1));
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_was_interrupted_goes_on_where_it_was() -> Result<()> {
    let cluster = Cluster::start(Options { namenodes: 1, datanodes: 1, ..Options::default() }).await?;
    let local = tempfile::tempdir()?;
    let there = local.path().join("there");
    let back = local.path().join("back");
    std::fs::create_dir(&there)?;
    Tree::make(&there, 20)?;
    let source = there.to_str().expect("plain");
    let target = back.to_str().expect("plain");
    // What an interruption leaves is a part of the tree.
    cluster.ashlar(&["fs", "mkdir", "/tree"])?;
    std::fs::create_dir(&back)?;
    cluster.ashlar(&["fs", "put", "-r", "-u", "-T", source, "/tree"])?;
    cluster.ashlar(&["fs", "put", "-r", "-u", "-T", source, "/tree"])?;
    cluster.ashlar(&["fs", "cp", "-r", "-u", "-T", "/tree", "/copy"])?;
    cluster.ashlar(&["fs", "cp", "-r", "-u", "-T", "/tree", "/copy"])?;
    cluster.ashlar(&["fs", "get", "-r", "-u", "-T", "/copy", target])?;
    assert!(snapshot(&there)? == snapshot(&back)?, "the trees differ");
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn holes_of_an_object_take_no_space_here_or_there() -> Result<()> {
    let cluster = Cluster::start(Options { namenodes: 1, datanodes: 1, ..Options::default() }).await?;
    let local = tempfile::tempdir()?;
    let sparse = local.path().join("sparse");
    let back = local.path().join("back");
    let file = std::fs::File::create(&sparse)?;
    file.write_all_at(&[1; 5000], 0)?;
    file.write_all_at(&[2; 5000], 30 << 20)?;
    file.set_len(50 << 20)?;
    cluster.ashlar(&["object", "mb", "lake"])?;
    cluster.ashlar(&["object", "put", sparse.to_str().expect("plain"), "lake/sparse"])?;
    let replicas = cluster.replicas("dn1")?;
    let files: BTreeSet<_> = replicas.iter().map(|replica| containers::locate(replica).0).collect();
    let stored = files.iter().map(|file| Ok(std::fs::metadata(file)?.blocks() * 512)).sum::<Result<u64>>()?;
    assert!(!replicas.is_empty() && stored < 1 << 20, "{stored} bytes");
    cluster.ashlar(&["object", "get", "lake/sparse", back.to_str().expect("plain")])?;
    assert!(std::fs::read(&back)? == std::fs::read(&sparse)?, "the content differs");
    let taken = std::fs::metadata(&back)?.blocks() * 512;
    assert!(taken < 1 << 20, "{taken} bytes");
    cluster.finish(&[]).await
}
