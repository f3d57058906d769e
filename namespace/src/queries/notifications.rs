//! Reads the events of a bucket's feed as the notifications that one subscription selects.

mod page;
mod selector;

use std::ops::ControlFlow;

use types::feed::FeedCursor;
use types::notification::{DeliveryPosition, ObjectEventType};
use types::{ByteSize, SubscriptionId, Timestamp, VersionId};

use self::page::PageBuilder;
use self::selector::EventSelector;
use crate::model::notification::SelectionRow;
use crate::model::{Error, Principal, QueryError, Rows, View, ViewError, key};
use crate::rules::access::AccessContext;
use crate::rules::account_ids;
use crate::rules::feeds::{self, subscriptions};

/// The id that stands for no group, as in chown(2).
const NO_GROUP: u32 = u32::MAX;

/// A change of one object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SelectedEvent {
    /// The position before it.
    pub position: DeliveryPosition,
    /// The order among all changes under the bucket's name. The records of one event share it.
    pub sequencer: u64,
    pub time: Timestamp,
    pub event: ObjectEventType,
    /// The id of the rule that selects it.
    pub rule: String,
    pub actor: u32,
    pub key: Vec<u8>,
    pub length: ByteSize,
    pub etag: Option<String>,
    pub version: Option<VersionId>,
    /// Whether it stands for all keys that begin with `key`.
    pub is_tree: bool,
    /// Whether the writer was lost before it had finished.
    pub is_incomplete: bool,
}

/// The notifications up to `end`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SelectedEvents {
    pub events: Vec<SelectedEvent>,
    pub end: DeliveryPosition,
    /// The event at `end`.
    pub cursor: FeedCursor,
    /// The owner of the bucket.
    pub owner: u32,
    /// Whether the page reaches the newest event.
    pub is_last: bool,
}

/// The beginning of a page.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NotificationStart {
    /// For a reader that knows only sequence numbers. Its pages have whole events, which can exceed the limit, and expand no tree.
    Event(u64),
    Record(DeliveryPosition),
}

/// Returns the notifications from `start` on, or from the stored cursor if that is later. Requires the superuser.
pub fn read_notifications(
    view: &dyn View,
    caller: AccessContext<'_>,
    id: SubscriptionId,
    start: NotificationStart,
    limit: usize,
) -> Result<SelectedEvents, QueryError> {
    let (subscription, feed) = subscriptions::open(view, caller, id)?;
    let policy = subscriptions::policy_of(view, &subscription.target)?;
    subscriptions::check_owner(view, &subscription, &policy)?;
    let cluster = view.system()?.and_then(|system| system.cluster).ok_or(Error::NotFormatted)?;
    let SelectionRow { rules, author } = view.require(&key::selection(id))?;
    let owner = subscriptions::directory_of(view, &subscription)?.map(|row| principal_of(view, row.uid)).transpose()?;
    let mut readers = vec![AccessContext::of_query(view, author.as_ref())?];
    // The rules belong to the bucket, and keep working after it has changed its owner.
    readers.extend(owner.as_ref().map(|owner| AccessContext::of_query(view, Some(owner))).transpose()?);
    let selector = EventSelector { subscription: id, rules, readers, expands_trees: policy.expands_trees };
    let last = DeliveryPosition::before(subscription.end_in(&feed));
    let (start, splits_events) = match start {
        NotificationStart::Event(sequence) => (DeliveryPosition::before(sequence.max(subscription.next)), false),
        NotificationStart::Record(position) => (position.max(subscription.position()), true),
    };
    let start = start.min(last.clone());
    let mut page = PageBuilder::new(view, (&selector, subscription.directory), limit, splits_events);
    let mut end_in_event = None;
    let next = feeds::examine(view, &feed, start.sequence..last.sequence, |sequence, row| {
        end_in_event = page.add(sequence, &row, &start)?;
        Ok(if end_in_event.is_some() || page.is_full() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    })?;
    let end = end_in_event.unwrap_or_else(|| DeliveryPosition::before(next));
    Ok(SelectedEvents {
        events: page.into_events(),
        cursor: FeedCursor { cluster, feed: feed.id, next: end.sequence },
        owner: owner.as_ref().map_or(subscription.owner, |owner| owner.uid),
        is_last: end == last,
        end,
    })
}

/// Returns a user with the groups of its account. The owner of a directory need not be in its group.
fn principal_of(view: &dyn View, uid: u32) -> Result<Principal, ViewError> {
    let without_groups = Principal { uid, gid: NO_GROUP, groups: Vec::new(), path_check: None, verbatim: None };
    Ok(account_ids::user_with_uid(view, uid)?.map_or(without_groups, |(_, user)| user.principal))
}
