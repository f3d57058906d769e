//! Streams that sync a record and then idle until the end of the run, like quiet logs. They must keep all their copies while they are open.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::Bytes;
use client::{Client, Code, CreateOptions, Error, FileWriter};
use integration_tests::{Pattern, TestCluster, until_ok};

use crate::worker::{path, read_whole};
use crate::world::ThrasherState;

const PREFIX: &str = "/idle-";
/// The interval between new streams, so that they begin under different faults.
const INTERVAL: Duration = Duration::from_secs(10);
/// Not a multiple of the chunk size.
const RECORD: usize = 30_001;

pub(crate) struct IdleStreams {
    client: Client,
    started: u64,
    /// The streams whose record was acknowledged, by their numbers.
    streams: Vec<(u64, FileWriter)>,
}

fn record(number: u64) -> Bytes {
    Pattern(u64::MAX - 1 - number).bytes(0, RECORD)
}

impl IdleStreams {
    pub(crate) async fn run(client: Client, run_state: Arc<ThrasherState>) -> Self {
        let mut streams = Vec::new();
        let mut ticks = tokio::time::interval(INTERVAL);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut started = 0;
        while !run_state.is_over() {
            // A stream that fails before its sync has promised nothing.
            streams.extend(start_stream(&client, started).await.map(|stream| (started, stream)));
            started += 1;
            ticks.tick().await;
        }
        Self { client, started, streams }
    }

    /// Checks the copies and the content of all streams before it closes any, and removes the files, which the ledger does not know.
    pub(crate) async fn finish(self, cluster: &TestCluster) -> Result<()> {
        ensure!(!self.streams.is_empty(), "no idle stream has synced");
        for (number, _) in &self.streams {
            let name = format!("{PREFIX}{number}");
            until_ok("an idle stream has all its copies", async || {
                let blocks = cluster.ashlar(&["admin", "fsck", "--blocks", &name])?;
                // The disks are searched, because a leader that ignores open blocks would call them healthy.
                let copies = || cluster.files_containing(record(*number).slice(RECORD - 64..));
                ensure!(!blocks.contains("being written") || copies()?.len() >= 3, "{blocks}");
                Ok(())
            })
            .await?;
            ensure!(
                read_whole(&self.client, &name).await?.as_deref() == Some(&record(*number)[..]),
                "{name} has lost synced bytes"
            );
        }
        for (_, stream) in self.streams {
            // A stream may have lost its session or its last datanode since its sync.
            drop(stream.close().await);
        }
        for number in 0..self.started {
            match self.client.delete(&path(&format!("{PREFIX}{number}")), false).await {
                Err(error) if error.code() != Code::NotFound => return Err(error.into()),
                _ => {}
            }
        }
        Ok(self.client.close().await?)
    }
}

async fn start_stream(client: &Client, number: u64) -> Result<FileWriter, Error> {
    let options = CreateOptions { atomic: false, ..CreateOptions::default() };
    let mut stream = client.create(&path(&format!("{PREFIX}{number}")), options).await?;
    stream.write(record(number)).await?;
    stream.sync().await?;
    Ok(stream)
}
