//! A search that sends many large requests of one kind at once to three namenodes. Each must succeed.

use anyhow::{Context as _, Result, ensure};
use client::{Client, CreateOptions, XattrMode};
use futures::future::try_join_all;
use integration_tests::{ClusterOptions, Pattern, SearchEnd, TestCluster, test_seed};

use crate::support::{create_directory, create_empty, options, path, repeat};

/// The requests of different clients are joined only by the leader.
const CLIENTS: usize = 16;
const MAX_REQUESTS: u64 = 4000;
/// The size of a burst in a short run. Its uploads and its attributes exceed the 4 MiB of one message.
const SHORT_RUN_REQUESTS: usize = 400;
const INLINE_LENGTH: usize = 16_000;
const ATTRIBUTE_LENGTH: usize = 64 << 10;
const TARGET_LENGTH: usize = 4095;
const LISTED_LINKS: usize = 16;

#[derive(Debug, Clone, Copy)]
enum RequestKind {
    InlineUpload,
    SetAttribute,
    GetAttribute,
    Symlink,
    Listing,
}

const KINDS: [RequestKind; 5] = [
    RequestKind::InlineUpload,
    RequestKind::SetAttribute,
    RequestKind::GetAttribute,
    RequestKind::Symlink,
    RequestKind::Listing,
];

/// Sends one request, and checks its result.
async fn send(client: &Client, kind: RequestKind, number: usize) -> Result<()> {
    let longest_name = path(&format!("/{number:0255}"));
    let attribute = || Pattern(0).bytes(0, ATTRIBUTE_LENGTH);
    match kind {
        RequestKind::InlineUpload => {
            let content = Pattern(number as u64).bytes(0, INLINE_LENGTH);
            let file = client.put(longest_name, content, CreateOptions::default()).await?;
            ensure!(file.length.get() == INLINE_LENGTH as u64);
        }
        RequestKind::SetAttribute => {
            client.set_xattr(path("/file"), b"user.a", &attribute(), XattrMode::Any).await?;
        }
        RequestKind::GetAttribute => ensure!(client.xattr(path("/file"), b"user.a").await? == attribute()),
        RequestKind::Symlink => {
            client.symlink(&[b'x'; TARGET_LENGTH], longest_name).await?;
        }
        RequestKind::Listing => ensure!(client.list_page(path("/links"), b"").await?.0.len() == LISTED_LINKS),
    }
    Ok(())
}

async fn run_burst(kind: RequestKind, requests: usize) -> Result<()> {
    let cluster = TestCluster::start(ClusterOptions { namenodes: 3, ..options() }).await?;
    let clients = try_join_all((0..CLIENTS).map(|_| cluster.client())).await?;
    let first = &clients[0];
    create_empty(first, "/file").await?;
    send(first, RequestKind::SetAttribute, 0).await?;
    create_directory(first, "/links").await?;
    let link = async |number: usize| first.symlink(&[b'x'; TARGET_LENGTH], path(&format!("/links/{number}"))).await;
    repeat(LISTED_LINKS, link).await?;

    try_join_all((0..requests).map(|number| send(&clients[number % CLIENTS], kind, number))).await?;
    create_directory(first, "/after").await?;
    try_join_all(clients.iter().map(Client::close)).await?;
    cluster.until_healthy().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn every_request_of_a_burst_succeeds() -> Result<()> {
    let end = SearchEnd::from_env("ASHLAR_BURSTS_SECONDS", KINDS.len() as u64)?;
    let first_seed = test_seed();
    for round in (0..).take_while(|round| !end.is_reached(*round)) {
        let seed = first_seed + round;
        let kind = KINDS[(seed % KINDS.len() as u64) as usize];
        let random = Pattern(seed).bytes(0, 8).iter().fold(0, |number, byte| number << 8 | u64::from(*byte));
        let requests = match end {
            SearchEnd::Steps(_) => SHORT_RUN_REQUESTS,
            SearchEnd::Time(_) => (1 + random % MAX_REQUESTS) as usize,
        };
        run_burst(kind, requests).await.with_context(|| format!("ASHLAR_TEST_SEED={seed}: {requests} x {kind:?}"))?;
    }
    Ok(())
}
