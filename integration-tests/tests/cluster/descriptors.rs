//! Servers with low limits of descriptors.

use std::fs::{self, Permissions};
use std::io::Write as _;
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use client::MkdirOptions;
use integration_tests::{ClusterOptions, TestCluster, binary, until};
use types::Path;

/// Returns a script that runs the program with these limits.
fn limited_program(cluster: &TestCluster, soft: usize, hard: usize) -> Result<PathBuf> {
    let program = cluster.root().join("limited-ashlar");
    let script = format!("#!/bin/sh\nulimit -Sn {soft} && ulimit -Hn {hard} && exec '{}' \"$@\"\n", binary().display());
    fs::write(&program, script)?;
    fs::set_permissions(&program, Permissions::from_mode(0o755))?;
    Ok(program)
}

#[tokio::test(flavor = "multi_thread")]
async fn servers_raise_their_soft_limit() -> Result<()> {
    let mut cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    let program = limited_program(&cluster, 256, 1024)?;
    for name in ["nn1", "dn1"] {
        cluster.stop(name).await?;
        cluster.spawn_with(name, &program, &[])?;
        let limits = fs::read_to_string(format!("/proc/{}/limits", cluster.pid(name)?))?;
        let limit = limits.lines().find_map(|line| line.strip_prefix("Max open files")).context("no limit of files")?;
        ensure!(limit.split_whitespace().eq(["1024", "1024", "files"]), "{name} has the limits {limit}");
    }
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_leave_descriptors_for_the_state() -> Result<()> {
    const LIMIT: usize = 128;
    /// The preface and the empty settings of an HTTP/2 client.
    const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
    let options = ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() };
    let mut cluster = TestCluster::start(options.with("ASHLAR_NAMENODE__FLUSH_INTERVAL", "200ms")).await?;
    let program = limited_program(&cluster, LIMIT, LIMIT)?;
    cluster.stop("nn1").await?;
    cluster.spawn_with("nn1", &program, &[])?;
    let client = cluster.client().await?;
    let address = cluster.address("nn1")?;
    let mut idle_connections = Vec::new();
    for _ in 0..LIMIT {
        let mut connection = TcpStream::connect(&address)?;
        // The namenode may have refused it already.
        let _ = connection.write_all(PREFACE);
        idle_connections.push(connection);
    }
    until("connections are refused", async || Ok(cluster.log_of("nn1").contains("cannot accept a connection"))).await?;
    let newest_table = || -> Result<_> {
        let files = fs::read_dir(cluster.root().join("nn1/state"))?.filter_map(|file| Some(file.ok()?.path()));
        Ok(files.filter(|path| path.extension().is_some_and(|extension| extension == "sst")).max())
    };
    for name in ["/first", "/second"] {
        let before = newest_table()?;
        client.mkdir(&Path::parse(name.as_bytes())?, MkdirOptions::default()).await?;
        until("the state is flushed", async || Ok(newest_table()? > before)).await?;
    }
    drop(idle_connections);
    client.close().await?;
    cluster.until_healthy().await?;
    cluster.finish(&[]).await
}
