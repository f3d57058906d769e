//! The repairs that wait for capacity in the order queue.

use std::collections::BTreeSet;

use namespace::repair::Urgency;
use types::BlockId;

/// The maximum number of blocks in the backlog, which take about 40 MB.
const CAPACITY: usize = if cfg!(test) { 100 } else { 500_000 };

/// Blocks by urgency. A stripe is represented by its first parity block.
///
/// A full backlog drops its least urgent entry. Scans therefore never pause, and reach the last replicas early.
#[derive(Debug, Default)]
pub(super) struct RepairBacklog {
    blocks: BTreeSet<(Urgency, BlockId)>,
    has_dropped: bool,
}

impl RepairBacklog {
    pub(super) fn len(&self) -> usize {
        self.blocks.len()
    }

    pub(super) fn push(&mut self, urgency: Urgency, block: BlockId) {
        self.blocks.insert((urgency, block));
        if self.blocks.len() > CAPACITY {
            self.blocks.pop_last();
            self.has_dropped = true;
        }
    }

    pub(super) fn has_more_urgent(&self, urgency: Urgency) -> bool {
        self.blocks.first().is_some_and(|(first, _)| *first < urgency)
    }

    /// Removes the most urgent block if `has_capacity` accepts its urgency.
    pub(super) fn pop_if(&mut self, has_capacity: impl FnOnce(Urgency) -> bool) -> Option<BlockId> {
        self.blocks.first().filter(|(urgency, _)| has_capacity(*urgency))?;
        self.blocks.pop_first().map(|(_, block)| block)
    }

    /// Returns `true` once when a scan should find the dropped entries again. The remaining ones keep repair busy meanwhile.
    pub(super) fn take_refill(&mut self) -> bool {
        self.blocks.len() <= CAPACITY / 2 && std::mem::take(&mut self.has_dropped)
    }
}

#[cfg(test)]
mod tests {
    use types::InodeId;

    use super::*;

    #[test]
    fn full_backlog_keeps_most_urgent_and_requests_refill() {
        let block = |number| BlockId::new(InodeId::ROOT, number as u32);
        let urgency = |live| Urgency { is_cleanup: false, live, racks: 1 };
        let mut backlog = RepairBacklog::default();
        (0..CAPACITY).for_each(|number| backlog.push(urgency(2), block(number)));
        backlog.push(urgency(1), block(CAPACITY));
        assert_eq!(backlog.pop_if(|_| false), None);
        assert_eq!(backlog.pop_if(|_| true), Some(block(CAPACITY)));
        let mut refills = Vec::new();
        while backlog.pop_if(|_| true).is_some() {
            refills.extend(backlog.take_refill().then(|| backlog.len()));
        }
        assert_eq!(refills, [CAPACITY / 2]);
    }
}
