//! Derives the events of one path from its states before and after a transfer.

use types::feed::{EventCause, EventKind};
use types::{InodeId, Timestamp};

use crate::model::feed::{DirectoryRights, EventRow, EventScope, EventSubject, RightsChange};
use crate::model::transfer::{EntryState, TouchedRow};
use crate::model::{InodeKind, Rows, View, ViewError, key};
use crate::rules::events::lineage::LineageCache;
use crate::rules::events::{is_implicit, open_files, subject};
use crate::rules::versions::KeyVersions;

pub(super) fn state_at(
    view: &dyn View,
    lineages: &mut LineageCache<'_>,
    bucket: InodeId,
    path: &[u8],
) -> Result<Option<EntryState>, ViewError> {
    let Some((row, place)) = lineages.find(bucket, path)? else { return Ok(None) };
    let subject = EventSubject { is_writing: open_files::is_unreported(view, &row)?, ..subject(view, &row)? };
    let rights = row.is_directory().then(|| DirectoryRights::of(&row));
    Ok(Some(EntryState { place, subject, rights, is_implicit: is_implicit(view, &row)? }))
}

/// Returns the events that lead from the first state of a path to the present one. There are two only if one of the states is a
/// directory, whose key ends with a slash.
pub(super) fn between(
    TouchedRow { before, has_moved_tree }: TouchedRow,
    present: Option<EntryState>,
    (author, cause): ((Timestamp, u32), EventCause),
) -> Vec<EventRow> {
    let event = |kind, state: &EntryState, is_tree| {
        let subject = EventSubject { is_tree, ..state.subject.clone() };
        let (from, to) = if kind == EventKind::Removed {
            (Some(state.place.clone()), None)
        } else {
            (None, Some(state.place.clone()))
        };
        EventRow { from, to, scope: Some(EventScope::Object), ..EventRow::new(author, cause, kind, subject) }
    };
    let (kept, removed) = match before {
        Some(old) if present.as_ref().is_some_and(|new| new.rights.is_some() == old.rights.is_some()) => {
            (Some(old), None)
        }
        old => (None, old),
    };
    let removed = removed.map(|old| (old.rights.is_some() && (has_moved_tree || old.subject.is_tree), old));
    let mut events = Vec::from_iter(
        removed
            .filter(|(is_tree, old)| *is_tree || !old.is_implicit)
            .map(|(is_tree, old)| event(EventKind::Removed, &old, is_tree)),
    );
    let Some(new) = present else { return events };
    let Some(rights) = new.rights.clone() else {
        let identity =
            |subject: &EventSubject| (subject.inode, subject.etag.clone(), subject.version, subject.is_writing);
        if kept.is_none_or(|old| identity(&old.subject) != identity(&new.subject)) {
            events.push(event(EventKind::Created, &new, false));
        }
        return events;
    };
    // The consumer lists the directory, and so also learns which of its old keys are gone.
    if has_moved_tree && (new.subject.is_tree || kept.is_some()) {
        events.push(event(EventKind::Created, &new, true));
        return events;
    }
    match (kept.as_ref().is_some_and(|old| !old.is_implicit), !new.is_implicit) {
        (false, true) => events.push(event(EventKind::Created, &new, false)),
        (true, false) => events.push(event(EventKind::Removed, &new, false)),
        _ => {}
    }
    let change = kept.and_then(|old| RightsChange::between(old.rights?, rights));
    if change.is_some() && new.subject.is_tree {
        events.push(EventRow { rights: change, ..event(EventKind::Attributes, &new, true) });
    }
    events
}

/// Makes the removal of a file name the delete marker that now hides its key. Its own version may live on as a noncurrent one.
pub(super) fn name_delete_marker(view: &dyn View, bucket: InodeId, event: &mut EventRow) -> Result<(), ViewError> {
    let Some(place) = event.from.as_ref().filter(|_| event.subject.kind != InodeKind::Directory) else { return Ok(()) };
    let object = place.path[1..].to_vec();
    let null = view.row(&key::null_version(bucket, &object))?;
    let latest = KeyVersions { bucket, key: object, current: None, null }.latest(view)?;
    event.subject.version = latest.filter(|latest| latest.version.is_marker).map(|marker| marker.version.id);
    if event.subject.version.is_some() {
        event.scope = Some(EventScope::DeleteMarker);
    }
    Ok(())
}
