//! Fills one page with the records of events, and with those of the objects in expanded trees.

use types::feed::EventCause;
use types::notification::DeliveryPosition;
use types::{ByteSize, InodeId, object_key};

use super::SelectedEvent;
use super::selector::{EventSelection, EventSelector};
use crate::model::feed::{EventRow, EventSubject};
use crate::model::{InodeKind, Outcome, View};
use crate::rules::access::AccessContext;
use crate::rules::bucket;
use crate::rules::events::lineage::LineageCache;
use crate::rules::events::{self, open_files};
use crate::rules::key_listing::{self, KeyQuery};

/// The bytes of keys after which a page ends. It keeps the reply well below the size of a message.
const MAX_KEY_BYTES: usize = 512 << 10;
/// The number of trees that one query lists. Each listing can read thousands of rows, and select none.
const MAX_LISTINGS: u32 = 8;

pub(super) struct PageBuilder<'a> {
    view: &'a dyn View,
    selector: &'a EventSelector<'a>,
    bucket: InodeId,
    limit: usize,
    /// Whether the page may end within an event.
    splits_events: bool,
    events: Vec<SelectedEvent>,
    key_bytes: usize,
    listings: u32,
}

impl<'a> PageBuilder<'a> {
    pub(super) const fn new(
        view: &'a dyn View,
        (selector, bucket): (&'a EventSelector<'a>, InodeId),
        limit: usize,
        splits_events: bool,
    ) -> Self {
        Self { view, selector, bucket, limit, splits_events, events: Vec::new(), key_bytes: 0, listings: 0 }
    }

    pub(super) const fn is_full(&self) -> bool {
        self.events.len() >= self.limit || self.key_bytes >= MAX_KEY_BYTES || self.listings >= MAX_LISTINGS
    }

    pub(super) fn into_events(self) -> Vec<SelectedEvent> {
        self.events
    }

    /// Adds the records of an event that are not before `start`. Returns the end of the page if that lies within the event.
    pub(super) fn add(
        &mut self,
        sequence: u64,
        row: &EventRow,
        start: &DeliveryPosition,
    ) -> Outcome<Option<DeliveryPosition>> {
        for selection in self.selector.select(row) {
            let mut position = DeliveryPosition { sequence, part: selection.part, after: None };
            if (sequence, selection.part) == (start.sequence, start.part) {
                position.after.clone_from(&start.after);
            }
            if position < *start {
                continue;
            }
            if position.after.is_none() {
                if self.splits_events && self.is_full() {
                    return Ok(Some(position));
                }
                self.push(record(row, position.clone(), &selection, &row.subject));
            }
            if self.splits_events
                && selection.is_expanded
                && let Some(end) = self.expand(row, &selection, position)?
            {
                return Ok(Some(end));
            }
        }
        Ok(None)
    }

    /// Adds the objects that a tree has now, from a position on. Returns the end of the page unless they all fit.
    fn expand(
        &mut self,
        row: &EventRow,
        tree: &EventSelection<'_>,
        mut position: DeliveryPosition,
    ) -> Outcome<Option<DeliveryPosition>> {
        let after = position.after.get_or_insert_default().clone();
        if self.is_full() {
            return Ok(Some(position));
        }
        // A reader's own listing would fail at the first directory that is closed to it.
        let query =
            KeyQuery { prefix: &object_key::to_path(&tree.key), delimiter: b"", after: &after, max: self.limit };
        let listing = key_listing::list_directory(self.view, AccessContext::SYSTEM, self.bucket, &query)?;
        let mut lineages = LineageCache::new(self.view);
        for path in listing.items.iter().map(key_listing::KeyItem::key) {
            if self.is_full() {
                return Ok(Some(position));
            }
            let key = object_key::from_path(path);
            if tree.rule.matches(tree.event, &key)
                && let Some((entry, place)) = lineages.find(self.bucket, path)?
                && self.selector.admits(&place)
                && !open_files::is_unreported(self.view, &entry)?
            {
                let subject = EventSubject { is_tree: false, ..events::subject(self.view, &entry)? };
                self.push(record(row, position.clone(), &EventSelection { key, ..*tree }, &subject));
            }
            position.after = Some(path.to_vec());
        }
        self.listings += 1;
        Ok(listing.resume.map(|after| DeliveryPosition { after: Some(after), ..position }))
    }

    fn push(&mut self, event: SelectedEvent) {
        self.key_bytes += event.key.len() + event.position.after.as_ref().map_or(0, Vec::len);
        self.events.push(event);
    }
}

fn record(
    row: &EventRow,
    position: DeliveryPosition,
    selection: &EventSelection<'_>,
    subject: &EventSubject,
) -> SelectedEvent {
    let constant_etag = || bucket::constant_etag(subject.inode, subject.kind == InodeKind::Symlink);
    SelectedEvent {
        sequencer: row.stamp.unwrap_or(position.sequence),
        position,
        time: row.time,
        event: selection.event,
        rule: selection.rule.id.clone(),
        actor: row.actor,
        key: selection.key.clone(),
        length: if subject.kind == InodeKind::Directory { ByteSize::ZERO } else { subject.length },
        etag: Some(subject.etag.clone().unwrap_or_else(constant_etag)),
        version: subject.version,
        is_tree: subject.is_tree,
        is_incomplete: row.cause == EventCause::WriterLost && selection.event.is_creation(),
    }
}
