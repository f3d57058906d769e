//! Copies and renames of objects between encryption keys, through the library and `object_store`.

use anyhow::{Context as _, Result, ensure};
use ashlar_object_store::AshlarStore;
use client::objects::{Completion, ObjectLock, Objects, PutOptions, Source, Versioning, customer_key_attributes};
use client::{Bytes, Path};
use integration_tests::{ClusterOptions, TestCluster, random_marker};
use object_store::ObjectStoreExt as _;
use types::Reason;

const BUCKET: &str = "lake";

/// Starts a cluster with a bucket in which `a/` and `b/` have the keys of the same names. Also returns content for a block.
async fn start() -> Result<(TestCluster, Objects, Bytes)> {
    let cluster =
        TestCluster::start(ClusterOptions { master_key: true, superuser: true, ..ClusterOptions::default() }).await?;
    let objects = cluster.client().await?.objects();
    objects.create_bucket(BUCKET, &Path::parse(b"/lake")?, 0o755).await?;
    for key in ["a", "b"] {
        cluster.create_encryption_key(key)?;
        cluster.create_encrypted_directory(&format!("/lake/{key}"), key)?;
    }
    Ok((cluster, objects, random_marker().repeat(10_000).into()))
}

async fn check(objects: &Objects, key: &str, encryption_key: &str, expected: &[u8]) -> Result<()> {
    let opened = objects.open_version(BUCKET, key.as_bytes(), None, false).await?;
    ensure!(opened.encryption_key.as_deref() == Some(encryption_key), "{key}: {:?}", opened.encryption_key);
    let mut reader = opened.value.context("a delete marker")?;
    let mut content = Vec::new();
    while let Some(chunk) = reader.next_chunk().await? {
        content.extend(chunk);
    }
    ensure!(content == expected, "{key} has other content");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_parts_and_renames_cross_keys() -> Result<()> {
    let (cluster, objects, content) = start().await?;
    let stored = objects.put(BUCKET, b"a/source", content.clone(), PutOptions::default()).await?;
    let store = AshlarStore::new(&cluster.client().await?, BUCKET);
    store.copy(&"a/source".into(), &"b/copy".into()).await?;
    let refused = store.rename_if_not_exists(&"b/copy".into(), &"a/source".into()).await;
    ensure!(matches!(refused, Err(object_store::Error::AlreadyExists { .. })), "{refused:?}");
    check(&objects, "b/copy", "b", &content).await?;
    store.rename(&"b/copy".into(), &"a/moved".into()).await?;
    check(&objects, "a/moved", "a", &content).await?;
    ensure!(objects.head(BUCKET, b"b/copy").await.is_err());

    objects.set_versioning(BUCKET, Versioning::Enabled).await?;
    objects.put(BUCKET, b"a/source", "newer".into(), PutOptions::default()).await?;
    let noncurrent = Source {
        bucket: BUCKET.to_owned(),
        key: b"a/source".to_vec(),
        inode: stored.attributes.inode,
        etag: stored.etag,
    };
    let copy =
        objects.copy_version(&noncurrent, (BUCKET, b"b/old"), PutOptions::default(), ObjectLock::default()).await?;
    ensure!(copy.encryption_key.as_deref() == Some("b"));
    check(&objects, "b/old", "b", &content).await?;

    let upload = objects.with_encryption_key("b").await?.create_upload(BUCKET, b"parts", Vec::new()).await?;
    let part = objects.share_part(&upload, 1, &noncurrent, (7, 100_000), String::new(), Vec::new()).await?;
    let completion = Completion {
        parts: vec![(1, part.inode)],
        etag: "e".to_owned(),
        properties: Vec::new(),
        attributes: Vec::new(),
        condition: None,
        part_list: Vec::new(),
    };
    objects.complete_upload(&upload, completion).await?;
    check(&objects, "parts", "b", &content[7..100_007]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn largest_record_of_a_customer_key_follows_its_object() -> Result<()> {
    let (_cluster, objects, content) = start().await?;
    let record: Vec<u8> = (0..=250).cycle().take(12 << 16).collect();
    let options = PutOptions { attributes: customer_key_attributes(&record), ..PutOptions::default() };
    objects.put(BUCKET, b"a/source", content.clone(), options).await?;
    for (key, encryption_key) in [("a/copy", "a"), ("b/copy", "b")] {
        let copy = objects.duplicate((BUCKET, b"a/source"), (BUCKET, key.as_bytes()), None).await?;
        ensure!(objects.customer_key_record(copy.attributes.inode).await? == record);
        let refusal = objects.open(BUCKET, key.as_bytes()).await.err().and_then(|error| error.reason());
        ensure!(refusal == Some(Reason::CustomerKeyRequired), "{refusal:?}");
        check(&objects.verbatim(), key, encryption_key, &content).await?;
    }
    Ok(())
}
