//! Files with more extents than one command may change.

use anyhow::{Result, ensure};
use client::objects::{PutOptions, Source};
use client::{AttrChange, Code, ContentOptions, CreateOptions};

use crate::support::{check_refused, create_empty, create_fragmented, options, path, read, start};

const MAX_EXTENTS: usize = 10_000;
const MAX_OBJECT_EXTENTS: usize = 65_536;

#[tokio::test(flavor = "multi_thread")]
async fn stepwise_operations_cover_all_extents() -> Result<()> {
    let (cluster, client) = start(options()).await?;
    let content = create_fragmented(&client, "/file", MAX_EXTENTS + 10).await?;
    ensure!(read(&client, "/file").await? == content);

    let mut offsets = Vec::new();
    loop {
        let page = client.extents(path("/file"), offsets.last().map_or(0, |last| last + 1)).await?;
        offsets.extend(page.data.iter().map(|(offset, _)| *offset));
        if !page.more {
            break;
        }
    }
    ensure!(offsets.into_iter().eq((0..content.len() as u64).step_by(2)));

    client.copy(path("/file"), path("/copy"), CreateOptions::default()).await?;
    ensure!(read(&client, "/copy").await? == content);
    client.clone_range(path("/file"), (0, u64::MAX), path("/copy"), 1, ContentOptions::default()).await?;
    ensure!(read(&client, "/copy").await? == [&content[..1], &content].concat());

    client.truncate(path("/copy"), 1, ContentOptions::default()).await?;
    ensure!(client.extents(path("/copy"), 0).await?.data == [(0, 1)]);
    client.punch(path("/file"), 1, content.len() as u64, ContentOptions::default()).await?;
    ensure!(client.extents(path("/file"), 0).await?.data == [(0, 1)]);
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn atomic_operations_refuse_too_many_extents() -> Result<()> {
    let (cluster, client) = start(options()).await?;
    let mut content = create_fragmented(&client, "/source", MAX_EXTENTS + 1).await?;
    create_empty(&client, "/target").await?;
    let write_options = ContentOptions::default();
    let sources = [path("/source").into()];
    let replication = AttrChange { replication: Some(2), ..AttrChange::default() };

    check_refused(client.set_attr(path("/source"), replication).await, Code::TooLarge, "more than 10000")?;
    check_refused(
        client.concat(path("/target"), &sources, write_options).await,
        Code::TooLarge,
        "more than 10000 extents",
    )?;
    let overwritten = client.write_at(path("/source"), 0, vec![7; content.len()].into(), write_options).await;
    check_refused(overwritten, Code::TooLarge, "more than 10000 extents")?;
    ensure!(read(&client, "/source").await? == content);
    ensure!(read(&client, "/target").await?.is_empty());

    content.pop();
    client.truncate(path("/source"), content.len() as u64, write_options).await?;
    client.concat(path("/target"), &sources, write_options).await?;
    ensure!(read(&client, "/target").await? == content);
    ensure!(client.set_attr(path("/target"), replication).await?.replication == 2);
    client.set_attr(path("/target"), AttrChange { replication: Some(1), ..replication }).await?;
    client.write_at(path("/target"), 0, vec![7; content.len()].into(), write_options).await?;
    ensure!(read(&client, "/target").await? == vec![7; content.len()]);
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn object_copy_refuses_too_many_extents() -> Result<()> {
    let (cluster, client) = start(options()).await?;
    let objects = client.objects();
    objects.create_bucket("lake", &path("/lake"), 0o755).await?;
    create_fragmented(&client, "/lake/source", MAX_OBJECT_EXTENTS + 1).await?;
    let object = objects.head("lake", b"source").await?;
    let source =
        Source { bucket: "lake".into(), key: b"source".into(), inode: object.attributes.inode, etag: object.etag };
    let copied = objects.copy(&source, "lake", b"copy", PutOptions::default()).await;
    check_refused(copied, Code::TooLarge, "more than 65536 extents")?;
    check_refused(objects.head("lake", b"copy").await, Code::NotFound, "copy")?;
    cluster.finish(&[]).await
}
