//! Appends the event with which one subscription receives existing objects.

use types::feed::{EventCause, EventKind};

use super::subject;
use crate::model::feed::{EventRow, EventScope, EventSubject, ReplayScope};
use crate::model::notification::{DeliveryDetail, SubscriptionRow};
use crate::model::{NotificationError, Outcome};
use crate::rules::feeds::{self, subscriptions};
use crate::rules::transaction::Transaction;

/// Appends the event for the keys that begin with `prefix`, and stores the subscription.
pub(crate) fn append(
    txn: &mut Transaction<'_>,
    mut row: SubscriptionRow,
    prefix: Vec<u8>,
    is_expanded: bool,
) -> Outcome<()> {
    let is_active = row.end.is_none() && row.is_dormant.is_none();
    let Some(directory) = subscriptions::directory_of(&txn.rows, &row)?.filter(|_| is_active) else {
        return Err(NotificationError::NotSubscribed { bucket: row.bucket }.into());
    };
    // A gateway of level 4 would acknowledge the event without its objects.
    if row.detail.is_none() {
        row.detail = Some(DeliveryDetail::default());
        row.claim = None;
    }
    subscriptions::store(txn, &row)?;
    let subject = EventSubject { is_tree: true, ..subject(&txn.rows, &directory)? };
    let event = EventRow::new((txn.now, txn.caller.uid()), EventCause::Request, EventKind::Created, subject);
    let replay = Some(Box::new(ReplayScope { subscription: row.id, prefix, is_expanded }));
    Ok(feeds::append(txn, row.directory, EventRow { scope: Some(EventScope::Object), replay, ..event })?)
}
