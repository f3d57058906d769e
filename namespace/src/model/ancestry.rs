//! A cache of walks to the root, so that operations which run together do not each check every directory above them.

use std::cell::RefCell;
use std::collections::BTreeSet;

use types::InodeId;

use crate::model::principal::Principal;

/// A property that a directory shares with all directories above it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum AncestryProperty {
    /// The topmost one is the root, not a removed directory.
    Attached,
    WithoutQuota,
    SearchableBy(Principal),
}

/// The directories that are known to have each property. Its owner invalidates it when the tree changes.
#[derive(Debug, Default)]
pub struct AncestryCache {
    known: RefCell<Vec<(AncestryProperty, BTreeSet<InodeId>)>>,
}

impl AncestryCache {
    /// Invalidates all results.
    pub fn clear(&self) {
        self.known.borrow_mut().clear();
    }

    /// Invalidates the results that depend on modes and owners.
    pub(crate) fn forget_rights(&self) {
        self.known.borrow_mut().retain(|(property, _)| !matches!(property, AncestryProperty::SearchableBy(_)));
    }

    /// Invalidates the results for an empty directory that was removed.
    pub(crate) fn forget_directory(&self, directory: InodeId) {
        for (_, directories) in self.known.borrow_mut().iter_mut() {
            directories.remove(&directory);
        }
    }
}

/// Returns whether a directory and all above it have a property.
///
/// `check` returns the parent of a directory that passes, and `None` for one that does not.
pub(crate) fn holds_for_ancestry<E>(
    cache: Option<&AncestryCache>,
    property: impl FnOnce() -> AncestryProperty,
    directory: InodeId,
    mut check: impl FnMut(InodeId) -> Result<Option<InodeId>, E>,
) -> Result<bool, E> {
    let mut all = cache.map(|cache| cache.known.borrow_mut());
    let known = all.as_mut().map(|all| {
        let property = property();
        let index = all.iter().position(|(other, _)| *other == property).unwrap_or_else(|| {
            all.push((property, BTreeSet::new()));
            all.len() - 1
        });
        &mut all[index].1
    });
    let mut passed = Vec::new();
    let mut at = directory;
    while at != InodeId::NONE && !known.as_ref().is_some_and(|known| known.contains(&at)) {
        let Some(parent) = check(at)? else { return Ok(false) };
        passed.extend(known.is_some().then_some(at));
        at = parent;
    }
    if let Some(known) = known {
        known.extend(passed);
    }
    Ok(true)
}
