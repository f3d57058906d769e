//! Rotates, rewraps and disables encryption keys, and rewrites files under other keys, while faults occur.
//!
//! A command may fail during a fault. The content must never change, and an acknowledged change of a key must hold.

use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use client::{Client, ContentOptions, CreateOptions, MkdirOptions};
use integration_tests::thrasher::ThrasherRng;
use integration_tests::{DEADLINE, Pattern, TestCluster, binary};

use crate::worker::{path, read_whole};
use crate::world::ThrasherState;

/// The keys of the other workers. They are rotated, but never disabled.
pub(crate) const SHARED_KEYS: [&str; 2] = ["first", "second"];
const OWN_KEY: &str = "third";
const DIRECTORY: &str = "/rewritten";
const FILE: &str = "/rewritten/file";
/// The interval between steps, which leaves most of the CPU to the workers.
const INTERVAL: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) fn create_keys(cluster: &TestCluster) -> Result<()> {
    SHARED_KEYS.into_iter().chain([OWN_KEY]).try_for_each(|key| cluster.create_encryption_key(key))
}

/// Returns the key of the files of a worker. Every third worker writes plaintext.
pub(crate) fn key_of_worker(number: u64) -> Option<&'static str> {
    SHARED_KEYS.get(number as usize % 3).copied()
}

/// Returns a client whose new files get the key of a worker.
pub(crate) async fn with_key_of_worker(client: Client, number: u64) -> Result<Client> {
    let Some(key) = key_of_worker(number) else { return Ok(client) };
    Ok(client.with_encryption_key(key).await?)
}

/// Repeats a request that an injected fault may fail, until the deadline.
async fn after_faults<T, E, F: Future<Output = Result<T, E>>>(request: impl Fn() -> F) -> Result<T, E> {
    let deadline = Instant::now() + DEADLINE;
    loop {
        match request().await {
            Err(_) if Instant::now() < deadline => tokio::time::sleep(RETRY_INTERVAL).await,
            result => return result,
        }
    }
}

pub(crate) struct KeyWorker {
    client: Client,
    config: PathBuf,
    run_state: Arc<ThrasherState>,
    rng: ThrasherRng,
    content: Vec<u8>,
}

impl KeyWorker {
    pub(crate) fn new(cluster: &TestCluster, client: Client, run_state: Arc<ThrasherState>, rng: ThrasherRng) -> Self {
        Self { client, config: cluster.root().join("client.toml"), run_state, rng, content: Vec::new() }
    }

    /// Runs rounds until the end of the run, and until one of them has rewritten its file.
    pub(crate) async fn run(mut self) -> Result<()> {
        let mut ticks = tokio::time::interval(INTERVAL);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut has_rewritten = false;
        while !self.run_state.is_over() || !has_rewritten {
            self.create_plaintext().await?;
            let shared_key = SHARED_KEYS[self.rng.roll(2) as usize];
            self.rewrite(shared_key).await?;
            ticks.tick().await;
            self.attempt("rotation", &["admin", "encryption", "rotate", shared_key]).await;
            self.attempt("rewrap", &["admin", "encryption", "rewrap"]).await;
            ticks.tick().await;
            if self.rewrite(OWN_KEY).await? {
                has_rewritten = true;
                self.disable_and_enable().await?;
            }
            self.client.delete(path(DIRECTORY), true).await?;
        }
        Ok(self.client.close().await?)
    }

    async fn create_plaintext(&mut self) -> Result<()> {
        let max_length = if self.rng.roll(3) == 0 { 16 << 10 } else { 600_000 };
        let content = Pattern(self.rng.next()).bytes(0, self.rng.between(100, max_length) as usize);
        self.client.mkdir(path(DIRECTORY), MkdirOptions::default()).await?;
        self.client.put(path(FILE), content.clone(), CreateOptions::default()).await?;
        self.content = content.to_vec();
        Ok(())
    }

    /// Overwrites a part of the file, and rewrites it under a key. Returns whether the rewrite was completed.
    async fn rewrite(&mut self, key: &str) -> Result<bool> {
        let offset = self.rng.roll(self.content.len() as u64 / 2) as usize;
        let data = Pattern(self.rng.next()).bytes(0, self.content.len() / 3);
        self.content[offset..offset + data.len()].copy_from_slice(&data);
        self.client.write_at(path(FILE), offset as u64, data, ContentOptions::default()).await?;
        self.client.set_directory_key(path(DIRECTORY), Some(key)).await?;
        let is_complete = self.attempt("rewrite", &["fs", "encrypt", "-R", DIRECTORY]).await;
        let actual = self.client.status(path(FILE)).await?.encryption_key;
        ensure!(!is_complete || actual.as_deref() == Some(key), "a file has {actual:?} after a rewrite under {key}");
        self.check_content().await?;
        Ok(is_complete)
    }

    async fn disable_and_enable(&self) -> Result<()> {
        after_faults(|| self.command(&["admin", "encryption", "disable", OWN_KEY])).await?;
        ensure!(read_whole(&self.client, FILE).await.is_err(), "a file was read with a disabled key");
        after_faults(|| self.command(&["admin", "encryption", "enable", OWN_KEY])).await?;
        self.check_content().await
    }

    async fn check_content(&self) -> Result<()> {
        // All replicas of a block can be temporarily unavailable.
        let content = after_faults(|| read_whole(&self.client, FILE)).await?;
        ensure!(content.as_ref() == Some(&self.content), "a change of keys has changed the content of a file");
        Ok(())
    }

    /// Runs and counts a command that may fail, and returns whether it succeeded.
    async fn attempt(&self, name: &'static str, arguments: &[&str]) -> bool {
        let result = self.command(arguments).await;
        self.run_state.count_and_log(name, &result);
        result.is_ok()
    }

    async fn command(&self, arguments: &[&str]) -> Result<()> {
        let mut command = Command::new(binary());
        command.args(arguments).env("ASHLAR_CONFIG", &self.config).env_remove("ASHLAR_CLUSTER");
        command.env("ASHLAR_CLIENT__USER__UID", "0").env("ASHLAR_CLIENT__USER__GID", "0");
        let output = tokio::task::spawn_blocking(move || command.output()).await??;
        ensure!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr).trim());
        Ok(())
    }
}
