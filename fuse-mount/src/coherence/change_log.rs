//! Remembers which inodes have changed recently, whether or not their names are tracked.

use std::collections::HashMap;

use types::InodeId;
use write_back::CacheTicket;

/// The maximum number of inodes. Beyond it, all inodes count as changed, and the log starts again.
const MAX_INODES: usize = 1 << 16;

/// The clock at the last change of each inode.
#[derive(Debug, Default)]
pub(super) struct ChangeLog {
    changes: HashMap<InodeId, u64>,
    /// The clock when the log was last cleared.
    cleared_at: u64,
}

impl ChangeLog {
    pub(super) fn record(&mut self, inode: InodeId, clock: u64) {
        if self.changes.len() >= MAX_INODES {
            self.changes.clear();
            self.cleared_at = clock;
        }
        self.changes.insert(inode, clock);
    }

    /// Returns whether an inode may have changed since `ticket`.
    pub(super) fn has_changed(&self, inode: InodeId, ticket: CacheTicket) -> bool {
        *self.changes.get(&inode).unwrap_or(&self.cleared_at) > ticket.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn change_is_reported_after_the_log_overflows() {
        let mut log = ChangeLog::default();
        let inode = InodeId::new(1);
        log.record(inode, 5);
        assert!(log.has_changed(inode, CacheTicket(4)));
        assert!(!log.has_changed(inode, CacheTicket(5)));
        (2..).take(MAX_INODES).for_each(|number| log.record(InodeId::new(number), 9));
        assert_eq!(log.changes.len(), 1);
        assert!(log.has_changed(inode, CacheTicket(4)));
        assert!(!log.has_changed(inode, CacheTicket(9)));
    }
}
