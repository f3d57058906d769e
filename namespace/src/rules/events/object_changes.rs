//! Adds the events that concern only the objects of a bucket.

use types::feed::{EventCause, EventKind};
use types::{ByteSize, InodeId};

use super::lineage::{FeedLocation, LineageCache};
use super::{distribute, subject};
use crate::model::feed::{EventRow, EventScope, EventSubject, ObjectChange};
use crate::model::{EntryRef, InodeKind, Rows, ViewError};
use crate::rules::transaction::Transaction;

/// Appends the events of `changes` to those of the entries, and marks those that they supersede.
pub(super) fn add(
    txn: &Transaction<'_>,
    lineages: &mut LineageCache<'_>,
    (changes, cause): (&[ObjectChange], EventCause),
    events: &mut Vec<(InodeId, EventRow)>,
) -> Result<(), ViewError> {
    // A marker removes a file from the tree, and the deletion of a version may put an older one there.
    for (feed, event) in events.iter_mut().filter(|(_, event)| event.subject.kind != InodeKind::Directory) {
        if changes.iter().any(|change| matches!(change, ObjectChange::Version { bucket, .. } if bucket == feed)) {
            event.scope = Some(EventScope::Tree);
        }
    }
    for change in changes {
        let (ObjectChange::Version { bucket: inode, .. } | ObjectChange::Folder(inode)) = *change;
        // A directory that the command has created or removed has an event already.
        let Some(directory) = txn.rows.base().directory(inode)?.and(txn.rows.directory(inode)?) else { continue };
        let Some(row) = txn.rows.entry(directory.parent, &directory.name)? else { continue };
        let subject = EventSubject { is_tree: false, length: ByteSize::ZERO, ..subject(&txn.rows, &row)? };
        let removal = EventRow::new((txn.now, txn.caller.uid()), cause, EventKind::Removed, subject);
        let removal = EventRow { scope: Some(EventScope::Object), ..removal };
        match change {
            ObjectChange::Version { key, id, scope, .. } => {
                let Some(FeedLocation { feed, mut place, .. }) = lineages.locate_in_own_feed(&row)? else { continue };
                // The owner of a bucket lists its versions regardless of the directories in it.
                place.path = [b"/", &key[..]].concat();
                let subject = EventSubject { kind: InodeKind::File, version: Some(*id), ..removal.subject };
                events.push((feed, EventRow { subject, from: Some(place), scope: Some(*scope), ..removal }));
            }
            ObjectChange::Folder(_) => {
                let locations = lineages.locate(&EntryRef { directory: directory.parent, name: directory.name })?;
                let (kind, sides) = match directory.implicit {
                    true => (EventKind::Removed, (locations, Vec::new())),
                    false => (EventKind::Created, (Vec::new(), locations)),
                };
                distribute(&txn.rows, EventRow { kind, ..removal }, sides, events)?;
            }
        }
    }
    Ok(())
}
