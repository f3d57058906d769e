//! The pass over the writes of a command that appends their events to the change feeds above them.
//!
//! Events are derived from rows, so no command can forget them. Replaying them in order reproduces the tree.

pub(crate) mod audience;
mod entry_changes;
pub(crate) mod lineage;
mod object_changes;
pub(crate) mod open_files;
pub(crate) mod replay;
pub(crate) mod transfers;

use types::feed::{ChangedAttribute, EventCause, EventKind};
use types::{InodeId, VersionId};

use self::entry_changes::EntryTransition;
use self::lineage::{FeedLocation, LineageCache};
use crate::model::feed::{COMPLETE_EVENTS, EventPlace, EventRow, EventScope, EventSubject};
use crate::model::{EntryRef, InodeKind, InodeRow, Rows, View, ViewError};
use crate::rules::transaction::Transaction;
use crate::rules::{bucket, feeds};

/// The writers that a command ends before they have finished.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LostWriters {
    None,
    /// A client that closes its session has stored what it wrote through handles, but has not finished its streams.
    Leases,
    All,
}

/// Records the events of all writes of a transaction.
pub(crate) fn record(txn: &mut Transaction<'_>, cause: EventCause, lost: LostWriters) -> Result<(), ViewError> {
    // A mark can outlive the last feed.
    let closed_files = open_files::unmark_closed(txn)?;
    if txn.system.feeds.is_none() {
        return Ok(());
    }
    let mut transitions = entry_changes::of_writes(&txn.rows)?;
    for file in closed_files {
        if !transitions.iter().any(|change| change.row.inode == file && change.kind == EventKind::Written) {
            transitions.extend(entry_changes::of_closed_file(&txn.rows, file)?);
        }
    }
    let object_changes = std::mem::take(&mut txn.object_changes);
    let (before, after) = (LineageCache::new(txn.rows.base()), LineageCache::new(&txn.rows));
    let mut pass = EventPass { txn, cause, lost, before, after, events: Vec::new(), open_files: Vec::new() };
    transitions.into_iter().try_for_each(|transition| pass.add(transition))?;
    object_changes::add(txn, &mut pass.after, (&object_changes, cause), &mut pass.events)?;
    let EventPass { events, open_files, .. } = pass;
    open_files.into_iter().try_for_each(|file| open_files::mark(txn, file))?;
    let events = transfers::withhold_steps(txn, events)?;
    events.into_iter().try_for_each(|(directory, event)| feeds::append(txn, directory, event))
}

/// Turns the changes of entries into events.
struct EventPass<'a> {
    txn: &'a Transaction<'a>,
    cause: EventCause,
    lost: LostWriters,
    before: LineageCache<'a>,
    after: LineageCache<'a>,
    /// The events, each with the directory of its feed.
    events: Vec<(InodeId, EventRow)>,
    /// The files that have changed while a handle or a journal keeps them open for writing.
    open_files: Vec<InodeId>,
}

impl EventPass<'_> {
    fn add(&mut self, transition: EntryTransition) -> Result<(), ViewError> {
        let EntryTransition { kind, changed, replaced, rights, row, from, to } = transition;
        let txn = self.txn;
        let sources = from.map(|slot| self.before.locate(&slot)).transpose()?.unwrap_or_default();
        let mut targets = to.as_ref().map(|slot| self.after.locate(slot)).transpose()?.unwrap_or_default();
        if kind == EventKind::Attributes {
            targets.extend(self.after.locate_in_own_feed(&row)?);
        }
        if sources.is_empty() && targets.is_empty() {
            return Ok(());
        }
        let view: &dyn View = if to.is_some() { &txn.rows } else { txn.rows.base() };
        let mut event = EventRow { changed, replaces: replaced.is_some(), ..self.describe(view, kind, &row)? };
        if txn.level() >= COMPLETE_EVENTS {
            event.rights = rights.filter(|_| event.subject.is_tree);
            self.note_writers(&mut event, !targets.is_empty())?;
            if let Some((slot, replaced)) = to.zip(replaced) {
                self.add_replaced(&slot, &replaced, &row)?;
            }
        }
        distribute(&txn.rows, event, (sources, targets), &mut self.events)
    }

    fn describe(&self, view: &dyn View, kind: EventKind, row: &InodeRow) -> Result<EventRow, ViewError> {
        let txn = self.txn;
        let mut subject = subject(view, row)?;
        // If the command has created or emptied a directory, its entries have events of their own.
        subject.is_tree = subject.is_tree
            && txn.rows.base().directory(row.inode)?.is_some()
            && txn.rows.directory(row.inode)?.is_some();
        let scope = (is_implicit(view, row)? && !subject.is_tree).then_some(EventScope::Tree);
        Ok(EventRow { scope, ..EventRow::new((txn.now, txn.caller.uid()), self.cause, kind, subject) })
    }

    /// Flags the event of a file that a writer has not finished.
    fn note_writers(&mut self, event: &mut EventRow, is_in_feed: bool) -> Result<(), ViewError> {
        let EventSubject { inode, kind: InodeKind::File, is_writing: false, .. } = event.subject else { return Ok(()) };
        if is_in_feed && event.kind != EventKind::Attributes {
            event.subject.is_writing = open_files::has_writer(self.txn, inode, event.kind)?;
            self.open_files.extend(event.subject.is_writing.then_some(inode));
        } else {
            event.subject.is_writing = open_files::is_marked(&self.txn.rows, inode)?;
        }
        let is_lost = match self.lost {
            LostWriters::None => false,
            LostWriters::Leases => event.changed & ChangedAttribute::Lease as u32 != 0,
            LostWriters::All => true,
        };
        if is_lost && event.kind == EventKind::Written && !event.subject.is_writing {
            event.cause = EventCause::WriterLost;
        }
        Ok(())
    }

    /// Reports the removal of the keys that a replacing entry does not have: those below a directory, or the name of a file.
    fn add_replaced(&mut self, slot: &EntryRef, old: &InodeRow, new: &InodeRow) -> Result<(), ViewError> {
        if !old.is_directory() && !new.is_directory() {
            return Ok(());
        }
        let removal = self.describe(self.txn.rows.base(), EventKind::Removed, old)?;
        if removal.scope.is_some() {
            return Ok(());
        }
        let removal = EventRow { scope: Some(EventScope::Object), ..removal };
        distribute(&self.txn.rows, removal, (self.before.locate(slot)?, Vec::new()), &mut self.events)
    }
}

fn is_implicit(view: &dyn View, row: &InodeRow) -> Result<bool, ViewError> {
    Ok(view.directory_of(row)?.is_some_and(|directory| directory.implicit))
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
            let creation = EventRow::new((event.time, event.actor), event.cause, EventKind::Created, subject);
            events.push((feed, EventRow { replaces: true, to: Some(place), ..creation }));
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
