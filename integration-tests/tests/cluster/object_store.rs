//! A bucket as an `object_store`: the conformance tests of that crate, and the cases that they omit.

use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use ashlar_object_store::AshlarStore;
use bytes::Bytes;
use client::objects::{Condition, PutOptions as NativePutOptions};
use client::{Client, Config, ContentOptions};
use futures::{StreamExt as _, TryStreamExt as _};
use integration_tests::{ClusterOptions, TestCluster, until};
use object_store::path::Path;
use object_store::{
    Attribute, Error, GetOptions, GetRange, MultipartUpload as _, ObjectStore, ObjectStoreExt as _, PutMode,
    PutMultipartOptions, PutOptions, PutPayload, TagSet, UpdateVersion, integration,
};
use types::{ByteSize, Code};

const BUCKET: &str = "lake";

async fn store(cluster: &TestCluster) -> Result<AshlarStore> {
    let client = cluster.client().await?;
    client.objects().create_bucket(BUCKET, &types::Path::parse(b"/lake")?, 0o700).await?;
    Ok(AshlarStore::new(&client, BUCKET))
}

#[tokio::test(flavor = "multi_thread")]
async fn store_passes_conformance_tests() -> Result<()> {
    let cluster = TestCluster::start(ClusterOptions { namenodes: 1, ..ClusterOptions::default() }).await?;
    let store = store(&cluster).await?;
    integration::put_get_delete_list(&store).await;
    integration::put_get_attributes(&store).await;
    integration::get_opts(&store).await;
    integration::put_opts(&store, true).await;
    integration::list_uses_directories_correctly(&store).await;
    integration::list_with_delimiter(&store).await;
    integration::rename_and_copy(&store).await;
    integration::copy_if_not_exists(&store).await;
    integration::copy_rename_nonexistent_object(&store).await;
    integration::list_with_offset_exclusivity(&store).await;
    integration::list_paginated(&store, &store).await;
    integration::multipart(&store, &store).await;
    integration::multipart_out_of_order(&store).await;
    integration::multipart_race_condition(&store, true).await;
    let locations = store.list(None).map_ok(|object| object.location).boxed();
    store.delete_stream(locations).try_collect::<Vec<_>>().await?;
    integration::stream_get(&store).await;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn exactly_one_conditional_put_wins() -> Result<()> {
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let store = Arc::new(store(&cluster).await?);
    let path = Path::from("table/_delta_log/00000000000000000000.json");
    let race = |mode: PutMode| {
        let store = Arc::clone(&store);
        let path = path.clone();
        futures::future::join_all((0..32_u8).map(move |index| {
            let store = Arc::clone(&store);
            let path = path.clone();
            let mode = mode.clone();
            // Mix inline objects and objects with blocks.
            let content = vec![index; 1 + usize::from(index) * 2000];
            tokio::spawn(async move { store.put_opts(&path, content.into(), mode.into()).await })
        }))
    };
    let mut winners = Vec::new();
    for result in race(PutMode::Create).await {
        match result? {
            Ok(put) => winners.push(put),
            Err(error) => ensure!(matches!(error, Error::AlreadyExists { .. }), "{error}"),
        }
    }
    let [first] = &winners[..] else { anyhow::bail!("expected one successful create, got {}", winners.len()) };
    ensure!(store.head(&path).await?.e_tag == first.e_tag);
    let version = UpdateVersion { e_tag: first.e_tag.clone(), version: None };
    let mut updates = Vec::new();
    for result in race(PutMode::Update(version)).await {
        match result? {
            Ok(put) => updates.push(put),
            Err(error) => ensure!(matches!(error, Error::Precondition { .. }), "{error}"),
        }
    }
    let [second] = &updates[..] else { anyhow::bail!("expected one successful update, got {}", updates.len()) };
    let object = store.get(&path).await?;
    ensure!(object.meta.e_tag == second.e_tag && second.e_tag != first.e_tag);
    let content = object.bytes().await?;
    ensure!(content.iter().all(|byte| *byte == content[0]), "the content mixes several puts");
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn attributes_are_shared_and_unsupported_options_fail() -> Result<()> {
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let store = store(&cluster).await?;
    let path = Path::from("a/b/kept");
    let mut tags = TagSet::default();
    tags.push("team", "data");
    let attributes = [(Attribute::ContentType, "text/x-kept"), (Attribute::Metadata("colour".into()), "blue")];
    let options = PutOptions { tags, attributes: attributes.into_iter().collect(), ..PutOptions::default() };
    store.put_opts(&path, "kept".into(), options).await?;
    let object = store.objects().head(BUCKET, b"a/b/kept").await?;
    ensure!(object.tags == b"team=data", "{:?}", object.tags);
    ensure!(cluster.ashlar(&["fs", "cat", "/lake/a/b/kept"])? == "kept");
    let output = cluster.ashlar(&["object", "stat", "lake/a/b/kept"])?;
    for expected in ["text/x-kept", "x-amz-meta-colour", "team=data"] {
        ensure!(output.contains(expected), "{expected} in {output}");
    }
    // Renames and copies preserve attributes and tags.
    store.rename(&path, &Path::from("moved")).await?;
    store.copy(&Path::from("moved"), &Path::from("copied")).await?;
    for name in ["moved", "copied"] {
        let response = store.get(&Path::from(name)).await?;
        ensure!(response.attributes.get(&Attribute::ContentType).is_some_and(|kind| kind.as_ref() == "text/x-kept"));
        ensure!(store.objects().head(BUCKET, name.as_bytes()).await?.tags == b"team=data");
    }
    ensure!(cluster.ashlar(&["fs", "ls", "/lake"])? == "copied\nmoved\n", "empty directories must be removed");
    let glacier_options = PutOptions::from(object_store::Attributes::from_iter([(Attribute::StorageClass, "GLACIER")]));
    ensure!(matches!(store.put_opts(&path, "x".into(), glacier_options).await, Err(Error::NotSupported { .. })));
    let version_options = GetOptions::new().with_version(Some("1"));
    ensure!(matches!(store.get_opts(&Path::from("moved"), version_options).await, Err(Error::NotSupported { .. })));
    // A file written through another interface also has an etag for conditional updates.
    let local_file = cluster.root().join("local");
    std::fs::write(&local_file, "by the other interface")?;
    cluster.ashlar(&["fs", "put", local_file.to_str().expect("path is UTF-8"), "/lake/other"])?;
    let file_object = store.get(&Path::from("other")).await?;
    let version = UpdateVersion { e_tag: file_object.meta.e_tag.clone(), version: None };
    ensure!(file_object.bytes().await? == "by the other interface");
    store.put_opts(&Path::from("other"), "again".into(), PutMode::Update(version).into()).await?;
    // Directory objects are not listed, and a missing bucket is an error.
    let if_absent = NativePutOptions { condition: Some(Condition::Absent), ..NativePutOptions::default() };
    store.objects().put(BUCKET, b"directory/", Bytes::new(), if_absent).await?;
    let keys: Vec<_> = store.list(None).map_ok(|object| object.location.to_string()).try_collect().await?;
    ensure!(keys == ["copied", "moved", "other"], "{keys:?}");
    let client = cluster.client().await?;
    let missing_bucket = AshlarStore::new(&client, "no-such-bucket");
    ensure!(missing_bucket.list(None).try_collect::<Vec<_>>().await.is_err());
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn ranges_and_parts_of_large_objects_are_exact() -> Result<()> {
    let cluster = TestCluster::start(ClusterOptions { namenodes: 1, ..ClusterOptions::default() }).await?;
    let store = store(&cluster).await?;
    let path = Path::from("large");
    let chunks: Vec<Bytes> = (0..5_u8).map(|index| Bytes::from(vec![index; 700_000 + usize::from(index)])).collect();
    let content = chunks.concat();
    let mut upload = store.put_multipart_opts(&path, PutMultipartOptions::default()).await?;
    // Upload the parts in reverse order.
    let parts: Vec<_> = chunks.iter().map(|chunk| upload.put_part(PutPayload::from(chunk.clone()))).collect();
    futures::future::try_join_all(parts.into_iter().rev()).await?;
    ensure!(matches!(store.head(&path).await, Err(Error::NotFound { .. })), "an incomplete upload must be invisible");
    upload.complete().await?;
    ensure!(store.get(&path).await?.bytes().await? == content);
    let ranges = [0..1, 699_999..700_002, 1_400_000..2_900_000, 3_500_000..3_500_010];
    let data = store.get_ranges(&path, &ranges).await?;
    for (range, data) in ranges.iter().zip(data) {
        ensure!(data == content[range.start as usize..range.end as usize], "{range:?}");
    }
    let suffix = store.get_opts(&path, GetOptions::new().with_range(Some(GetRange::Suffix(7)))).await?;
    ensure!(suffix.range == (3_500_003..3_500_010) && suffix.bytes().await? == content[3_500_003..]);
    let out_of_range = GetOptions::new().with_range(Some(GetRange::Offset(3_500_010)));
    ensure!(store.get_opts(&path, out_of_range).await.is_err());
    // An upload with a missing part cannot be completed.
    let mut partial_upload = store.put_multipart_opts(&path, PutMultipartOptions::default()).await?;
    drop(partial_upload.put_part("never sent".into()));
    ensure!(partial_upload.complete().await.is_err());
    partial_upload.abort().await?;
    ensure!(partial_upload.put_part("late".into()).await.is_err());
    ensure!(store.get(&path).await?.bytes().await? == content);
    cluster.finish(&[]).await
}

/// A reader gets the content that belongs to its etag, or an error.
#[tokio::test(flavor = "multi_thread")]
async fn overwrite_in_place_never_yields_mixed_content() -> Result<()> {
    const LENGTH: usize = 3 << 20;
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, ..ClusterOptions::default() }.fast_repair()).await?;
    // Disable local reads and limit read-ahead, to behave like a remote reader of a large object.
    let config = Config { read_ahead: ByteSize::kib(256), local_reads: false, ..cluster.client_config()? };
    let client = Client::connect(config).await?;
    let directory = types::Path::parse(b"/lake")?;
    client.objects().create_bucket(BUCKET, &directory, 0o700).await?;
    let store = AshlarStore::new(&client, BUCKET);
    let path = Path::from("changed");
    store.put(&path, vec![1; LENGTH].into()).await?;
    let mut stream = store.get(&path).await?.into_stream();
    let mut idle_reader = store.objects().open(BUCKET, b"changed").await?;
    let mut content = stream.try_next().await?.context("the stream is empty")?.to_vec();

    let file = types::Path::parse(b"/lake/changed")?;
    client.write_at(&file, 0, vec![2; LENGTH].into(), ContentOptions::default()).await?;
    until("the blocks of the old content are gone", async || {
        let replicas =
            ["dn1", "dn2", "dn3"].map(|name| cluster.replicas(name).map_or(usize::MAX / 4, |paths| paths.len()));
        Ok(replicas.iter().sum::<usize>() == 3)
    })
    .await?;
    let result = loop {
        match stream.try_next().await {
            Ok(Some(chunk)) => content.extend_from_slice(&chunk),
            Ok(None) => break Ok(()),
            Err(error) => break Err(error),
        }
    };
    ensure!(content.iter().all(|byte| *byte == 1), "the reader mixed old and new content");
    ensure!(result.is_err_and(|error| error.to_string().contains("changed while it was read")));
    let read_result = idle_reader.next_chunk().await.map(|chunk| chunk.map(|chunk| chunk.len()));
    ensure!(read_result.as_ref().is_err_and(|error| error.code() == Code::SourceChanged), "{read_result:?}");
    ensure!(store.get(&path).await?.bytes().await? == vec![2; LENGTH], "a new reader must see the new content");
    cluster.finish(&[]).await
}
