//! Listing and ending sessions with `admin session`.

use anyhow::{Context, Result, ensure};
use client::{AppendOptions, Code};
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
