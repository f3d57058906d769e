//! Writes a file through write journals, leaves each to recovery, and compares the file with the records that were acknowledged.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use client::{Client, CreateOptions, FileJournal};
use integration_tests::Pattern;
use integration_tests::thrasher::ThrasherRng;
use types::Timestamp;

use crate::worker::{path, read_whole};
use crate::world::ThrasherState;

const NAME: &str = "/journaled";
const LENGTH: u64 = 256 << 10;
const MAX_RECORD: u64 = 6000;
/// The interval between journals, which leaves most of the CPU to the workers.
const INTERVAL: Duration = Duration::from_secs(2);

pub(crate) struct JournalWorker {
    client: Client,
    run_state: Arc<ThrasherState>,
    rng: ThrasherRng,
    content: Vec<u8>,
}

impl JournalWorker {
    pub(crate) async fn new(client: Client, run_state: Arc<ThrasherState>, rng: ThrasherRng) -> Result<Self> {
        let content = Pattern(0).bytes(0, LENGTH as usize);
        client.put(&path(NAME), content.clone(), CreateOptions::default()).await?;
        Ok(Self { client, run_state, rng, content: content.to_vec() })
    }

    pub(crate) async fn run(mut self) -> Result<Self> {
        let mut ticks = tokio::time::interval(INTERVAL);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        while !self.run_state.is_over() {
            let opened = async { self.client.open_journal(self.client.stat(&path(NAME)).await?.inode).await }.await;
            self.run_state.count_and_log("journal", &opened);
            if let Ok(journal) = opened {
                self.write_and_recover(&journal).await?;
            }
            ticks.tick().await;
        }
        Ok(self)
    }

    /// Removes the file, which the ledger does not know.
    pub(crate) async fn finish(self) -> Result<()> {
        self.client.delete(&path(NAME), false).await?;
        Ok(self.client.close().await?)
    }

    async fn write_and_recover(&mut self, journal: &FileJournal) -> Result<()> {
        // The content if the last record survives although it was not acknowledged.
        let mut in_doubt = self.content.clone();
        for _ in 0..self.rng.between(1, 200) {
            let offset = self.rng.roll(LENGTH - MAX_RECORD);
            let data = Pattern(self.rng.roll(u64::MAX)).bytes(0, self.rng.between(1, MAX_RECORD) as usize);
            let range = offset as usize..offset as usize + data.len();
            let Some(end) = journal.append(&[(offset, data.clone())], Timestamp::EPOCH) else { break };
            in_doubt[range.clone()].copy_from_slice(&data);
            if !journal.wait_until_durable(end).await {
                break;
            }
            self.content[range].copy_from_slice(&data);
        }
        // This client has the default timeout, so both requests must succeed.
        journal.hand_over().await?;
        let recovered = read_whole(&self.client, NAME).await?.context("the journaled file is missing")?;
        if recovered != self.content && recovered != in_doubt {
            self.run_state.record_violation("the recovery of a journal lost an acknowledged record");
        }
        self.content = recovered.to_vec();
        Ok(())
    }
}
