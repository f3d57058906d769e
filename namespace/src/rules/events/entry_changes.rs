//! Compares the entries before and after a command, and orders the differences so that they can be replayed.

use std::collections::{BTreeMap, BTreeSet};

use types::InodeId;
use types::feed::{ChangedAttribute, EventKind};

use crate::model::feed::{DirectoryRights, RightsChange};
use crate::model::limits::MAX_REPORTED_LINKS;
use crate::model::{EntryRef, InodeBody, InodeRow, Overlay, Rows, ViewError, key};
use crate::rules::resolve;

/// A change of one entry, independent of any feed. The fields are those of an event.
pub(super) struct EntryTransition {
    pub(super) kind: EventKind,
    pub(super) changed: u32,
    /// The inode that was at `to`.
    pub(super) replaced: Option<InodeRow>,
    pub(super) rights: Option<Box<RightsChange>>,
    pub(super) row: InodeRow,
    pub(super) from: Option<EntryRef>,
    pub(super) to: Option<EntryRef>,
}

impl EntryTransition {
    fn removed(slot: EntryRef, row: InodeRow) -> Self {
        Self { kind: EventKind::Removed, changed: 0, replaced: None, rights: None, row, from: Some(slot), to: None }
    }

    fn at(slot: EntryRef, kind: EventKind, row: InodeRow) -> Self {
        Self { kind, changed: 0, replaced: None, rights: None, row, from: None, to: Some(slot) }
    }
}

/// Returns the changes that the pending writes make to entries.
pub(super) fn of_writes(rows: &Overlay<'_>) -> Result<Vec<EntryTransition>, ViewError> {
    let before = rows.base();
    // Long values are not in the inode row.
    let xattr_owners: BTreeSet<InodeId> =
        rows.writes_of(b'x').map(|(key, _)| key::owner_of(key)).collect::<Result<_, _>>()?;
    let mut removals = Vec::new();
    let mut creations = Vec::new();
    let mut modifications = Vec::new();
    for (directory, name) in written_slots(rows)? {
        let old = before.entry(directory, &name)?;
        let new = rows.entry(directory, &name)?;
        let slot = EntryRef { directory, name };
        match (old, new) {
            (Some(old), Some(new)) if old.inode == new.inode => {
                modifications.extend(modification(slot, &old, new, xattr_owners.contains(&old.inode)));
            }
            (old, Some(new)) => {
                creations.push(EntryTransition { replaced: old, ..EntryTransition::at(slot, EventKind::Created, new) })
            }
            (Some(old), None) => removals.push(EntryTransition::removed(slot, old)),
            (None, None) => {}
        }
    }
    // Most commands change one entry.
    if removals.len() + creations.len() + modifications.len() <= 1 {
        return Ok([removals, creations, modifications]
            .into_iter()
            .find(|changes| !changes.is_empty())
            .unwrap_or_default());
    }
    let rename = take_rename(&mut removals, &mut creations);
    let source = rename.as_ref().and_then(|rename| rename.from.as_ref());
    let mut ordered = Vec::new();
    let mut emptied_parents = Vec::new();
    for removal in parents_first(removals).into_iter().rev() {
        match source {
            Some(source) if resolve::is_within(before, source.directory, removal.row.inode)? => {
                emptied_parents.push(removal)
            }
            _ => ordered.push(removal),
        }
    }
    // A rename follows the creation of its new parents, and precedes the removal of its old ones.
    ordered.extend(parents_first(creations).into_iter().chain(rename).chain(emptied_parents).chain(modifications));
    Ok(ordered)
}

/// Returns a `written` for each listed name of a file.
pub(super) fn of_closed_file(rows: &Overlay<'_>, file: InodeId) -> Result<Vec<EntryTransition>, ViewError> {
    let mut slots = linked_slots(rows, file)?;
    if slots.is_empty() {
        slots.extend(resolve::first_slot(rows, file)?);
    }
    let mut changes = Vec::new();
    for slot in slots.into_iter().filter(|slot| !key::is_noncurrent_name(&slot.name)) {
        let row = rows.entry(slot.directory, &slot.name)?;
        changes.extend(row.map(|row| EntryTransition::at(slot, EventKind::Written, row)));
    }
    Ok(changes)
}

/// Returns the names that are reported of an inode with a shared row.
fn linked_slots(rows: &Overlay<'_>, inode: InodeId) -> Result<Vec<EntryRef>, ViewError> {
    rows.page(&key::back_links(inode), MAX_REPORTED_LINKS)?.iter().map(|(key, _)| key::back_link_of(key)).collect()
}

/// Returns the directory and name of each listed entry whose inode may have changed.
fn written_slots(rows: &Overlay<'_>) -> Result<BTreeSet<(InodeId, Vec<u8>)>, ViewError> {
    let mut slots = BTreeSet::new();
    for (key, _) in rows.writes_of(b'n') {
        slots.insert((key::owner_of(key)?, key::name_of(key)?.to_vec()));
    }
    for (key, _) in rows.writes_of(b'h').filter(|(_, value)| value.is_some()) {
        slots.extend(linked_slots(rows, key::owner_of(key)?)?.into_iter().map(|slot| (slot.directory, slot.name)));
    }
    slots.retain(|(_, name)| !key::is_noncurrent_name(name));
    Ok(slots)
}

/// Joins the removal and the creation of one inode. An exchange removes no name, and so remains two creations.
fn take_rename(removals: &mut Vec<EntryTransition>, creations: &mut Vec<EntryTransition>) -> Option<EntryTransition> {
    let removed: BTreeMap<InodeId, usize> = removals.iter().map(|removal| removal.row.inode).zip(0..).collect();
    let creation = creations.remove(creations.iter().position(|creation| removed.contains_key(&creation.row.inode))?);
    let removal = removals.remove(removed[&creation.row.inode]);
    Some(EntryTransition { kind: EventKind::Renamed, from: removal.from, ..creation })
}

/// Sorts creations or removals so that each follows that of its directory.
fn parents_first(mut changes: Vec<EntryTransition>) -> Vec<EntryTransition> {
    let parent = |change: &EntryTransition| change.to.as_ref().or(change.from.as_ref()).map(|slot| slot.directory);
    let directories = changes.iter().filter(|change| change.row.is_directory());
    let parents: BTreeMap<_, _> = directories.map(|change| (change.row.inode, parent(change))).collect();
    changes.sort_by_cached_key(|change| std::iter::successors(parent(change), |inode| *parents.get(inode)?).count());
    changes
}

/// Returns the change of an inode that has kept its name, if it is an event.
fn modification(slot: EntryRef, old: &InodeRow, new: InodeRow, has_new_xattrs: bool) -> Option<EntryTransition> {
    let bit = |attribute: ChangedAttribute, differs: bool| if differs { attribute as u32 } else { 0 };
    let mut changed = bit(ChangedAttribute::Mode, old.mode != new.mode)
        | bit(ChangedAttribute::Owner, (old.uid, old.gid) != (new.uid, new.gid))
        | bit(ChangedAttribute::Acl, old.acl != new.acl || old.default_acl != new.default_acl)
        | bit(ChangedAttribute::Xattrs, has_new_xattrs || old.xattrs != new.xattrs);
    let mut kind = EventKind::Attributes;
    if let (InodeBody::File(old), InodeBody::File(new)) = (&old.body, &new.body) {
        let has_new_content = old.changes != new.changes;
        // The progress of a lease holder is reported once, when the lease ends.
        let is_written = !new.writing && (old.writing || has_new_content);
        changed |= bit(ChangedAttribute::Mtime, old.mtime != new.mtime && !has_new_content && !is_written)
            | bit(ChangedAttribute::Replication, old.replication != new.replication)
            | bit(ChangedAttribute::Lease, old.writing != new.writing);
        if is_written {
            kind = EventKind::Written;
        }
    }
    let is_event = kind == EventKind::Written || changed != 0;
    is_event.then(|| {
        let rights =
            new.is_directory().then(|| RightsChange::between(DirectoryRights::of(old), DirectoryRights::of(&new)));
        EntryTransition { changed, rights: rights.flatten(), ..EntryTransition::at(slot, kind, new) }
    })
}
