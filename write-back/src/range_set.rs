//! A set of byte offsets.

use std::collections::BTreeMap;
use std::ops::Range;

/// A set of offsets, kept as ranges that neither overlap nor touch.
#[derive(Debug, Default, Clone)]
pub(crate) struct RangeSet {
    /// The end of each range by its start.
    ends: BTreeMap<u64, u64>,
}

impl RangeSet {
    pub(crate) fn add(&mut self, Range { mut start, mut end }: Range<u64>) {
        if start >= end {
            return;
        }
        while let Some((&from, &to)) = self.ends.range(..=end).next_back().filter(|(_, to)| **to >= start) {
            self.ends.remove(&from);
            start = start.min(from);
            end = end.max(to);
        }
        self.ends.insert(start, end);
    }

    pub(crate) fn remove(&mut self, Range { start, end }: Range<u64>) {
        if start >= end {
            return;
        }
        while let Some((&from, &to)) = self.ends.range(..end).next_back().filter(|(_, to)| **to > start) {
            self.ends.remove(&from);
            self.ends.extend([(from, start), (end, to)].into_iter().filter(|(from, to)| from < to));
        }
    }

    /// Returns the ranges in ascending order.
    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = Range<u64>> {
        self.ends.iter().map(|(start, end)| *start..*end)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn set_matches_a_bitmap(changes in prop::collection::vec((0_usize..40, 0_usize..12, any::<bool>()), 0..20)) {
            let mut set = RangeSet::default();
            let mut bitmap = [false; 52];
            for (start, length, is_added) in changes {
                bitmap[start..start + length].fill(is_added);
                let range = start as u64..(start + length) as u64;
                if is_added { set.add(range) } else { set.remove(range) }
            }
            let expected: Vec<u64> = (0..).zip(bitmap).filter(|(_, is_set)| *is_set).map(|(offset, _)| offset).collect();
            prop_assert_eq!(set.iter().flatten().collect::<Vec<_>>(), expected);
            prop_assert!(set.iter().zip(set.iter().skip(1)).all(|(first, second)| first.end < second.start));
        }
    }
}
