//! Decides how far the log may be truncated.

use tracing::{debug, warn};

use super::{Core, CoreOutput, StageProgress};

impl<P, R> Core<P, R> {
    /// Keeps at least this much log for an absent member from now on.
    pub fn raise_log_keep(&mut self, bytes: u64) {
        self.settings.log_keep = self.settings.log_keep.max(bytes);
    }

    /// Truncates the log as far as permitted, even if that frees only one entry.
    pub fn truncate_now(&mut self, progress: StageProgress, persisted_by: impl Fn(u64) -> u64) {
        self.progress = progress;
        self.apply_progress();
        self.truncate(persisted_by, 1);
    }

    /// Truncates the log as far as invariant 5 permits, if that frees at least `min_entries` entries or more than a
    /// sixteenth of `log_keep`.
    pub(super) fn truncate(&mut self, persisted_by: impl Fn(u64) -> u64, min_entries: u64) {
        // The library reads the log from its own applied index, which lags while committed entries are not durable on
        // this member.
        let own_index = self.progress.persisted.min(self.node.raft.raft_log.applied);
        let mut truncatable_index = self.progress.truncatable;
        if self.is_leader() {
            let storage = self.node.store();
            let other_nodes =
                self.node.raft.prs().iter().map(|(node, _)| *node).filter(|node| *node != self.settings.node);
            let min_persisted = min_persisted(own_index, other_nodes.map(persisted_by));
            let index = min_persisted.max(storage.size_estimate().floor(self.settings.log_keep)).min(own_index);
            truncatable_index = truncatable_index
                .max(storage.retention_index().map_or(index, |retention_index| index.min(retention_index)));
            self.outputs.push(CoreOutput::Truncatable(truncatable_index));
        }
        let storage = self.node.store();
        let index = truncatable_index.min(own_index);
        let is_below_minimum = index < storage.truncated() + min_entries;
        if index <= storage.truncated()
            || (is_below_minimum && storage.size_estimate().bytes_up_to(index) <= self.settings.log_keep / 16)
        {
            return;
        }
        match self.node.mut_store().truncate(index) {
            Ok(term) => {
                debug!(index, "log prefix truncated");
                self.outputs.push(CoreOutput::Truncate { index, term });
            }
            Err(error) => warn!(index, %error, "cannot truncate the log"),
        }
    }
}

/// Returns the lowest persisted index of all members. A member that has not reported since this process started counts
/// as 0.
fn min_persisted(own_index: u64, other_indexes: impl Iterator<Item = u64>) -> u64 {
    other_indexes.fold(own_index, u64::min)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks invariant 5: one silent member prevents truncation while the log is short.
    #[test]
    fn slowest_member_limits_truncation() {
        assert_eq!(min_persisted(100, [70, 0].into_iter()), 0);
        assert_eq!(min_persisted(100, [70, 200].into_iter()), 70);
        assert_eq!(min_persisted(50, [70, 200].into_iter()), 50);
        assert_eq!(min_persisted(9, [].into_iter()), 9);
    }
}
