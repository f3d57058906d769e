//! The pass over the writes of a command that appends their events to the change feeds above them.
//!
//! Events are derived from rows, so no command can forget them. Replaying them in order reproduces the tree.

pub(crate) mod audience;
mod entry_changes;
mod lineage;
mod object_changes;

use types::feed::{EventCause, EventKind};
use types::{InodeId, VersionId};

use self::entry_changes::EntryTransition;
use self::lineage::{FeedLocation, LineageCache};
use crate::model::feed::{EventPlace, EventRow, EventScope, EventSubject};
use crate::model::{InodeKind, InodeRow, Rows, View, ViewError};
use crate::rules::transaction::Transaction;
use crate::rules::{bucket, feeds};

/// Records the events of all writes of a transaction.
pub(crate) fn record(txn: &mut Transaction<'_>, cause: EventCause) -> Result<(), ViewError> {
    if txn.system.feeds.is_none() {
        return Ok(());
    }
    let object_changes = std::mem::take(&mut txn.object_changes);
    let mut before = LineageCache::new(txn.rows.base());
    let mut after = LineageCache::new(&txn.rows);
    let mut events = Vec::new();
    for EntryTransition { kind, changed, replaces, row, from, to } in entry_changes::of_writes(&txn.rows)? {
        let sources = from.map(|slot| before.locate(&slot)).transpose()?.unwrap_or_default();
        let mut targets = to.as_ref().map(|slot| after.locate(slot)).transpose()?.unwrap_or_default();
        if kind == EventKind::Attributes {
            targets.extend(after.locate_in_own_feed(&row)?);
        }
        if sources.is_empty() && targets.is_empty() {
            continue;
        }
        let view: &dyn View = if to.is_some() { &txn.rows } else { txn.rows.base() };
        let mut subject = subject(view, &row)?;
        // If the command has created or emptied a directory, its entries have events of their own.
        subject.is_tree = subject.is_tree
            && txn.rows.base().directory(row.inode)?.is_some()
            && txn.rows.directory(row.inode)?.is_some();
        let is_implicit = row.is_directory() && view.directory(row.inode)?.is_some_and(|directory| directory.implicit);
        let scope = (is_implicit && !subject.is_tree).then_some(EventScope::Tree);
        let actor = txn.caller.uid();
        let event =
            EventRow { time: txn.now, actor, cause, kind, changed, replaces, subject, to: None, from: None, scope };
        distribute(&txn.rows, event, (sources, targets), &mut events)?;
    }
    object_changes::add(txn, &mut after, (&object_changes, cause), &mut events)?;
    events.iter().try_for_each(|(directory, event)| feeds::append(txn, *directory, event))
}

/// Adds one copy of an event to `events` for each feed that contains its source or its target.
fn distribute(
    view: &dyn View,
    event: EventRow,
    (sources, targets): (Vec<FeedLocation>, Vec<FeedLocation>),
    events: &mut Vec<(InodeId, EventRow)>,
) -> Result<(), ViewError> {
    let mut places: Vec<(InodeId, [Option<EventPlace>; 2])> = Vec::new();
    let sides = sources.into_iter().map(|source| (0, source)).chain(targets.into_iter().map(|target| (1, target)));
    for (side, FeedLocation { feed, place, truncated_at }) in sides {
        if let Some(directory) = truncated_at {
            // The reader lists the deepest directory whose path fits.
            let subject = EventSubject { is_tree: true, ..subject(view, &directory)? };
            let kind = EventKind::Created;
            events.push((
                feed,
                EventRow {
                    kind,
                    changed: 0,
                    replaces: true,
                    subject,
                    to: Some(place),
                    from: None,
                    scope: None,
                    ..event
                },
            ));
            continue;
        }
        let index = places.iter().position(|(other, _)| *other == feed).unwrap_or_else(|| {
            places.push((feed, [None, None]));
            places.len() - 1
        });
        places[index].1[side] = Some(place);
    }
    let copies = std::iter::repeat_n(event, places.len()).zip(places);
    events.extend(copies.map(|(event, (feed, [from, to]))| (feed, EventRow { from, to, ..event })));
    Ok(())
}

/// Returns the attributes of an inode that events carry.
pub(crate) fn subject(view: &dyn View, row: &InodeRow) -> Result<EventSubject, ViewError> {
    let directory = if row.is_directory() { view.directory(row.inode)? } else { None };
    let attributes = row.attributes(directory.as_ref());
    Ok(EventSubject {
        inode: row.inode,
        kind: attributes.kind,
        mode: row.mode,
        uid: row.uid,
        gid: row.gid,
        length: attributes.length,
        mtime: attributes.mtime,
        replication: attributes.replication,
        is_writing: attributes.writing,
        is_tree: directory.is_some_and(|directory| directory.usage.entries > 0),
        etag: (attributes.kind == InodeKind::File).then(|| bucket::etag(row)).transpose()?,
        version: row.version.as_ref().map(|version| if version.is_null { VersionId::NULL } else { version.id }),
        target: attributes.target,
    })
}
