//! The handover of retiring stripes between repair, which finds them, and the coding task, which replaces them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use nonpoison::{Mutex, MutexGuard};
use types::{BlockId, StripeId};

/// The maximum number of stripes offered to the coding task. The next scan finds the rest.
const MAX_OFFERED: usize = 1024;

/// The progress of the replacement of one stripe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Succession {
    /// The coding task has not examined the stripe yet.
    Offered,
    /// New stripes are being coded for these members. Repair re-replicates the others.
    Running(Arc<BTreeSet<BlockId>>),
    /// Repair must retire the stripe by re-replicating its members.
    Declined,
}

#[derive(Debug, Default)]
pub(super) struct Successions(Mutex<SuccessionTable>);

#[derive(Debug, Default)]
struct SuccessionTable {
    progress: BTreeMap<StripeId, Succession>,
    offered: VecDeque<(StripeId, Instant)>,
}

impl Successions {
    fn state(&self) -> MutexGuard<'_, SuccessionTable> {
        self.0.lock()
    }

    pub(super) fn clear(&self) {
        *self.state() = SuccessionTable::default();
    }

    /// Returns the progress of a replaceable stripe, and offers it to the coding task if it is new.
    pub(super) fn offer(&self, stripe: StripeId) -> Succession {
        let mut state = self.state();
        if !state.progress.contains_key(&stripe) && state.progress.len() < MAX_OFFERED {
            state.progress.insert(stripe, Succession::Offered);
            state.offered.push_back((stripe, Instant::now()));
        }
        state.progress.get(&stripe).cloned().unwrap_or(Succession::Offered)
    }

    /// Takes `count` offers, or fewer if the oldest has waited for `delay`. Batching leaves fewer members without a new
    /// stripe.
    pub(super) fn take(&self, count: usize, delay: Duration) -> Vec<StripeId> {
        let offered = &mut self.state().offered;
        let is_due = offered.len() >= count || offered.front().is_some_and(|(_, since)| since.elapsed() >= delay);
        let taken = if is_due { count.min(offered.len()) } else { 0 };
        offered.drain(..taken).map(|(stripe, _)| stripe).collect()
    }

    /// Records the progress of a stripe, unless it was forgotten in the meantime.
    pub(super) fn set(&self, stripe: StripeId, succession: Succession) {
        self.state().progress.entry(stripe).and_modify(|progress| *progress = succession);
    }

    pub(super) fn forget(&self, stripe: StripeId) {
        let mut state = self.state();
        if state.progress.remove(&stripe) == Some(Succession::Offered) {
            state.offered.retain(|(offered, _)| *offered != stripe);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_secs(3600);

    #[test]
    fn offers_are_taken_in_batches_or_after_a_delay() {
        let successions = Successions::default();
        for id in [1, 2, 2, 3, 4] {
            successions.offer(StripeId::new(id));
        }
        successions.forget(StripeId::new(3));
        assert_eq!(successions.take(2, LONG), [1, 2].map(StripeId::new));
        assert_eq!(successions.take(2, LONG), []);
        assert_eq!(successions.take(2, Duration::ZERO), [StripeId::new(4)]);
        successions.set(StripeId::new(4), Succession::Declined);
        assert_eq!(successions.offer(StripeId::new(4)), Succession::Declined);
    }

    #[test]
    fn offers_are_bounded() {
        let successions = Successions::default();
        (0..2 * MAX_OFFERED as u64).for_each(|id| drop(successions.offer(StripeId::new(id))));
        assert_eq!(successions.take(usize::MAX, Duration::ZERO).len(), MAX_OFFERED);
    }
}
