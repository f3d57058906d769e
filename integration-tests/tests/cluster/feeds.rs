//! Change feeds, through the library and the command line.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use client::objects::{PutOptions, Versioning};
use client::{
    Bytes, Client, Config, CreateOptions, EventStream, FeedEvent, FeedRetention, FeedStart, MkdirOptions, Path,
    ReadFrom,
};
use futures::TryStreamExt as _;
use futures::future::try_join_all;
use integration_tests::manual::blocks;
use integration_tests::{ClusterOptions, DEADLINE, TestCluster, until};
use serde_json::Value;

use crate::erasure_coding::ScrapedMetrics;
use crate::snapshots::check_refused;

fn path(text: impl AsRef<[u8]>) -> Path {
    Path::parse(text.as_ref()).expect("a valid path")
}

/// Starts a cluster with a feed on `/d`.
async fn start(namenodes: usize) -> Result<(TestCluster, Client)> {
    let cluster =
        TestCluster::start(ClusterOptions { namenodes, datanodes: 1, superuser: true, ..ClusterOptions::default() })
            .await?;
    let client = cluster.client().await?;
    enable(&client, "/d".to_owned()).await?;
    Ok((cluster, client))
}

async fn enable(client: &Client, directory: String) -> Result<()> {
    client.mkdir(path(&directory), MkdirOptions::default()).await?;
    Ok(client.enable_feed(path(&directory), FeedRetention::default()).await?)
}

async fn touch(client: &Client, name: impl AsRef<[u8]>) -> Result<()> {
    Ok(client.put(path(name), Bytes::new(), CreateOptions::default()).await.map(drop)?)
}

async fn next(events: &mut EventStream) -> Result<FeedEvent> {
    tokio::time::timeout(DEADLINE, events.try_next()).await??.context("the stream has ended")
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_continue_across_killed_leaders() -> Result<()> {
    let (mut cluster, client) = start(3).await?;
    let reader = Client::connect(Config { read_from: ReadFrom::Any, ..cluster.client_config()? }).await?;
    let mut followers = Vec::new();
    for client in [&client, &reader] {
        let mut events = client.events(path("/d"), FeedStart::Now).await?;
        followers.push(tokio::spawn(async move {
            for index in 0..60 {
                let event = next(&mut events).await?;
                ensure!(
                    event.path == index.to_string().as_bytes() && event.cursor == events.cursor(),
                    "{index}: {event:?}"
                );
            }
            Ok(())
        }));
    }
    for index in 0..60 {
        touch(&client, format!("/d/{index}")).await?;
        if index % 30 == 15 {
            let leader = cluster.leader().await?;
            cluster.kill(&leader)?;
            cluster.spawn(&leader)?;
        }
    }
    try_join_all(followers).await?.into_iter().collect::<Result<()>>()?;
    cluster.until_healthy().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn cursor_file_resumes_until_it_expires() -> Result<()> {
    let (cluster, client) = start(1).await?;
    let file = cluster.root().join("cursor");
    let watch = format!("ashlar fs watch /d --once --cursor-file {}", file.display());
    touch(&client, "/d/before").await?;
    ensure!(cluster.shell(&watch)?.is_empty());
    touch(&client, b"/d/a\nremoved \x1b\xff").await?;
    ensure!(cluster.shell(&watch)? == "created    /d/a\\nremoved \\u{1b}\\xff\n");
    client.rename(path("/d/before"), path(b"/d/\"\xff"), false).await?;
    touch(&client, "/d/filtered").await?;
    // Output that fails must leave the cursor where it was.
    check_refused(&cluster, &format!("{watch} >/dev/full"), "standard output")?;
    let line: Value = serde_json::from_str(&cluster.shell(&format!("{watch} --json --kind renamed"))?)?;
    ensure!(line["old_path"] == "/d/before" && line["path_hex"] == "2f642f22ff", "{line}");
    ensure!(ScrapedMetrics::scrape(&cluster).await?.get("feed_events{directory=\"/d\"}") == 4);

    touch(&client, "/d/missed").await?;
    cluster.shell("ashlar fs feed enable /d --max-age 1s")?;
    until("the feed is trimmed", async || Ok(client.feeds().await?[0].events == 0)).await?;
    check_refused(&cluster, &watch, "the cursor has expired")?;
    for rubbish in [&b""[..], b"\xff\xfe1\0", &[b'7'; 5000]] {
        std::fs::write(&file, rubbish)?;
        check_refused(&cluster, &watch, "does not contain a cursor")?;
    }
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn events_identify_versions_of_objects() -> Result<()> {
    let (cluster, client) = start(1).await?;
    cluster.shell("ashlar object mb bucket && ashlar fs feed enable /s3")?;
    client.objects().set_versioning("bucket", Versioning::Enabled).await?;
    let mut events = client.events(path("/s3/bucket"), FeedStart::Now).await?;
    let mut previous_version = None;
    for replaces in [false, true] {
        let object = client.objects().put("bucket", b"key", "data".into(), PutOptions::default()).await?;
        let event = next(&mut events).await?;
        ensure!(
            event.etag == Some(object.etag) && event.replaces == replaces && event.version > previous_version,
            "{event:?}"
        );
        previous_version = event.version;
    }
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn feeds_and_events_span_pages() -> Result<()> {
    let (cluster, client) = start(1).await?;
    try_join_all((0..128).map(|index| enable(&client, format!("/{index}")))).await?;
    ensure!(client.feeds().await?.len() == 129);
    let parent = format!("/d{}", format!("/{}", "n".repeat(250)).repeat(15));
    client.mkdir(path(&parent), MkdirOptions { parents: true, ..MkdirOptions::default() }).await?;
    try_join_all((0..200).map(|index| touch(&client, format!("{parent}/{index}")))).await?;
    let page = client.read_events(path("/d"), FeedStart::Oldest, Duration::ZERO).await?;
    ensure!(page.cursor != page.end, "one page has all events");
    ensure!(cluster.shell("ashlar fs watch /d --from-oldest --once")?.lines().count() == 215);
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn documented_examples_work() -> Result<()> {
    let (cluster, _) = start(1).await?;
    let run = |line: &str| cluster.shell(&format!("cd {} && {line}", cluster.root().display()));
    for block in blocks("docs/change-feed.md")? {
        let is_script = block.language == "sh";
        let (commands, expected): (Vec<_>, Vec<_>) =
            block.lines.iter().partition(|line| is_script || line.starts_with("$ "));
        let output = commands.iter().map(|line| run(line.trim_start_matches("$ "))).collect::<Result<String>>()?;
        ensure!(is_script || output.lines().eq(expected), "{output}");
    }
    cluster.finish(&[]).await
}
