//! The search for a linearization, after Wing and Gong, and Lowe. At each return, every candidate order is extended
//! with pending operations until it includes the operation that returned. Equivalent orders are merged.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use super::register::{RegisterState, apply_if_consistent};
use super::{RegisterOperation, RegisterOutcome};

/// The maximum number of candidate orders (invariant 3).
pub(super) const MAX_ORDERS: usize = 1 << 16;

/// The reason why the search failed, with the index of the operation whose return was being processed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SearchFailure {
    NoOrder { index: usize },
    TooMany { index: usize },
}

/// A summary of a candidate order: the resulting state, and the pending operations that it already includes. Those with
/// an unknown outcome, which stay pending forever, are tracked separately.
#[derive(Debug, Clone, PartialEq, Eq)]
struct CandidateOrder {
    state: RegisterState,
    applied_pending: BTreeSet<usize>,
    applied_unknown: BTreeSet<usize>,
}

impl CandidateOrder {
    fn includes(&self, index: usize) -> bool {
        self.applied_pending.contains(&index) || self.applied_unknown.contains(&index)
    }

    fn extended(&self, index: usize, operation: &RegisterOperation, state: RegisterState) -> Self {
        let mut order = Self { state, ..self.clone() };
        let indexes = if operation.outcome == RegisterOutcome::Unknown {
            &mut order.applied_unknown
        } else {
            &mut order.applied_pending
        };
        indexes.insert(index);
        order
    }
}

/// A set of orders of which none dominates another. An order dominates another order that differs only by including
/// more unknown operations, because these may still take effect later, or never (invariant 2).
#[derive(Debug, Default)]
struct CandidateOrders {
    minimal_sets: BTreeMap<(RegisterState, BTreeSet<usize>), Vec<BTreeSet<usize>>>,
    count: usize,
}

impl CandidateOrders {
    /// Inserts an order and removes those that it dominates. Returns `false` if it is itself dominated.
    fn insert(&mut self, order: CandidateOrder) -> bool {
        let CandidateOrder { state, applied_pending, applied_unknown } = order;
        let peers = self.minimal_sets.entry((state, applied_pending)).or_default();
        if peers.iter().any(|peer| peer.is_subset(&applied_unknown)) {
            return false;
        }
        self.count -= peers.len();
        peers.retain(|peer| !applied_unknown.is_subset(peer));
        peers.push(applied_unknown);
        self.count += peers.len();
        true
    }

    fn into_iter(self) -> impl Iterator<Item = CandidateOrder> {
        self.minimal_sets.into_iter().flat_map(|((state, applied_pending), unknowns)| {
            unknowns.into_iter().map(move |applied_unknown| CandidateOrder {
                state,
                applied_pending: applied_pending.clone(),
                applied_unknown,
            })
        })
    }

    /// Returns all extensions that include the returned operation `index`, which then needs no more tracking. Returns
    /// `None` if the search exceeds [`MAX_ORDERS`].
    fn on_return(self, index: usize, pending: &BTreeSet<usize>, operations: &[RegisterOperation]) -> Option<Self> {
        let mut results = Self::default();
        let mut visited = Self::default();
        let mut queue = VecDeque::new();
        for mut order in self.into_iter() {
            if order.applied_pending.remove(&index) {
                results.insert(order);
            } else if visited.insert(order.clone()) {
                queue.push_back(order);
            }
        }
        while let Some(order) = queue.pop_front() {
            for next in pending.iter().copied().filter(|next| !order.includes(*next)) {
                let operation = &operations[next];
                let Some(state) = apply_if_consistent(order.state, operation.action, operation.outcome) else {
                    continue;
                };
                if next == index {
                    results.insert(CandidateOrder { state, ..order.clone() });
                    continue;
                }
                let extension = order.extended(next, operation, state);
                if visited.insert(extension.clone()) {
                    queue.push_back(extension);
                }
            }
            if results.count + visited.count > MAX_ORDERS {
                return None;
            }
        }
        Some(results)
    }
}

/// Searches for a linearization of the operations on one key, starting from any of `starts`.
pub(super) fn run(
    operations: &[RegisterOperation],
    starts: impl IntoIterator<Item = RegisterState>,
) -> Result<(), SearchFailure> {
    let mut orders = CandidateOrders::default();
    for state in starts {
        orders.insert(CandidateOrder { state, applied_pending: BTreeSet::new(), applied_unknown: BTreeSet::new() });
    }
    let mut events = Vec::with_capacity(operations.len() * 2);
    for (index, operation) in operations.iter().enumerate() {
        // At equal times calls come first, and the operations overlap (invariant 1).
        events.push((operation.called, false, index));
        if operation.outcome != RegisterOutcome::Unknown {
            events.push((operation.answered, true, index));
        }
    }
    events.sort_unstable();
    let mut pending = BTreeSet::new();
    for (_, is_return, index) in events {
        if !is_return {
            pending.insert(index);
            continue;
        }
        orders = orders.on_return(index, &pending, operations).ok_or(SearchFailure::TooMany { index })?;
        if orders.count == 0 {
            return Err(SearchFailure::NoOrder { index });
        }
        pending.remove(&index);
    }
    Ok(())
}

/// Returns the shortest sequence that ends with the first impossible result and is not linearizable from any earlier
/// value (invariant 4). `operations` must be sorted by call time.
pub(super) fn window(mut operations: Vec<RegisterOperation>, index: usize) -> Vec<RegisterOperation> {
    let end = operations[index].answered;
    operations.retain(|operation| operation.called <= end);
    // Binary search works because every longer sequence contains the violation too.
    let starts: Vec<usize> = (0..operations.len()).collect();
    let first = starts.partition_point(|first| has_no_order(&operations, *first, end)).saturating_sub(1);
    operations.split_off(first)
}

/// Returns whether the operations from index `first` up to time `end` are not linearizable.
fn has_no_order(operations: &[RegisterOperation], first: usize, end: Duration) -> bool {
    let (prefix, window) = operations.split_at(first);
    let start = window[0].called;
    // An operation that crosses a boundary of the window may take effect on either side of it.
    let crosses_start =
        |operation: &&RegisterOperation| operation.outcome == RegisterOutcome::Unknown || operation.answered >= start;
    let overlapping_ops = prefix
        .iter()
        .filter(crosses_start)
        .cloned()
        .map(|operation| RegisterOperation { outcome: RegisterOutcome::Unknown, ..operation });
    let window_ops = window.iter().cloned().map(|operation| {
        let outcome = if operation.answered > end { RegisterOutcome::Unknown } else { operation.outcome };
        RegisterOperation { outcome, ..operation }
    });
    let history: Vec<RegisterOperation> = overlapping_ops.chain(window_ops).collect();
    let starts = prefix.iter().filter_map(|operation| operation.action.written()).map(Some);
    matches!(run(&history, starts.chain([None])), Err(SearchFailure::NoOrder { .. }))
}
