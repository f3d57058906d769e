//! Files that are visible while they are written.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use client::{AppendOptions, Client, Error, FileWriter};
use integration_tests::thrasher::{ExpectedContent, PathState, ThrasherRng};
use types::{Code, Path};

use crate::worker::{FileWorker, path};
use crate::world::ThrasherState;

/// The time limit for a lost writer's lease to expire and its file to be recovered.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A file that is being written, and its expected content.
struct GrowingFile {
    run_state: Arc<ThrasherState>,
    name: String,
    content: ExpectedContent,
    /// The length that is acknowledged as visible.
    acknowledged_len: u64,
}

impl GrowingFile {
    fn update_ledger(&self) {
        self.run_state
            .ledger()
            .set(&self.name, PathState::File { content: self.content.clone(), min_length: self.acknowledged_len });
    }

    async fn write(&mut self, writer: &mut FileWriter, length: u64) -> Result<(), Error> {
        let seed = self.run_state.ledger().seed();
        let start = self.content.length();
        self.content.append(seed, length);
        // The ledger must allow the new bytes before they are sent.
        self.update_ledger();
        writer.write(Bytes::from(self.content.bytes(start, length as usize))).await
    }

    /// Writes `chunk_count` chunks of `chunk_size` bytes, and randomly flushes or syncs after each.
    async fn write_chunks(
        &mut self,
        writer: &mut FileWriter,
        chunk_count: u64,
        chunk_size: u64,
        rng: &mut ThrasherRng,
    ) -> Result<(), Error> {
        for _ in 0..chunk_count {
            self.write(writer, chunk_size).await?;
            match rng.roll(4) {
                0 => writer.flush().await?,
                1 => writer.sync().await?,
                _ => continue,
            }
            self.acknowledged_len = self.content.length();
            self.update_ledger();
        }
        Ok(())
    }

    async fn close(mut self, writer: FileWriter) -> Result<(), Error> {
        writer.close().await?;
        self.acknowledged_len = self.content.length();
        self.update_ledger();
        Ok(())
    }
}

impl FileWorker {
    fn track_file(&self, name: &str, content: ExpectedContent) -> GrowingFile {
        let run_state = Arc::clone(&self.run_state);
        let name = name.to_owned();
        let acknowledged_len = content.length();
        GrowingFile { run_state, name, content, acknowledged_len }
    }

    /// Streams a new file. One in eight is aborted instead of closed.
    pub(crate) async fn stream(&mut self, name: &str, chunk_count: u64, chunk_size: u64) -> Result<(), Error> {
        let mut tracker = self.track_file(name, ExpectedContent::default());
        let options = self.create_options();
        let ticket =
            self.run_state.ledger().begin(vec![(name.to_owned(), PathState::complete(ExpectedContent::default()))]);
        let mut writer = match self.client.create(&path(name), options).await {
            Ok(writer) => {
                self.run_state.ledger().done(ticket);
                writer
            }
            Err(error) => {
                self.run_state.ledger().unknown(ticket);
                return Err(error);
            }
        };
        tracker.write_chunks(&mut writer, chunk_count, chunk_size, &mut self.rng).await?;
        if self.rng.roll(8) > 0 {
            return tracker.close(writer).await;
        }
        writer.abort().await?;
        self.recover(name, true).await
    }

    pub(crate) async fn append(&mut self, name: &str, chunk_count: u64, chunk_size: u64) -> Result<(), Error> {
        let mut tracker = self.track_file(name, self.content(name));
        let options = AppendOptions { durability: self.durability() };
        let mut writer = self.client.append(&path(name), options).await?;
        tracker.write_chunks(&mut writer, chunk_count, chunk_size, &mut self.rng).await?;
        tracker.close(writer).await
    }

    /// Appends with a client that disappears abruptly, and then recovers the lease.
    pub(crate) async fn vanish(&mut self, name: &str, chunk_count: u64, chunk_size: u64) -> Result<(), Error> {
        let mut tracker = self.track_file(name, self.content(name));
        let config = self.config.clone();
        let durability = self.durability();
        let file = path(name);
        let mut rng = self.rng.child(chunk_count);
        let task = tokio::task::spawn_blocking(move || {
            // Shutting down a separate runtime stops the client's tasks and closes its sockets, like SIGKILL.
            let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
            let runtime = runtime.expect("failed to build a runtime");
            let write_result = runtime.block_on(async {
                let client = Client::connect(config).await?;
                let mut writer = client.append(&file, AppendOptions { durability }).await?;
                tracker.write_chunks(&mut writer, chunk_count, chunk_size, &mut rng).await?;
                // Leak the writer, so that it neither closes nor aborts.
                std::mem::forget(writer);
                Ok(())
            });
            runtime.shutdown_background();
            write_result
        });
        let write_result: Result<(), Error> = task.await.expect("the writer thread panicked");
        let force = self.rng.roll(2) == 0;
        self.recover(name, force).await?;
        write_result
    }

    /// Recovers the lease of a file, and records the resulting length in the ledger.
    async fn recover(&mut self, name: &str, force: bool) -> Result<(), Error> {
        let file = path(name);
        self.recover_lease(&file, force).await?;
        let length = self.client.stat(&file).await?.length.get();
        let result = self.run_state.ledger().narrow(name, length);
        if let Err(mismatch) = result {
            self.run_state.record_violation(format_args!("worker {}, after a recovery: {mismatch}", self.number));
        }
        Ok(())
    }

    async fn recover_lease(&self, file: &Path, force: bool) -> Result<(), Error> {
        let started = Instant::now();
        loop {
            match self.client.recover_lease(file, force).await {
                Err(error) if error.code() == Code::LeaseHeld && started.elapsed() < RECOVERY_TIMEOUT => {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
                result => return result,
            }
        }
    }
}
