//! Writes a file as a client of two HDFS gateways does: it repeats calls, and moves its stream from one gateway to the other.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use client::{CallId, Client, Code, CreateOptions, Error, FileWriter, InodeId, Relay};
use integration_tests::Pattern;
use integration_tests::thrasher::ThrasherRng;

use crate::worker::{path, read_whole};
use crate::world::ThrasherState;

const NAME: &str = "/relayed";
const WRITER: &str = "thrasher";
const MAX_STREAMS: u64 = 4;
const MAX_PIECE: u64 = 200_000;
/// The interval between files, which leaves most of the CPU to the workers.
const INTERVAL: Duration = Duration::from_secs(3);

pub(crate) struct RelayedWriter {
    gateways: [Relay; 2],
    run_state: Arc<ThrasherState>,
    rng: ThrasherRng,
    calls: u32,
    verified: u64,
}

impl RelayedWriter {
    pub(crate) async fn new(
        [one, other]: [Client; 2],
        run_state: Arc<ThrasherState>,
        rng: ThrasherRng,
    ) -> Result<Self> {
        Ok(Self { gateways: [one.relay().await?, other.relay().await?], run_state, rng, calls: 0, verified: 0 })
    }

    pub(crate) async fn run(mut self) -> Self {
        let mut ticks = tokio::time::interval(INTERVAL);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        while !self.run_state.is_over() {
            let written = self.write_file().await;
            self.run_state.count_and_log("relayed file", &written);
            ticks.tick().await;
        }
        self
    }

    /// Removes the file, which the ledger does not know.
    pub(crate) async fn finish(self) -> Result<()> {
        match self.gateways[0].client().delete(&path(NAME), false).await {
            Err(error) if error.code() != Code::NotFound => return Err(error.into()),
            _ => ensure!(self.verified > 0, "no relayed file was completed"),
        }
        for gateway in self.gateways {
            gateway.client().close().await?;
        }
        Ok(())
    }

    /// Sends one call to both gateways.
    async fn create(&mut self) -> Result<InodeId, Error> {
        self.calls += 1;
        let call = CallId { client: [7; 16], number: self.calls };
        let mut inodes = Vec::new();
        let options = CreateOptions { overwrite: true, ..CreateOptions::default() };
        for gateway in &self.gateways {
            let writer = gateway.acting_for(gateway.client().acting_user().clone(), Some(call)).writer(WRITER);
            inodes.push(writer.create(&path(NAME), &options).await?.inode);
        }
        if inodes[0] != inodes[1] {
            self.run_state.record_violation("a repeated call created a second file");
        }
        Ok(inodes[0])
    }

    async fn write_file(&mut self) -> Result<(), Error> {
        let inode = self.create().await?;
        let content = Pattern(self.rng.roll(u64::MAX)).bytes(0, ((MAX_STREAMS + 1) * MAX_PIECE) as usize);
        let mut flushed = 0;
        let mut abandoned = None::<FileWriter>;
        let writer = self.gateways[1].writer(WRITER);
        let (file, grant) = writer.file_and_grant(inode, false).await?;
        if grant.is_some() && self.rng.roll(2) == 0 {
            flushed = self.rng.between(1, MAX_PIECE.min(file.block_size.get()));
            writer.write_first_block(inode, vec![content.slice(..flushed as usize)], file.copies()).await?;
        }
        for turn in 0..self.rng.between(1, MAX_STREAMS) {
            let mut stream = self.gateways[turn as usize % 2].writer(WRITER).stream(inode).await?;
            if stream.position() < flushed {
                self.run_state.record_violation("a relayed stream lost flushed bytes");
            }
            if let Some(fenced) = abandoned.take()
                && fenced.close().await.is_ok()
            {
                self.run_state.record_violation("a fenced stream was closed");
            }
            // The later flushes overlap and are not committed. They are synced, because all datanodes may lose power.
            let mut flushes = Vec::new();
            for _ in 0..3 {
                let length = self.rng.between(1, MAX_PIECE / 3) as usize;
                stream.write(content.slice(stream.position() as usize..).slice(..length)).await?;
                flushes.push(stream.start_flush(true).await?);
            }
            for flush in flushes {
                flush.await?;
            }
            flushed = stream.position();
            let reader = &self.gateways[(turn as usize + 1) % 2];
            if reader.flushed_length(&reader.client().stat(inode).await?).await? < flushed {
                self.run_state.record_violation("a reader does not see the flushed length of a relayed stream");
            }
            if self.rng.roll(2) == 0 {
                stream.close().await?;
            } else {
                abandoned = Some(stream);
            }
        }
        if let Some(last) = abandoned {
            last.close().await?;
        }
        self.gateways[0].writer(WRITER).close(inode).await?;
        if read_whole(self.gateways[1].client(), NAME).await?.as_deref() != Some(&content[..flushed as usize]) {
            self.run_state.record_violation("a relayed file has other bytes than its streams have flushed");
        }
        self.verified += 1;
        Ok(())
    }
}
