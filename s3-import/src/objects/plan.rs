//! Decides how the history of a key in the cluster becomes that of the source. This module has no IO.

use crate::source::listing::ListedVersion;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct KeyPlan {
    /// The positions of the copies that must go.
    pub(super) remove: Vec<usize>,
    /// The number of the oldest originals that have a copy. The others are stored in their order.
    pub(super) kept: usize,
}

/// Both histories are oldest first. A copy can only become the latest version, so all copies after a missing one are replaced.
pub(super) fn plan(originals: &[ListedVersion], copies: &[ListedVersion]) -> KeyPlan {
    let mut plan = KeyPlan { remove: Vec::new(), kept: 0 };
    for (position, copy) in copies.iter().enumerate() {
        match originals.get(plan.kept) {
            Some(original) if original.matches(copy) => plan.kept += 1,
            Some(_) | None => plan.remove.push(position),
        }
    }
    plan
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use types::Timestamp;

    use super::*;

    /// Few times, so that equal versions occur.
    fn history() -> impl Strategy<Value = Vec<ListedVersion>> {
        let version = |(time, is_marker): (u64, bool)| ListedVersion {
            id: Some("id".to_owned()),
            modified: Timestamp::from_nanos(time),
            content: (!is_marker).then(|| (1, "etag".to_owned())),
        };
        prop::collection::vec((0..3_u64, any::<bool>()).prop_map(version), 0..8)
    }

    proptest! {
        #[test]
        fn plan_yields_the_source_even_if_it_is_interrupted(originals in history(), mut copies in history(), steps in 0..16_usize) {
            for mut budget in [steps, usize::MAX] {
                let KeyPlan { remove, kept } = plan(&originals, &copies);
                for (removed, position) in remove.iter().enumerate().take(budget) {
                    copies.remove(position - removed);
                    budget -= 1;
                }
                copies.extend(originals[kept..].iter().take(budget).cloned());
            }
            prop_assert_eq!(plan(&originals, &copies), KeyPlan { remove: Vec::new(), kept: originals.len() });
            prop_assert_eq!(copies, originals);
        }

        #[test]
        fn deleting_originals_copies_nothing(copies in history(), keeps in any::<[bool; 8]>()) {
            let originals: Vec<_> = copies.iter().zip(keeps).filter(|(_, keeps)| *keeps).map(|(copy, _)| copy.clone()).collect();
            prop_assert_eq!(plan(&originals, &copies).kept, originals.len());
        }
    }
}
