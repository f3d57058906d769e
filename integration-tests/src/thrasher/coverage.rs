//! Counts how often a run has used the features that clients enable by themselves.

use std::collections::BTreeMap;
use std::fmt;
use std::fs;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;

use super::old_tree::PRIVATE_FILE;
use crate::cluster::TestCluster;
use crate::http;

const NAMENODES: [&str; 3] = ["nn1", "nn2", "nn3"];
/// The time after which a namenode is assumed to be suspended.
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(5);

/// A feature whose use shows in the metrics or the audit logs of the namenodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TrackedFeature {
    LockDelegation,
    LockReturn,
    Journal,
    /// A mount has opened the private file of an [`OldTree`](super::OldTree).
    FileReadAhead,
    /// A mount has listed a private directory of an [`OldTree`](super::OldTree).
    DirectoryReadAhead,
    DirectQuery,
}

const SERIES: [(TrackedFeature, &str); 5] = [
    (TrackedFeature::LockDelegation, r#"operations_total{operation="DelegateLocks",result="ok"}"#),
    (TrackedFeature::LockReturn, r#"operations_total{operation="ReturnLocks",result="ok"}"#),
    (TrackedFeature::Journal, r#"operations_total{operation="OpenJournal",result="ok"}"#),
    (TrackedFeature::DirectoryReadAhead, r#"operations_total{operation="List",result="Denied"}"#),
    (TrackedFeature::DirectQuery, "direct_queries_total"),
];

/// The sums of counters over three namenodes and their restarts. They lack what a process counted after its last sample.
#[derive(Debug)]
pub struct FeatureCoverage {
    namenodes: Vec<SocketAddr>,
    last_values: BTreeMap<(SocketAddr, TrackedFeature), u64>,
    totals: BTreeMap<TrackedFeature, u64>,
}

impl FeatureCoverage {
    pub fn new(cluster: &TestCluster) -> Result<Self> {
        let namenodes = NAMENODES.into_iter().map(|name| cluster.web_address(name)).collect::<Result<_>>()?;
        Ok(Self { namenodes, last_values: BTreeMap::new(), totals: SERIES.map(|(feature, _)| (feature, 0)).into() })
    }

    /// Adds the increase of the counters of each namenode that responds.
    pub async fn sample(&mut self) {
        for &address in &self.namenodes {
            let scrape = tokio::time::timeout(SCRAPE_TIMEOUT, http::get(address, "/metrics", &[]));
            let Ok(Ok(response)) = scrape.await else { continue };
            let metrics = response.text();
            for (feature, series) in SERIES {
                let prefix = format!("ashlar_namenode_{series} ");
                let value: u64 = metrics.lines().find_map(|line| line.strip_prefix(&prefix)?.parse().ok()).unwrap_or(0);
                let last = self.last_values.insert((address, feature), value).unwrap_or(0);
                // A lower value is that of a new process.
                *self.totals.entry(feature).or_default() += value.checked_sub(last).unwrap_or(value);
            }
        }
    }

    /// Counts [`TrackedFeature::FileReadAhead`], which needs `audit = "all"`. The metrics cannot show it, because a mount
    /// opens files with its own rights.
    pub fn read_audit_logs(&mut self, cluster: &TestCluster) -> Result<()> {
        let is_prefetch = |line: &&str| {
            // A mirror reads the same file in a snapshot, by its path or below an inode number.
            let is_live = line.contains(r#""path":"/"#) && !line.contains("/.snapshot/");
            is_live && line.contains(PRIVATE_FILE) && line.contains(r#""operation":"Open""#)
        };
        let mut count = 0;
        for namenode in NAMENODES {
            for entry in fs::read_dir(cluster.root().join(namenode))? {
                let entry = entry?;
                if entry.file_name().to_string_lossy().starts_with("audit.log") {
                    count += fs::read_to_string(entry.path())?.lines().filter(is_prefetch).count() as u64;
                }
            }
        }
        self.totals.insert(TrackedFeature::FileReadAhead, count);
        Ok(())
    }

    pub fn count(&self, feature: TrackedFeature) -> u64 {
        self.totals.get(&feature).copied().unwrap_or(0)
    }

    /// Returns whether every feature was used.
    pub fn is_complete(&self) -> bool {
        self.totals.values().all(|count| *count > 0)
    }
}

impl fmt::Display for FeatureCoverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the namenodes count at least {:?}", self.totals)
    }
}
