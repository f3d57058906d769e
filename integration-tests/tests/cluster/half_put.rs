//! An abandoned object upload leaves no key and no data on the disks.

use std::fs;
use std::path::Path as FilePath;

use anyhow::Result;
use bytes::Bytes;
use integration_tests::{ClusterOptions, TestCluster, until};
use types::{Code, Path};

const MIB: u64 = 1 << 20;

/// Returns the total size of the replicas below a directory, both finalized and open.
fn replica_bytes(directory: &FilePath) -> Result<u64> {
    let mut sum = 0;
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        // A file may be deleted concurrently.
        sum += match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => replica_bytes(&entry.path())?,
            Ok(metadata) if metadata.len() > MIB => metadata.len(),
            Ok(_) | Err(_) => 0,
        };
    }
    Ok(sum)
}

#[tokio::test(flavor = "multi_thread")]
async fn abandoned_put_leaves_no_key_or_data() -> Result<()> {
    let options = ClusterOptions { namenodes: 1, ..ClusterOptions::default() }
        .with("ASHLAR_NAMENODE__DELETE_HOLDOFF", "0s")
        .with("ASHLAR_NAMENODE__BLOCK_SIZE", "8MiB");
    let cluster = TestCluster::start(options).await?;
    let client = cluster.client().await?;
    let objects = client.objects();
    objects.create_bucket("halves", &Path::parse(b"/halves")?, 0o700).await?;
    let upload = objects.create_upload("halves", b"whole", Vec::new()).await?;
    let stored_bytes = || {
        let names = cluster.names().into_iter().filter(|name| name.starts_with("dn"));
        names.map(|name| replica_bytes(&cluster.root().join(name))).sum::<Result<u64>>()
    };
    // Write two complete blocks and part of a third.
    let mut object = objects.writer("halves", b"half", None).await?;
    let mut part = objects.part_writer(&upload, 1).await?;
    for _ in 0..20 {
        object.write(Bytes::from(vec![7; MIB as usize])).await?;
        part.write(Bytes::from(vec![7; MIB as usize])).await?;
    }
    until("the data is on the disks", async || Ok(stored_bytes()? >= 3 * 2 * 18 * MIB)).await?;
    drop((object, part));
    until("the data is deleted", async || Ok(stored_bytes()? == 0)).await?;
    let error = objects.head("halves", b"half").await.expect_err("the object must not exist");
    assert_eq!(error.code(), Code::NotFound);
    assert_eq!(objects.parts(&upload, 0, 10).await?.parts, Vec::new());
    cluster.finish(&[]).await
}
