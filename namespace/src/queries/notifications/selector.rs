//! Decides which records an event has for one subscription.

use types::feed::{EventCause, EventKind};
use types::notification::{MAX_RULES, NotificationRule, ObjectEventType};
use types::{SubscriptionId, object_key};

use crate::model::InodeKind;
use crate::model::feed::{EventPlace, EventRow, EventScope};
use crate::rules::access::AccessContext;
use crate::rules::events::{audience, transfers};

/// One record of an event.
pub(super) struct EventSelection<'a> {
    /// Its number within the event. It depends only on the side and the rule, so that it survives a change of the readers' groups.
    pub(super) part: u32,
    pub(super) rule: &'a NotificationRule,
    pub(super) event: ObjectEventType,
    pub(super) key: Vec<u8>,
    /// Whether the objects that begin with `key` follow it.
    pub(super) is_expanded: bool,
}

pub(super) struct EventSelector<'a> {
    pub(super) subscription: SubscriptionId,
    /// The rules, in the order of their positions.
    pub(super) rules: Vec<(u32, NotificationRule)>,
    /// A key is reported if one of these users could list it.
    pub(super) readers: Vec<AccessContext<'a>>,
    pub(super) expands_trees: bool,
}

impl EventSelector<'_> {
    /// Returns the records of an event, in the order of their parts.
    pub(super) fn select(&self, row: &EventRow) -> Vec<EventSelection<'_>> {
        let mut selections = Vec::new();
        if let Some(replay) = &row.replay {
            if replay.subscription == self.subscription {
                selections.extend(self.of_key(row, ObjectEventType::Put, &replay.prefix));
            }
            return selections;
        }
        let creation = row.to.as_ref().and_then(|place| Some((place, self.creation_type(row, place)?)));
        for (place, event) in row.from.as_ref().zip(removal_type(row)).into_iter().chain(creation) {
            if let Some(path) = place.path.get(1..).filter(|_| self.admits(place)) {
                let slash: &[u8] = if row.subject.kind == InodeKind::Directory { b"/" } else { b"" };
                selections.extend(self.of_key(row, event, &object_key::from_path(&[path, slash].concat())));
            }
        }
        selections
    }

    /// Returns whether a place may have records.
    pub(super) fn admits(&self, place: &EventPlace) -> bool {
        !transfers::is_staging(&place.path) && self.readers.iter().any(|reader| audience::admits(place, *reader, b""))
    }

    /// Returns the record of the one rule that matches a key, or a record for each rule that could match a key in a tree.
    fn of_key(&self, row: &EventRow, event: ObjectEventType, key: &[u8]) -> Vec<EventSelection<'_>> {
        let is_tree = row.subject.is_tree;
        let is_asked = self.expands_trees || row.replay.as_ref().is_some_and(|replay| replay.is_expanded);
        let is_expanded = is_tree && event.is_creation() && is_asked;
        let first_part = if event.is_creation() { MAX_RULES as u32 } else { 0 };
        let selections = self.rules.iter().filter_map(|(position, rule)| {
            let key = if is_tree { rule.matches_tree(event, key) } else { rule.matches(event, key).then_some(key) };
            Some(EventSelection { part: first_part + position, rule, event, key: key?.to_vec(), is_expanded })
        });
        selections.collect()
    }

    fn creation_type(&self, row: &EventRow, place: &EventPlace) -> Option<ObjectEventType> {
        let is_creation = match row.kind {
            EventKind::Attributes => self.reveals_keys(row, place),
            // An open file is reported when its last writer ends.
            _ => !row.subject.is_writing,
        };
        (is_creation && row.scope != Some(EventScope::Tree)).then_some(match row.cause {
            EventCause::Copy => ObjectEventType::Copy,
            EventCause::Multipart => ObjectEventType::CompleteMultipartUpload,
            _ => ObjectEventType::Put,
        })
    }

    /// Returns whether new permissions let a reader into a directory. The superuser has had a record of each key in it.
    fn reveals_keys(&self, row: &EventRow, place: &EventPlace) -> bool {
        let Some(change) = &row.rights else { return false };
        self.readers.iter().all(|reader| !reader.is_superuser())
            && self
                .readers
                .iter()
                .any(|reader| audience::newly_admits(change, *reader) && audience::admits(place, *reader, b""))
    }
}

fn removal_type(row: &EventRow) -> Option<ObjectEventType> {
    let is_expired = matches!(row.cause, EventCause::Lifecycle | EventCause::Ttl);
    Some(match row.scope {
        Some(EventScope::Tree) => return None,
        Some(EventScope::DeleteMarker) if is_expired => ObjectEventType::ExpirationMarker,
        Some(EventScope::DeleteMarker) => ObjectEventType::DeleteMarker,
        Some(EventScope::Object) | None if is_expired => ObjectEventType::Expiration,
        Some(EventScope::Object) | None => ObjectEventType::Delete,
    })
}
