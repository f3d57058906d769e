//! A file that is written through a mount with a sync after each write, so that it gets a write journal.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};

use crate::cluster::TestCluster;
use crate::content::Pattern;
use crate::http::get;
use crate::wait::until;

/// The initial file length, which exceeds the inline limit.
const INITIAL_LENGTH: usize = 64 << 10;
/// The size of each write. It is not a multiple of the chunk size, so syncs end inside chunks.
const RECORD: usize = 1000;

/// An open file, and the content that its syncs have acknowledged.
#[derive(Debug)]
pub struct SyncedFile {
    /// The handle for positioned writes.
    pub file: File,
    appender: File,
    /// The content after the last write that succeeded.
    pub content: Vec<u8>,
    writes: u64,
}

impl SyncedFile {
    /// Creates or replaces the file.
    pub fn create(path: &Path) -> io::Result<Self> {
        let content = Pattern(0).bytes(0, INITIAL_LENGTH).to_vec();
        let mut file = File::options().read(true).write(true).create(true).truncate(true).open(path)?;
        file.write_all(&content)?;
        file.sync_all()?;
        Ok(Self { file, appender: File::options().append(true).open(path)?, content, writes: 0 })
    }

    /// Appends without a sync.
    pub fn append(&mut self, data: &[u8]) -> io::Result<()> {
        self.appender.write_all(data)?;
        self.content.extend_from_slice(data);
        Ok(())
    }

    /// Appends and overwrites in turn, with a sync after each of `count` writes.
    pub fn write_synced(&mut self, count: u64) -> io::Result<()> {
        for _ in 0..count {
            self.writes += 1;
            let data = Pattern(self.writes).bytes(0, RECORD);
            if self.writes.is_multiple_of(2) {
                self.append(&data)?;
            } else {
                let offset = self.writes as usize * 7919 % (self.content.len() - RECORD);
                self.file.write_all_at(&data, offset as u64)?;
                self.content[offset..offset + RECORD].copy_from_slice(&data);
            }
            self.file.sync_data()?;
        }
        Ok(())
    }

    /// Writes until the file has a journal, and then adds writes that are unlikely to be checkpointed before this
    /// returns.
    pub async fn write_into_journal(&mut self, cluster: &TestCluster) -> Result<()> {
        until("the file has a write journal", async || {
            self.write_synced(20)?;
            Ok(journal_counts(cluster).await?.0 > 0)
        })
        .await?;
        Ok(self.write_synced(40)?)
    }

    /// Checks that `actual` equals the acknowledged content.
    pub fn check(&self, actual: &[u8]) -> Result<()> {
        let expected = self.content.len();
        let mismatch = actual.iter().zip(&self.content).position(|(a, b)| a != b);
        ensure!(
            actual == self.content,
            "{} of {expected} synced bytes, first difference at {mismatch:?}",
            actual.len()
        );
        Ok(())
    }
}

/// Returns the numbers of journals that clients hold and that wait for recovery, from the metrics of the leader.
pub async fn journal_counts(cluster: &TestCluster) -> Result<(u64, u64)> {
    let metrics = get(cluster.web_address(&cluster.leader().await?)?, "/metrics", &[]).await?.text();
    let gauge = |name: &str| -> Result<u64> {
        Ok(metrics.lines().find_map(|line| line.strip_prefix(name)).context("gauge not found")?.parse()?)
    };
    Ok((gauge("ashlar_namenode_write_journals ")?, gauge("ashlar_namenode_write_journals_recovering ")?))
}
