//! Provokes each [`Reason`] through each interface, as `table` lists them.

mod csi;
mod interfaces;
mod nbd;
mod table;

use anyhow::{Context as _, Result, ensure};
use client::{Client, Reason};
use futures::future::LocalBoxFuture;
use integration_tests::{ClusterOptions, Release, TestCluster, create_master_key, no_mounts_here, skipped};

use self::interfaces::{Interfaces, library};
use self::table::TABLE;
use crate::local_users::no_other_users_here;
use crate::storage_classes::{options, run};

/// The account that makes the requests of a row. Version 0.2.0 does not identify `nobody`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Actor {
    Root = 0,
    Daemon = 1,
}

type LibraryCall = for<'a> fn(&'a Client) -> LocalBoxFuture<'a, Result<(), client::Error>>;

/// A step that the superuser takes before the requests of a row.
#[derive(Clone, Copy)]
enum RowStep {
    Command(&'static str),
    Library(LibraryCall),
}

/// A request and its expected failure, or `None` if the interface cannot trigger the reason.
type Cell<Failure> = Option<(&'static str, Failure)>;

struct Row {
    reason: Reason,
    /// The lowest cluster level that has the reason.
    since: u32,
    actor: Actor,
    setup: &'static [RowStep],
    /// A call, and the errno of its error.
    library: (LibraryCall, i32),
    /// Arguments, and a part of the message.
    command_line: Cell<&'static str>,
    /// A Python statement in the root of the mount, and its errno.
    mount: Cell<i32>,
    /// A Python statement with the file system `fs`, and its errno.
    python: Cell<i32>,
    /// A request with optional headers, and its status and code.
    s3: Cell<&'static str>,
    /// A request of WebHDFS, and its exception.
    hdfs: Cell<&'static str>,
    /// A file that is written and flushed, optionally after a command, and the error number of the protocol.
    nbd: Cell<u32>,
    /// Calls and commands that are separated by `; `, and the status of the last.
    csi: Cell<tonic::Code>,
}

impl Row {
    async fn prepare(&self, cluster: &TestCluster, client: &Client) -> Result<()> {
        for step in self.setup {
            match step {
                RowStep::Command(line) => run(cluster, line).map(drop),
                RowStep::Library(call) => call(client).await.map_err(Into::into),
            }
            .with_context(|| format!("preparing {:?}", self.reason))?;
        }
        Ok(())
    }

    /// Runs the requests of the row. Safe mode is enabled only during them, because it would block the setup of other
    /// rows.
    async fn run_requests<T>(&self, cluster: &TestCluster, requests: impl Future<Output = Result<T>>) -> Result<T> {
        if self.reason != Reason::SafeMode {
            return requests.await;
        }
        run(cluster, "admin safemode enter")?;
        let outcome = requests.await;
        run(cluster, "admin safemode leave")?;
        outcome
    }
}

#[test]
fn every_reason_has_one_row() {
    assert_eq!(TABLE.iter().map(|row| row.reason).collect::<Vec<_>>(), Reason::ALL);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_interface_reports_each_reason() -> Result<()> {
    if skipped("every_interface_reports_each_reason", &[no_mounts_here(), no_other_users_here()]) {
        return Ok(());
    }
    let mut interfaces = Interfaces::start().await?;
    let client = interfaces.cluster.client().await?;
    let mut mismatches = Vec::new();
    for row in TABLE {
        row.prepare(&interfaces.cluster, &client).await?;
        let row_mismatches = interfaces.check(row).await.with_context(|| format!("provoking {:?}", row.reason))?;
        mismatches.extend(row_mismatches.into_iter().map(|mismatch| format!("{:?}, {mismatch}", row.reason)));
    }
    ensure!(mismatches.is_empty(), "{}", mismatches.join("\n"));
    client.close().await?;
    interfaces.finish().await
}

async fn check_released_namenode(release: Release) -> Result<()> {
    if skipped("released_namenodes_yield_the_same_reasons", &[no_other_users_here()]) {
        return Ok(());
    }
    let options = ClusterOptions { program: Some(release.binary()?), master_key: release.level >= 4, ..options() };
    let mut cluster = TestCluster::start(options).await?;
    let client = cluster.client().await?;
    let mut rows: Vec<_> = TABLE.iter().filter(|row| row.since <= release.level).collect();
    // This row comes last, because it loses the master key.
    rows.sort_by_key(|row| row.reason == Reason::KeyUnavailable);
    for row in rows {
        row.prepare(&cluster, &client).await?;
        if row.reason == Reason::KeyUnavailable {
            cluster.stop("nn1").await?;
            std::fs::remove_file(cluster.master_key_file())?;
            create_master_key(&cluster.master_key_file())?;
            cluster.spawn("nn1")?;
        }
        let actual = row.run_requests(&cluster, library(&cluster, row)).await?;
        ensure!(actual == Some((Some(row.reason), row.library.1)), "{release:?}, {:?}: {actual:?}", row.reason);
    }
    client.close().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn released_namenodes_yield_the_same_reasons_beside_release() -> Result<()> {
    check_released_namenode(Release::under_test()?).await
}

/// The errors of 0.3.0 have no parts, so the client derives their reasons from the messages.
#[tokio::test(flavor = "multi_thread")]
async fn released_namenodes_yield_the_same_reasons_beside_0_3() -> Result<()> {
    check_released_namenode(Release::V0_3).await
}
