//! The rows of event notifications (`docs/formats/notifications.md`).

use minicbor::{Decode, Encode};
use types::notification::{DeliveryPosition, DeliveryState, NotificationRule, TargetPolicy};
use types::{InodeId, SessionId, SubscriptionId, Timestamp};

use crate::model::feed::FeedRow;
use crate::model::principal::Principal;

/// A destination of notifications.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct TargetRow {
    #[n(0)]
    pub name: String,
    /// The address, without secrets.
    #[n(1)]
    pub description: String,
    /// The settings, encrypted under a key that the namenodes do not have.
    #[n(2)]
    #[cbor(with = "minicbor::bytes")]
    pub sealed: Vec<u8>,
    /// Absent rather than the default. From level 5 on.
    #[n(3)]
    pub policy: Option<TargetPolicy>,
}

/// The progress of the delivery from one bucket to one target.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SubscriptionRow {
    #[n(0)]
    pub id: SubscriptionId,
    /// The directory of the bucket, which has the feed.
    #[n(1)]
    pub directory: InodeId,
    #[n(2)]
    pub bucket: String,
    #[n(3)]
    pub target: String,
    /// The owner of the bucket when the subscription began.
    #[n(4)]
    pub owner: u32,
    /// The number of the first event that the target has not acknowledged.
    #[n(5)]
    pub next: u64,
    /// The end of the feed at the time when the bucket was deleted.
    #[n(6)]
    pub end: Option<u64>,
    /// The session that sends, and the time at which it last renewed its claim.
    #[n(7)]
    pub claim: Option<(SessionId, Timestamp)>,
    /// The number of failed attempts to send the event `next`.
    #[n(8)]
    pub failures: u32,
    /// The time and the message of the last failure. It stays after a success.
    #[n(9)]
    pub last_error: Option<(Timestamp, String)>,
    /// Present once only gateways of level 5 may serve the subscription.
    #[n(10)]
    pub detail: Option<DeliveryDetail>,
    /// Present, and `true`, while rules that a mirror has copied await the failover. From level 5 on.
    #[n(11)]
    pub is_dormant: Option<bool>,
}

impl SubscriptionRow {
    /// Returns the number after the last event that is to be delivered.
    pub(crate) fn end_in(&self, feed: &FeedRow) -> u64 {
        if self.is_dormant.is_some() { self.next } else { self.end.unwrap_or(feed.next) }
    }

    /// Returns the position of the first record that the target has not acknowledged.
    pub(crate) fn position(&self) -> DeliveryPosition {
        DeliveryDetail::position(self.detail.as_ref(), self.next)
    }

    /// Moves the cursor. What is known about the next record no longer holds.
    pub(crate) fn move_to(&mut self, DeliveryPosition { sequence, part, after }: DeliveryPosition) {
        self.next = sequence;
        self.failures = 0;
        if let Some(detail) = &mut self.detail {
            *detail = DeliveryDetail { part, after, state: DeliveryState { has_failed_alone: false, ..detail.state } };
        }
    }
}

/// The place within the next event of a subscription, as in a [`DeliveryPosition`], and the state of its sender.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct DeliveryDetail {
    #[n(0)]
    pub part: u32,
    #[n(1)]
    #[cbor(with = "minicbor::bytes")]
    pub after: Option<Vec<u8>>,
    #[n(2)]
    pub state: DeliveryState,
}

impl DeliveryDetail {
    pub(crate) fn position(detail: Option<&Self>, sequence: u64) -> DeliveryPosition {
        match detail {
            Some(Self { part, after, .. }) => DeliveryPosition { sequence, part: *part, after: after.clone() },
            None => DeliveryPosition::before(sequence),
        }
    }
}

/// The events that a subscription selects. It is a row of its own, because it is large and rarely changes.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct SelectionRow {
    /// The rules, with their positions among all rules of the bucket.
    #[n(0)]
    pub(crate) rules: Vec<(u32, NotificationRule)>,
    /// The user who has set them, or `None` for the superuser.
    #[n(1)]
    pub(crate) author: Option<Principal>,
}
