//! A mount and a client that append equal lines to one log. The mount is paused until its session expires, often with a commit in flight.

use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use client::{Client, ContentOptions, CreateOptions};
use integration_tests::TestMount;
use integration_tests::thrasher::ThrasherRng;

use crate::worker::{path, read_whole};
use crate::world::ThrasherState;

const LINE: &str = "sold one\n";
/// Enough synced lines for a journal.
const BURST: usize = 30;
/// Longer than the `session_timeout` of the cluster.
const PAUSE: Duration = Duration::from_secs(13);

/// Appends until the end of the run, counts the lines, and removes the log, which the ledger does not know.
pub(crate) async fn run(
    client: Client,
    mount: TestMount,
    run_state: Arc<ThrasherState>,
    mut rng: ThrasherRng,
) -> Result<TestMount> {
    // Longer than an inline file.
    let mut lines = 2000;
    let log = client.put(path("/equal"), Bytes::from(LINE.repeat(lines)), CreateOptions::default()).await?.inode;
    let script = format!(
        "yes '{}' | dd of=\"$0\" bs={} count={BURST} iflag=fullblock oflag=append,sync conv=notrunc",
        LINE.trim(),
        LINE.len()
    );
    while !run_state.is_over() {
        // With a file of a paused mount open, this process could not start a server.
        let writer =
            Command::new("sh").args(["-c", &script]).arg(mount.path().join("equal")).stderr(Stdio::piped()).spawn()?;
        tokio::time::sleep(Duration::from_millis(rng.roll(200))).await;
        mount.pause()?;
        tokio::time::sleep(PAUSE).await;
        let rival = client.append_whole(log, Bytes::from(LINE), ContentOptions::default()).await;
        mount.resume()?;
        run_state.count("equal appends", &rival);
        rival?;
        let output = tokio::task::spawn_blocking(|| writer.wait_with_output()).await??;
        ensure!(output.status.success(), "an append has failed: {}", String::from_utf8_lossy(&output.stderr));
        lines += BURST + 1;
    }
    let stored = read_whole(&client, "/equal").await?.context("the log is gone")?;
    ensure!(stored == LINE.repeat(lines).as_bytes(), "the log has {} of {lines} lines", stored.len() / LINE.len());
    client.delete(path("/equal"), false).await?;
    client.close().await?;
    Ok(mount)
}
