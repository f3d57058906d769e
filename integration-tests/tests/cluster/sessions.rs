//! Listing and ending sessions with `admin session`.

use std::net::TcpListener;

use anyhow::{Context, Result, ensure};
use client::{Admin, AppendOptions, Code};
use integration_tests::{ClusterOptions, TestCluster};
use serde_json::Value;
use types::Path;

#[tokio::test(flavor = "multi_thread")]
async fn ending_a_session_releases_its_files() -> Result<()> {
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    cluster.shell("echo first | ashlar fs put - /held")?;
    let holder = cluster.client().await?;
    let other = cluster.client().await?;
    let path = Path::parse(b"/held")?;
    let _writer = holder.append(&path, AppendOptions::default()).await?;
    let sessions: Value = serde_json::from_str(&cluster.ashlar(&["admin", "session", "ls", "--json"])?)?;
    let session = sessions.as_array().and_then(|sessions| sessions.last()).context("a session")?["session"].to_string();
    let refused = other.append(&path, AppendOptions::default()).await.map(drop);
    ensure!(refused.is_err_and(|error| error.code() == Code::LeaseHeld));
    let unconfirmed = cluster
        .ashlar(&["admin", "session", "end", &session])
        .expect_err("ending an active session requires --yes")
        .to_string();
    ensure!(unconfirmed.contains("add --yes"), "{unconfirmed}");
    cluster.ashlar(&["admin", "session", "end", &session, "--yes"])?;
    other.append(&path, AppendOptions::default()).await?.close().await?;
    let unknown =
        cluster.ashlar(&["admin", "session", "end", &session]).expect_err("the session has already ended").to_string();
    ensure!(unknown.contains("there is no session"), "{unknown}");
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_first_page_waits_for_a_hung_namenode() -> Result<()> {
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let holder = cluster.client().await?;
    holder.mkdir(&Path::parse(b"/opens-a-session")?, Default::default()).await?;
    // The kernel accepts connections to this socket, and nothing answers them.
    let hung = TcpListener::bind("127.0.0.1:0")?;
    hung.set_nonblocking(true)?;
    let take_connections = || hung.incoming().map_while(Result::ok).count();
    let mut config = cluster.client_config()?;
    config.namenodes.push(hung.local_addr()?.to_string());
    let admin = Admin::unconnected(&config);

    let first_page = admin.sessions_after(None, 1).await?;
    ensure!(first_page.len() == 1 && take_connections() > 0);
    ensure!(admin.sessions().await?.iter().any(|session| session.id == first_page[0].id));
    ensure!(take_connections() == 0, "a later page has looked for the leader again");
    cluster.finish(&[]).await
}
