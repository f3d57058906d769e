//! Reads the events of a bucket's feed as the notifications that one subscription selects.

use std::ops::ControlFlow;

use types::feed::{EventCause, EventKind, FeedCursor};
use types::notification::{NotificationRule, ObjectEventType};
use types::{ByteSize, InodeId, SubscriptionId, Timestamp, VersionId, object_key};

use crate::model::feed::{EventPlace, EventRow, EventScope};
use crate::model::notification::SelectionRow;
use crate::model::{Error, InodeKind, Principal, QueryError, Rows, View, ViewError, key};
use crate::rules::access::AccessContext;
use crate::rules::bucket::EMPTY_ETAG;
use crate::rules::events::audience;
use crate::rules::feeds::{self, subscriptions};

/// A change of one object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SelectedEvent {
    /// The number in the feed. The removal and the creation of a rename share it.
    pub sequence: u64,
    pub time: Timestamp,
    pub event: ObjectEventType,
    /// The id of the rule that selects it.
    pub rule: String,
    pub actor: u32,
    pub key: Vec<u8>,
    pub length: ByteSize,
    pub etag: Option<String>,
    pub version: Option<VersionId>,
    /// Whether the key is a directory whose entries have no events of their own.
    pub is_tree: bool,
}

/// The selected ones of the events up to `cursor`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SelectedEvents {
    pub events: Vec<SelectedEvent>,
    pub cursor: FeedCursor,
    /// The owner of the bucket.
    pub owner: u32,
    /// Whether the page reaches the newest event.
    pub is_last: bool,
}

/// Returns the notifications from the number `from` on, or from the stored cursor if that is later. Requires the superuser.
///
/// A rename can exceed `limit` by one.
pub fn read_notifications(
    view: &dyn View,
    caller: AccessContext<'_>,
    id: SubscriptionId,
    from: u64,
    limit: usize,
) -> Result<SelectedEvents, QueryError> {
    let (subscription, feed) = subscriptions::open(view, caller, id)?;
    let cluster = view.system()?.and_then(|system| system.cluster).ok_or(Error::NotFormatted)?;
    let SelectionRow { rules, author } = view.require(&key::selection(id))?;
    let owner = owner_of(view, subscription.directory)?;
    let mut readers = vec![AccessContext::of_query(view, author.as_ref())?];
    // The rules belong to the bucket, and keep working after it has changed its owner.
    readers.extend(owner.as_ref().map(|owner| AccessContext::new(Some(owner), None)));
    let selector = EventSelector { rules, readers };
    let end = subscription.end_in(&feed);
    let mut events = Vec::new();
    let next = feeds::examine(view, &feed, from.clamp(subscription.next, end)..end, |sequence, row| {
        let sides = [row.from.as_ref().zip(removal_type(&row)), row.to.as_ref().zip(creation_type(&row))];
        events.extend(sides.into_iter().flatten().filter_map(|side| selector.select(sequence, &row, side)));
        if events.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    let owner = owner.as_ref().map_or(subscription.owner, |owner| owner.uid);
    Ok(SelectedEvents { events, cursor: FeedCursor { cluster, feed: feed.id, next }, owner, is_last: next == end })
}

/// Returns the owner of a directory, unless it was removed.
fn owner_of(view: &dyn View, inode: InodeId) -> Result<Option<Principal>, ViewError> {
    let Some(directory) = view.directory(inode)? else { return Ok(None) };
    let entry = view.entry(directory.parent, &directory.name)?.filter(|row| row.inode == inode);
    Ok(entry.map(|row| Principal { uid: row.uid, gid: row.gid, groups: Vec::new(), path_check: None, verbatim: None }))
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

fn creation_type(row: &EventRow) -> Option<ObjectEventType> {
    // A file under a lease is reported when it is closed.
    let is_creation =
        row.kind != EventKind::Attributes && !row.subject.is_writing && row.scope != Some(EventScope::Tree);
    is_creation.then_some(match row.cause {
        EventCause::Copy => ObjectEventType::Copy,
        EventCause::Multipart => ObjectEventType::CompleteMultipartUpload,
        _ => ObjectEventType::Put,
    })
}

struct EventSelector<'a> {
    rules: Vec<(u32, NotificationRule)>,
    /// A key is reported if one of these users could list it.
    readers: Vec<AccessContext<'a>>,
}

impl EventSelector<'_> {
    fn select(
        &self,
        sequence: u64,
        row: &EventRow,
        (place, event): (&EventPlace, ObjectEventType),
    ) -> Option<SelectedEvent> {
        let subject = &row.subject;
        let is_directory = subject.kind == InodeKind::Directory;
        let key = object_key::from_path(&[place.path.get(1..)?, if is_directory { b"/" } else { b"" }].concat());
        let (_, rule) = self.rules.iter().find(|(_, rule)| rule.matches(event, &key))?;
        self.readers.iter().any(|reader| audience::admits(place, *reader, b"")).then(|| SelectedEvent {
            sequence,
            time: row.time,
            event,
            rule: rule.id.clone(),
            actor: row.actor,
            key,
            length: if is_directory { ByteSize::ZERO } else { subject.length },
            etag: if is_directory { Some(EMPTY_ETAG.to_owned()) } else { subject.etag.clone() },
            version: subject.version,
            is_tree: subject.is_tree,
        })
    }
}
