//! Keeps the newest audit entries in memory for the web page.

use std::collections::VecDeque;

use nonpoison::{Mutex, MutexGuard};
use proto::v1;

use super::line;

/// The maximum number of entries kept in memory.
const CAPACITY: usize = 1000;

#[derive(Debug, Default)]
pub(super) struct RecentAuditEntries(Mutex<VecDeque<v1::AuditEntry>>);

impl RecentAuditEntries {
    /// Loads entries from the log lines that were written before the last restart. Skips invalid lines.
    pub(super) fn load(&self, lines: &[u8]) {
        lines.split(|byte| *byte == b'\n').filter_map(line::read).for_each(|entry| self.push(entry));
    }

    fn entries(&self) -> MutexGuard<'_, VecDeque<v1::AuditEntry>> {
        self.0.lock()
    }

    pub(super) fn push(&self, entry: v1::AuditEntry) {
        let mut entries = self.entries();
        if entries.len() >= CAPACITY {
            entries.pop_front();
        }
        entries.push_back(entry);
    }

    pub(super) fn newest(&self, limit: usize) -> Vec<v1::AuditEntry> {
        self.entries().iter().rev().take(limit).cloned().collect()
    }
}
